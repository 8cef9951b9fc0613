import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ForwarderTests {
    private let bench: GuestBench
    private var session: ShardSession { bench.session }
    private var endpoints: ShardEndpoints { bench.clients.endpoints }
    private var forwarder: Forwarder { bench.forwarder }

    init() throws { bench = try GuestBench { $0.limits.proposalBytesMax = 1_000 } }

    @Test func clientsWaitAboveTheLimitAndResumeAtHalfOfIt() {
        let cases: [(sizes: [Int], isFull: Bool, wakes: Bool)] = [
            ([500], false, false), ([501], false, true), ([500, 500], false, true), ([500, 501], true, false),
        ]
        for (sizes, isFull, wakes) in cases {
            sizes.forEach(bench.addRead)
            expectEqual(session.isFull, isFull)
            expectEqual(bench.wakesClients { bench.feed() }, false)
            expectEqual(bench.wakesClients { bench.answerRead("+\r\n".utf8) }, wakes)
            _ = session.takeRead()
        }
        bench.addRead(bytes: 500)
        session.confirmFeed()
        #expect(bench.wakesClients { bench.feed(applied: bench.last) })
        session.detach()
        session.followLeader(from: nil)
        #expect(bench.wakesClients { bench.feed() })
    }

    @Test func pipelineMayExpectExactlyTheAllowedReplyBytes() {
        let client: ClientConnection = bench.client("GET a", "GET a")
        expectEqual(bench.components.clients.recorder.bypassedLogAt, bench.now)
        for (bytes, wait): (Int, Dispatch?) in [(524_288, nil), (524_289, .mustWait)] {
            client.recentReply.note(bytes)
            expectEqual(session.backpressure(on: client, mayReplyLarge: true), wait)
        }
    }

    @Test func onlyPubSubReadsFollowTheWritesOfOtherClients() throws {
        for (line, writes) in [("PUBSUB NUMPAT", 0), ("INCR a", 1), ("GET a", 1), ("PUBSUB NUMPAT", 2)] {
            try bench.forward(line, from: bench.client())
            expectEqual(session.writes.count, writes, "\(line)")
        }
    }

    @Test func framesOfAnotherLinkAreIgnored() {
        let other: PeerLink = PeerLink(id: PeerLinkID(99), isDialled: false, address: "", peer: nil, openedAt: bench.now)
        #expect(forwarder.receiveFeed(.empty, from: session.shard, on: other))
        #expect(forwarder.receiveReplies(.empty, from: session.shard, on: other))
        #expect(endpoints.session(of: ShardID(2)) == nil)
    }

    @Test func outageIsHandledOnceAtTheEndOfTheGracePeriod() {
        #expect(!endpoints.isStarting)
        let client: ClientConnection = bench.client("INCR a")
        expectEqual(forwarder.activeDeadline, bench.now)
        bench.report { $0.role.leads = false }
        #expect(bench.wakesClients(forwarder.afterProposing))
        #expect(!bench.wakesClients(forwarder.afterProposing))
        let end: Instant = bench.now + .milliseconds(5_000)
        expectEqual(forwarder.activeDeadline, end)
        #expect(endpoints.isStarting)
        bench.advance(to: bench.context.startedAt + .milliseconds(5_000))
        #expect(!endpoints.isStarting)
        bench.advance(to: end)
        #expect(bench.wakesClients(forwarder.afterProposing))
        #expect(client.isClosing)
        bench.links.noteChange()
        #expect(!bench.wakesClients(forwarder.afterProposing))
        expectEqual(forwarder.activeDeadline, .never)
    }

    @Test func confirmationIsSentAtItsDeadline() {
        bench.feed(gap: true)
        bench.links.noteChange()
        forwarder.afterProposing()
        bench.pass(milliseconds: 1_000)
        expectEqual(forwarder.activeDeadline, bench.now)
        forwarder.afterProposing()
        expectEqual(bench.proposed(), [.feedReceived])
    }

    @Test(arguments: ["GET a", "INCR a", "WATCH a"]) func stoppingNodeWaitsOnlyForClientsOfADetachedShard(line: String) {
        #expect(!forwarder.isDrained)
        bench.client(line)
        bench.context.lifecycle.hasEndedIncarnation = true
        for _ in 0..<2 { forwarder.afterProposing() }
        let expected: [InternalCommand] = line == "WATCH a" ? [.incarnationEnds] : []
        expectEqual(bench.proposed(), expected)
        expectEqual(forwarder.leak, "commands for shard 1")
        session.detach()
        #expect(!forwarder.isDrained)
        _ = (session.takeRead(), session.takeWrite(through: bench.last))
        session.confirmFeed()
        #expect(forwarder.isDrained)
        session.followLeader(from: nil)
        #expect(!forwarder.isDrained)
    }

    @Test func shardWithAnotherIdentityGetsANewSession() {
        let client: ClientConnection = bench.client("INCR a")
        #expect(!forwarder.followTopology())
        session.identity = 2
        #expect(bench.wakesClients { _ = forwarder.followTopology() })
        #expect(client.isClosing)
        #expect(session.attachment == nil)
        #expect(endpoints.sessions[0] !== session)
    }

    @Test func subscriberKeepsItsRulesOnlyIfTheyHaveNotChanged() {
        let client: ClientConnection = bench.client()
        #expect(!client.maySubscribeInOtherShards)
        let routing: ConnectionRouting = client.shardRouting
        #expect(!client.maySubscribeInOtherShards)
        routing.subscriberRules = [1]
        let rules: [UInt8]? = bench.components.replication.replica.machine.users[id: client.login.user]?.line
        for _ in 0..<2 {
            session.noteSubscriber(client)
            expectEqual(routing.subscriberRules, rules)
        }
        #expect(client.maySubscribe)
        routing.subscriberRules = [1]
        session.noteSubscriber(client)
        #expect(routing.subscriberRules.isEmpty)
        client.addRequests(.logged)
        bench.clients.responder.completeFirst(of: client)
        #expect(!client.maySubscribeInOtherShards)
        var counts: SubscriptionCounts = SubscriptionCounts()
        (counts.channels, counts.patterns, counts.shards) = (1, 2, 3)
        routing.setSubscriptions(counts, in: session)
        #expect(client.maySubscribeInOtherShards)
        let sum: SubscriptionCounts = routing.subscriptions + counts
        expectEqual([sum.channels, sum.patterns, sum.shards], [2, 4, 3])
        routing.channels = ShardChannels(client.id)
        for _ in 0..<2 { routing.disconnect(client, mayResume: true) }
        expectEqual(bench.proposed(), [.clientDisconnected])
        #expect(routing.channels == nil)
    }

    @Test func queuesAndLinkBuffersAreCharged() {
        let account: MemoryAccount = bench.context.account
        let growths: [() -> Void] = [
            { bench.addRead(bytes: 200_000) }, { session.partialRecords.append(zeros: 200_000) },
            { bench.link.input.append(zeros: 200_000) }, { bench.link.output.buffer.append(zeros: 200_000) },
        ]
        for grow in growths {
            let before: Int = account.usedBytes
            grow()
            #expect(account.usedBytes - before > 130_000)
        }
    }
}
