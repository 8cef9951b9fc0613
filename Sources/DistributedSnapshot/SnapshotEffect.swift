import Base

/// An action that a `SnapshotParticipant` asks its caller to perform. The caller takes the effects after **every** call that can
/// produce some. It executes them in order, before it encodes or processes any other frame.
package enum SnapshotEffect: Equatable, Sendable {
    /// Capture the local state atomically, write it in the background, then call `recordWritten`.
    case record(SnapshotID)
    /// Send this payload on the channel to the peer, after everything sent before.
    case send(to: NodeID, payload: [UInt8])
    /// Hold back replies to clients from now on. Earlier replies may still be sent.
    case holdReplies
    /// Release the held replies.
    case releaseReplies
    /// Reset the link to the peer, because its stream can no longer be trusted.
    case reset(NodeID, reason: String)
    /// The part is complete. Store it with the local state, then call `partStored`.
    case partComplete(SnapshotPart)
    /// On the initiator: the snapshot has ended with this manifest. Comes before `ended`.
    case finished(SnapshotManifest)
    /// The snapshot has ended for this node. After `aborted` or `unknown` its files are useless, and an unfinished write may
    /// stop.
    case ended(SnapshotID, SnapshotOutcome)
    /// A message for the node's log output.
    case log(String)
}

/// Whether a received frame may be processed.
package enum FrameVerdict: Equatable, Sendable {
    case deliver
    /// The frame must not be delivered: the channel lost a marker or has not sent its opening. The effects reset the link.
    case refuse
}
