import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ShardSessionTests {
    private let bench: GuestBench
    private var session: ShardSession { bench.session }

    init() throws { bench = try GuestBench { ($0.limits.batchBytesMax, $0.limits.proposalWindowBytes) = (100, 100) } }

    @Test func newSessionNumbersFromOneAndRequestsOneFlushPerTurn() {
        let new: ShardSession = ShardSession(
            bench.context, bench.session.replica, bench.links, bench.session.space, shard: session.shard)
        var flushes: Int = 0
        new.wantsFlush = { flushes += 1 }
        expectEqual([new.isBusy, new.holdsDeliveryLease], [false, false])
        expectEqual([new.appliedMessages, new.messages.attachID, new.messages.sentThrough, new.messages.proposal].max(), 0)
        new.identity = session.identity
        new.followLeader(from: nil)
        let client: ClientConnection = bench.client()
        new.read(bench.request("GET a", of: client), of: client, options: [], then: nil)
        expectEqual(new.attachment?.id, 1)
        expectEqual(new.reads[0].number, 1)
        expectEqual(flushes, 1)
        new.flush()
        let header: FeedHeader = FeedHeader(attachID: 1, through: .zero, appliedNumber: 0, appliedMessages: 0)
        for (bytes, expected) in [(65_535, 1), (1, 2)] {
            new.noteFeed(header, recordBytes: bytes)
            expectEqual(flushes, expected)
        }
    }

    @Test func onlyRecordsAndGapsNeedConfirmation() {
        for (bytes, gap, isDue) in [(0, false, false), (1, false, true), (0, true, true)] {
            var header: FeedHeader = FeedHeader(attachID: 1, through: .zero, appliedNumber: 0, appliedMessages: 0)
            header.followsGap = gap
            session.noteFeed(header, recordBytes: bytes)
            let expected: Instant = isDue ? bench.now + .milliseconds(1_000) : .never
            expectEqual(session.confirmationDue, expected)
            session.confirmFeed()
        }
    }

    @Test func frameOfReadsEndsAtOneMebibyte() {
        for bytes in [1_048_576, 1_048_575, 50, 50] { bench.addRead(bytes: bytes) }
        session.flush()
        let sizes: [Int] = bench.sent(.guestReads).map { $0.count - 8 }
        expectEqual(sizes, [1_048_576, 1_048_625, 50])
    }

    @Test func fullBatchIsSealedAndWaitsForTheWindow() {
        // An item with one short argument has four more bytes.
        for (bytes, isSealed) in [(96, true), (95, false)] {
            session.propose(words: [GuestBench.filler(bytes)])
            expectEqual(session.isSealed(bench.last), isSealed)
        }
        session.flush()
        var flushes: Int = 0
        session.wantsFlush = { flushes += 1 }
        for (unapplied, frames): (UInt64, Int) in [(1, 1), (1, 1), (0, 0)] {
            expectEqual(bench.sent(.proposals).count, frames)
            session.noteApplied(through: bench.last - unapplied)
            session.flush()
            expectEqual(flushes, 1)
        }
    }

    @Test func deliveryLeaseNeedsARecentProposalOfThisAttachment() {
        session.confirmFeed()
        session.detach()
        bench.pass(milliseconds: 100)
        session.followLeader(from: nil)
        bench.feed(applied: bench.last - 1)
        #expect(!session.holdsDeliveryLease)
        bench.feed(applied: bench.last)
        bench.pass(milliseconds: 14_999)
        #expect(session.holdsDeliveryLease)
        bench.pass(milliseconds: 1)
        #expect(!session.holdsDeliveryLease)
    }

    @Test func addedOrLeavingShardAttachesOnlyToALeaderThatKnowsIt() throws {
        let identity: UInt64 = bench.sharding.directory.role.identity
        let cases: [(UInt64, ShardRecord.Status, Bool)] = [(2, .member, true), (0, .member, false), (2, .leaving, false)]
        for (initialCount, status, attachesIfUnknown) in cases {
            var own: ShardRecord = try #require(ShardRecord(shard: 1, count: initialCount, identity: identity))
            own.status = status
            for (known, attaches) in [(identity, true), (0, attachesIfUnknown)] {
                bench.report { $0.receiverIdentity = known }
                session.followLeader(from: own)
                expectEqual(session.attachment != nil, attaches)
            }
        }
    }

    @Test func newTermOnTheSameLinkNeedsANewAttachment() {
        bench.report { $0.role.term = Term(8) }
        session.followLeader(from: nil)
        expectEqual(session.attachment?.term, Term(8))
        expectEqual(session.unavailableSince, bench.now)
        expectEqual(bench.proposed(), [.nodeReturned])
        bench.report { $0.role.term = Term(9) }
        bench.receive(.shardStatus, ByteBuffer.bytes(bench.remote.status!.encode))
        #expect(session.attachment == nil)
        // A stopping node resends, but does not announce its return again.
        bench.context.lifecycle.hasEndedIncarnation = true
        bench.forwarder.afterProposing()
        expectEqual(bench.sent(.proposals).count, 1)
        expectEqual(session.queue.batches.count, 1)
        bench.sharding.frames.closed(bench.link.id)
        #expect(session.attachment == nil)
    }

    @Test func commandLogGetsReadsUpToTheSizeOfAnUnfragmentedWrite() {
        for (bytes, copied) in [(1_048_576, 1_048_576), (1_048_577, 0)] {
            bench.addRead(bytes: bytes)
            expectEqual(ByteBuffer.bytes(session.copyItemOfNextRead).count, copied)
            _ = session.takeRead()
        }
    }

    @Test func internalCommandIsNeverFragmented() throws {
        let bench: GuestBench = try GuestBench { $0.limits.unfragmentedBytesMax = 100 }
        let client: ClientConnection = bench.client()
        for (kind, expected): (CommandBatch.ItemKind, UInt64) in [(.command, 3), (.internalCommand, 1)] {
            var request: Request = bench.request("DEL a", padding: 230, of: client)
            request.item.kind = kind
            let before: UInt64 = bench.last
            bench.session.write(request, of: client, then: nil)
            expectEqual(bench.last - before, expected)
        }
    }
}
