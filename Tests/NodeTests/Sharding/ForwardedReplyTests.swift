import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import TestSupport

@Suite struct ForwardedReplyTests {
    private let bench: GuestBench

    init() throws { bench = try GuestBench { $0.limits.peerOutputBytesMax = 1_000 } }

    private func bounce(wasBlocked: Bool) -> [UInt8] {
        ByteBuffer.bytes {
            $0.append(byte: wasBlocked ? 1 : 0)
            StoredArguments.append(ByteView.empty, to: $0)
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
        clients[3].isClosing = true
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
        #expect(clients[0].awaitsShards)
        bench.feed(gap: true)
        expectEqual(bench.context.effects.closeClients.map(\.connection), clients.map(\.id))
        expectEqual(bench.takeLog().count, 1)
        #expect(!clients[0].awaitsShards)
    }

    @Test func onlyABlockedClientWithoutAClaimIsUnblockedOrBounced() {
        let client: ClientConnection = bench.client("BLPOP a 0")
        func expectIgnored() {
            bench.record(.unblocked, client.id.rawValue, "+\r\n".utf8)
            bench.record(.bounced, bench.last, detail: client.id.rawValue, bounce(wasBlocked: true))
            #expect(client.output.isEmpty)
            #expect(client.routing?.bounces == nil)
        }
        expectIgnored()
        bench.record(.blocked, bench.last)
        #expect(!client.awaitsShards)
        client.claimed = (1, [])
        expectIgnored()
        client.claimed = nil
        bench.record(.bounced, bench.last, detail: 999, bounce(wasBlocked: true))
        bench.record(.bounced, bench.last, detail: client.id.rawValue, bounce(wasBlocked: true))
        expectEqual(client.routing?.bounces?.returned.map(\.discards), [false])
        #expect(bench.proposed().isEmpty)
    }

    @Test func bounceOfATransactionRequestClosesItsClient() {
        let client: ClientConnection = bench.client("MSET a 1 b 1")
        bench.record(.bounced, bench.last, bounce(wasBlocked: false))
        #expect(client.isClosing)
    }

    @Test func closingClientTakesNoElement() {
        for (delivery, reply): (UInt64, String) in [(0, "+x"), (1, "")] {
            let client: ClientConnection = bench.client("BLPOP a 0")
            client.isClosing = true
            bench.record(.reply, bench.last, detail: delivery, "+x\r\n".utf8)
            expectEqual(bench.replies(client), reply)
            expectEqual(!client.isForwarding, delivery == 0)
        }
    }

    @Test func subscriptionIsConfirmedWithRepliesOffUnlessTheClientIsClosing() {
        for isClosing in [false, true] {
            let client: ClientConnection = bench.client("CLIENT REPLY OFF")
            let (command, arguments): (Command, Arguments) = bench.command("SUBSCRIBE c")
            _ = bench.forwarder.take(command, arguments, from: client, to: bench.session)
            client.isClosing = isClosing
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
        expectEqual(client.routing?.readsInFlight, 0)
        for number in [bench.last - 1, bench.last] { bench.record(.reply, number, "+new\r\n".utf8) }
        expectEqual(bench.replies(client), "+new +new")
    }

    @Test func watchAcrossShardsFailsIfAnyShardRefuses() {
        for (reply, expected) in [("-NO", "-NO"), ("+OK", "-LOADING")] {
            let client: ClientConnection = bench.client("WATCH a b")
            if reply == "+OK" {
                bench.components.replica.beginResync()
                bench.components.replica.noteDivergence("digest")
            }
            bench.record(.reply, bench.last, "\(reply)\r\n".utf8)
            #expect(bench.replies(client).hasPrefix(expected))
        }
    }

    @Test func malformedReplyToASettingClosesItsClient() throws {
        let guest: ShardSession = bench.cluster.machines[1].sharding.forwarder.sessions[0]
        bench.cluster.paused = [0]
        for reply in [nil, "", "\n", ":\r\n", ":x\r\n+OK\r\n"] {
            let client: ShardedClient = ShardedClient(bench.cluster, on: 1)
            client("SCRIPT FLUSH")
            let request: ShardSession.Request = try #require(guest.takeWrite(through: 1_000))
            if let reply { Array(reply.utf8).withView { request.completion?($0) } } else { request.completion?(nil) }
            expectEqual(client.machine.node?.components.clients[client.id]?.isClosing, true)
        }
    }
}
