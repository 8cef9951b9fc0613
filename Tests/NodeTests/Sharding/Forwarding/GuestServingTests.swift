import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct GuestServingTests {
    private final class Guest {
        var unsent: Int? = 0
        /// The frames of replies, without the first length.
        var answers: [[UInt8]] = []
    }

    private let bench: GuestBench
    private let guest: Guest = Guest()
    private var reads: GuestReads { bench.clients.guestReads }

    init() throws { bench = try GuestBench { $0.limits.feedBytesMax = 1_000 } }

    private func submit(_ lines: String..., options: GuestReadOptions = []) {
        let items: [UInt8] = ByteBuffer.bytes {
            for line in lines {
                GuestReads.appendItem(bench.request(line, of: bench.client()), options: options, to: $0)
            }
        }
        let request: GuestReads.Reads = GuestReads.Reads(
            items: items, replyBytesMax: 1_000, unsentBytes: { [guest] in guest.unsent },
            answer: { [guest] replies, _ in guest.answers.append(replies.dropFirst(4).array) })
        reads.submit(request, of: bench.remote.id)
    }

    private func attach(at position: LogIndex) -> Bool {
        defer { bench.sharding.host.afterProposing() }
        let request: GuestAttach = GuestAttach(id: 9, term: bench.sharding.directory.role.term, position: position)
        return ByteBuffer.bytes(request.encode).withView {
            bench.sharding.host.receiveAttach($0, from: bench.remote, on: bench.link)
        }
    }

    @Test func readsPauseAtFourMebibytesAndContinueBelowTwo() {
        // A reply takes 9 bytes with its length.
        submit("GET b", "GET b", "GET b", "GET b")
        for (unsent, frames) in [(4_194_294, 1), (2_097_152, 1)] {
            guest.unsent = unsent
            bench.resume()
            expectEqual(guest.answers.count, frames)
        }
        expectEqual(reads.activeDeadline, bench.now + .milliseconds(1))
        expectEqual(reads.leak, "reads of node 10001")
        for unsent in [4_194_295, 4_194_304, 0] {
            guest.unsent = 2_097_151
            reads.beforeProposing()
            guest.unsent = unsent
            bench.resume()
        }
        expectEqual(guest.answers.map(\.count), [14, 5, 5])
        expectEqual(reads.activeDeadline, .never)
        expectEqual(bench.context.statistics.reads, 4)
        submit("GET b")
        for unsent in [4_194_304, nil] {
            guest.unsent = unsent
            bench.resume()
        }
        expectEqual(guest.answers.count, 3)
        #expect(reads.leak == nil)
    }

    @Test func sizeSkipsTheReadIndexUnlessItMustWaitForReadsOrAResync() {
        submit("GET b", options: [.unconfirmed, .sizes])
        submit("GET b")
        submit("GET b", options: [.unconfirmed, .sizes])
        expectEqual(guest.answers.count, 1)
        bench.resume()
        bench.components.replication.replica.beginResync()
        submit("GET b", options: [.unconfirmed, .sizes])
        expectEqual(guest.answers.map(\.count), [17, 5, 17])
    }

    @Test func markEndsWhenTheStateIsReplaced() throws {
        let replica: Replica = bench.components.replication.replica
        let (command, arguments): (Command, Arguments) = bench.command("GET b")
        let (old, same): (ReadMark, ReadMark) = (try #require(reads.currentMark()), try #require(reads.currentMark()))
        replica.replaceMachine(with: replica.machine)
        let new: ReadMark = try #require(reads.currentMark())
        expectEqual(
            [same, new].map { replica.machine.hasChanged(command, arguments, database: 0, since: old, $0) }, [false, true])
    }

    @Test func onlyPlainReadsAreServedAndTheirMissesArePublished() {
        for line in ["INCR b", "EVAL_RO return 0", "CLIENT ID"] { submit(line) }
        bench.resume()
        expectEqual(Set(guest.answers), [Array("-ERR shard 0 can't serve this command as a read\r\n".utf8)])
        let subscriber: ShardedClient = ShardedClient(bench.cluster)
        subscriber("CONFIG SET notify-keyspace-events Em", "SUBSCRIBE __keyevent@0__:keymiss")
        submit("GET b")
        expectEqual(subscriber(), "*3 message __keyevent@0__:keymiss b")
    }

    @Test func olderIncarnationIsIgnoredAndANewerOneStartsFromZero() throws {
        let (known, ahead): (UInt64, LogIndex) = (bench.remote.peer.incarnation.rawValue, LogIndex(900))
        bench.remote.peer.incarnation = Incarnation(known - 1)
        #expect(attach(at: ahead))
        #expect(bench.remote.attachment == nil)
        expectEqual(bench.takeLog().first?.hasPrefix("ignoring node 10001: its incarnation"), true)
        bench.remote.peer.incarnation = Incarnation(known + 1)
        let start: LogIndex = try #require(bench.components.replication.replica.machine.feeds?.startIndex)
        for (position, through) in [(ahead, ahead), (start, bench.components.replication.replica.machine.appliedIndex)] {
            #expect(attach(at: position))
            let header: FeedHeader = FeedHeader(attachID: 9, through: through, appliedNumber: 0, appliedMessages: 0)
            expectEqual(bench.sent(.guestFeed), [ByteBuffer.bytes(header.encode)])
        }
    }

    @Test func feedWaitsWhileTooMuchIsUnsent() {
        expectEqual(bench.cluster.call("INCR b", on: 1), ":1")
        expectEqual(bench.sharding.host.leak, "unconfirmed replies for node 10001")
        for (unsent, isSent) in [(1_000, true), (1_001, false)] {
            bench.link.output.buffer.append(GuestBench.filler(unsent))
            #expect(attach(at: .zero))
            expectEqual(bench.link.output.count > unsent, isSent)
            bench.link.output.removeAll()
        }
    }

    @Test func messagesAreAcknowledgedOnceAfterTheDelay() {
        let (outbox, proposer): (OutboxSender, Proposer) = (bench.sharding.outbox, bench.components.replication.proposer)
        bench.client("SCRIPT FLUSH")
        bench.resume()
        expectEqual(outbox.leak, "messages for other shards")
        let next: UInt64 = proposer.lastNumber + 1
        bench.pass(milliseconds: 100)
        expectEqual(outbox.activeDeadline, bench.now)
        for _ in 0..<2 { outbox.beforeProposing() }
        expectEqual(proposer.lastNumber, next)
        expectEqual(outbox.activeDeadline, .never)
    }

    @Test func unconfirmedSettingIsResentInANewTermAndFailsAtItsDeadline() {
        bench.cluster.paused = [1]
        let client: ClientConnection = bench.client("SCRIPT FLUSH")
        expectEqual(bench.clients.callbacks.leak, "commands for several shards")
        bench.resume()
        expectEqual(bench.sharding.outbox.activeDeadline, .never)
        bench.session.messages.term = .zero
        for _ in 0..<2 { bench.sharding.outbox.afterProposing() }
        expectEqual(bench.sent(.proposals).count, 1)
        bench.pass(milliseconds: 5_000)
        expectEqual(bench.sharding.clusterWide.activeDeadline, bench.now)
        bench.sharding.clusterWide.beforeProposing()
        #expect(bench.replies(client).hasPrefix("-ERR the change is committed"))
    }

    @Test func nodeHasOneKillRequestAndOnlyItsLinkGetsTheAnswer() {
        let receiver: ScriptKillReceiver = bench.sharding.killReceiver
        for answers in [1, 0] {
            for _ in 0..<2 { bench.receive(.scriptKill, [0]) }
            if answers == 0 { bench.sharding.frames.closed(bench.link.id) }
            receiver.beforeProposing()
            receiver.afterProposing()
            expectEqual(bench.sent(.scriptKillOutcome).count, answers)
        }
    }

    @Test func killOfAClosedClientIsDropped() {
        _ = bench.components.clients.table.remove(bench.client("SCRIPT KILL").id)
        bench.client("FUNCTION KILL")
        #expect(bench.context.isTurnWanted)
        #expect(bench.sharding.killSender.leak != nil)
        bench.sharding.killSender.beforeProposing()
        expectEqual(bench.sent(.scriptKill), [[1]])
    }
}
