import Base
import Database

@testable import Simulator

/// Point-in-time views of a state that changes while they are encoded.
final class StateViewDrills: StoredDataDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("slices", slices), exercise("longElements", longElements), exercise("heldMemory", heldMemory),
            exercise("changingValues", changingValues), exercise("changingTables", changingTables),
            exercise("releases", releases),
        ]
    }

    /// A view, and what it must produce.
    private struct Recording {
        let view: StateView
        let digest: Digest
        let output: ByteBuffer = ByteBuffer()

        init(_ state: StateMachine, isRDB: Bool = false) throws(Violation) {
            let format: RDBViewFormat = RDBViewFormat(of: state, auxiliaryFields: [], keepsFieldExpiries: true)
            guard let view = isRDB ? state.openView(as: format) : state.openView() else {
                throw Violation(.drill, "a view is refused")
            }
            (self.view, digest) = (view, state.digest())
        }

        func advance(by budget: Int, until isDone: () -> Bool = { true }) {
            while !view.encode(into: output, budgetBytes: budget), !isDone() {}
        }
    }

    private func complete(_ recording: Recording) throws(Violation) {
        recording.advance(by: 1 << 22) { false }
        let state: StateMachine = try StateImage.load([recording.output.view.array])
        try require(state.digest() == recording.digest, "a view does not have the state from when it opened")
        try require(
            [recording.view.keysDone, recording.view.pendingBytes], equals: [recording.view.keysTotal, 0], "a complete view")
    }

    /// The keys of a view in the RDB format, with a hash of each value.
    private func rdbKeys(_ recording: Recording) throws(Violation) -> [String] {
        recording.advance(by: 5_000) { false }
        try require(recording.view.keysDone, equals: recording.view.keysTotal, "the keys of an RDB view")
        var keys: [String] = []
        do throws(RDBFileError) {
            var reader: RDBFileReader = try RDBFileReader(recording.output.view)
            while case .key(let key) = try reader.next() {
                keys.append("\(key.database) \(key.name.text) \(key.attributes.expiryTime ?? 0) \(hash(key.value, seed: 0))")
            }
        } catch { throw Violation(.drill, error.text) }
        return withExtendedLifetime(recording) { keys.sorted() }
    }

    /// 300 different words of one length, each after `prefix`.
    private func words(_ length: Int, after prefix: String = "") -> String {
        let start: String = " " + prefix + filler("w", count: length - 3)
        return (100..<400).map { "\(start)\($0)" }.joined()
    }

    /// A step ends with the first element that uses up its budget, and a loaded value keeps its size.
    func slices() throws(Violation) {
        let (group, entries): (String, [String]) = ("XGROUP CREATE k g 0 MKSTREAM", (1...300).map { "XADD k \($0) f v" })
        // The size of each element divides 100.
        let cases: [(commands: [String], bytes: Int)] = [
            (["RPUSH k" + words(19)], 6_000), (["SADD k" + words(19)], 6_000), (["ZADD k" + words(11, after: "1 ")], 6_000),
            (["KV.SET-PARAMETER hash-max-listpack-entries 1", "HSET k" + words(19)], 6_000), (["MSET" + words(10)], 0),
            (["SADD k a"], 0),
            ([group] + (100..<220).map { "XGROUP CREATECONSUMER k g name\($0)" }, 3_000),
            (["KV.SET-PARAMETER stream-node-max-entries 1", group] + entries + ["XREADGROUP GROUP g c STREAMS k >"], 3_000),
        ]
        for (commands, bytes) in cases {
            let replay: EntryReplay = EntryReplay()
            replay.run(commands)
            let sizes: [Int] = StateImage.blocks(of: replay.state, budget: 100).map(\.count)
            try require(
                sizes.count { $0 == 100 } >= bytes / 100 && sizes.allSatisfy { $0 < 130 }, "steps of 100 bytes write \(sizes)")
            let loaded: EntryReplay = try replay.reloaded(budget: 100)
            if commands.count > 2 || commands[0].hasPrefix("RPUSH") { continue }
            try require(
                loaded.state.usedMemory, equals: replay.state.usedMemory, "the memory after \(commands[0].prefix(6)) and a reload"
            )
        }
    }

    /// Elements, fields and names of more than 64 KiB are written in several steps.
    func longElements() throws(Violation) {
        let (replay, long): (EntryReplay, String) = (EntryReplay(), filler("e", count: 70_000))
        replay.run([
            "RPUSH l a \(long) b", "SADD s a b c d \(long)", "ZADD z 1 \(long) 2 b", "HSET h a b c d \(long) e f \(long) g h i j",
            "XADD x 1 f \(long)", "XADD x \(UInt64.max)-\(UInt64.max) f v", "XGROUP CREATE x \(long) 0", "XGROUP CREATE x g 0",
            "XREADGROUP GROUP g \(long) STREAMS x >", "XGROUP CREATECONSUMER x g z",
        ])
        let sizes: [Int] = StateImage.blocks(of: replay.state, budget: 1).map(\.count)
        try require(sizes.count { (65_536..<65_600).contains($0) }, equals: 8, "the steps that write 64 KiB")
        for budget in [1, 1 << 20] {
            try require(
                try replay.reloaded(budget: budget).read("MEMORY USAGE l"), equals: replay.read("MEMORY USAGE l"), "a list's size"
            )
        }
    }

    /// A view holds an old value from its first change until it is written, and that memory counts as used.
    func heldMemory() throws(Violation) {
        let replay: EntryReplay = EntryReplay()
        replay.run(["SET last v", "MOVE last 1", "SET later v", "MOVE later 2"])
        // A small value is held in its encoding, and a large one in its allocation.
        let cases: [(String, String, ClosedRange<Int>)] = [
            ("SET k v", "APPEND k w", 8...8), ("SETRANGE k 16382 v", "DEL k", 16_391...16_391),
            ("SETRANGE k 16383 v", "DEL k", 16_424...16_424),
            ("SADD k a", "SADD k b", 10...10), ("SADD k a", "SADD k a", 0...0), ("XADD k 1 f v", "XDEL k 2", 0...0),
            ("RPUSH k" + words(4), "DEL k", 1_510...1_510), ("RPUSH k" + words(19), "RPOP k", 6_300...9_000),
            ("SET k v", "FLUSHDB", 4_696...4_696),
            ("DEBUG POPULATE 30 k 10000", "DEL" + (0..<30).map { " k:\($0)" }.joined(), 300_000...300_300),
        ]
        for (setup, change, bytes) in cases {
            replay.run(["FLUSHDB", setup])
            let (recording, cancelled): (Recording, Recording) = (try Recording(replay.state), try Recording(replay.state))
            let header: Int = recording.view.pendingBytes
            replay.run([change, change])
            cancelled.view.cancel()
            replay.state.freePending()
            let held: Int = replay.state.usedMemory - replay.state.execution.keyspaces.map(\.memoryBytes).reduce(header, +)
            try require(
                bytes.contains(held) && cancelled.view.pendingBytes == 0,
                "a view holds \(held) bytes after \(change), not \(bytes)")
            while recording.view.keysDone < recording.view.keysTotal {
                recording.advance(by: 1 + min(recording.view.pendingBytes, held) / 2)
            }
            try require(replay.state.bytesHeldForViews, equals: 0, "the bytes held at the last key after \(change)")
            replay.run(["SET new v", "FLUSHDB"])
            try require(replay.state.bytesHeldForViews, equals: 0, "the bytes held for a database that is written")
            try complete(recording)
        }
    }

    /// No change to a value reaches the views that have not begun it, are writing it, or have written it.
    func changingValues() throws(Violation) {
        let replay: EntryReplay = EntryReplay()
        replay.run([
            "SET last v", "MOVE last 1", "KV.SET-PARAMETER set-max-listpack-entries 2",
            "SCRIPT LOAD --" + filler("s", count: 17_000),
        ])
        let (string, changes): ([String], [String]) = (
            ["SETRANGE k 66000 v", "EXPIRE k 100"],
            [
                "SETRANGE k 66000 w", "APPEND k w", "SET k \(filler("n", count: 66_001)) KEEPTTL", "SET k 1", "DEL k",
                "PERSIST k", "EXPIRE k 5",
                "RENAME k l", "BITOP NOT k k", "SUNIONSTORE k s", "FLUSHDB",
            ]
        )
        var cases: [([String], String)] = changes.map { (string, $0) }
        cases += [
            (["SADD k a"], "SADD k a a a"), (["RPUSH k" + words(19)], "LSET k -1 x"), (["XADD k 1 f v"], "XGROUP CREATE k g 0"),
        ]
        for (setup, change) in cases {
            replay.run(["FLUSHDB", "SADD s a"] + setup)
            let expected: [String] = try rdbKeys(Recording(replay.state, isRDB: true))
            try require(expected.joined(separator: ","), matches: "0 k …,0 s …,1 last …", "the keys of an RDB file")
            let (reading, done): (Recording, Recording) = (try Recording(replay.state), try Recording(replay.state))
            reading.advance(by: 100) { reading.output.count > 1_000 }
            done.advance(by: 100) { done.view.keysDone > 2 }
            // Alone, the view in the middle of the value must keep it too.
            if change == changes[0] { replay.run([change, "DEL k"] + setup) }
            let (waiting, file): (Recording, Recording) = (try Recording(replay.state), try Recording(replay.state, isRDB: true))
            replay.run([change, "SETRANGE reuse 66000 x", "SADD k b"])
            reading.advance(by: 100) { reading.view.keysDone == reading.view.keysTotal }
            try require(reading.view.pendingBytes, equals: 0, "the bytes held after \(change.prefix(20))")
            for recording in [waiting, reading, done] { try complete(recording) }
            try require(try rdbKeys(file), equals: expected, "an RDB file during \(change.prefix(20))")
        }
    }

    /// A view writes each key once while the table splits, merges, is swapped and is flushed, and skipped keys use up its budget.
    func changingTables() throws(Violation) {
        let (replay, removal): (EntryReplay, String) = (EntryReplay(), "DEL" + (0..<1_900).map { " new:\($0)" }.joined())
        replay.run(["DEBUG POPULATE 40 old"] + Stored.neighbours.map { "SET \($0) v" })
        var recordings: [Recording] = []
        for _ in 0..<7 { recordings.append(try Recording(replay.state, isRDB: recordings.count == 6)) }
        replay.run(["DEBUG POPULATE 1900 new"])
        for skipping in recordings.suffix(2) {
            var steps: Int = 1
            while !skipping.view.encode(into: skipping.output, budgetBytes: 3_200) { steps += 1 }
            try require(steps, equals: 20, "the steps for about 1,950 keys at 32 bytes each")
        }
        recordings.removeLast(2)
        recordings.append(try Recording(replay.state))
        // Most views stop among the neighbours, which get the same tag when the subtables merge.
        for (recording, left) in zip(recordings, [30, 9, 8, 3, 2, 900]) {
            recording.advance(by: 1) { recording.view.keysDone >= recording.view.keysTotal - left }
        }
        replay.run([removal])
        for recording in recordings { recording.advance(by: 1) }
        replay.run(["DEBUG POPULATE 900 other", "SWAPDB 0 1", "FLUSHALL", "SWAPDB 0 1", "SET old:1 w", "FLUSHALL"])
        for recording in recordings { try complete(recording) }
    }

    /// At most eight views are open, and a view that ends leaves its large values to the lazy-free queue.
    func releases() throws(Violation) {
        let replay: EntryReplay = EntryReplay()
        for isCancelled in [true, false] {
            replay.run(["SADD k" + words(19)])
            var views: [StateView] = (0..<9).compactMap { _ in replay.state.openView() }
            try require(views.count == 8 && (try? Recording(replay.state, isRDB: true)) == nil, "the limit of views is not 8")
            views.removeLast(7)
            replay.run(["DEL k"])
            if isCancelled { views[0].cancel() } else { _ = views[0].encode(into: ByteBuffer(), budgetBytes: 1 << 20) }
            try require(
                replay.state.openViews == 0 && replay.state.hasPendingFrees, "a view that has ended does not release its value")
        }
        replay.run(["DEBUG POPULATE 200 k 1000"])
        let sizes: [Int] = StateImage.blocks(of: replay.state).map { $0.count / 2_048 }
        try require(sizes.dropLast(), equals: [32, 32, 32], "the sizes of blocks in units of 2 KiB")
    }
}
