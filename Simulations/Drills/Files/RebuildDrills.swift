import Base
import Database
import Node

@testable import Simulator

/// A quorum in which no node has a usable state.
final class RebuildDrills: ReplicationDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("lastCorrectNode", lastCorrectNode) {
                ($0.nodeCount, $0.digestCheckInterval, $0.stateFiles.tailBytes) = (3, .milliseconds(200), 0)
                $0.raft.cacheBytesMax = 64 << 20
                $0.faultWeights = [(.corruptReplica, 0)]
            }
        ]
    }

    /// A node that has freed its keys for an unreadable file returns to its own files, and then repairs a diverged peer.
    func lastCorrectNode() throws(Violation) {
        let checker: DivergenceChecker = simulation.checkers.groups[0].divergence
        let (source, diverged, lagging): (Machine, Machine, Machine) = (leader, followers[0], followers[1])
        try fill(entries: random.choice(of: [1, 40]))
        try expect("a corruption", within: keepaliveInterval) { checker.corrupt(diverged) }
        diverged.disk.speed.failedReadsOneIn = 1
        try write(at: source)
        try expect("the alarm", within: .milliseconds(2_000)) { diverged.node?.isDiverged == true }
        try crash(lagging)
        // The leader keeps more log while the diverged node fetches.
        for _ in 0..<20 where source.seen.baseIndex <= lagging.whiteBox.last.index { try fill(entries: 20) }
        try simulation.nodeDriver.start(lagging)
        lagging.disk.speed.failedReadsOneIn = 1
        try expectLog(lagging, .error, "can't use the state file…", within: .milliseconds(2_000))
        try crash(source)
        try wait(promptly)
        let before: Int = elections
        for machine in running { machine.disk.speed.failedReadsOneIn = 0 }
        try expectLog(lagging, .notice, "rebuilt this node's state…", within: raft.electionTimeoutMax * 5)
        try expect("the repair", within: .milliseconds(2_000)) { checker.replicasAreRepaired }
        try require(elections <= before + 6, "the repair takes \(elections - before) elections")
        for machine in running { try read(at: machine, within: raft.heartbeatInterval) }
    }
}
