import Base

/// Why the recording of an incoming channel ended. The raw values are part of the wire format.
package enum ChannelEnd: UInt8, Sendable {
    /// The snapshot's marker came on the channel.
    case marker = 1
    /// The channel was reset, and the next channel's opening showed that the sender had recorded its state. Frames sent but not
    /// received are lost.
    case opening = 2
    /// The sender restarted and its old channels are closed, so no more frames can arrive.
    case restarted = 3
    /// No marker came in time. The content is not exact.
    case timeLimit = 4
    /// The sender no longer knows whether it recorded. The content is not exact.
    case unknown = 5

    /// Whether the recording holds every frame that was in flight.
    package var isExact: Bool { self == .marker || self == .opening || self == .restarted }
}

/// An incoming channel of one part, without its content.
package struct IncomingChannel: Equatable, Sendable {
    package var from: NodeIncarnation
    /// The channel's number in the sender's incarnation.
    package var number: UInt64
    /// Frames delivered before this node recorded its state.
    package var delivered: UInt64
    /// The number and total size of the frames that were in flight in the cut. They are counted even if the content is truncated.
    package var inFlight: UInt64 = 0
    package var inFlightBytes: UInt64 = 0
    /// The checksum of the content.
    package var checksum: UInt32 = 0
    /// The marker arrived on this channel, and not on a later one from the same sender.
    package var isEndedByMarker = false
    /// A limit was exceeded and the content dropped.
    package var isTruncated = false
}

/// An outgoing channel of one part.
package struct OutgoingChannel: Equatable, Sendable {
    package var to: NodeID
    package var number: UInt64
    /// Frames sent before this node recorded its state.
    package var sent: UInt64
}

/// How the recording of the channels from one participant ended.
package struct IncomingSource: Equatable, Sendable {
    package var from: NodeID
    package var end: ChannelEnd
}

/// The summary of a part, which a participant reports to the initiator.
package struct PartSummary: Equatable, Sendable {
    /// The digest of the local state, as computed by the caller.
    package var stateDigest: UInt64
    package var stateBytes: UInt64
    /// Replies were held from when the state was recorded until the last marker arrived.
    package var isStrict: Bool
    package var sources: [IncomingSource] = []
    package var incoming: [IncomingChannel] = []
    package var outgoing: [OutgoingChannel] = []

    /// A summary of constant size, for a snapshot with too many channels to list. It keeps the first inexact source. One channel,
    /// number 0 from `owner` itself, has the totals of the incoming ones, and the checksum of the whole summary.
    package func abridged(for owner: NodeIncarnation) -> PartSummary {
        let buffer: ByteBuffer = ByteBuffer()
        encode(into: buffer)
        var total: IncomingChannel = IncomingChannel(from: owner, number: 0, delivered: 0)
        total.checksum = CRC32C.checksum(buffer.view)
        for channel in incoming {
            total.delivered &+= channel.delivered
            total.inFlight &+= channel.inFlight
            total.inFlightBytes &+= channel.inFlightBytes
            if channel.isTruncated { total.isTruncated = true }
        }
        return PartSummary(
            stateDigest: stateDigest, stateBytes: stateBytes, isStrict: isStrict,
            sources: sources.first { !$0.end.isExact }.map { [$0] } ?? [], incoming: [total])
    }
}

/// Why a participant has no part. The raw values are part of the wire format.
package enum MissingReason: UInt8, Sendable, CustomStringConvertible {
    /// No answer within the time limit.
    case noAnswer = 1
    /// The incarnation that the initiator named has ended.
    case restarted = 2
    /// The initiator has not seen the node since its own start.
    case neverSeen = 3
    /// The node has reached its limit of concurrent recordings.
    case tooManyRecordings = 4
    /// The node has seen a newer incarnation of a member than the initiator knew. Its state may depend on something that this
    /// member forgot.
    case newerIncarnationSeen = 5
    /// The state could not be recorded or written.
    case recordFailed = 6
    /// The initiator had no link to the node, and did not ask it. Only in a sharded cluster.
    case unreachable = 7

    package var description: String {
        switch self {
        case .noAnswer: "no answer within the time limit"
        case .restarted: "restarted in the middle"
        case .neverSeen: "never heard of"
        case .tooManyRecordings: "records as many snapshots as it may"
        case .newerIncarnationSeen: "had met a newer run of a node than the initiator knew"
        case .recordFailed: "could not record its state"
        case .unreachable: "not connected to the node that started the snapshot"
        }
    }
}

/// One participant's answer to the initiator.
package struct SnapshotReport: Equatable, Sendable {
    package var id: SnapshotID
    package var nodeIncarnation: NodeIncarnation
    package var body: Body

    package enum Body: Equatable, Sendable {
        case part(PartSummary)
        case missing(MissingReason)
    }
}

/// One node's part of the cut, complete with the content of its channels.
package struct SnapshotPart: Equatable, Sendable {
    package var id: SnapshotID
    package var nodeIncarnation: NodeIncarnation
    package var summary: PartSummary
    /// For each of `summary.sources`, how long after recording the state its channels ended, by this node's clock. Used only for
    /// display. Nil in a version 1 file.
    package var endedAfter: [Nanoseconds]?
    /// For each of `summary.incoming`, the channel's frames, oldest first, each preceded by its length (4 bytes, little-endian).
    /// Empty if truncated.
    package var contents: [[UInt8]]

    /// Splits one element of `contents` into its frames.
    package static func frames(of content: [UInt8]) -> [[UInt8]] {
        var frames: [[UInt8]] = []
        content.withView { view in
            var reader = ByteReader(view)
            while let length = reader.integer(UInt32.self), let bytes = reader.bytes(Int(length)) { frames.append(bytes.array) }
        }
        return frames
    }
}
