import Base

@testable import Consensus

/// A single member that receives its messages from the test. Used to check the exact effects of a call.
struct Solo {
    var raft: Raft
    var disk: TestDisk
    var now: Now
    /// The effects of the last drain.
    var effects = RaftEffects()

    /// Member 1 of `voters`, with a log of these terms on disk.
    init(
        _ terms: [UInt64] = [], term: UInt64? = nil, vote: NodeID? = nil, commit: UInt64 = 0, voters: UInt32 = 3,
        configuration: Configuration? = nil, options edit: (inout RaftOptions) -> Void = { _ in }
    ) {
        var options = RaftOptions(id: NodeID(1))
        edit(&options)
        disk = TestDisk()
        disk.entries = makeEntries(terms)
        disk.hardState = HardState(term: Term(term ?? terms.last ?? 0), vote: vote)
        disk.commitHint = LogIndex(commit)
        now = Now(instant: Instant(nanoseconds: 1_000_000_000), wall: WallTime(microseconds: 5_000_000))
        raft = Raft(
            options: options, configuration: configuration ?? Configuration(voters: (1...voters).map { NodeID($0) }),
            recovered: disk.recovered, now: now, random: 1 << 63)
        drain()
    }

    mutating func drain() {
        raft.drain(into: &effects)
        if let write = effects.persist { disk.pending.append(write) }
        if let last = effects.committed.last { raft.applied(through: last.index) }
        check(RaftInvariants.violation(of: raft) == nil, RaftInvariants.violation(of: raft) ?? "")
    }

    /// Delivers a message and ends the turn.
    mutating func receive(_ body: Message.Body, from peer: UInt32, term: UInt64) {
        raft.receive(
            Message(from: NodeID(peer), to: NodeID(1), term: Term(term), body: body), now: now, random: 1 << 63)
        drain()
    }

    mutating func receiveAppend(
        from leader: UInt32, term: UInt64, previous: (index: UInt64, term: UInt64) = (0, 0), entries: [UInt64] = [],
        commit: UInt64 = 0, round: UInt64 = 0
    ) {
        let list = entries.enumerated().map { position, term in
            let index = previous.index + UInt64(position) + 1
            return Entry(
                term: Term(term), index: LogIndex(index), kind: .command, payload: Array("\(term).\(index)".utf8))
        }
        receive(
            .append(
                .init(
                    previousIndex: LogIndex(previous.index), previousTerm: Term(previous.term), entries: list,
                    commitIndex: LogIndex(commit), readRound: round)),
            from: leader, term: term)
    }

    /// Makes the oldest write durable and ends the turn. The messages that this released are in `effects`.
    mutating func sync() {
        guard let sequence = disk.sync() else { return }
        raft.persisted(sequence, now: now)
        drain()
    }

    /// Advances time, fires due timers and ends the turn.
    mutating func pass(_ duration: Nanoseconds) {
        now.instant = now.instant + duration
        raft.tick(now: now, random: 1 << 63)
        drain()
    }

    mutating func propose(_ text: String) -> ProposeOutcome { raft.propose(Array(text.utf8), now: now) }

    /// Elects member 1 as leader of the next term. `effects` holds its first turn as leader; nothing after the election is
    /// durable or acknowledged yet.
    mutating func becomeLeader() {
        pass(.milliseconds(600))
        check(raft.role == .preCandidate, "the timer fired")
        let next = raft.term.next
        for peer in raft.configuration.members where peer != NodeID(1) {
            receive(.preVoteResponse(granted: true), from: peer.rawValue, term: next.rawValue)
        }
        sync()
        for peer in raft.configuration.members where peer != NodeID(1) && raft.role != .leader {
            receive(.voteResponse(granted: true), from: peer.rawValue, term: next.rawValue)
        }
        check(raft.role == .leader, "all voted for it")
    }

    /// Like `becomeLeader`, but the leader's first entry is also durable and acknowledged by all peers.
    mutating func becomeServingLeader() {
        becomeLeader()
        sync()
        // Learners get the entry only after it is committed.
        let learners = raft.configuration.learners
        for peer in raft.configuration.members.filter({ !learners.contains($0) }) + learners where peer != NodeID(1) {
            accept(raft.lastIndex.rawValue, from: peer.rawValue)
        }
        check(raft.canServe, "its first entry committed")
    }

    mutating func accept(_ index: UInt64, from peer: UInt32, round: UInt64 = 0) {
        receive(
            .appendResponse(.init(outcome: .accepted(matchIndex: LogIndex(index)), readRound: round)), from: peer,
            term: raft.term.rawValue)
    }

    // MARK: Messages of the last drain

    func sent(to peer: UInt32) -> [Message] { effects.messages.filter { $0.to == NodeID(peer) } }
    func bodies(to peer: UInt32) -> [Message.Body] { sent(to: peer).map(\.body) }

    func appends(to peer: UInt32) -> [Message.Append] {
        bodies(to: peer).compactMap { if case .append(let append) = $0 { append } else { nil } }
    }

    func heartbeats(to peer: UInt32) -> [Message.Heartbeat] {
        bodies(to: peer).compactMap { if case .heartbeat(let heartbeat) = $0 { heartbeat } else { nil } }
    }

    var terms: [UInt64] {
        (raft.entries(from: raft.firstCachedIndex, through: raft.lastIndex) ?? []).map(\.term.rawValue)
    }
}

func accepted(_ index: UInt64, round: UInt64 = 0) -> Message.Body {
    .appendResponse(.init(outcome: .accepted(matchIndex: LogIndex(index)), readRound: round))
}

func rejected(_ previous: UInt64, hint: UInt64, term: UInt64, round: UInt64 = 0) -> Message.Body {
    .appendResponse(
        .init(
            outcome: .rejected(
                previousIndex: LogIndex(previous), hintIndex: LogIndex(hint), hintTerm: Term(term)), readRound: round))
}

func voteRequest(last: UInt64, term: UInt64, isTransfer: Bool = false) -> Message.VoteRequest {
    .init(lastIndex: LogIndex(last), lastTerm: Term(term), isTransfer: isTransfer)
}
