import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// The state of a node's Raft group that is recorded for a distributed snapshot, in one step (docs/design.md, 7.5). It excludes
/// the database, which has its own point-in-time view, and the clients, whose in-flight commands are summarised in `proposals`.
package struct LocalState: Equatable, Sendable {
    package var nodeIncarnation: NodeIncarnation
    package var group: GroupID
    /// By this node's clock.
    package var recordedAt: WallTime

    // Consensus.
    package var term: Term
    package var vote: NodeID?
    package var role: Role
    package var leader: NodeID?
    /// The log holds the entries after this one.
    package var baseIndex: LogIndex
    package var baseTerm: Term
    package var lastIndex: LogIndex
    /// The terms of the whole log.
    package var termRuns: [TermRun]
    package var durableIndex: LogIndex
    package var commitIndex: LogIndex
    package var appliedIndex: LogIndex
    package var appliedTerm: Term
    /// The entries above `appliedIndex`.
    package var tail: [Consensus.Entry]
    /// On a leader: the replication progress of each other member.
    package var progress: [PeerProgress]

    // The state machine.
    /// The highest log timestamp applied.
    package var time: WallTime
    /// For each member, the last applied command of its incarnation.
    package var sessions: [SessionState]

    // In-flight commands of this node's clients.
    package var proposals: ProposalState

    package struct PeerProgress: Equatable, Sendable {
        package var peer: NodeID
        package var state: Progress.State
        package var matchIndex: LogIndex
        package var nextIndex: LogIndex
    }

    package struct SessionState: Equatable, Sendable {
        package var nodeIncarnation: NodeIncarnation
        /// Number of the last command applied.
        package var lastApplied: UInt64
    }

    package struct ProposalState: Equatable, Sendable {
        /// The number of this incarnation's next command.
        package var nextNumber: UInt64
        /// The last command sent to the current leader, and the last one applied.
        package var sentThrough: UInt64
        package var appliedThrough: UInt64
        package var waitingBytes: UInt64
    }
}

extension LocalState {
    /// The state of a replica between two events.
    init(_ context: NodeContext, _ replica: Replica, _ queue: ProposalQueue) {
        let (raft, machine) = (replica.raft, replica.machine)
        nodeIncarnation = NodeIncarnation(context.id, context.incarnation)
        group = replica.id
        recordedAt = context.now.wall
        term = raft.term
        vote = raft.vote
        role = raft.role
        leader = raft.leader
        baseIndex = raft.log.baseIndex
        baseTerm = raft.log.baseTerm
        lastIndex = raft.log.lastIndex
        termRuns = raft.log.runs
        durableIndex = raft.durableIndex
        commitIndex = raft.commitIndex
        appliedIndex = machine.appliedIndex
        appliedTerm = machine.appliedTerm
        let tail = raft.log.entries(from: appliedIndex.next, through: lastIndex)
        check(tail != nil, "unapplied entries stay in memory")
        self.tail = tail ?? []
        progress = raft.peers.map {
            PeerProgress(peer: $0.peer, state: $0.state, matchIndex: $0.matchIndex, nextIndex: $0.nextIndex)
        }
        time = machine.time
        sessions = LocalState.sessions(of: replica)
        proposals = ProposalState(
            nextNumber: queue.nextNumber, sentThrough: queue.sentThrough, appliedThrough: queue.appliedThrough,
            waitingBytes: UInt64(queue.bytes))
        check(
            appliedIndex <= commitIndex && commitIndex <= lastIndex,
            "appliedIndex <= commitIndex <= lastIndex")
        check(
            self.tail.count == Int(lastIndex.rawValue - appliedIndex.rawValue),
            "the tail holds every entry after the applied one")
    }

    private static func sessions(of replica: Replica) -> [SessionState] {
        replica.raft.configuration.members.compactMap { member in
            replica.machine.lastApplied(of: member).map {
                SessionState(nodeIncarnation: NodeIncarnation(member, $0.incarnation), lastApplied: $0.number)
            }
        }
    }

    /// Updates the state for entries that were committed when it was recorded and have been applied since.
    mutating func advance(to replica: Replica) {
        let machine = replica.machine
        check(
            machine.appliedIndex >= appliedIndex && machine.appliedIndex <= commitIndex,
            "the state machine is between the applied and the commit index")
        tail.removeFirst(Int(machine.appliedIndex.rawValue - appliedIndex.rawValue))
        (appliedIndex, appliedTerm, time) = (machine.appliedIndex, machine.appliedTerm, machine.time)
        sessions = LocalState.sessions(of: replica)
    }

    // MARK: encoding

    /// "CRLS".
    static let magic: UInt32 = 0x534C_5243
    static let version: UInt32 = 1

    /// Appends the state, with the tail's entries and their payloads.
    package func encode(into buffer: ByteBuffer) {
        var encoder = Encoder(self)
        let isComplete = encoder.encode(into: buffer, budgetBytes: .max)
        check(isComplete, "without a limit a state is encoded in one step")
    }

    /// Encodes a state in slices, because the unapplied entries can be many megabytes.
    package struct Encoder {
        private var state: LocalState
        private var hasEncodedMetadata = false
        /// The next entry to encode, and how much of its payload is already encoded.
        private var position = 0
        private var offset = 0

        package init(_ state: LocalState) { self.state = state }

        /// Appends the next slice: first all fields except the entries, then about `budgetBytes` of entries at a time. Each
        /// payload is freed once it is encoded, to spread the cost of freeing. Together the slices equal the output of
        /// `LocalState.encode`.
        ///
        /// - Returns: whether the encoding is complete.
        package mutating func encode(into buffer: ByteBuffer, budgetBytes: Int) -> Bool {
            check(budgetBytes > 0, "a slice has a budget")
            let start = buffer.count
            if !hasEncodedMetadata {
                state.encodeMetadata(into: buffer)
                hasEncodedMetadata = true
            }
            while position < state.tail.count && buffer.count - start < budgetBytes {
                encodeEntry(into: buffer, bytesMax: budgetBytes - (buffer.count - start))
            }
            return position == state.tail.count
        }

        /// Appends an entry, or as much of it as the slice has room for.
        private mutating func encodeEntry(into buffer: ByteBuffer, bytesMax: Int) {
            let bytes = state.tail[position].payload.count
            if offset == 0 {
                buffer.append(integer: state.tail[position].term.rawValue)
                buffer.append(byte: state.tail[position].kind.rawValue)
                buffer.append(integer: UInt32(bytes))
            }
            let count = min(bytes - offset, bytesMax)
            state.tail[position].payload.withView { buffer.append($0.slice(offset, count)) }
            offset += count
            if offset < bytes { return }
            state.tail[position].payload = []
            position += 1
            offset = 0
        }
    }

    /// Appends everything except the tail's entries, ending with their count.
    private func encodeMetadata(into buffer: ByteBuffer) {
        buffer.append(integer: LocalState.magic)
        buffer.append(integer: LocalState.version)
        buffer.append(integer: nodeIncarnation.node.rawValue)
        buffer.append(integer: nodeIncarnation.incarnation.rawValue)
        buffer.append(integer: group.rawValue)
        buffer.append(integer: recordedAt.microseconds)
        buffer.append(integer: term.rawValue)
        buffer.append(integer: vote?.rawValue ?? 0)
        buffer.append(byte: role.rawValue)
        buffer.append(integer: leader?.rawValue ?? 0)
        for index in [baseIndex, lastIndex, durableIndex, commitIndex, appliedIndex] { buffer.append(integer: index.rawValue) }
        buffer.append(integer: baseTerm.rawValue)
        buffer.append(integer: appliedTerm.rawValue)
        buffer.append(integer: UInt32(termRuns.count))
        for run in termRuns {
            buffer.append(integer: run.first.rawValue)
            buffer.append(integer: run.term.rawValue)
        }
        buffer.append(integer: UInt32(progress.count))
        for peer in progress {
            buffer.append(integer: peer.peer.rawValue)
            buffer.append(byte: peer.state.rawValue)
            buffer.append(integer: peer.matchIndex.rawValue)
            buffer.append(integer: peer.nextIndex.rawValue)
        }
        buffer.append(integer: time.microseconds)
        buffer.append(integer: UInt32(sessions.count))
        for session in sessions {
            buffer.append(integer: session.nodeIncarnation.node.rawValue)
            buffer.append(integer: session.nodeIncarnation.incarnation.rawValue)
            buffer.append(integer: session.lastApplied)
        }
        for number in [proposals.nextNumber, proposals.sentThrough, proposals.appliedThrough, proposals.waitingBytes] {
            buffer.append(integer: number)
        }
        buffer.append(integer: UInt32(tail.count))
    }

    /// Decodes a state from untrusted bytes; nil if they are malformed.
    package init?(decoding bytes: ByteView) {
        var reader = ByteReader(bytes)
        guard reader.integer(UInt32.self) == LocalState.magic, reader.integer(UInt32.self) == LocalState.version,
            let node = reader.integer(UInt32.self), let incarnation = reader.integer(UInt64.self),
            let group = reader.integer(UInt32.self), let recordedAt = reader.integer(Int64.self),
            let term = reader.integer(UInt64.self), let vote = reader.integer(UInt32.self),
            let role = reader.integer(UInt8.self).flatMap({ Role(rawValue: $0) }), let leader = reader.integer(UInt32.self)
        else { return nil }
        nodeIncarnation = NodeIncarnation(NodeID(node), Incarnation(incarnation))
        self.group = GroupID(group)
        self.recordedAt = WallTime(microseconds: recordedAt)
        self.term = Term(term)
        self.vote = vote == 0 ? nil : NodeID(vote)
        self.role = role
        self.leader = leader == 0 ? nil : NodeID(leader)
        guard let base = reader.integer(UInt64.self), let last = reader.integer(UInt64.self),
            let durable = reader.integer(UInt64.self), let commit = reader.integer(UInt64.self),
            let applied = reader.integer(UInt64.self), let baseTerm = reader.integer(UInt64.self),
            let appliedTerm = reader.integer(UInt64.self), base <= applied, applied <= commit, commit <= last, durable <= last
        else { return nil }
        (baseIndex, lastIndex, durableIndex) = (LogIndex(base), LogIndex(last), LogIndex(durable))
        (commitIndex, appliedIndex) = (LogIndex(commit), LogIndex(applied))
        (self.baseTerm, self.appliedTerm) = (Term(baseTerm), Term(appliedTerm))
        guard let runs = LocalState.termRuns(&reader), let progress = LocalState.progress(&reader),
            let time = reader.integer(Int64.self), let sessions = LocalState.sessions(&reader),
            let next = reader.integer(UInt64.self), let sent = reader.integer(UInt64.self),
            let through = reader.integer(UInt64.self), let waiting = reader.integer(UInt64.self),
            let tail = LocalState.tail(&reader, after: applied, through: last), reader.remaining == 0
        else { return nil }
        termRuns = runs
        self.progress = progress
        self.time = WallTime(microseconds: time)
        self.sessions = sessions
        proposals = ProposalState(nextNumber: next, sentThrough: sent, appliedThrough: through, waitingBytes: waiting)
        self.tail = tail
    }

    /// Decodes a list whose elements take at least `size` bytes each; nil if the remaining bytes are too few for its count.
    private static func list<Element>(
        _ reader: inout ByteReader, size: Int, _ element: (inout ByteReader) -> Element?
    ) -> [Element]? {
        guard let count = reader.integer(UInt32.self), Int(count) <= reader.remaining / size else { return nil }
        var elements: [Element] = []
        elements.reserveCapacity(Int(count))
        for _ in 0..<count {
            guard let one = element(&reader) else { return nil }
            elements.append(one)
        }
        return elements
    }

    private static func termRuns(_ reader: inout ByteReader) -> [TermRun]? {
        list(&reader, size: 16) { reader in
            guard let first = reader.integer(UInt64.self), let term = reader.integer(UInt64.self) else { return nil }
            return TermRun(first: LogIndex(first), term: Term(term))
        }
    }

    private static func progress(_ reader: inout ByteReader) -> [PeerProgress]? {
        list(&reader, size: 21) { reader in
            guard let peer = reader.integer(UInt32.self),
                let state = reader.integer(UInt8.self).flatMap({ Progress.State(rawValue: $0) }),
                let match = reader.integer(UInt64.self), let next = reader.integer(UInt64.self)
            else { return nil }
            return PeerProgress(peer: NodeID(peer), state: state, matchIndex: LogIndex(match), nextIndex: LogIndex(next))
        }
    }

    private static func sessions(_ reader: inout ByteReader) -> [SessionState]? {
        list(&reader, size: 20) { reader in
            guard let node = reader.integer(UInt32.self), let incarnation = reader.integer(UInt64.self),
                let last = reader.integer(UInt64.self)
            else { return nil }
            return SessionState(nodeIncarnation: NodeIncarnation(NodeID(node), Incarnation(incarnation)), lastApplied: last)
        }
    }

    private static func tail(_ reader: inout ByteReader, after applied: UInt64, through last: UInt64) -> [Consensus.Entry]? {
        var index = applied
        let entries: [Consensus.Entry]? = list(&reader, size: 13) { reader in
            guard let term = reader.integer(UInt64.self),
                let kind = reader.integer(UInt8.self).flatMap({ Consensus.Entry.Kind(rawValue: $0) }),
                let count = reader.integer(UInt32.self), let payload = reader.bytes(Int(count)), index < last
            else { return nil }
            index += 1
            return Consensus.Entry(term: Term(term), index: LogIndex(index), kind: kind, payload: payload.array)
        }
        return index == last ? entries : nil
    }
}
