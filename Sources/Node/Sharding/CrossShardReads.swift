import Base
import Database
import RESP

/// Serves MGET, EXISTS and TOUCH across shards without locks and without writing to any log.
///
/// It asks all shards in rounds. Each gives a stamp that changes with its keys (`StateMachine.readStamp`). If two consecutive rounds
/// have the same stamps and the second met no lock, the values were all current at the moment between the rounds. Only the second
/// needs a read index, so the first round fetches nothing but stamps.
final class CrossShardReads {
    private final class Read {
        let command: Command
        let split: CommandSplit
        let parts: [[[UInt8]]]
        let connection: ConnectionID
        let fallback: (ClientConnection) -> Void
        var round: Int = 0
        var previous: [[UInt8]] = []
        var stamps: [[UInt8]] = []
        var replies: PartialReplies
        var missing: Int = 0
        var metLock: Bool = false

        init(
            _ command: Command, _ words: ArraySlice<[UInt8]>, _ split: CommandSplit, _ connection: ConnectionID,
            _ account: MemoryAccount,
            _ fallback: @escaping (ClientConnection) -> Void
        ) {
            (self.command, self.split, self.connection, self.fallback) = (command, split, connection, fallback)
            replies = PartialReplies(count: 0, account)
            parts = split.parts.map { $0.indexes.map { words[words.startIndex + $0] } }
        }
    }

    /// Keys that keep changing need locks.
    private static let roundsMax: Int = 3

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let requests: ShardRequests

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ requests: ShardRequests) {
        (self.context, self.replica, self.clients, self.requests) = (context, replica, clients, requests)
    }

    /// - Parameter fallback: runs the command as a transaction.
    func read(
        _ command: Command, _ words: ArraySlice<[UInt8]>, _ split: CommandSplit, for connection: ClientConnection,
        otherwise fallback: @escaping (ClientConnection) -> Void
    ) {
        context.statistics.crossShardReads += 1
        ask(Read(command, words, split, connection.id, context.account, fallback), connection)
    }

    private func ask(_ read: Read, _ connection: ClientConnection) {
        read.round += 1
        read.previous = read.stamps
        read.stamps = Array(repeating: [], count: read.parts.count)
        read.replies = PartialReplies(count: read.parts.count, context.account)
        read.missing = read.parts.count
        let (arguments, options): (Arguments, GuestReadOptions) = (Arguments(), read.round == 1 ? .stampOnly : .stamped)
        for (position, part) in read.split.parts.enumerated() {
            arguments.replace(with: read.parts[position])
            requests.read(read.command, arguments, in: part.shard, for: connection, options: options) { [unowned self] reply in
                take(reply ?? .empty, at: position, of: read)
            }
        }
    }

    private func take(_ reply: ByteView, at position: Int, of read: Read) {
        if reply.count >= GuestReads.stampBytes && reply[0] == GuestReads.stampMark {
            read.stamps[position] = reply.slice(0, GuestReads.stampBytes).array
            read.replies.set(reply.dropFirst(GuestReads.stampBytes), at: position)
        } else if reply.isEmpty {
            read.metLock = true
        } else {
            read.replies.set(reply, at: position)
        }
        read.missing -= 1
        guard read.missing == 0, let connection = clients.open(read.connection.rawValue) else { return }
        let replies: [[UInt8]] = read.replies.take()
        let hasFailed: Bool = replies.contains { $0.first == UInt8(ascii: "-") }
        if hasFailed || !read.metLock && read.stamps == read.previous {
            return requests.finish(read.connection, isRead: true) {
                read.split.merge(replies, replica.machine.execution, random: 0, to: $0)
            }
        }
        let needsLocks: Bool = read.metLock || read.round == CrossShardReads.roundsMax
        if let error = requests.refusal(by: read.split.parts.map(\.shard), bytes: 0, isWrite: needsLocks, mayGrow: false) {
            return requests.finish(read.connection) { $0.error(text: error) }
        }
        if !needsLocks { return ask(read, connection) }
        context.statistics.crossShardReadFallbacks += 1
        read.fallback(connection)
    }
}
