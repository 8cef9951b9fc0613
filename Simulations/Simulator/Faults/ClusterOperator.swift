import Base
import Consensus
import Database

/// A simulated operator, who requests leadership transfers and membership changes.
final class ClusterOperator: Component {
    private let activeFaults: ActiveFaults
    private let connections: ClientConnections
    private let groups: [GroupCheckers]
    private var operatorPlan = OperatorPlan()

    init(_ world: World, activeFaults: ActiveFaults, connections: ClientConnections, groups: [GroupCheckers]) {
        self.activeFaults = activeFaults
        self.connections = connections
        self.groups = groups
        super.init(world)
    }

    private func configuration(of shard: ShardID) -> Configuration { groups[shard.rawValue].members.membership.configuration }

    func sendTransfer(_ client: Client, _ buffer: ByteBuffer) {
        let shard: ShardID = machines[client.link?.machines[1] ?? 0].shard
        if let command = operatorPlan.takeMemberCommand(for: shard) {
            client.send(command, .any, to: buffer)
            return
        }
        if let target = operatorPlan.takeTarget() {
            client.send(["KV.TRANSFER-LEADER", "\(target)"], .any, to: buffer)
        } else if options.placesLeaders && client.random.chance(1, in: 2) {
            client.send(["KV.TRANSFER-LEADER", client.random.chance(2, in: 3) ? "DRAIN" : "UNDRAIN"], .any, to: buffer)
        } else if client.random.chance(1, in: 2) {
            client.send(["KV.TRANSFER-LEADER"], .any, to: buffer)
        } else {
            client.send(["KV.TRANSFER-LEADER", "\(client.random.choice(of: world.group(shard)).id)"], .any, to: buffer)
        }
    }

    /// - Parameter atOnce: the operator does not wait for the reply to its previous request.
    func askForTransfer(in shard: ShardID, atOnce: Bool = false) {
        guard let client = clients.first(where: { if case .operator = $0.role { true } else { false } }) else { return }
        if atOnce { connections.disconnect(client) }
        if client.link == nil && !client.isConnecting {
            connections.connect(client, to: (world.leader(of: shard) ?? world.drawRunningMachine())?.index)
        }
    }

    /// Transfers leadership repeatedly. A node that lags while leadership moves away and back sees the same leader in a new term,
    /// and sends stale responses.
    func repeatTransfers(in shard: ShardID) {
        var others = world.group(shard).filter { $0.isUp && $0 !== world.leader(of: shard) }
        world.faultRandom.permute(&others)
        operatorPlan.plan(transfers: 1 + world.faultRandom.index(below: 5))
        if let leader = world.leader(of: shard), others.count >= 2, world.faultRandom.chance(2, in: 3) {
            operatorPlan.plan(transfers: 1, targets: [leader.id, others[0].id])
            let lag = world.faultRandom.duration(in: .milliseconds(5)...options.raft.electionTimeoutMin)
            if world.faultRandom.chance(1, in: 2) {
                others[1].pausedUntil = max(others[1].pausedUntil, time + lag)
            } else {
                others[1].slowLink = (leader.index, lag, min(time + lag, world.phases.endOfSafety))
            }
        }
        askForTransfer(in: shard)
    }

    /// Asks the leader to add or remove a node.
    func changeMembers(of shard: ShardID) {
        guard options.changesMembers,
            let client = clients.first(where: { if case .operator = $0.role { true } else { false } }),
            client.link == nil && !client.isConnecting
        else { return }
        let members = configuration(of: shard).members.filter { $0 != activeFaults.deposedLeader?.machine.id }
        if members.isEmpty { return }
        let canAdd = world.group(shard).count < options.machinesMax / options.shardCount && members.count < 7
        // While a deposed leader is down (`FaultKind.deposeLeader`), replace the members that it knows.
        let old = members.filter { activeFaults.deposedLeader?.known.contains($0) ?? false }
        if canAdd && (members.count == 1 || old == members || world.faultRandom.chance(1, in: 2)) {
            let newest: NodeID = max(configuration(of: shard).newestID, shard.node(options.nodeCount))
            operatorPlan.plan(memberCommand: ["KV.MEMBER", "ADD", "machine\(newest.rawValue + 1):7100"], in: shard)
        } else {
            let leaving: NodeID = world.faultRandom.choice(of: old.isEmpty ? members : old)
            operatorPlan.plan(memberCommand: ["KV.MEMBER", "REMOVE", "\(leaving)"], in: shard)
        }
        connections.connect(client, to: (world.leader(of: shard) ?? world.group(shard).first(where: \.isUp))?.index)
    }

    /// Asks a new leader for a change before it has committed anything. Uses an existing connection, because a new one would wait
    /// for its login to be confirmed.
    func changeMembersAtElection(at machine: Machine) {
        guard options.changesMembersAtElection, activeFaults.mayInjectFault, activeFaults.deposedLeader == nil,
            world.faultRandom.chance(1, in: 3)
        else {
            return
        }
        let words = [
            "KV.MEMBER", "REMOVE", "\(world.faultRandom.choice(of: configuration(of: machine.shard).members))",
        ]
        if let client = world.workers(at: machine).first(where: \.waiting.isEmpty) { connections.sendExtra([words], client) }
    }

    /// Requests the next transfer of a series, if there is one.
    func continueTransfers(in shard: ShardID) {
        if activeFaults.mayInjectFault, operatorPlan.takeTransfer() { askForTransfer(in: shard, atOnce: true) }
    }
}
