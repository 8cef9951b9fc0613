import Base
import Consensus
import Database
import RESP

/// The way of a read (docs/design.md, section 3): all reads of a turn share one request for a read index; they are served when it is
/// granted and the state machine has reached it.
extension Group {
    /// Notes the command in `arguments` as a read of this turn.
    func gatherRead(_ connection: ClientConnection) {
        check(connection.login.isAccepted, "only who has logged in reads")
        reads.open(now: node.now.instant).append(node.arguments, connection: connection.id, database: connection.database)
        connection.readsInFlight += 1
    }

    /// Asks for an index for what gathered, and again for what failed.
    func requestReads() {
        if leader != nil { for batch in reads.takeFailed() { request(batch) } }
        guard let batch = reads.gathering else { return }
        reads.gathering = nil
        if leader == nil { return reads.fail(batch) }
        request(batch)
    }

    /// Asks for an index as a read would, to see whether it is granted.
    func probe(_ request: WebRequestID) { self.request(reads.probing(request, now: node.now.instant)) }

    private func request(_ batch: ReadQueue.Batch) {
        batch.id = reads.nextID()
        reads.requested.append(batch)
        raft.requestRead(id: batch.id, now: node.now)
        node.statistics.readRequests += 1
    }

    func readGranted(_ grant: RaftEffects.ReadGrant) {
        guard let position = reads.requested.firstIndex(where: { $0.id == grant.id }) else {
            unreachable("a read is granted once, and only when it was asked for")
        }
        let batch = reads.requested.remove(at: position)
        batch.index = grant.index
        batch.wall = grant.wall
        reads.grant(batch)
    }

    func readFailed(_ id: UInt64) {
        guard let position = reads.requested.firstIndex(where: { $0.id == id }) else { return }
        reads.fail(reads.requested.remove(at: position))
    }

    /// Serves the granted reads whose index is applied.
    func serveReads() {
        // Nobody sees the state in the middle of a script.
        while !holdsBackReads, let batch = reads.next, let needed = batch.index {
            if needed > machine.appliedIndex && !(isPlanted("readOneEarly") && needed.previous <= machine.appliedIndex) {
                return meets("readBeforeApply")
            }
            serve(batch)
            if batch.served < batch.reads.count { return }
            reads.removeNext()
            if let request = batch.probe { node.confirmReady(request) }
            if !batch.logins.isEmpty { node.answerLogins(batch.logins, isConfirmed: true) }
            reads.recycle(batch)
        }
    }

    /// Serves reads until one is suspended.
    private func serve(_ batch: ReadQueue.Batch) {
        let (node, machine): (Node, StateMachine) = (node, machine)
        noteContact(batch.since)
        node.readsServed?.append((batch.since, machine.appliedIndex))
        let bytes = batch.bytes.view
        while batch.served < batch.reads.count && !machine.isSuspended {
            if batch.served % StateMachine.warmedKeysMax == 0, batch.reads.count > 1 { warmKeys(of: batch) }
            let read = batch.reads[batch.served]
            batch.served += 1
            guard let connection = node.clients[read.connection.rawValue] else { continue }
            decodeArguments(read, bytes)
            if connection.isBehind || connection.postponed != nil {
                node.postpone(connection, database: read.database, of: batch)
            } else {
                serve(connection, database: read.database, of: batch)
            }
        }
    }

    /// Looks ahead at the keys of the next reads.
    private func warmKeys(of batch: ReadQueue.Batch) {
        var (reader, reads) = (ByteReader(batch.bytes.view), batch.reads[batch.served...].makeIterator())
        machine.warmKeys {
            guard let read = reads.next() else { return nil }
            reader.offset = read.offset
            guard read.argumentCount > 1, let name = reader.variable(), reader.bytes(Int(name)) != nil,
                let length = reader.variable(), let key = reader.bytes(Int(length))
            else { return (read.database, .empty) }
            return (read.database, key)
        }
    }

    /// Serves the read in `readArguments`.
    func serve(_ connection: ClientConnection, database: Int, of batch: ReadQueue.Batch) {
        let (node, machine): (Node, StateMachine) = (node, machine)
        guard case .command(let command) = node.table.resolve(node.readArguments) else {
            unreachable("a read that was taken is a command")
        }
        check(resync == nil, "a state that is being replaced is not read")
        if command.runsScript && !prepareScript(command, connection, database: database, of: batch) { return }
        node.statistics.reads += 1
        let before = connection.output.count
        if let tracking = connection.tracking { node.noteKeysRead(tracking, connection, command, node.readArguments) }
        machine.execution.notesUse = !connection.isNoTouch
        node.limitReply(connection)
        machine.read(
            command, arguments: node.readArguments, database: database,
            readTime: isPlanted("ownClock") ? node.now.wall : batch.wall, random: node.random.next(),
            reply: connection.writer,
            user: connection.login.user, connection: connection.id.rawValue)
        machine.execution.notesUse = true
        if machine.isSuspended { return suspendRead(connection, command, database: database, of: batch) }
        finishRead(connection, command, database: database, since: batch.since, from: before)
    }

    /// The read in `readArguments` was carried out, whose reply stands in the output from `before` on.
    func finishRead(_ connection: ClientConnection, _ command: Command, database: Int, since: Instant, from before: Int) {
        let (node, machine): (Node, StateMachine) = (node, machine)
        node.finishReply(connection, from: before, wasExecuted: false)
        if let tracking = connection.tracking {
            node.noteKeysOfScript(tracking, connection, command, node.readArguments, from: 0)
        }
        if !machine.execution.events.isEmpty { tellMisses(database: database) }
        if !machine.execution.deliveries.isEmpty { node.deliver() }
        node.noteReply(connection, bytes: connection.output.count - before)
        if node.countErrorReply(connection, from: before) { node.statistics.commandCounts[command.index].failed += 1 }
        node.noteAnswered(command.index, node.readArguments, connection, taken: since)
        node.answered(connection)
        connection.readsInFlight -= 1
        node.resumeWhenIdle(connection)
    }

    func decodeArguments(_ read: ReadQueue.Read, _ bytes: ByteView) {
        let arguments = node.readArguments
        arguments.removeAll(over: bytes)
        var reader = ByteReader(bytes)
        reader.offset = read.offset
        for _ in 0..<read.argumentCount {
            guard let length = reader.variable() else { unreachable("an encoded read is whole") }
            arguments.append(offset: reader.offset, count: Int(length))
            reader.offset += Int(length)
        }
    }

    /// Turns this turn's reads of `connection` into proposals, because a write follows them: they then keep their place
    /// in the log, before it. False when they are not all of this turn, one is a script, or their replies may be large: then they are served first.
    func proposeGatheredReads(of connection: ClientConnection) -> Bool {
        guard let batch = reads.gathering, batch.bytes.count <= Group.proposedReadBytesMax else { return false }
        if connection.scriptBatch == batch.number { return false }
        let bytes = batch.bytes.view
        // A connection's reads are usually the last ones. A search from the front would pass those of all other clients.
        var (start, missing) = (batch.reads.count, connection.readsInFlight)
        while start > 0 && missing > 0 {
            start -= 1
            if batch.reads[start].connection == connection.id { missing -= 1 }
        }
        let mine: [ReadQueue.Read] = batch.reads[start...].filter { $0.connection == connection.id }
        if mine.count != connection.readsInFlight || !node.fitAhead(mine, connection, of: batch) { return false }
        for read in mine {
            decodeArguments(read, bytes)
            node.gatherProposal(.command, node.readArguments, connection, database: read.database)
        }
        let others: [ReadQueue.Read] = batch.reads[start...].filter { $0.connection != connection.id }
        batch.reads.replaceSubrange(start..., with: others)
        connection.readsInFlight -= mine.count
        check(connection.readsInFlight == 0, "all reads of the connection went")
        if batch.reads.isEmpty && batch.logins.isEmpty {
            reads.gathering = nil
            reads.recycle(batch)
        }
        return true
    }

    /// Reads of a turn that are longer together are not turned into proposals, which would be whole items.
    private static let proposedReadBytesMax = 1 << 20

    // MARK: no leader

    /// When reads that wait for a leader are refused; nil when none wait, or one is known now.
    var refusalOfWaitingReadsAt: Instant? {
        reads.failed.isEmpty || leader != nil
            ? nil : reads.failed.first.map { $0.since + node.options.noLeaderGrace }
    }

    /// Reads that found no leader for too long, or stand behind a script for too long, are refused: they were certainly not executed.
    func refuseWaitingReads() {
        if leader == nil { while let batch = reads.takeOverdue(isOverdue) { refuse(batch, refusal.description) } }
        while holdsBackReads, refusesBehindScript, let batch = reads.next {
            reads.removeNext()
            refuse(batch, refusalOfReads)
        }
    }

    /// Reads whose entries don't come, as this node's log can't go on for lack of room, are refused after the same time.
    func refuseOverdueReads() {
        if !node.isStuckWithoutRoom { return }
        while let batch = reads.next, isOverdue(batch) {
            reads.removeNext()
            refuse(batch, refusal.description)
        }
    }

    private func isOverdue(_ batch: ReadQueue.Batch) -> Bool { batch.since + node.options.noLeaderGrace <= node.now.instant }

    private func refuse(_ batch: ReadQueue.Batch, _ error: String) {
        node.answerLogins(batch.logins, isConfirmed: false)
        for read in batch.reads[batch.served...] {
            guard let connection = node.clients[read.connection.rawValue] else { continue }
            if connection.postponed == nil && !owesScriptReply(connection) {
                refuseRead(connection, error)
                continue
            }
            let waiting = holdReads(of: connection)
            if let index = batch.index, index <= machine.appliedIndex {
                // It only waits for its own connection.
                decodeArguments(read, batch.bytes.view)
                node.postpone(connection, database: read.database, of: batch)
            } else {
                waiting.reads.append(ReadQueue.Read(connection: connection.id, database: 0, offset: 0, argumentCount: 0))
                waiting.refusal = error
            }
        }
        reads.recycle(batch)
    }

    /// Refuses the read whose reply is the connection's next.
    func refuseRead(_ connection: ClientConnection, _ error: String) {
        node.replyError(connection, error)
        connection.hasOfferedScript = false
        connection.readsInFlight -= 1
        node.resumeWhenIdle(connection)
    }

    /// Why commands are refused: there is no leader, this node can't be believed yet, or its disk is full.
    var refusal: StaticString {
        if isDiverged { return Group.divergedError }
        return raft.isReturning ? Node.returningError : node.isStuckWithoutRoom ? Node.stuckError : Group.noLeaderError
    }

    private static let noLeaderError: StaticString =
        "CLUSTERDOWN no leader is known, the command was not executed; a majority of the nodes must run and reach each other"
}
