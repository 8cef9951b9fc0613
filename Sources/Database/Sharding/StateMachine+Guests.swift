import Base
import RESP

/// Answers the node-local commands in a guest's transaction. The guest sends only those that need no connection.
final class GuestTransactionHost: TransactionHost {
    func answer(_ command: Command, _ arguments: Arguments, _ reply: ReplyWriter) -> ReplyWriter {
        if command.kind == .ping && arguments.count == 1 {
            reply.simple("PONG")
        } else if command.kind == .echo || command.kind == .ping && arguments.count == 2 {
            reply.bulk(arguments[1])
        } else {
            reply.error(text: "ERR wrong number of arguments for '\(command.fullName)' command")
        }
        return reply
    }

    func didExecute(_ command: Command, _ arguments: Arguments) {}
    func didReplyWithoutExecuting() {}
    var replyShift: Int { 0 }
    func didRetractReplies(selecting database: Int?) {}
}

extension StateMachine {
    /// The longest reply to a guest's read or script. It fits into one record of a feed.
    package static let guestReplyBytesMax: Int = 600 << 20

    /// Nil in an unsharded cluster.
    package var shard: ShardState? { execution.shard }
    package var feeds: GuestFeeds? { execution.deliveries.feeds }

    /// Executes the current item for a client that is not connected to this node. A guest's reply goes into its feed.
    @inline(__always)
    package func executeForOtherNode(discarding writer: ReplyWriter) {
        if isGuestBatch { executeForGuest(discarding: writer) } else { execute(reply: writer) }
    }

    @inline(never)
    private func executeForGuest(discarding writer: ReplyWriter) {
        let item: Item = current
        // Other internal commands get no reply, and may trim or remove the feed while it is being written.
        let isAnswered: Bool =
            item.kind != .internalCommand || TransactionRequest.isRequest(arguments)
            || InternalCommand.changeSetting.isNamed(by: arguments[0]) || InternalCommand.clientOrder.isNamed(by: arguments[0])
        guard isAnswered, item.connection != 0, let feeds, let feed = feeds.feed(of: item.owner, item.incarnation) else {
            return execute(reply: writer)
        }
        let subscriptions: SubscriptionCounts = subscriptionCountsIfAny(of: item.client)
        let start: Int = FeedRecord.begin(.reply, item.number, in: feed.bytes)
        let limit: Int = replyLimit(ofGuest: item.owner, feeds)
        feed.bytes.limitGrowth(to: limit)
        feeds.beginReply(in: feed)
        databaseSelectedByTransaction = nil
        let changes: UInt64 = execution.changes
        execution.local.polls.wasScriptIdle = nil
        execute(
            reply: ReplyWriter(feed.bytes, version: item.version), host: item.kind == .transaction ? GuestTransactionHost() : nil)
        // A long script is no poll.
        if (execution.local.polls.wasScriptIdle ?? (execution.changes == changes)) && !isSuspended {
            FeedRecord.markReplyUnchanged(start, in: feed.bytes)
        }
        if !isSuspended { return endReply(to: item, at: start, in: feed, limit: limit, subscriptions) }
        execution.afterScriptEnds { [unowned self] in endReply(to: item, at: start, in: feed, limit: limit, subscriptions) }
    }

    /// Every replica and the guest hold all replies of an entry at once, so those share the working memory.
    private func replyLimit(ofGuest guest: NodeID, _ feeds: GuestFeeds) -> Int {
        // A guest announces what it can spare without its overdraft.
        let announced: Int = execution.indexes.replyAllowances.limitBytes(of: guest).map { max(1 << 20, 2 * $0) } ?? .max
        let remaining: Int = max(64 << 10, min(execution.budget.workBytes, announced) - feeds.openReplyBytes)
        return min(remaining, feeds.account.overdraftShareBytes, StateMachine.guestReplyBytesMax)
    }

    private func subscriptionCountsIfAny(of client: ClientReference) -> SubscriptionCounts {
        execution.pubSub.subscriptions.count == 0 ? SubscriptionCounts() : subscriptionCounts(of: client)
    }

    private func endReply(to item: Item, at start: Int, in feed: GuestFeed, limit: Int, _ subscriptionsBefore: SubscriptionCounts)
    {
        let output: ByteBuffer = feed.bytes
        if hasBouncedItem {
            _ = output.endLimit()
            output.truncate(to: start)
            return feeds?.endReply() ?? ()
        }
        if output.endLimit() || output.count - start > UInt32.max {
            output.truncate(to: start + FeedRecord.headerBytes)
            ReplyWriter(output).error(text: ErrorText.replyTooLarge(limit: limit, wasExecuted: true))
        }
        if isWaiting || pendingDelivery != 0 {
            FeedRecord.rewrite(start, kind: isWaiting ? .blocked : .reply, detail: pendingDelivery, in: output)
        }
        if item.kind == .internalCommand && output.count == start + FeedRecord.headerBytes
            && TransactionRequest.isRequest(arguments)
        {
            FeedRecord.rewrite(start, kind: .parked, detail: 0, in: output)
        }
        FeedRecord.end(start, in: output)
        feeds?.openReplyBytes += output.count - start
        let subscriptions: SubscriptionCounts = subscriptionCountsIfAny(of: item.client)
        if subscriptions != subscriptionsBefore {
            FeedRecord.begin(.subscriptions, item.connection, subscriptions.packed, in: output)
        }
        if let database = databaseSelectedByTransaction {
            FeedRecord.begin(.selected, item.connection, UInt64(database), in: output)
        }
        feeds?.endReply()
    }

    /// Creates the feeds of a state that has just become a shard, or was loaded.
    func startFeeds() {
        if let shard { start(GuestFeeds(shard: shard.record.shard, after: appliedIndex)) }
    }

    func start(_ feeds: GuestFeeds) {
        execution.deliveries.feeds = feeds
        feeds.bytesMax = feedBytesMax
        feeds.account = execution.deliveries.account
    }
}
