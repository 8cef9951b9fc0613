import Base
import Database
import RESP

/// This node's own shard. Writes go into the `Proposer`'s queue and are answered by `ClientReplies`. Reads go into the
/// `ReadIndexQueue` and are answered by `ReadServer`.
///
/// A read must see its connection's earlier writes, and a write must not pass its connection's earlier reads. So a read after an
/// unanswered write goes through the log too, and a write moves the reads of the same turn into the log, ahead of itself.
final class OwnShard: ShardEndpoint {
    /// A connection may have this many commands in flight before their expected reply sizes are checked.
    private static let uncheckedMax: Int = 16
    /// A turn's reads are not moved into the log if their total size exceeds this.
    private static let movedReadBytesMax: Int = 1 << 20

    let shard: ShardID
    let polls: Polls
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let reads: ReadIndexQueue
    private let space: DiskSpace
    /// These two hold connections, which may refer to this endpoint.
    private unowned let subscribers: Subscribers
    private unowned let large: LargeCommands
    private let callbacks: CallbackWrites
    private let guestReads: GuestReads
    private let scratch: Arguments = Arguments()

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, subscribers: Subscribers, large: LargeCommands,
        callbacks: CallbackWrites, guestReads: GuestReads
    ) {
        self.context = context
        replica = replication.replica
        proposer = replication.proposer
        reads = replication.readIndex
        space = replication.space
        self.subscribers = subscribers
        self.large = large
        self.callbacks = callbacks
        self.guestReads = guestReads
        shard = context.id.shard
        polls = Polls(context: context, replica: replica)
    }

    var lastNumber: UInt64 { proposer.lastNumber }
    var appliedThrough: UInt64 { proposer.queue.appliedThrough }
    var outage: String? { replica.isRefusingCommands ? replica.refusal : nil }
    var holdsDeliveryLease: Bool { proposer.holdsDeliveryLease }

    func propose(words: [[UInt8]]) { proposer.propose(words: words) }
    func confirm(deliveries: [UInt64]) { proposer.confirm(deliveries: deliveries) }
    /// Whether the next item would directly follow the one with this number, in the same batch.
    func endsOpenBatch(_ number: UInt64) -> Bool { proposer.queue.hasOpenBatch && number == lastNumber }
    func noteState(of connection: ClientConnection) { connection.hasReplicatedState = true }
    func noteSubscriber(_ connection: ClientConnection) { subscribers.noteSubscriber(connection) }

    // MARK: admission

    func refusal(bytes: Int, isWrite: Bool, mayGrow: @autoclosure () -> Bool) -> String? {
        if let outage { return outage }
        guard isWrite else { return nil }
        if space.refused == .all || space.refused == .growing && mayGrow() { return space.error }
        return bytes == 0 ? nil : large.refusal(ofBytes: bytes)
    }

    func isCongested(forBytes bytes: Int) -> Bool {
        isQueueFull || bytes > context.options.limits.unfragmentedBytesMax && large.isBusy
    }

    @inline(__always) private var isQueueFull: Bool { proposer.queue.bytes > proposer.queueBytesMax }

    func admit(_ request: Request, of connection: ClientConnection) throws(Refusal) -> Admission {
        if bypassesLog(request, of: connection) {
            if !connection.requests.hasOnly(.read) { return .wait(.mustWait) }
            if reads.refuses(connection) { throw Refusal(replica.refusal) }
            return hasTooManyReads(connection) ? .wait(.mustWait) : .read
        }
        if replica.isRefusingCommands || space.refused != .nothing,
            let error = refusal(bytes: 0, isWrite: request.isWrite, mayGrow: request.mayGrow(space))
        {
            throw Refusal(error)
        }
        if polls.mayTry(request) && isPoll(request, of: connection) { return .poll }
        // After the refusals, because a log that takes no writes would hold the reads up.
        if !connection.requests.hasOnly(.logged) && !moveReadsIntoLog(of: connection) {
            markCoverage("writeBehindReads")
            polls.noteWriteWaits(on: connection)
            return .wait(.mustWait)
        }
        if let wait = backpressure(on: connection, expecting: expectedReplyBytes(of: request)) { return .wait(wait) }
        if !request.item.needsFragments(request.arguments, context.options.limits) { return .write }
        if let error = large.refusal(ofBytes: request.byteCount) { throw Refusal(error) }
        return large.isBusy ? .wait(.noCapacity) : .write
    }

    @inline(never)
    private func isPoll(_ request: Request, of connection: ClientConnection) -> Bool {
        request.suitsPoll(of: connection)
            && polls.shouldTry(request.isBlock ? nil : request.command, request.arguments, of: connection)
    }

    private func bypassesLog(_ request: Request, of connection: ClientConnection) -> Bool {
        let (command, arguments): (Command, Arguments) = (request.command, request.arguments)
        let unfragmentedBytesMax: Int = context.options.limits.unfragmentedBytesMax
        if request.needsLog { return false }
        // A script does not follow writes through the log, because it could not call node-local commands there. It may have to go
        // into the log later, so it must fit into one item.
        if command.runsScript {
            return command.scope == .read
                || !replica.machine.scriptMayWrite(command, arguments) && arguments.byteCount <= unfragmentedBytesMax
        }
        guard request.block.map({ $0.isRead && $0.byteCount <= unfragmentedBytesMax }) ?? request.isPlainRead else {
            return false
        }
        // PUBSUB follows the writes of any client, because libraries don't wait for the reply to SUBSCRIBE before they count
        // subscribers on another connection.
        let followsWrites: Bool =
            !connection.requests.hasOnly(.read) || command.flags.contains(.pubsub) && proposer.queue.bytes > 0
        if followsWrites {
            markCoverage("readBehindWrites")
            replica.noteMixedPipeline(reads: min(1, connection.requests.count(.logged)))
        }
        return !followsWrites
    }

    @inline(__always)
    func hasTooManyReads(_ connection: ClientConnection) -> Bool {
        connection.requests.count >= context.options.limits.clientProposalsMax
            || connection.requests.count * ReadQueue.Batch.readBytes > context.account.shareBytes
    }

    /// Nil if a command may go into the log now. Its reply is buffered even if the client does not read, so the expected replies of
    /// a pipeline must stay small.
    ///
    /// - Parameter bytes: how much stored data the reply is expected to have; nil for none.
    @inline(__always)
    func backpressure(on connection: ClientConnection, expecting bytes: @autoclosure () -> Int?) -> Dispatch? {
        let ahead: Int = connection.requests.count
        if ahead >= context.options.limits.clientProposalsMax { return .mustWait }
        if ahead > 0, !isUnchecked(ahead, connection), let bytes = bytes(), !expect(bytes, from: connection) { return .mustWait }
        return isQueueFull ? .noCapacity : nil
    }

    @inline(__always)
    private func isUnchecked(_ count: Int, _ connection: ClientConnection) -> Bool {
        count < OwnShard.uncheckedMax && connection.recentReply.bytes == 0
    }

    /// Counts an expected reply, and returns whether it still fits. The connection's recent replies reveal commands that return many elements.
    private func expect(_ bytes: Int, from connection: ClientConnection) -> Bool {
        connection.flow.expect(max(bytes, connection.recentReply.bytes)) <= context.aheadBytesMax
    }

    private func expectedReplyBytes(of request: Request) -> Int? {
        if let block = request.block { return block.expectedBytes }
        return expectedReplyBytes(request.command, request.arguments, database: request.item.database)
    }

    /// The length of the string, or of an average element, at a command's first key. Nil if the reply has no stored data.
    @inline(__always)
    func expectedReplyBytes(_ command: Command, _ arguments: Arguments, database: Int) -> Int? {
        command.repliesWithStoredData(arguments) ? storedBytes(arguments, database: database) : nil
    }

    private func storedBytes(_ arguments: Arguments, database: Int) -> Int {
        arguments.count > 1 ? replica.machine.estimatedReplyBytes(of: arguments[1], in: database) : 0
    }

    /// Moves a connection's reads of this turn into the log. Returns false if some are from an earlier turn, one is a script, or their
    /// replies may be large; then they must be served first.
    private func moveReadsIntoLog(of connection: ClientConnection) -> Bool {
        guard let batch = reads.openBatch, batch.bytes.count <= OwnShard.movedReadBytesMax,
            connection.reads.scriptBatch != batch.number
        else { return false }
        let count: Int = connection.requests.count(.read)
        // A connection's reads are usually the last ones. A search from the front would pass those of all other clients.
        var (start, missing): (Int, Int) = (batch.reads.count, count)
        while start > 0 && missing > 0 {
            start -= 1
            if batch.reads[start].connection == connection.id { missing -= 1 }
        }
        if missing > 0 { return false }
        let own: [ReadQueue.Read] = batch.reads[start...].filter { $0.connection == connection.id }
        let fits: Bool =
            isUnchecked(count, connection)
            || own.allSatisfy { read in
                // The estimate covers only one key.
                if read.isTransaction { return false }
                batch.select(read, into: scratch)
                return expect(storedBytes(scratch, database: read.database), from: connection)
            }
        if !fits { return false }
        for read in own {
            batch.select(read, into: scratch)
            propose(read.item(of: connection), scratch)
        }
        connection.requests.advance(from: .read, to: .logged, in: shard, count: count)
        let others: [ReadQueue.Read] = batch.reads[start...].filter { $0.connection != connection.id }
        batch.reads.replaceSubrange(start..., with: others)
        if batch.reads.isEmpty && batch.logins.isEmpty && batch.tasks.isEmpty { reads.dropOpenBatch() }
        return true
    }

    // MARK: writes

    @discardableResult func write(_ request: Request, of connection: ClientConnection, then completion: Completion?) -> Dispatch {
        var item: CommandBatch.Item = request.item
        if let completion {
            item.connection = ItemClient.callback(connection.id).rawValue
            propose(item, request.arguments)
            callbacks.add(number: proposer.lastNumber, completion)
            return .taken
        }
        if !item.needsFragments(request.arguments, context.options.limits) {
            write(item, request.arguments, of: connection, from: request.stage)
            return .taken
        }
        connection.requests.advance(from: request.stage, to: .logged, in: shard)
        proposer.announceReadTime()
        large.begin(item, request.arguments, in: request.block?.bytes ?? connection.input, of: connection)
        return .inFragments
    }

    /// Continues a local command, or one that has waited, as an item in the log. The client gets the item's reply.
    func write(_ kind: CommandBatch.ItemKind, words: [[UInt8]], for connection: ClientConnection) {
        check(connection.isIdle || connection.requests.wait != nil, "a local command goes into the log only when it is the first")
        scratch.replace(with: words)
        write(connection.item(kind), scratch, of: connection, from: connection.requests.firstStage)
    }

    /// Puts a new request into the log, or the first one of a stage.
    @inline(__always)
    func write(
        _ item: CommandBatch.Item, _ arguments: Arguments, of connection: ClientConnection, from stage: RequestQueue.Stage?
    ) {
        propose(item, arguments)
        connection.requests.advance(from: stage, to: .logged, in: shard)
    }

    /// Adds an item to this turn's batch.
    @inline(__always)
    private func propose(_ item: CommandBatch.Item, _ arguments: Arguments) {
        proposer.announceReadTime()
        proposer.queue.unretainedOpenBuffer._withUnsafeGuaranteedRef {
            CommandBatch.appendItem(
                item.kind, database: item.database, connection: item.connection, version: item.version, user: item.user,
                tracksAccess: item.tracksAccess, arguments: arguments, to: $0)
        }
        proposer.itemAdded()
    }

    // MARK: reads

    func read(_ request: Request, of connection: ClientConnection, options: GuestReadOptions, then completion: Completion?) {
        if let completion {
            return guestReads.submit(request, options: options.union(leaseOf: connection, replica), then: completion)
        }
        let batch: ReadQueue.Batch = reads.open(for: connection)
        read(request.isBlock ? nil : .passUnretained(request.command), request.arguments, of: connection, into: batch)
        if request.command.runsScript { connection.reads.scriptBatch = reads.openBatch?.number ?? 0 }
        if request.command.runsScript && request.command.scope != .read {
            connection.reads.tentativeEnd = connection.requests.nextPosition
        }
    }

    /// A poll stands for a write, so it is linearizable whatever the connection's read mode.
    func poll(_ request: Request, of connection: ClientConnection) {
        let command: Command? = request.isBlock ? nil : request.command
        connection.readMode.isQueuedLocally = false
        read(command.map(Unmanaged.passUnretained), request.arguments, of: connection, into: reads.open())
        polls.noteSent(command, request.arguments, of: connection)
    }

    /// `command` is nil for a MULTI block.
    @inline(__always)
    func read(
        _ command: Unmanaged<Command>?, _ arguments: Arguments, of connection: ClientConnection, into batch: ReadQueue.Batch
    ) {
        batch.append(command, arguments, connection: connection.id, database: connection.database)
        connection.requests.append(.read, in: shard)
    }
}

extension ReadQueue.Read {
    /// The header for sending it through the log. Its client may have selected another database since.
    func item(of connection: ClientConnection) -> CommandBatch.Item {
        var item: CommandBatch.Item = connection.item(isTransaction ? .transaction : .command)
        item.database = database
        return item
    }
}
