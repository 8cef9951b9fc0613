import Base
import Testing

@testable import DistributedSnapshot
@testable import TestSupport

/// How the initiator judges a cut from the reported counts, and the stored form of its verdict.
@Suite struct ManifestTests {
    /// The channel from node 2 to node 1, as both report it.
    private struct Cut {
        var channel = IncomingChannel(
            from: NodeIncarnation(NodeID(2), Incarnation(1)), number: 2, delivered: 3, inFlight: 2, inFlightBytes: 20,
            isEndedByMarker: true)
        var end: ChannelEnd = .marker
        var sent: UInt64 = 5
        var hasSender: Bool = true
        var keptHold: Bool = true
        var allowsPartial: Bool = true

        var manifest: SnapshotManifest {
            let receiver = PartSummary(
                stateDigest: 1, stateBytes: 2, isStrict: keptHold,
                sources: [.init(from: NodeID(3), end: .marker), .init(from: NodeID(2), end: end)],
                incoming: [channel])
            let sender = PartSummary(
                stateDigest: 3, stateBytes: 4, isStrict: true,
                outgoing: [
                    .init(to: NodeID(3), number: 2, sent: 99), .init(to: NodeID(1), number: 2, sent: sent),
                    .init(to: NodeID(3), number: 9, sent: 0),
                ])
            let bodies: [SnapshotReport.Body] = [.part(receiver), hasSender ? .part(sender) : .missing(.noAnswer)]
            let reports: [SnapshotReport] = zip([UInt32(1), 2], bodies).map {
                SnapshotReport(id: MessageTests.marker.id, nodeIncarnation: NodeIncarnation(NodeID($0), Incarnation(1)), body: $1)
            }
            return SnapshotManifest(marker: MessageTests.marker, reports: reports, allowsPartial: allowsPartial)
        }
    }

    private let rows: [(edit: (inout Cut) -> Void, verdict: String)] = [
        ({ _ in }, "complete, strict, lost 0"),
        ({ $0.keptHold = false }, "complete, lost 0"),
        ({ ($0.channel.delivered, $0.channel.inFlight) = (5, 0) }, "complete, strict, lost 0"),
        ({ ($0.channel.isEndedByMarker, $0.end, $0.sent) = (false, .opening, 7) }, "complete, strict, lost 2"),
        ({ ($0.channel.isEndedByMarker, $0.channel.number) = (false, 1) }, "complete, strict, lost unknown"),
        (
            {
                ($0.channel.isEndedByMarker, $0.channel.number, $0.channel.from.incarnation, $0.end) = (
                    false, 3, Incarnation(7), .restarted
                )
            }, "complete, strict, lost unknown"
        ),
        ({ ($0.channel.number, $0.channel.delivered, $0.channel.inFlight) = (3, 0, 0) }, "complete, strict"),
        ({ $0.channel.isTruncated = true }, "partial, inexact, lost 0"),
        ({ ($0.end, $0.sent) = (.timeLimit, 4) }, "partial, inexact, lost unknown"),
        ({ ($0.end, $0.allowsPartial) = (.unknown, false) }, "aborted, inexact, lost 0"),
        ({ $0.hasSender = false }, "partial"),
        ({ $0.sent = 6 }, "aborted, lost 1, 2: frames are missing before its marker: 6 sent, 3 delivered, 2 in flight"),
        ({ $0.sent = 4 }, "aborted, lost unknown, 2: more received and in flight than sent: 4 sent, 3 delivered, 2 in flight"),
        (
            { ($0.sent, $0.channel.isTruncated) = (4, true) },
            "aborted, inexact, lost unknown, 2: more received and in flight than sent: 4 sent, 3 delivered, 2 in flight"
        ),
        (
            { ($0.sent, $0.end) = (2, .timeLimit) },
            "aborted, inexact, lost unknown, 2: more received than sent: 2 sent, 3 delivered, 2 in flight"
        ),
        (
            { $0.channel.inFlight = .max },
            "aborted, lost unknown, 2: more received and in flight than sent: 5 sent, 3 delivered, \(UInt64.max) in flight"
        ),
        ({ $0.channel.number = 1 }, "aborted, lost unknown, 1: it had a marker and the sender does not list it"),
        (
            { ($0.channel.number, $0.channel.delivered, $0.channel.inFlight) = (3, 1, 0) },
            "aborted, 3: opened after its sender's record, and 1 frames are delivered, 0 in flight"
        ),
        (
            { ($0.channel.number, $0.channel.delivered, $0.channel.inFlight) = (3, 0, 1) },
            "aborted, 3: opened after its sender's record, and 0 frames are delivered, 1 in flight"
        ),
    ]

    private func manifest(_ edit: (inout Cut) -> Void) -> SnapshotManifest {
        var cut: Cut = Cut()
        edit(&cut)
        return cut.manifest
    }

    private func encoded(_ manifest: SnapshotManifest) -> [UInt8] {
        let buffer: ByteBuffer = ByteBuffer()
        manifest.encode(into: buffer)
        return buffer.view.array
    }

    private func decode(_ bytes: [UInt8]) -> SnapshotManifest? { bytes.withView { SnapshotManifest(decoding: $0) } }

    @Test func countsDecideTheOutcome() {
        for (edit, verdict) in rows {
            let manifest: SnapshotManifest = manifest(edit)
            var words: [String] = ["\(manifest.outcome)"] + (manifest.isStrict ? ["strict"] : [])
            for channel in manifest.channels {
                words += (channel.isExact ? [] : ["inexact"]) + ["lost \(channel.lost.map { "\($0)" } ?? "unknown")"]
            }
            words += manifest.contradictions.map { String($0.dropFirst("channel 2 -> 1, number ".count)) }
            expectEqual(words.joined(separator: ", "), verdict)
            expectEqual(decode(encoded(manifest)), manifest)
        }
    }

    @Test func aStoredManifestIsCanonical() {
        var full: SnapshotManifest = manifest { $0.sent = 4 }
        (full.missing, full.contradictions) = ([.init(node: NodeID(4), reason: .neverSeen)], ["a"])
        let bytes: [UInt8] = encoded(full)
        #expect(bytes.starts(with: Array("CRLM".utf8) + [1, 0, 0, 0]) && decode(bytes + [0]) == nil)
        for index in bytes.indices {
            #expect(decode(Array(bytes[..<index])) == nil)
            var changed: [UInt8] = bytes
            changed[index] ^= index == 4 ? 4 : 2
            expectEqual(decode(changed).map(encoded) ?? changed, changed, "byte \(index)")
            expectEqual(changed.withView { SnapshotManifest.unknownVersion(of: $0) } != nil, (4..<8).contains(index))
        }
    }

    @Test func onlyAShardedManifestHasVersion2() {
        var sharded: SnapshotManifest = manifest { _ in }
        sharded.shardCount = 3
        var bytes: [UInt8] = encoded(sharded)
        #expect(bytes.starts(with: Array("CRLM".utf8) + [2, 0, 0, 0, 3]) && decode(bytes) == sharded)
        for count: UInt8 in [0, 1, 65, 251] {
            bytes[8] = count
            #expect(decode(bytes) == nil)
        }
    }

    @Test func listsAndIDsHaveBounds() {
        func isValid(_ message: SnapshotMessage) -> Bool { message.encoded().withView { SnapshotMessage.decode($0) } == message }
        func nodes(_ ids: some Sequence<UInt32>) -> [NodeIncarnation] { ids.map { NodeIncarnation(NodeID($0), Incarnation(1)) } }
        func opening(_ edit: (inout SnapshotOpening) -> Void) -> SnapshotMessage {
            var opening = SnapshotOpening(channel: 1, colour: .none, floor: .none, open: [], ended: [], incarnations: [])
            edit(&opening)
            return .opening(opening)
        }
        func marker(_ edit: (inout SnapshotMarker) -> Void) -> SnapshotMessage {
            var marker: SnapshotMarker = MessageTests.marker
            edit(&marker)
            return .marker(marker, previous: .none)
        }
        func report(_ edit: (inout PartSummary) -> Void) -> SnapshotMessage {
            var summary: PartSummary = MessageTests.summary
            edit(&summary)
            return .report(SnapshotReport(id: SnapshotID(1), nodeIncarnation: nodes([1])[0], body: .part(summary)))
        }
        for extra in 0...1 {
            let (count, all) = (64 + extra, nodes(1...UInt32(8192 + extra)))
            let (least, pair) = (UInt64(1 - extra), nodes([2, UInt32(3 - extra)]))
            let messages: [SnapshotMessage] = [
                .incarnations(all), .incarnations(pair), .incarnations(nodes([UInt32(least)])), .floor(SnapshotID(least)),
                opening { $0.channel = least },
                opening { $0.incarnations = all }, opening { $0.incarnations = pair },
                opening { $0.open = [SnapshotMarker](repeating: .ended(SnapshotID(1)), count: count) },
                opening { $0.ended = [SnapshotID](repeating: SnapshotID(1), count: count) },
                marker { $0.timeLimit = Nanoseconds(least) },
                marker { $0.members = all.map { .init(nodeIncarnation: $0, isParticipant: true) } },
                marker { $0.initiator = NodeID(UInt32(3 + extra)) },
                marker { $0.members[1].nodeIncarnation.node = NodeID(UInt32(2 - extra)) },
                report { $0.sources = [IncomingSource](repeating: $0.sources[0], count: 4096 + extra) },
                report { $0.outgoing = [OutgoingChannel](repeating: $0.outgoing[0], count: 40_960 + extra) },
            ]
            expectEqual(messages.map(isValid), messages.map { _ in extra == 0 })
        }
    }

    @Test func anIDHoldsItsTimeNodeAndIncarnation() {
        func make(_ milliseconds: Int64, above seen: SnapshotID = .none) -> SnapshotID? {
            SnapshotID.make(
                above: seen, wall: WallTime(microseconds: milliseconds * 1000), node: NodeID(4095),
                incarnation: Incarnation(1024 + 1022))
        }
        let last: Int64 = 1 << 42 - 1
        #expect(make(5)?.rawValue == 5 << 22 | 4095 << 10 | 1022 && make(6)?.initiator == NodeID(4095))
        expectEqual(
            [make(0), make(last), make(last + 1), make(3, above: SnapshotID(7 << 22))].map { $0?.milliseconds },
            [
                1, UInt64(last), nil, 8,
            ])
    }
}
