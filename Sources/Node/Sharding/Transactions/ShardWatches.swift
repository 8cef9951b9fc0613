import Base
import Database
import RESP

/// WATCH in a sharded cluster. Each shard stores the watches on its own keys, and `ConnectionRouting.watched` lists those shards.
final class ShardWatches {
    private let context: NodeContext
    private let clients: ClientTable
    private let responder: Responder
    private let shards: ShardEndpoints
    private let rounds: ShardRounds
    private let local: LocalWatches

    init(_ context: NodeContext, _ clients: ClientComponents, _ rounds: ShardRounds) {
        self.context = context
        self.clients = clients.table
        responder = clients.responder
        shards = clients.endpoints
        local = clients.localWatches
        self.rounds = rounds
    }

    /// Call before a WATCH is sent to a shard.
    func note(_ shard: ShardID, of connection: ClientConnection) {
        let routing: ConnectionRouting = connection.shardRouting
        if !connection.isWatching { routing.watched.removeAll(keepingCapacity: true) }
        if !routing.watched.contains(shard) { routing.watched.append(shard) }
        // A bounced EXEC leaves the watches in place, although the connection no longer counts as watching.
        shards[shard].noteState(of: connection)
    }

    /// Takes an idle connection's WATCH on keys of several shards. This node's own shard comes last, because it must store the
    /// connection's id and then answers the connection directly.
    func watch(_ request: Request, in all: [ShardID], of connection: ClientConnection) throws(Refusal) -> Dispatch {
        if let error = shards.refusal(by: all, bytes: request.byteCount, isWrite: true) { throw Refusal(error) }
        if shards.isCongested(all) { return .noCapacity }
        responder.beginWait(for: request, of: connection)
        let words: [[UInt8]] = request.arguments.copies
        let owners: [ShardID] = (1..<words.count).map { context.topology.owner(of: request.arguments[$0]) }
        var parts: [ShardRounds.Part] = all.map { shard in
            ShardRounds.Part(
                shard: shard, words: [words[0]] + owners.indices.filter { owners[$0] == shard }.map { words[$0 + 1] })
        }
        for shard in all {
            note(shard, of: connection)
            connection.isWatching = true
        }
        let own: ShardRounds.Part? = all.firstIndex(of: shards.own.shard).map { parts.remove(at: $0) }
        rounds.ask(parts, .write, of: request.command, item: request.item, for: connection) {
            [unowned self] answers, connection in
            finishWatch(of: connection, answers, own: own)
        }
        return .taken
    }

    private func finishWatch(of connection: ClientConnection, _ answers: [ShardRounds.Answer], own: ShardRounds.Part?) {
        if let failed = answers.first(where: \.isError) {
            return responder.endShardWait(of: connection.id) { writer in failed.reply.withView { writer.preformatted($0) } }
        }
        guard let own else { return responder.endShardWait(of: connection.id) { $0.ok() } }
        if let error = shards.own.outage { return responder.endShardWait(of: connection.id) { $0.error(text: error) } }
        shards.own.write(.command, words: own.words, for: connection)
    }

    // MARK: removing watches

    /// Removes the watches without a reply, unless they are all in one shard that can answer: UNWATCH can't fail. Returns false if
    /// it must wait.
    func prepareUnwatch(of connection: ClientConnection) -> Bool {
        let watched: [ShardID] = connection.watchedShards
        if watched.count <= 1 && watched.first.flatMap({ shards.session(of: $0)?.unavailableSince }) == nil { return true }
        if !connection.isIdle { return false }
        unwatch(connection)
        return true
    }

    /// Also for an unsharded cluster.
    func unwatch(_ connection: ClientConnection) {
        if connection.watchPlace == .node { return local.drop(connection) }
        if !exchange(&connection.isWatching, with: false) { return }
        if context.topology.isSharded { return release(connection.routing?.watched ?? [], of: connection.id) }
        shards.own.propose(.unwatched, [connection.id.rawValue])
    }

    /// Removes a connection's watches. Its later commands follow these proposals in each shard.
    func release(_ all: [ShardID], of connection: ConnectionID) {
        for shard in all where exists(shard) { shards[shard].propose(.unwatched, [connection.rawValue]) }
    }

    /// Makes the connection's next transaction abort, if it checks the watches in that shard.
    func breakWatch(in shard: ShardID, of connection: ClientConnection) {
        shards[shard].noteState(of: connection)
        // The second argument asks the shard to mark the watch as broken instead of removing it.
        shards[shard].propose(.unwatched, [connection.id.rawValue, 1])
    }

    // MARK: changes of the shards

    func followTopology(hasBecomeSharded: Bool, hasLostShard: Bool) {
        if !context.topology.isSharded || !hasBecomeSharded && !hasLostShard { return }
        for connection in clients.ordered where connection.isWatching {
            shards.own.noteState(of: connection)
            connection.shardRouting.watched =
                hasBecomeSharded ? [shards.own.shard] : replacingRemoved(connection.watchedShards, of: connection)
        }
    }

    /// The watches in a removed shard are lost, so a broken one in this node's shard takes their place.
    func replacingRemoved(_ watched: [ShardID], of connection: ClientConnection) -> [ShardID] {
        if watched.allSatisfy(exists) { return watched }
        let own: ShardID = shards.own.shard
        breakWatch(in: own, of: connection)
        return watched.filter { exists($0) && $0 != own } + [own]
    }

    private func exists(_ shard: ShardID) -> Bool { shard.rawValue < context.topology.slots.shardCount }
}

extension ClientConnection {
    /// The shards in which it watches keys.
    var watchedShards: [ShardID] { isWatching ? routing?.watched ?? [] : [] }
}
