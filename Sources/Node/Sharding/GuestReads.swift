import Base
import Database
import RESP

/// Serves reads that have no connection on this node: those of guests, and this shard's part of a command for all shards. They share
/// the read index of the node's own reads, and are linearizable.
final class GuestReads {
    /// Replies are passed on whenever they reach this size.
    private static let flushBytes: Int = 1 << 20

    private let context: NodeContext
    private let replica: Replica
    private let queue: ReadIndexQueue
    private let clients: ClientTable
    private let misses: MissedKeys
    private let deliveries: DeliveryRouter
    private let arguments: Arguments = Arguments()
    private let replies: ByteBuffer = ByteBuffer()

    init(
        _ context: NodeContext, _ replica: Replica, _ queue: ReadIndexQueue, _ clients: ClientTable, _ misses: MissedKeys,
        _ deliveries: DeliveryRouter
    ) {
        (self.context, self.replica, self.queue) = (context, replica, queue)
        (self.clients, self.misses, self.deliveries) = (clients, misses, deliveries)
    }

    static func appendItem(
        _ arguments: Arguments, of connection: ClientConnection, version: RESPVersion, options: GuestReadOptions,
        to items: ByteBuffer
    ) {
        CommandBatch.appendItem(
            database: connection.database,
            connection: options.rawValue | (connection.isNoTouch ? GuestReadOptions.noTouch.rawValue : 0),
            version: version, user: connection.login.user, arguments: arguments, to: items)
    }

    static func areWellFormed(_ items: ByteView) -> Bool {
        var reader: ByteReader = ByteReader(items)
        let arguments: Arguments = Arguments()
        while reader.remaining > 0 {
            if CommandBatch.item(&reader, end: items.count, arguments: arguments)?.kind != .command { return false }
        }
        return true
    }

    /// Executes well-formed reads once the read index is applied.
    ///
    /// - Parameters:
    ///   - replyBytesMax: the largest reply that the guest has memory for.
    ///   - unsentBytes: the size of the earlier replies that still take memory.
    ///   - answer: gets the next replies, each after its length as a UInt32, and their number. Every read is answered.
    func submit(
        _ items: [UInt8], of guest: NodeID, replyBytesMax: Int, unsentBytes: @escaping () -> Int,
        answer: @escaping (ByteView, Int) -> Void
    ) {
        queue.open().tasks.append { [unowned self] outcome in
            items.withView { items in
                var (reader, count): (ByteReader, Int) = (ByteReader(items), 0)
                while let item = CommandBatch.item(&reader, end: items.count, arguments: arguments) {
                    let limit: Int = max(MemoryReport.workBytesMin, min(replyBytesMax, clients.memoryLimit - unsentBytes()))
                    replies.appendWithLength {
                        execute(item, of: guest, outcome, limit: min(limit, StateMachine.guestReplyBytesMax))
                    }
                    count += 1
                    if replies.count < GuestReads.flushBytes && reader.remaining > 0 { continue }
                    answer(replies.view, count)
                    replies.removeAll()
                    count = 0
                }
            }
        }
    }

    private func execute(_ item: CommandBatch.Item, of guest: NodeID, _ outcome: ReadQueue.Outcome, limit: Int) {
        let (machine, writer): (StateMachine, ReplyWriter) = (replica.machine, ReplyWriter(replies, version: item.version))
        guard case .confirmed(let wall) = outcome else {
            if case .refused(let error) = outcome { writer.error(text: error) }
            return
        }
        guard let command = replica.table.command(for: arguments.views)?.takeUnretainedValue(),
            command.scope(of: arguments) == .read, command.body != nil, !command.runsScript
        else { return writer.error(text: "ERR shard \(context.id.shard) can't serve this command as a read") }
        let options: GuestReadOptions = GuestReadOptions(rawValue: item.connection)
        if options.contains(.ownSubscribers), let query = SubscriberQuery(command) {
            return query.answer(arguments, for: guest, machine, writer)
        }
        let start: Int = replies.count
        context.statistics.reads += 1
        replies.limitGrowth(to: limit)
        machine.read(
            command, arguments: arguments, database: item.database, readTime: wall, random: context.random.next(), reply: writer,
            user: item.user, tracksAccess: !options.contains(.noTouch))
        if replies.endLimit() {
            replies.truncate(to: start)
            writer.error(text: Execution.replyTooLarge(limit: limit, wasExecuted: false))
        }
        if !machine.execution.events.isEmpty { misses.propose(database: item.database) }
        if !machine.execution.deliveries.isEmpty { deliveries.deliver() }
    }
}
