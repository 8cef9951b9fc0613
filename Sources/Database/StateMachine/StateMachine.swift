import Base
import RESP

/// The deterministic state machine of a group: applies log entries, one after the other, and answers reads.
///
/// Of an entry: `begin`, then `nextItem` and `execute` until there is none, then `end`. What stands between `begin` and
/// `end` is one unit: nobody reads in between (docs/design.md, 4.9).
package final class StateMachine {
    /// The item that `execute` would run.
    package struct Item: Sendable {
        package var kind = CommandBatch.ItemKind.command
        /// Whose connection asked for it.
        package var owner = NodeID(0)
        package var incarnation = Incarnation(0)
        /// Its number in the owner's run.
        package var number: UInt64 = 0
        /// The owner's number of the connection.
        package var connection: UInt64 = 0
        /// The connection's selected database.
        package var database = 0
        /// What the connection speaks.
        package var version = RESPVersion.two
        /// The `User.id` of the connection.
        package var user: UInt64 = 0

        /// The client that asked for it.
        package var client: ClientReference {
            ClientReference(owner: owner, incarnation: incarnation, connection: connection)
        }
    }

    /// The entry that is being applied.
    struct OpenEntry {
        var index: LogIndex
        var term: Term
        var reader: ByteReader
        var batch: CommandBatch.BatchHeader?
        var batchEnd = 0
        /// Items of the batch that are decoded.
        var batchItems = 0
        /// Whether the batch belongs to a run that is over.
        var batchIsOver = false
        /// Whether `current` has not been executed yet.
        var itemIsOpen = false
        /// The keys of the items before this offset were looked ahead at.
        var warmedEnd = 0
    }

    /// Expired keys that the end of one entry removes.
    package static let expiredKeysPerEntry = 128
    /// Entries of dropped tables that the end of one log entry frees.
    package static let freedPerEntry = 2048

    /// The seed of all hashes: part of the replicated state.
    package let seed: UInt64
    /// What commands run in.
    package let execution: Execution
    /// The last entry applied.
    package internal(set) var appliedIndex = LogIndex.zero
    /// Its term.
    package internal(set) var appliedTerm = Term.zero
    /// The largest time of all entries applied.
    package internal(set) var time = WallTime(microseconds: 0)
    var sessions = SessionTable()
    var open: OpenEntry?
    /// Runs of nodes that began in it, and whose earlier ones are to be forgotten.
    private var runsBegun: [(owner: NodeID, incarnation: Incarnation)] = []
    var pieces = PieceTable()

    /// The item that `nextItem` found.
    package var current: Item { execution.item }
    /// Its words.
    package let arguments = Arguments()
    /// Those of the command of a transaction that is at work.
    let innerArguments = Arguments()
    /// What they mean; an item that is no command is answered with an error by `execute`.
    package var resolution: CommandResolution { resolved.map { .command($0.takeUnretainedValue()) } ?? failedResolution }
    /// Meaningful only while `resolved` is nil.
    private var failedResolution: CommandResolution = .unknownCommand
    /// The command that `resolution` names and that the table keeps; not counted for every item.
    private var resolved: Unmanaged<Command>?
    /// Its command's `Command.index`, if it is one.
    package var commandIndex: Int? { resolved?._withUnsafeGuaranteedRef { $0.index } }

    /// Of the transaction at work, on the node that has its client.
    var host: (any TransactionHost)?

    var table: CommandTable
    var warmer = KeyWarmer()

    /// An empty state.
    ///
    /// - Parameters:
    ///   - seed: of the hashes; the same on all nodes of the cluster, and secret.
    ///   - version: where the log begins: `first` wherever there is one.
    package init(seed: UInt64, table: CommandTable, version: ClusterVersion = .newest) {
        self.seed = seed
        self.table = table
        execution = Execution(seed: seed, table: table)
        setVersion(version)
    }

    // MARK: applying

    /// Begins an entry that carries commands.
    ///
    /// - Parameters:
    ///   - payload: the entry's; must stay valid until `end`. Entries are checksummed: a payload that can't be decoded stops
    ///     the process.
    package func begin(payload: ByteView, index: LogIndex, term: Term) {
        check(open == nil, "one entry is applied at a time")
        check(index == appliedIndex.next, "entries are applied in order, without gaps")
        check(term >= appliedTerm, "terms do not go back")
        guard let header = CommandBatch.header(payload) else {
            unreachable("a committed payload has a header of a known version")
        }
        time = max(time, header.time)
        execution.now = time
        execution.observedTime = time
        execution.isRead = false
        execution.entryIndex = index
        execution.entryFormat = payload[0]
        execution.scriptOrders.entryBegins(index)
        execution.random = RandomGenerator(seed: header.seed)
        var reader = ByteReader(payload)
        reader.offset = CommandBatch.payloadHeaderBytes
        open = OpenEntry(index: index, term: term, reader: reader)
    }

    /// Moves on to the next item that must be executed, which is then `current` with `arguments` and `resolution`. False at
    /// the entry's end.
    package func nextItem() -> Bool {
        check(open != nil, "items are read between begin and end")
        // The entry is changed in place: a copy out and back for every item is expensive.
        check(!open!.itemIsOpen && !execution.isSuspended, "every item is executed")
        if open!.reader.offset >= open!.warmedEnd { warm(&open!) }
        pieces.executed()
        let found: Item? = StateMachine.advance(&open!, arguments, &sessions, &pieces, &execution.statistics, &runsBegun)
        if !runsBegun.isEmpty { forgetEarlierRuns() }
        guard let found else { return false }
        execution.item = found
        sessions.applied(found.owner, upTo: found.number)
        resolved = found.kind == .command ? table.command(for: arguments.views) : nil
        if resolved == nil { failedResolution = found.kind == .command ? table.resolve(arguments) : .unknownCommand }
        open!.itemIsOpen = true
        return true
    }

    private func forgetEarlierRuns() {
        for run in runsBegun { runsOver(of: run.owner, before: run.incarnation) }
        runsBegun.removeAll()
    }

    /// The next item that is neither repeated nor early nor of a run that is over; nil at the end.
    private static func advance(
        _ entry: inout OpenEntry, _ arguments: Arguments, _ sessions: inout SessionTable, _ pieces: inout PieceTable,
        _ statistics: inout DatabaseStatistics, _ runsBegun: inout [(owner: NodeID, incarnation: Incarnation)]
    ) -> Item? {
        while true {
            guard let batch = entry.batch, entry.batchItems < batch.count else {
                if !beginBatch(&entry, &sessions, &pieces, &statistics, &runsBegun) { return nil }
                continue
            }
            if entry.batchIsOver {
                entry.reader.offset = entry.batchEnd
                entry.batchItems = batch.count
                continue
            }
            arguments.removeAll(over: entry.reader.view)
            guard var item = CommandBatch.item(&entry.reader, end: entry.batchEnd, arguments: arguments) else {
                unreachable("a committed item can be decoded")
            }
            let number = batch.first + UInt64(entry.batchItems)
            entry.batchItems += 1
            guard let session = sessions[batch.owner], session.incarnation == batch.incarnation,
                number == session.lastApplied + 1
            else {
                meets("carriedOutOnce")
                statistics.itemsSkipped += 1
                continue
            }
            if !item.kind.isWhole {
                sessions.applied(batch.owner, upTo: number)
                guard let whole = pieces.take(item.kind, of: batch.owner, arguments) else { continue }
                item = whole
            }
            statistics.itemsExecuted += 1
            return Item(
                kind: item.kind, owner: batch.owner, incarnation: batch.incarnation, number: number,
                connection: item.connection, database: item.database, version: item.version, user: item.user)
        }
    }

    /// Reads the next batch's header; false at the end of the payload.
    private static func beginBatch(
        _ entry: inout OpenEntry, _ sessions: inout SessionTable, _ pieces: inout PieceTable,
        _ statistics: inout DatabaseStatistics, _ runsBegun: inout [(owner: NodeID, incarnation: Incarnation)]
    ) -> Bool {
        if entry.batch != nil { check(entry.reader.offset == entry.batchEnd, "a batch's items fill its bytes") }
        if entry.reader.remaining == 0 { return false }
        guard let batch = CommandBatch.batchHeader(&entry.reader) else {
            unreachable("a committed batch can be decoded")
        }
        entry.batch = batch
        entry.batchItems = 0
        entry.batchEnd = entry.reader.offset + batch.byteCount
        entry.batchIsOver = false
        if let session = sessions[batch.owner] {
            if batch.incarnation < session.incarnation {
                entry.batchIsOver = true
                statistics.itemsSkipped += UInt64(batch.count)
            } else if session.incarnation < batch.incarnation {
                sessions.begin(batch.owner, batch.incarnation)
                runsBegun.append((batch.owner, batch.incarnation))
                pieces.drop(batch.owner)
            }
        } else {
            sessions.begin(batch.owner, batch.incarnation)
        }
        return true
    }

    /// Carries out the current item. Where a script in it `isSuspended` afterwards, `goOn` follows until it is over.
    ///
    /// - Parameters:
    ///   - reply: where the reply goes; one that discards on nodes that don't have the connection.
    ///   - host: on the node that has it, for a transaction.
    package func execute(reply: ReplyWriter, host: (any TransactionHost)? = nil) {
        check(open?.itemIsOpen == true, "an item is executed once")
        open?.itemIsOpen = false
        execution.blocking.beginItem()
        switch execution.item.kind {
        case .command: executeCommand(reply)
        case .notice: takeNotice(reply)
        case .transaction:
            self.host = host
            executeTransaction(reply)
            if !execution.isSuspended { self.host = nil }
        case .firstPiece, .piece, .lastPiece: unreachable("an item that is executed is whole")
        }
        if execution.isSuspended { return suspendItem() }
        if execution.isObserved { execution.settle() }
    }

    /// Whether the current item is one command that writes data: no script, no transaction, no claim and no read in the log.
    package var isPlainWrite: Bool {
        resolved?._withUnsafeGuaranteedRef { $0.flags.contains(.write) && !$0.claimsEntries && $0.scope(of: arguments) == .write }
            ?? false
    }

    /// Whether the command that was carried out last waits for data: its reply comes later, as a delivery.
    package var isWaiting: Bool { execution.blocking.isBlocked }

    /// The number of what the command that was carried out last hands over to its client; 0 for nothing.
    package var handover: UInt64 { execution.blocking.handover }

    private func executeCommand(_ reply: ReplyWriter) {
        guard let resolved, resolved._withUnsafeGuaranteedRef({ $0.body != nil }) else {
            // Nodes propose only what they resolved; another version's command is an error and no crash.
            if !table.replyError(resolution, arguments, reply) { reply.error("ERR this command is not carried out in the log") }
            return
        }
        execution.blocking.mayBlock = true
        run(resolved, arguments: arguments, database: execution.item.database, reply: reply)
    }

    /// Ends the entry: removes what has expired, and counts the entry as applied.
    package func end() {
        guard let entry = open else {
            unreachable("an entry ends that has begun")
        }
        check(!entry.itemIsOpen && entry.reader.remaining == 0, "an entry ends when all its items are done")
        removeExpired()
        execution.endCommand()
        if execution.isObserved { execution.settle() }
        var budget = StateMachine.freedPerEntry
        execution.graveyard.free(budget: &budget)
        appliedIndex = entry.index
        appliedTerm = entry.term
        open = nil
    }

    /// Applies an entry without commands: a new leader's empty one, or a change of configuration.
    package func applyEmpty(index: LogIndex, term: Term) {
        check(open == nil && index == appliedIndex.next, "entries are applied in order, without gaps")
        check(term >= appliedTerm, "terms do not go back")
        appliedIndex = index
        appliedTerm = term
    }

    /// How far a node's proposals are applied: its current run, and the number of the last item.
    package func lastApplied(of node: NodeID) -> (incarnation: Incarnation, number: UInt64)? {
        sessions[node].map { ($0.incarnation, $0.lastApplied) }
    }

    /// The nodes whose proposals were ever applied, ascending.
    package var nodesWithRuns: [NodeID] { sessions.sessions.map(\.node) }
    package var sessionCount: Int { sessions.sessions.count }

    // MARK: reading

    /// Carries out a command whose scope is `.read` with its arguments, at the state as it is. Changes nothing that is replicated.
    ///
    /// - Parameters:
    ///   - arguments: fit the command (`CommandTable.resolve` said so).
    ///   - readTime: this node's time, for remaining lifetimes alone: whether a key is there, the log decides.
    ///   - random: a seed for commands that choose at random.
    ///   - user: whose rights count (`User.id`).
    ///   - connection: who asks, for `Deliveries.denials`.
    package func read(
        _ command: Command, arguments: Arguments, database: Int, readTime: WallTime, random: UInt64, reply: ReplyWriter,
        user: UInt64 = 0, connection: UInt64 = 0
    ) {
        check(open == nil && !execution.isSuspended, "nobody reads in the middle of an entry")
        check(command.scope(of: arguments) == .read || command.runsScript, "only commands of scope read and scripts are read")
        execution.now = time
        execution.observedTime = max(time, readTime)
        execution.random = RandomGenerator(seed: random)
        execution.isRead = true
        execution.item.user = user
        execution.item.connection = connection
        if !execution.notified.isEmpty { execution.events.removeAll() }
        execution.blocking.mayBlock = false
        run(Unmanaged.passUnretained(command), arguments: arguments, database: database, reply: reply)
    }

    /// Runs the body of a command that has one.
    @inline(__always)
    private func run(_ command: Unmanaged<Command>, arguments: Arguments, database: Int, reply: ReplyWriter) {
        check(database >= 0 && database < execution.keyspaces.count, "a database has a number from 0 to 15")
        if execution.checksRights, execution.refuses(command.takeUnretainedValue(), arguments, .toplevel, reply) { return }
        if !command._withUnsafeGuaranteedRef({ execution.admits($0, arguments.views, reply) }) { return }
        // Not counted, so what stands there from the command before may be gone: it is written over and never looked at.
        execution.arguments = arguments.views
        execution.reply = reply
        execution.select(database)
        command._withUnsafeGuaranteedRef { command in
            execution.command = command
            command.body?(execution)
        }
        if execution.isSuspended { return suspendCommand() }
        execution.endCommand()
    }
}
