import Base
import Database
import RESP

/// Transactions at the node that has the connection: what follows MULTI is checked and kept here, and EXEC proposes all of it as one item of
/// the log (`TransactionItem`). Carrying it out is the state machine's.
extension Node {
    // MARK: replies in their turn

    /// Writes a reply that is known now: behind those of the connection's commands that are on their way, if there are any.
    func replyInTurn(_ connection: ClientConnection, _ write: (ReplyWriter) -> Void) {
        check(connection.readsInFlight == 0, "replies are owed behind commands of the log alone")
        if connection.proposalsInFlight == 0 {
            write(connection.writer)
            return answered(connection)
        }
        let owed = connection.owedReplies ?? OwedReplies()
        connection.owedReplies = owed
        connection.owesReplies = true
        let before = owed.bytes.count
        write(ReplyWriter(owed.bytes, version: connection.version, discards: connection.writer.discards))
        owed.note(owed.bytes.count - before, behind: group.proposals.nextNumber - 1)
    }

    /// Writes an error in its turn, and counts it.
    private func refuseInTurn(_ connection: ClientConnection, _ text: String) {
        statistics.countError(text)
        replyInTurn(connection) { $0.error(text: text) }
    }

    /// Lets the owed replies out that come before the reply of the command of a number.
    func releaseReplies(_ connection: ClientConnection, before number: UInt64) {
        connection.owedReplies?.release(before: number, to: connection.output)
        if connection.owedReplies?.bytes.isEmpty ?? true { connection.owesReplies = false }
        answered(connection)
    }

    // MARK: taking

    /// MULTI outside of a transaction.
    func beginTransaction(_ connection: ClientConnection, _ command: Command) -> Taken {
        if connection.readsInFlight > 0 && !group.proposeGatheredReads(of: connection) { return .mustWait }
        beginReply(connection)
        noteCommand(connection, command)
        connection.transaction = QueuedTransaction()
        replyInTurn(connection) { $0.ok() }
        return .taken
    }

    /// Takes the command in `arguments`, which stands behind MULTI.
    func takeInTransaction(
        _ connection: ClientConnection, _ transaction: QueuedTransaction, _ resolution: CommandResolution
    ) -> Taken {
        if let owed = connection.owedReplies, owed.bytes.count > options.limits.clientAheadBytesMax { return .mustWait }
        guard case .command(let command) = resolution else {
            if case .unknownCommand = resolution, endForeignRequest(connection) { return .taken }
            let reply = ByteBuffer()
            table.replyError(resolution, arguments, ReplyWriter(reply))
            let text = reply.view.slice(1, reply.count - 3).text
            if case .wrongArgumentCount(let command) = resolution {
                statistics.commandCounts[command.index].rejected += 1
                if localCommands[command.index] == .exec {
                    abortExec(connection, command, text)
                    return .taken
                }
            }
            refuseQueued(connection, transaction, text)
            return .taken
        }
        if isPaused(command) {
            waitForPause(connection)
            return .mustWait
        }
        switch localCommands[command.index] {
        case .exec: return takeExec(connection, transaction, command)
        case .multi:
            beginReply(connection)
            refuseInTurn(connection, "ERR MULTI calls can not be nested")
        case .discard:
            beginReply(connection)
            noteCommand(connection, command)
            endTransaction(connection)
            stopWatching(connection)
            replyInTurn(connection) { $0.ok() }
        case .quit, .reset:
            if !connection.isIdle { return .mustWait }
            endTransaction(connection)
            takeLocal(connection, command)
        default:
            if command.fullName == "watch" {
                beginReply(connection)
                refuseInTurn(connection, "ERR WATCH inside MULTI is not allowed")
            } else if command.fullName == "kv.once" && arguments.count == 3 && arguments[2].equalsIgnoringCase("exec") {
                return takeExecOnce(connection, transaction, command)
            } else {
                queue(command, connection, transaction)
            }
        }
        return .taken
    }

    /// Keeps the command in `arguments` for EXEC, or says why not.
    private func queue(_ command: Command, _ connection: ClientConnection, _ transaction: QueuedTransaction) {
        if command.flags.contains(.noMulti) || localCommands[command.index]?.answersLater == true {
            statistics.commandCounts[command.index].rejected += 1
            return refuseQueued(connection, transaction, "ERR Command not allowed inside a transaction")
        }
        if !transaction.isFailed {
            if let objection = objectionForRoom(command) ?? objection(toMore: transaction) {
                return refuseQueued(connection, transaction, objection)
            }
            // As in Redis. Earlier commands of the connection may still free memory, and EXEC decides in any case.
            if connection.proposalsInFlight == 0, let objection = group.machine.execution.memoryRefusal(of: command) {
                return refuseQueued(connection, transaction, objection)
            }
            if localCommands[command.index] == .configSet, !replaceParameters() {
                return refuseQueued(
                    connection, transaction,
                    "ERR in a transaction one CONFIG SET sets parameters of the cluster or of the node, not both")
            }
            if mayHoldSecrets[command.index] && queuesPassword() {
                return refuseQueued(
                    connection, transaction, "ERR Command not allowed inside a transaction: its password would be in the log")
            }
            if repliesWithData(command) { transaction.expect(bytes: expectedReply(arguments, connection.database)) }
            transaction.append(arguments, command, changesNoData: group.machine.changesNoData(command, arguments))
            if mayGrow(command) { transaction.mayGrow = true }
            noteListening(connection, command)
            queuedBytes += arguments.byteCount
        }
        beginReply(connection)
        connection.lastCommandAt = now.instant
        connection.lastCommandName = command.fullName
        replyInTurn(connection) { $0.simple("QUEUED") }
    }

    /// Answers an error that makes EXEC fail.
    func refuseQueued(_ connection: ClientConnection, _ transaction: QueuedTransaction, _ text: String) {
        beginReply(connection)
        connection.lastCommandAt = now.instant
        queuedBytes -= transaction.bytes.count
        transaction.fail()
        refuseInTurn(connection, text)
    }

    /// What speaks against adding the command in `arguments`.
    private func objection(toMore transaction: QueuedTransaction) -> String? {
        let bytes = arguments.byteCount
        if transaction.words.count + arguments.count >= CommandBatch.argumentsMax {
            return "ERR a transaction has at most \(CommandBatch.argumentsMax - 1) words; nothing of it is executed"
        }
        if transaction.bytes.count + bytes > options.limits.commandBytesMax {
            return "ERR a transaction has at most \(options.limits.commandBytesMax) bytes; nothing of it is executed"
        }
        if let error = refusal(ofLargeCommand: transaction.bytes.count + bytes) { return error }
        if queuedBytes + bytes > options.limits.queuedBytesMax {
            return "ERR the transactions that wait for EXEC at this node have \(queuedBytes) bytes, and at most "
                + "\(options.limits.queuedBytesMax); nothing of this one is executed"
        }
        return nil
    }

    /// CONFIG SET of parameters of the cluster becomes the command that sets them in the log. False where it is about others too. What is wrong with
    /// it is said when it is carried out.
    private func replaceParameters() -> Bool {
        var words = [Array("KV.SET-PARAMETER".utf8)]
        var own = 0
        for index in stride(from: 2, to: arguments.count - 1, by: 2) {
            var value = ""
            guard let position = configuration.position(arguments[index].text),
                configuration.objection(to: arguments[index + 1], at: position, normalized: &value) == nil
            else { return true }
            if configuration.parameters[position].isReplicated {
                words += [Array(configuration.parameters[position].nameInLog.utf8), Array(value.utf8)]
            } else {
                own += 1
            }
        }
        if words.count == 1 || arguments.count % 2 != 0 { return true }
        if own > 0 { return false }
        arguments.replace(with: words)
        return true
    }

    /// Forgets what is queued.
    func endTransaction(_ connection: ClientConnection) {
        guard let transaction = connection.transaction else { return }
        queuedBytes -= transaction.bytes.count
        check(queuedBytes >= 0, "no more bytes leave the transactions than came in")
        connection.transaction = nil
    }

    // MARK: EXEC

    /// KV.ONCE id EXEC
    private func takeExecOnce(
        _ connection: ClientConnection, _ transaction: QueuedTransaction, _ command: Command
    ) -> Taken {
        if let objection = Execution.objection(toID: arguments[1]) {
            abortExec(connection, command, "EXECABORT Transaction discarded because of: \(objection)")
            return .taken
        }
        if transaction.hasLocal {
            abortExec(
                connection, command,
                "EXECABORT Transaction discarded because of: ERR a node answers one of its commands by itself, which KV.ONCE can't repeat"
            )
            return .taken
        }
        return takeExec(connection, transaction, command, once: arguments[1])
    }

    private func takeExec(
        _ connection: ClientConnection, _ transaction: QueuedTransaction, _ command: Command, once id: ByteView? = nil
    ) -> Taken {
        if transaction.isFailed {
            abortExec(connection, command, "EXECABORT Transaction discarded because of previous errors.")
            return .taken
        }
        if transaction.hasWrites, let pause, now.instant < pause.until {
            waitForPause(connection)
            return .mustWait
        }
        if isRefusingCommands {
            abortExec(connection, command, "EXECABORT Transaction discarded because of: \(group.refusal)")
            return .taken
        }
        if refusedForRoom == .writes && transaction.hasWrites || refusedForRoom == .growth && transaction.mayGrow {
            abortExec(connection, command, "EXECABORT Transaction discarded because of: \(roomError)")
            return .taken
        }
        if transaction.commands == 0 && !connection.isWatching && id == nil {
            beginReply(connection)
            noteCommand(connection, command)
            endTransaction(connection)
            replyInTurn(connection) { $0.array(0) }
            return .taken
        }
        if connection.proposalsInFlight >= options.limits.clientProposalsMax { return .mustWait }
        if !fitsAhead(connection, expectedBytes: transaction.expectedBytes) { return .mustWait }
        if group.proposals.bytes > options.limits.proposalBytesMax { return .noRoom }
        let isLarge = transaction.bytes.count > options.limits.wholeBytesMax
        if isLarge && group.largeCommand != nil { return .noRoom }
        countTaken(connection, command)
        endTransaction(connection)
        transaction.close(watches: connection.isWatching, once: id)
        connection.isWatching = false
        connection.awaitsOutcome = transaction.changesConnection
        if isLarge {
            group.beginLargeCommand(.transaction, connection, transaction.words, source: transaction.bytes)
            return .inPieces
        }
        gatherProposal(.transaction, transaction.words, connection, database: connection.database)
        if connection.skipsNextReply { skipReplyOfLastProposal(connection) }
        return .taken
    }

    /// Refuses EXEC, which ends the transaction.
    func abortExec(_ connection: ClientConnection, _ command: Command, _ text: String) {
        beginReply(connection)
        noteCommand(connection, command)
        statistics.commandCounts[command.index].failed += 1
        endTransaction(connection)
        stopWatching(connection)
        refuseInTurn(connection, text)
    }

    /// Ends what a client watches, though it carries nothing out.
    func stopWatching(_ connection: ClientConnection) {
        if connection.isWatching { group.tell(.unwatched, connection.id.rawValue) }
        connection.isWatching = false
    }
}

extension LocalCommand {
    /// Whether the node owes the reply for a while, which nothing within a transaction can wait for.
    fileprivate var answersLater: Bool {
        switch self {
        case .debugSleep, .debugReload, .save, .shutdown, .snapshotFetch, .aclLoad, .aclSave: true
        default: false
        }
    }
}
