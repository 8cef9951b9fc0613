import Base
import Commands
import Consensus
import Database
import RESP
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// What a starting node makes of files that disagree with each other or with its options.
@Suite struct RecoveredFilesTests {
    private func restart(_ console: Console) throws {
        console.cluster.crash(0)
        console.takeLog()
        try console.cluster.start(console.machine)
        console.cluster.settle()
    }

    /// The state file ends with entry 3 of term 2. A position is `index/term`.
    @Test func theLogContinuesAfterAStateFileOnlyIfItHasTheFilesLastEntry() {
        let rows: [(terms: [UInt64], base: UInt64, expected: String)] = [
            ([1, 1, 2], 0, "base 0/0, last 3, term 2, vote 1"),
            ([1, 1, 2, 3], 0, "base 0/0, last 4, term 3, vote 1"),
            ([1, 1, 2], 3, "base 3/2, last 3, term 2, vote 1"),
            ([1, 1, 2, 3], 3, "base 3/2, last 4, term 3, vote 1"),
            ([1, 1, 2, 3], 1, "base 1/1, last 4, term 3, vote 1"),
            ([2, 2], 0, "base 3/2, last 3, term 2, vote 1, restarted"),
            ([1, 1, 1, 1], 0, "base 3/2, last 3, term 2, vote 0, restarted"),
        ]
        for (terms, base, expected) in rows {
            let machine = StateMachine(seed: 1, table: .standard, version: .first)
            for index: UInt64 in 1...3 { machine.applyEmpty(index: LogIndex(index), term: Term(index == 3 ? 2 : 1)) }
            var recovery = ReplicaRecovery(machine: machine, scriptQuota: 1, cacheBytesMax: 1000) { _, _ in }
            recovery.hardState(group: .first, HardState(term: Term(terms[terms.count - 1]), vote: NodeID(1)))
            for (index, term) in zip(UInt64(1)..., terms) {
                recovery.entry(group: .first, index: LogIndex(index), term: Term(term), kind: .empty, payload: .empty)
            }
            if base > 0 { recovery.base(group: .first, index: LogIndex(base), term: Term(terms[Int(base) - 1])) }
            let state: RecoveredState = recovery.recoveredState()
            let (term, vote): (Term, UInt32) = (state.hardState.term, state.hardState.vote?.rawValue ?? 0)
            let end: String = recovery.restart == nil ? "" : ", restarted"
            expectEqual(
                "base \(state.baseIndex)/\(state.baseTerm), last \(state.lastIndex), term \(term), vote \(vote)\(end)", expected)
            expectEqual([state.commitHint, state.appliedIndex], [LogIndex(3), LogIndex(3)])
        }
    }

    @Test(arguments: [1, 2] as [UInt64]) func aMembershipEntryCountsUnlessALaterRecordReplacesIt(next: UInt64) {
        let machine = StateMachine(seed: 1, table: .standard, version: .first)
        var recovery = ReplicaRecovery(machine: machine, scriptQuota: 1, cacheBytesMax: 1000) { _, _ in }
        Configuration(voters: [NodeID(1)]).payload.withView {
            recovery.entry(group: .first, index: LogIndex(1), term: Term(1), kind: .configuration, payload: $0)
        }
        recovery.entry(group: .first, index: LogIndex(next), term: Term(2), kind: .empty, payload: .empty)
        expectEqual(recovery.recoveredState().configurations.count, next == 1 ? 0 : 1)
    }

    @Test func aLogThatEndsBeforeTheStateFileRestartsThereForGood() throws {
        let console = try Console()
        let early: [FileName: [UInt8]] = console.machine.disk.files
        console.expect("INCR n => :1\nSAVE => +OK")
        console.machine.disk.files.merge(early) { $1 }
        for count in 2...3 {
            try restart(console)
            _ = console.cluster.elect()
            expectEqual(console.cluster.ask("INCR n", console.machine), ":\(count)\r\n")
        }
    }

    @Test func onlyTheTwoNewestStateFilesAreKept() throws {
        let console = try Console()
        console.cluster.holds = { _, action in if case .discard = action { true } else { false } }
        for _ in 0..<3 { console.expect("INCR n => :…\nSAVE => +OK") }
        let files: [FileName] = console.machine.stateFiles
        expectEqual(files.count, 3)
        console.cluster.holds = { _, _ in false }
        try restart(console)
        expectEqual(console.machine.stateFiles, Array(files.suffix(2)))
    }

    @Test func aWriteThatWasNeverCompletedIsCutOffAndReported() throws {
        let console = try Console()
        console.expect("SET kept 1 => +OK\nSET torn 1 => +OK")
        for (name, bytes) in console.machine.disk.files {
            if let key = bytes.firstRange(of: Array("torn".utf8)) { console.machine.disk.files[name]?[key.lowerBound] = 0 }
        }
        try restart(console)
        expectLines(
            console.takeLog().filter { $0.contains("truncated") }, "log-…: truncated frame …, which was never completed …")
        _ = console.cluster.elect()
        expectEqual(console.cluster.ask("KEYS *", console.machine), "*1\r\n$4\r\nkept\r\n")
    }

    @Test func aNodeExitsRatherThanUseUnshardedDataForItsShard() throws {
        let cluster = try MiniCluster(1, shards: 2) { ($0.slots, $0.otherShards) = (nil, []) }
        let machine: MiniCluster.Machine = cluster.machines[1]
        cluster.run(milliseconds: 600)
        expectEqual(cluster.ask("INCR n", machine, milliseconds: 1100), ":1\r\n")
        for index in 0..<2 { cluster.crash(index) }
        cluster.configure = { _ in }
        try cluster.start(machine)
        cluster.settle()
        expectEqual(machine.exit, 1)
        expectLines(
            machine.lines.suffix(1), "this node's data belongs to an unsharded cluster: exiting; start it without --shards…")
    }

    @Test func aCrashLoopInATransactionListsAsManyOfItsCommandsAsFit() throws {
        let console = try Console()
        let value: String = String(repeating: "v", count: 65)
        console.ask("SELECT 3\r\nMULTI\r\n" + String(repeating: "SET k \(value)\r\n", count: 100) + "EXEC")
        let entries: [Entry] = try #require(console.node.raft.entries(from: LogIndex(1), through: console.node.raft.lastIndex))
        var file: [UInt64] = Array(repeating: 0, count: ApplyMarker.byteCount / 8)
        var report: ApplyMarker.CrashLoop?
        for _ in 0..<3 {
            var memory: [UInt64] = file
            try memory.withUnsafeMutableBufferPointer { memory in
                let marker = ApplyMarker(memory: try #require(memory.baseAddress))
                report = marker.noteStart()
                let machine = StateMachine(seed: 1, table: .standard, version: .first)
                for entry in entries {
                    _ = machine.apply(entry, marker: marker, resuming: { _ in }) {
                        // The last copy is what a crash in the last command, the transaction, would leave.
                        file = Array(memory)
                        machine.execute(reply: ReplyWriter(ByteBuffer(), discards: true))
                        return true
                    }
                }
            }
        }
        expectLines([report?.command ?? ""], "MULTI; SET k \(value.dropLast())...; SET … (database 3, from a client of node 1)")
        #expect(report?.command?.utf8.count ?? 0 <= 2048)
    }
}
