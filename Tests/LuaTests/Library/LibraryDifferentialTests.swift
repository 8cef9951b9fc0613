import Base
import Testing

@testable import Lua
@testable import TestSupport

/// Compares generated library calls with `lua5.1` and Redis. `CORACLE_LUA_SEEDS=first:last` runs other seeds.
@Suite struct LibraryDifferentialTests {
    private static func compare(_ calls: [String], _ mine: [String], _ theirs: [String]) {
        #expect(mine.count == calls.count && theirs.count == calls.count)
        var wrong = 0
        for ((call, mine), other) in zip(zip(calls, mine), theirs) where mine != other {
            wrong += 1
            if wrong <= 30 { Issue.record("\(call): \(mine.prefix(300)) instead of \(other.prefix(300))") }
        }
    }

    @Test(.enabled(if: LuaPeer.isInstalled, "lua5.1 is not installed"), arguments: Peers.seeds(default: 1...2))
    func stringLibraryAgreesWithLua(_ seed: UInt64) throws {
        var random = SampleGenerator(seed)
        let calls = (0..<6000).map { _ in random.stringCall() }
        let program = LuaProgram.trying(calls)
        LibraryDifferentialTests.compare(calls, try LuaProgram.run(program, name: "@program.lua"), try LuaPeer.lines(program))
    }

    @Test(.long, .enabled(if: RedisPeer.isInstalled, "redis-server is not installed"), arguments: Peers.seeds(default: 1...2))
    func redisLibrariesAgreeWithRedis(_ seed: UInt64) throws {
        var random = SampleGenerator(seed)
        let calls = (0..<6000).map { _ in random.additionCall() }
        let theirs = try RedisPeer.lines(LuaProgram.trying(calls, end: "return table.concat(out, '\\n')"))
        LibraryDifferentialTests.compare(calls, try LuaProgram.run(LuaProgram.trying(calls), name: "@user_script"), theirs)
    }

    /// `os` is in Redis from 7.4 on.
    @Test(.enabled(if: RedisPeer.isInstalled, "redis-server is not installed"))
    func librariesHaveTheSameFunctionsAsRedis() throws {
        let calls = ["string", "math", "table", "coroutine", "cjson", "cmsgpack", "struct", "bit"].map {
            "(function() local t = {} for k, v in pairs(\($0)) do t[k] = type(v) == 'string' and v or type(v) end return t end)()"
        }
        let theirs = try RedisPeer.lines(LuaProgram.trying(calls, end: "return table.concat(out, '\\n')"))
        LibraryDifferentialTests.compare(calls, try LuaProgram.run(LuaProgram.trying(calls)), theirs)
    }
}
