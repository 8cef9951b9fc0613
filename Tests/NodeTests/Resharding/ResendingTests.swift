import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import TestSupport

/// Commands and subscriptions that a shard sends back to the node of shard 1.
/// Shard 0 has the key `b`, shard 1 has `c`, and shard 2 has `a`.
@Suite final class ResendingTests: DeliveryHost {
    let holdsDeliveryLease: Bool = true
    private var resumptions: Int = 0
    private let cluster: MiniCluster
    private let context: NodeContext
    private let node: NodeComponents
    private let bounced: BouncedCommands
    private let resender: Resender
    private let events: SubscriptionEvents
    private let channels: SubscriptionRequests
    private var sessions: [ShardSession] { node.sharding.forwarder.sessions }

    init() throws {
        cluster = try .serving(shards: 3)
        (context, node) = (cluster.machines[1].node!.context, cluster.machines[1].node!.components)
        let (replica, proposer, clients) = (node.replica, node.proposer, node.clients)
        let (forwarder, requests) = (node.sharding.forwarder, node.sharding.requests)
        let sources = ScriptSources(context, replica, proposer, forwarder)
        let watches = ShardWatches(context, replica, proposer, clients, node.writes, forwarder, requests)
        (bounced, events) = (
            BouncedCommands(context, proposer, clients, node.blocked), SubscriptionEvents(context, clients, node.subscribers)
        )
        channels = SubscriptionRequests(context, replica, proposer, clients, node.subscribers, events, forwarder, requests)
        let crossShard = CrossShardCommands(
            context, replica, node.space, clients, node.blocked, forwarder, requests, sources, watches, bounced,
            node.sharding.waits)
        resender = Resender(
            context, replica, proposer, node.space, clients, node.recorder, node.subscribers, node.writes, bounced,
            Destinations(context, replica, clients, node.sharding.links), forwarder, requests, node.sharding.clusterWide,
            crossShard, watches, sources, channels)
    }

    func propose(_ command: InternalCommand, _ numbers: [UInt64]) { if command == .clientResumed { resumptions += 1 } }

    private func connect(_ port: ClientListener = .ordinary) -> ClientConnection {
        node.clients[cluster.connect(cluster.machines[1], to: port)]!
    }
    private func words(_ line: String) -> [[UInt8]] { line.split(separator: " ").map { Array($0.utf8) } }

    /// Returns the milliseconds that pass.
    @discardableResult private func wait(until due: Instant) -> UInt64 {
        defer { cluster.now = context.now }
        return due == .never ? .max : (due - exchange(&context.now.instant, with: due)).rawValue / 1_000_000
    }

    /// With `flags`, the command is in a MULTI block.
    @discardableResult private func bounce(
        _ line: String, of client: ClientConnection? = nil, from shard: Int = 2, flags: UInt8? = nil, error: String = ""
    ) -> ClientConnection {
        let connection: ClientConnection = client ?? connect()
        var all: [[UInt8]] = words(line)
        if let flags { all.append([flags, 1, UInt8(all.count)] + (flags == TransactionItem.once ? [105] : [])) }
        var bounce = Bounce(
            .init(
                kind: flags == nil ? .command : .transaction, database: 0, connection: 0, version: .two,
                user: connection.login.user), all)
        bounce.error = error
        bounced.take(bounce, of: connection.id, number: 9, by: self, in: ShardID(shard), discards: false)
        connection.proposalsInFlight = connection.routing?.bounces?.count ?? 0
        return connection
    }

    /// Makes the first attempt, and compares the number of items for each shard and the client's replies.
    private func expect(
        _ connection: ClientConnection, _ items: [UInt64], _ reply: String = "", sourceLocation: SourceLocation = #_sourceLocation
    ) {
        func numbers() -> [UInt64] { [sessions[0].queue.nextNumber, node.proposer.lastNumber, sessions[1].queue.nextNumber] }
        let before: [UInt64] = numbers()
        for _ in 0..<2 {
            resender.beforeProposing()
            wait(until: context.now.instant + .milliseconds(1))
        }
        expectEqual(zip(numbers(), before).map { $0 - $1 }, items, sourceLocation: sourceLocation)
        expectLines([rendered(connection.output.view.array)], reply, sourceLocation: sourceLocation)
    }

    @Test func eachKindOfCommandHasItsRoute() {
        for line in ["WATCH b", "UNWATCH", "TIME"] { expect(bounce(line), [0, 0, 1]) }
        expect(bounce("SUNSUBSCRIBE b", of: connect(.cluster), from: 1), [0, 1, 0])
        expect(bounce("FUNCTION FLUSH"), [0, 0, 0], "-TRYAGAIN the cluster has just been sharded…")
        expect(bounce("TIME", flags: 0), [0, 0, 1])
        expect(bounce("TIME", from: 3, flags: 0), [0, 1, 0])
        expect(bounce("TIME", flags: 2), [1, 0, 0])
        expect(bounce("INCR c", flags: 2), [0, 1, 0])
        expect(bounce("INCR c", from: 3, flags: 1), [0, 2, 0])
        expect(bounce("INCR c", flags: 1, error: "ERR x"), [0, 0, 1], "-EXECABORT…ERR x")
        expect(bounce("WATCH c", error: "ERR x"), [0, 0, 1], "-ERR x")
        expect(bounce("INCR b", of: bounce("INCR b"), error: "ERR x"), [1, 0, 0])
        for flags: UInt8? in [nil, 0] {
            let (subscriber, writer) = (bounce("SUBSCRIBE x", flags: flags), bounce("INCR b", flags: flags))
            expect(subscriber, [2, 0, 0])
            expectEqual([subscriber.maySubscribe, writer.maySubscribe, writer.shardRouting.hasHosts], [true, false, true])
            expectEqual(writer.shardRouting.replicasMax, 0)
        }
        let own: ClientConnection = bounce("SSUBSCRIBE c", of: connect(.cluster))
        let plain: ClientConnection = bounce("INCR c")
        expect(own, [0, 2, 0])
        expectEqual([own.maySubscribe, own.skipsReply, plain.hasReplicatedState], [true, false, true])
        let (resent, deferred) = (context.statistics.commandsResent, bounce("SSUBSCRIBE a"))
        expect(deferred, [0, 0, 0])
        expectEqual([deferred.deferredCommand != nil, context.statistics.commandsResent == resent + 1], [true, true])
        context.lifecycle.hasEndedIncarnation = true
        expect(bounce("LPOP a", of: bounce("BLPOP a 0")), [0, 0, 1], "-CLUSTERDOWN this node is stopping…")
    }

    @Test(arguments: [nil, 0] as [UInt8?]) func aStoppingNodeResendsNoSubscription(flags: UInt8?) {
        context.lifecycle.hasEndedIncarnation = true
        expect(bounce("SUBSCRIBE x", flags: flags), [0, 0, 0], "-…CLUSTERDOWN this node is stopping…")
    }

    @Test func fullDiskRefusesOnlyTheCommandsThatNeedIt() throws {
        let leader: RemoteNode = node.sharding.links[ShardID(2)].nodes[0]
        var status: ShardStatus = try #require(leader.status)
        (status.role.refusedWrites, status.diskError) = (.growing, "DISKFULL x")
        node.sharding.links.take(status, from: leader)
        for line in ["INCR a", "MSET a 1 c 1"] { expect(bounce(line), [0, 0, 0], "-DISKFULL x") }
        expect(bounce("DEL a"), [0, 0, 1])
        expect(bounce("DEL a c"), [0, 0, 1])
        expectEqual(request("SSUBSCRIBE a").routing?.channels?.sent?.shard, ShardID(2))
        let subscriber: ClientConnection = request("SSUBSCRIBE a")
        answer(.notOwner, subscriber)
        status.role.refusedWrites = .all
        node.sharding.links.take(status, from: leader)
        expect(bounce("GET a", of: bounce("DEL a")), [0, 0, 1], "-DISKFULL x")
        expect(request("SSUBSCRIBE b a"), [0, 0, 0], "-DISKFULL x")
        channels.beforeProposing()
        expect(subscriber, [0, 0, 0], "-DISKFULL x")
        sessions[1].isBusy = true
        expect(bounce("DBSIZE"), [0, 0, 0], "-BUSY…")
    }

    @Test func commandsWaitForAnUnavailableShardUntilTheTimeout() {
        expectEqual(cluster.call("CONFIG SET cross-shard-timeout-ms 13"), "+OK")
        node.sharding.links.linkEnded(to: ShardID(2).node(1))
        sessions[1].detach()
        for (line, port, flags): (String, ClientListener, UInt8?) in [
            ("INCR a", .ordinary, nil), ("DEL a b", .ordinary, nil), ("INCR a", .cluster, nil), ("INCR a", .cluster, 0),
        ] {
            let connection: ClientConnection = bounce(line, of: connect(port), flags: flags)
            for pause: UInt64 in [0, 1, 1, 1, 2, 2, 2, 4] {
                expectEqual(wait(until: resender.activeDeadline), pause)
                resender.beforeProposing()
            }
            expect(connection, [0, 0, 0], "-…CLUSTERDOWN a slot is moving…")
        }
        for flags: UInt8? in [nil, 0] { expect(bounce("INCR b", of: connect(.cluster), flags: flags), [0, 0, 0], "-…MOVED…") }
    }

    @Test func newMapEndsThePauseAndAllowsPipelining() throws {
        let connection: ClientConnection = bounce("INCR a", of: bounce("INCR a"))
        let queue: BounceQueue = try #require(connection.routing?.bounces)
        expectEqual([bounced.connections.count, resumptions], [1, 0])
        expectEqual([context.isTurnWanted, connection.awaitsOutcome, resender.leak != nil], [true, true, true])
        (queue.position, queue.attempts, queue.since) = (0, 15, context.now.instant)
        expect(connection, [0, 0, 0])
        queue.mapChanges = .max
        expect(connection, [0, 0, 2])
        expectEqual([bounced.connections.count, resumptions, queue.attempts], [0, 1, 2])
        connection.skippedProposal = 9
        bounce("INCR a", of: connection)
        expectEqual(connection.skippedProposal, 0)
        node.clients.close(connection, .atOnce)
        expectEqual(resender.activeDeadline, context.now.instant)
        expect(bounce("INCR a", of: connection), [0, 0, 0])
        expectEqual(resumptions, 3)
        let mebibyte: [UInt8] = Array(String(repeating: String(repeating: "v", count: 1024), count: 1024).utf8)
        for (words, pause): ([[UInt8]], UInt64) in [([mebibyte.dropLast()], 64), (Array(repeating: mebibyte, count: 16), 1001)] {
            bounced.retry(.command, words, database: 0, watched: [], of: connect().id)
            resender.beforeProposing()
            expectEqual(wait(until: resender.activeDeadline), pause)
            bounced.connections = []
        }
    }

    // MARK: subscriptions

    @discardableResult private func request(_ line: String, on client: ClientConnection? = nil) -> ClientConnection {
        let (connection, arguments): (ClientConnection, Arguments) = (client ?? connect(), Arguments())
        arguments.replace(with: words(line))
        _ = channels.take(node.replica.table.find(arguments[0])!, arguments, from: connection)
        channels.beforeProposing()
        return connection
    }

    private func answer(
        _ kind: SubscriptionEvent.Kind, _ connection: ClientConnection, _ text: String = "", number: UInt64? = nil,
        from shard: Int = 2
    ) {
        let event = SubscriptionEvent(
            kind: kind, number: number ?? connection.routing?.channels?.sent?.number ?? 0, bytes: Array(text.utf8))
        encodedBytes(event.append).withView { events.take($0, for: connection.id.rawValue, from: ShardID(shard)) }
    }

    @Test func subscriptionIsRepeatedUntilTheTimeoutAndAtLeastOnce() {
        expectEqual(cluster.call("CONFIG SET cross-shard-timeout-ms 13"), "+OK")
        let connection: ClientConnection = connect()
        for (pauses, delay): ([UInt64], UInt64) in [([1, 1, 1, 2, 2, 2, 4], 0), ([1, 1], 13), ([1, 1, 1, 2, 2, 2, 4], 0)] {
            request("SSUBSCRIBE a", on: connection)
            expectEqual([channels.activeDeadline == .never, channels.leak != nil], [true, true])
            for pause in pauses {
                answer(.notOwner, connection)
                channels.beforeProposing()
                expectEqual(wait(until: channels.activeDeadline), pause)
                wait(until: context.now.instant + .milliseconds(delay))
                channels.beforeProposing()
            }
            expectEqual(connection.routing?.channels?.attempts, 0)
            channels.beforeProposing()
            expect(connection, [0, 0, 0], "-CLUSTERDOWN a slot is moving…")
            connection.output.removeAll()
        }
        request("SSUBSCRIBE a", on: connection)
        answer(.done, connection, number: 0)
        answer(.done, connection, from: 0)
        connection.routing?.channels?.attempts = 3
        answer(.refused, connection, "ERR x")
        expectEqual(connection.routing?.channels?.attempts, 0)
        context.lifecycle.hasEndedIncarnation = true
        let late: ClientConnection = request("SSUBSCRIBE a")
        channels.beforeProposing()
        expect(connection, [0, 0, 0], "-ERR x")
        expect(late, [0, 0, 0], "-CLUSTERDOWN this node is stopping…")
    }

    @Test func movedChannelsResumeByMoveAndOwnerEvenInABusyShard() {
        let connection: ClientConnection = connect()
        sessions[1].isBusy = true
        for (name, epoch): (String, UInt64) in [("a", 4), ("b", 4), ("{a}1", 5), ("d", 4)] {
            answer(.moved, connection, name, number: epoch, from: 1)
        }
        expectEqual(events.busy.count, 1)
        for (names, shard) in [("a d", 2), ("b", 0), ("{a}1", 2)] {
            channels.beforeProposing()
            expectEqual(connection.routing?.channels?.sent?.request.channels, words(names))
            answer(.done, connection, from: shard)
        }
        for shard in [0, 2] { answer(.moved, connection, shard == 0 ? "a" : "d", from: shard) }
        expectEqual((0..<3).map { connection.routing?.channels?.count(in: ShardID($0)) }, [1, 0, 2])
    }

    @Test func firstChangeFindsTheSubscriptionsFromBeforeSharding() throws {
        let console: Console = try Console()
        console.ask("SSUBSCRIBE a")
        console.expect("2> KV.SHARD ENABLE => +OK\nSSUBSCRIBE b => [ssubscribe b :2]")
    }

    @Test func subscriberIsClosedIfItsAnswerWasSkippedOrItsShardIsDown() {
        let all: [ClientConnection] = ["a", "c", "b"].map { request("SSUBSCRIBE " + $0) }
        // The answers are ignored while the requests are forgotten.
        let sent: [ShardChannels.Sent?] = all.map { $0.routing?.channels?.sent.take() }
        cluster.paused = [0]
        cluster.settle()
        for (connection, one) in zip(all, sent) { connection.routing?.channels?.sent = one }
        channels.beforeProposing()
        expectEqual(all.map(\.isClosing), [true, true, false])
        sessions[0].detach()
        wait(until: context.now.instant + context.options.noLeaderGrace)
        channels.beforeProposing()
        expectEqual([all[2].isClosing, events.busy.isEmpty], [true, true])
        expectLines(context.effects.log.map(\.message), "…shard 2 has not confirmed…", "…shard 1 has not…", "…shard 0 has not…")
    }
}
