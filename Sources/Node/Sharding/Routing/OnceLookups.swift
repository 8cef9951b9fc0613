import Base
import Database
import RESP

/// Looks up the id of a KV.ONCE request before it is refused. An earlier attempt may have been executed while its keys were still in
/// one shard, or while there was memory. The client then gets that reply in place of the refusal.
final class OnceLookups {
    /// A larger request is not copied in order to be routed again.
    private static let copiedBytesMax: Int = 1 << 20

    private let context: NodeContext
    private let replica: Replica
    private let responder: Responder
    private let shards: ShardEndpoints
    private let bounced: BouncedCommands
    private let watches: ShardWatches

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientComponents, _ watches: ShardWatches) {
        self.context = context
        self.replica = replica
        responder = clients.responder
        shards = clients.endpoints
        bounced = clients.bounced
        self.watches = watches
    }

    /// Whether a client could take the error as final. After the others it sends the same request again, or may not see the reply.
    static func precedes(_ error: String) -> Bool {
        let prefix: String = TransactionItem.abortPrefix
        return switch ErrorCode(ofText: error.hasPrefix(prefix) ? String(error.dropFirst(prefix.count)) : error) {
        case .clusterDown, .loading, .busy, .diskFull, .moved, .noPermission: false
        default: true
        }
    }

    /// Takes a request that has been refused before it was sent. Nil if the refusal stands.
    @inline(never)
    func take(_ request: Request, refusedWith error: String, of connection: ClientConnection) -> Dispatch? {
        guard OnceLookups.precedes(error), let query = OnceQuery(request.item, request.arguments, replica.machine)
        else { return nil }
        return take(request, query, otherwise: request.isBlock ? TransactionNeeds.abortError(error) : error, of: connection)
    }

    /// - Parameter error: the reply if the id is unused.
    func take(_ request: Request, _ query: OnceQuery, otherwise error: String, of connection: ClientConnection) -> Dispatch {
        if connection.requests.count(before: request.stage) > 0 { return .mustWait }
        // The request of a failed transaction is only its EXEC.
        let isWhole: Bool = !request.isBlock || request.block != nil || !request.isNew
        let copy: StoredRequest? =
            isWhole && request.byteCount <= OnceLookups.copiedBytesMax ? StoredRequest(request, from: shards.own.shard) : nil
        if !request.isNew {
            watches.release(request.watched, of: connection.id)
        } else if request.isBlock {
            watches.unwatch(connection)
        }
        responder.beginWait(for: request, of: connection, copiesArguments: copy != nil)
        ask(query, request.item, copy, otherwise: error, for: connection)
        return .taken
    }

    /// Ends the wait of a request that can't run across shards.
    func refuse(_ request: StoredRequest, with error: String, of connection: ClientConnection) {
        let arguments: Arguments = Arguments()
        // This spares other large commands a copy.
        let mayHaveID: Bool = request.item.kind == .transaction || request.words[0].withView { $0.equalsIgnoringCase("kv.once") }
        if mayHaveID && OnceLookups.precedes(error) {
            arguments.replace(with: request.words)
            if let query = OnceQuery(request.item, arguments, replica.machine) {
                return ask(query, request.item, request, otherwise: error, for: connection)
            }
        }
        fail(connection.id, error)
    }

    /// - Parameter stored: it takes the route again if the id's slot is switching, or if an attempt is still open.
    private func ask(
        _ query: OnceQuery, _ item: CommandBatch.Item, _ stored: StoredRequest?, otherwise error: String,
        for connection: ClientConnection
    ) {
        let home: ShardID = query.key?.withView { context.topology.owner(of: $0) } ?? .first
        let shard: any ShardEndpoint = context.topology.isSharded ? shards[home] : shards.own
        let (id, isBlock): (ConnectionID, Bool) = (connection.id, item.kind == .transaction)
        let failForNow: (String) -> Void = { [unowned self] in fail(id, isBlock ? TransactionNeeds.abortError($0) : $0) }
        if let outage = shard.refusal(bytes: 0, isWrite: false, mayGrow: false) { return failForNow(outage) }
        guard let command = replica.table.find(ByteView("kv.once")) else { unreachable("the request is a KV.ONCE") }
        var request: Request = Request(command: command, arguments: Arguments(), item: item)
        request.arguments.replace(with: query.words)
        request.item.kind = .command
        shard.read(request, of: connection, options: .onceQuery) { [unowned self] answer in
            if case .locked = answer, let stored, stored.watched.isEmpty { return bounced.retry(stored, of: id) }
            guard case .reply(let bytes) = answer else { return failForNow(ErrorText.idNotLookedUp(in: home)) }
            let (used, head): (ByteView, ByteView) = (ByteView(OnceQuery.used), bytes.slice(0, min(bytes.count, 4)))
            if head.equals(ByteView(OnceQuery.unused)) { return fail(id, error) }
            if !head.equals(used) { return failForNow(ErrorText.idNotLookedUp(in: home)) }
            responder.endShardWait(of: id) { $0.preformatted(bytes.dropFirst(used.count)) }
        }
    }

    private func fail(_ id: ConnectionID, _ error: String) { responder.endShardWait(of: id) { $0.error(text: error) } }
}
