import Base
import Consensus
import Database
import Node

/// The roles that a fault can be aimed at. Any fault can strike a node that has the role now, or the next node that enters it.
package enum FaultTarget: String, CaseIterable, Sendable {
    case leader, candidate, learner
    /// It has voted for another node.
    case voter
    /// A follower that has a committed entry which another follower lacks, so the quorum depends on it.
    case neededFollower
    /// A leader with an uncommitted membership change.
    case changingLeader
    /// A leader that reads its log from disk for a lagging follower.
    case logReader
    /// A client waits for its reply, and it has entries to apply.
    case pendingReply
    case blockedClient, pendingDelivery, suspendedScript
    case joined, restarted, resyncing, stopping
    case stateFileSender, stateFileFetcher, stateFileInstaller
    /// It writes a state file or a snapshot part.
    case fileWriter
    /// It takes part in an open snapshot.
    case recorder
    /// It logs a message, as it does in most rare states.
    case logger
    /// In a sharded cluster: a client waits for it, although it has no entries to apply.
    case origin
    /// The leader of a shard that has unconfirmed replies for guests, or unacknowledged messages for other shards.
    case feedSender, outboxSender
    /// The leader of a shard at a step of a transaction across shards.
    case coordinator, lockHolder
    /// A leader whose state has parked commands, or another node whose own clients have some.
    case parker
    /// The leader of a shard at a phase of a move.
    case mover
    /// The leader of a shard at a phase of a change of the placement rules.
    case ruleChanger

    /// A leader that has just asked for promises, a voter that has just made one, and a leader that has just got or used its lease.
    case leaseRequester, promiser, leaseHolder

    static let leaseSteps: [FaultTarget] = [.leaseRequester, .promiser, .leaseHolder]

    /// Its name for `--without`, such as "atLeader".
    var omissionName: String { "at" + rawValue.prefix(1).uppercased() + rawValue.dropFirst() }

    func canOccur(in options: RunOptions) -> Bool {
        switch self {
        case .learner, .changingLeader, .joined: options.changesMembers
        case .recorder: options.takesSnapshots
        case .origin, .feedSender, .outboxSender, .coordinator, .lockHolder, .parker: options.isSharded
        case .mover: options.movesSlots
        case .ruleChanger: !options.rules.isEmpty
        case .leaseRequester, .promiser, .leaseHolder: options.readModeClientCount > 0 && options.planted == nil
        case .stopping: options.faultWeights.contains { $0.kind == .orderlyRestart }
        default: true
        }
    }

    /// 0 if the node does not have the role. Otherwise a number that changes whenever the node enters the role again.
    func stamp(of machine: Machine, _ node: Node, _ raft: Raft, in world: World) -> UInt64 {
        let holds: Bool
        switch self {
        case .leader: return raft.role == .leader ? raft.term.rawValue : 0
        case .candidate: return raft.role == .candidate ? raft.term.rawValue : 0
        case .voter: return raft.vote != nil && raft.vote != machine.id ? raft.term.rawValue : 0
        case .restarted: return machine.generation > 1 && node.isActive ? machine.generation : 0
        case .stateFileInstaller: return node.stateFilesInstalled
        case .leaseRequester: return raft.role == .leader && raft.lease.renewAt != .never ? raft.lease.renewAt.nanoseconds : 0
        case .promiser:
            let end: Instant = raft.lease.promisedUntil
            return raft.leader != nil && end > machine.clock.now(at: world.time).instant ? end.nanoseconds : 0
        case .leaseHolder: return raft.holdsLease(at: machine.clock.now(at: world.time).instant) ? 1 + raft.lease.hits : 0
        case .logger: return machine.logLineCount
        case .learner: holds = raft.configuration.learners.contains(machine.id)
        case .neededFollower:
            guard raft.role == .follower, let leader = raft.leader.flatMap(world.machine) else { return 0 }
            let commit: LogIndex = leader.seen.commitIndex
            holds =
                raft.durableIndex >= commit
                && world.group(machine.shard).contains { !$0.isGone && $0.whiteBox.durable.index < commit }
        case .changingLeader: holds = raft.role == .leader && raft.configuration != raft.configuration(at: raft.commitIndex)
        case .logReader:
            holds = machine.disk.isBusy && raft.peers.contains { $0.recentActive && $0.nextIndex < raft.firstCachedIndex }
        case .pendingReply:
            holds =
                raft.lastIndex > raft.appliedIndex
                && world.clients.contains { !$0.waiting.isEmpty && $0.link?.machines[1] == machine.index }
        case .blockedClient: holds = node.machine.hasWaiting(machine.id)
        case .pendingDelivery: holds = node.machine.hasPendingDeliveries(machine.id)
        case .suspendedScript: holds = node.machine.isSuspended
        case .joined: holds = machine.number > world.options.nodeCount && raft.configuration.voters.contains(machine.id)
        case .resyncing: holds = raft.isResyncing || node.isResyncing
        case .stopping: holds = machine.isStopping
        case .stateFileSender: holds = machine.disk.isBusy && raft.peers.contains { $0.state == .stateFile && $0.recentActive }
        case .stateFileFetcher:
            guard !machine.disk.growing.isEmpty, let leader = raft.leader.flatMap(world.machine)?.node else { return 0 }
            holds = leader.raft.peers.contains { $0.peer == machine.id && $0.state == .stateFile }
        case .fileWriter: holds = !machine.disk.growing.isEmpty
        case .recorder: holds = !node.openSnapshots.isEmpty
        case .origin:
            holds =
                raft.lastIndex == raft.appliedIndex
                && world.clients.contains { !$0.waiting.isEmpty && $0.link?.machines[1] == machine.index }
        case .feedSender: return raft.role == .leader ? UInt64(node.machine.feeds?.byteCount ?? 0) : 0
        case .outboxSender: return raft.role == .leader ? UInt64(node.machine.shard?.outboxes.messageCount ?? 0) : 0
        case .coordinator:
            guard raft.role == .leader, let state = node.machine.shard, state.transactions.openCount > 0 else { return 0 }
            // It changes with every vote and reply that arrives.
            return world.options.shards.reduce(1) { $0 + (node.machine.lastApplied(of: $1.sender)?.number ?? 0) }
        case .lockHolder: return raft.role == .leader ? UInt64(node.machine.shard?.transactions.lockCount ?? 0) : 0
        case .mover: return raft.role == .leader ? UInt64(node.machine.shard?.moves.move.phase.rawValue ?? 0) : 0
        case .ruleChanger: return raft.role == .leader ? UInt64(node.machine.internals.ruleChange.phase.rawValue) : 0
        case .parker:
            return UInt64(
                node.machine.shard?.transactions.parkedClients.count { raft.role == .leader || $0.owner == machine.id } ?? 0)
        }
        return holds ? 1 : 0
    }

    /// The stamp of each machine.
    func stamps(in world: World) -> [UInt64] {
        world.machines.map { machine in machine.node.map { stamp(of: machine, $0, $0.raft, in: world) } ?? 0 }
    }
}
