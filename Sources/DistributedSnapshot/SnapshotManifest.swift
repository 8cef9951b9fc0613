import Base

/// The initiator's summary of a snapshot: which nodes are in the cut, what each channel held, and whether the counts agree.
///
/// The counts verify that each cut is consistent. No channel may have received more frames than were sent. If the marker arrived
/// on the channel itself, the frames sent must equal those delivered plus those in flight.
package struct SnapshotManifest: Equatable, Sendable {
    package var id: SnapshotID
    package var initiator: NodeID
    /// Above 1, the nodes' ids name their shards.
    package var shardCount: Int = 1
    package var outcome: SnapshotOutcome
    /// The cut is a point in real time: this was requested, the cut is complete, and every node held its replies long enough.
    /// A sharded cut needs only a majority of each shard, because its nodes also hold back commits.
    package var isStrict: Bool
    /// The snapshot has too many nodes to list their channels. The summaries are abridged, `channels` is empty, and the counts are
    /// compared only when the parts are verified (`ChannelAudit`).
    package var isAbridged: Bool = false
    /// Every participant's part, by node.
    package var parts: [Part]
    package var missing: [Missing]
    /// The channels between nodes that both have a part.
    package var channels: [Channel]
    /// Counts that contradict each other. Any entry means a bug in this module or a corrupt report.
    package var contradictions: [String]

    package struct Part: Equatable, Sendable {
        package var nodeIncarnation: NodeIncarnation
        package var summary: PartSummary
    }

    package struct Missing: Equatable, Sendable {
        package var node: NodeID
        package var reason: MissingReason
    }

    /// The state of one channel in the cut.
    package struct Channel: Equatable, Sendable {
        package var from: NodeIncarnation
        package var to: NodeID
        package var number: UInt64
        /// Frames delivered before the receiver recorded its state.
        package var delivered: UInt64
        /// In flight, and recorded by the receiver.
        package var inFlight: UInt64
        package var inFlightBytes: UInt64
        /// Frames sent before the sender recorded its state and never received, because the channel was reset. Nil if unknown,
        /// because the sender's part is from a later incarnation or no longer lists the channel.
        package var lost: UInt64?
        /// Whether `inFlight` counts all frames in flight, and their content was kept.
        package var isExact: Bool
    }

    /// Builds the manifest of a cut.
    ///
    /// - Parameters:
    ///   - marker: the snapshot's marker.
    ///   - reports: one per participant, ascending by node.
    init(marker: SnapshotMarker, reports: [SnapshotReport], allowsPartial: Bool, shards: [[NodeID]] = []) {
        id = marker.id
        shardCount = max(1, shards.count)
        initiator = marker.initiator
        isAbridged = reports.count > SnapshotOptions.unabridgedParticipantsMax
        parts = []
        missing = []
        channels = []
        contradictions = []
        for report in reports {
            check(report.id == marker.id, "a report belongs to its snapshot")
            switch report.body {
            case .part(let summary): parts.append(Part(nodeIncarnation: report.nodeIncarnation, summary: summary))
            case .missing(let reason): missing.append(Missing(node: report.nodeIncarnation.node, reason: reason))
            }
        }
        let isExact: Bool = parts.allSatisfy { part in
            part.summary.sources.allSatisfy(\.end.isExact) && !part.summary.incoming.contains(where: \.isTruncated)
        }
        if !isAbridged {
            (channels, contradictions) = SnapshotManifest.channels(between: parts)
        } else if !marker.hasAbridgedReports {
            // The unreachable nodes, which the marker doesn't name, make it that large.
            parts = parts.map { Part(nodeIncarnation: $0.nodeIncarnation, summary: $0.summary.abridged(for: $0.nodeIncarnation)) }
        }
        isStrict = marker.isStrict && parts.allSatisfy(\.summary.isStrict)
        if !contradictions.isEmpty || parts.isEmpty {
            outcome = .aborted
        } else if missing.isEmpty && isExact {
            outcome = .complete
        } else {
            outcome = allowsPartial ? .partial : .aborted
        }
        let recorded: [NodeID] = parts.map(\.nodeIncarnation.node)
        let holdsAllCommits: Bool = !shards.isEmpty && shards.allSatisfy { SnapshotManifest.isMajority(recorded, of: $0) }
        if outcome == .aborted || outcome == .partial && !holdsAllCommits { isStrict = false }
    }

    /// Whether more than half of a shard's members are among `nodes`. It counts learners, because a node does not know who votes in
    /// other shards. A restore reads that from the parts, and requires a quorum of the voters.
    package static func isMajority(_ nodes: [NodeID], of members: [NodeID]) -> Bool {
        2 * members.count(where: nodes.contains) > members.count
    }

    /// The summary that this manifest must have for a part.
    package func expectedSummary(of part: SnapshotPart) -> PartSummary {
        isAbridged ? part.summary.abridged(for: part.nodeIncarnation) : part.summary
    }

    private static func channels(between parts: [Part]) -> (channels: [Channel], contradictions: [String]) {
        var channels: [Channel] = []
        var contradictions: [String] = []
        // By sender and receiver. Searching the lists would take a time that is cubic in the nodes.
        var senders: [NodeID: (nodeIncarnation: NodeIncarnation, outgoing: [NodeID: [OutgoingChannel]])] = [:]
        for part in parts {
            senders[part.nodeIncarnation.node] = (part.nodeIncarnation, Dictionary(grouping: part.summary.outgoing, by: \.to))
        }
        for part in parts {
            for received in ReceivedChannel.all(of: part.nodeIncarnation.node, part.summary) {
                guard let sender = senders[received.incoming.from.node] else { continue }
                let (channel, contradiction) = received.compare(
                    with: sender.outgoing[received.to] ?? [], of: sender.nodeIncarnation)
                if let channel { channels.append(channel) }
                if let contradiction { contradictions.append(contradiction) }
            }
        }
        return (channels, contradictions)
    }
}
