import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Commands and subscriptions that a shard sends back to the node of shard 1.
/// Shard 0 has the key `b`, shard 1 has `c`, and shard 2 has `a`.
@Suite struct ResendingTests {
    /// Sends commands back, and is never sent any.
    private final class BouncingShard: ShardEndpoint {
        let shard: ShardID
        let lastNumber: UInt64 = 0
        let appliedThrough: UInt64 = 0
        let outage: String? = nil
        let holdsDeliveryLease: Bool = true
        var resumptions: Int = 0

        init(_ number: Int) { shard = ShardID(number) }

        func poll(_ request: Request, of connection: ClientConnection) {}
        func propose(words: [[UInt8]]) { if words[0] == [InternalCommand.clientResumed.rawValue] { resumptions += 1 } }
        func confirm(deliveries: [UInt64]) {}
        func refusal(bytes: Int, isWrite: Bool, mayGrow: @autoclosure () -> Bool) -> String? { nil }
        func isCongested(forBytes bytes: Int) -> Bool { false }
        func admit(_ request: Request, of connection: ClientConnection) -> Admission { .write }
        func write(_ request: Request, of connection: ClientConnection, then completion: Completion?) -> Dispatch { .taken }
        func read(_ request: Request, of connection: ClientConnection, options: GuestReadOptions, then completion: Completion?) {}
        func noteState(of connection: ClientConnection) {}
        func noteSubscriber(_ connection: ClientConnection) {}
    }

    private let sources: [BouncingShard] = (0...3).map(BouncingShard.init)
    private var resumptions: Int { sources[2].resumptions }
    private let cluster: MiniCluster
    private let context: NodeContext
    private let node: NodeComponents
    private let bounced: BouncedCommands
    private let resender: Resender
    private let events: SubscriptionEvents
    private let channels: SubscriptionRequests
    private var sessions: [ShardSession] { node.sharding.endpoints.sessions }

    init() throws {
        cluster = try .serving(shards: 3)
        (context, node) = (cluster.machines[1].node!.context, cluster.machines[1].node!.components)
        bounced = node.clients.bounced
        resender = node.sharding.resender
        events = node.clients.channelEvents
        channels = node.sharding.channels
    }

    private func connect(_ port: ClientListener = .ordinary, pipelining count: Int = 0) -> ClientConnection {
        let connection: ClientConnection = node.clients.table[cluster.connect(cluster.machines[1], to: port)]!
        connection.addRequests(.logged, count: count, in: ShardID(2))
        return connection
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
        if connection.isIdle { connection.addRequests(.logged, in: ShardID(shard)) }
        bounced.take(bounce, of: connection.id, from: sources[shard])
        return connection
    }

    /// Makes the first attempt, and compares the number of items for each shard and the client's replies.
    private func expect(
        _ connection: ClientConnection, _ items: [UInt64], _ reply: String = "", sourceLocation: SourceLocation = #_sourceLocation
    ) {
        func numbers() -> [UInt64] {
            [sessions[0].queue.nextNumber, node.replication.proposer.lastNumber, sessions[1].queue.nextNumber]
        }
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
        expect(bounce("INCR b", of: bounce("INCR b", of: connect(pipelining: 2)), error: "ERR x"), [1, 0, 0])
        for flags: UInt8? in [nil, 0] {
            let (subscriber, writer) = (bounce("SUBSCRIBE x", flags: flags), bounce("INCR b", flags: flags))
            expect(subscriber, [2, 0, 0])
            expectEqual([subscriber.maySubscribe, writer.maySubscribe, writer.shardRouting.hasHosts], [true, false, true])
            expectEqual(writer.shardRouting.replicasMax, 0)
        }
        let own: ClientConnection = bounce("SSUBSCRIBE c", of: connect(.cluster))
        let plain: ClientConnection = bounce("INCR c")
        expect(own, [0, 2, 0])
        expectEqual([own.maySubscribe, own.replyMode.discards, plain.hasReplicatedState], [true, false, true])
        let (resent, deferred) = (context.statistics.commandsResent, bounce("SSUBSCRIBE a"))
        expect(deferred, [0, 0, 0])
        expectEqual([deferred.requests.call != nil, context.statistics.commandsResent == resent + 1], [true, true])
        context.lifecycle.hasEndedIncarnation = true
        expect(
            bounce("LPOP a", of: bounce("BLPOP a 0", of: connect(pipelining: 2))), [0, 0, 1],
            "-CLUSTERDOWN this node is stopping…")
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
        expect(bounce("GET a", of: bounce("DEL a", of: connect(pipelining: 2))), [0, 0, 1], "-DISKFULL x")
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
        let connection: ClientConnection = bounce("INCR a", of: bounce("INCR a", of: connect(pipelining: 2)))
        let attempts: Attempts = try #require(connection.routing?.attempts)
        expectEqual([bounced.connections.count, resumptions], [1, 0])
        expectEqual([context.isTurnWanted, connection.requests.isHeld, resender.leak != nil], [true, true, true])
        attempts.position = 0
        attempts.count = 15
        attempts.since = context.now.instant
        expect(connection, [0, 0, 0])
        attempts.mapChanges = .max
        expect(connection, [0, 0, 2])
        expectEqual([bounced.connections.count, resumptions, attempts.count], [0, 1, 2])
        bounce("INCR a", of: connection)
        node.clients.table.close(connection, .atOnce)
        expectEqual(resender.activeDeadline, context.now.instant)
        expect(bounce("INCR a", of: connection), [0, 0, 0])
        expectEqual(resumptions, 3)
        let mebibyte: [UInt8] = Array(String(repeating: String(repeating: "v", count: 1024), count: 1024).utf8)
        for (words, pause): ([[UInt8]], UInt64) in [([mebibyte.dropLast()], 64), (Array(repeating: mebibyte, count: 16), 1001)] {
            let waiting: ClientConnection = connect()
            waiting.requests.beginWait(for: .shards)
            bounced.retry(StoredRequest(waiting.item(.command), words, from: ShardID(1)), of: waiting.id)
            resender.beforeProposing()
            expectEqual(wait(until: resender.activeDeadline), pause)
            bounced.connections = []
        }
    }

    @Test func bouncedCommandKeepsItsReplySkipped() {
        let connection: ClientConnection = connect()
        connection.skipNextReply()
        expect(bounce("INCR a", of: connection), [0, 0, 1])
        expect(bounce("INCR a", of: connection, error: "ERR skipped"), [0, 0, 0])
        expect(bounce("INCR a", of: connection, error: "ERR next"), [0, 0, 0], "-ERR next")
    }

    /// A node sends a setting in this form if it doesn't know yet that the cluster is sharded.
    @Test func bounceOfAWriteWithACompletionEndsItsClientsWait() throws {
        let bench: GuestBench = try GuestBench()
        // A shard bounces nothing while it has its original slots.
        try bench.cluster.moveSlot(of: "b", from: 0, to: 1)
        let (client, responder): (ClientConnection, Responder) = (bench.client(), bench.clients.responder)
        client.requests.beginWait(for: .shards)
        bench.clients.own.write(bench.request("KV.SET-PARAMETER volatile-channels c", of: client), of: client) { outcome in
            guard case .reply(let reply) = outcome else { return responder.giveUp(on: client.id) }
            responder.endShardWait(of: client.id) { $0.preformatted(reply) }
        }
        bench.resume()
        expectLines([bench.replies(client)], "-TRYAGAIN the cluster has just been sharded…")
        expectEqual([client.isIdle, client.isClosing, bench.clients.callbacks.isEmpty], [true, false, true])
        expectEqual(bench.components.replication.replica.shardState?.bounces.clients.isEmpty, true)
    }

    @Test(arguments: ["INCR c", "INCR a"]) func deletedUsersClientIsClosedAfterTheReplyToABouncedRequest(line: String) throws {
        expectEqual(ShardedClient(cluster, on: 1)("ACL SETUSER u on nopass ~* +@all"), "+OK")
        let client: ShardedClient = ShardedClient(cluster, on: 1)
        expectEqual(client("AUTH u p"), "+OK")
        let connection: ClientConnection = try #require(node.clients.table[client.id])
        connection.requests.beginWait(for: .shards)
        expectEqual(ShardedClient(cluster, on: 1)("ACL DELUSER u"), ":1")
        expectEqual(connection.isClosing, false)
        bounced.retry(StoredRequest(connection.item(.command), words(line), from: ShardID(1)), of: connection.id)
        resender.beforeProposing()
        expectLines([client("PING")], "-NOPERM…")
        expectEqual([connection.isIdle, connection.isClosing], [true, true])
    }

    // MARK: subscriptions

    @discardableResult private func request(_ line: String, on client: ClientConnection? = nil) -> ClientConnection {
        let (connection, arguments): (ClientConnection, Arguments) = (client ?? connect(), Arguments())
        arguments.replace(with: words(line))
        let command: Command = node.replication.replica.table.find(arguments[0])!
        _ = channels.take(Request(command: command, arguments: arguments, item: connection.item(.command)), of: connection)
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
        let busy: [ShardChannels] = exchange(&events.busy, with: [])
        cluster.paused = [0]
        cluster.run(milliseconds: 1)
        events.busy = busy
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
