import Base
import Database
import Structures
import Testing

@testable import DatabaseTestSupport
@testable import TestSupport

/// A script that is suspended and resumed has the same effect as one that runs without interruption.
@Suite struct SuspensionTests {
    private static let commands: [[String]] = [
        ["EVAL", "local n = 0 for i = 1, 3000 do n = n + i end redis.call('set', KEYS[1], n) return n", "1", "sum"],
        [
            "EVAL",
            "for i = 1, 300 do redis.call('rpush', KEYS[1], math.random(1000)) end return redis.call('lrange', KEYS[1], 0, 9)",
            "1", "list",
        ],
        // This script triggers garbage collection.
        ["EVAL", "local t for i = 1, 3000 do t = {tostring(i), {}} end return t", "0"],
        ["EVAL", "redis.call('set', 'half', 1) for i = 1, 500 do end error('in the middle')", "0"],
        ["EVAL", "redis.call('set', 'endless', 1) while true do end", "0"],
        ["EVAL", "return redis.call('time')", "0"],
        ["FUNCTION", "LOAD", "#!lua name=l\nredis.register_function('f', function(k, a) for i = 1, 999 do end return a end)"],
        ["FCALL", "f", "0", "a", "b"],
        ["KV.ONCE", "id", "EVAL", "for i = 1, 500 do end return redis.call('incr', 'once')", "0"],
        ["KV.ONCE", "id", "EVAL", "for i = 1, 500 do end return redis.call('incr', 'once')", "0"],
        ["EVAL", "redis.call('select', 3) for i = 1, 500 do end return redis.call('set', 'k', 'in 3')", "0"],
        ["SET", "k", "in 0"], ["DBSIZE"],
    ]

    private func play(slice: Int) -> (replies: [String], digest: Digest, suspended: Int) {
        let machine = LogDriver()
        machine.scriptSlice = slice
        machine.call("KV.SET-PARAMETER script-max-instructions 100000")
        let replies = SuspensionTests.commands.map { machine.call($0) }
        machine.checkInvariants()
        return (replies, machine.machine.digest(), machine.suspensions)
    }

    @Test func slicingDoesNotChangeTheResult() {
        let whole = play(slice: .max)
        expectEqual(whole.suspended, 0)
        #expect(whole.replies[4].contains("after 100000 instructions, which is the limit"), "\(whole.replies[4])")
        #expect(whole.replies[8] == ":1\r\n" && whole.replies[9] == ":1\r\n")
        for slice in [1, 777, 20_000] {
            let sliced = play(slice: slice)
            #expect(sliced.suspended > 0)
            expectEqual(sliced.replies, whole.replies)
            expectEqual(sliced.digest, whole.digest)
        }
    }

    /// Compilation can't be suspended, and its work is charged to the script.
    @Test func scriptIsSuspendedAfterCompilingALongSource() {
        let machine = LogDriver()
        machine.scriptSlice = 100_000
        let source = "--" + String(repeating: "x", count: 20_000) + "\nreturn 1"
        #expect(machine.call(["EVAL", source, "0"]) == ":1\r\n" && machine.suspensions == 1)
        #expect(machine.call(["EVAL", source, "0"]) == ":1\r\n" && machine.suspensions == 1, "it is compiled once")
    }

    @Test func scriptLimitsAreClusterParameters() {
        let machine = LogDriver()
        let digest = machine.machine.digest()
        expectEqual(machine.machine.parameter("script-max-instructions"), "20000000")
        machine.expect(
            """
            KV.SET-PARAMETER script-max-instructions 9999 => -ERR value is not an integer or out of range
            KV.SET-PARAMETER script-max-bytes 16777216 => +OK
            """)
        #expect(machine.machine.digest() != digest)
        let reply = machine.call(["EVAL", "local t = {} for i = 1, 1e6 do t[i] = {i} end", "0"])
        #expect(reply.contains("16777216 bytes, which is the limit"), "\(reply)")
    }
}
