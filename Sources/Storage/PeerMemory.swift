import Base

/// What a node remembers of another one: its last run, and what it promised in it. Kept in the log, so that a node that comes back with less
/// than it had is told so, whatever its own disk says.
package struct PeerMemory: Equatable, Sendable {
    /// Whom it is about.
    package let node: NodeID
    /// The last run that was heard of; 0 for none.
    package var run = Incarnation(0)
    /// In this term the node had everything of its log through `index` on its disk.
    package var term = Term.zero
    package var index = LogIndex.zero
    /// The newest term in which the node gave its vote to whoever remembers this; zero for none.
    package var votedIn = Term.zero
    /// The last run of *this* node in which it spoke with the other one; 0 for none. On disk before it speaks: so the other one never remembers
    /// a newer run of this node than this, unless this disk forgot something.
    package var knownIn = Incarnation(0)

    /// Nothing is known yet.
    package init(node: NodeID) { self.node = node }

    /// Takes note that the node had everything through `index` on disk, in `term`.
    package mutating func has(through index: LogIndex, in term: Term) {
        if term > self.term { (self.term, self.index) = (term, index) }
        if term == self.term, index > self.index { self.index = index }
    }

    /// Payload of a record: node, index, term of the vote, own run; run and term stand in its header.
    static let payloadBytes = 28

    func encode(into buffer: ByteBuffer) {
        buffer.append(integer: node.rawValue)
        buffer.append(integer: index.rawValue)
        buffer.append(integer: votedIn.rawValue)
        buffer.append(integer: knownIn.rawValue)
    }

    /// From a record's header and payload; nil when they are not one.
    init?(run: UInt64, term: UInt64, payload: ByteView) {
        var reader = ByteReader(payload)
        guard payload.count == PeerMemory.payloadBytes, let node = reader.integer(UInt32.self), node > 0,
            let index = reader.integer(UInt64.self), let vote = reader.integer(UInt64.self),
            let known = reader.integer(UInt64.self), known <= LogFormat.numberMax, index <= LogFormat.numberMax,
            vote <= LogFormat.numberMax
        else { return nil }
        self.node = NodeID(node)
        self.run = Incarnation(run)
        self.term = Term(term)
        self.index = LogIndex(index)
        votedIn = Term(vote)
        knownIn = Incarnation(known)
    }
}

extension LogFormat {
    /// The flags of a `standing` record.
    static let returningFlag: UInt64 = 1
    static let divergedFlag: UInt64 = 2
}

extension WriteAheadLog {
    /// What is remembered of `node`.
    package func memory(of node: NodeID) -> PeerMemory { memories.first { $0.node == node } ?? PeerMemory(node: node) }

    /// Appends what is remembered of a node, in the place of what was, if it differs.
    ///
    /// - Parameter isAwaited: whether `Durable.standing` is to follow.
    package func append(memory: PeerMemory, isAwaited: Bool = false) {
        if memories.contains(memory) { return check(!isAwaited, "only what is new is waited for") }
        remember(memory)
        append(record: memory)
        if isAwaited { acknowledge(.standing) }
    }

    /// Whether anything was ever written down about `node`.
    package func remembers(_ node: NodeID) -> Bool { memories.contains { $0.node == node } }

    func remember(_ memory: PeerMemory) {
        memories.removeAll { $0.node == memory.node }
        memories.append(memory)
        memories = memories.ordered { $0.node < $1.node }
    }

    private func append(record memory: PeerMemory) {
        let payload = ByteBuffer(capacity: PeerMemory.payloadBytes)
        memory.encode(into: payload)
        let header = RecordHeader(
            type: .peer, index: memory.run.rawValue, term: memory.term.rawValue, payloadBytes: PeerMemory.payloadBytes)
        appendRecord(header, payload: payload.view)
    }

    /// Appends whether this node came back with less than it had and was not given back its state yet.
    package func append(isReturning: Bool) {
        if self.isReturning == isReturning { return }
        self.isReturning = isReturning
        appendStanding()
        if isReturning { acknowledge(.standing) }
    }

    /// Appends whether this node's state has diverged and was not replaced yet.
    package func append(isDiverged: Bool) {
        if self.isDiverged == isDiverged { return }
        self.isDiverged = isDiverged
        appendStanding()
    }

    private func appendStanding() {
        let flags = (isReturning ? LogFormat.returningFlag : 0) | (isDiverged ? LogFormat.divergedFlag : 0)
        appendRecord(RecordHeader(type: .standing, index: flags))
    }

    /// States again what must outlive the segments that go.
    func restateMemories() {
        for memory in memories { append(record: memory) }
        if isReturning || isDiverged { appendStanding() }
    }
}
