import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// What a node rebuilds from its files, and what it tells the operator about them.
@Suite struct StartUpTests {
    private var recovery = ReplicaRecovery(
        machine: StateMachine(seed: 1, table: .standard, version: .first), scriptQuota: 1000, cacheBytesMax: 0,
        progress: { _, _ in })

    private mutating func append(_ entries: (index: UInt64, term: UInt64)..., group: GroupID = .first) {
        for (index, term) in entries {
            recovery.entry(group: group, index: LogIndex(index), term: Term(term), kind: .empty, payload: .empty)
        }
    }

    @Test mutating func laterRecordsReplaceASuffixAndOtherGroupsAreIgnored() {
        append((1, 1), (2, 1), (3, 2), (4, 3), (3, 4))
        recovery.commitHint(group: .first, index: LogIndex(2))
        recovery.commitHint(group: .first, index: LogIndex(1))
        let other = GroupID(7)
        append((4, 9), group: other)
        recovery.hardState(group: other, HardState(term: Term(9)))
        recovery.commitHint(group: other, index: LogIndex(3))
        recovery.base(group: other, index: LogIndex(9), term: Term(9))
        recovery.restart(group: other, index: LogIndex(9), term: Term(9))
        let state: RecoveredState = recovery.recoveredState()
        expectEqual(state.tail.map(\.term.rawValue), [1, 1, 4])
        expectEqual(state.termRuns.map(\.first.rawValue), [1, 3])
        expectEqual([state.baseIndex, state.appliedIndex, state.commitHint, state.lastIndex].map(\.rawValue), [0, 2, 2, 3])
        expectEqual(state.hardState.term, .zero)
    }

    @Test func recoveryKeepsOnlyAsManyAppliedEntriesAsTheCacheHolds() throws {
        let console = try Console { $0.raft.spareCacheBytesMax = 3500 }
        for _ in 0..<8 { console.ask("SET k \(String(repeating: "a", count: 1000))") }
        console.wait(2000)
        let identity = NodeIdentity(clusterID: console.cluster.clusterID, nodeID: NodeID(1), salt: 7)
        let recovered = try RecoveredNode(console.machine.disk, options: console.node.options, identity: identity, marker: nil) {
            _, _ in
        }
        #expect(recovered.raftState.tail.count == 3 && recovered.machine.appliedIndex == console.node.raft.lastIndex)
    }

    @Test func aGapBeforeTheLogNamesTheMissingOrDamagedFile() throws {
        let console = try Console()
        console.expect("SAVE => +OK")
        let (disk, name) = (console.machine.disk, try #require(console.machine.stateFiles.last))
        let (index, bytes) = (console.node.machine.appliedIndex, try #require(disk.files[name]))
        var progress: [Int] = []
        func problem(logAfter base: LogIndex) -> String {
            let identity = NodeIdentity(clusterID: console.cluster.clusterID, nodeID: NodeID(1), salt: 7)
            var states = StateRecovery(disk, identity: identity, group: .first, commands: .standard) { progress += [$0, $1] }
            do throws(StorageError) {
                try states.run()
                try states.requireNoGap(base: base)
                return ""
            } catch { return "\(error)" }
        }
        expectEqual(problem(logAfter: index), "")
        expectEqual(progress, [bytes.count, bytes.count])
        let missing: String =
            "… at offset 0: a state file through entry \(index.next) or later is missing: the log starts after it"
        #expect(problem(logAfter: index.next).fits(missing + ", and the newest one here ends with entry \(index)"))
        disk.files[name] = Array(bytes.prefix(10))
        #expect(
            problem(logAfter: index).fits("\(name) is damaged at offset 10: it ends inside its header; the log starts after …"))
        disk.files[name] = nil
        #expect(problem(logAfter: index.next).fits(missing))
        disk.files[StateFileFormat.fileName(group: .first, index: index.next)] = bytes
        #expect(
            problem(logAfter: index).fits(
                "… at offset 0: it is the state file of … through entry \(index), under another name; …"))
    }

    @Test func aRestartReportsItsFilesAndRemovesUnfinishedOnes() throws {
        let console = try Console { $0.parameters = [("client-output-buffer-limit", "normal 1 0 0")] }
        console.expect("SET k \(String(repeating: "ab", count: 2600)) => +OK\nSAVE => +OK\nINCR n => :1")
        let (cluster, machine, saved) = (console.cluster, console.machine, console.cluster.now.wall.milliseconds / 1000)
        let file: StateFile = try #require(console.node.components.replication.store.newest)
        console.wait(5000)
        cluster.crash(0)
        console.takeLog()
        machine.disk.files[file.name.temporary] = [1]
        try cluster.start(machine)
        cluster.settle()
        let lines: [String] = console.takeLog()
        for line in [
            "the parameter 'client-output-buffer-limit' for classes other than 'pubsub' is accepted …",
            "node 1, incarnation …: log of 1 segments, … last entry \(file.index.next), … applied \(file.index.next)",
            "state file through entry \(file.index), \(file.byteCount / 1024) KiB",
        ] {
            expectEqual(lines.count { $0.fits(line) }, 1, "\(line): \(lines)")
        }
        #expect(machine.disk.files[file.name.temporary] == nil)
        expectFields(
            infoFields(cluster.ask("INFO", machine)), "rdb_changes_since_last_save:1 rdb_last_save_time:\(saved) rdb_saves:0")

        cluster.crash(0)
        machine.disk.files = machine.disk.files.filter { $0.key == file.name }
        try cluster.start(machine)
        cluster.settle()
        #expect(
            console.takeLog().contains(
                "its log is missing, including all writes after entry \(file.index): continuing without them"))
    }

    @Test func anEmptyDirectoryIsExplainedByItsCause() throws {
        let new = try Bench()
        new.components.replication.rejoin.start(after: Incarnation(0))
        expectLines(new.takeLog(), "notice: the data directory is empty: … only when all 3 nodes have connected")
        let damaged = try Bench { $0.damagedFiles = "/old" }
        damaged.components.replication.rejoin.start(after: Incarnation(0))
        expectLines(damaged.takeLog(), "error: its files were damaged, and are kept in '/old'. It does not vote …")
        #expect(damaged.ask("KV.STATUS").contains("standing returning standing-reason its files were damaged"))

        for (remembered, line): (UInt64, String) in [
            (0, "notice: its directory was empty, and the cluster has a log. …"),
            (
                5,
                "error: node 1 reports that this node lost data: its directory was empty, and this node has been a member before. …"
            ),
            (11, "error: incarnation 10 is not above the earlier 11: the clock was set back; exiting, start the node again"),
        ] {
            let bench = try Bench()
            var hello = PeerHello(
                clusterID: bench.context.options.clusterID, sender: NodeID(1), receiver: NodeID(2), incarnation: Incarnation(1),
                release: .current, lastIndex: LogIndex(1))
            hello.knownState.incarnation = Incarnation(remembered)
            #expect(!bench.components.replication.rejoin.checkForDataLoss(hello))
            expectLines(Array(bench.takeLog().prefix(1)), line)
        }
    }

    @Test func membershipChangesAreLoggedAndReachTheDriver() throws {
        let bench = try Bench()
        let link: PeerLink = bench.link(to: 3)
        bench.lead()
        func commit(_ command: String) -> [String] {
            _ = bench.ask(command)
            bench.acknowledgeLog()
            bench.components.applier.applyCommitted()
            _ = (bench.takeLog(), bench.takeTurnRequest())
            bench.components.replication.membership.followConfiguration()
            #expect(bench.takeTurnRequest())
            return bench.takeLog()
        }
        expectLines(commit("KV.MEMBER ADD new:1"), "notice: node 4 joins at new:1")
        expectLines(bench.context.effects.addresses.map { "\($0.node) \($0.address)" }, "4 new:1")
        expectLines(commit("KV.MEMBER REMOVE 3"), "notice: node 3 was removed from the cluster")
        #expect(bench.takeFrames(on: link).last?.type == .removal && bench.hasClosed(link))
        #expect(
            bench.components.replication.membership.wasRemoved(NodeID(3))
                && !bench.components.replication.membership.wasRemoved(NodeID(5)))
    }

    @Test func aLowDiskGivesUpTheLogTailButKeepsTheLogOfTheOlderFile() throws {
        let console = try Console()
        for _ in 0..<2 { console.expect("INCR n => :…\nSAVE => +OK") }
        expectEqual(console.node.raft.baseIndex, .zero)
        let older: LogIndex = console.node.components.replication.store.files[0].index
        console.node.components.replication.space.measured(free: 1, fileSystem: 1)
        console.node.components.files.compactor.trim()
        expectEqual(console.node.raft.baseIndex, older)
    }
}
