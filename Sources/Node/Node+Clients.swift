import Base
import Database
import RESP

/// Clients: their input, and the order of their replies.
///
/// Three kinds of commands, by where their reply comes from: *writes* go through the log and are answered when applied,
/// *reads* wait for a read index, *local* ones are answered at once. Replies must leave in the order of the commands, and a
/// read must see its connection's earlier writes. So:
///
/// - a write follows earlier writes freely (the log keeps their order);
/// - a read follows earlier reads freely (one request, one order);
/// - a read behind an unanswered write goes through the log too, in its place;
/// - a write behind reads that were gathered in this turn sends these through the log, ahead of itself;
/// - everything else waits until the connection is idle: it is *stalled*, and its input is kept.
extension Node {
    /// What became of one command.
    enum Taken {
        /// It is answered, or on its way.
        case taken
        /// It must wait; nothing was done.
        case mustWait
        /// It must wait for other clients' commands, because too much is on its way.
        case noRoom
        /// It must wait until the client has read what it was answered.
        case mustRead
        /// It is large and goes into the log in pieces: its bytes stay in the input until the last one is there.
        case inPieces
    }

    func clientOpened(_ connection: ConnectionID, address: String, local: String) {
        check(clients[connection.rawValue] == nil, "a connection's number comes once")
        statistics.connectionsReceived += 1
        let opened = ClientConnection(
            id: connection, address: address, localAddress: local, openedAt: now.instant,
            parser: RequestParser(limits: configuration.requestLimits))
        clients[connection.rawValue] = opened
        logOut(opened)
        if clients.count > configuration.clientsMax {
            statistics.connectionsRejected += 1
            opened.writer.error("ERR max number of clients reached")
            closeAfterOutput(opened)
        }
    }

    func clientClosed(_ connection: ConnectionID) {
        guard let closed = clients.removeValue(forKey: connection.rawValue) else { return }
        memory.noteUnsent(nil, of: connection)
        stopMonitoring(closed)
        stopTracking(closed)
        endBlocked(closed)
        // Whatever has left is the client's, also when it closed at once.
        if closed.output.isEmpty { confirmHandovers(closed) }
        endTransaction(closed)
        // What is on its way in pieces is carried out before the connection is over.
        if group.largeCommand?.connection !== closed { tellGone(closed) }
    }

    func clientInputEnded(_ connection: ConnectionID) {
        halfClosed.append(connection)
        guard let client = clients[connection.rawValue] else { return }
        client.hasInputEnded = true
        if client.isBlocked { closeBlocked(client) }
    }

    /// Closes connections whose client sends nothing more, once all that it sent is answered. Half a command is forgotten.
    func closeAnsweredClients() {
        if halfClosed.isEmpty { return }
        halfClosed.removeAll { id in
            guard let connection = clients[id.rawValue], !connection.isClosing else { return true }
            if !connection.isIdle || connection.isStalled { return false }
            connection.isClosing = true
            effects.closeClients.append((id, afterOutput: true))
            return true
        }
    }

    func clientBytes(_ connection: ConnectionID, _ bytes: ByteView) {
        guard let connection = clients[connection.rawValue], !connection.isClosing else { return }
        connection.bytesIn += UInt64(bytes.count)
        statistics.bytesIn += UInt64(bytes.count)
        if connection.bytesIn == UInt64(bytes.count) && endForeignStart(connection, bytes) { return }
        if connection.isStalled || takesNoCommands {
            connection.input.append(bytes)
        } else if connection.input.isEmpty {
            let consumed = takeCommands(connection, bytes)
            if !connection.isClosing { connection.input.append(bytes.dropFirst(consumed)) }
        } else {
            connection.input.append(bytes)
            takeBufferedCommands(connection)
        }
        regulateReading(connection)
    }

    /// Whether all input waits: the node may not speak yet, or is about to end.
    private var takesNoCommands: Bool { shutdown != nil || !maySpeak }

    private func takeBufferedCommands(_ connection: ClientConnection) {
        let consumed = takeCommands(connection, connection.input.view)
        if connection.isClosing { return connection.input.removeAll(keeping: 16) }
        connection.input.consume(consumed)
        if connection.input.isEmpty { connection.input.removeAll(keeping: 1024) }
    }

    /// Reading from a client is paused exactly while more than `clientWaitingBytesMax` of its input wait for something that comes
    /// without its doing: earlier replies, room, the end of a pause, the start of the node. All of these end by themselves.
    ///
    /// What only the client can end never pauses it. A command that is cut needs the bytes to come. And most libraries read no reply before
    /// they have sent a whole pipeline: a client that is behind, on whose reading its other waits hang, must be let finish. Nor does a wait
    /// for data, which may never end: unread, the client's close would go unseen. There the limit is the one on input.
    func regulateReading(_ connection: ClientConnection) {
        let limit = options.limits.clientWaitingBytesMax
        if connection.input.count <= limit && !connection.isReadingPaused || connection.isClosing { return }
        let endsByItself = connection.isStalled && !connection.isBehind && !connection.isBlocked || takesNoCommands
        let isPaused = endsByItself && connection.input.count > limit
        if isPaused != connection.isReadingPaused {
            connection.isReadingPaused = isPaused
            effects.reading.append((connection.id, enabled: !isPaused))
        }
        // The input itself has lowered `clientBytesMax` by a quarter of its size.
        let bytesMax: Int = min(options.limits.clientInputBytesMax, memory.clientBytesMax + connection.input.count / 3)
        if endsByItself || connection.input.count <= bytesMax { return }
        if bytesMax < options.limits.clientInputBytesMax && connection.isIdle && !connection.isBehind {
            replyError(
                connection,
                "OOM the command is larger than the \(MemoryBudget.text(bytesMax)) of memory that node \(id) can spare for it; "
                    + "it was not executed")
            connection.input.removeAll(keeping: 16)
            return closeAfterOutput(connection)
        }
        let reason =
            connection.isBehind
            ? "and it does not read its replies"
            : connection.isBlocked ? "behind a command that waits for data" : "and hold no whole command"
        log(
            .warning,
            "closed client \(connection.address): \(connection.input.count) bytes of input are over the limit of \(bytesMax), \(reason)"
        )
        connection.isClosing = true
        effects.closeClients.append((connection.id, afterOutput: false))
    }

    /// Takes commands from the front of `input` until one must wait or is cut; returns the bytes taken.
    private func takeCommands(_ connection: ClientConnection, _ input: ByteView) -> Int {
        var offset = 0
        while offset < input.count && !connection.isClosing {
            switch connection.parser.next(in: input.dropFirst(offset), arguments: arguments) {
            case .command(let consumed):
                let taken =
                    consumed > options.limits.commandBytesMax
                    ? refuseLarge(connection, consumed) : take(connection, rest: input.count - offset)
                if case .taken = taken {
                    offset += consumed
                    continue
                }
                connection.isStalled = true
                switch taken {
                case .taken, .mustWait: break
                case .noRoom: waitingForRoom.append(connection.id)
                case .mustRead: connection.awaitsReader = true
                case .inPieces: group.largeCommand?.inputBytes = consumed
                }
                return offset
            case .empty(let consumed): offset += consumed
            case .incomplete: return offset
            case .failure(let error):
                if !connection.isIdle || awaitsLimits(connection, error, rest: input.count - offset) {
                    connection.isStalled = true
                    return offset
                }
                replyError(connection, error.text)
                closeAfterOutput(connection)
            }
        }
        return offset
    }

    /// Takes the command in `arguments`, which begins `rest` bytes before the end of the input.
    private func take(_ connection: ClientConnection, rest: Int) -> Taken {
        if connection.owesLocalReply { return .mustWait }
        if connection.awaitsOutcome {
            if !connection.isIdle { return .mustWait }
            connection.awaitsOutcome = false
        }
        if let tracking = connection.tracking, connection.transaction == nil, awaitsCaching(tracking, connection) {
            return .mustWait
        }
        if connection.skipsReply { connection.skipsReply = false }
        let resolution = table.resolve(arguments)
        var needsLook = connection.login.isGuarded
        if case .command(let command) = resolution, mayHoldSecrets[command.index] { needsLook = true }
        if needsLook, let taken = admit(connection, resolution, rest: rest) { return taken }
        if group.scriptSince != nil, case .command(let command) = resolution, let taken = takeBesideScript(connection, command) {
            return taken
        }
        if connection.isBehind && mustWaitForReader(connection, resolution) { return .mustRead }
        // RESET ends what the state knows of the client, and with it what it was handed and has not got yet.
        if !connection.handovers.isEmpty, case .command(let command) = resolution, localCommands[command.index] == .reset {
            return .mustRead
        }
        if let transaction = connection.transaction { return takeInTransaction(connection, transaction, resolution) }
        if connection.mayListen, let taken = takeWhileListening(connection, resolution) { return taken }
        switch resolution {
        case .command(let command):
            if isPaused(command) {
                waitForPause(connection)
                return .mustWait
            }
            if command.runsScript && beginsAsRead(command, connection) { return takeScriptAsRead(connection, command) }
            switch command.scope(of: arguments) {
            case .write: return takeVolatile(connection, command) ?? takeWrite(connection, command)
            case .read: return takeRead(connection, command)
            case .local:
                if localCommands[command.index] == .multi { return beginTransaction(connection, command) }
                if !connection.isIdle { return .mustWait }
                takeLocal(connection, command)
                return .taken
            }
        case .unknownCommand, .unknownSubcommand, .wrongArgumentCount:
            if case .unknownCommand = resolution, endForeignRequest(connection) { return .taken }
            if !connection.isIdle { return .mustWait }
            connection.lastCommandAt = now.instant
            beginReply(connection)
            if case .wrongArgumentCount(let command) = resolution {
                statistics.commandCounts[command.index].rejected += 1
                if localCommands[command.index] == .exec { stopWatching(connection) }
            }
            // A command that is refused uses up CLIENT CACHING NO: the next one is noted again. After YES one key too many does no harm.
            if let tracking = connection.tracking, tracking.options.contains(.optOut) { tracking.caching = .none }
            let before = connection.output.count
            table.replyError(resolution, arguments, connection.writer)
            countErrorReply(connection, from: before)
            answered(connection)
            return .taken
        }
    }

    /// Answers a command that the node answers itself.
    func takeLocal(_ connection: ClientConnection, _ command: Command) {
        beginReply(connection)
        connection.lastCommandAt = now.instant
        connection.lastCommandName = command.fullName
        servedDirectlyAt = now.instant
        let (errors, before) = (statistics.errorReplies, connection.output.count)
        runLocal(command, connection)
        // Counted and shown when it is done: CONFIG RESETSTAT counts itself, and RESET is not shown to who monitors no more.
        countCommand(command)
        if hasMonitors { feedMonitors(command, from: connection) }
        if let tracking = connection.tracking, !command.fullName.hasPrefix("client|") { noteCaching(tracking) }
        if statistics.errorReplies > errors || countErrorReply(connection, from: before) {
            statistics.commandCounts[command.index].failed += 1
        }
        if connection.owesLocalReply {
            connection.owed = (command.index, (0..<arguments.count).map { arguments[$0].array }, now.instant)
        } else {
            noteAnswered(command.index, arguments, connection, taken: now.instant)
        }
        answered(connection)
    }

    /// A reply is about to be written that `CLIENT REPLY SKIP` may be about.
    func beginReply(_ connection: ClientConnection) {
        if !connection.skipsNextReply { return }
        connection.skipsNextReply = false
        connection.skipsReply = true
    }

    /// A command that no log entry can hold.
    private func refuseLarge(_ connection: ClientConnection, _ bytes: Int) -> Taken {
        if !connection.isIdle { return .mustWait }
        beginReply(connection)
        replyError(
            connection,
            "ERR the command has \(bytes) bytes, over the limit of \(options.limits.commandBytesMax); it was not executed")
        return .taken
    }

    func noteCommand(_ connection: ClientConnection, _ command: Command) {
        countTaken(connection, command)
        if hasMonitors { feedMonitors(command, from: connection) }
    }

    /// Counts a command that monitors are shown when it is carried out.
    func countTaken(_ connection: ClientConnection, _ command: Command) {
        connection.lastCommandAt = now.instant
        connection.lastCommandName = command.fullName
        if let tracking = connection.tracking { noteCaching(tracking) }
        countCommand(command)
    }

    func countCommand(_ command: Command) {
        statistics.commandsTaken += 1
        statistics.commandCounts[command.index].calls += 1
    }

    // MARK: writes

    private func takeWrite(_ connection: ClientConnection, _ command: Command) -> Taken {
        if connection.readsInFlight > 0 && !group.proposeGatheredReads(of: connection) && !isPlanted("overtakeReads") {
            meets("writeBehindReads")
            return .mustWait
        }
        if isRefusingCommands {
            if !connection.isIdle { return .mustWait }
            beginReply(connection)
            replyError(connection, group.refusal.description)
            return .taken
        }
        if refusedForRoom != .nothing, let objection = objectionForRoom(command) {
            if !connection.isIdle { return .mustWait }
            beginReply(connection)
            replyError(connection, objection)
            return .taken
        }
        if connection.proposalsInFlight >= options.limits.clientProposalsMax { return .mustWait }
        if !fitsAhead(connection, command) { return .mustWait }
        if group.proposals.bytes > options.limits.proposalBytesMax { return .noRoom }
        noteListening(connection, command)
        if arguments.byteCountBound > options.limits.wholeBytesMax, arguments.byteCount > options.limits.wholeBytesMax,
            !arguments.areCopied
        {
            if let error = refusal(ofLargeCommand: arguments.byteCount) {
                if !connection.isIdle { return .mustWait }
                beginReply(connection)
                replyError(connection, error)
                return .taken
            }
            // One at a time: the state machine puts together one for each node.
            if group.largeCommand != nil { return .noRoom }
            noteWrite(connection, command)
            group.beginLargeCommand(.command, connection, arguments)
            return .inPieces
        }
        noteWrite(connection, command)
        gatherProposal(.command, arguments, connection, database: connection.database)
        if connection.skipsNextReply { skipReplyOfLastProposal(connection) }
        return .taken
    }

    private func noteWrite(_ connection: ClientConnection, _ command: Command) {
        noteCommand(connection, command)
        if command.categories.contains(.transaction) { connection.isWatching = command.fullName == "watch" }
        if command.flags.contains(.blocking) { noteBlocking(connection, command) }
    }

    func skipReplyOfLastProposal(_ connection: ClientConnection) {
        connection.skipsNextReply = false
        connection.skippedProposal = group.proposals.nextNumber - 1
    }

    /// Adds a command to this turn's batch.
    func gatherProposal(
        _ kind: CommandBatch.ItemKind, _ arguments: Arguments, _ connection: ClientConnection, database: Int
    ) {
        check(connection.login.isAccepted, "only who has logged in writes")
        group.announceReadTime()
        CommandBatch.appendItem(
            kind, database: database, connection: connection.id.rawValue, version: connection.version,
            user: connection.login.user, arguments: arguments,
            to: group.proposals.gathering)
        itemGathered()
        connection.proposalsInFlight += 1
    }

    /// Counts the item that was added, and closes the batch when it is long.
    @inline(__always)
    func itemGathered() {
        _ = group.proposals.gathered()
        if group.proposals.gathering.count >= options.limits.batchBytesMax { group.proposals.seal(now: now.instant) }
    }

    /// Without a leader for a while, commands are refused at the door: they are certainly not executed.
    @inline(__always) package var isRefusingCommands: Bool {
        if isStuckWithoutRoom || group.isDiverged { return true }
        // `leaderlessSince` is cleared only at the end of the turn in which a leader became known.
        guard let since = group.leaderlessSince, group.leader == nil else { return false }
        return now.instant - since > options.noLeaderGrace
    }

    /// Without a leader for that long, nobody knows what becomes of the commands that were taken before: they may be in a log that is away, and
    /// are proposed again when a majority is back. An error would say too much, so the connections end.
    func letWaitingWritersGo() {
        if group.hasLetGo || !isRefusingCommands { return }
        group.hasLetGo = true
        defer { disconnectSubscribers() }
        let waiting = clients.values.filter { ($0.proposalsInFlight > 0 || $0.waiting == .scriptEnd) && !$0.isClosing }.ordered {
            $0.id < $1.id
        }
        if waiting.isEmpty { return }
        log(
            .warning,
            "closed \(waiting.count) connections of clients whose commands have no outcome yet: no leader is known, and they may still be carried out"
        )
        statistics.clientsClosedForUnknown += UInt64(waiting.count)
        for connection in waiting {
            connection.isClosing = true
            effects.closeClients.append((connection.id, afterOutput: true))
        }
    }

    // MARK: reads

    func takeRead(_ connection: ClientConnection, _ command: Command) -> Taken {
        if connection.proposalsInFlight > 0 && !isPlanted("overtakeWrites") {
            // Behind a write of its own connection: through the log, in its place.
            meets("readBehindWrites")
            return takeWrite(connection, command)
        }
        if connection.skipsNextReply {
            if !connection.isIdle { return .mustWait }
            connection.skipsNextReply = false
            return .taken
        }
        if isRefusingCommands {
            if !connection.isIdle { return .mustWait }
            beginReply(connection)
            replyError(connection, group.refusal.description)
            return .taken
        }
        if connection.readsInFlight >= options.limits.clientProposalsMax { return .mustWait }
        noteCommand(connection, command)
        servedDirectlyAt = now.instant
        group.gatherRead(connection)
        return .taken
    }

    // MARK: waiting

    /// An answer was given; if the connection was waiting for it, it goes on at the end of this round.
    func resumeWhenIdle(_ connection: ClientConnection) {
        if connection.isStalled && !connection.awaitsReader && connection.isIdle && !connection.isPaused {
            resumable.append(connection.id)
        }
    }

    func resumeForRoom() {
        if waitingForRoom.isEmpty || group.proposals.bytes > options.limits.proposalBytesMax / 2 { return }
        resumable.append(contentsOf: waitingForRoom)
        waitingForRoom.removeAll(keepingCapacity: true)
    }

    /// Lets stalled connections go on whose wait is over.
    func resumeClients() {
        if resumable.isEmpty || shutdown != nil { return }
        let waiting = resumable
        resumable.removeAll(keepingCapacity: true)
        for id in waiting {
            guard let connection = clients[id.rawValue], connection.isStalled, !connection.isClosing else { continue }
            if group.largeCommand?.connection === connection { continue }
            connection.isStalled = false
            connection.awaitsReader = false
            connection.expectedBytes = 0
            takeBufferedCommands(connection)
            regulateReading(connection)
        }
    }

    /// The node may speak now: whoever connected before goes on.
    func resumeAllClients() {
        for connection in clients.values.ordered(by: { $0.id < $1.id }) where !connection.input.isEmpty {
            connection.isStalled = true
            resumable.append(connection.id)
        }
    }

    func wakeSleepers() {
        if sleeping.isEmpty { return }
        sleeping.removeAll { id in
            guard let connection = clients[id.rawValue], case .time(let until) = connection.waiting else { return true }
            if until > now.instant { return false }
            connection.waiting = nil
            connection.writer.ok()
            noteOwed(connection)
            answered(connection)
            connection.isStalled = true
            resumable.append(id)
            return true
        }
    }

    /// Closes clients that have been silent for longer than the `timeout` parameter says. Looked at about once a second.
    func closeIdleClients() {
        guard configuration.timeoutSeconds > 0, now.instant - idleCheckedAt >= .milliseconds(1000) else { return }
        idleCheckedAt = now.instant
        let limit = Nanoseconds.milliseconds(UInt64(configuration.timeoutSeconds) * 1000)
        for connection in clients.values.ordered(by: { $0.id < $1.id })
        where !connection.isClosing && connection.isIdle && !connection.isMonitor && !isListening(connection)
            && now.instant - connection.lastCommandAt > limit
        {
            log(.debug, "closed client \(connection.address): silent for longer than \(configuration.timeoutSeconds) s")
            closeAfterOutput(connection)
        }
    }

    // MARK: replies

    /// Counts an error and writes it.
    func replyError(_ connection: ClientConnection, _ text: String) {
        connection.writer.error(text: text)
        statistics.countError(text)
        answered(connection)
    }

    /// Counts the reply that was written from `start` of the output on, if it is an error; says whether it is.
    @discardableResult
    func countErrorReply(_ connection: ClientConnection, from start: Int) -> Bool {
        let reply = connection.output.view.dropFirst(min(start, connection.output.count))
        guard reply.count > 1, reply[0] == UInt8(ascii: "-") else { return false }
        let end = reply.firstIndex(of: 0x20) ?? reply.count
        statistics.countError(reply.slice(1, end - 1).text)
        return true
    }

    func closeAfterOutput(_ connection: ClientConnection) {
        connection.isClosing = true
        answered(connection)
        effects.closeClients.append((connection.id, afterOutput: true))
    }
}
