import Base
import Database
import RESP

/// Applies the shards' `SubscriptionEvent`s to the connections. It confirms a subscription at once, so that no message precedes that.
final class SubscriptionEvents {
    private let context: NodeContext
    private let clients: ClientTable
    private let subscribers: Subscribers
    private let shards: ShardEndpoints
    let counts: SubscriberCountSender
    let relays: RelayBarrier
    /// The connections for which `SubscriptionRequests` has work.
    var busy: [ShardChannels] = []

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ subscribers: Subscribers, _ shards: ShardEndpoints)
    {
        self.context = context
        self.clients = clients
        self.subscribers = subscribers
        self.shards = shards
        counts = SubscriberCountSender(context, replica, clients, shards)
        relays = RelayBarrier(context, clients, shards)
    }

    /// Returns a connection's channels, and lists them as busy.
    func activate(_ connection: ClientConnection) -> ShardChannels {
        let channels: ShardChannels = connection.routing?.channels ?? ShardChannels(connection.id)
        connection.shardRouting.channels = channels
        if !exchange(&channels.isListed, with: true) { busy.append(channels) }
        return channels
    }

    func take(_ encoded: ByteView, for number: UInt64, from shard: ShardID) {
        guard let event = SubscriptionEvent(encoded) else { return }
        let connection: ClientConnection? = clients.open(number)
        switch event.kind {
        case .counted:
            guard let count = event.bytes.withView(SubscriberCount.init) else { return }
            counts.take(count, by: number)
            if let connection, shard != context.id.shard {
                connection.routing?.noteSubscription(to: count.name, exists: event.number == 1)
                LeaderAnnouncer.noteSubscription(to: count.name, exists: event.number == 1, of: connection)
            }
        case .relayed:
            // A script of a run has a completion.
            guard let publisher = clients.open(ItemClient(rawValue: number).id.rawValue) else { return }
            relays.noteRelayed(event.number, in: shard, by: publisher)
        case .relaysApplied:
            if event.count < ShardID.countMax { relays.noteApplied(through: event.number, of: ShardID(event.count)) }
        case .position: shards.session(of: shard)?.subscribers.advance(to: event.number)
        case .moved: if let connection { takeMove(event, for: connection, from: shard) }
        case .replayExpected, .replaySettled, .replayBegins, .replayEnds:
            guard let connection else { return }
            let session: ShardSession? = shards.session(of: shard)
            let isCurrent: Bool =
                session.map { connection.routing?.isSubscribed(in: $0) == true } ?? !subscribers.isMuted(connection)
            subscribers.take(event, for: connection, from: session?.subscribers, isCurrent: isCurrent)
        case .done, .notOwner, .refused: if let connection { takeAnswer(event, for: connection, from: shard) }
        }
    }

    /// Whether a request must wait for other shards. `ClientTable.capacityIsFree` follows a change.
    @inline(never)
    func holds(_ request: Request, along route: Route, of connection: ClientConnection) -> Bool {
        // A client that kept changing its subscriptions would never get its output.
        if request.isNew && connection.heldForVersion != nil && (route.subscribes || request.command.changesSubscriptions) {
            return true
        }
        return relays.holds(request, to: route.destination, of: connection)
    }

    /// Call when all subscribers in another shard have been closed, because its feed is interrupted.
    func noteSubscribersClosed(in shard: ShardID) { if shard == .first { counts.removeAll() } }

    private func takeAnswer(_ event: SubscriptionEvent, for connection: ClientConnection, from shard: ShardID) {
        // RESET forgets the request in flight.
        guard let channels = connection.routing?.channels, let sent = channels.sent, sent.shard == shard,
            sent.number == event.number
        else { return }
        channels.sent = nil
        if event.kind == .notOwner {
            if channels.attempts == 0 { channels.since = context.now.instant }
            channels.notBefore = context.now.instant + Resender.pause(afterAttempts: channels.attempts)
            channels.attempts += 1
            return
        }
        channels.attempts = 0
        if event.kind == .refused {
            return fail(sent.request.kind, of: connection, String(decoding: event.bytes, as: UTF8.self))
        }
        for channel in sent.request.channels {
            channels[channel] = sent.request.kind == .unsubscribe ? nil : .shard(shard)
            if sent.request.kind != .resume { confirmNext(of: channels, to: connection) }
        }
    }

    private func takeMove(_ event: SubscriptionEvent, for connection: ClientConnection, from shard: ShardID) {
        // The target's messages must follow those of the source.
        subscribers.releaseHold(of: connection, from: shards.session(of: shard)?.subscribers)
        // A Cluster client subscribes again by itself, unless it has used a pinned channel and this node does that.
        if connection.listener == .cluster && connection.routing?.channels == nil {
            let message: ByteBuffer = ByteBuffer(capacity: 64)
            SubscriptionEvents.write("sunsubscribe", event.bytes, count: event.count, to: ReplyWriter(message, version: .two))
            return withExtendedLifetime(message) { subscribers.push(message.view, to: connection.id.rawValue) }
        }
        // A subscription that RESET has ended must not come back.
        let isCurrent: Bool =
            shard == context.id.shard
            ? !subscribers.isMuted(connection) : connection.routing?.channels?[event.bytes] == .shard(shard)
        if isCurrent { activate(connection)[event.bytes] = .moving(epoch: event.number) }
    }

    /// Confirms the first unconfirmed channel of the client's command, or that it has none. CLIENT REPLY does not turn this off.
    func confirmNext(of channels: ShardChannels, to connection: ClientConnection) {
        let word: StaticString = channels.change?.subscribes == true ? "ssubscribe" : "sunsubscribe"
        SubscriptionEvents.write(
            word, channels.change?.unconfirmed.popFirst(), count: channels.count,
            to: ReplyWriter(connection.output, version: connection.version))
        clients.didReply(connection)
    }

    private static func write(_ word: StaticString, _ channel: [UInt8]?, count: Int, to writer: ReplyWriter) {
        writer.push(3)
        writer.bulk(word)
        if let channel { channel.withView { writer.bulk($0) } } else { writer.null() }
        writer.integer(count)
    }

    /// A client's command gets the error. A subscriber that can't be resumed would miss messages unknowingly, so it is disconnected.
    func fail(_ kind: SubscriptionRequest.Kind, of connection: ClientConnection, _ error: String) {
        if kind == .resume {
            context.log(.warning, "closed subscriber \(connection.address): it can't follow a moved shard channel: \(error)")
            clients.close(connection, .afterOutput)
        } else {
            connection.routing?.channels?.change?.error = error
        }
    }
}
