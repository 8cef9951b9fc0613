import Base
import Database
import RESP

/// A transaction of one of this node's clients that is being carried out.
struct OwnTransaction {
    let connection: ClientConnection
    /// When its EXEC was taken.
    let taken: Instant?
    /// Where the reply of the command at work begins in the connection's output.
    var replyStart: Int
    /// Where its deliveries begin.
    var deliveryStart = 0
}

/// What this node does while the state machine carries out a transaction of its own client: it answers what nodes answer by themselves, counts
/// the commands and shows them to monitors.
extension Node: TransactionHost {
    func beginOwnTransaction(_ connection: ClientConnection, _ number: UInt64, discards: Bool) {
        // The reply of CLIENT and the like goes where the others go.
        connection.skipsReply = discards
        ownTransaction = OwnTransaction(
            connection: connection, taken: group.proposals.takenAt(number), replyStart: connection.output.count)
    }

    func endOwnTransaction() {
        guard let own = ownTransaction else { unreachable("a transaction ends that has begun") }
        ownTransaction = nil
        own.connection.skipsReply = false
        if !monitors.isEmpty, let exec = table.find(ByteView("exec")) {
            arguments.replace(with: [Array("exec".utf8)])
            feedMonitors(exec, from: own.connection)
        }
    }

    package func answer(_ command: Command, _ words: Arguments, _ reply: ReplyWriter) -> ReplyWriter {
        guard let connection = ownTransaction?.connection else {
            unreachable("a node answers within its own clients' transactions alone")
        }
        arguments.take(words.views, from: 0, count: words.count)
        if localCommands[command.index] == .monitor {
            replyError(connection, "ERR MONITOR isn't allowed for DENY BLOCKING client")
        } else {
            runLocal(command, connection)
        }
        // CLIENT CACHING is about all that follows within the transaction.
        if let tracking = connection.tracking { noteCaching(tracking) }
        check(!connection.owesLocalReply, "within a transaction a node answers at once")
        return connection.writer
    }

    package func carriedOut(_ command: Command, _ words: Arguments) {
        guard let own = ownTransaction else { unreachable("a node counts its own clients' transactions alone") }
        let connection = own.connection
        connection.database = group.machine.execution.database
        countCommand(command)
        if let tracking = connection.tracking {
            noteKeysRead(tracking, connection, command, words)
            noteKeysOfScript(tracking, connection, command, words, from: own.deliveryStart)
        }
        if countErrorReply(connection, from: own.replyStart) { statistics.commandCounts[command.index].failed += 1 }
        if let taken = own.taken { noteAnswered(command.index, words, connection, taken: taken) }
        if !monitors.isEmpty {
            arguments.take(words.views, from: 0, count: words.count)
            feedMonitors(command, from: connection)
        }
        ownTransaction?.replyStart = connection.output.count
        ownTransaction?.deliveryStart = group.machine.execution.deliveries.list.count
    }
}
