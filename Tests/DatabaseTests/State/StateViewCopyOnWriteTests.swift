import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Each way in which a write passes old data to an open point-in-time view. Each case kills a mutant that no other test detects.
@Suite struct StateViewCopyOnWriteTests {
    /// Encodes the rest of a view, loads it, and expects the state of `twin`.
    private func expectLoadedState(_ record: StateView, _ output: ByteBuffer, is twin: LogDriver, budget: Int = 5_000) throws {
        while !record.encode(into: output, budgetBytes: budget) {}
        let machine = try EncodedState.load(output.view.array).get()
        #expect(record.digest == twin.machine.digest() && machine.digest() == twin.machine.digest())
        try StateViewRun(seed: 1).expectSame(LogDriver(machine, like: twin), twin)
    }

    private func long(_ letter: Character) -> String { String(repeating: letter, count: 100_000) }

    @Test("A view keeps the old value of a long string at any stage of encoding", arguments: [0, 1, 30])
    func longStringsAreCopiedOnWrite(slices: Int) throws {
        for change in [
            ["SET", "s0", long("b")], ["SET", "s0", long("b"), "EX", "100"], ["SETRANGE", "s0", "90000", "changed"],
            ["SETBIT", "s0", "799999", "1"], ["SETRANGE", "s0", "99999", "grown"], ["APPEND", "s0", "more"], ["GETDEL", "s0"],
            ["GETEX", "s0", "PX", "77"], ["RENAME", "s0", "s1"], ["GETSET", "s0", "short"], ["SETRANGE", "s0", "0", "begin"],
        ] {
            let machine = LogDriver()
            machine.call(["SET", "s0", long("a")])
            let twin = StateViewRun.twin(of: machine)
            let record = try #require(machine.machine.openView())
            let output = ByteBuffer()
            for _ in 0..<slices { _ = record.encode(into: output, budgetBytes: 1_000) }
            machine.call(change)
            // Then overwrites the replacement too.
            machine.call(["SET", "s0", long("c")])
            machine.call(["SETRANGE", "s0", "50000", "d"])
            try expectLoadedState(record, output, is: twin)
            machine.checkInvariants()
        }
    }

    @Test func aChangeDoesNotSearchThePinnedStrings() throws {
        let driver: LogDriver = LogDriver()
        let keys: [String] = (0..<8).map { "s\($0)" }
        for key in keys { driver.call(["SET", key, long("a")]) }
        let twin = StateViewRun.twin(of: driver)
        let view: StateView = try #require(driver.machine.openView())
        let output: ByteBuffer = ByteBuffer()
        _ = view.encode(into: output, budgetBytes: 1_000)
        for key in keys { driver.call(["SETRANGE", key, "90000", "changed"]) }
        expectEqual([view.readingEnd, view.queue.count], [1, keys.count])
        try expectLoadedState(view, output, is: twin)
    }

    @Test func aStringThatIsCopiedForAViewDoesNotGrow() throws {
        for change in [["SETRANGE", "s0", "0", "begin"], ["SETBIT", "s0", "7", "0"]] {
            let machine = LogDriver()
            machine.call(["SET", "s0", long("a")])
            let before = machine.machine.dataBytes
            let record = try #require(machine.machine.openView())
            machine.call(change)
            #expect(record.pendingBytes >= 100_000)
            expectEqual(machine.machine.dataBytes, before)
            record.cancel()
        }
    }

    @Test func retainedDataIsCountedAndFreed() throws {
        let machine = LogDriver()
        machine.call(["SET", "s0", long("a")])
        for number in 0..<500 { machine.call("SET k\(number) v") }
        let record = try #require(machine.machine.openView())
        let before = record.pendingBytes
        machine.call("DEL s0")
        #expect(record.pendingBytes >= before + 100_000)
        machine.call("FLUSHALL")
        #expect(!machine.machine.hasPendingFrees, "the view still iterates over the flushed table")
        record.cancel()
        #expect(machine.machine.hasPendingFrees && record.pendingBytes < 1_000, "the table is then freed in steps")
        while machine.machine.hasPendingFrees { machine.machine.freePending() }
    }

    @Test("A set that only changes its encoding is written once, in the old encoding", arguments: [0, 1])
    func encodingConversionDoesNotAffectTheView(more: Int) throws {
        let machine = LogDriver()
        machine.call("KV.SET-PARAMETER set-max-intset-entries 4")
        machine.call("KV.SET-PARAMETER set-max-listpack-entries 4")
        for number in 0..<5 {
            machine.call("SADD t\(number) a b c")
            machine.call("SADD i\(number) 1 2 3")
        }
        let twin = StateViewRun.twin(of: machine)
        let record = try #require(machine.machine.openView())
        for number in 0..<5 {
            machine.call("SADD t\(number) a b c a b c a b c")
            machine.call("SADD i\(number) 1 2 3 1 2 3 1 2 3")
            if more == 1 {
                machine.call("SADD t\(number) d")
                machine.call("SREM i\(number) 1")
                machine.call("SADD t\(number) a b c d a b c d")
            }
        }
        try expectLoadedState(record, ByteBuffer(), is: twin)
        machine.checkInvariants()
    }

    @Test func viewSurvivesRepeatedFlushes() throws {
        let machine = LogDriver()
        for number in 0..<300 { machine.call("SET s\(number) v") }
        let twin = StateViewRun.twin(of: machine)
        let record = try #require(machine.machine.openView())
        let output = ByteBuffer()
        _ = record.encode(into: output, budgetBytes: 100)
        for _ in 0..<3 {
            machine.call("FLUSHALL")
            for number in 0..<300 { machine.call("SET s\(number) w") }
        }
        machine.call("SWAPDB 0 1")
        machine.call("FLUSHALL")
        try expectLoadedState(record, output, is: twin)
    }

    @Test func retainedDataMaySpanSeveralBuffers() throws {
        let machine = LogDriver()
        let value = String(repeating: "v", count: 200)
        for number in 0..<3_000 {
            machine.database = number % 2
            machine.call("SET k\(number) \(value)")
        }
        machine.database = 5
        machine.call(["SET", "s0", long("a")])
        let twin = StateViewRun.twin(of: machine)
        let record = try #require(machine.machine.openView())
        // First in runs of one database that are longer than a buffer, then alternating.
        for database in 0..<2 {
            machine.database = database
            for number in stride(from: database, to: 2_400, by: 2) { machine.call("SET k\(number) new") }
        }
        for number in 2_400..<3_000 {
            machine.database = number % 2
            machine.call("DEL k\(number)")
        }
        #expect(record.pendingBytes > 500_000)
        // Data of another database comes between two buffers.
        let output = ByteBuffer()
        _ = record.encode(into: output, budgetBytes: 50_000)
        machine.database = 5
        machine.call("DEL s0")
        try expectLoadedState(record, output, is: twin)
    }

    /// If subtables merge between two slices, the cursor can end up between two keys with the same tag.
    @Test func tableShrinksWhileTheCursorIsBetweenKeysWithTheSameTag() throws {
        let machine = LogDriver()
        let keys = (0..<3_000).map { "k\($0)" }
        for key in keys { machine.call("SET \(key) v") }
        let keyspace = machine.machine.execution.keyspaces[0]
        func hash(_ key: String) -> UInt64 { Array(key.utf8).withView { keyspace.hashOf($0) } }
        let ordered = keys.sorted { hash($0) < hash($1) }
        // Neighbours whose hashes share the first 16 bits. They have the same tag once there is only one subtable.
        let pairs = zip(ordered, ordered.dropFirst()).filter { hash($0) >> 48 == hash($1) >> 48 }.map(\.0)
        try #require(pairs.count > 10)
        for first in pairs.prefix(4) {
            let fresh = StateViewRun.twin(of: machine)
            let table = fresh.machine.execution.keyspaces[0]
            let depth = table.directoryDepth
            let twin = StateViewRun.twin(of: fresh)
            let record = try #require(fresh.machine.openView())
            let output = ByteBuffer()
            let done = try #require(ordered.firstIndex(of: first)) + 1
            while record.keysDone < done { _ = record.encode(into: output, budgetBytes: 1) }
            // Deletes all keys except the pair.
            for key in ordered where hash(key) >> 48 != hash(first) >> 48 { fresh.call("DEL \(key)") }
            #expect(table.directoryDepth < depth)
            try expectLoadedState(record, output, is: twin, budget: 1)
        }
    }
}
