import Base
import Consensus
import Database

/// A period in which every new leader fails soon after its election (`FaultKind.failEachLeader`).
struct LeaderChurn {
    var until: Instant
    /// The longest time that a leader survives.
    var grace: Nanoseconds
    /// Whether each leader is isolated (until the next one is) instead of crashed, which makes logs diverge.
    var isolates: Bool
}

/// The faults that last for a while or wait for a trigger. They are kept together because some of them suspend or cancel the
/// others.
final class ActiveFaults: Component {
    /// The faults that wait for a node to enter a role, with each machine's last `FaultTarget.stamp`.
    var aimed: [(kind: FaultKind, target: FaultTarget, stamps: [UInt64])] = []
    /// Whether `FaultKind.crashAfterReply` waits for the next reply.
    var crashesAtReply: Bool = false
    /// Whether `FaultKind.bareQuorum` waits until a membership change or a state file transfer is half done.
    var awaitsHalfDoneChange: Bool = false
    var leaderChurn: LeaderChurn?
    var scenario: FaultScenario?
    /// The deposed leader of `FaultKind.deposeLeader` and the members that it knows. It stays down until it forms a quorum with
    /// newer members, or for three seconds.
    var deposedLeader: (machine: Machine, known: [NodeID])?
    var livenessPhase: LivenessPhase?
    /// By shard: the end of its last `FaultKind.crashShard` or `isolateShard`.
    var outageEnds: [ShardID: Instant] = [:]
    /// The end of a fault that no other one may disturb.
    var quietUntil: Instant = Instant(nanoseconds: 0)

    /// Whether a fault may strike now. Scripted scenarios and liveness phases must not be disturbed.
    var mayInjectFault: Bool {
        phase == .safety && scenario == nil && livenessPhase == nil && time >= quietUntil && !world.holdsClients
    }

    /// Disks corrupt files and delay or fail reads only while faults are being injected.
    func setDiskFaults(_ disk: SimulatedDisk) {
        let mayFail = phase == .safety && livenessPhase == nil
        disk.losesFilesOneIn = mayFail ? options.filesLostOneIn : 0
        disk.speed.lateReadsOneIn = mayFail ? options.disk.lateReadsOneIn : 0
        disk.speed.failedReadsOneIn = mayFail ? options.disk.failedReadsOneIn : 0
        // A bare quorum needs every node, and a write that blocks one for an election timeout is a fault.
        let stall: Nanoseconds = Nanoseconds(options.disk.write.upperBound.rawValue * options.disk.stallFactor)
        let blocksNode: Bool = options.writesInline && stall > options.raft.electionTimeoutMin
        disk.speed.stallsOneIn = livenessPhase != nil && blocksNode ? 0 : options.disk.stallsOneIn
    }
}
