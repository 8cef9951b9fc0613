import Base
import Database
import RESP

/// Where a request goes, and what must be provided there first.
struct Route {
    /// Never `anyShard`.
    var destination: Destination
    /// The source of its EVAL, and the hashes of the cached scripts that it names (`ScriptSources`).
    var source: ByteView?
    var scripts: [[UInt8]] = []
    /// It is a MULTI block that changes subscriptions.
    var subscribes: Bool = false
    /// It is a script without declared keys, which any shard may send back.
    var isGuess: Bool = false
    /// It is a MULTI block with local commands that doesn't run in this node's shard alone (`DeferredCommands`).
    var defersCommands: Bool = false
}

extension Destinations {
    func route(of request: Request, from connection: ClientConnection) -> Route {
        request.isBlock ? route(ofBlock: request, connection) : route(ofCommand: request, connection)
    }

    private func route(ofCommand request: Request, _ connection: ClientConnection) -> Route {
        let command: Command = request.command
        var route: Route = Route(destination: destination(ofCommand: request, connection))
        if command.placement != .firstKey || command.flags.contains(.blocking) {
            route.destination = misrouted(route.destination, of: request, from: connection)
        }
        if route.destination == .anyShard && command.runsScript {
            let slot: Int? = request.bounced?.slot ?? likelySlot(ofScript: request.arguments, from: connection)
            route.destination = slot.map { .shard(owner(ofSlot: $0)) } ?? .anyShard
            route.isGuess = true
        }
        if route.destination == .anyShard { route.destination = .shard(defaultShard(of: request)) }
        if command.placement != .firstKey {
            (route.source, route.scripts) = scripts(of: command, request.arguments, from: connection)
        }
        return route
    }

    private func destination(ofCommand request: Request, _ connection: ClientConnection) -> Destination {
        let command: Command = request.command
        // A Cluster client uses only the channels of this node's shard, and sends a kill to every shard itself.
        if connection.listener != .cluster {
            if command.placement == .shardChannels { return .subscriptions }
            if request.isNew && (command.kind == .scriptKill || command.kind == .functionKill) { return .scriptKill }
        } else if command.placement == .shardChannels {
            // It can't know the shard of a pinned channel.
            let hasPinned: Bool = (1..<request.arguments.count).contains { isPinned(request.arguments[$0]) }
            if hasPinned || connection.routing?.channels != nil { return .subscriptions }
        }
        if request.isNew { return of(command, request.arguments, from: connection) }
        // The connection's other watches or subscriptions are in the shard that has bounced it. If the key has moved, the watch
        // is broken.
        let unsubscribes: Bool = command.placement == .shardChannels && command.kind != .shardSubscribe
        if command.placement == .watch || command.placement == .unwatch || unsubscribes { return .anyShard }
        if isStopping && (command.flags.contains(.blocking) || command.changesSubscriptions) {
            return .refused(ErrorText.stopping)
        }
        let destination: Destination = of(command, request.arguments, from: connection)
        return destination == .setting ? .refused(ErrorText.justSharded) : destination
    }

    private func route(ofBlock request: Request, _ connection: ClientConnection) -> Route {
        guard let reader = TransactionItem.Reader(request.arguments) else { unreachable("a closed transaction is well-formed") }
        var needs: TransactionNeeds =
            request.block.flatMap { $0.sharding.mapChanges == mapChanges ? $0.sharding : nil }
            ?? needs(of: request.arguments, reader.ranges, from: connection)
        if needs.searches && needs.error == nil {
            return Route(
                destination: reader.id == nil && request.watched.isEmpty ? .allShards : .refused(ErrorText.searchInTransaction))
        }
        // A retry may come through any node and without the watch, and must find its id.
        if reader.id != nil && needs.shards.isEmpty { needs.add([.first]) }
        needs.add(request.watched)
        var route: Route = Route(
            destination: destination(of: needs, otherwise: needs.scriptSlot.map(owner(ofSlot:)) ?? defaultShard(of: request)),
            scripts: needs.orderedScripts,
            subscribes: needs.subscribes)
        if case .refused = route.destination { return route }
        route.destination = misrouted(route.destination, of: request, from: connection)
        route.defersCommands = needs.localCommand != nil && !request.hasDeferredCommands && route.destination != .shard(own)
        return route
    }

    private func destination(of needs: TransactionNeeds, otherwise fallback: ShardID) -> Destination {
        if let error = needs.error { return .refused(error) }
        if isStopping && needs.subscribes { return .refused(ErrorText.stopping) }
        if needs.isAcrossShards { return needs.errorAcrossShards.map(Destination.refused) ?? .acrossShards(needs.shards) }
        let shard: ShardID = needs.shards.first ?? (needs.publishes && needs.localCommandError == nil ? .first : fallback)
        if shard != own, let error = needs.localCommandError { return .refused(error) }
        return .shard(shard)
    }

    private func defaultShard(of request: Request) -> ShardID {
        request.bounced.flatMap { exists($0.shard) ? $0.shard : nil } ?? own
    }

    /// The source of an EVAL, and the hashes in an EVALSHA or SCRIPT EXISTS. Cluster clients keep track of each shard's scripts
    /// themselves.
    func scripts(of command: Command, _ arguments: Arguments, from connection: ClientConnection) -> (
        source: ByteView?, hashes: [[UInt8]]
    ) {
        guard connection.listener != .cluster, let (inner, words) = unwrapped(command, arguments),
            inner.categories.contains(.scripting)
        else { return (nil, []) }
        // As in Redis, an EVAL with a wrong number of keys caches nothing.
        if inner.kind == .eval, let keys = parseInteger(words[2]), (0...Int64(words.count - 3)).contains(keys) {
            return (words[1], [])
        }
        let indexes: Range<Int> = inner.kind == .evalSHA ? 1..<2 : inner.fullName == "script|exists" ? 2..<words.count : 0..<0
        return (nil, indexes.filter { words[$0].count == 40 }.map { words[$0].array })
    }
}
