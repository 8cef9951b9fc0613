import Base
import Database
import RESP

/// Sends bounced commands again, in their order, once none of their connection's commands is in a shard.
///
/// While a slot is frozen, its commands keep coming back. They are then sent one at a time with short pauses, and at once when the
/// slot map changes.
final class Resender: NodeComponent {
    private enum Route {
        case shard(ShardID)
        /// A command for several shards, which is in flight alone.
        case deferred(() -> Void)
        case refused(String)
        case later
    }

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let space: DiskSpace
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let subscribers: Subscribers
    private let writes: WriteSubmitter
    private let bounced: BouncedCommands
    private let destinations: Destinations
    private let forwarder: Forwarder
    private let requests: ShardRequests
    private let clusterWide: ClusterWideCommands
    private let crossShard: CrossShardCommands
    private let watches: ShardWatches
    private let sources: ScriptSources
    private let channels: SubscriptionRequests
    private let arguments: Arguments = Arguments()

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ space: DiskSpace, _ clients: ClientTable,
        _ recorder: CommandRecorder, _ subscribers: Subscribers, _ writes: WriteSubmitter, _ bounced: BouncedCommands,
        _ destinations: Destinations, _ forwarder: Forwarder, _ requests: ShardRequests, _ clusterWide: ClusterWideCommands,
        _ crossShard: CrossShardCommands, _ watches: ShardWatches, _ sources: ScriptSources, _ channels: SubscriptionRequests
    ) {
        (self.context, self.replica, self.proposer, self.space, self.clients) = (context, replica, proposer, space, clients)
        (self.recorder, self.subscribers, self.writes, self.bounced) = (recorder, subscribers, writes, bounced)
        (self.destinations, self.forwarder, self.requests, self.clusterWide) = (destinations, forwarder, requests, clusterWide)
        (self.crossShard, self.watches, self.sources, self.channels) = (crossShard, watches, sources, channels)
    }

    func beforeProposing() {
        if bounced.connections.isEmpty { return }
        for (id, queue) in exchange(&bounced.connections, with: []) {
            queue.isListed = false
            guard let connection = clients.open(id.rawValue) else {
                queue.host?.propose(.clientResumed, [id.rawValue])
                continue
            }
            if due(queue, of: connection) <= context.now.instant { resend(queue, of: connection) }
            if queue.count > 0 { bounced.list(queue, of: id) }
        }
    }

    var activeDeadline: Instant {
        bounced.connections.reduce(.never) { deadline, one in
            min(deadline, clients.open(one.id.rawValue).map { due(one.queue, of: $0) } ?? context.now.instant)
        }
    }

    var leak: String? { bounced.connections.isEmpty ? nil : "bounced commands" }

    private func due(_ queue: BounceQueue, of connection: ClientConnection) -> Instant {
        if connection.proposalsInFlight > queue.count { return .never }
        return queue.returned.isEmpty && queue.mapChanges == context.topology.changes ? queue.notBefore : context.now.instant
    }

    // MARK: attempts

    private func resend(_ queue: BounceQueue, of connection: ClientConnection) {
        queue.host.take()?.propose(.clientResumed, [connection.id.rawValue])
        if queue.position != connection.answeredCount {
            (queue.position, queue.attempts, queue.since) = (connection.answeredCount, 0, context.now.instant)
        }
        if !queue.returned.isEmpty {
            var all: RingBuffer<BounceQueue.Entry> = RingBuffer()
            for entry in exchange(&queue.returned, with: []) { all.append(entry) }
            while let entry = queue.waiting.popFirst() { all.append(entry) }
            queue.waiting = all
            if queue.attempts > 0 && hasTimedOut(queue) {
                fail(queue, of: connection, timeoutError)
                // A command that has waited behind it gets one attempt, and not another period.
                queue.position = queue.count > 0 ? connection.answeredCount : nil
            } else if queue.mapChanges == context.topology.changes {
                return pause(queue)
            }
        }
        let mayPipeline: Bool = queue.attempts <= 1 || queue.mapChanges != context.topology.changes
        // The new owner may bounce it once more, just before it takes the slot over.
        if queue.mapChanges != context.topology.changes { queue.attempts = min(queue.attempts, 2) }
        (queue.mapChanges, queue.notBefore) = (context.topology.changes, context.now.instant)
        sendNext(of: queue, connection, mayPipeline: mayPipeline)
    }

    private func hasTimedOut(_ queue: BounceQueue) -> Bool {
        context.now.instant - queue.since >= .milliseconds(UInt64(replica.machine.execution.crossShard.timeoutMilliseconds))
    }

    private var timeoutError: String {
        Resender.timeoutError(milliseconds: replica.machine.execution.crossShard.timeoutMilliseconds)
    }

    static func timeoutError(milliseconds: Int) -> String {
        ErrorText.slotMoveTimeout(milliseconds: milliseconds)
    }

    /// 1 ms at first, and 32 ms at most.
    static func pause(afterAttempts attempts: Int) -> Nanoseconds { .milliseconds(1 << min(attempts / 3, 5)) }

    /// Each attempt goes through a log, so a large command adds 1 ms per 16 KiB.
    private func pause(_ queue: BounceQueue) {
        let bytes: Int = queue.waiting.first?.bounce.words.reduce(0) { $0 + $1.count } ?? 0
        queue.notBefore =
            context.now.instant + Resender.pause(afterAttempts: queue.attempts) + .milliseconds(UInt64(min(bytes >> 14, 1000)))
        queue.attempts += 1
    }

    /// Sends the first command, and those after it that go to the same shard.
    private func sendNext(of queue: BounceQueue, _ connection: ClientConnection, mayPipeline: Bool) {
        var current: ShardID?
        while let entry = queue.waiting.first, !connection.isClosing, current == nil || mayPipeline {
            arguments.replace(with: entry.bounce.words)
            let isCommand: Bool = entry.bounce.item.kind == .command
            guard
                let command = isCommand
                    ? replica.table.command(for: arguments.views)?.takeUnretainedValue() : replica.table.find(ByteView("exec")),
                entry.bounce.error.isEmpty, entry.bounce.item.kind != .internalCommand
            else {
                if current != nil { return }
                fail(queue, of: connection, entry.bounce.error.isEmpty ? Resender.settingError : entry.bounce.error)
                continue
            }
            var scripts: [[UInt8]] = []
            switch (
                isCommand ? route(command, entry, connection, &scripts) : route(multi: command, entry, connection, &scripts),
                current
            ) {
            case (.shard(let shard), _) where current ?? shard == shard:
                for hash in scripts { hash.withView { sources.supply($0, to: shard) } }
                send(entry, command, to: shard, connection)
                _ = queue.waiting.popFirst()
                current = shard
            case (_, .some): return
            case (.deferred(let start), nil): return begin(queue, command, connection, start)
            case (.refused(let error), nil): fail(queue, of: connection, error)
            default:
                if !hasTimedOut(queue) { return pause(queue) }
                fail(queue, of: connection, timeoutError)
            }
        }
    }

    static let stoppingError: String = ErrorText.stopping
    private static let settingError: String = ErrorText.justSharded

    // MARK: routes

    private func route(_ command: Command, _ entry: BounceQueue.Entry, _ connection: ClientConnection, _ scripts: inout [[UInt8]])
        -> Route
    {
        if SubscriptionRequests.handles(command, of: connection) {
            return .deferred { [self] in channels.start(command, arguments, for: connection) }
        }
        let earlier: ShardID = destinations.exists(entry.shard) ? entry.shard : context.id.shard
        // The connection's other watches are there. If the key has moved, the watch is broken.
        if command.placement == .watch || command.placement == .unwatch { return route(to: earlier, command) }
        if command.name == "sunsubscribe" { return route(to: earlier, command) }
        // The shards have removed the waiters and subscribers of a node that is stopping, and would keep a later one.
        if context.lifecycle.hasEndedIncarnation && (command.flags.contains(.blocking) || command.changesSubscriptions) {
            return .refused(Resender.stoppingError)
        }
        scripts = destinations.scriptHash(command, arguments).map { [$0] } ?? []
        switch destinations.of(command, arguments, from: connection) {
        case .anyShard: return route(to: earlier, command)
        case .shard(let shard): return route(to: shard, command)
        case let destination where destination.lacksClusterPort && forwarder.isStarting: return .later
        case .refused(let error): return .refused(error)
        case .cluster where command.placement == .setting: return .refused(Resender.settingError)
        case .cluster:
            if let error = clusterWide.refusal(ofRead: command, arguments) { return .refused(error) }
            return .deferred { [self] in clusterWide.askAll(command, arguments, for: connection) }
        case .acrossShards(let shards):
            if let error = crossShard.refusal(ofWaiting: command, arguments) { return .refused(error) }
            return route(across: shards, command, entry, watched: [], scripts, connection)
        }
    }

    private func route(
        multi exec: Command, _ entry: BounceQueue.Entry, _ connection: ClientConnection, _ scripts: inout [[UInt8]]
    )
        -> Route
    {
        guard let reader = TransactionItem.Reader(arguments) else { unreachable("a bounced transaction is well-formed") }
        var needs: TransactionNeeds = destinations.needs(of: arguments, reader.ranges, from: connection)
        if let error = needs.error {
            return Destination.refused(error).lacksClusterPort && forwarder.isStarting ? .later : .refused(error)
        }
        if context.lifecycle.hasEndedIncarnation && needs.subscribes { return .refused(Resender.stoppingError) }
        scripts = needs.orderedScripts
        if reader.id != nil && needs.shards.isEmpty { needs.add([.first]) }
        let watched: [ShardID] = watches.replacingRemoved(entry.watched, of: connection)
        needs.add(watched)
        if needs.isAcrossShards {
            if let error = needs.errorAcrossShards { return .refused(error) }
            return route(across: needs.shards, exec, entry, watched: watched, scripts, connection)
        }
        let shard: ShardID = needs.shards.first ?? (destinations.exists(entry.shard) ? entry.shard : context.id.shard)
        if shard != context.id.shard, let error = needs.localCommandError { return .refused(error) }
        if needs.subscribes, let session = forwarder[shard] { forwarder.noteSubscriber(connection, in: session) }
        return route(to: shard, exec)
    }

    private func route(to shard: ShardID, _ command: Command) -> Route {
        let isWrite: Bool = command.scope != .read
        if let error = requests.refusal(by: [shard], bytes: 0, isWrite: isWrite, mayGrow: space.mayGrow(command, arguments)) {
            return .refused(error)
        }
        if requests.mustWait(for: [shard]) { return .later }
        // The state machine reassembles one command per node at a time.
        let isLarge: Bool = arguments.byteCount > context.options.limits.unfragmentedBytesMax
        return shard == context.id.shard && isLarge && writes.hasLargeCommand ? .later : .shard(shard)
    }

    private func route(
        across shards: [ShardID], _ command: Command, _ entry: BounceQueue.Entry, watched: [ShardID], _ scripts: [[UInt8]],
        _ connection: ClientConnection
    ) -> Route {
        let error: String? = crossShard.refusal(
            by: shards, arguments, bytes: arguments.byteCount, isWrite: true,
            mayGrow: command.scope != .write || space.mayGrow(command, arguments))
        if let error { return .refused(error) }
        if crossShard.mustWait(for: shards) { return .later }
        return .deferred { [self] in
            crossShard.start(
                entry.bounce.item.kind, entry.bounce.words, command, scripts: scripts, watched: watched, for: connection)
        }
    }

    // MARK: sending

    private func send(_ entry: BounceQueue.Entry, _ command: Command, to shard: ShardID, _ connection: ClientConnection) {
        var item: CommandBatch.Item = entry.bounce.item
        (item.connection, connection.skipsReply) = (connection.id.rawValue, false)
        connection.shardRouting.session = forwarder[shard]
        context.statistics.commandsResent += 1
        guard let session = forwarder[shard] else {
            connection.hasReplicatedState = true
            subscribers.noteCommand(command, of: connection)
            writes.proposeAgain(item, arguments)
            if entry.discards { connection.skippedProposal = proposer.lastNumber }
            return
        }
        var request: ShardSession.Request = ShardSession.Request(
            connection: connection.id, command: command, taken: context.now.instant)
        request.discards = entry.discards
        connection.shardRouting.noteState(in: session)
        connection.shardRouting.noteWrite(in: session)
        if command.changesSubscriptions { forwarder.noteSubscriber(connection, in: session) }
        session.addWrite(item, arguments, request)
    }

    private func begin(_ queue: BounceQueue, _ command: Command, _ connection: ClientConnection, _ start: @escaping () -> Void) {
        guard let entry = queue.waiting.popFirst() else { return }
        context.statistics.commandsResent += 1
        recorder.deferReply(command.index, arguments, connection)
        (queue.isDeferred, connection.waiting, connection.skipsReply) = (true, .shards, entry.discards)
        // A later SELECT may have run ahead.
        let selected: Int = exchange(&connection.database, with: entry.bounce.item.database)
        start()
        connection.database = selected
    }

    /// Answers the first command with an error.
    private func fail(_ queue: BounceQueue, of connection: ClientConnection, _ error: String) {
        guard let entry = queue.waiting.popFirst() else { return }
        watches.release(entry.watched, of: connection.id)
        // The key is not watched, so the transaction that depends on it must abort.
        if entry.bounce.words[0].withView({ $0.equalsIgnoringCase("watch") }) {
            watches.breakWatch(in: entry.shard, of: connection)
        }
        connection.skipsReply = entry.discards
        clients.replyError(connection, entry.bounce.item.kind == .transaction ? TransactionNeeds.abortError(error) : error)
        connection.skipsReply = false
        connection.proposalsInFlight -= 1
        clients.didAnswer(connection)
    }
}
