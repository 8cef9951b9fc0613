import Base
import Database
import RESP

/// Encodes a `TransactionRequest`, and sends it to its home.
final class TransactionSender {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let shards: ShardEndpoints

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientComponents) {
        self.context = context
        self.replica = replica
        self.clients = clients.table
        shards = clients.endpoints
    }

    /// The cluster version that this shard and all of these are known to have.
    func commonVersion(of all: [ShardID]) -> ClusterVersion {
        all.reduce(replica.clusterVersion) { min($0, shards.session(of: $1)?.clusterVersion ?? $0) }
    }

    private func isTyped(among all: [ShardID]) -> Bool { commonVersion(of: all) >= .typedOutcomes }

    /// - Parameter all: the shards that `send` gets in this turn.
    func encode(
        _ request: StoredRequest, limit: AnnouncedLimit? = nil, options: TransactionOptions?, among all: [ShardID] = [],
        into arguments: Arguments
    ) {
        var options: TransactionOptions? = options
        options?.isTyped = isTyped(among: all)
        arguments.replace(with: request.words)
        arguments.replace(
            with: TransactionRequest.leadingWords(
                request.item.kind, arguments, connection: request.item.connection, watched: request.watched,
                context.topology.slots, replica.table, context.topology.rules, limit: limit, options: options) + request.words)
    }

    /// The least working memory among the shards and this node's own.
    func workBytes(of all: [ShardID]) -> Int {
        all.reduce(replica.machine.memory.budget.workBytes) {
            min($0, shards.session(of: $1)?.leaderStatus?.workBytes ?? .max)
        }
    }

    /// - Parameter request: its arguments are those of a `TransactionRequest`.
    func send(
        _ request: Request, to home: ShardID, among all: [ShardID], for connection: ClientConnection,
        then completion: @escaping (TransactionOutcome) -> Void
    ) {
        var request: Request = request
        request.item.kind = .internalCommand
        for session in all.compactMap(shards.session) { connection.shardRouting.noteWrite(in: session) }
        let mayOvertakeReplica: Bool = home != context.id.shard && all.contains(context.id.shard)
        // Until the reply, the request is kept for a retry, and another copy for the command log.
        let charge: MemoryCharge = MemoryCharge(to: context.account, bytes: 2 * request.arguments.byteCount)
        shards[home].write(request, of: connection) { [unowned self, id = connection.id, isTyped = isTyped(among: all)] reply in
            charge.bytes = 0
            let outcome: TransactionOutcome =
                switch reply {
                case .reply(let bytes): TransactionOutcome(bytes, isTyped: isTyped)
                case .locked: .moved
                case .unknown: .unknown
                }
            if case .reply = outcome, mayOvertakeReplica { clients[id]?.shardRouting.transactionEndedAt = context.now.instant }
            completion(outcome)
        }
    }
}
