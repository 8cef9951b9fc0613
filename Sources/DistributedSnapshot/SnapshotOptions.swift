import Base

/// Limits and identity of a `SnapshotParticipant`. Sizes are in bytes.
package struct SnapshotOptions: Sendable {
    /// This node and its incarnation.
    package var node: NodeID
    package var incarnation: Incarnation
    /// How many snapshots a node records at the same time. It declines further ones and only forwards their markers.
    package var recordingsMax = 8
    /// How many snapshots may be in progress, including those that this node only forwards. Further ones are forwarded as ended.
    package var openMax = 64
    /// How many ended snapshots are remembered individually. For older ones only the largest id is kept.
    package var endedMax = 64
    /// The most nodes that a snapshot may ask for a part. It exceeds 250 shards of 15 members.
    package static let participantsMax: Int = 4096
    /// The most nodes of a manifest that lists every channel.
    package static let unabridgedParticipantsMax: Int = 256
    /// The most nodes of a manifest of format 1 or 2.
    package static let smallManifestParticipantsMax: Int = 64
    /// The most nodes that a marker or an opening may list. They include former members.
    package static let membersMax: Int = 8192
    /// Bytes recorded on one channel for one snapshot. Beyond it the channel's content is dropped and marked as truncated.
    package var channelBytesMax: UInt64 = 64 << 20
    /// Bytes recorded on all channels for all snapshots.
    package var recordedBytesMax: UInt64 = 256 << 20
    /// The longest time limit of a snapshot.
    package var timeLimitMax = Nanoseconds.milliseconds(3_600_000)
    /// The longest continuous time that replies to clients are held, however many snapshots overlap.
    package var holdMax = Nanoseconds.milliseconds(200)

    package init(node: NodeID, incarnation: Incarnation) {
        self.node = node
        self.incarnation = incarnation
    }

    /// Stops the process if the settings are inconsistent.
    func checkValid() {
        check(node.rawValue > 0, "a node's id is 1 or more")
        check(
            recordingsMax > 0 && openMax >= recordingsMax && openMax <= 64,
            "the limits on recordings and open snapshots are consistent")
        check(endedMax > 0 && endedMax <= 64, "the list of ended snapshots in an opening is bounded")
        check(recordedBytesMax >= channelBytesMax, "the limit per channel is within the total recording limit")
        check(timeLimitMax.rawValue > 0 && timeLimitMax <= .milliseconds(86_400_000), "a snapshot takes a day at most")
        check(holdMax.rawValue > 0, "the limit on holding replies is positive")
    }
}

/// An operator's request for a snapshot.
package struct SnapshotRequest: Equatable, Sendable {
    /// The nodes that are asked for a part, which may include this one. Other known nodes only forward the markers.
    package var participants: [NodeID]
    /// Nodes whose parts are wanted, but that are not asked, so that the others don't wait for their markers.
    package var unreachable: [NodeID] = []
    /// The nodes of each shard; empty for an unsharded cluster.
    package var shards: [[NodeID]] = []
    /// Whether replies to clients wait for the markers, so that the cut is a point in real time (docs/design.md, 7.7).
    package var isStrict = true
    /// After this time the snapshot ends with the parts that it has.
    package var timeLimit = Nanoseconds.milliseconds(10_000)
    /// Whether a node's time limit starts again whenever its part makes progress.
    package var waitsForProgress: Bool = false
    /// Whether to keep a snapshot with missing parts. Otherwise it is aborted.
    package var allowsPartial = true
    /// The most bytes to record on one channel. Each node's own limit also applies.
    package var channelBytesMax = UInt64.max

    package init(participants: [NodeID]) { self.participants = participants }
}

/// Why a snapshot can't begin.
package enum SnapshotRefusal: Error, Equatable, Sendable, CustomStringConvertible {
    case tooManyOpen(limit: Int)
    case tooManyParticipants(limit: Int)
    case tooManyMembers(limit: Int)
    case noParticipants
    case timeLimitOutOfRange
    case nodeNumberTooLarge(limit: UInt32)
    case idsExhausted

    package var description: String {
        switch self {
        case .tooManyOpen(let limit): "\(limit) snapshots are open already, which is the limit"
        case .tooManyParticipants(let limit): "a snapshot can include at most \(limit) nodes"
        case .tooManyMembers(let limit):
            "this node knows \(limit) current and former nodes, which is the limit; stop all nodes and start them again"
        case .noParticipants: "this node has no link to any node that the snapshot would include; retry, or use another node"
        case .timeLimitOutOfRange: "the time limit is zero or over the node's limit"
        case .nodeNumberTooLarge(let limit): "only nodes with ids up to \(limit) can start a snapshot"
        case .idsExhausted: "snapshot ids are exhausted: this node has seen an id far in the future"
        }
    }
}
