import Base
import Database
import RESP

/// Who gets the reply to an item that this node has proposed to its own shard. The raw value is the item's connection.
enum ItemClient {
    case connection(ConnectionID)
    /// The item is a part of that connection's request, and its reply goes to `CallbackWrites`.
    case callback(ConnectionID)

    /// No connection's id has this bit.
    private static let callbackBit: UInt64 = 1 << 62

    init(rawValue: UInt64) {
        let id: ConnectionID = ConnectionID(rawValue & ~ItemClient.callbackBit)
        self = id.rawValue == rawValue ? .connection(id) : .callback(id)
    }

    var id: ConnectionID {
        switch self {
        case .connection(let id), .callback(let id): id
        }
    }

    var rawValue: UInt64 {
        switch self {
        case .connection(let id): id.rawValue
        case .callback(let id): id.rawValue | ItemClient.callbackBit
        }
    }
}

/// Collects the replies to the writes in this node's shard that have a completion.
final class CallbackWrites: NodeComponent {
    private final class Write {
        let number: UInt64
        let reply: ByteBuffer = ByteBuffer(capacity: 64)
        let completion: ShardEndpoint.Completion
        /// The last `Replica.generation` in which it is known not to have been answered.
        var generation: UInt64
        /// The entry in which it was last executed.
        var entry: LogIndex = .zero

        init(number: UInt64, generation: UInt64, _ completion: @escaping ShardEndpoint.Completion) {
            self.number = number
            self.generation = generation
            self.completion = completion
        }
    }

    private let context: NodeContext
    private let replica: Replica
    private var writes: NumberMap<Write> = NumberMap()
    /// Writes whose reply may still be being written. A transaction's request is executed twice: at its start, and for its reply.
    private var executed: [Write] = []
    private var generation: UInt64 = 0

    init(_ context: NodeContext, _ replica: Replica) {
        self.context = context
        self.replica = replica
    }

    var isEmpty: Bool { writes.isEmpty }

    func add(number: UInt64, _ completion: @escaping ShardEndpoint.Completion) {
        let write: Write = Write(number: number, generation: replica.generation, completion)
        write.reply.charge(to: context.account)
        writes[number] = write
    }

    /// The writer for an item of this node; nil if it has no completion.
    func writer(for item: StateMachine.Item, on machine: StateMachine) -> ReplyWriter? {
        guard let write = writes[item.number] else { return nil }
        // A script of the replaced state may have written a part of a reply.
        if write.generation != replica.generation { write.reply.removeAll() }
        write.generation = replica.generation
        write.entry = machine.appliedIndex.next
        executed.append(write)
        if case .command = item.kind { write.reply.limitGrowth(to: context.account.overdraftShareBytes) }
        return ReplyWriter(write.reply, version: item.version)
    }

    func complete(_ number: UInt64, with reply: ShardReply) { writes.removeValue(forKey: number)?.completion(reply) }

    func beforeProposing() {
        if generation != replica.generation { followNewState() }
        if executed.isEmpty { return }
        let applied: LogIndex = replica.appliedIndex
        for write in exchange(&executed, with: []) where write.generation == generation {
            if applied < write.entry {
                executed.append(write)
            } else if write.reply.endLimit() {
                let error: String = ErrorText.replyTooLarge(limit: context.account.overdraftShareBytes, wasExecuted: true)
                encodedError(error).withView { complete(write.number, with: .reply($0)) }
            } else if !write.reply.isEmpty {
                // The first execution of a transaction's request writes nothing.
                withExtendedLifetime(write) { complete(write.number, with: .reply(write.reply.view)) }
            }
        }
    }

    /// A state file has replaced the entries in which writes may have been answered.
    private func followNewState() {
        generation = replica.generation
        let last: (incarnation: Incarnation, number: UInt64)? = replica.machine.lastApplied(of: context.id)
        let applied: UInt64 = last?.incarnation == context.incarnation ? last?.number ?? 0 : 0
        for write in orderedWrites where write.generation != generation {
            if write.number <= applied { complete(write.number, with: .unknown) }
            executed.removeAll { $0 === write }
            write.reply.removeAll()
            write.generation = generation
        }
    }

    private var orderedWrites: [Write] { writes.values.ordered { $0.number < $1.number } }

    func afterProposing() {
        if !writes.isEmpty && replica.isRefusingCommands { for write in orderedWrites { complete(write.number, with: .unknown) } }
    }

    var leak: String? {
        if !writes.isEmpty { return "commands for several shards" }
        return replica.machine.areTransactionsIdle ? nil : "a lock, a parked command or an open transaction"
    }
}
