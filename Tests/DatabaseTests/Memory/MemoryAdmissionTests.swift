import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The charges and ceilings of docs/internals/memory.md, to the byte.
@Suite struct MemoryAdmissionTests {
    private static let data: [String] = ["rpush list a b c d", "set text \(String(repeating: "x", count: 2000))"]
    private var driver: LogDriver = LogDriver(data[0], data[1])
    private let maxmemoryError: String = "-OOM command not allowed when used memory > 'maxmemory'."
    private let usage: String = "OOM node 3 uses 20 MiB of its 30 MiB memory limit"
    private let rolledBack: String = "-OOM the script ran out of memory and was rolled back"

    /// Starts over at another cluster version.
    private mutating func use(_ version: ClusterVersion) {
        driver = LogDriver(version: version)
        for command in Self.data { driver.run(command) }
    }

    /// The leader's decision, as the bytes that remain below each ceiling.
    private func grant(maxmemory: Int? = nil, node: Int? = nil, work: Int = MemoryBudget.unlimited) {
        let (charged, memory) = (driver.execution.budget.charged, driver.execution.memory)
        let ceilings: [Int] = [maxmemory, node].map { $0.map { $0 + charged } ?? MemoryBudget.unlimited }
        let numbers: [Int] = [1, memory.limit, memory.policy.rawValue] + ceilings + [work, 3, 30 << 20, 20 << 20]
        driver.tell(.memoryBudget, words: numbers.map { Wire().u64(UInt64(truncatingIfNeeded: $0)).bytes })
    }

    private func nodeError(_ detail: String) -> String {
        "-\(usage); \(detail). The command was not executed. Delete data or add memory."
    }

    /// A SET that is charged exactly `bytes`.
    private func set(costing bytes: Int) -> String { driver.send(LogDriver.words("set k") + [Wire().filled(bytes - 65).bytes]) }

    private func script(_ source: String) -> String { driver.run(["eval", source, "0"]) }

    @Test func eachWriteIsChargedAsDocumented() {
        let rows: KeyValuePairs<String, Int> = [
            "set k vv": 67, "set k vvv": 1, "get k": 0, "del k": -68, "incr n": 33, "set n 5": 33, "del n": -33,
            "rpush l a": 66 + 128,
            "rpush l a": 66, "lpop l": 0, "del l": 0, "zadd z 1 a": 2 * 99 + 128, "setrange r 99 x": 100 + 100,
            "setrange r 10 x": 100,
            "setrange r 100 x": 101 + 1, "kv.once i set o v": 66, "eval redis.call('set','s','v') 0": 66,
        ]
        let old: LogDriver = LogDriver(version: .third)
        for (command, bytes) in rows {
            let before: Int = driver.execution.budget.charged
            driver.run(command)
            old.run(command)
            expectEqual(driver.execution.budget.charged - before, bytes, "\(command)")
        }
        expectEqual(old.execution.budget, MemoryBudget())
    }

    @Test func estimatesDependOnContentAlone() {
        for command in [
            "set n -120", "rpush l abc 1000", "sadd s ab c", "sadd i 1 2", "hset h f 12345", "zadd z 1 abc 2 7",
            "xgroup create x g 0 mkstream",
        ] {
            driver.run(command)
        }
        func bytes(_ key: String) -> Int? { Array(key.utf8).withView { driver.machine.entry(of: $0, 0)?.estimatedBytes } }
        expectEqual(["text", "n", "l", "s", "i", "h", "z", "x"].map(bytes), [2000, 4, 27, 19, 32, 25, 86, 64])
        driver.run("xadd x 1-0 f v")
        expectEqual(bytes("x"), 64 + 16)
        driver.run("xreadgroup group g c streams x >")
        expectEqual(bytes("x"), 3 * 64 + 16)
        func replyBytes(_ key: String) -> Int { Array(key.utf8).withView { driver.machine.estimatedReplyBytes(of: $0, in: 0) } }
        driver.run(["rpush", "wide"] + [String](repeating: String(repeating: "x", count: 1000), count: 4))
        #expect(replyBytes("text") == 2000 && replyBytes("none") == 0 && (1000..<2100).contains(replyBytes("wide")))
    }

    @Test func sizesAreRoundedUpInMessages() {
        let sizes: [Int] = [-5, 0, 1, 1024, 1025, (10 << 20) - 1, 10 << 20, (10 << 20) + 1]
        expectEqual(sizes.map(MemoryBudget.text), ["0 KiB", "0 KiB", "1 KiB", "1 KiB", "2 KiB", "10240 KiB", "10 MiB", "11 MiB"])
    }

    @Test func aWriteIsRefusedOnceACeilingIsReached() {
        grant(maxmemory: 1)
        expectEqual(set(costing: 100_000), "+OK", "as in Redis, the last write may cross maxmemory")
        grant(maxmemory: 0, node: 0)
        driver.expect(
            """
            set a 1 => \(maxmemoryError)
            rpush list a => \(maxmemoryError)
            lpop list => $1|a
            del k => :1
            """, throughLog: true)
        expectEqual(driver.run("set a 1"), "+OK", "the deleted string was credited")
        grant(node: 0)
        driver.expect(
            """
            set a 1 => \(nodeError("writes stop at 80 %"))
            lmove list list left left => $1|b
            """, throughLog: true)
        grant(node: 1)
        expectEqual(set(costing: 65_537), nodeError("the command needs about 65 KiB, but only 1 KiB are available to it"))
        expectEqual(set(costing: 65_536), "+OK")
        grant(node: 70_000)
        #expect(set(costing: 70_001).hasPrefix("-OOM") && set(costing: 70_000) == "+OK")
        expectEqual(driver.execution.local.statistics.memoryRefusals, 5)
        grant(node: 0)
        expectEqual(
            driver.resolve(LogDriver.words("get a")) { command, _ in driver.machine.memory.refusal(of: command) == nil }, true)
        expectEqual(
            driver.resolve(LogDriver.words("incr a")) { command, _ in driver.machine.memory.refusal(of: command) != nil }, true)
    }

    @Test func aTransactionIsRefusedByTheSumOfItsWrites() {
        let half: String = "set k \(String(repeating: "x", count: 50_000 - 65))"
        let prefix: String = "-EXECABORT Transaction discarded because of: "
        grant(node: 99_999)
        driver.run("watch w")
        #expect(driver.exec(half, "get none", half).hasPrefix(prefix + usage) && driver.machine.watchedKeyCount == 0)
        grant(node: 100_000)
        expectEqual(driver.exec(half, "get none", half), "*3|+OK|$-1|+OK")
        grant(maxmemory: 0)
        expectEqual(driver.exec("del none", "set a 1"), prefix + maxmemoryError.dropFirst())
        expectEqual(driver.exec("del none", "llen list"), "*2|:0|:4")
    }

    @Test(arguments: [ClusterVersion.seventh, .savepoints])
    mutating func aScriptIsAdmittedWithItsTransaction(version: ClusterVersion) {
        use(version)
        let increment = "eval return(redis.call('incr','n')) 0"
        grant(maxmemory: 1)
        expectEqual(driver.exec("set a 1", increment), "*2|+OK|:1")
        #expect(driver.run(increment).hasPrefix(maxmemoryError))
        let start: String = version < .savepoints ? "*2|$1|1|-" : "-EXECABORT Transaction discarded because of: "
        #expect(driver.exec("get n", increment).hasPrefix(start + maxmemoryError.dropFirst()))
    }

    @Test(arguments: [ClusterVersion.seventh, .savepoints])
    mutating func scriptsFollowTheirFlagsAndTheNodeCeiling(version: ClusterVersion) {
        use(version)
        let write: String = "return redis.call('set', 'a', 1)"
        let rows: KeyValuePairs<String, Bool> = [
            "return 1": true, write: false, "redis.call('del', 'none') \(write)": true, "#!lua\nreturn 1": false,
            "#!lua flags=no-writes\nreturn 1": true, "#!lua flags=allow-oom\n\(write)": true,
            "return redis.call('llen', 'list')": true,
            "redis.call('llen', 'list') \(write)": false,
        ]
        for (source, isAllowed) in rows {
            grant(maxmemory: 0)
            let reply: String = script(source)
            #expect(reply.hasPrefix(maxmemoryError) != isAllowed && reply.hasPrefix("-") != isAllowed, "\(source)")
        }
        // A running script may exceed the node ceiling by 1 MiB. This SET is charged 66 bytes.
        let exceeded: String = "-\(usage), not counting this script, which has used up the memory available to it."
        grant(node: 66 - (1 << 20))
        expectEqual(script("#!lua flags=allow-oom\n\(write)"), "+OK")
        grant(node: 65 - (1 << 20))
        #expect(script("#!lua flags=allow-oom\n\(write)").hasPrefix(version < .savepoints ? exceeded : rolledBack))
        expectEqual(script("#!lua flags=allow-oom\nreturn redis.call('rpoplpush', 'list', 'list')"), "$1|d")
        expectEqual(script("#!lua\nreturn 1"), nodeError("writes stop at 80 %"))
    }

    /// A call holds 64 bytes, plus a published message or the longest argument of a write that is never refused.
    @Test(
        arguments: [("'exists', s", 64), ("'set', 'k', s", 64), ("'del', 'k', s, 'kk'", 10_064), ("'publish', 'cc', s", 10_066)],
        [ClusterVersion.seventh, .savepoints])
    mutating func aScriptsCallsFitTheWorkingMemory(row: (call: String, bytes: Int), version: ClusterVersion) {
        use(version)
        let (call, bytes) = row
        let source: String =
            "local s = string.rep('x', 10000) for i = 1, 40 do redis.call('del', s) end redis.call(\(call)) return 1"
        grant(work: 40 * 10_064 + bytes)
        expectEqual(script(source), ":1")
        grant(work: 40 * 10_064 + bytes - 1)
        #expect(script(source).hasPrefix(version < .savepoints ? "-OOM the command needs about" : rolledBack))
    }

    @Test func growthThatTheArgumentsDoNotShowIsReserved() {
        // The arguments of each SETRANGE are charged first: 104 bytes with an offset of six digits.
        grant(node: 104 + 200_000)
        expectEqual(
            driver.run("setrange r 200000 x"), nodeError("the command needs about 196 KiB, but only 196 KiB are available to it"))
        grant(node: 104 + 200_001)
        expectEqual(driver.run("setrange r 200000 x"), ":200001")
        grant(node: 1)
        #expect(driver.run("setrange s 65536 x").hasPrefix("-OOM"))
        grant(node: 1)
        expectEqual(driver.run("setrange s 65535 x"), ":65536")
        driver.run("kv.set-parameter maxmemory 100000000")
        grant(maxmemory: 104 + 102_400)
        expectEqual(
            driver.run("setrange t 102400 x"),
            "\(maxmemoryError) The command needs about 101 KiB, but only 100 KiB are available; it was not executed.")
        grant(maxmemory: 0)
        expectEqual(script("#!lua flags=allow-oom\nreturn redis.call('setrange', 't', 102400, 'x')"), ":102401")
    }

    /// A long string may have to be copied with a quarter to spare, from twice the working memory plus the node's budget.
    @Test func aLongStringChangesOnlyIfItsCopyFits() {
        driver.run("setrange long 79999 x")
        driver.run("setrange short 65535 x")
        grant(node: 102 + 2000, work: 49_000)
        expectEqual(driver.run("setrange long 0 y"), ":80000")
        grant(node: 102 + 1999, work: 49_000)
        expectEqual(
            driver.run("setrange long 0 y"),
            "-OOM the command needs about 98 KiB of temporary memory, and node 3 can spare 98 KiB; it was not executed")
        grant(node: 1, work: 50_000)
        expectEqual(driver.run("setrange long 0 y"), ":80000")
        grant(node: 1, work: 50_000)
        #expect(driver.run("setrange long 80000 y").hasPrefix("-OOM the command needs about"))
        grant(node: 1, work: 1000)
        expectEqual(driver.run("setrange short 0 y"), ":65536")
    }

    @Test(arguments: [ClusterVersion.seventh, .savepoints])
    mutating func onceStoresNoRefusalUnlessTheCommandChangedData(version: ClusterVersion) {
        use(version)
        let refused: String = "kv.once b eval return(redis.call('incr','n')) 0"
        for command in ["eval return(1) 0", "eval return(2) 0"] { driver.run(command) }
        grant(maxmemory: 0)
        expectEqual(driver.run("kv.once a incr n"), maxmemoryError)
        // Caching the script, and later moving it up in the cache, changes the state but no data.
        for _ in 0..<2 { #expect(driver.run(refused).hasPrefix(maxmemoryError) && driver.run("eval return(1) 0") == ":1") }
        grant(node: 1)
        let partial: String = "kv.once c eval redis.call('incr','m')return(redis.call('setrange','r',9999999,'x')) 0"
        let error: String = driver.run(partial)
        #expect(error.hasPrefix("-OOM"))
        grant(node: 1)
        #expect(driver.run("kv.once d setrange r 99999 x").hasPrefix("-OOM"))
        grant()
        driver.expect(
            """
            kv.once a incr n => :1
            \(refused) => :2
            kv.once d setrange r 99999 x => :100000
            \(partial) => \(version < .savepoints ? error : ":10000000")
            get m => $1|1
            """, throughLog: true)
        grant(work: 1024)
        let tooLarge: String = "-OOM the reply is larger than the 1 KiB of memory available for it; the command was executed"
        driver.expect(
            """
            kv.once e get text => \(tooLarge)
            kv.once f getdel text => $…
            exists text => :0
            """, throughLog: true)
    }

    @Test func aNewLimitOrPolicyResetsTheCeiling() {
        func remaining() -> Int { driver.execution.budget.maxmemoryRemaining }
        let emptyBytes: Int = 17 * Subtable.byteCount
        driver.run("kv.set-parameter maxmemory 1000000")
        expectEqual(remaining(), 1_000_000 - emptyBytes)
        grant(maxmemory: 5)
        driver.run("kv.set-parameter maxmemory 1000000 maxmemory-samples 9")
        expectEqual(remaining(), 5)
        driver.run("kv.set-parameter maxmemory-policy volatile-ttl")
        expectEqual(remaining(), 1_000_000 - emptyBytes)
        // A measurement from before the change keeps its other numbers, but not its ceiling.
        for (limit, policy) in [(UInt64(1_000_000), UInt64(0)), (999_999, 7)] {
            driver.tell(.memoryBudget, 1, limit, policy, 5, 1 << 60, limit, 1, 1, 1)
            #expect(remaining() == 1_000_000 - emptyBytes && driver.execution.budget.workBytes == Int(limit))
        }
        driver.tell(.memoryBudget, 1, 1_000_000, 7, 5, (1 << 60) + 1, 1, 1, 1, 1)
        expectEqual(remaining(), 1_000_000 - emptyBytes, "a number is out of range")
        driver.run("move text 1")
        grant(maxmemory: 5)
        driver.run("flushdb")
        expectEqual(remaining(), 5)
        driver.run("flushall")
        expectEqual(remaining(), 1_000_000 - emptyBytes)
        for limit in [1 << 59, 0, Int.max] {
            driver.run("kv.set-parameter maxmemory \(limit)")
            expectEqual(remaining(), MemoryBudget.unlimited)
        }
    }
}
