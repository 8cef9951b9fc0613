import Base
import Consensus
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Replicas compare their counters in keepalives. No periodic round of digests is due in these tests.
@Suite struct CounterCheckTests {
    private let cluster: MiniCluster
    private let leader: Int

    init() throws {
        cluster = try MiniCluster(3)
        leader = cluster.elect()
        _ = cluster.ask("SET k 1", cluster.machines[leader], milliseconds: 600)
    }

    private func machine(_ offset: Int) -> MiniCluster.Machine { cluster.machines[(leader + offset) % 3] }

    private func write(through machine: MiniCluster.Machine, times: Int) {
        for _ in 0..<times { _ = cluster.ask("INCR k", machine, milliseconds: 50) }
    }

    @Test(arguments: [0, 1], [false, true]) func driftIsRepairedAndStaysVisible(offset: Int, isBusy: Bool) {
        let (victim, other) = (machine(offset), machine(2))
        victim.node?.machine.execution.changeTracker.countChange()
        write(through: other, times: isBusy ? 40 : 1)
        if !isBusy { cluster.run(milliseconds: 1_450) }
        #expect(victim.lines.contains { $0.hasPrefix("this node's data has diverged") })
        cluster.run(milliseconds: 2_000)
        for machine in cluster.machines {
            expectEqual(machine.node?.stateFilesInstalled, machine === victim ? 1 : 0)
            expectEqual(machine.node?.machine.digest(), other.node?.machine.digest())
            expectEqual(machine.node.map { $0.components.view.report.divergedIndex > 0 }, machine === victim)
            expectFields(
                infoFields(cluster.ask("INFO", machine)), "diverged:0 digest_conflict:0 digest_mismatches:1")
        }
    }

    @Test func withoutMajorityNothingIsDiscardedUntilTheThirdNodeReturns() throws {
        cluster.crash((leader + 2) % 3)
        machine(1).node?.machine.execution.changeTracker.countChange()
        write(through: machine(0), times: 60)
        for machine in [machine(0), machine(1)] {
            expectFields(infoFields(cluster.ask("INFO", machine)), "diverged:0 digest_conflict:1")
            expectEqual(machine.lines.count { $0.hasPrefix("replicas disagree: this node's counters") }, 1)
        }
        try cluster.start(machine(2))
        cluster.run(milliseconds: 3_000)
        expectEqual([0, 1].map { machine($0).node?.stateFilesInstalled }, [0, 1])
        for machine in cluster.machines { expectFields(infoFields(cluster.ask("INFO", machine)), "diverged:0 digest_conflict:0") }
    }

    @Test func restartRaisesNoAlarmAndIdleClusterWritesNothing() throws {
        _ = cluster.ask("SET t v EX 100", machine(0))
        _ = cluster.ask("SAVE", machine(1))
        cluster.crash((leader + 1) % 3)
        write(through: machine(0), times: 30)
        try cluster.start(machine(1))
        write(through: machine(0), times: 30)
        // The last write is followed by a few WAL records without entries.
        cluster.run(milliseconds: 2_000)
        var operations = 0
        cluster.holds = { _, _ in
            operations += 1
            return false
        }
        cluster.run(milliseconds: 3_000)
        expectEqual(operations, 0)
        #expect(cluster.machines.allSatisfy { $0.node?.hasSeenDigestsDiffer == false })
    }

    @Test func laggingPeerIsComparedAndRoundsBackOff() {
        var check = CounterCheck()
        for index: UInt64 in 1...20 { check.add(.init(index: index, checksum: index)) }
        check.receive(.init(index: 1, checksum: 1), of: NodeID(2))
        check.receive(.init(index: 21, checksum: 0), of: NodeID(3))
        expectEqual(check.hasConflict, false)
        check.receive(.init(index: 2, checksum: 0), of: NodeID(2))
        expectEqual(check.hasConflict, true)
        expectEqual((0..<3).map { _ in check.takeDueRound(sinceLast: .milliseconds(1_000)) }, [true, true, false])
        check.receive(.init(), of: NodeID(2))
        expectEqual(check.conflict, nil)
    }
}
