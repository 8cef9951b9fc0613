import Base
import Database
import RESP

/// Sends pipelined commands to all their shards at once (docs/internals/pipelines.md).
///
/// A run is its connection's only request. Its commands stay in the input until they are answered, so a run can end at any command
/// that has had no effect, and `Dispatcher` then takes that command as usual.
final class PipelineRuns {
    /// After a second conflict, a round asks for twice as many reads as the last one has answered, and for at least this many.
    private static let windowMin: Int = 16

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let responder: Responder
    private let shards: ShardEndpoints
    private let bounced: BouncedCommands
    private let collector: RunCollector
    private let destinations: Destinations
    private let rounds: ReadRounds
    private let crossShard: CrossShardCommands
    private let sources: ScriptSources
    private let relays: RelayBarrier
    private let arguments: Arguments = Arguments()
    private var backoff: RunBackoff = RunBackoff()

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, destinations: Destinations,
        rounds: ReadRounds, crossShard: CrossShardCommands, sources: ScriptSources
    ) {
        self.context = context
        replica = replication.replica
        self.clients = clients.table
        recorder = clients.recorder
        responder = clients.responder
        shards = clients.endpoints
        bounced = clients.bounced
        relays = clients.channelEvents.relays
        collector = RunCollector(context, replication, clients, destinations)
        self.destinations = destinations
        self.rounds = rounds
        self.crossShard = crossShard
        self.sources = sources
    }

    /// Returns whether a run has begun, or waits for an earlier message. The caller must then keep all of `input`, and stall the connection.
    @inline(never)
    func begin(in input: ByteView, of connection: ClientConnection) -> Bool {
        let order: PipelineOrder = connection.runs.order ?? replica.crossShard.pipelineOrder
        guard !input.isEmpty, connection.bytesIn - UInt64(input.count) >= connection.runs.resumesAt,
            collector.allowsRun(of: connection), let run = collector.collect(from: input, of: connection, order)
        else { return false }
        if relays.holds(run, of: connection) {
            clients.waitForCapacity(connection.id)
            return true
        }
        if order == .strict && !run.isRead && (takesRareBranch("writeRunHeldBack") || !backoff.admitRun(at: context.now.instant))
        {
            connection.runs.giveUp(run, at: connection.bytesIn - UInt64(input.count))
            return false
        }
        // The parser may have seen the beginning of the first command.
        connection.parser = RequestParser(limits: connection.parser.limits)
        connection.requests.beginWait(for: .run)
        context.statistics.pipelineRuns += 1
        recorder.noteSeen(run.entries[0].command, from: connection)
        recorder.noteBypassedLog()
        switch (order, run.isRead) {
        case (_, true): read(run.entries.indices, of: run, isOrdered: order == .strict, for: connection)
        case (.strict, false): transact(run, for: connection)
        case (.perSlot, false): sendParts(of: run, for: connection)
        }
        return true
    }

    // MARK: reads

    /// An unchanged read was valid when this round began, so all such reads take effect at that moment. The first changed one takes
    /// effect when its shard served it, and the reads after it must be asked again.
    private func read(_ window: Range<Int>, of run: CommandRun, isOrdered: Bool, for connection: ClientConnection) {
        rounds.read(window, of: run, .limited, for: connection) { [unowned self] connection, _ in
            var (end, hasChanged): (Int, Bool) = (window.lowerBound, false)
            while end < window.upperBound && !hasChanged {
                if !run.entries[end].hasReply { return fallBack(after: window.lowerBound..<end, of: run, for: connection) }
                hasChanged = isOrdered && !run.entries[end].isUnchanged
                end += 1
            }
            finish(window.lowerBound..<end, of: run, for: connection)
            if end == run.count || connection.isClosing || !collector.allowsRun(of: connection) || isRefused(run) { return }
            // The marks of the first round may have been old, so its conflict says nothing about the next round.
            let count: Int = window.lowerBound == 0 ? run.count : max(PipelineRuns.windowMin, 2 * (end - window.lowerBound))
            run.removeReplies()
            connection.requests.beginWait(for: .run)
            read(
                end..<min(end + (takesRareBranch("readRunAsksForOne") ? 1 : count), run.count), of: run, isOrdered: isOrdered,
                for: connection)
        }
    }

    private func isRefused(_ run: CommandRun) -> Bool { shards.refusal(by: run.shards, isWrite: false) != nil }

    // MARK: runs with writes in strict order

    private func transact(_ run: CommandRun, for connection: ClientConnection) {
        crossShard.tryTransaction(run, for: connection) { [unowned self, id = connection.id] outcome in
            let isRefused: Bool = outcome.isRefusalOfBlock
            backoff.noteEnd(isRefused: isRefused, at: context.now.instant)
            guard let connection = clients.open(id.rawValue) else { return }
            if isRefused { return fallBack(after: 0..<0, of: run, for: connection) }
            guard case .reply(let replies, _) = outcome, unpack(replies, into: run) else { return responder.giveUp(on: id) }
            finish(run.entries.indices, of: run, for: connection)
        }
    }

    /// Gives each command its element of the array, or the error that stands for replies that were too large. Returns false if
    /// the reply is malformed.
    private func unpack(_ replies: ByteView, into run: CommandRun) -> Bool {
        guard let headerEnd = replies.firstIndex(of: 0x0A) else { return false }
        if replies[0] == UInt8(ascii: "-") {
            for position in run.entries.indices { run.setReply(replies, at: position) }
            return true
        }
        var (rest, scanner): (ByteView, ReplyScanner) = (replies.dropFirst(headerEnd + 1), ReplyScanner())
        for position in run.entries.indices {
            guard case .reply(let count, _) = scanner.next(in: rest) else { return false }
            run.setReply(rest.slice(0, count), at: position)
            rest = rest.dropFirst(count)
        }
        return true
    }

    // MARK: per-slot order

    /// A part with a write goes through its shard's log as a whole, which keeps its order. So does a shard that can't execute a
    /// command, because it executes none of the part's later ones either.
    private func sendParts(of run: CommandRun, for connection: ClientConnection) {
        var isLogged: [Bool] = Array(repeating: false, count: context.topology.slots.shardCount)
        for entry in run.entries where !entry.isRead { isLogged[entry.shard.rawValue] = true }
        let reads: Int = run.entries.count { !isLogged[$0.shard.rawValue] }
        let id: ConnectionID = connection.id
        var missing: Int = run.count - reads + min(reads, 1)
        let countAnswer: () -> Void = { [unowned self] in
            check(missing > 0, "a command of a run is answered once")
            missing -= 1
            if missing == 0, let connection = clients.open(id.rawValue) { finish(run.entries.indices, of: run, for: connection) }
        }
        for (position, entry) in run.entries.enumerated() where isLogged[entry.shard.rawValue] {
            let shard: any ShardEndpoint = shards[entry.shard]
            run.select(position, into: arguments)
            if entry.command.placement != .firstKey {
                let (source, hashes): (ByteView?, [[UInt8]]) = destinations.scripts(
                    of: entry.command, arguments, from: connection)
                sources.remember(source)
                sources.supply(hashes, to: shard)
            }
            shard.write(Request(command: entry.command, arguments: arguments, item: run.item), of: connection) {
                [unowned self] outcome in
                switch outcome {
                case .reply(let reply): run.setReply(reply, at: position)
                case .locked: break
                case .unknown: responder.giveUp(on: id)
                }
                countAnswer()
            }
        }
        if reads > 0 {
            rounds.read(run.entries.indices, of: run, skipping: isLogged, [], for: connection) { _, _ in countAnswer() }
        }
    }

    // MARK: answering

    /// Ends the wait, and takes these commands from the front of the input. `Resender` gets those that have no reply.
    private func finish(_ positions: Range<Int>, of run: CommandRun, for connection: ClientConnection) {
        responder.endWait(of: connection.id) { _ in }
        var inputBytes: Int = 0
        for position in positions {
            let entry: CommandRun.Entry = run.entries[position]
            inputBytes += entry.inputBytes
            run.select(position, into: arguments)
            recorder.notePlainDispatched(entry.command, from: connection)
            if entry.shard.rawValue != shards.own.shard.rawValue { recorder.noteForwarded() }
            if entry.command.placement != .firstKey { replica.noteKeys(of: entry.command, arguments) }
            if let reply = run.reply(at: position) {
                responder.answer(
                    entry.command, arguments, of: connection, with: reply, isRead: entry.isRead, takenAt: run.takenAt)
            } else {
                bounced.submit(leftOver: StoredRequest(run.item, arguments.copies, from: entry.shard), of: connection)
            }
        }
        withExtendedLifetime(run) { connection.input.consume(inputBytes) }
    }

    /// Ends a run after these commands. The next read, or all of its writes, are sent without it.
    private func fallBack(after answered: Range<Int>, of run: CommandRun, for connection: ClientConnection) {
        finish(answered, of: run, for: connection)
        let position: UInt64 = connection.bytesIn - UInt64(connection.input.count)
        if run.isRead { connection.runs.resumesAt = position + 1 } else { connection.runs.giveUp(run, at: position) }
        context.statistics.pipelineRunFallbacks += 1
    }
}

extension TransactionOutcome {
    /// Whether it is certain that nothing of a MULTI block was executed. Another error may stand for a reply that the home's feed
    /// had no room for.
    var isRefusalOfBlock: Bool {
        switch self {
        case .moved, .retry: true
        case .reply(let reply, let database): database == nil && ErrorCode(ofReply: reply) == .execAbort
        case .unknown: false
        }
    }
}
