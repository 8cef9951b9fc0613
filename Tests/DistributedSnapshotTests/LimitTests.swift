import Base
import Testing

@testable import DistributedSnapshot
@testable import TestSupport

/// A participant's deadlines and size limits, exactly at their bounds.
@Suite struct LimitTests {
    /// Node 1, with an open channel from node 2.
    private struct Member {
        var participant: SnapshotParticipant
        var now: Instant = Instant(nanoseconds: 1000)
        private var channel: UInt64 = 0

        init(_ edit: (inout SnapshotOptions) -> Void = { _ in }) {
            var options: SnapshotOptions = SnapshotOptions(node: NodeID(1), incarnation: Incarnation(1))
            edit(&options)
            participant = SnapshotParticipant(options: options, now: now)
            reconnect()
        }

        mutating func reconnect() {
            channel += 1
            participant.channelClosed(NodeID(2), now: now)
            participant.channelOpened(NodeID(2), incarnation: Incarnation(1), now: now)
            receive(
                .opening(SnapshotOpening(channel: channel, colour: .none, floor: .none, open: [], ended: [], incarnations: [])))
        }

        @discardableResult mutating func receive(_ message: SnapshotMessage) -> [SnapshotEffect] {
            let now: Instant = now
            message.encoded().withView { participant.messageArrived(from: NodeID(2), payload: $0, now: now) }
            return participant.takeEffects()
        }

        mutating func begin(_ edit: (inout SnapshotRequest) -> Void = { _ in }) throws -> SnapshotID {
            var request: SnapshotRequest = SnapshotRequest(participants: [NodeID(1), NodeID(2)])
            edit(&request)
            let id: SnapshotID = try participant.initiate(request, now: Now(instant: now, wall: WallTime(microseconds: 0)))
            participant.recordWritten(id, digest: 1, bytes: 1, now: now)
            _ = participant.takeEffects()
            return id
        }

        /// Advances to the next deadline, after checking that nothing happens a nanosecond earlier.
        mutating func wait() -> [SnapshotEffect] {
            now = participant.nextDeadline
            participant.tick(now: Instant(nanoseconds: now.nanoseconds - 1))
            #expect(!participant.hasEffects)
            participant.tick(now: now)
            return participant.takeEffects()
        }

        mutating func nextPart() -> SnapshotPart? {
            for case .partComplete(let part) in wait() { return part }
            return nil
        }
    }

    private func messages(_ effects: [SnapshotEffect]) -> [SnapshotMessage] {
        effects.compactMap { if case .send(_, let payload) = $0 { payload.withView { SnapshotMessage.decode($0) } } else { nil } }
    }

    private func marker(_ id: UInt64, isParticipant: Bool = true) -> SnapshotMessage {
        let members: [SnapshotMarker.Member] = [UInt32(1), 2].map {
            .init(nodeIncarnation: NodeIncarnation(NodeID($0), Incarnation(1)), isParticipant: isParticipant)
        }
        let marker = SnapshotMarker(
            id: SnapshotID(id), initiator: NodeID(2), isStrict: false, isEnded: false, timeLimit: .milliseconds(1000),
            channelBytesMax: 9, members: members)
        return .marker(marker, previous: SnapshotID(id - 1))
    }

    @Test func optionsHaveTheirDocumentedDefaults() {
        let options: SnapshotOptions = Member().participant.options
        expectEqual([options.recordingsMax, options.openMax, options.endedMax], [8, 64, 64])
        expectEqual([options.channelBytesMax, options.recordedBytesMax], [67_108_864, 268_435_456])
    }

    /// Replies are held for 200 ms, markers awaited for three quarters of the time limit, and reports for all of its 10 s.
    @Test func aSilentPeerRunsIntoEachDeadline() throws {
        var member: Member = Member()
        let (start, id) = (member.now, try member.begin())
        expectEqual(
            member.wait(),
            [
                .log("snapshot \(id) is not strict: the time limit for holding back replies was reached"), .releaseReplies,
            ])
        expectEqual(member.now - start, .milliseconds(200))
        expectEqual(member.nextPart()?.endedAfter, [.milliseconds(7500)])
        member.participant.partStored(id, now: member.now)
        #expect(member.wait().last == .ended(id, .partial) && member.now - start == .milliseconds(10_000))
        expectEqual(member.participant.nextDeadline, .never)
        let late = SnapshotReport(
            id: id, nodeIncarnation: NodeIncarnation(NodeID(2), Incarnation(1)), body: .missing(.recordFailed))
        expectEqual(messages(member.receive(.report(late))), [.end(id, .partial)])
    }

    @Test func requestsAreAcceptedUpToTheirLimits() {
        for extra in UInt32(0)...1 {
            let edits: [(inout SnapshotRequest) -> Void] = [
                { $0.timeLimit = Nanoseconds(3_600_000_000_000 + UInt64(extra)) },
                { $0.timeLimit = Nanoseconds(UInt64(1 - extra)) },
                { $0.participants = (1...4096 + extra).map { NodeID($0) } },
            ]
            for edit in edits {
                var member: Member = Member()
                expectEqual((try? member.begin(edit)) != nil, extra == 0)
            }
            var high: Member = Member { $0.node = NodeID(4095 + extra) }
            expectEqual((try? high.begin()) != nil, extra == 0)
        }
        var member: Member = Member()
        member.receive(.floor(SnapshotID(.max)))
        #expect(throws: SnapshotRefusal.idsExhausted) { try member.begin() }
        member.receive(.incarnations((3...8194).map { NodeIncarnation(NodeID($0), Incarnation(5)) }))
        expectEqual([8192, 8193].map { member.participant.newestIncarnation(of: NodeID($0)) }, [Incarnation(5), Incarnation(0)])
    }

    @Test func aNodeAtItsLimitsDeclinesOrEndsFurtherSnapshots() {
        var member: Member = Member { ($0.recordingsMax, $0.openMax, $0.endedMax) = (1, 3, 2) }
        #expect(!member.receive(marker(1, isParticipant: false)).contains(.record(SnapshotID(1))))
        expectEqual(member.receive(marker(2)).first, .record(SnapshotID(2)))
        let declined = SnapshotReport(
            id: SnapshotID(3), nodeIncarnation: NodeIncarnation(NodeID(1), Incarnation(1)), body: .missing(.tooManyRecordings))
        expectEqual(messages(member.receive(marker(3))), [marker(3), .report(declined)])
        expectEqual(messages(member.receive(marker(4))), [.marker(.ended(SnapshotID(4)), previous: SnapshotID(3))])
        member.participant.recordFailed(SnapshotID(2), now: member.now)
        #expect(throws: SnapshotRefusal.tooManyOpen(limit: 3)) { try member.begin() }
        _ = member.participant.takeEffects()
        #expect(
            member.receive(.end(SnapshotID(1), .complete)) == [.ended(SnapshotID(1), .complete)]
                && member.participant.floor == .none)
        member.receive(.end(SnapshotID(2), .complete))
        #expect(member.participant.floor == SnapshotID(4) && member.participant.openIDs == [SnapshotID(3)])
        #expect(member.receive(.end(SnapshotID(4), .complete)).isEmpty, "a forgotten snapshot stays ended")
        member.participant.channelClosed(NodeID(2), now: member.now)
        member.participant.channelOpened(NodeID(2), incarnation: Incarnation(1), now: member.now)
        expectEqual(messages(member.participant.takeEffects()).dropFirst(), [.report(declined)], "the report may have been lost")
    }

    /// A frame is recorded with a length of four bytes.
    @Test(arguments: ["request", "channel", "total"], [UInt64(18), 17]) func aChannelIsRecordedUpToItsLimit(
        limit: String, bytes: UInt64
    ) throws {
        var member: Member = Member {
            if limit != "request" { $0.channelBytesMax = limit == "channel" ? bytes : 18 }
            if limit == "total" { $0.recordedBytesMax = 18 + bytes }
        }
        if limit == "total" { _ = try member.begin { ($0.isStrict, $0.timeLimit) = (false, .milliseconds(60_000)) } }
        _ = try member.begin { ($0.isStrict, $0.channelBytesMax) = (false, limit == "request" ? bytes : .max) }
        for frame in [ByteView("12345"), ByteView("67890")] {
            _ = member.participant.frameArrived(from: NodeID(2), colour: .none, bytes: frame)
        }
        expectEqual(member.participant.takeEffects().count, bytes == 18 ? 0 : 1, "a dropped recording is logged")
        let next: SnapshotPart? = member.nextPart()
        let part: SnapshotPart = try #require(next)
        let channel: IncomingChannel = part.summary.incoming[0]
        #expect(channel.inFlight == 2 && channel.inFlightBytes == 10 && channel.isTruncated == (bytes == 17))
        expectEqual(SnapshotPart.frames(of: part.contents[0]), bytes == 18 ? ["12345", "67890"].map { Array($0.utf8) } : [])
        expectEqual(channel.checksum, part.contents[0].withView { CRC32C.checksum($0) })
        expectEqual(member.participant.recordedBytes, limit == "total" ? 18 : 0)
    }

    @Test func aPartListsTheLastFourClosedChannels() throws {
        var member: Member = Member()
        for frames in 0..<6 {
            for _ in 0..<frames {
                _ = member.participant.frameSent(to: NodeID(2))
                _ = member.participant.frameArrived(from: NodeID(2), colour: .none, bytes: .empty)
            }
            if frames < 5 { member.reconnect() }
        }
        _ = try member.begin { $0.isStrict = false }
        let summary: PartSummary? = member.nextPart()?.summary
        let expected: [[UInt64]] = [[2, 1], [3, 2], [4, 3], [5, 4], [6, 5]]
        #expect(
            summary?.incoming.map { [$0.number, $0.delivered] } == expected
                && summary?.outgoing.map { [$0.number, $0.sent] } == expected)
    }

    @Test func onlyTheFirstReportOfTheNamedIncarnationCounts() throws {
        var member: Member = Member()
        let id: SnapshotID = try member.begin { $0.participants = (1...3).map { NodeID($0) } }
        let reports: [(UInt32, UInt64, SnapshotReport.Body)] = [
            (3, 1, .missing(.restarted)), (2, 2, .part(MessageTests.summary)), (2, 1, .missing(.tooManyRecordings)),
            (2, 1, .missing(.restarted)),
        ]
        for (node, incarnation, body) in reports {
            member.receive(
                .report(
                    SnapshotReport(id: id, nodeIncarnation: NodeIncarnation(NodeID(node), Incarnation(incarnation)), body: body)))
        }
        #expect(member.receive(.end(id, .aborted)).isEmpty, "only the initiator ends a snapshot")
        member.participant.recordFailed(id, now: member.now)
        let reasons: [[MissingReason]] = member.participant.takeEffects().compactMap {
            if case .finished(let manifest) = $0 { manifest.missing.map(\.reason) } else { nil }
        }
        expectEqual(reasons, [[.recordFailed, .tooManyRecordings, .neverSeen]])
    }
}
