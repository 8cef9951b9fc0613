import Base
import RESP

/// A shard's part in the subscriptions to its shard channels: it executes `SubscriptionRequest`s, and ends subscriptions when slots leave.
struct ShardChannelHost {
    let execution: Execution

    func execute(_ arguments: Arguments, users: Users) {
        guard execution.isSharded, let request = SubscriptionRequest(arguments) else { return }
        let item: StateMachine.Item = execution.item
        let client: ClientReference = ClientReference(
            owner: item.owner, incarnation: item.incarnation, connection: request.connection)
        func answer(_ kind: SubscriptionEvent.Kind, _ error: String = "") {
            execution.deliveries.notify(client, of: SubscriptionEvent(kind: kind, number: item.number, bytes: Array(error.utf8)))
        }
        defer { execution.endCommand() }
        let slots: [Int] = request.channels.map { $0.withView(execution.rules.slot) }
        if !request.channels.allSatisfy({ $0.withView(execution.owns) }) { return answer(.notOwner) }
        if request.kind == .unsubscribe {
            for channel in request.channels { channel.withView { _ = execution.removeSubscription(.shard, $0, client) } }
            return answer(.done)
        }
        if let error = denial(of: request, users)
            ?? execution.refusal(ofSubscribing: .shard, arguments.views, 2..<arguments.count, by: client)
        {
            return answer(.refused, error)
        }
        var starts: [UInt64?] = slots.map { _ in nil }
        if request.kind == .resume {
            if execution.historyLimits.isOff { return answer(.refused, "the message history is turned off") }
            let arrivals: SlotArrivals = SlotArrivals(of: execution)
            starts = slots.map { arrivals.sequence(of: $0, epoch: request.epoch) }
            if starts.contains(nil) { return answer(.refused, "later moves have overtaken the subscription") }
        }
        let missed: [MissedMessages] = zip(request.channels, starts).compactMap { channel, start in
            channel.withView { subscribe(client, to: $0, after: start) }
        }
        answer(.done)
        execution.send(missed, to: client)
    }

    /// The client's node has checked the permissions, but it may not have applied their last change.
    private func denial(of request: SubscriptionRequest, _ users: Users) -> String? {
        guard let user = users[id: request.user], request.channels.allSatisfy({ user.maySubscribe(to: $0, .shard) }),
            request.kind == .resume || execution.table.find(ByteView("ssubscribe")).map(user.mayRun) == true
        else { return "NOPERM No permissions to access a channel" }
        return nil
    }

    /// - Parameter start: the client has all messages up to this sequence number, whatever is stored for its name.
    private func subscribe(_ client: ClientReference, to channel: ByteView, after start: UInt64?) -> MissedMessages? {
        if !execution.addSubscription(.shard, channel, client) { return nil }
        guard let start else { return execution.resumeByName(.shard, channel, client) }
        _ = execution.resumeSubscription(.shard, channel, client)
        let named: NamedSubscribers = execution.indexes.namedSubscribers
        if named.name(of: client) != nil { named.setCompleteSince(.shard, channel, client, start, execution) }
        return MissedMessages(kind: .shard, topic: channel.array, after: start)
    }

    /// Call on the source of a move, at its commit point.
    func endSubscriptions(to leaving: KeySelection, epoch: UInt64) {
        let names: [[UInt8]] = execution.pubSub.subscriptions.names(.shard, matching: nil).filter {
            $0.withView(leaving.contains)
        }
        for name in names.ordered(by: { $0.lexicographicallyPrecedes($1) }) {
            name.withView { channel in
                for client in execution.pubSub.subscriptions.find(.shard, channel).map({ Array($0.subscribers) }) ?? [] {
                    execution.removeSubscription(.shard, channel, client)
                    let count: Int = execution.pubSub.subscriptions.counts(of: client).shards
                    execution.deliveries.notify(
                        client, of: SubscriptionEvent(kind: .moved, number: epoch, count: count, bytes: name))
                }
            }
        }
    }
}
