import Base

/// One incarnation of a node.
package struct NodeIncarnation: Equatable, Sendable {
    package var node: NodeID
    /// 0 if the node has never been seen.
    package var incarnation: Incarnation
    package init(_ node: NodeID, _ incarnation: Incarnation) {
        self.node = node
        self.incarnation = incarnation
    }
}

/// The description of a snapshot that its markers carry. It is the same on every channel.
package struct SnapshotMarker: Equatable, Sendable {
    package var id: SnapshotID
    package var initiator: NodeID
    package var isStrict: Bool
    /// The sender knows that the snapshot has ended, so no node starts a part any more. The remaining fields are then empty.
    package var isEnded: Bool
    package var timeLimit: Nanoseconds
    package var channelBytesMax: UInt64
    /// Every node that the initiator knew, with the incarnation that it knew, ascending by node id.
    package var members: [Member]

    package struct Member: Equatable, Sendable {
        package var nodeIncarnation: NodeIncarnation
        /// Whether the node is asked for a part. Otherwise it only forwards the markers.
        package var isParticipant: Bool
    }

    /// The marker of a snapshot that is over.
    static func ended(_ id: SnapshotID) -> SnapshotMarker {
        SnapshotMarker(
            id: id, initiator: NodeID(0), isStrict: false, isEnded: true, timeLimit: Nanoseconds(0), channelBytesMax: 0,
            members: [])
    }

    func member(_ node: NodeID) -> Member? { members.first { $0.nodeIncarnation.node == node } }

    /// Whether the participants abridge their summaries before they report them.
    var hasAbridgedReports: Bool { members.count(where: \.isParticipant) > SnapshotOptions.unabridgedParticipantsMax }
}

/// The first message on every channel. The receiver needs it before it may process any frame (docs/design.md, 7.4).
package struct SnapshotOpening: Equatable, Sendable {
    /// Channels to a peer are numbered consecutively from 1 within the sender's incarnation.
    package var channel: UInt64
    /// The sender's colour (see `SnapshotID`) when the channel opened.
    package var colour: SnapshotID
    /// The sender, or a node that it heard from, has forgotten snapshots up to this id. It has no part in any of them that it
    /// does not list.
    package var floor: SnapshotID
    /// The snapshots in progress that the sender has recorded or forwarded.
    package var open: [SnapshotMarker]
    /// Snapshots that the sender knows to be over.
    package var ended: [SnapshotID]
    /// The newest incarnation of each node that the sender knows, including its own.
    package var incarnations: [NodeIncarnation]
}

/// A message between participants. It travels on the channels, in order with the other frames.
package enum SnapshotMessage: Equatable, Sendable {
    case opening(SnapshotOpening)
    /// `previous` is the sender's previous colour. This chains the markers, so the next one reveals a lost one.
    case marker(SnapshotMarker, previous: SnapshotID)
    /// Incarnations that are new to the sender. They are sent before any frame that may depend on them.
    case incarnations([NodeIncarnation])
    /// A higher floor that the sender has learned. It is sent before any frame that may depend on it.
    case floor(SnapshotID)
    case report(SnapshotReport)
    case end(SnapshotID, SnapshotOutcome)

    /// The message with lists that a peer can decode; nil if it fits as it is.
    ///
    /// That peer misses some news of restarts, as it does once its own table is full. This is safe, because no snapshot in which
    /// it has a part lists that many nodes. It forwards any other snapshot as ended.
    var shortened: SnapshotMessage? {
        let limit: Int = SnapshotOptions.membersMax
        switch self {
        case .opening(var opening):
            if opening.incarnations.count <= limit && opening.open.allSatisfy({ $0.members.count <= limit }) { return nil }
            opening.incarnations = Array(opening.incarnations.prefix(limit))
            opening.open = opening.open.map { $0.members.count <= limit ? $0 : .ended($0.id) }
            return .opening(opening)
        case .marker(let marker, let previous):
            return marker.members.count <= limit ? nil : .marker(.ended(marker.id), previous: previous)
        case .incarnations(let incarnations):
            return incarnations.count <= limit ? nil : .incarnations(Array(incarnations.prefix(limit)))
        case .floor, .report, .end: return nil
        }
    }
}

/// How a snapshot ended.
package enum SnapshotOutcome: UInt8, Sendable {
    /// Every participant's part exists and every channel's state is exact.
    case complete = 1
    /// Parts are missing, or a channel's state is not known exactly. The parts that exist are consistent.
    case partial = 2
    case aborted = 3
    /// This node never learned the outcome, because the initiator timed out or restarted.
    case unknown = 4
}
