import Base

/// The last known state of a peer: its latest incarnation and what it acknowledged. It is stored in the log, so that this node
/// can tell a peer that it lost data, regardless of what is on the peer's own disk.
package struct KnownPeerState: Equatable, Sendable {
    /// The peer.
    package let node: NodeID
    /// The peer's latest known incarnation; 0 for none.
    package var incarnation = Incarnation(0)
    /// In this term, the peer's log was durable through `index`.
    package var term = Term.zero
    package var index = LogIndex.zero
    /// The newest term in which the peer voted for this node; zero for none.
    package var votedIn = Term.zero
    /// The last incarnation of *this* node that talked to the peer; 0 for none. It is durable before the first message. So if the
    /// peer remembers a newer incarnation of this node, this node's disk lost data.
    package var knownIn = Incarnation(0)

    /// Creates the state of a peer that has never been seen.
    package init(node: NodeID) { self.node = node }

    /// Notes that the peer's log was durable through `index` in `term`.
    package mutating func noteDurable(through index: LogIndex, in term: Term) {
        if term > self.term { (self.term, self.index) = (term, index) }
        if term == self.term, index > self.index { self.index = index }
    }

    /// A record's payload holds node, index, vote term and own incarnation. The peer's incarnation and term are in its header.
    static let payloadBytes = 28

    func encode(into buffer: ByteBuffer) {
        buffer.append(integer: node.rawValue)
        buffer.append(integer: index.rawValue)
        buffer.append(integer: votedIn.rawValue)
        buffer.append(integer: knownIn.rawValue)
    }

    /// Decodes a record's header fields and payload. Returns nil if they are invalid.
    init?(incarnation: UInt64, term: UInt64, payload: ByteView) {
        var reader = ByteReader(payload)
        guard payload.count == KnownPeerState.payloadBytes, let node = reader.integer(UInt32.self), node > 0,
            let index = reader.integer(UInt64.self), let vote = reader.integer(UInt64.self),
            let known = reader.integer(UInt64.self), known <= LogFormat.numberMax, index <= LogFormat.numberMax,
            vote <= LogFormat.numberMax
        else { return nil }
        self.node = NodeID(node)
        self.incarnation = Incarnation(incarnation)
        self.term = Term(term)
        self.index = LogIndex(index)
        votedIn = Term(vote)
        knownIn = Incarnation(known)
    }
}

extension LogFormat {
    /// The flags of a `standing` record.
    static let resyncingFlag: UInt64 = 1
    static let divergedFlag: UInt64 = 2
}

extension WriteAheadLog {
    /// The last known state of `node`.
    package func knownState(of node: NodeID) -> KnownPeerState {
        knownPeers.first { $0.node == node } ?? KnownPeerState(node: node)
    }

    /// Appends a peer's state if it has changed. It replaces the earlier one.
    ///
    /// - Parameter isAwaited: whether to report `Durable.resyncState` once it is durable.
    package func append(knownState: KnownPeerState, isAwaited: Bool = false) {
        if knownPeers.contains(knownState) { return check(!isAwaited, "only a new write is awaited") }
        updateKnownState(knownState)
        append(record: knownState)
        if isAwaited { acknowledge(.resyncState) }
    }

    /// Whether the log has any state of `node`.
    package func hasKnownState(_ node: NodeID) -> Bool { knownPeers.contains { $0.node == node } }

    func updateKnownState(_ knownState: KnownPeerState) {
        knownPeers.removeAll { $0.node == knownState.node }
        knownPeers.append(knownState)
        knownPeers = knownPeers.ordered { $0.node < $1.node }
    }

    private func append(record knownState: KnownPeerState) {
        let payload = ByteBuffer(capacity: KnownPeerState.payloadBytes)
        knownState.encode(into: payload)
        let header = RecordHeader(
            type: .peer, index: knownState.incarnation.rawValue, term: knownState.term.rawValue,
            payloadBytes: KnownPeerState.payloadBytes)
        appendRecord(header, payload: payload.view)
    }

    /// Appends whether this node lost data and is resyncing.
    package func append(isResyncing: Bool) {
        if self.isResyncing == isResyncing { return }
        let before: UInt64 = resyncFlags
        self.isResyncing = isResyncing
        appendResyncFlags(replacing: before)
        acknowledge(isResyncing ? .resyncState : .resyncEnd)
    }

    /// Appends whether this node's state has diverged and was not replaced yet.
    package func append(isDiverged: Bool) {
        if self.isDiverged == isDiverged { return }
        let before: UInt64 = resyncFlags
        self.isDiverged = isDiverged
        appendResyncFlags(replacing: before)
    }

    var resyncFlags: UInt64 { (isResyncing ? LogFormat.resyncingFlag : 0) | (isDiverged ? LogFormat.divergedFlag : 0) }

    func appendResyncFlags(replacing before: UInt64) {
        appendRecord(RecordHeader(type: .standing, index: resyncFlags))
        building?.replacedFlags |= before
    }

    /// Appends the peer states and `flags`, before the segments that hold the earlier records are removed.
    func rewritePeerStates(flags: UInt64) {
        for knownState in knownPeers { append(record: knownState) }
        if flags != 0 { appendRecord(RecordHeader(type: .standing, index: flags)) }
    }
}
