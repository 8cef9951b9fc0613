import Base
import Consensus
import Database
import Node

/// What the white-box checks remember about a node.
struct WhiteBoxState {
    /// The term and index of a log's last entry, ordered as in an election (Raft paper, section 5.4.1).
    typealias Position = (term: Term, index: LogIndex)

    var memory: RaftInvariants.PreviousState?
    var hardState = HardState(term: .zero)
    var last: Position = (.zero, .zero)
    var durable: Position = (.zero, .zero)
    /// The end of its log in each term in which it was a candidate.
    var campaigns: [Term: Position] = [:]
    /// The cluster's highest commit index each time it changed, with the start of that turn by this node's clock.
    var commits: [(at: Instant, index: LogIndex)] = []
    /// Consecutive turns in which a peer was not sent entries that it could have been sent.
    var starvingTurns = 0
    /// An expired deadline, and the number of consecutive turns that have not handled it.
    var overdue = (deadline: Instant.never, turns: 0)
    /// By the node's own clock: when it last received bytes from each machine, and since when it has been an active leader.
    private(set) var heardAt: [Instant] = []
    var leadsSince = Instant.never
    var hasSentToPeers = false
    var budgets = BudgetState()
    var readRules: ReadRuleChecker?
    /// Whether the node is resyncing after data loss (so it may not vote), and has stored that on its disk.
    var isResyncing = false

    mutating func noteHeard(from peer: Int, at time: Instant) {
        while heardAt.count <= peer { heardAt.append(Instant(nanoseconds: 0)) }
        heardAt[peer] = time
    }

    mutating func noteTurn(at instant: Instant, committed: LogIndex) {
        if commits.last?.index != committed { commits.append((instant, committed)) }
    }
}

/// White-box checks that compare a node's beliefs with the real state of disks and peers. They find a wrong belief at once.
/// Clients would notice it only if a crash or an election followed within microseconds.
final class WhiteBoxChecker: GroupComponent {
    private let raftChecker: RaftChecker
    private let budgets: BudgetChecker
    private let membershipTracker: MembershipTracker
    private var newestLedTerm: Term = .zero

    init(_ world: World, shard: ShardID, raftChecker: RaftChecker, budgets: BudgetChecker, membershipTracker: MembershipTracker) {
        self.raftChecker = raftChecker
        self.budgets = budgets
        self.membershipTracker = membershipTracker
        super.init(world, shard: shard)
    }

    /// Runs after a turn, before its commits and elections are recorded.
    func checkTurn(_ machine: Machine, _ node: Node, _ raft: Raft) throws(Violation) {
        if let memory = machine.whiteBox.memory, let broken = RaftInvariants.violation(from: memory, to: raft) {
            throw Violation(.progress, "node \(machine.id): \(broken)")
        }
        machine.whiteBox.memory = RaftInvariants.PreviousState(raft)
        let durable = (term: raft.term(at: raft.durableIndex) ?? .zero, index: raft.durableIndex)
        if durable.index > raft.baseIndex, machine.disk.durable?.has(durable.index, of: durable.term) != true {
            throw Violation(
                .durability,
                "node \(machine.id) counts entry \(durable.index) of term \(durable.term) as durable, but it is not on its disk")
        }
        machine.whiteBox.durable = durable
        machine.furthest = (max(machine.furthest.term, raft.term), max(machine.furthest.commit, raft.commitIndex))
        if node.isActive { try checkSendingAndDeadlines(machine, raft) }
        if node.isActive { machine.whiteBox.hasSentToPeers = true }
        machine.whiteBox.isResyncing = raft.isResyncing && (node.isActive || machine.whiteBox.isResyncing)
        try checkIsolation(machine, node, raft)
        try checkVote(machine, raft)
        let peers: [PeerStatus] = raft.peers
        if raft.role == .leader { try checkLeader(machine, raft, peers) }
        if raft.role == .leader, options.readModeClientCount > 0 { try checkLeases(machine, raft) }
        try machine.whiteBox.readRules?.checkTurn(node, raft)
        try budgets.checkBudgets(machine, node, raft, peers: peers)
        if options.changesMembers { try checkMembers(machine, raft) }
    }

    private func had(_ id: NodeID, _ entry: WhiteBoxState.Position) -> Bool {
        world.machine(id)?.disk.durable?.had(entry.index, of: entry.term) ?? false
    }

    /// Finds bugs that only cost time. The end of a turn may leave new work for the next turn, so a check fails only after three
    /// turns.
    private func checkSendingAndDeadlines(_ machine: Machine, _ raft: Raft) throws(Violation) {
        let starved = RaftInvariants.starvedPeer(of: raft)
        machine.whiteBox.starvingTurns = starved == nil ? 0 : machine.whiteBox.starvingTurns + 1
        if let starved, machine.whiteBox.starvingTurns >= 3 {
            throw Violation(
                .throughput, "node \(machine.id) has entries for node \(starved) and space in its send window, but sends none")
        }
        let deadline = raft.nextDeadline
        let isLeft = deadline == machine.whiteBox.overdue.deadline && deadline < machine.clock.now(at: time).instant
        machine.whiteBox.overdue = (deadline, isLeft ? machine.whiteBox.overdue.turns + 1 : 0)
        if machine.whiteBox.overdue.turns >= 3 {
            throw Violation(
                .driverContract,
                "node \(machine.id) has not handled an expired Raft deadline for several turns")
        }
    }

    /// A leader that hears from no quorum must step down, so that its clients get an error.
    private func checkIsolation(_ machine: Machine, _ node: Node, _ raft: Raft) throws(Violation) {
        let now = machine.clock.now(at: time).instant
        guard raft.role == .leader, machine.seen.ledTerm == raft.term, node.isActive else {
            machine.whiteBox.leadsSince = .never
            return
        }
        machine.whiteBox.leadsSince = min(machine.whiteBox.leadsSince, now)
        let bound = Nanoseconds(options.raft.electionTimeoutMax.rawValue + 2 * options.raft.heartbeatInterval.rawValue)
        func heardAt(from id: NodeID) -> Instant {
            world.machine(id).flatMap { machine.whiteBox.heardAt.dropFirst($0.index).first } ?? Instant(nanoseconds: 0)
        }
        guard now - machine.whiteBox.leadsSince > bound,
            !world.isMajority(
                of: raft.configuration, { $0 == machine.id || now - heardAt(from: $0) <= bound })
        else { return }
        throw Violation(
            .liveness, "node \(machine.id) is still leader without hearing from a quorum for \(bound.rawValue / 1_000_000) ms")
    }

    private func checkVote(_ machine: Machine, _ raft: Raft) throws(Violation) {
        let (state, last) = (HardState(term: raft.term, vote: raft.vote), (term: raft.lastTerm, index: raft.lastIndex))
        defer { (machine.whiteBox.hardState, machine.whiteBox.last) = (state, last) }
        guard state != machine.whiteBox.hardState, let vote = raft.vote else { return }
        if raft.role == .candidate { machine.whiteBox.campaigns[raft.term] = last }
        // A resyncing node adopts votes that it cast earlier. Those are not new votes.
        guard raft.leader == nil, !raft.isResyncing, last == machine.whiteBox.last,
            let other = world.machine(vote)?.whiteBox.campaigns[raft.term], other < last
        else { return }
        throw Violation(
            .vote, "node \(machine.id), whose log ends with \(last), votes for node \(vote), whose log ends with \(other)")
    }

    private func checkLeader(_ machine: Machine, _ raft: Raft, _ peers: [PeerStatus]) throws(Violation) {
        let term = raft.term
        if machine.seen.ledTerm != term,
            !world.isMajority(
                of: raft.configuration, { world.machine($0)?.disk.durable?.hadVote(for: machine.id, in: term) ?? false })
        {
            throw Violation(.vote, "node \(machine.id) leads term \(term), without durable votes from a quorum")
        }
        for peer in peers where peer.matchIndex > .zero {
            guard let other = world.machine(peer.peer) else { continue }
            // An acknowledgement from an earlier term is invalid: a leader in between may have overwritten the entries.
            if other.furthest.term < term {
                throw Violation(
                    .durability, "node \(machine.id) counts an ack of node \(peer.peer), which has never seen term \(term)")
            }
            // With its own removal in its log, the peer would neither campaign nor vote for nodes that lack that entry.
            if options.changesMembers, peer.matchIndex > raft.appliedIndex,
                !raft.configuration(at: peer.matchIndex).members.contains(peer.peer),
                raft.configuration(at: raft.appliedIndex).members.contains(peer.peer)
            {
                throw Violation(.vote, "node \(machine.id) has sent node \(peer.peer) the entry that removes it")
            }
            // The peer may have received committed entries in a state file.
            if peer.matchIndex <= other.furthest.commit { continue }
            let hadIt = raft.term(at: peer.matchIndex).map { had(peer.peer, ($0, peer.matchIndex)) }
            if hadIt ?? other.disk.durable?.reached(peer.matchIndex) ?? false { continue }
            throw Violation(
                .durability,
                "node \(machine.id) counts entry \(peer.matchIndex) as replicated to node \(peer.peer), whose disk never had it"
            )
        }
        let index = raft.commitIndex
        guard index > raftChecker.committed.lastIndex else { return }
        if index < raft.termStart {
            throw Violation(.durability, "node \(machine.id) commits entry \(index) of an older term by counting (Figure 8)")
        }
        // A membership change may have been appended after the commit, in the same turn.
        if world.isMajority(of: raft.configuration, { had($0, (term, index)) }) { return }
        if world.isMajority(of: raft.configuration(at: index), { had($0, (term, index)) }) { return }
        throw Violation(.durability, "node \(machine.id) commits entry \(index), which was never on a quorum of disks")
    }

    /// A leader must not hold a lease once a later term has a leader, whether or not a read arrives just then.
    private func checkLeases(_ machine: Machine, _ raft: Raft) throws(Violation) {
        if raft.term == newestLedTerm { return }
        let isNew: Bool = raft.term > newestLedTerm
        newestLedTerm = max(newestLedTerm, raft.term)
        for holder in isNew ? group : [machine] {
            guard let other = holder.node?.raft, other.term < newestLedTerm,
                other.holdsLease(at: holder.clock.now(at: time).instant)
            else { continue }
            throw Violation(
                .lease, "node \(holder.id) holds a lease in term \(other.term), but term \(newestLedTerm) has a leader")
        }
    }

    /// A node with the highest commit index must have the committed membership.
    private func checkMembers(_ machine: Machine, _ raft: Raft) throws(Violation) {
        guard raft.commitIndex == membershipTracker.membership.index,
            membershipTracker.membership.configuration.newestID != NodeID(0)
        else { return }
        let voters = raft.configuration(at: raft.commitIndex).voters
        if voters == membershipTracker.membership.configuration.voters { return }
        throw Violation(
            .vote,
            "at entry \(raft.commitIndex) node \(machine.id) has the voters \(voters), but others have \(membershipTracker.membership.configuration.voters)"
        )
    }

    /// A restart must recover everything that the previous incarnation made durable, unless the disk has lost data.
    func checkStart(_ machine: Machine) throws(Violation) {
        guard let node = machine.node, let contents = machine.disk.durable else { return }
        let (raft, written, knownPeers, durable) = (node.raft, contents.hardState, contents.knownPeers, machine.whiteBox.durable)
        if machine.whiteBox.isResyncing, !raft.isResyncing, !machine.isDiskDamaged {
            throw Violation(.vote, "node \(machine.id) was resyncing after data loss, but may vote after a restart")
        }
        contents.recovered(raft)
        machine.whiteBox = WhiteBoxState(
            hardState: HardState(term: raft.term, vote: raft.vote), campaigns: machine.whiteBox.campaigns)
        machine.whiteBox.budgets.logBytesAtStart = contents.writtenBytes
        machine.whiteBox.readRules = ReadRuleChecker(world, machine, node)
        if machine.hasLostData || machine.isDiskDamaged { return }
        if raft.term < written.term || raft.term == written.term && written.vote != nil && raft.vote != written.vote {
            throw Violation(
                .durability, "node \(machine.id) had written \(written), but restarts with \(machine.whiteBox.hardState)")
        }
        for memory in knownPeers {
            let found = node.knownState(of: memory.node)
            if found.incarnation >= memory.incarnation && found.votedIn >= memory.votedIn { continue }
            throw Violation(.durability, "node \(machine.id) had written \(memory), but restarts with \(found)")
        }
        // Installing a state file empties a log that had diverged.
        if raft.baseIndex > .zero, raft.lastIndex == raft.baseIndex { return }
        if durable.index > raft.baseIndex, raft.term(at: durable.index) != durable.term {
            throw Violation(
                .durability, "node \(machine.id) starts without entry \(durable.index) of term \(durable.term), which was durable"
            )
        }
    }
}
