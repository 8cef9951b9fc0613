import Base
import Database
import RESP

/// WATCH in a sharded cluster. Each shard stores the watches on its own keys, and `ConnectionRouting.watched` lists those shards.
final class ShardWatches {
    private let replica: Replica
    private let proposer: Proposer
    private let clients: ClientTable
    private let writes: WriteSubmitter
    private let forwarder: Forwarder
    private let requests: ShardRequests
    private let context: NodeContext

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ clients: ClientTable, _ writes: WriteSubmitter,
        _ forwarder: Forwarder,
        _ requests: ShardRequests
    ) {
        (self.replica, self.proposer, self.clients, self.writes) = (replica, proposer, clients, writes)
        (self.forwarder, self.requests, self.context) = (forwarder, requests, context)
    }

    /// Call before a WATCH is sent to a shard.
    func note(_ shard: ShardID, of connection: ClientConnection) {
        let routing: ConnectionRouting = connection.shardRouting
        if !connection.isWatching { routing.watched.removeAll(keepingCapacity: true) }
        if !routing.watched.contains(shard) { routing.watched.append(shard) }
        // A bounced EXEC leaves the watches in place, although the connection no longer counts as watching.
        if shard == context.id.shard { connection.hasReplicatedState = true }
    }

    /// Takes an idle connection's WATCH on keys of several shards. This node's own shard comes last, because it answers the
    /// connection directly.
    func watch(_ command: Command, _ arguments: Arguments, in shards: [ShardID], from connection: ClientConnection) -> Dispatch {
        if let error = requests.refusal(by: shards, bytes: arguments.byteCount, isWrite: true, mayGrow: false) {
            return clients.refuseInOrder(connection, error)
        }
        if requests.mustWait(for: shards) { return .noCapacity }
        requests.begin(command, arguments, from: connection)
        var parts: [ShardID: [[UInt8]]] = [:]
        for index in 1..<arguments.count {
            parts[context.topology.slots.owner(of: arguments[index]), default: [arguments[0].array]].append(
                arguments[index].array)
        }
        let (id, part, sessions): (ConnectionID, Arguments, [ShardSession]) = (
            connection.id, Arguments(), shards.compactMap { forwarder[$0] }
        )
        let own: [[UInt8]]? = shards.first { forwarder[$0] == nil }.flatMap { parts[$0] }
        var (missing, error): (Int, [UInt8]?) = (sessions.count, nil)
        for shard in shards {
            note(shard, of: connection)
            connection.isWatching = true
        }
        for session in sessions {
            connection.shardRouting.noteState(in: session)
            part.replace(with: parts[session.shard] ?? [])
            requests.write(.command, command, part, in: session.shard, for: connection) { [unowned self] reply in
                guard let reply else { return requests.giveUp(on: id) }
                if !reply.equals(ByteView("+OK\r\n")) { error = reply.array }
                missing -= 1
                if missing == 0 { finishWatch(of: id, error: error, own: own) }
            }
        }
        return .taken
    }

    private func finishWatch(of id: ConnectionID, error: [UInt8]?, own: [[UInt8]]?) {
        if let error { return requests.finish(id) { writer in error.withView { writer.preformatted($0) } } }
        guard let own else { return requests.finish(id) { $0.ok() } }
        if replica.isRefusingCommands { return requests.finish(id) { $0.error(text: replica.refusal) } }
        guard let connection = clients.open(id.rawValue) else { return }
        connection.routing?.session = nil
        connection.deferredCommand = nil
        writes.propose(.command, arguments: own, for: connection, database: connection.database)
        clients.endWait(connection)
    }

    /// Removes a connection's watches. Its later commands follow these proposals in each shard.
    func release(_ shards: [ShardID], of connection: ConnectionID) {
        for shard in shards where exists(shard) { host(shard).propose(.unwatched, [connection.rawValue]) }
    }

    /// Makes the connection's next transaction abort, if it checks the watches in that shard.
    func breakWatch(in shard: ShardID, of connection: ClientConnection) {
        if let session = forwarder[shard] {
            connection.shardRouting.noteState(in: session)
        } else {
            connection.hasReplicatedState = true
        }
        host(shard).propose(.unwatched, [connection.id.rawValue, 1])
    }

    /// The watches in a removed shard are lost, so a broken one in this node's shard takes their place.
    func replacingRemoved(_ watched: [ShardID], of connection: ClientConnection) -> [ShardID] {
        if watched.allSatisfy(exists) { return watched }
        breakWatch(in: context.id.shard, of: connection)
        return watched.filter { exists($0) && $0 != context.id.shard } + [context.id.shard]
    }

    private func exists(_ shard: ShardID) -> Bool { shard.rawValue < context.topology.slots.shardCount }
    private func host(_ shard: ShardID) -> any DeliveryHost { forwarder[shard] ?? proposer }
}

extension ClientConnection {
    /// The shards in which it watches keys.
    var watchedShards: [ShardID] { isWatching ? routing?.watched ?? [] : [] }
}
