import Base
import Consensus
import Database
import Node

/// The cluster's membership, according to the newest change that any node considered committed.
struct Membership {
    var configuration: Configuration
    var index = LogIndex.zero
    /// The change was committed in this term or earlier.
    var term = Term.zero
    /// The configuration at each applied index that was observed.
    var applied: [LogIndex: Configuration] = [:]
}

/// Follows the committed membership, checks it, and starts and stops machines accordingly.
final class MembershipTracker: GroupComponent {
    private let network: SimulatedNetwork
    private let factory: MachineFactory
    private let crashes: CrashInjector
    private(set) var membership: Membership

    init(_ world: World, shard: ShardID, network: SimulatedNetwork, factory: MachineFactory, crashes: CrashInjector) {
        self.network = network
        self.factory = factory
        self.crashes = crashes
        membership = Membership(configuration: Configuration(voters: (1...world.options.nodeCount).map { shard.node($0) }))
        super.init(world, shard: shard)
    }

    /// Records a change that a node considers committed, and starts any new members.
    func observeMembers(_ machine: Machine, _ raft: Raft) throws(Violation) {
        guard options.changesMembers, raft.commitIndex > membership.index else { return }
        let certain = raft.configuration(at: raft.commitIndex)
        membership.index = raft.commitIndex
        if certain == membership.configuration { return }
        if let back = certain.members.first(where: { id in group.contains { $0.id == id && wasRemoved($0) } }) {
            throw Violation(.vote, "node \(back) was removed, but its id is a member again")
        }
        membership.configuration = certain
        membership.term = raft.term
        world.statistics.memberChanges += 1
        note("members are voters \(certain.voters) and learners \(certain.learners)")
        while let newest = certain.members.last, Machine.number(of: newest) > group.count {
            let joined = factory.buildJoiningMachine(in: shard)
            joined.firstMembers = certain.members.filter { $0.rawValue <= joined.id.rawValue }
            if !joined.firstMembers.contains(joined.id) { joined.isGone = true }
            network.partition.addMachine()
            if !joined.isGone { world.scheduleRestart(joined, after: world.faultRandom.exponential(mean: .milliseconds(50))) }
        }
    }

    /// A removed node must never be elected again.
    func checkRemoved(_ machine: Machine, _ raft: Raft) throws(Violation) {
        if wasRemoved(machine), raft.term > membership.term {
            throw Violation(
                .electionSafety,
                "node \(machine.id) leads term \(raft.term), but was removed in term \(membership.term) or before")
        }
    }

    func wasRemoved(_ machine: Machine) -> Bool {
        membership.configuration.newestID >= machine.id && !membership.configuration.members.contains(machine.id)
    }

    /// Stops removed nodes that cannot learn of their removal, as an operator would. A node learns of it only from members in its
    /// log or its startup options, and all of those may be gone.
    func stopOrphanedNodes() throws(Violation) {
        for machine in group where wasRemoved(machine) {
            guard let raft = machine.node?.raft else { continue }
            let known =
                raft.peerIDs
                + (machine.firstMembers.isEmpty ? group.prefix(options.nodeCount).map(\.id) : machine.firstMembers)
            if known.contains(where: { membership.configuration.members.contains($0) }) { continue }
            note("node \(machine.id) was removed and knows no current member, so it is stopped")
            machine.isGone = true
            try crashes.crash(machine, mode: .any, losesPower: false)
        }
    }

    /// Whether all members are running and all removed nodes have stopped.
    var allMembersAreRunning: Bool {
        group.allSatisfy { machine in
            if machine.isGone { return true }
            return !wasRemoved(machine) && (machine.isUp && !machine.isStopping || machine.refusal != nil)
        }
    }

    /// Remembers the configuration at a node's applied index, to check state files against it.
    func noteApplied(_ raft: Raft) {
        if options.changesMembers { membership.applied[raft.appliedIndex] = raft.configuration(at: raft.appliedIndex) }
    }
}
