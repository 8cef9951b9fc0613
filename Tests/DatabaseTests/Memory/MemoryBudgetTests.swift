import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Commands whose memory use can't be estimated from their arguments.
@Suite struct MemoryBudgetTests {
    private let machine = LogDriver()
    private var execution: Execution { machine.machine.execution }
    private let long = String(repeating: "x", count: 1000)

    @Test(arguments: ["SCAN 0", "SSCAN set 0", "HSCAN hash 0", "ZSCAN sorted 0"])
    func aScanReplyIsLimitedByTheWorkBytes(scan: String) {
        for index in 0..<200 {
            for command in ["SET \(index)\(long) 1", "SADD set \(index)\(long)", "HSET hash \(index)\(long) 1"] {
                machine.call(command)
            }
            machine.call("ZADD sorted 1 \(index)\(long)")
        }
        execution.budget.workBytes = 100 << 10
        #expect(machine.call("\(scan) COUNT 1000").hasPrefix("-OOM the reply is larger than the 100 KiB"))
        #expect(machine.call("\(scan) COUNT 5").hasPrefix("*2\r\n"))
    }

    @Test func pfaddIsChargedForADenseValue() {
        machine.call(["PFADD", "visitors"] + (0..<100).map(String.init))
        var (index, growth, charged) = (100, 0, 0)
        // One of these commands converts the sparse value to a dense one.
        while growth < 8000 && index < 20_000 {
            let before = (length: length("visitors"), charged: execution.budget.charged)
            machine.call(["PFADD", "visitors"] + (index..<index + 20).map(String.init))
            (growth, charged) = (length("visitors") - before.length, execution.budget.charged - before.charged)
            index += 20
        }
        #expect(growth >= 8000 && charged >= growth)
    }

    private func length(_ key: String) -> Int { Int(machine.call("STRLEN \(key)").dropFirst().dropLast()) ?? -1 }

    @Test(arguments: [("'EXISTS', 'key'", 20_000), ("'PUBLISH', 'channel', ARGV[1]", 2000)])
    func callsOfOneScriptAreLimitedByTheWorkBytes(call: String, count: Int) {
        execution.budget.workBytes = 1 << 20
        func run(_ count: Int) -> String {
            machine.call(["EVAL", "for i = 1, \(count) do redis.call(\(call)) end return 1", "0", long])
        }
        #expect(run(count).hasPrefix("-OOM the command needs about"))
        for _ in 0..<3 { expectEqual(run(count / 4), ":1\r\n", "each script starts from zero") }
    }

    @Test(
        arguments: ["'XAUTOCLAIM', 's', 'g', 'new', 0, 0, 'COUNT', 2000", "'XCLAIM', 's', 'g', 'new', 0, unpack(ARGV)"],
        [ClusterVersion.seventh, .savepoints])
    func aClaimWhoseReplyDoesNotFitSaysWhetherItWasExecuted(call: String, version: ClusterVersion) {
        let machine = LogDriver(version: version)
        let ids = (1...1200).map { "\($0)-0" }
        for id in ids { machine.call("XADD s \(id) field \(long)") }
        machine.call("XGROUP CREATE s g 0")
        machine.call("XREADGROUP GROUP g old STREAMS s >")
        machine.execution.budget.workBytes = 1 << 20
        let reply = machine.call(["EVAL", "return redis.pcall(\(call))", "0"] + ids)
        let (words, owner) = version < .savepoints ? ("the command was executed", "new") : ("nothing was executed", "old")
        #expect(reply.hasPrefix("-OOM") && reply.contains(words), "\(reply)")
        #expect(machine.call("XPENDING s g").hasSuffix("*1\r\n*2\r\n$3\r\n\(owner)\r\n$4\r\n1200\r\n"))
    }

    @Test func aScriptLogsAtMostAThousandLines() {
        for _ in 0..<2 {
            expectEqual(machine.call(["EVAL", "for i = 1, 5000 do redis.log(0, ARGV[1]) end return 1", "0", long]), ":1\r\n")
            expectEqual(execution.deliveries.list.count, 1001)
            #expect(execution.deliveries.bytes.view.text.hasSuffix("the rest is dropped)"))
            execution.deliveries.removeAll()
        }
    }

    /// The instruction count is replicated state, so it includes the part of a line that is cut off.
    @Test func aLogLineIsChargedInFull() {
        var parameters = execution.parameters
        parameters.scripts.instructions = 1_000_000
        execution.setParameters(parameters)
        let source = "local t = {} for i = 1, ARGV[2] do t[i] = ARGV[1] end redis.log(0, unpack(t)) return 1"
        expectEqual(machine.call(["EVAL", source, "0", long, "950"]), ":1\r\n")
        #expect(machine.call(["EVAL", source, "0", long, "1000"]).contains("instructions"))
    }
}
