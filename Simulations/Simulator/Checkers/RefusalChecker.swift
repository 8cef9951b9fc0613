import Base
import Database
import Node

/// Checks that a node is out of service only for a documented cause (docs/reference/errors.md). Other checkers excuse errors and
/// closed connections while it is, so they must not take its word for it.
struct RefusalChecker {
    /// The last turn that ended with a leader, or else the first turn.
    private var hadLeaderAt: Instant?
    private var hasHadFullDisk: Bool = false

    mutating func check(_ node: Node, on machine: Machine, at now: Instant) throws(Violation) {
        let hasLeader: Bool =
            node.raftLeader != nil && !node.isRaftResyncing && !node.isDiverged && node.machine.clusterVersion >= .floor
        if hasLeader && node.isActive || hadLeaderAt == nil { hadLeaderAt = now }
        if machine.disk.capacity != .max || machine.diskWasFullIn == machine.generation { hasHadFullDisk = true }
        guard node.isRefusingCommands, !hasHadFullDisk, !node.isDiverged, let hadLeaderAt else { return }
        if !hasLeader && now - hadLeaderAt >= node.options.noLeaderGrace { return }
        throw Violation(
            .availability,
            "node \(machine.id) refuses commands \((now - hadLeaderAt).rawValue / 1_000_000) ms after it had a leader")
    }
}
