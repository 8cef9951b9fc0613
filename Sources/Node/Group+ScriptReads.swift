import Base
import Database
import RESP

/// Scripts on the way of reads (docs/internals/scripting.md). The door judges by a state that may be behind, so the route is decided again at
/// the read index. Where the log is needed then, the connection's later reads are postponed until its item is applied.
extension Group {
    /// Whether the script in `readArguments` is to be run now; otherwise it is taken care of.
    func prepareScript(_ command: Command, _ connection: ClientConnection, database: Int, of batch: ReadQueue.Batch) -> Bool {
        let words = node.readArguments
        let mayOffer = !connection.hasOfferedScript && !node.isRefusingCommands && node.refusedForRoom == .nothing
        connection.hasOfferedScript = false
        switch machine.route(command, words) {
        case .readWhenKept where mayOffer:
            let notice = Arguments()
            notice.replace(with: [[Notice.scriptOffered.rawValue], words[1].array])
            node.gatherProposal(.notice, notice, connection, database: 0)
            connection.hasOfferedScript = true
            if batch === connection.postponed {
                batch.served -= 1
            } else {
                putBackRead(connection, database: database, since: batch.since, wall: batch.wall)
            }
        case .read, .readWhenKept:
            machine.letScriptsAsk(node)
            scriptAddress = connection.localAddress
            return true
        case .log where node.isRefusingCommands: refuseRead(connection, refusal.description)
        case .log where node.refusedForRoom == .writes || node.refusedForRoom == .growth && machine.scriptMayGrow(command, words):
            refuseRead(connection, node.roomError)
        case .log:
            node.gatherProposal(.command, words, connection, database: database)
            connection.readsInFlight -= 1
            holdReads(of: connection)
        }
        return false
    }

    /// Postpones the connection's reads from here on, until it is owed no reply of a script.
    @discardableResult func holdReads(of connection: ClientConnection) -> ReadQueue.Batch {
        awaitScript(connection)
        if let waiting = connection.postponed { return waiting }
        let waiting = ReadQueue.Batch()
        waiting.since = node.now.instant
        connection.postponed = waiting
        return waiting
    }

    /// Makes the read in `readArguments` the connection's next again.
    func putBackRead(_ connection: ClientConnection, database: Int, since: Instant, wall: WallTime) {
        let waiting = holdReads(of: connection)
        (waiting.since, waiting.wall) = (since, max(waiting.wall, wall))
        waiting.append(node.readArguments, connection: connection.id, database: database)
        let read = waiting.reads.removeLast()
        waiting.reads.insert(read, at: waiting.served)
    }

    /// Has the connection's postponed reads looked at in the next turn without a suspended script.
    func awaitScript(_ connection: ClientConnection) { awaitingScript.insert(connection.id) }

    /// Whether a script is unanswered that the connection sent before its waiting reads.
    func owesScriptReply(_ connection: ClientConnection) -> Bool {
        connection.proposalsInFlight > 0 || suspendedRead?.connection === connection
    }

    /// Whether reads wait no longer for the script at work: it takes too long, or awaits an order that nobody can give.
    var refusesBehindScript: Bool { node.isScriptOverdue || (machine.awaitsOrder || resync != nil) && node.isRefusingCommands }

    /// What they are told then.
    var refusalOfReads: String { node.isRefusingCommands || leader == nil ? refusal.description : node.busyError }
}

extension Node: ScriptNode {
    /// Whether the script in `arguments` waits for a read index: it only reads, or this node does not know it yet.
    func beginsAsRead(_ command: Command, _ connection: ClientConnection) -> Bool {
        if command.scope == .read { return true }
        // It may need the log later, as a whole item. And a read whose reply is skipped is not carried out.
        return !group.machine.scriptMayWrite(command, arguments) && !connection.skipsNextReply
            && arguments.byteCount <= options.limits.wholeBytesMax
    }

    /// Unlike other reads a script does not go through the log beside writes of its connection: there it would not see what its node knows.
    func takeScriptAsRead(_ connection: ClientConnection, _ command: Command) -> Taken {
        if connection.proposalsInFlight > 0 { return .mustWait }
        defer { connection.scriptBatch = group.reads.gathering?.number ?? 0 }
        return takeRead(connection, command)
    }

    package func answerScript(_ command: Command, _ words: Arguments, _ version: RESPVersion, into reply: ByteBuffer) -> Bool {
        switch localCommands[command.index] {
        case .info, .lastsave, .kvStatus, .command, .commandCount, .commandInfo, .commandDocs, .commandList, .commandGetKeys,
            .commandGetKeysAndFlags, .slowLogGet, .slowLogLength, .memoryDoctor, .memoryAllocator, .memoryStats:
            break
        default: if command.definition.group != .cluster && command.name != "help" { return false }
        }
        let asker = ClientConnection(
            id: ConnectionID(0), address: "", localAddress: group.scriptAddress, openedAt: now.instant, parser: RequestParser())
        asker.version = version
        // The driver is not to hear of it.
        asker.isListedForOutput = true
        arguments.take(words.views, from: 0, count: words.count)
        runLocal(command, asker)
        reply.append(asker.output.view)
        return true
    }
}
