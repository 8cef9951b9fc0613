import Base

/// What a participant knows about a peer: its newest incarnation and the two channels of the link.
struct SnapshotPeer: Sendable {
    /// How many closed channels keep their counts, so that a cut can report the frames that they lost.
    static let closedMax = 4

    let node: NodeID
    /// The newest incarnation that any node has reported.
    var newestIncarnation: Incarnation
    /// `SnapshotParticipant.newsCount` when that was reported.
    var learnedAt: UInt64 = 0
    /// Both are set while the link is open.
    var incoming: Incoming?
    var outgoing: Outgoing?
    /// How many channels this incarnation has opened to the peer.
    var channelsOpened: UInt64 = 0
    var closedIncoming: [IncomingChannel] = []
    var closedOutgoing: [OutgoingChannel] = []

    /// The channel from the peer.
    struct Incoming: Sendable {
        /// The peer's incarnation.
        let incarnation: Incarnation
        /// The peer's number for the channel. Nil until its opening arrives.
        var number: UInt64?
        /// The peer's colour, according to its opening and its markers on this channel.
        var colour = SnapshotID.none
        /// Frames delivered.
        var delivered: UInt64 = 0
        /// A marker was lost or a message was malformed, so the channel's further frames are refused.
        var isBroken = false
    }

    /// The channel to the peer.
    struct Outgoing: Sendable {
        let number: UInt64
        var sent: UInt64 = 0
        /// If the channel defers the news of restarts: `SnapshotParticipant.newsCount` when it last carried them.
        var newsSent: UInt64?
    }

    /// The current counts of the channel from the peer, once its opening has arrived.
    var incomingChannel: IncomingChannel? {
        guard let incoming, let number = incoming.number else { return nil }
        return IncomingChannel(from: NodeIncarnation(node, incoming.incarnation), number: number, delivered: incoming.delivered)
    }

    /// Forgets the link but keeps its counts.
    mutating func close() {
        if let channel = incomingChannel { closedIncoming.append(channel) }
        if let outgoing { closedOutgoing.append(OutgoingChannel(to: node, number: outgoing.number, sent: outgoing.sent)) }
        if closedIncoming.count > Self.closedMax { closedIncoming.removeFirst() }
        if closedOutgoing.count > Self.closedMax { closedOutgoing.removeFirst() }
        incoming = nil
        outgoing = nil
    }
}
