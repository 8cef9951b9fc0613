import Base
import Testing

@testable import DistributedSnapshot
@testable import TestSupport

/// The bytes that other releases send and store. A round trip alone would not notice a change of both the encoder and the decoder.
@Suite struct SnapshotLayoutTests {
    private let node: NodeIncarnation = NodeIncarnation(NodeID(1), Incarnation(4))
    private let nodeBytes: Wire = Wire().u32(1).u64(4)
    private let frames: Wire = Wire().u32(2).raw("ab")

    /// A list begins with its count, in two bytes.
    private func list(_ elements: Wire...) -> Wire { elements.reduce(Wire().byte(UInt8(elements.count), 0)) { $0.raw($1) } }

    private var summary: (value: PartSummary, bytes: Wire) {
        let checksum: UInt32 = frames.bytes.withView { CRC32C.checksum($0) }
        let channel: IncomingChannel = IncomingChannel(
            from: node, number: 3, delivered: 9, inFlight: 1, inFlightBytes: 2, checksum: checksum, isEndedByMarker: true)
        let value: PartSummary = PartSummary(
            stateDigest: 5, stateBytes: 6, isStrict: true, sources: [IncomingSource(from: NodeID(2), end: .opening)],
            incoming: [channel], outgoing: [OutgoingChannel(to: NodeID(2), number: 7, sent: 8)])
        let incoming: Wire = list(nodeBytes.u64(3, 9, 1, 2).u32(checksum).byte(1, 0))
        let outgoing: Wire = list(Wire().u32(2).u64(7, 8))
        return (value, Wire().u64(5, 6).byte(1).raw(list(Wire().u32(2).byte(2))).raw(incoming).raw(outgoing))
    }

    @Test func messages() {
        let id: SnapshotID = SnapshotID(77)
        let marker: SnapshotMarker = SnapshotMarker(
            id: id, initiator: NodeID(1), isStrict: true, isEnded: false, timeLimit: Nanoseconds(5), channelBytesMax: 9,
            members: [.init(nodeIncarnation: node, isParticipant: true)])
        let markerBytes: Wire = Wire().u64(77).byte(0).u32(1).byte(1).u64(5, 9).raw(list(nodeBytes.byte(1)))
        let opening: SnapshotOpening = SnapshotOpening(
            channel: 2, colour: id, floor: SnapshotID(3), open: [marker], ended: [SnapshotID(6)], incarnations: [node])
        let lists: Wire = list(markerBytes).raw(list(Wire().u64(6))).raw(list(nodeBytes))
        let report: Wire = Wire().byte(1, 4).u64(77).raw(nodeBytes)
        let rows: [(SnapshotMessage, Wire)] = [
            (.opening(opening), Wire().byte(1, 1).u64(2, 77, 3).raw(lists)),
            (.marker(marker, previous: SnapshotID(8)), Wire().byte(1, 2).raw(markerBytes).u64(8)),
            (.marker(.ended(id), previous: .none), Wire().byte(1, 2).u64(77).byte(1).u64(0)),
            (.incarnations([node]), Wire().byte(1, 3).raw(list(nodeBytes))),
            (.report(.init(id: id, nodeIncarnation: node, body: .part(summary.value))), report.byte(0).raw(summary.bytes)),
            (.report(.init(id: id, nodeIncarnation: node, body: .missing(.recordFailed))), report.byte(6)),
            (.end(id, .partial), Wire().byte(1, 5).u64(77).byte(2)),
            (.floor(id), Wire().byte(1, 6).u64(77)),
        ]
        for (message, wire) in rows {
            expectEqual(message.encoded(), wire.bytes)
            expectEqual(wire.bytes.withView(SnapshotMessage.decode), Optional(message))
        }
    }

    @Test func codesOfOutcomesReasonsAndChannelEnds() {
        let outcomes: [SnapshotOutcome] = [.complete, .partial, .aborted, .unknown]
        let ends: [ChannelEnd] = [.marker, .opening, .restarted, .timeLimit, .unknown]
        let reasons: [MissingReason] = [
            .noAnswer, .restarted, .neverSeen, .tooManyRecordings, .newerIncarnationSeen, .recordFailed, .unreachable,
        ]
        for codes in [outcomes.map(\.rawValue), ends.map(\.rawValue), reasons.map(\.rawValue)] {
            expectEqual(codes.map { Int($0) }, Array(1...codes.count))
        }
    }

    @Test func partsOfVersions1And2() {
        let head: Wire = Wire().u64(77).raw(nodeBytes).raw(summary.bytes)
        var part: SnapshotPart = SnapshotPart(
            id: SnapshotID(77), nodeIncarnation: node, summary: summary.value, endedAfter: nil, contents: [frames.bytes])
        expectEqual(
            Wire().raw("CRLP").u32(1).raw(head).u64(6).raw(frames).bytes.withView(SnapshotPart.init(decoding:)), Optional(part))
        part.endedAfter = [Nanoseconds(250)]
        let second: Wire = Wire().raw("CRLP").u32(2).raw(head).u64(250)
        expectEqual(encodedBytes(part.encodeHead), second.bytes)
        expectEqual(second.u64(6).raw(frames).bytes.withView(SnapshotPart.init(decoding:)), Optional(part))
        expectEqual(second.u64(6).raw(frames.dropLast().raw("x")).bytes.withView(SnapshotPart.init(decoding:)), nil)
    }

    @Test(arguments: [1, 2, 64]) func manifestsOfVersions1And2(shards: Int) throws {
        let version: Wire = shards == 1 ? Wire().u32(1) : Wire().u32(2).byte(UInt8(shards))
        let head: Wire = Wire().raw("CRLM").raw(version).u64(77).u32(1).byte(2, 1)
        let channel: Wire = nodeBytes.u32(2).u64(3, 9, 1, 7)
        let nodes: Wire = list(nodeBytes.raw(summary.bytes)).raw(list(Wire().u32(3).byte(7)))
        let channels: Wire = list(channel.byte(1).u64(5).byte(0), channel.byte(0).u64(0).byte(1))
        let stored: Wire = head.raw(nodes).raw(channels).raw(list(Wire().u32(3).raw("why")))
        let manifest: SnapshotManifest = try #require(stored.bytes.withView(SnapshotManifest.init(decoding:)))
        expectEqual(encodedBytes(manifest.encode), stored.bytes)
        expectEqual(
            "\(manifest.id) \(manifest.initiator) \(manifest.shardCount) \(manifest.outcome) \(manifest.isStrict)",
            "77 1 \(shards) partial true")
        expectEqual(manifest.parts, [.init(nodeIncarnation: node, summary: summary.value)])
        expectEqual(manifest.missing, [.init(node: NodeID(3), reason: .unreachable)])
        expectEqual(manifest.contradictions, ["why"])
        let expected: [SnapshotManifest.Channel] = [5, nil].map { (lost: UInt64?) in
            .init(
                from: node, to: NodeID(2), number: 3, delivered: 9, inFlight: 1, inFlightBytes: 7, lost: lost,
                isExact: lost == nil)
        }
        expectEqual(manifest.channels, expected)
    }
}
