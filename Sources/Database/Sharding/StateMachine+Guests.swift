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
            || arguments[0].array == [InternalCommand.changeSetting.rawValue]
        guard isAnswered, item.connection != 0, let feeds, let feed = feeds.feed(of: item.owner, item.incarnation) else {
            return execute(reply: writer)
        }
        let subscriptions: SubscriptionCounts = subscriptionCountsIfAny(of: item.client)
        let start: Int = FeedRecord.begin(.reply, item.number, in: feed.bytes)
        // As for a local client, a plain write's reply is not limited: it may hold the only copy of removed data.
        if !isPlainWrite { feed.bytes.limitGrowth(to: guestReplyLimit) }
        feeds.beginReply(in: feed)
        databaseSelectedByTransaction = nil
        execute(
            reply: ReplyWriter(feed.bytes, version: item.version), host: item.kind == .transaction ? GuestTransactionHost() : nil)
        if !isSuspended { return endReply(to: item, at: start, in: feed, subscriptions) }
        execution.afterScriptEnds { [unowned self] in endReply(to: item, at: start, in: feed, subscriptions) }
    }

    /// Every replica holds all replies of an entry at once, so they share the working memory. Small replies always fit.
    private var guestReplyLimit: Int {
        min(max(64 << 10, execution.budget.workBytes - (feeds?.openReplyBytes ?? 0)), StateMachine.guestReplyBytesMax)
    }

    private func subscriptionCountsIfAny(of client: ClientReference) -> SubscriptionCounts {
        execution.pubSub.subscriptions.count == 0 ? SubscriptionCounts() : subscriptionCounts(of: client)
    }

    private func endReply(to item: Item, at start: Int, in feed: GuestFeed, _ subscriptionsBefore: SubscriptionCounts) {
        let output: ByteBuffer = feed.bytes
        if output.endLimit() || output.count - start > UInt32.max {
            output.truncate(to: start + FeedRecord.headerBytes)
            ReplyWriter(output).error(text: Execution.replyTooLarge(limit: guestReplyLimit, wasExecuted: true))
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
        guard let shard else { return }
        execution.deliveries.feeds = GuestFeeds(shard: shard.record.shard, after: appliedIndex)
        feeds?.bytesMax = feedBytesMax
    }
}
