import Base
import Consensus
import Database
import RESP

/// The reads of a connection that `ReadServer` holds back.
struct HeldReads {
    /// Confirmed reads that are served once the client has read its output, or once its earlier request is answered.
    fileprivate(set) var postponed: ReadQueue.Batch?
    /// The proposal that caches the source of the first one, which is a script. This is tried only once.
    var scriptProposal: UInt64?
    /// The number of the last batch that contains a script of the connection.
    var scriptBatch: UInt64 = 0
    /// The position in the `RequestQueue` after the last script that was taken as a read, but may turn out to write.
    var tentativeEnd: UInt64 = 0
}

/// Executes the reads of this node's clients, once their read index is confirmed and applied.
///
/// A confirmed read is *postponed* while its client is a slow reader, or while an earlier script of the same connection is
/// unanswered. Read-only scripts also take this path (docs/internals/scripting.md). They were classified against a possibly stale
/// state, so their route is decided again at the read index. The same holds for writes that are tried as `Polls`.
final class ReadServer: NodeComponent {
    /// A read-only script that continues in a later turn.
    struct SuspendedRead {
        let connection: ClientConnection
        let command: Command
        let commandArguments: [[UInt8]]
        let database: Int
        let since: Instant
        let wall: WallTime
    }

    /// A read that goes into the log after it has waited for its index is not sent in fragments.
    private static let loggedBytesMax: Int = 8 << 20

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let scripts: ScriptSupervisor
    private let busy: BusyKeepalive
    private let space: DiskSpace
    private let snapshots: SnapshotCoordinator
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let tracker: KeyTracker
    private let deliveries: DeliveryRouter
    private let local: LocalCommands
    private let misses: MissedKeys
    private let responder: Responder
    private let own: OwnShard
    private(set) var suspended: SuspendedRead?
    /// Connections whose postponed reads are retried in the next turn that has no suspended script.
    private var awaitingScript: Set<ConnectionID> = []
    /// The read that is being served.
    private let arguments: Arguments = Arguments()
    /// The current command of a transaction.
    private let innerArguments: Arguments = Arguments()

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ snapshots: SnapshotComponents,
        _ local: LocalCommands
    ) {
        self.context = context
        replica = replication.replica
        proposer = replication.proposer
        scripts = replication.scripts
        busy = replication.busyKeepalive
        space = replication.space
        self.snapshots = snapshots.coordinator
        self.clients = clients.table
        recorder = clients.recorder
        tracker = clients.tracker
        deliveries = clients.deliveries
        self.local = local
        misses = replication.misses
        responder = clients.responder
        own = clients.own
    }

    private var seeds: ScriptSeeds { ScriptSeeds(context: context, replica: replica) }

    // MARK: serving

    /// Serves the reads of a confirmed batch until one is suspended.
    func serve(_ batch: ReadQueue.Batch) {
        let machine: StateMachine = replica.machine
        if batch.consistency != .local {
            proposer.noteContact(batch.since)
            context.readEvents?.note(serving: batch, from: replica)
        }
        while batch.served < batch.reads.count && !machine.isSuspended {
            guard let connection = clients[batch.reads[batch.served].connection] else {
                batch.served += 1
                continue
            }
            serveRun(of: batch, for: connection, machine)
        }
    }

    /// Serves the next reads of a batch for as long as they belong to one connection.
    @inline(never)
    private func serveRun(of batch: ReadQueue.Batch, for connection: ClientConnection, _ machine: StateMachine) {
        repeat {
            if batch.served % StateMachine.prefetchStep == 0, batch.reads.count > 1 {
                batch.prefetchKeys(before: batch.served, machine)
            }
            let read: ReadQueue.Read = batch.reads[batch.served]
            batch.served += 1
            batch.select(read, into: arguments)
            if connection.flow.isSlowReader && !connection.hasPolls || connection.reads.postponed != nil {
                postpone(read, connection, of: batch)
            } else {
                execute(read, for: connection, of: batch, machine)
            }
        } while batch.served < batch.reads.count && batch.reads[batch.served].connection == connection.id && !machine.isSuspended
    }

    /// Executes the read in `arguments`.
    @inline(__always)
    private func execute(
        _ read: ReadQueue.Read, for connection: ClientConnection, of batch: ReadQueue.Batch, _ machine: StateMachine
    ) {
        check(replica.resync == nil, "a state that is being replaced is not read")
        let database: Int = read.database
        if (machine.isSharded || connection.requests.hasBounced) && waitsForLock(read, connection, machine) { return }
        guard let command = read.command else {
            return executeTransaction(for: connection, database: database, of: batch, machine)
        }
        command._withUnsafeGuaranteedRef { command in
            if !command.isPlainRead {
                if connection.hasPolls { return executePoll(command, for: connection, database: database, of: batch, machine) }
                if command.runsScript { return executeScript(command, for: connection, database: database, of: batch, machine) }
            }
            let start: Int = beginReply(connection)
            run(command, arguments, for: connection, database: database, of: batch, machine)
            finish(connection, command, database: database, since: batch.since, from: start, machine)
        }
    }

    /// Sends the read in `arguments` through the log if a transaction across shards has locked one of its keys, or one
    /// has moved, or if it follows a bounced request.
    @inline(never)
    private func waitsForLock(_ read: ReadQueue.Read, _ connection: ClientConnection, _ machine: StateMachine) -> Bool {
        guard connection.requests.hasBounced || machine.isLocked(read.command?.takeUnretainedValue(), arguments) else {
            return false
        }
        connection.reads.scriptProposal = nil
        if connection.hasPolls {
            pollMissed(read.command?.takeUnretainedValue(), connection, database: read.database)
        } else if replica.isRefusingCommands {
            refuseNext(connection, replica.refusal)
        } else if arguments.byteCount > ReadServer.loggedBytesMax {
            refuseNext(connection, ErrorText.readTooLargeToWait(limit: ReadServer.loggedBytesMax))
        } else if let command = read.command?.takeUnretainedValue(), command.runsScript {
            proposeScript(command, connection, database: read.database)
        } else {
            propose(read.isTransaction ? .transaction : .command, for: connection, database: read.database)
        }
        return true
    }

    @inline(never)
    private func executeScript(
        _ command: Command, for connection: ClientConnection, database: Int, of batch: ReadQueue.Batch, _ machine: StateMachine
    ) {
        if !prepareScript(command, connection, database: database, of: batch) { return }
        let start: Int = beginReply(connection)
        let seed: UInt64? = seeds.isNeeded(command, arguments) ? seeds.seed(of: connection, ahead: 0) : nil
        run(command, arguments, for: connection, database: database, of: batch, machine, seed: seed)
        if machine.isSuspended { return suspend(connection, command, database: database, of: batch) }
        finish(connection, command, database: database, since: batch.since, from: start, machine)
    }

    /// Returns the offset in the output at which the reply begins.
    @inline(__always)
    private func beginReply(_ connection: ClientConnection) -> Int {
        clients.limitReply(connection, wasExecuted: false)
        return connection.output.count
    }

    @inline(__always)
    private func run(
        _ command: Command, _ arguments: Arguments, for connection: ClientConnection, database: Int, of batch: ReadQueue.Batch,
        _ machine: StateMachine, inTransaction: Bool = false, seed: UInt64? = nil
    ) {
        context.statistics.reads += 1
        if connection.tracking != nil { tracker.noteRead(command, arguments, by: connection) }
        machine.read(
            command, arguments: arguments, database: database, readTime: batch.wall,
            random: seed ?? context.random.next(), reply: connection.writer, user: connection.login.user,
            connection: connection.id.rawValue, tracksAccess: !connection.isNoTouch, context: inTransaction ? .multi : .toplevel)
    }

    /// Executes the read-only transaction in `arguments`. It is atomic, because no entry is applied between its commands.
    @inline(never)
    private func executeTransaction(
        for connection: ClientConnection, database: Int, of batch: ReadQueue.Batch, _ machine: StateMachine
    ) {
        guard var table = TransactionItem.Reader(arguments) else { unreachable("a queued transaction is well-formed") }
        let isPoll: Bool = connection.hasPolls
        if isPoll && !admitsPoll(nil, connection, database: database, of: batch, machine) { return }
        let start: Int = beginReply(connection)
        var first: Int = 0
        connection.writer.array(table.commands)
        for _ in 0..<table.commands {
            let count: Int = table.next()
            innerArguments.take(arguments.views, from: first, count: count)
            first += count
            guard case .command(let command) = replica.table.resolve(innerArguments) else {
                unreachable("a queued read is a command")
            }
            let replyStart: Int = connection.output.count
            if isPoll && command.scope(of: innerArguments) == .write {
                answerPoll(command, innerArguments, for: connection, database: database, of: batch, machine)
            } else {
                let variant: Command = machine.variant(of: command)
                run(variant, innerArguments, for: connection, database: database, of: batch, machine, inTransaction: true)
            }
            noteExecuted(
                command, innerArguments, for: connection, database: database, since: batch.since, from: replyStart, machine)
            responder.countIfError(connection, from: replyStart, commandIndex: command.index)
            recorder.noteExecutedInTransaction(command, innerArguments, connection, database: database)
        }
        clients.endReplyLimit(connection, from: start, wasExecuted: false)
        recorder.noteTransactionEnded(connection, database: database)
        endReply(connection, from: start, commandIndex: nil, machine)
    }

    /// Completes the executed read in `arguments`, whose reply begins at `start` in the output.
    @inline(__always)
    private func finish(
        _ connection: ClientConnection, _ command: Command, database: Int, since: Instant, from start: Int,
        _ machine: StateMachine
    ) {
        clients.endReplyLimit(connection, from: start, wasExecuted: false)
        if command.runsScript && machine.takeAbandonedScript() { return proposeScript(command, connection, database: database) }
        noteExecuted(command, arguments, for: connection, database: database, since: since, from: start, machine)
        endReply(connection, from: start, commandIndex: command.index, machine)
    }

    /// The bookkeeping for one command, on its own or in a transaction.
    @inline(__always)
    private func noteExecuted(
        _ command: Command, _ arguments: Arguments, for connection: ClientConnection, database: Int, since: Instant,
        from start: Int, _ machine: StateMachine
    ) {
        if connection.tracking != nil { tracker.noteFinished(command, by: connection) }
        if !machine.events.isEmpty { misses.propose(database: database) }
        recorder.noteAnswered(command.index, arguments, connection, taken: since, replyBytes: connection.output.count &- start)
    }

    @inline(__always)
    private func endReply(_ connection: ClientConnection, from start: Int, commandIndex: Int?, _ machine: StateMachine) {
        if !machine.deliveries.list.isEmpty { deliveries.deliver() }
        responder.complete(.read, of: connection, from: start, commandIndex: commandIndex)
    }

    // MARK: polls

    /// Answers the poll in `arguments`, or sends it through the log.
    @inline(never)
    private func executePoll(
        _ command: Command, for connection: ClientConnection, database: Int, of batch: ReadQueue.Batch, _ machine: StateMachine
    ) {
        if !command.runsScript && !admitsPoll(command, connection, database: database, of: batch, machine) { return }
        let start: Int = beginReply(connection)
        if command.runsScript {
            let isHit: Bool = machine.pollScript(command, arguments, pollContext(connection, database, batch)) {
                run(command, arguments, for: connection, database: database, of: batch, machine)
            }
            if !isHit {
                clients.endReplyLimit(connection, from: start, wasExecuted: false)
                return pollMissed(command, connection, database: database)
            }
            own.polls.noteOutcome(command, arguments, database: database, isHit: true)
        } else {
            answerPoll(command, arguments, for: connection, database: database, of: batch, machine)
        }
        finish(connection, command, database: database, since: batch.since, from: start, machine)
    }

    private func pollContext(_ connection: ClientConnection, _ database: Int, _ batch: ReadQueue.Batch)
        -> StateMachine.PollContext
    {
        StateMachine.PollContext(database: database, time: batch.wall, user: connection.login.user)
    }

    /// Returns whether the command or MULTI block in `arguments` changes nothing. If not, it has been sent through the log.
    private func admitsPoll(
        _ command: Command?, _ connection: ClientConnection, database: Int, of batch: ReadQueue.Batch, _ machine: StateMachine
    ) -> Bool {
        guard machine.changesNothing(command, arguments, pollContext(connection, database, batch)), !takesRareBranch("pollMisses")
        else {
            pollMissed(command, connection, database: database)
            return false
        }
        own.polls.noteOutcome(command, arguments, database: database, isHit: true)
        return true
    }

    private func answerPoll(
        _ command: Command, _ arguments: Arguments, for connection: ClientConnection, database: Int, of batch: ReadQueue.Batch,
        _ machine: StateMachine
    ) {
        context.statistics.reads += 1
        if connection.tracking != nil { tracker.noteRead(command, arguments, by: connection) }
        machine.answerPoll(
            command, arguments, pollContext(connection, database, batch), tracksAccess: !connection.isNoTouch,
            reply: connection.writer)
    }

    /// Sends the poll in `arguments` through the log, unless that has stopped taking writes since the poll was dispatched.
    private func pollMissed(_ command: Command?, _ connection: ClientConnection, database: Int) {
        check(connection.hasPolls, "only a poll misses")
        own.polls.noteOutcome(command, arguments, database: database, isHit: false)
        if let error = own.refusal(bytes: 0, isWrite: true, mayGrow: command.map { space.mayGrow($0, arguments) } ?? true) {
            return refuseNext(connection, command == nil ? TransactionItem.abortPrefix + error : error)
        }
        if command?.mayWait(arguments) == true { own.noteState(of: connection) }
        propose(command == nil ? .transaction : .command, for: connection, database: database)
    }

    /// Whether the connection's next read is a poll that can follow a missed one into the log. Otherwise each miss of a pipeline
    /// would wait for the commit of the one before it.
    private func followsMissedPoll(_ connection: ClientConnection) -> Bool {
        let (requests, logged): (RequestQueue, Int) = (connection.requests, connection.requests.count(.logged))
        return logged > 0 && requests.answeredCount + UInt64(logged) < connection.polls.end && !requests.hasBounced
            && logged + requests.count(.read) == requests.count && own.refusal(bytes: 0, isWrite: true, mayGrow: true) == nil
    }

    // MARK: refusing

    /// Refuses the rest of a batch, keeping each connection's replies in order.
    func refuse(_ batch: ReadQueue.Batch, _ error: String) {
        for read in batch.reads[batch.served...] {
            guard let connection = clients[read.connection] else { continue }
            if connection.reads.postponed == nil && !hasPendingScriptReply(connection) {
                refuseNext(connection, error)
                continue
            }
            let waiting: ReadQueue.Batch = holdReads(of: connection)
            if let index = batch.index, index <= replica.appliedIndex {
                // The read is confirmed, and only waits for earlier replies of its connection.
                batch.select(read, into: arguments)
                postpone(read, connection, of: batch)
            } else {
                waiting.reads.append(ReadQueue.Read(connection: connection.id, database: 0, since: batch.since))
                waiting.refusal = error
            }
        }
    }

    private func refuseNext(_ connection: ClientConnection, _ error: String) {
        connection.reads.scriptProposal = nil
        responder.fail(.read, of: connection, error)
    }

    // MARK: postponed reads

    private func postpone(_ read: ReadQueue.Read, _ connection: ClientConnection, of batch: ReadQueue.Batch) {
        let waiting: ReadQueue.Batch = connection.reads.postponed ?? ReadQueue.Batch(context.account)
        waiting.append(read.command, arguments, connection: connection.id, database: read.database, since: read.since)
        waiting.wall = batch.wall
        waiting.updateCharge()
        connection.reads.postponed = waiting
    }

    /// Serves postponed reads until the client is a slow reader again.
    func servePostponed(_ connection: ClientConnection) {
        guard let waiting = connection.reads.postponed else { return }
        busy.enter()
        defer { busy.leave() }
        while waiting.served < waiting.reads.count && !connection.flow.isSlowReader {
            let read: ReadQueue.Read = waiting.reads[waiting.served]
            let isRefused: Bool = read.isRefused || scripts.refusesWaitingReads
            if !isRefused && followsMissedPoll(connection) {
                waiting.served += 1
                waiting.select(read, into: arguments)
                propose(read.isTransaction ? .transaction : .command, for: connection, database: read.database)
                continue
            }
            if hasPendingScriptReply(connection) || replica.holdsBackReads && !isRefused { return awaitScript(connection) }
            waiting.since = read.since
            waiting.served += 1
            if isRefused {
                refuseNext(connection, read.isRefused ? waiting.refusal : scripts.refusalOfReads)
                continue
            }
            waiting.select(read, into: arguments)
            execute(read, for: connection, of: waiting, replica.machine)
        }
        if waiting.served < waiting.reads.count { return }
        // Later reads stay postponed until the script that went into the log is answered.
        if !connection.requests.hasOnly(.read) && connection.requests.count(.read) > 0 { return awaitScript(connection) }
        connection.reads.postponed = nil
    }

    func prepareTurn() {
        if awaitingScript.isEmpty || replica.holdsBackReads && !scripts.refusesWaitingReads { return }
        let waiting: [ConnectionID] = awaitingScript.ordered()
        awaitingScript.removeAll()
        for id in waiting { if let connection = clients[id] { servePostponed(connection) } }
    }

    var leak: String? { awaitingScript.isEmpty ? nil : "clients that wait for a script" }

    private func awaitScript(_ connection: ClientConnection) { awaitingScript.insert(connection.id) }

    /// Whether a script that the connection sent before its waiting reads is unanswered, or is still being cached.
    private func hasPendingScriptReply(_ connection: ClientConnection) -> Bool {
        !connection.requests.hasOnly(.read) || suspended?.connection === connection
            || connection.reads.scriptProposal ?? 0 > own.appliedThrough && !replica.isRefusingCommands
    }

    /// Postpones the connection's reads from here on, until its script is answered.
    @discardableResult private func holdReads(of connection: ClientConnection) -> ReadQueue.Batch {
        awaitScript(connection)
        if let waiting = connection.reads.postponed { return waiting }
        let waiting = ReadQueue.Batch(context.account)
        connection.reads.postponed = waiting
        return waiting
    }

    /// Makes the read in `arguments` the connection's next one again.
    private func putBack(_ command: Command, _ connection: ClientConnection, database: Int, since: Instant, wall: WallTime) {
        let waiting: ReadQueue.Batch = holdReads(of: connection)
        waiting.wall = max(waiting.wall, wall)
        waiting.append(.passUnretained(command), arguments, connection: connection.id, database: database, since: since)
        let read: ReadQueue.Read = waiting.reads.removeLast()
        waiting.reads.insert(read, at: waiting.served)
    }

    // MARK: scripts

    /// Returns whether the script in `arguments` is to run now. If not, it has been refused or sent through the log.
    private func prepareScript(_ command: Command, _ connection: ClientConnection, database: Int, of batch: ReadQueue.Batch)
        -> Bool
    {
        let machine: StateMachine = replica.machine
        let mayOffer: Bool =
            connection.reads.scriptProposal.take() == nil && !replica.isRefusingCommands && space.refused == .nothing
        switch machine.route(command, arguments) {
        case .readAfterCaching where mayOffer:
            own.propose(words: machine.scriptCacheUpdate(command, arguments))
            connection.reads.scriptProposal = own.lastNumber
            if batch === connection.reads.postponed {
                batch.served -= 1
            } else {
                putBack(command, connection, database: database, since: batch.since, wall: batch.wall)
            }
        case .read, .readAfterCaching:
            local.serveScripts(of: machine, for: connection)
            return true
        case .log: proposeScript(command, connection, database: database)
        }
        return false
    }

    /// Sends the script in `arguments`, which was taken as a read, through the log.
    private func proposeScript(_ command: Command, _ connection: ClientConnection, database: Int) {
        if replica.isRefusingCommands { return refuseNext(connection, replica.refusal) }
        if space.refused == .all || space.refused == .growing && replica.machine.scriptMayGrow(command, arguments) {
            return refuseNext(connection, space.error)
        }
        propose(.command, for: connection, database: database)
    }

    private func propose(_ kind: CommandBatch.ItemKind, for connection: ClientConnection, database: Int) {
        var item: CommandBatch.Item = connection.item(kind)
        item.database = database
        if kind == .command, context.topology.isSharded, case .command(let command) = replica.table.resolve(arguments),
            seeds.isNeeded(command, arguments)
        {
            seeds.propose(for: connection, ahead: connection.requests.count(before: .read), to: own)
        }
        own.write(item, arguments, of: connection, from: .read)
        holdReads(of: connection)
    }

    private func suspend(_ connection: ClientConnection, _ command: Command, database: Int, of batch: ReadQueue.Batch) {
        connection.output.suspendLimit()
        suspended = SuspendedRead(
            connection: connection, command: command, commandArguments: arguments.copies, database: database, since: batch.since,
            wall: batch.wall)
        context.isTurnWanted = true
    }

    /// Runs the suspended script, if there is one, for another slice.
    func resumeScript() {
        guard let read = suspended else { return }
        let machine: StateMachine = replica.machine
        var start: Int = 0
        machine.resumeRead {
            start = read.connection.output.count
            clients.limitReply(read.connection, wasExecuted: false)
        }
        if !machine.isSuspended { finishScript(read, from: start) }
    }

    func killScript() {
        guard let read = suspended else { unreachable("a running script is in the log, or is a read") }
        var start: Int = 0
        replica.machine.abortSuspendedRead { start = read.connection.output.count }
        finishScript(read, from: start)
    }

    private func finishScript(_ read: SuspendedRead, from start: Int) {
        let machine: StateMachine = replica.machine
        suspended = nil
        if clients[read.connection.id] === read.connection {
            arguments.replace(with: read.commandArguments)
            finish(read.connection, read.command, database: read.database, since: read.since, from: start, machine)
            clients.dropReplyAfterGap(read.connection, from: start)
        } else if !machine.takeAbandonedScript() {
            machine.events.removeAll()
            machine.deliveries.removeAll()
        }
        snapshots.recordDeferredParts()
    }

    /// The state machine is being replaced. The script will run again on the new one.
    func restartScript() {
        guard let read = suspended.take() else { return }
        arguments.replace(with: read.commandArguments)
        putBack(read.command, read.connection, database: read.database, since: read.since, wall: read.wall)
        context.isTurnWanted = true
    }
}

extension Arguments {
    /// The arguments as values that outlive their buffer.
    var copies: [[UInt8]] { (0..<count).map { self[$0].array } }
}
