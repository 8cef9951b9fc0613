import Base
import DistributedSnapshot

/// A trace of a node's channel and snapshot activity, in order (`Node.channelEvents`). Checkers compare cuts with it, so it is
/// recorded independently of `SnapshotParticipant`.
package enum ChannelEvent: Sendable {
    /// The link to a node has finished its handshake: a new channel in each direction.
    case opened(PeerLinkID)
    /// A frame was appended to a link's output. The checksum is the one in its header.
    case sent(PeerLinkID, checksum: UInt32)
    /// A frame from a link was accepted.
    case delivered(PeerLinkID, checksum: UInt32)
    /// The local state was recorded.
    case recorded(SnapshotID)
    /// This node's part is complete.
    case partCreated(SnapshotPart)
    /// The part is stored in its file.
    case partStored(SnapshotID)
    /// The node dropped the part to free disk space.
    case partDropped(SnapshotID)
    /// This node initiated the snapshot and has decided its outcome.
    case concluded(SnapshotManifest)
    /// The snapshot is over for this node.
    case ended(SnapshotID, SnapshotOutcome)
}
