import Base
import Database
import RESP
import Structures

/// Serves reads that have no connection on this node: those of guests, and this shard's part of a command for all shards. They share
/// the read index of the node's own reads, and are never local.
final class GuestReads: NodeComponent {
    /// Consecutive reads of one guest.
    struct Reads {
        let items: [UInt8]
        /// The largest reply that the guest has memory for.
        let replyBytesMax: Int
        /// The size of the guest's unsent replies; nil if its link is gone, and the reads need no answer.
        let unsentBytes: () -> Int?
        /// Gets the next replies, each after its length as a UInt32, and their number.
        let answer: (ByteView, Int) -> Void
    }

    /// A guest's unanswered requests.
    private final class Backlog {
        let guest: NodeID
        var requests: RingBuffer<Reads> = RingBuffer()
        /// The first request's next item.
        var offset: Int = 0
        var finished: Int = 0
        /// Until this many are finished, one of the requests accepts no lease.
        var needsRoundUntil: Int = 0
        /// For the requests' items.
        let charge: MemoryCharge
        /// It waits until the guest has taken its replies.
        var isPaused: Bool = false

        init(_ guest: NodeID, _ account: MemoryAccount) {
            self.guest = guest
            charge = MemoryCharge(to: account)
        }
    }

    private var windowBytes: Int { context.options.limits.guestReadWindowBytes }

    private let context: NodeContext
    private let replica: Replica
    private let queue: ReadIndexQueue
    private let misses: MissedKeys
    private let profiler: Profiler
    private let arguments: Arguments = Arguments()
    /// The current command of a MULTI block.
    private let innerArguments: Arguments = Arguments()
    private let replies: ByteBuffer = ByteBuffer()
    private let ownItem: ByteBuffer = ByteBuffer()
    private var backlogs: [Backlog] = []

    init(_ context: NodeContext, _ replica: Replica, _ queue: ReadIndexQueue, _ misses: MissedKeys, _ profiler: Profiler) {
        self.context = context
        self.replica = replica
        self.queue = queue
        self.misses = misses
        self.profiler = profiler
    }

    static func appendItem(_ request: Request, options: GuestReadOptions, to items: ByteBuffer) {
        let item: CommandBatch.Item = request.item
        let isBlock: Bool = request.block != nil || request.isBlock && options.contains(.covered)
        CommandBatch.appendItem(
            isBlock ? .transaction : .command, database: item.database,
            connection: options.union(item.tracksAccess ? [] : .noTouch).rawValue, version: item.version,
            user: item.user, arguments: request.arguments, to: items)
    }

    static func areWellFormed(_ items: ByteView) -> Bool {
        var reader: ByteReader = ByteReader(items)
        let arguments: Arguments = Arguments()
        while reader.remaining > 0 {
            let kind: CommandBatch.ItemKind? = CommandBatch.item(&reader, end: items.count, arguments: arguments)?.kind
            if kind != .command && kind != .transaction { return false }
        }
        return true
    }

    /// Executes this shard's part of a request of this node.
    func submit(_ request: Request, options: GuestReadOptions, then completion: @escaping ShardEndpoint.Completion) {
        GuestReads.appendItem(request, options: options, to: ownItem)
        let reads: Reads = Reads(
            items: ownItem.view.array, replyBytesMax: .max,
            unsentBytes: { 0 }, answer: { replies, _ in completion(ShardReply(ofRead: replies.dropFirst(4))) })
        ownItem.removeAll()
        submit(reads, of: context.id)
    }

    /// Executes well-formed reads once the read index is applied, after the guest's earlier reads.
    func submit(_ request: Reads, of guest: NodeID) {
        let backlog: Backlog = backlogs.first { $0.guest == guest } ?? Backlog(guest, context.account)
        if backlog.requests.isEmpty { backlogs.append(backlog) }
        backlog.requests.append(request)
        backlog.charge.bytes += request.items.count
        if !have(.acceptsLease, request) { backlog.needsRoundUntil = backlog.finished + backlog.requests.count }
        if backlog.requests.count == 1 && !replica.holdsBackReads && have(.unconfirmed, request) {
            serveFirstRequest(of: backlog, .confirmed(context.now.wall))
        } else if !backlog.isPaused {
            awaitReadIndex(for: backlog, from: backlog.requests.count - 1)
        }
    }

    /// Whether all reads have the option.
    private func have(_ option: GuestReadOptions, _ request: Reads) -> Bool {
        request.items.withView { items in
            var reader: ByteReader = ByteReader(items)
            while let item = CommandBatch.item(&reader, end: items.count, arguments: arguments) {
                if item.connection & option.rawValue == 0 { return false }
            }
            return true
        }
    }

    /// - Parameter first: the first request that is not in an earlier batch.
    private func awaitReadIndex(for backlog: Backlog, from first: Int) {
        let end: Int = backlog.finished + backlog.requests.count
        let batch: ReadQueue.Batch = backlog.finished < backlog.needsRoundUntil ? queue.open() : queue.openForLease()
        for index in first..<backlog.requests.count { batch.guestItems.append(backlog.requests[index].items) }
        batch.tasks.append { [unowned self] outcome in
            while backlog.finished < end && !backlog.isPaused { serveFirstRequest(of: backlog, outcome) }
        }
    }

    /// Serves the request until it is finished or its backlog pauses.
    private func serveFirstRequest(of backlog: Backlog, _ outcome: ReadQueue.Outcome) {
        let request: Reads = backlog.requests[0]
        request.items.withView { items in
            var reader: ByteReader = ByteReader(items.dropFirst(backlog.offset))
            let (start, end): (Int, Int) = (backlog.offset, items.count - backlog.offset)
            var count: Int = 0
            let unsent: Int? = request.unsentBytes()
            while let unsent, reader.remaining > 0 {
                backlog.isPaused = unsent + replies.count >= windowBytes
                guard !backlog.isPaused, let item = CommandBatch.item(&reader, end: end, arguments: arguments) else { break }
                let limit: Int = min(request.replyBytesMax, context.account.shareBytes, StateMachine.guestReplyBytesMax)
                profiler.guestRead = (backlog.guest, count)
                replies.appendWithLength { execute(item, of: backlog.guest, outcome, limit: limit) }
                count += 1
            }
            backlog.offset = start + reader.offset
            if count > 0 { request.answer(replies.view, count) }
            replies.removeAll()
        }
        if backlog.isPaused { return }
        _ = backlog.requests.popFirst()
        backlog.charge.bytes -= request.items.count
        (backlog.offset, backlog.finished) = (0, backlog.finished + 1)
        if backlog.requests.isEmpty { backlogs.removeAll { $0 === backlog } }
    }

    /// A paused backlog needs a new read index, because the state may have been replaced since the last one.
    func beforeProposing() {
        for backlog in backlogs where backlog.isPaused && backlog.requests[0].unsentBytes() ?? 0 < windowBytes / 2 {
            backlog.isPaused = false
            awaitReadIndex(for: backlog, from: 0)
        }
    }

    /// No event reports that a link has drained.
    var activeDeadline: Instant { backlogs.contains(where: \.isPaused) ? context.now.instant + .milliseconds(1) : .never }

    var leak: String? { backlogs.first.map { "reads of node \($0.guest)" } }

    private func execute(_ item: CommandBatch.Item, of guest: NodeID, _ outcome: ReadQueue.Outcome, limit: Int) {
        let (machine, writer): (StateMachine, ReplyWriter) = (replica.machine, ReplyWriter(replies, version: item.version))
        guard case .confirmed(let wall) = outcome else {
            if case .refused(let error) = outcome { writer.error(text: refusal(error, for: guest)) }
            return
        }
        let options: GuestReadOptions = GuestReadOptions(rawValue: item.connection)
        if options.contains(.poll) { return executePoll(item, at: wall, limit: limit, machine) }
        if case .transaction = item.kind { return executeBlock(item, at: wall, limit: limit, machine) }
        if options.contains(.onceQuery) { return machine.answerOnceQuery(arguments, user: item.user, reply: writer) }
        if options.contains(.probe) { return KeyProbe.answer(arguments, database: item.database, at: wall, replica, to: replies) }
        if options.contains(.list) { return executeList(item, at: wall, limit: limit, machine) }
        guard let command = readCommand(in: arguments) else {
            return writer.error(text: "ERR shard \(context.id.shard) can't serve this command as a read")
        }
        if options.contains(.ownSubscribers), let query = SubscriberQuery(command) {
            return query.answer(arguments, for: guest, machine, writer)
        }
        if options.contains(.sizes) {
            let bytes: Int = command.routingKeys(in: arguments).reduce(0) { $0 + machine.memoryBytes(ofKey: arguments[$1]) }
            return ReadStamp(high: UInt64(clamping: bytes), low: 0).append(to: replies)
        }
        // An empty reply is the encoding of `ShardReply.locked`.
        if options.contains(.unconfirmed) || machine.isLocked(command, arguments) { return }
        if options.contains(.covered) { beginPart(machine) }
        defer { machine.local.search.isPart = false }
        if !read(command, arguments, item, at: wall, limit: limit, machine) {
            writer.error(text: ErrorText.replyTooLarge(limit: limit, wasExecuted: false))
        }
    }

    /// Begins this shard's reply to a read of all shards.
    private func beginPart(_ machine: StateMachine) {
        machine.local.search.isPart = true
        guard let record = machine.shard?.record else { return }
        ReadStamp(high: record.slots.slots(of: record.shard).coverage, low: machine.sharding.rulesGeneration).append(to: replies)
    }

    /// A guest passes the error on, and its client must not conclude that the fault is the guest's.
    private func refusal(_ error: String, for guest: NodeID) -> String {
        if guest == context.id { return error }
        let reason: String
        switch ErrorCode(ofText: error) {
        case .clusterDown where replica.shardFault == nil, .loading: reason = "has lost its leadership"
        case .diskFull: reason = "has a full disk"
        default: return error
        }
        return ErrorText.noLeader(in: context.id.shard, reason: "node \(context.id) \(reason)")
    }

    /// Answers a write, a script or a MULTI block if it changes nothing. Without a reply, the guest sends it through the log.
    @inline(never)
    private func executePoll(_ item: CommandBatch.Item, at wall: WallTime, limit: Int, _ machine: StateMachine) {
        if takesRareBranch("pollMisses") { return }
        let client: StateMachine.PollContext = StateMachine.PollContext(database: item.database, time: wall, user: item.user)
        if case .transaction = item.kind {
            if machine.changesNothing(nil, arguments, client) { executeBlock(item, at: wall, limit: limit, machine) }
            return
        }
        guard let command = replica.table.command(for: arguments.views)?.takeUnretainedValue(),
            !machine.isLocked(command, arguments)
        else { return }
        let start: Int = replies.count
        var isAnswered: Bool = false
        if command.runsScript {
            let isHit: Bool = machine.pollScript(command, arguments, client) {
                isAnswered = run(command, arguments, item, at: wall, limit: limit, machine)
            }
            if !isHit { isAnswered = false }
            // The calls of a script count on its client's node only.
            machine.deliveries.removeCalls()
            report(database: item.database, machine)
        } else if machine.changesNothing(command, arguments, client) {
            isAnswered = answerPoll(command, arguments, item, at: wall, limit: limit, machine)
        }
        if !isAnswered { replies.truncate(to: start) }
    }

    /// Returns false if the reply exceeds the limit.
    private func answerPoll(
        _ command: Command, _ arguments: Arguments, _ item: CommandBatch.Item, at wall: WallTime, limit: Int,
        _ machine: StateMachine
    ) -> Bool {
        context.statistics.reads += 1
        replies.limitGrowth(to: limit)
        machine.answerPoll(
            command, arguments, StateMachine.PollContext(database: item.database, time: wall, user: item.user),
            tracksAccess: !GuestReadOptions(rawValue: item.connection).contains(.noTouch),
            reply: ReplyWriter(replies, version: item.version))
        defer { report(database: item.database, machine) }
        return !replies.endLimit()
    }

    /// Nil if the command needs the log.
    private func readCommand(in arguments: Arguments) -> Command? {
        guard let command = replica.table.command(for: arguments.views)?.takeUnretainedValue(),
            command.scope(of: arguments) == .read, command.body != nil, !command.runsScript
        else { return nil }
        return command
    }

    /// Answers the reads of a `ReadList`, up to the first one that meets a lock or whose reply does not fit.
    private func executeList(_ item: CommandBatch.Item, at wall: WallTime, limit: Int, _ machine: StateMachine) {
        let options: GuestReadOptions = GuestReadOptions(rawValue: item.connection)
        let begin: Int = replies.count
        let end: Int = begin + (options.contains(.limited) ? min(limit, context.options.limits.readRunReplyBytesMax) : limit)
        var list: ByteReader = ByteReader(arguments[0])
        guard let old = ReadMark(&list), let mark = currentMark(), !takesRareBranch("readRoundMeetsLock") else { return }
        replies.append(byte: ReadList.tag)
        mark.append(to: replies)
        let first: Int = replies.count
        while let wasExecuted = list.integer(UInt8.self), StoredArguments.read(&list, into: arguments),
            let command = readCommand(in: arguments)
        {
            if replies.count >= end || machine.isLocked(command, arguments) { return }
            let (start, room): (Int, Int) = (replies.count, end - replies.count)
            let hasChanged: Bool = machine.hasChanged(command, arguments, database: item.database, since: old, mark)
            var fits: Bool = true
            replies.append(byte: hasChanged ? 1 : 0)
            replies.appendWithLength {
                if hasChanged && options.contains(.atomic) { return }
                fits = read(command, arguments, item, at: wall, limit: room, isRepeated: wasExecuted != 0, machine)
            }
            if fits { continue }
            if start > first { return replies.truncate(to: start) }
            replies.truncate(to: begin)
            return ReplyWriter(replies).error(text: ErrorText.replyTooLarge(limit: limit, wasExecuted: false))
        }
    }

    /// Answers a MULTI block of reads, or a poll that changes nothing. It is atomic, because no entry is applied between its
    /// commands. Without a reply, the guest sends it through the log.
    @inline(never)
    private func executeBlock(_ item: CommandBatch.Item, at wall: WallTime, limit: Int, _ machine: StateMachine) {
        guard let reader = TransactionItem.Reader(arguments), !machine.isLocked(nil, arguments) else { return }
        if GuestReadOptions(rawValue: item.connection).contains(.covered) { beginPart(machine) }
        defer { machine.local.search.isPart = false }
        let (start, writer): (Int, ReplyWriter) = (replies.count, ReplyWriter(replies, version: item.version))
        let isPoll: Bool = GuestReadOptions(rawValue: item.connection).contains(.poll)
        writer.array(reader.commands)
        for range in reader.ranges {
            innerArguments.take(arguments.views, from: range.lowerBound, count: range.count)
            let room: Int = limit - (replies.count - start)
            let fits: Bool
            if let command = readCommand(in: innerArguments) {
                fits = room > 0 && read(command, innerArguments, item, at: wall, limit: room, machine)
            } else if isPoll, let command = replica.table.command(for: innerArguments.views)?.takeUnretainedValue() {
                fits = room > 0 && answerPoll(command, innerArguments, item, at: wall, limit: room, machine)
            } else {
                return replies.truncate(to: start)
            }
            if !fits {
                replies.truncate(to: start)
                return writer.error(text: ErrorText.replyTooLarge(limit: limit, wasExecuted: false))
            }
        }
    }

    /// Executes a read. Returns false, and leaves no reply, if the reply exceeds the limit.
    @inline(__always)
    private func read(
        _ command: Command, _ arguments: Arguments, _ item: CommandBatch.Item, at wall: WallTime, limit: Int,
        isRepeated: Bool = false, _ machine: StateMachine
    )
        -> Bool
    {
        defer { report(database: item.database, machine) }
        return run(command, arguments, item, at: wall, limit: limit, isRepeated: isRepeated, machine)
    }

    /// `read` without the report.
    @inline(__always)
    private func run(
        _ command: Command, _ arguments: Arguments, _ item: CommandBatch.Item, at wall: WallTime, limit: Int,
        isRepeated: Bool = false, _ machine: StateMachine
    ) -> Bool {
        let (start, options): (Int, GuestReadOptions) = (replies.count, GuestReadOptions(rawValue: item.connection))
        let isInBlock: Bool = if case .transaction = item.kind { true } else { options.contains(.inTransaction) }
        context.statistics.reads += 1
        replies.limitGrowth(to: limit)
        func execute() {
            machine.read(
                machine.variant(of: command), arguments: arguments, database: item.database, readTime: wall,
                random: context.random.next(),
                reply: ReplyWriter(replies, version: item.version), user: item.user,
                tracksAccess: !options.contains(.noTouch) && !isRepeated, context: isInBlock ? .multi : .toplevel)
        }
        if isRepeated { machine.repeatRead(execute) } else { execute() }
        let fits: Bool = !replies.endLimit()
        if !fits { replies.truncate(to: start) }
        return fits
    }

    /// Passes on the key misses and the denials of the last command.
    @inline(__always)
    private func report(database: Int, _ machine: StateMachine) {
        if !machine.events.isEmpty { misses.propose(database: database) }
        if !machine.deliveries.isEmpty { replica.sink.deliver(after: nil) }
    }

    /// Nil while the state can't be read.
    func currentMark() -> ReadMark? {
        if replica.holdsBackReads { return nil }
        var identity: Digest = Digest()
        identity.append(UInt64(context.id.rawValue))
        identity.append(context.incarnation.rawValue)
        identity.append(replica.generation)
        return replica.machine.readMark(identity: identity)
    }
}
