import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

struct StateViewTests {
    /// More seeds would be slow in a debug build.
    static let seeds = 6

    @Test("A view is the state at the time it was opened, whatever changes while it is encoded", .long, arguments: 1...seeds)
    func viewIsUnaffectedByRandomCommands(seed: Int) throws {
        let run = StateViewRun(seed: UInt64(seed))
        // Long values, few keys, or neither.
        if seed % 3 == 1 { run.commands.longEvery = 3 }
        if seed % 3 == 2 { (run.commands.keys, run.commands.longEvery) = (3, 200) }
        for _ in 0..<300 { try run.step() }
        for _ in 0..<500 {
            if run.open.count < 3 && run.random.index(below: 60) == 0 { try run.begin() }
            try run.step()
        }
        try run.finish()
        #expect(run.loaded > 1)
        run.subject.checkInvariants()
        expectEqual(run.subject.machine.openViews, 0)
    }

    /// A machine with one large value of each type: multi-level trees, and elements that are encoded in chunks.
    static func large() -> LogDriver {
        let machine = LogDriver(seed: 9)
        machine.call("KV.SET-PARAMETER list-max-listpack-size 3 stream-node-max-entries 5")
        let long = String(repeating: "x", count: 150_000)
        machine.call(["SET", "s", String(repeating: "s", count: 400_000)])
        machine.call(["SET", "deadline", String(repeating: "d", count: 100_000), "PX", "1000000"])
        for part in 0..<12 {
            let numbers = (0..<150).map { "\(part * 150 + $0)" }
            machine.call(["RPUSH", "l"] + numbers)
            machine.call(["SADD", "t"] + numbers.map { "member-\($0)" })
            machine.call(["SADD", "i"] + numbers)
            machine.call(["ZADD", "z"] + numbers.flatMap { [$0, "member-\($0)"] })
            machine.call(["HSET", "h"] + numbers.flatMap { ["field-\($0)", "value-\($0)"] })
            machine.call(["HPEXPIRE", "h", "90000", "FIELDS", "2", "field-\(part)", "field-\(part + 20)"])
            for _ in 0..<20 { machine.call(["XADD", "x", "*", "f", "\(part)"]) }
        }
        machine.call(["RPUSH", "l", long, "behind"])
        machine.call(["SADD", "t", long])
        machine.call(["ZADD", "z", "5", long])
        machine.call(["HSET", "h", long, long])
        machine.call(["XADD", "x", "*", long, long])
        machine.call(["XGROUP", "CREATE", "x", "g", "0"])
        for number in 0..<200 { machine.call(["XREADGROUP", "GROUP", "g", "c\(number)", "COUNT", "1", "STREAMS", "x", ">"]) }
        machine.call(["KV.SET-PARAMETER", "list-max-listpack-size", "-2"])
        return machine
    }

    @Test(
        "Large values are encoded in slices, while they are changed, moved and deleted", .long,
        arguments: [(1_000, 0), (1_000, 4), (100_000, 1)])
    func viewIsUnaffectedByChangesToLargeValues(budget: Int, moment: Int) throws {
        let ways: [[String]] = [
            [], ["DEL s l t i z h x deadline"], ["FLUSHALL"], ["SWAPDB 0 1", "FLUSHDB"],
            [
                "SETRANGE s 5 changed", "APPEND deadline more", "LPUSH l new", "SREM t member-5", "ZADD z 7 member-9",
                "HDEL h field-3",
            ],
            [
                "PEXPIRE deadline 5", "PEXPIRE s 7", "RENAME l l2", "MOVE t 1", "XGROUP DESTROY x g",
                "HPEXPIRE h 1 FIELDS 1 field-7",
            ],
            ["SETBIT s 7 1", "COPY z z2", "ZREMRANGEBYRANK z 0 2000", "SPOP t 900", "LTRIM l 5 9", "XTRIM x MAXLEN 3"],
        ]
        var random = RandomGenerator(seed: 3)
        for way in ways {
            let machine = StateViewTests.large()
            let twin = StateViewRun.twin(of: machine)
            let record = try #require(machine.machine.openView())
            let output = ByteBuffer()
            var slices = 0
            var left = way[...]
            while true {
                // Applies the changes one by one, starting at different points of the encoding.
                if slices >= moment * moment, let command = left.popFirst() { machine.call(command) }
                machine.advance(milliseconds: 3)
                slices += 1
                let before = output.count
                let isComplete = record.encode(into: output, budgetBytes: budget)
                #expect(output.count - before < budget + 80_000, "a slice exceeds its budget only slightly")
                if isComplete { break }
            }
            #expect(slices > 2)
            let loaded = LogDriver(try StateViewRun.load(output.view, random: &random), like: twin)
            try StateViewRun(seed: 1).expectSame(loaded, twin)
            machine.checkInvariants()
        }
    }

    @Test func viewsAreLimitedInNumberAndCanBeCancelled() throws {
        let machine = StateViewTests.large()
        var records: [StateView] = []
        while let record = machine.machine.openView() { records.append(record) }
        expectEqual(records.count, StateMachine.viewsMax)
        let used = machine.machine.usedMemory
        machine.call("FLUSHALL")
        machine.call("SET s new")
        #expect(machine.machine.usedMemory > 1_000_000, "memory retained by views is counted")
        // Ends views half-way or before they start, by cancelling or releasing them.
        _ = records[0].encode(into: ByteBuffer(), budgetBytes: 50_000)
        records[0].cancel()
        records[1].cancel()
        expectEqual(machine.machine.openViews, 6)
        records = []
        expectEqual(machine.machine.openViews, 0)
        while machine.machine.hasPendingFrees { machine.machine.freePending() }
        #expect(machine.machine.usedMemory < used / 10, "nothing is retained once all views have ended")
        machine.checkInvariants()
    }

    @Test func viewOutlivesItsMachine() throws {
        var machine: LogDriver? = StateViewTests.large()
        let digest = machine?.machine.digest()
        let record = try #require(machine?.machine.openView())
        machine?.call("DEL s")
        machine = nil
        let output = ByteBuffer()
        while !record.encode(into: output, budgetBytes: 10_000) {}
        expectEqual(record.digest, digest)
    }

    @Test("If a write bypasses copy-on-write, the view's key count check stops the process")
    func missedCopyOnWriteHookIsDetected() async {
        await #expect(processExitsWith: .failure) {
            let machine = LogDriver()
            for number in 0..<50 { machine.call("SET k\(number) v") }
            let record = machine.machine.openView()
            machine.machine.execution.keyspaces[0].viewVersion = 0
            machine.call("SET k7 changed")
            while record?.encode(into: ByteBuffer(), budgetBytes: 100) == false {}
        }
    }
}
