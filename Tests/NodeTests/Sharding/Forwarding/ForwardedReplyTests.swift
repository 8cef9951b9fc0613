import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ForwardedReplyTests {
    private let bench: GuestBench

    init() throws { bench = try GuestBench { $0.limits.peerOutputBytesMax = 1_000 } }

    private func bounce(wasBlocked: Bool) -> [UInt8] {
        ByteBuffer.bytes {
            $0.append(byte: wasBlocked ? 1 : 0)
            $0.append(word: ByteView.empty)
            CommandBatch.appendItem(.command, database: 0, connection: 1, arguments: bench.command("BLPOP a 0").1, to: $0)
        }
    }

    @Test func unfinishedRecordsAreBounded() {
        bench.feed(GuestBench.filler(1_000), continues: true)
        #expect(bench.remote.link != nil)
        bench.feed([0], continues: true)
        #expect(bench.remote.link == nil)
    }

    @Test func skippedRepliesCloseTheirClients() {
        let clients: [ClientConnection] = (0..<4).map { _ in bench.client("INCR a") }
        bench.record(.reply, bench.last - 1, ":3\r\n".utf8)
        expectEqual(clients.map(\.isClosing), [true, true, false, false])
        expectEqual(bench.replies(clients[2]), ":3")
        expectEqual(bench.session.queue.appliedThrough, bench.session.writes[0].number - 1)
        expectEqual(bench.takeLog(), ["closed 2 clients: shard 1 may have executed their commands, but no reply arrived"])
        expectEqual(bench.proposed(), [.clientResumed, .clientResumed])
        bench.clients.table.close(clients[3], .atOnce)
        let number: UInt64 = bench.last
        bench.record(.reply, number)
        expectEqual(bench.session.queue.appliedThrough, number)
        #expect(bench.takeLog().isEmpty)
    }

    @Test func gapClosesParkedCommandsInOrder() {
        let clients: [ClientConnection] = (0..<2).map { _ in
            defer { bench.record(.parked, bench.last) }
            return bench.client("INCR a")
        }
        #expect(bench.forwarder.leak != nil)
        #expect(clients[0].awaitsExecution)
        bench.feed(gap: true)
        expectEqual(bench.context.effects.closeClients.map(\.connection), clients.map(\.id))
        expectEqual(bench.takeLog().count, 1)
        #expect(!clients[0].awaitsExecution)
    }

    @Test func onlyABlockedClientWithoutAClaimIsUnblockedOrBounced() {
        let client: ClientConnection = bench.client("BLPOP a 0")
        func expectIgnored(by client: ClientConnection) {
            bench.record(.unblocked, client.id.rawValue, "+\r\n".utf8)
            bench.record(.bounced, bench.last, detail: client.id.rawValue, bounce(wasBlocked: true))
            #expect(client.output.isEmpty)
            #expect(client.requests.firstUnrouted == nil)
        }
        let claiming: ClientConnection = bench.client()
        expectIgnored(by: client)
        bench.record(.blocked, bench.last)
        #expect(!client.awaitsExecution)
        bench.send("BLPOP a 0", claiming)
        bench.record(.blocked, bench.last)
        bench.record(.bounced, bench.last, detail: 999, bounce(wasBlocked: true))
        bench.record(.bounced, bench.last, detail: client.id.rawValue, bounce(wasBlocked: true))
        expectEqual([client.requests.count, client.requests.count(.unrouted)], [1, 1])
        #expect(bench.proposed().isEmpty)
        // The delivery lease ends, so an element is claimed.
        bench.pass(milliseconds: 15_000)
        bench.record(.unblocked, claiming.id.rawValue, detail: 1, "+\r\n".utf8)
        expectEqual(bench.proposed(), [.claimDelivery])
        expectIgnored(by: claiming)
    }

    /// No correct leader answers a command that follows a bounced one of the same connection.
    @Test(arguments: [FeedRecord.Kind.reply, .blocked]) func answerOutOfOrderClosesItsClient(kind: FeedRecord.Kind) {
        let client: ClientConnection = bench.client("INCR a", "BLPOP a 0")
        bench.record(.bounced, bench.last - 1, bounce(wasBlocked: false))
        bench.record(kind, bench.last, ":1\r\n".utf8)
        expectEqual([client.isClosing, client.output.isEmpty, bench.remote.link != nil], [true, true, true])
        expectEqual(bench.context.statistics.clientsClosedForUnknownOutcome, 1)
    }

    @Test func bounceOfATransactionRequestClosesItsClient() {
        let client: ClientConnection = bench.client("MSET a 1 b 1")
        bench.record(.bounced, bench.last, bounce(wasBlocked: false))
        #expect(client.isClosing)
    }

    @Test func closingClientTakesNoElement() {
        for (delivery, reply): (UInt64, String) in [(0, "+x"), (1, "")] {
            let client: ClientConnection = bench.client("BLPOP a 0")
            bench.clients.table.close(client, .afterOutput)
            bench.record(.reply, bench.last, detail: delivery, "+x\r\n".utf8)
            expectEqual(bench.replies(client), reply)
            expectEqual(client.isIdle, delivery == 0)
        }
    }

    @Test func subscriptionIsConfirmedWithRepliesOffUnlessTheClientIsClosing() throws {
        for isClosing in [false, true] {
            let client: ClientConnection = bench.client("CLIENT REPLY OFF")
            try bench.forward("SUBSCRIBE c", from: client)
            if isClosing { bench.clients.table.close(client, .afterOutput) }
            bench.record(.reply, bench.last, "+x\r\n".utf8)
            expectEqual(client.output.isEmpty, isClosing)
        }
    }

    @Test func replyWithADeliveryIsNeverTooLarge() {
        let client: ClientConnection = bench.client("MULTI", "LPOP a", "EXEC")
        _ = bench.replies(client)
        bench.context.account.limitBytes = 200
        bench.record(.reply, bench.last, detail: 1, GuestBench.filler(20_000))
        expectEqual(client.output.count, 20_000)
    }

    @Test func readsFollowALockedReadIntoTheLog() {
        let client: ClientConnection = bench.client("GET a", "GET a")
        bench.answerRead([])
        bench.answerRead("+stale\r\n".utf8)
        expectEqual(client.requests.count(.forwardedRead), 0)
        for number in [bench.last - 1, bench.last] { bench.record(.reply, number, "+new\r\n".utf8) }
        expectEqual(bench.replies(client), "+new +new")
    }

    @Test func watchAcrossShardsFailsIfAnyShardRefuses() {
        for (reply, expected) in [("-NO", "-NO"), ("+OK", "-LOADING")] {
            let client: ClientConnection = bench.client("WATCH a b")
            if reply == "+OK" {
                bench.components.replication.replica.beginResync()
                bench.components.replication.replica.noteDivergence("digest")
            }
            bench.record(.reply, bench.last, "\(reply)\r\n".utf8)
            #expect(bench.replies(client).hasPrefix(expected))
        }
    }

    @Test func malformedReplyToASettingClosesItsClient() throws {
        let guest: ShardSession = bench.cluster.machines[1].sharding.endpoints.sessions[0]
        bench.cluster.paused = [0]
        for reply in [nil, "", "\n", ":\r\n", ":x\r\n+OK\r\n"] {
            let client: ShardedClient = ShardedClient(bench.cluster, on: 1)
            client("SCRIPT FLUSH")
            let request: ShardSession.Pending = try #require(guest.takeWrite(through: 1_000))
            if let reply { Array(reply.utf8).withView { request.completion?(.reply($0)) } } else { request.completion?(.unknown) }
            expectEqual(client.machine.node?.components.clients.table[client.id]?.isClosing, true)
        }
    }
}
