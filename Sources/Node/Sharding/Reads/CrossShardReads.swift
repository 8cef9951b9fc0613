import Base
import Database
import RESP

/// Serves MGET, EXISTS, TOUCH and MULTI blocks of reads across shards, without locks and without writing to any log. It repeats
/// a round (`ReadRounds`) until no key has changed.
final class CrossShardReads {
    /// Runs a waiting request as a transaction.
    typealias Fallback = (Command, StoredRequest, ClientConnection) -> Void

    /// Keys that keep changing need shared locks.
    static let roundsMax: Int = 3
    private static let sparesMax: Int = 128

    private let context: NodeContext
    private let replica: Replica
    private let recorder: CommandRecorder
    private let responder: Responder
    private let shards: ShardEndpoints
    private let rounds: ReadRounds
    private let locked: LockedReads
    private var spares: [SplitRead] = []
    private let groups: KeysByShard = KeysByShard()
    /// The current command of a MULTI block.
    private let arguments: Arguments = Arguments()

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientComponents, _ rounds: ReadRounds, _ locked: LockedReads) {
        self.context = context
        self.replica = replica
        recorder = clients.recorder
        responder = clients.responder
        shards = clients.endpoints
        self.rounds = rounds
        self.locked = locked
    }

    // MARK: dividing

    /// Whether it is a single command that needs no locks. A bounced read has already met a moving slot.
    static func isDivisibleRead(_ request: Request) -> Bool {
        request.isNew && request.command.scope == .read && request.command.isDivisible
    }

    func split(divisible request: Request) -> SplitRead {
        let read: SplitRead = begin(request)
        _ = add(request.command, request.arguments, to: read)
        return read
    }

    /// Nil if the MULTI block needs locks.
    func split(block request: Request, from connection: ClientConnection) -> SplitRead? {
        guard request.block?.isRead == true, request.byteCount <= CommandRun.bytesMax, connection.tracking == nil,
            let reader = TransactionItem.Reader(request.arguments)
        else { return nil }
        let read: SplitRead = begin(request)
        for range in reader.ranges {
            arguments.take(request.arguments.views, from: range.lowerBound, count: range.count)
            guard let command = replica.table.command(for: arguments.views)?.takeUnretainedValue(), command.suitsRun,
                add(command, arguments, to: read)
            else { return nil }
        }
        return read
    }

    private func begin(_ request: Request) -> SplitRead {
        let read: SplitRead = spares.popLast() ?? SplitRead(request, context)
        read.begin(request)
        return read
    }

    /// Returns false if the command's values would have to travel.
    private func add(_ command: Command, _ arguments: Arguments, to read: SplitRead) -> Bool {
        if command.isDivisible {
            groups.group(arguments, keysEnd: arguments.count - command.argumentsAfterKeys, context.topology)
            read.add(divisible: command, arguments, groups)
            return true
        }
        let owners: [ShardID] = command.routingKeys(in: arguments).map { context.topology.owner(of: arguments[$0]) }
        guard let first = owners.first, owners.allSatisfy({ $0.rawValue == first.rawValue }) else { return false }
        read.add(command, arguments, in: first)
        return true
    }

    // MARK: reading

    /// Answers the connection's waiting request. The wait need not have the arguments of a single command.
    func read(_ read: SplitRead, for connection: ClientConnection, otherwise fallback: @escaping Fallback) {
        context.statistics.crossShardReads += 1
        recorder.noteBypassedLog()
        ask(read, round: 1, for: connection, otherwise: fallback)
    }

    private func ask(_ read: SplitRead, round: Int, for connection: ClientConnection, otherwise fallback: @escaping Fallback) {
        let options: GuestReadOptions = read.isBlock ? [.atomic, .inTransaction] : .atomic
        rounds.read(0..<read.run.count, of: read.run, options, for: connection) { [unowned self] connection, failure in
            if failure == nil && read.run.isUnchanged { return finish(read, for: connection) { read.writeReply(to: $0) } }
            read.run.removeReplies()
            // A block's replies may still fit if each has a limit of its own.
            if case .error(let error) = failure, !read.isBlock {
                return finish(read, for: connection) { writer in error.withView { writer.preformatted($0) } }
            }
            let mayWait: Bool =
                if case .incomplete = failure { read.lockWaits < context.options.limits.lockWaitsMax } else { false }
            let needsLocks: Bool = !mayWait && (failure != nil || round == CrossShardReads.roundsMax)
            if mayWait || needsLocks { read.precedence.take()?.end() }
            if refuses(read, needsLocks: needsLocks, for: connection) { return }
            if mayWait { return waitForLock(read, for: connection, otherwise: fallback) }
            if !needsLocks { return ask(read, round: round + 1, for: connection, otherwise: fallback) }
            context.statistics.crossShardReadFallbacks += 1
            fallback(read.command, restoreArguments(of: read, for: connection), connection)
        }
    }

    /// The write changes the key, so the rounds begin again.
    private func waitForLock(_ read: SplitRead, for connection: ClientConnection, otherwise fallback: @escaping Fallback) {
        read.lockWaits += 1
        read.precedence = locked.wait(connection) { [unowned self] connection in
            if !refuses(read, needsLocks: false, for: connection) { ask(read, round: 1, for: connection, otherwise: fallback) }
        }
    }

    /// Answers with an error if one of the shards can't take the next step.
    private func refuses(_ read: SplitRead, needsLocks: Bool, for connection: ClientConnection) -> Bool {
        guard let error = shards.refusal(by: read.run.shards, isWrite: needsLocks) else { return false }
        finish(read, for: connection) { $0.error(text: read.isBlock ? TransactionNeeds.abortError(error) : error) }
        return true
    }

    private func finish(_ read: SplitRead, for connection: ClientConnection, _ write: (ReplyWriter) -> Void) {
        // The merged reply takes over the charge.
        read.run.releaseChargeForReplies()
        responder.endShardWait(of: connection.id, isRead: true) { writer in
            let start: Int = writer.bufferedBytes
            write(writer)
            if recorder.isLarge(replyBytes: writer.bufferedBytes - start) { restoreArguments(of: read, for: connection) }
        }
        if spares.count < CrossShardReads.sparesMax && read.prepareForReuse() { spares.append(read) }
    }

    /// Gives the wait the arguments that the command log shows.
    @discardableResult private func restoreArguments(of read: SplitRead, for connection: ClientConnection) -> StoredRequest {
        let request: StoredRequest = read.storedRequest(from: shards.own.shard)
        if !read.isBlock, let call = connection.requests.call {
            connection.requests.remember(
                RequestQueue.Call(commandIndex: call.commandIndex, words: request.words, takenAt: call.takenAt))
        }
        return request
    }
}
