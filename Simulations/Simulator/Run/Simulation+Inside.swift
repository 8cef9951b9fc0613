import Base
import Consensus
import Node

/// What the checks of the inside remember of a node.
struct Inside {
    /// An entry, ordered as logs that end with it are in an election (paper, section 5.4.1).
    typealias Position = (term: Term, index: LogIndex)

    var memory: RaftInvariants.Memory?
    var hardState = HardState(term: .zero)
    var last: Position = (.zero, .zero)
    var durable: Position = (.zero, .zero)
    /// The end of its log in each term in which it was a candidate.
    var campaigns: [Term: Position] = [:]
    /// What any node knew to be committed, from the turn on that began at this time of the node's clock.
    var commits: [(at: Instant, index: LogIndex)] = []
    /// Turns in a row that have left a peer without entries that it could have.
    var starvingTurns = 0
    /// A deadline that has passed, and how many turns in a row have left it standing.
    var overdue = (deadline: Instant.never, turns: 0)
    /// When it has last taken bytes of each machine, by its own clock; and since when it leads and may speak.
    var heardAt = [Instant](repeating: Instant(nanoseconds: 0), count: 64)
    var listensSince = Instant.never
    var hasSpoken = false
    var spending = Spending()
    /// It has no vote, and its disk says so.
    var isReturning = false

    mutating func noteTurn(at instant: Instant, committed: LogIndex) {
        if commits.last?.index != committed { commits.append((instant, committed)) }
    }
}

/// Holds what nodes believe against what is so. A wrong belief is found when it arises: to do harm it would need a crash or an election in
/// the next microseconds, too.
extension Simulation {
    /// After a turn, before its commits and elections are noted.
    func observeInside(_ machine: Machine, _ node: Node, _ raft: Raft) throws(Violation) {
        if let memory = machine.inside.memory, let broken = RaftInvariants.violation(from: memory, to: raft) {
            throw Violation(.progress, "node \(machine.id): \(broken)")
        }
        machine.inside.memory = RaftInvariants.Memory(raft)
        let durable = (term: raft.term(at: raft.durableIndex) ?? .zero, index: raft.durableIndex)
        if durable.index > raft.baseIndex, machine.disk.promises?.has(durable.index, of: durable.term) != true {
            throw Violation(
                .durability,
                "node \(machine.id) counts entry \(durable.index) of term \(durable.term) as durable, and its disk has it not")
        }
        machine.inside.durable = durable
        machine.furthest = (max(machine.furthest.term, raft.term), max(machine.furthest.commit, raft.commitIndex))
        if node.maySpeak { try judgePace(machine, raft) }
        if node.maySpeak { machine.inside.hasSpoken = true }
        machine.inside.isReturning = raft.isReturning && (node.maySpeak || machine.inside.isReturning)
        try judgeIsolation(machine, node, raft)
        try judgeVote(machine, raft)
        if raft.role == .leader { try judgeLeader(machine, raft) }
        try judgeReads(machine, node)
        try judgeBudgets(machine, node, raft)
        if options.changesMembers { try judgeMembers(machine, raft) }
    }

    private func machine(of id: NodeID) -> Machine? { Int(id.rawValue) <= machines.count ? machines[Int(id.rawValue) - 1] : nil }

    private func had(_ id: NodeID, _ entry: Inside.Position) -> Bool {
        machine(of: id)?.disk.promises?.had(entry.index, of: entry.term) ?? false
    }

    /// Counted here, so that a mistake in `Configuration` does not hide itself.
    func isMajority(of configuration: Configuration, _ holds: (NodeID) -> Bool) -> Bool {
        configuration.voters.count(where: holds) * 2 > configuration.voters.count
    }

    /// What costs time and nothing else. The end of a turn may change what is due, and leave that to the next one; so three are looked at.
    private func judgePace(_ machine: Machine, _ raft: Raft) throws(Violation) {
        let starved = RaftInvariants.starvedPeer(of: raft)
        machine.inside.starvingTurns = starved == nil ? 0 : machine.inside.starvingTurns + 1
        if let starved, machine.inside.starvingTurns >= 3 {
            throw Violation(
                .throughput, "node \(machine.id) has entries for node \(starved) and room in its window, and sends none")
        }
        let deadline = raft.nextDeadline
        let isLeft = deadline == machine.inside.overdue.deadline && deadline < machine.clock.now(at: time).instant
        machine.inside.overdue = (deadline, isLeft ? machine.inside.overdue.turns + 1 : 0)
        if machine.inside.overdue.turns >= 3 {
            throw Violation(
                .driverContract,
                "a deadline of consensus has passed at node \(machine.id), and turn after turn nothing comes of it")
        }
    }

    /// A leader that hears no majority gives up, so that its clients are told.
    private func judgeIsolation(_ machine: Machine, _ node: Node, _ raft: Raft) throws(Violation) {
        let now = machine.clock.now(at: time).instant
        guard raft.role == .leader, machine.seen.ledTerm == raft.term, node.maySpeak else {
            machine.inside.listensSince = .never
            return
        }
        machine.inside.listensSince = min(machine.inside.listensSince, now)
        let bound = Nanoseconds(options.raft.electionTimeoutMax.rawValue + 2 * options.raft.heartbeatInterval.rawValue)
        guard now - machine.inside.listensSince > bound,
            !isMajority(
                of: raft.configuration, { $0 == machine.id || now - machine.inside.heardAt[Int($0.rawValue) - 1] <= bound })
        else { return }
        throw Violation(.liveness, "node \(machine.id) leads, and has heard no majority for \(bound.rawValue / 1_000_000) ms")
    }

    private func judgeVote(_ machine: Machine, _ raft: Raft) throws(Violation) {
        let (state, last) = (HardState(term: raft.term, vote: raft.vote), (term: raft.lastTerm, index: raft.lastIndex))
        defer { (machine.inside.hardState, machine.inside.last) = (state, last) }
        guard state != machine.inside.hardState, let vote = raft.vote else { return }
        if raft.role == .candidate { machine.inside.campaigns[raft.term] = last }
        // Who came back with less takes over votes that it has not given now.
        guard raft.leader == nil, !raft.isReturning, last == machine.inside.last,
            let other = self.machine(of: vote)?.inside.campaigns[raft.term], other < last
        else { return }
        throw Violation(
            .vote, "node \(machine.id), whose log ends with \(last), votes for node \(vote), whose log ends with \(other)")
    }

    private func judgeLeader(_ machine: Machine, _ raft: Raft) throws(Violation) {
        let term = raft.term
        if machine.seen.ledTerm != term,
            !isMajority(
                of: raft.configuration, { self.machine(of: $0)?.disk.promises?.hadVote(for: machine.id, in: term) ?? false })
        {
            throw Violation(.vote, "node \(machine.id) leads term \(term), and no majority of the disks had a vote for it")
        }
        for peer in raft.peers where peer.matchIndex > .zero {
            guard let other = self.machine(of: peer.peer) else { continue }
            // What a peer said to an earlier leadership, a leader in between may have undone.
            if other.furthest.term < term {
                throw Violation(
                    .durability, "node \(machine.id) counts on node \(peer.peer) in term \(term), of which that has never heard")
            }
            // With that entry it would neither campaign, nor vote for those who lack it.
            if options.changesMembers, peer.matchIndex > raft.appliedIndex,
                !raft.configuration(at: peer.matchIndex).members.contains(peer.peer),
                raft.configuration(at: raft.appliedIndex).members.contains(peer.peer)
            {
                throw Violation(.vote, "node \(machine.id) has sent node \(peer.peer) the entry that removes it")
            }
            // What it knows to be committed may have come by a state file.
            if peer.matchIndex <= other.furthest.commit { continue }
            let hadIt = raft.term(at: peer.matchIndex).map { had(peer.peer, ($0, peer.matchIndex)) }
            if hadIt ?? other.disk.promises?.reached(peer.matchIndex) ?? false { continue }
            throw Violation(
                .durability, "node \(machine.id) counts on entry \(peer.matchIndex) at node \(peer.peer), whose disk never had it"
            )
        }
        let index = raft.commitIndex
        guard index > committed.lastIndex else { return }
        if index < raft.termStart {
            throw Violation(.durability, "node \(machine.id) commits entry \(index) of an older term by counting (Figure 8)")
        }
        // A change of the members may have been appended behind the commit, in the same turn.
        if isMajority(of: raft.configuration, { had($0, (term, index)) }) { return }
        if isMajority(of: raft.configuration(at: index), { had($0, (term, index)) }) { return }
        throw Violation(.durability, "node \(machine.id) commits entry \(index), which no majority of the disks had")
    }

    private func judgeReads(_ machine: Machine, _ node: Node) throws(Violation) {
        while let read = node.readsServed?.popLast() {
            guard let known = machine.inside.commits.last(where: { $0.at <= read.since }), read.from < known.index else {
                continue
            }
            throw Violation(
                .readIndex, "node \(machine.id) serves reads at entry \(read.from) that came when \(known.index) was committed")
        }
    }

    /// A node that is as far as any has the members that were committed.
    private func judgeMembers(_ machine: Machine, _ raft: Raft) throws(Violation) {
        guard raft.commitIndex == membership.index, membership.configuration.newestID != NodeID(0) else { return }
        let voters = raft.configuration(at: raft.commitIndex).voters
        if voters == membership.configuration.voters { return }
        throw Violation(
            .vote,
            "at entry \(raft.commitIndex) node \(machine.id) has the voters \(voters), others \(membership.configuration.voters)")
    }

    /// A start finds all that the run before had on its disk, unless the disk has lost something.
    func judgeStart(_ machine: Machine) throws(Violation) {
        guard let node = machine.node, let promises = machine.disk.promises else { return }
        let (raft, written, memories, durable) = (node.raft, promises.hardState, promises.memories, machine.inside.durable)
        if machine.inside.isReturning, !raft.isReturning, !machine.isSpoiled {
            throw Violation(.vote, "node \(machine.id) had come back with less, and a restart gives it its vote again")
        }
        promises.recovered(raft)
        machine.inside = Inside(hardState: HardState(term: raft.term, vote: raft.vote), campaigns: machine.inside.campaigns)
        machine.inside.spending.logBytesAtStart = promises.writtenBytes
        if machine.hasForgotten || machine.isSpoiled { return }
        if raft.term < written.term || raft.term == written.term && written.vote != nil && raft.vote != written.vote {
            throw Violation(.durability, "node \(machine.id) had written \(written), and starts with \(machine.inside.hardState)")
        }
        for memory in memories {
            let found = node.memory(of: memory.node)
            if found.run >= memory.run && found.votedIn >= memory.votedIn { continue }
            throw Violation(.durability, "node \(machine.id) had written \(memory), and starts with \(found)")
        }
        // A log that a state file has emptied was of another history.
        if raft.baseIndex > .zero, raft.lastIndex == raft.baseIndex { return }
        if durable.index > raft.baseIndex, raft.term(at: durable.index) != durable.term {
            throw Violation(
                .durability, "node \(machine.id) starts without entry \(durable.index) of term \(durable.term), which was durable"
            )
        }
    }
}
