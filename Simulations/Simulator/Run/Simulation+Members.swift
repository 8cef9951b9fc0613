import Base
import Consensus
import Node
import Storage

/// The cluster's membership, according to the newest change that any node considered committed.
struct Membership {
    var configuration: Configuration
    var index = LogIndex.zero
    /// The change was committed in this term or earlier.
    var term = Term.zero
    /// The configuration at each applied index that was observed.
    var applied: [LogIndex: Configuration] = [:]
}

/// Membership changes, which a simulated operator requests at random times during the run.
extension Simulation {
    /// Asks the leader to add or remove a node.
    func changeMembers() {
        guard options.changesMembers,
            let client = clients.first(where: { if case .operator = $0.role { true } else { false } }),
            client.link == nil && !client.isConnecting
        else { return }
        let members = membership.configuration.members.filter { $0 != exile?.machine.id }
        if members.isEmpty { return }
        let isRoom = machines.count < options.machinesMax && members.count < 7
        // While a deposed leader is down (`FaultKind.exileLeader`), replace the members that it knows.
        let old = members.filter { exile?.known.contains($0) ?? false }
        if isRoom && (members.count == 1 || old == members || faultRandom.chance(1, in: 2)) {
            operatorPlan.plan(memberCommand: [
                "KV.MEMBER", "ADD",
                "machine\(max(membership.configuration.newestID.rawValue, UInt32(options.nodeCount)) + 1):7100",
            ])
        } else {
            operatorPlan.plan(memberCommand: ["KV.MEMBER", "REMOVE", "\(faultRandom.choice(of: old.isEmpty ? members : old))"])
        }
        connect(client, to: (leader() ?? machines.first(where: \.isUp))?.index)
    }

    /// Asks a new leader for a change before it has committed anything. Uses an existing connection, because a new one would wait
    /// for its login to be confirmed.
    func rushChange(at machine: Machine) {
        guard options.rushesChanges, maySpring, exile == nil, faultRandom.chance(1, in: 3) else { return }
        let words = ["KV.MEMBER", "REMOVE", "\(faultRandom.choice(of: membership.configuration.members))"]
        if let client = workers(at: machine).first(where: \.waiting.isEmpty) { interject([words], client) }
    }

    func exileLeader() {
        guard exile == nil, membership.configuration.voters.count >= 3, let machine = leader(), !workers(at: machine).isEmpty
        else { return }
        exile = (machine, membership.configuration.members)
        strand(machine)
        queue.schedule(.banish, at: time + options.raft.electionTimeoutMin)
    }

    func banish() throws(Violation) {
        guard maySpring, let machine = exile?.machine else { return }
        try strike(machine, restartAfter: .milliseconds(3_000))
    }

    /// Records a change that a node considers committed, and starts any new members.
    func observeMembers(_ machine: Machine, _ raft: Raft) throws(Violation) {
        guard options.changesMembers, raft.commitIndex > membership.index else { return }
        let certain = raft.configuration(at: raft.commitIndex)
        membership.index = raft.commitIndex
        if certain == membership.configuration { return }
        if let back = certain.members.first(where: { id in machines.contains { $0.id == id && wasRemoved($0) } }) {
            throw Violation(.vote, "node \(back) was removed, and its id is a member's again")
        }
        membership.configuration = certain
        membership.term = raft.term
        statistics.memberChanges += 1
        note("members are \(certain.voters) and \(certain.learners), who learn")
        while let newest = certain.members.last, Int(newest.rawValue) > machines.count {
            let joined = buildMachine(machines.count, identity: nil)
            joined.firstMembers = certain.members.filter { $0.rawValue <= joined.id.rawValue }
            if !joined.firstMembers.contains(joined.id) { joined.isGone = true }
            partition.addMachine()
            if !joined.isGone { scheduleRestart(joined, after: faultRandom.exponential(mean: .milliseconds(50))) }
        }
    }

    /// A removed node must never be elected again.
    func judgeRemoved(_ machine: Machine, _ raft: Raft) throws(Violation) {
        if wasRemoved(machine), raft.term > membership.term {
            throw Violation(
                .electionSafety,
                "node \(machine.id) leads term \(raft.term), and was removed in term \(membership.term) or before")
        }
    }

    func wasRemoved(_ machine: Machine) -> Bool {
        membership.configuration.newestID >= machine.id && !membership.configuration.members.contains(machine.id)
    }

    /// Stops removed nodes that cannot learn of their removal, as an operator would. A node learns of it only from members in its
    /// log or its startup options, and all of those may be gone.
    func endStrays() throws(Violation) {
        for machine in machines where wasRemoved(machine) {
            guard let raft = machine.node?.raft else { continue }
            let known =
                raft.peerIDs
                + (machine.firstMembers.isEmpty ? machines.prefix(options.nodeCount).map(\.id) : machine.firstMembers)
            if known.contains(where: { membership.configuration.members.contains($0) }) { continue }
            note("node \(machine.id) knows none of those who are left")
            machine.isGone = true
            try crash(machine, mode: .any, losesPower: false)
        }
    }

    /// Whether all members are running and all removed nodes have stopped.
    var everybodyIsBack: Bool {
        machines.allSatisfy { machine in
            if machine.isGone { return true }
            return !wasRemoved(machine) && (machine.isUp && !machine.isStopping || machine.refusal != nil)
        }
    }
}
