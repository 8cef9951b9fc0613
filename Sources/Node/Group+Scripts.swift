import Base
import Database
import RESP

/// A command of this node's client whose script goes on in a later turn.
struct SuspendedCommand {
    let connection: ClientConnection
    let discards: Bool
    /// What it has replied until now: the beginning of a transaction's reply.
    var reply: [UInt8]
    /// Where that began in the output, for what was noted of it.
    let start: Int
}

/// The same for a read.
struct SuspendedRead {
    let connection: ClientConnection
    let command: Command
    let words: [[UInt8]]
    let database: Int
    let since: Instant
    let wall: WallTime
}

/// Scripts that take longer than a slice (docs/internals/scripting.md). What comes behind them in the log waits, reads and records of the state wait,
/// and everything else goes on.
extension Group {
    /// The command of a client was suspended. Its reply goes on when the script is over; others may write to the connection until then.
    func suspend(_ connection: ClientConnection, discards: Bool, from start: Int) {
        connection.output.suspendLimit()
        let reply = connection.output.view.dropFirst(start).array
        connection.output.truncate(to: start)
        suspendedCommand = SuspendedCommand(connection: connection, discards: discards, reply: reply, start: start)
    }

    /// Goes on with the item of the log at work.
    func goOn(_ payload: ByteView) {
        let machine = machine
        let item = machine.current
        guard let own = suspendedCommand else {
            machine.goOn(payload: payload)
            if !machine.execution.deliveries.isEmpty || !node.caches.readsWithin.isEmpty { node.deliver(by: item) }
            return
        }
        let isHere = node.clients[own.connection.id.rawValue] === own.connection
        if !isHere && node.ownTransaction != nil {
            machine.forgetHost()
            node.ownTransaction = nil
        }
        var start: Int?
        machine.goOn(payload: payload) {
            let place = own.connection.output.count
            own.connection.output.append(own.reply)
            node.limitReply(own.connection)
            node.ownTransaction?.replyStart += place - own.start
            start = place
        }
        // The script is still at work.
        guard let start else { return }
        // Another one of the transaction is.
        if machine.isSuspended { return suspend(own.connection, discards: own.discards, from: start) }
        suspendedCommand = nil
        if isHere { finishOwn(item, own.connection, discards: own.discards, from: start) }
        if !machine.execution.deliveries.isEmpty || !node.caches.readsWithin.isEmpty { node.deliver(by: item) }
    }

    /// Notes when the suspended script was seen first.
    func noteScript() {
        if !machine.isScriptSuspended { return }
        if scriptSince != nil && scriptSeen == machine.scriptsBegun { return }
        scriptSince = node.now.instant
        scriptSeen = machine.scriptsBegun
    }

    // MARK: reads

    /// The read in `readArguments` was suspended.
    func suspendRead(_ connection: ClientConnection, _ command: Command, database: Int, of batch: ReadQueue.Batch) {
        let words = (0..<node.readArguments.count).map { node.readArguments[$0].array }
        connection.output.suspendLimit()
        suspendedRead = SuspendedRead(
            connection: connection, command: command, words: words, database: database, since: batch.since, wall: batch.wall)
        node.isTurnWanted = true
    }

    /// Goes on with the read at work.
    func goOnReading() {
        guard let read = suspendedRead else { unreachable("a read goes on that was suspended") }
        let machine = machine
        var start = 0
        machine.execution.notesUse = !read.connection.isNoTouch
        machine.goOnReading {
            start = read.connection.output.count
            node.limitReply(read.connection)
        }
        machine.execution.notesUse = true
        if !machine.isSuspended { endReading(read, from: start) }
    }

    /// The suspended read is over, whose reply stands in the output from `start` on.
    func endReading(_ read: SuspendedRead, from start: Int) {
        let machine = machine
        suspendedRead = nil
        if node.clients[read.connection.id.rawValue] === read.connection {
            node.readArguments.replace(with: read.words)
            finishRead(read.connection, read.command, database: read.database, since: read.since, from: start)
        } else {
            machine.execution.events.removeAll()
            machine.execution.deliveries.removeAll()
        }
        if !partsToRecord.isEmpty { node.recordWaitingParts() }
    }

    /// Goes on with what waited for the end of a script, as far as there isn't another one.
    func goOnBehindScript() {
        if holdsBackReads && !refusesBehindScript { return }
        let waiting = awaitingScript.ordered()
        awaitingScript.removeAll()
        for id in waiting { if let connection = node.clients[id.rawValue] { node.servePostponed(connection) } }
        if reload != nil { beginSelfCheck() }
    }

    /// Another state takes the place of the one in which a script is at work.
    func leaveSuspended() {
        if !machine.isSuspended { return }
        machine.dropSuspended()
        suspendedCommand = nil
        node.ownTransaction = nil
        if let read = suspendedRead {
            // It is served anew.
            node.readArguments.replace(with: read.words)
            putBackRead(read.connection, database: read.database, since: read.since, wall: read.wall)
            node.isTurnWanted = true
            suspendedRead = nil
        }
        for (id, _, _) in partsToRecord { node.tellParticipant { $0.recordFailed(id, now: node.now.instant) } }
        partsToRecord.removeAll()
    }
}
