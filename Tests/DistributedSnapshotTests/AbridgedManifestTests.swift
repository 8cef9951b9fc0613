import Base
import Testing

@testable import DistributedSnapshot
@testable import TestSupport

/// Snapshots of more than 256 nodes, up to the largest cluster: 250 shards of 15 members.
@Suite struct AbridgedManifestTests {
    private static let largest: [NodeID] = (0..<3750).map { (index: UInt32) in NodeID(index / 15 * 10_000 + index % 15 + 1) }
    private let now: Now = Now(instant: Instant(nanoseconds: 1), wall: WallTime(microseconds: 1_000_000))

    private func owner(_ node: NodeID) -> NodeIncarnation { NodeIncarnation(node, Incarnation(1)) }

    /// Each channel has delivered three frames, and has two in flight.
    private func summary(of node: NodeID, among nodes: [NodeID]) -> PartSummary {
        var summary: PartSummary = PartSummary(stateDigest: 1, stateBytes: 2, isStrict: true)
        for other in nodes where other != node {
            summary.sources.append(IncomingSource(from: other, end: .marker))
            summary.incoming.append(
                IncomingChannel(
                    from: owner(other), number: 1, delivered: 3, inFlight: 2, inFlightBytes: 20, isEndedByMarker: true))
            summary.outgoing.append(OutgoingChannel(to: other, number: 1, sent: 5))
        }
        return summary
    }

    private func marker(_ nodes: [NodeID]) -> SnapshotMarker {
        SnapshotMarker(
            id: SnapshotID(7), initiator: nodes[0], isStrict: true, isEnded: false, timeLimit: .milliseconds(1000),
            channelBytesMax: .max, members: nodes.map { .init(nodeIncarnation: owner($0), isParticipant: true) })
    }

    private func report(_ node: NodeID, _ body: SnapshotReport.Body) -> SnapshotReport {
        SnapshotReport(id: SnapshotID(7), nodeIncarnation: owner(node), body: body)
    }

    private func messages(_ effects: [SnapshotEffect], to peer: NodeID) -> [SnapshotMessage] {
        effects.compactMap { effect in
            guard case .send(peer, let payload) = effect else { return nil }
            return payload.withView { SnapshotMessage.decode($0) }
        }
    }

    @Test func theManifestOfTheLargestClusterGrowsOnlyWithItsNodes() {
        let nodes: [NodeID] = Self.largest
        let abridged: PartSummary = summary(of: nodes[0], among: nodes).abridged(for: owner(nodes[0]))
        let shards: [[NodeID]] = (0..<250).map { Array(nodes[15 * $0..<15 * $0 + 15]) }
        let manifest: SnapshotManifest = SnapshotManifest(
            marker: marker(nodes), reports: nodes.map { report($0, .part(abridged)) }, allowsPartial: false, shards: shards)
        #expect(manifest.outcome == .complete && manifest.isStrict && manifest.isAbridged && manifest.channels.isEmpty)
        expectEqual(manifest.parts[0].summary.incoming.map(\.inFlight), [2 * 3749])
        var bytes: [UInt8] = encodedBytes(manifest.encode)
        expectEqual(Array(bytes[4..<9]), [4, 0, 0, 0, 250])
        let isReadBack: Bool = bytes.withView { SnapshotManifest(decoding: $0) } == manifest
        #expect(isReadBack && bytes.count < 100 * nodes.count)
        bytes[4] = 3
        let isRejected: Bool = bytes.withView { SnapshotManifest(decoding: $0) } == nil
        #expect(isRejected)
    }

    @Test func aNodeOfTheLargestClusterStoresAllItsChannelsAndReportsTheirTotals() throws {
        let nodes: [NodeID] = Self.largest
        var node: SnapshotParticipant = SnapshotParticipant(
            options: SnapshotOptions(node: nodes[1], incarnation: Incarnation(1)), now: now.instant)
        node.channelOpened(nodes[0], incarnation: Incarnation(1), now: now.instant)
        let opening: SnapshotOpening = SnapshotOpening(
            channel: 1, colour: .none, floor: .none, open: [marker(nodes)], ended: [], incarnations: nodes.map(owner))
        let payload: [UInt8] = SnapshotMessage.opening(opening).encoded()
        #expect(payload.count < 26 * nodes.count)
        payload.withView { node.messageArrived(from: nodes[0], payload: $0, now: now.instant) }
        let late: Instant = now.instant + .milliseconds(750)
        node.recordWritten(SnapshotID(7), digest: 1, bytes: 2, now: late)
        var completed: SnapshotPart?
        for case .partComplete(let part) in node.takeEffects() { completed = part }
        let part: SnapshotPart = try #require(completed)
        expectEqual(part.summary.sources.count, 3749)
        let file: [UInt8] = encodedBytes(part.encodeHead) + [UInt8](repeating: 0, count: 8 * part.contents.count)
        let isReadBack: Bool = file.withView { SnapshotPart(decoding: $0) } == part
        #expect(isReadBack)
        node.partStored(SnapshotID(7), now: late)
        let abridged: PartSummary = part.summary.abridged(for: owner(nodes[1]))
        expectEqual(messages(node.takeEffects(), to: nodes[0]), [.report(report(nodes[1], .part(abridged)))])
        expectEqual(abridged.sources, [IncomingSource(from: nodes[2], end: .timeLimit)])
    }

    /// With unreachable nodes, the participants may be too few to abridge their reports themselves.
    @Test(arguments: [256, 257]) func anAbridgedManifestKeepsTheOutcomeAndIdentifiesEachPart(asked: Int) {
        let nodes: [NodeID] = Array(Self.largest.prefix(257))
        let marker: SnapshotMarker = marker(Array(nodes.prefix(asked)))
        let whole: PartSummary = summary(of: nodes[0], among: Array(nodes.prefix(4)))
        let edits: [(inout PartSummary) -> Void] = [
            { _ in }, { $0.sources[1].end = .timeLimit }, { $0.incoming[1].isTruncated = true }, { $0.outgoing[1].sent = 6 },
        ]
        var listed: [PartSummary] = []
        for (number, edit) in edits.enumerated() {
            var summary: PartSummary = whole
            edit(&summary)
            let reports: [SnapshotReport] = nodes.enumerated().map { index, node in
                if index >= asked { return report(node, .missing(.unreachable)) }
                return report(node, .part(marker.hasAbridgedReports ? summary.abridged(for: owner(node)) : summary))
            }
            let manifest: SnapshotManifest = SnapshotManifest(marker: marker, reports: reports, allowsPartial: true)
            expectEqual(manifest.outcome, asked == 257 && (number == 0 || number == 3) ? .complete : .partial)
            let part: SnapshotPart = SnapshotPart(id: marker.id, nodeIncarnation: owner(nodes[0]), summary: summary, contents: [])
            expectEqual(manifest.parts[0].summary, manifest.expectedSummary(of: part))
            #expect(manifest.isAbridged && !listed.contains(manifest.parts[0].summary))
            listed.append(manifest.parts[0].summary)
        }
    }

    @Test(arguments: [false, true]) func theAuditFindsWhatTheInitiatorWouldInAnyOrder(isReversed: Bool) {
        let nodes: [NodeID] = Array(Self.largest.prefix(4))
        var summaries: [PartSummary] = nodes.map { summary(of: $0, among: nodes) }
        summaries[0].outgoing[2].sent = 2
        summaries[2].outgoing[0].sent = 6
        summaries[1].outgoing.removeLast()
        let reports: [SnapshotReport] = zip(nodes, summaries).map { report($0, .part($1)) }
        let expected: [String] = SnapshotManifest(marker: marker(nodes), reports: reports, allowsPartial: true).contradictions
        var audit: ChannelAudit = ChannelAudit()
        for index in isReversed ? [3, 2, 1, 0] : [0, 1, 2, 3] { audit.add(owner(nodes[index]), summaries[index]) }
        expectEqual(audit.contradictions.sorted(), expected.sorted())
        expectEqual([expected.count, audit.channelCount], [3, 12])
    }
}
