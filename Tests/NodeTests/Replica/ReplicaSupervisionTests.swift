import Base
import Consensus
import Database
import RESP
import Structures
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Digest rounds, cluster upgrades, absent nodes and long scripts: when each leads to an internal command.
@Suite struct ReplicaSupervisionTests {
    /// The numbers of each internal command in the open batch.
    private func proposed(_ bench: Bench) -> [[UInt64]] {
        let bytes: ByteView = bench.entries.ownBuffer.bytes.view.dropFirst(bench.entries.ownBuffer.itemsStart)
        var reader = ByteReader(bytes)
        return (0..<bench.proposer.queue.openCount).map { _ in
            let arguments = Arguments()
            arguments.removeAll(over: bytes)
            _ = CommandBatch.item(&reader, end: bytes.count, arguments: arguments)
            return (1..<arguments.count).map { arguments[$0].integer(at: 0, as: UInt64.self) }
        }
    }

    @Test func eightRoundsAreKeptAndOnlyTheLatestDecidesAboutAConflict() {
        var tally = DigestTally(id: NodeID(1))
        for index: UInt64 in 1...9 { tally.begin(index: LogIndex(index), voters: (1...4).map { NodeID($0) }) }
        func findings(_ index: UInt64, _ nodes: [UInt32], _ digest: UInt64 = 16) -> [Int] {
            nodes.map { tally.report(Digest(high: 1, low: digest), of: NodeID($0), index: LogIndex(index)).count }
        }
        expectEqual(findings(1, [1, 2, 3]), [0, 0, 0])
        expectEqual(findings(5, [4], 3), [0])
        expectEqual(findings(5, [2, 1]), [1, 1])
        expectEqual(findings(2, [1, 2, 3, 4]), [0, 0, 1, 0])
        expectLines([tally.conflict ?? ""], "… entry 5, … 4 voters: node 1 has 11, node 2 has 11, node 4 has 2")
        expectEqual(findings(5, [3]), [2])
        expectEqual(findings(4, [4], 3) + findings(4, [1]), [0, 0])
        expectEqual(tally.conflict, nil)
    }

    @Test func aResyncDropsAllDigestRounds() throws {
        let bench = try Bench()
        let (digests, machine) = (bench.components.replication.digests, bench.replica.machine)
        func observe(_ command: InternalCommand, _ numbers: [UInt64], from node: UInt32 = 1) {
            let arguments = Arguments()
            arguments.replace(with: [[command.rawValue]] + numbers.map { wireIntegers($0) })
            digests.observe(arguments, from: NodeID(node))
        }
        func isDue(after milliseconds: UInt64) -> Bool {
            bench.pass(milliseconds: milliseconds)
            return digests.takeDueRound(now: bench.context.now.instant, changes: machine.changes, dataBytes: 0)
        }
        expectEqual([599_999, 1, 0].map(isDue), [false, true, false])
        observe(.digestRequested, [1, 2, 3])
        digests.beginRound(of: machine, now: bench.context.now.instant)
        observe(.digestComputed, [0, 1, 1])
        observe(.digestComputed, [0, 1, 2], from: 2)
        observe(.nodeAbsent, [0, 1, 2], from: 3)
        expectEqual(digests.hasFindings, false)
        observe(.digestComputed, [0, 1, 2], from: 3)
        observe(.digestRequested, [1])
        expectEqual([digests.hasFindings, isDue(after: 600_000)], [true, false])
        bench.components.files.installer.markDiverged("a test")
        expectEqual(
            [digests.hasFindings, digests.isRequested, digests.isComputing, isDue(after: 0)], [false, false, false, true])
        expectEqual(machine.openViews, 0)
        expectEqual(bench.disk.appendedAt, bench.context.now.instant)
    }

    @Test func aComputedDigestIsReportedAndJudgedInTheSameTurn() throws {
        let bench = try Bench()
        bench.joinCluster()
        bench.proposer.propose(.digestRequested, 2)
        bench.proposer.sendToLeader()
        bench.commit(bench.proposer.queue.batches[0].bytes)
        bench.components.applier.applyCommitted()
        bench.components.scheduler.afterProposing()
        _ = (bench.takeLog(), bench.takeTurnRequest())
        for _ in 0..<100 { bench.components.files.digestRounds.afterProposing() }
        expectLines(bench.takeLog(), "debug: a majority has this node's digest at entry 2")
        expectEqual(bench.takeTurnRequest(), true)
    }

    @Test func onlyANewClusterIsProtected() throws {
        for (versions, hasData, expected): (Int, Bool, [[UInt64]]) in [
            (8, false, [[8, 1]]), (9, false, [[9, 1], [HistoryID.noParent]]), (9, true, [[9], [HistoryID.unnamedParent]]),
        ] {
            let bench = try Bench(isFounded: false) {
                $0.access.protectsNewCluster = true
                $0.slots = hasData ? SlotMap(shardCount: 2) : nil
            }
            if hasData {
                bench.follow()
                try bench.execute("INCR n")
            }
            for node: UInt32 in [1, 3] {
                bench.link(to: node)
                bench.peer(node).release = Release(name: "", semantics: Array(repeating: 0, count: versions))
            }
            bench.lead()
            for _ in 0..<2 { bench.components.replication.upgrader.raiseVersionIfSupported() }
            expectEqual(proposed(bench).first, expected[0])
            // The history's ID is random. Its parent tells a new cluster from an upgraded one.
            expectEqual(proposed(bench).dropFirst().map(\.last), expected.dropFirst().map(\.last))
            expectEqual(bench.takeLog().count { $0.contains("--shards only applies to a new one") }, hasData ? 1 : 0)
        }
        for isProtected in [false, true] {
            let bench = try Bench(isFounded: false) {
                $0.access.protectsNewCluster = isProtected
                $0.slots = SlotMap(shardCount: 2)
            }
            bench.lead()
            bench.link(to: 1)
            bench.components.peers.keepalives.beforeProposing()
            expectEqual(
                proposed(bench).map(\.last), [isProtected ? 1 : 0, UInt64(ClusterVersion.newest.rawValue), HistoryID.noParent])
        }
    }

    @Test(arguments: [3, 9] as [UInt64]) func anAbsenceIsDeclaredAfter200MillisecondsAndRepeatedAfter500(node: UInt64) throws {
        let bench = try Bench()
        let tracker: AbsentNodeTracker = bench.components.replication.absentNodes
        bench.joinCluster()
        bench.commit(try bench.batch("BLPOP l 0", from: UInt32(node), incarnation: 7))
        bench.lead()
        for (count, delay): (Int, UInt64) in [(0, 200), (1, 500)] {
            bench.pass(milliseconds: delay - 1)
            tracker.trackRemovedNodes()
            tracker.beforeProposing()
            expectEqual(proposed(bench).count, count)
            bench.pass(milliseconds: 1)
            expectEqual(tracker.activeDeadline, bench.context.now.instant)
            tracker.beforeProposing()
        }
        expectEqual(proposed(bench), [[node, 7, 1, 3], [node, 7, 1, 3]])
        bench.follow()
        expectEqual(tracker.activeDeadline, .never)
    }

    @Test func aReturnIsReportedOnceUntilItIsApplied() throws {
        let bench = try Bench()
        bench.joinCluster()
        bench.commit(try bench.batch("BLPOP l 0", from: 2, incarnation: 9))
        bench.components.applier.applyCommitted()
        for count: UInt64 in [1, 2, 2] {
            expectEqual(bench.proposer.lastNumber, count)
            bench.components.replication.absentNodes.renewLiveness()
        }
    }

    @Test func aLongScriptBecomesOverdueAndItsKillBypassesTheWindow() throws {
        let bench = try Bench { ($0.scriptQuota, $0.scriptSlice, $0.limits.proposalWindowBytes) = (1000, 100_000, 1) }
        let (scripts, applier, start) = (
            bench.components.replication.scripts, bench.components.applier, bench.context.now.instant
        )
        bench.components.files.installer.adoptStateMachine()
        bench.joinCluster()
        bench.link(to: 1)
        try bench.execute("EVAL while(1)do\nend 0")
        applier.applyCommitted()
        expectEqual(scripts.runningSince, start)
        expectEqual(applier.canApply, false)
        bench.commit()
        expectEqual(applier.canApply, true)
        for (delay, isOverdue): (UInt64, Bool) in [(0, false), (5000, false), (1, true)] {
            bench.pass(milliseconds: delay)
            scripts.forgetFinishedScript()
            scripts.prepareTurn()
            expectEqual(scripts.isOverdue, isOverdue)
        }
        bench.submit("INCR n")
        bench.proposer.sendToLeader()
        scripts.proposeKill(try #require(bench.replica.machine.loggedScript))
        bench.proposer.sendToLeader()
        expectEqual(bench.proposer.queue.sentThrough, 2)
        bench.loseLeader()
        bench.pass(milliseconds: 5001)
        expectLines([scripts.refusalOfKill(isFunction: false) ?? ""], "CLUSTERDOWN …")
        bench.components.files.installer.markDiverged("a test")
        applier.applyCommitted()
        expectEqual(scripts.runningSince, nil)
    }
}
