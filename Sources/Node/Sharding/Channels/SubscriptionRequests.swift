import Base
import Database
import RESP

/// Subscribes the clients of the ordinary port to shard channels in any shards, and resumes a subscription when its slot has moved
/// (docs/internals/sharding.md#shard-channels).
final class SubscriptionRequests: NodeComponent {
    /// The channels in one request. With the longest names, that is 512 KiB.
    private static let channelsMax: Int = 128

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let subscribers: Subscribers
    private let events: SubscriptionEvents
    private let responder: Responder
    private let shards: ShardEndpoints

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents) {
        self.context = context
        replica = replication.replica
        self.clients = clients.table
        subscribers = clients.subscribers
        events = clients.channelEvents
        responder = clients.responder
        shards = clients.endpoints
    }

    // MARK: commands

    /// Takes an SSUBSCRIBE or SUNSUBSCRIBE that no other request of its connection precedes.
    func take(_ request: Request, of connection: ClientConnection) -> Dispatch {
        responder.beginWait(for: request, of: connection)
        let (command, arguments): (Command, Arguments) = (request.command, request.arguments)
        let channels: ShardChannels = events.activate(connection)
        if !exchange(&channels.isComplete, with: true) && !subscribers.isMuted(connection) {
            for name in replica.machine.shardChannels(of: context.reference(to: connection)) {
                channels[name] = .shard(context.id.shard)
            }
        }
        let subscribes: Bool = command.kind == .shardSubscribe
        let names: [[UInt8]] = arguments.count > 1 ? (1..<arguments.count).map { arguments[$0].array } : channels.names
        connection.maySubscribe = true
        connection.subscriber.noteChange(by: command)
        channels.change = ShardChannels.Change(
            subscribes: subscribes, unconfirmed: names[...],
            error: subscribes
                ? Execution.refusal(ofTopics: arguments.views, 1..<arguments.count) ?? refusal(ofAll: names, channels) : nil)
        if names.isEmpty { events.confirmNext(of: channels, to: connection) }
        return .taken
    }

    /// Refuses an SSUBSCRIBE as a whole, if it is known already that a part of it would fail.
    private func refusal(ofAll names: [[UInt8]], _ channels: ShardChannels) -> String? {
        let new: [[UInt8]] = names.filter { channels[$0] == nil }
        return Execution.refusal(ofSubscriptions: new.count, beside: channels.count)
            ?? shards.refusal(by: Set(new.map(owner)).ordered(), isWrite: true)
    }

    // MARK: the end of a turn

    func beforeProposing() {
        if events.busy.isEmpty { return }
        for channels in exchange(&events.busy, with: []) {
            guard let connection = clients.open(channels.connection.rawValue), connection.routing?.channels === channels else {
                continue
            }
            channels.isListed = advance(channels, of: connection)
            if channels.isListed { events.busy.append(channels) }
        }
    }

    var activeDeadline: Instant {
        events.busy.reduce(.never) { $1.sent == nil ? min($0, max($1.notBefore, context.now.instant)) : $0 }
    }

    var leak: String? { events.busy.isEmpty ? nil : "changes of subscriptions to shard channels" }

    /// Returns false if nothing is left to do.
    private func advance(_ channels: ShardChannels, of connection: ClientConnection) -> Bool {
        if let sent = channels.sent {
            if isLost(sent) { giveUp(sent, of: connection) }
            return !connection.isClosing
        }
        if channels.notBefore > context.now.instant { return true }
        confirmWithoutShards(channels, to: connection)
        let countMax: Int = takesRareBranch("channelSentAlone") ? 1 : SubscriptionRequests.channelsMax
        if let (epoch, moved) = channels.nextMoved(countMax: countMax) {
            let shard: ShardID = owner(of: moved[0])
            send(.resume, moved.filter { owner(of: $0) == shard }, epoch: epoch, to: shard, channels, connection)
        } else if let change = channels.change, let first = change.unconfirmed.first,
            let shard = destination(of: first, in: channels)
        {
            // Only consecutive channels share a request, so that the confirmations have the order of the arguments.
            let run: ArraySlice<[UInt8]> = change.unconfirmed.prefix(countMax).prefix {
                destination(of: $0, in: channels) == shard
            }
            send(change.subscribes ? .subscribe : .unsubscribe, Array(run), epoch: 0, to: shard, channels, connection)
        } else {
            channels.attempts = 0
            return false
        }
        return true
    }

    /// Confirms the next channels for which no shard has anything to do, and finishes the command after its last one.
    private func confirmWithoutShards(_ channels: ShardChannels, to connection: ClientConnection) {
        while let change = channels.change {
            guard change.error == nil, let next = change.unconfirmed.first else {
                channels.change = nil
                return responder.endShardWait(of: connection.id) { if let error = change.error { $0.error(text: error) } }
            }
            if destination(of: next, in: channels) != nil { return }
            // The messages since the move must precede the confirmation.
            if case .moving = channels[next] { return }
            events.confirmNext(of: channels, to: connection)
        }
    }

    /// The shard that must execute the client's command for a channel, if any.
    private func destination(of channel: [UInt8], in channels: ShardChannels) -> ShardID? {
        if channels.change?.subscribes == true { return channels[channel] == nil ? owner(of: channel) : nil }
        if case .shard(let shard) = channels[channel] { return shard } else { return nil }
    }

    private func owner(of channel: [UInt8]) -> ShardID { channel.withView { context.topology.owner(of: $0) } }

    // MARK: requests

    private func send(
        _ kind: SubscriptionRequest.Kind, _ names: [[UInt8]], epoch: UInt64, to shard: ShardID, _ channels: ShardChannels,
        _ connection: ClientConnection
    ) {
        check(channels.sent == nil && !names.isEmpty, "a connection has one request for channels at a time")
        if let error = refusal(of: kind, by: shard, channels) {
            channels.attempts = 0
            return events.fail(kind, of: connection, error)
        }
        let request: SubscriptionRequest = SubscriptionRequest(
            kind, names, connection: connection.id.rawValue, user: connection.login.user, epoch: epoch)
        let endpoint: any ShardEndpoint = shards[shard]
        // This node knows the shard channels in other shards, so they are not checked by the user's rules as a whole.
        if endpoint === shards.own { endpoint.noteSubscriber(connection) } else { endpoint.noteState(of: connection) }
        shards.session(of: shard)?.registerName(of: connection)
        endpoint.propose(words: request.words)
        channels.sent = ShardChannels.Sent(request: request, endpoint: endpoint, number: endpoint.lastNumber)
    }

    private func refusal(of kind: SubscriptionRequest.Kind, by shard: ShardID, _ channels: ShardChannels) -> String? {
        // The shards have removed this node's subscribers already, and would keep a later one.
        if context.lifecycle.hasEndedIncarnation { return ErrorText.stopping }
        let timeout: Int = replica.crossShard.timeoutMilliseconds
        if channels.attempts > 1 && context.now.instant - channels.since >= .milliseconds(UInt64(timeout)) {
            return ErrorText.slotMoveTimeout(milliseconds: timeout)
        }
        // A moved subscription waits for a long script, as the shard's other subscribers do.
        return kind == .resume ? nil : shards.refusal(by: [shard], isWrite: true)
    }

    /// Whether a gap in the feed or a state file has skipped the answer, or the shard has had no leader for too long.
    private func isLost(_ sent: ShardChannels.Sent) -> Bool {
        sent.endpoint.appliedThrough >= sent.number || sent.endpoint.outage != nil || shards[sent.shard] !== sent.endpoint
    }

    private func giveUp(_ sent: ShardChannels.Sent, of connection: ClientConnection) {
        context.log(.warning, "closed subscriber \(connection.address): shard \(sent.shard) has not confirmed its subscriptions")
        clients.closeForUnknownOutcome(connection)
    }
}
