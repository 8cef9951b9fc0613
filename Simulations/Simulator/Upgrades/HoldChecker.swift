import Base
import Consensus
import Database
import Node

/// Checks when cluster versions rise during an upgrade (docs/guides/upgrading.md, docs/decisions/0092-holding-an-upgrade.md).
///
/// One node with the option holds its shard. A shard without one is held while its leader has heard of another node's hold. Every
/// hold ends when shard 0 has a later version, and without a hold every shard reaches the newest one.
final class HoldChecker: Component {
    private let upgrade: RollingUpgrade
    private let held: ClusterVersion = .floor
    private var hasFirstShardRisen: Bool = false

    // These describe the shard in which no node has the option.
    /// By machine: the nodes whose last hello to its running incarnation is known to have had a hold.
    private var heardHolds: [Int: (generation: UInt64, nodes: Set<NodeID>)] = [:]
    /// The machines from whose earlier incarnations bytes have arrived in this turn.
    private var earlierSenders: [Int] = []
    private var everUpgraded: Set<Int> = []
    /// Whether one of its leaders has had a turn in which it was free to raise the version.
    private var wasFree: Bool = false

    init(_ world: World, upgrade: RollingUpgrade) {
        self.upgrade = upgrade
        super.init(world)
    }

    /// Call when a node receives bytes.
    func noteBytes(on link: Link, side: Int) {
        guard upgrade.hold?.forgottenShard != nil, let sender = link.machines[1 - side] else { return }
        if case .peer(_, machines[sender].generation, _) = link.ends[1 - side] { return }
        earlierSenders.append(sender)
    }

    /// Call after a node's turn, with the lines that it has logged in it.
    func check(_ machine: Machine, logged lines: [LogLine]) throws(Violation) {
        defer { earlierSenders.removeAll() }
        guard let plan = upgrade.hold, !upgrade.isHoldEnding, !hasFirstShardRisen, let node = machine.node else { return }
        let isForgotten: Bool = machine.shard == plan.forgottenShard
        if isForgotten { follow(machine, node, logged: lines) }
        if node.machine.clusterVersion <= held { return }
        guard isForgotten && wasFree else {
            throw Violation(
                .compatibility,
                "node \(machine.id) has cluster version \(node.machine.clusterVersion), but "
                    + (isForgotten ? "its leaders have heard of a hold" : "its shard is held") + " at version \(held)")
        }
        if machine.shard == .first { hasFirstShardRisen = true }
    }

    private func follow(_ machine: Machine, _ node: Node, logged lines: [LogLine]) {
        if machine.isUpgraded { everUpgraded.insert(machine.index) }
        var heard: Set<NodeID> = heardHolds[machine.index].flatMap { $0.generation == machine.generation ? $0.nodes : nil } ?? []
        var hadNone: Bool = heard.isEmpty
        for case .linked(let id) in lines.map(\.event) {
            guard let other = world.machine(id) else { continue }
            if hasSentHold(other) { heard.insert(other.id) } else { heard.remove(other.id) }
            if heard.isEmpty { hadNone = true }
        }
        heardHolds[machine.index] = (machine.generation, heard)
        let hasLed: Bool = node.raftRole == .leader || machine.seen.role == .leader
        let mayBeUpgraded: Bool =
            options.changesMembers || world.group(machine.shard).allSatisfy { everUpgraded.contains($0.index) }
        if hasLed && hadNone && mayBeUpgraded { wasFree = true }
    }

    /// Whether a hello of this turn has had a hold, and its receiver will remember that. It forgets nodes that are removed.
    private func hasSentHold(_ sender: Machine) -> Bool {
        if options.changesMembers || sender.shard == options.shards.last && (options.addsShard || options.removesShard) {
            return false
        }
        return sender.isUpgraded && sender.hasHoldOption && !earlierSenders.contains(sender.index)
    }

    /// Whether every shard that nothing holds back has the newest version. Call it after the healing.
    var versionsHaveRisen: Bool {
        guard options.mixesReleases, !world.isClusterVersionStuck else { return true }
        let isFinal: Bool = world.group(.first).contains { $0.node?.machine.clusterVersion ?? .first > held }
        if !isFinal && machines.contains(where: { $0.isUpgraded && $0.hasHoldOption }) { return true }
        for shard in world.shards where world.group(shard).allSatisfy({ $0.isGone || $0.isUp && $0.isUpgraded }) {
            guard let leader = world.leader(of: shard), let version = leader.node?.machine.clusterVersion, version < .newest
            else { continue }
            world.unsettledReason = "nothing holds shard \(shard) at cluster version \(version)"
            return false
        }
        return true
    }
}
