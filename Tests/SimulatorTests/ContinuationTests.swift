import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage
import Testing

@testable import Simulator
@testable import TestSupport

/// Clusters that are restored or resumed from a run's snapshots.
@Suite struct ContinuationTests {
    static func options(
        _ seed: UInt64, nodes: Int? = nil, duration: Nanoseconds = .milliseconds(1_500), planted: PlantedFault? = nil
    ) -> RunOptions {
        var options = RunOptions(seed: seed, nodeCount: nodes, duration: duration, planted: planted)
        options.takesSnapshots = true
        options.snapshotInterval = .milliseconds(100)
        return options
    }

    @Test(.long) func continuationsAreConsistentWithTheEarlierHistory() {
        var (restored, resumed) = (0, 0)
        for seed in 1...5 as ClosedRange<UInt64> {
            let report = Simulation(ContinuationTests.options(seed)).run()
            #expect(report.violation == nil, "\(report.summary)")
            restored += report.statistics.restored
            resumed += report.statistics.resumed
        }
        #expect(restored > 0 && resumed > 0)
    }

    // MARK: from a cut

    /// A run whose last snapshot is complete, and that snapshot's files.
    private func cut(_ seed: UInt64) throws -> (files: [String: [UInt8]], manifest: SnapshotManifest, parts: [SnapshotPartFile]) {
        var options = ContinuationTests.options(seed)
        options.continuesFromCuts = false
        options.corruptsDisks = false
        let simulation = Simulation(options)
        #expect(simulation.run().violation == nil)
        let id = try #require(simulation.checkers.snapshots.finalSnapshot.id)
        var files: [String: [UInt8]] = [:]
        var parts: [SnapshotPartFile] = []
        for machine in simulation.world.machines {
            files["node-\(machine.id).part"] = machine.disk.files[SnapshotFile.part(id).name]?.bytes
            if let manifest = machine.disk.files[SnapshotFile.manifest(id).name]?.bytes { files["manifest"] = manifest }
            parts.append(try simulation.checkers.snapshots.readPart(id, of: machine))
        }
        let manifest = try #require(files["manifest"]).withView { view -> SnapshotManifest? in
            try? SnapshotManifestFile.read(view, file: "manifest").manifest
        }
        return (files, try #require(manifest), parts)
    }

    @Test(.long) func resumingFromACutIsDeterministic() throws {
        let (_, manifest, parts) = try cut(4)
        for seed in 1...4 as ClosedRange<UInt64> {
            let reports = try (0...1).map { _ in
                let options = RunOptions(seed: seed, nodeCount: parts.count, duration: .milliseconds(800))
                var random = RandomGenerator(seed: seed)
                let startingPoint = try StartingPoint(manifest, parts, log: options.log, random: &random)
                return Simulation(options, from: startingPoint).run()
            }
            #expect(reports[0].violation == nil, "\(reports[0].summary)")
            #expect(reports[0].hash == reports[1].hash && reports[0].statistics.acknowledged > 0)
            let last = parts.map(\.state.commitIndex.rawValue).max() ?? 0
            #expect(reports[0].statistics.committed > last)
        }
    }

    @Test func aLostPartOfTheLogIsFound() throws {
        // Every disk lacks the last applied entry, so a committed entry is lost.
        let (_, manifest, parts) = try cut(4)
        let options = RunOptions(seed: 1, nodeCount: parts.count, duration: .milliseconds(300))
        var random = RandomGenerator(seed: 1)
        var startingPoint = try StartingPoint(manifest, parts, log: options.log, random: &random)
        startingPoint.groups[0].committedTerms.append(startingPoint.groups[0].entryTerm)
        let violation = Simulation(options, from: startingPoint).run().violation
        #expect(
            violation?.kind == .leaderCompleteness || violation?.kind == .committedEntryChanged,
            "\(String(describing: violation))")
        startingPoint = try StartingPoint(manifest, parts, log: options.log, random: &random)
        startingPoint.groups[0].states[0].digest ^= 1
        expectEqual(Simulation(options, from: startingPoint).run().violation?.kind, .stateDigest)
    }

    @Test func unusableCutsAreRejected() throws {
        let (_, manifest, parts) = try cut(4)
        var random = RandomGenerator(seed: 1)
        let log = LogOptions()
        #expect(throws: StartingPointError.partsMissing([parts[0].state.nodeIncarnation.node])) {
            try StartingPoint(manifest, Array(parts.dropFirst()), log: log, random: &random)
        }
        var other = manifest
        other.id = SnapshotID(manifest.id.rawValue + 1)
        let error = #expect(throws: StartingPointError.self) { try StartingPoint(other, parts, log: log, random: &random) }
        expectEqual(error.map { "\($0)" }?.contains("node 1: its part belongs to snapshot"), true)
    }

    @Test(.long) func kvsimResumesFromASnapshotDirectory() throws {
        let (files, _, parts) = try cut(4)
        let directory = try ProcessTests.makeDirectory(files)
        defer { ProcessTests.remove(directory) }
        let good = try ProcessTests.run(["5", "--count", "2", "--jobs", "2", "--duration", "500", "--from", directory])
        #expect(good.code == 0 && good.output.contains("seed 6: ok") && good.output.contains(" \(parts.count) nodes"), "\(good)")
        try expectEqual(ProcessTests.run(["5", "--from", directory, "--nodes", "3"]).code, 64)
        let name = "\(directory)/node-1.part"
        var damaged = try #require(files["node-1.part"])
        damaged[damaged.count / 2] ^= 1
        try ProcessTests.write(damaged, to: name)
        let bad = try ProcessTests.run(["5", "--from", directory])
        #expect(bad.code == 65 && bad.errors.contains(name), "\(bad)")
        ProcessTests.remove(name)
        let partial = try ProcessTests.run(["5", "--from", directory])
        #expect(partial.code == 65 && partial.errors.contains("missing: node 1"), "\(partial)")
        ProcessTests.remove("\(directory)/manifest")
        try expectEqual(ProcessTests.run(["5", "--from", directory]).code, 65)
    }

    // MARK: the parts of the checks

    private func operation(
        _ command: KeyCommand, _ reply: Reply?, _ invoked: UInt64, _ returned: UInt64? = nil, connection: Int = 1
    ) -> Operation {
        var operation = Operation(connection: connection, key: 0, command: command, invoked: invoked)
        operation.outcome = reply.map { .reply($0) } ?? .unknown
        operation.returned = reply == nil ? nil : returned ?? invoked + 1
        return operation
    }

    private func text(_ string: String) -> [UInt8] { Array(string.utf8) }

    @Test func keyHistoryIsCheckedAgainstInitialAndFinalValues() throws {
        let set = operation(.set(text("b")), .ok, 1)
        let blind = operation(.set(text("c")), nil, 3, connection: 2)
        func verify(_ use: KeySpace.Use, _ initial: KeyValue, _ operations: [Operation], final: KeyValue) -> Bool {
            let checker = KeyChecker(name: text("k"), use: use, initial: initial)
            return (try? checker.verify(operations, final: final)) == true
        }
        #expect(verify(.register, .absent, [set, blind], final: .string(text("b"))))
        #expect(verify(.register, .absent, [set, blind], final: .string(text("c"))))
        #expect(!verify(.register, .string(text("a")), [set, blind], final: .string(text("a"))), "an answered write is lost")
        #expect(!verify(.register, .absent, [set], final: .string(text("c"))), "a write that was never sent")
        #expect(verify(.register, .string(text("a")), [], final: .string(text("a"))))
        #expect(!verify(.register, .string(text("a")), [], final: .absent))
        // An initial value that looks as if an append had produced it.
        let append = operation(.append(text("x")), nil, 1)
        #expect(verify(.register, .string(text("x")), [append], final: .string(text("x"))))
        #expect(verify(.register, .string(text("x")), [append], final: .string(text("xx"))))
        // Counters, ledgers and queues continue from their initial values.
        let increment = operation(.increment(10), .integer(15), 1)
        #expect(verify(.counter, .string(text("5")), [increment], final: .string(text("15"))))
        #expect(!verify(.counter, .string(text("5")), [increment], final: .string(text("5"))))
        let token = operation(.append(text("c;")), .integer(6), 1)
        #expect(verify(.ledger, .string(text("a;b;")), [token], final: .string(text("a;b;c;"))))
        #expect(!verify(.ledger, .string(text("a;b;")), [token], final: .string(text("a;c;"))))
        #expect(!verify(.ledger, .string(text("a;b;")), [], final: .string(text("a;b;z;"))))
        let pop = operation(.popLeft, .bulk(text("p")), 1)
        #expect(verify(.queue, .list([text("p"), text("q")]), [pop], final: .list([text("q")])))
        #expect(!verify(.queue, .list([text("p"), text("q")]), [pop], final: .list([text("p"), text("q")])))
        #expect(!verify(.queue, .list([text("p"), text("q")]), [], final: .absent))
    }

    @Test func historyIsTruncatedBySendTimeAndReplyTime() {
        var history = History()
        let time = Instant(nanoseconds: 5)
        func invoke() -> Int { history.invoke(connection: 1, key: 0, command: .get, at: time) }
        let early = invoke()
        history.end(early, .reply(.null), at: time)
        let known = history.mark
        let between = invoke()
        let refused = invoke()
        history.end(between, .reply(.null), at: time)
        let end = history.mark
        history.end(refused, .refused, at: time)
        _ = invoke()
        let cut = history.operations(on: 0, sentBefore: end, answeredBefore: known)
        expectEqual(cut.map(\.outcome), [.reply(.null), .unknown, .refused])
        expectEqual(history.operations(on: 0, sentBefore: end, answeredBefore: end).map(\.outcome)[1], .reply(.null))
    }

    @Test func keyUsesAdaptToInheritedValues() {
        var keys = KeySpace(registers: 1, collections: [.queue, .hash])
        let held: [String: KeyValue] = [
            "key:{1}": .string(text("17")), "key:{2}": .list([text("x")]), "key:{3}": .string(text("no ledger")),
            "key:{4}": .list([text("a"), text("b")]),
        ]
        let values = keys.fit { name in
            let name = String(decoding: name, as: UTF8.self)
            return name == "key:{5}" ? nil : held[name] ?? .absent
        }
        expectEqual(keys.uses, [.register, .counter, .list, .register, .queue, .hash])
        #expect(values[1] == .string(text("17")) && values[5] == .absent)
        expectEqual(keys.name(5), text("key:{5}'"), "a key with an unknown value is not used")
    }

    @Test func committedEntriesOfAnEarlierRunAreKnown() throws {
        struct Log: LogReader {
            var baseIndex: LogIndex
            var terms: [UInt64]
            var lastIndex: LogIndex { LogIndex(baseIndex.rawValue + UInt64(terms.count)) }
            func term(at index: LogIndex) -> Term? {
                if index == baseIndex { return Term(2) }
                guard index > baseIndex, index <= lastIndex else { return nil }
                return Term(terms[Int(index.rawValue - baseIndex.rawValue) - 1])
            }
        }
        var log = CommittedLog(first: LogIndex(10), terms: [Term(2), Term(2), Term(3)], knownBy: NodeID(1), in: Term(3))
        #expect(log.lastIndex == LogIndex(12) && log.term(at: LogIndex(12)) == Term(3) && log.term(at: LogIndex(9)) == nil)
        let good = Log(baseIndex: LogIndex(10), terms: [2, 3, 4])
        try log.leads(NodeID(1), in: Term(4), log: good)
        try log.commits(NodeID(1), in: Term(4), after: .zero, through: LogIndex(13), log: good)
        expectEqual(log.lastIndex, LogIndex(13))
        #expect(throws: InvariantViolation.self) {
            try log.leads(NodeID(2), in: Term(5), log: Log(baseIndex: LogIndex(10), terms: [2]))
        }
        #expect(throws: InvariantViolation.self) {
            try log.commits(
                NodeID(2), in: Term(5), after: .zero, through: LogIndex(11), log: Log(baseIndex: LogIndex(9), terms: [2, 4]))
        }
    }
}
