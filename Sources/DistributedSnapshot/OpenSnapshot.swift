import Base

/// One node's state for a snapshot in progress.
struct OpenSnapshot: Sendable {
    let marker: SnapshotMarker
    var id: SnapshotID { marker.id }
    /// When this node first learned of the snapshot, and recorded its state if it takes part.
    let since: Instant
    /// The smaller of the marker's time limit and this node's.
    let timeLimit: Nanoseconds
    /// This node's part. Nil if it only forwards the markers.
    var part: LocalPart?
    /// The report to the initiator. It is kept until the snapshot ends, and is resent on a new channel.
    var report: SnapshotReport?
    /// Set only on the initiator.
    var collection: Collection?
    /// When each unfinished part last made progress.
    var progress: [(node: NodeID, at: Instant)] = []

    /// The reports that the initiator has collected.
    struct Collection: Sendable {
        let allowsPartial: Bool
        let waitsForProgress: Bool
        let shards: [[NodeID]]
        /// Ascending by participant. The report is nil until it arrives.
        var answers: [(nodeIncarnation: NodeIncarnation, report: SnapshotReport?)]

        init(_ request: SnapshotRequest, _ marker: SnapshotMarker) {
            (allowsPartial, shards) = (request.allowsPartial, request.shards)
            waitsForProgress = request.waitsForProgress
            answers = (request.participants + request.unreachable).ordered().map { node in
                let wanted: NodeIncarnation = marker.member(node)?.nodeIncarnation ?? NodeIncarnation(node, Incarnation(0))
                let reason: MissingReason? =
                    request.unreachable.contains(node) ? .unreachable : wanted.incarnation.rawValue == 0 ? .neverSeen : nil
                return (wanted, reason.map { SnapshotReport(id: marker.id, nodeIncarnation: wanted, body: .missing($0)) })
            }
        }
    }

    /// When participants stop waiting for markers, so that their reports arrive before the initiator's deadline.
    var channelsDeadline: Instant { since + Nanoseconds(timeLimit.rawValue / 4 * 3) }
    private var progressedAt: Instant { progress.reduce(since) { max($0, $1.at) } }
    /// The initiator's deadline.
    var deadline: Instant { progressedAt + timeLimit }
    /// When a node stops waiting to hear the outcome.
    var forgottenAt: Instant { progressedAt + Nanoseconds(timeLimit.rawValue * 2) }
}

/// This node's part of a snapshot, while it is being built.
struct LocalPart: Sendable {
    /// One source for each other participant, ascending by node id.
    var sources: [Source] = []
    var outgoing: [OutgoingChannel] = []
    /// Replies to clients are being held for this part.
    var isHolding = false
    /// The reply hold has not been cut short.
    var keptHold: Bool
    /// The digest and size of the local state, once it is written.
    var written: (digest: UInt64, bytes: UInt64)?
    /// The part's summary, once the part has been handed to the caller.
    var completed: PartSummary?

    /// The channels from one participant. There is usually one, and more if the link was reset meanwhile.
    struct Source: Sendable {
        let nodeIncarnation: NodeIncarnation
        var channels: [IncomingChannel] = []
        /// The recorded frames of each of `channels`.
        var contents: [[UInt8]] = []
        /// Nil while the channel is being recorded and its marker has not arrived.
        var end: ChannelEnd?
        var endedAt: Instant?

        /// Adds a channel that is recorded from now on.
        mutating func begin(_ channel: IncomingChannel) {
            channels.append(channel)
            contents.append([])
        }

        /// Adds a frame to the channel that is being recorded. If that exceeds a limit, it drops the whole content for good and
        /// returns true, because a partial content could be mistaken for a complete one.
        mutating func append(_ frame: ByteView, limit: UInt64, total: inout UInt64, totalLimit: UInt64) -> Bool {
            check(!channels.isEmpty && end == nil, "a frame belongs to a channel that is recorded")
            let last = channels.count - 1
            channels[last].inFlight += 1
            channels[last].inFlightBytes += UInt64(frame.count)
            if channels[last].isTruncated { return false }
            let size = UInt64(frame.count) + 4
            if UInt64(contents[last].count) + size > limit || total + size > totalLimit {
                channels[last].isTruncated = true
                total -= UInt64(contents[last].count)
                contents[last] = []
                channels[last].checksum = 0
                return true
            }
            withUnsafeBytes(of: UInt32(frame.count).littleEndian) { length in
                contents[last].append(contentsOf: length)
                channels[last].checksum = CRC32C.checksum(ByteView(length), continuing: channels[last].checksum)
            }
            contents[last].append(contentsOf: frame.rawBuffer)
            // Checksum incrementally: a content can have many megabytes, too many to process in one step at the end.
            channels[last].checksum = CRC32C.checksum(frame, continuing: channels[last].checksum)
            total += size
            return false
        }
    }

    /// Whether every marker has arrived or is no longer expected.
    var hasAllChannels: Bool { sources.allSatisfy { $0.end != nil } }
    var recordedBytes: UInt64 { sources.reduce(0) { $1.contents.reduce($0) { $0 + UInt64($1.count) } } }
}
