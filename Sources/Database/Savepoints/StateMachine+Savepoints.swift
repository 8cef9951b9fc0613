import Base
import RESP

/// The commands of the running transaction that its savepoint covers.
///
/// A command that changes a connection or a setting can't be undone. It commits the savepoint, and the next command opens another.
struct RevocableCommands {
    /// The number of the last command that may run out of memory. The later ones need no savepoint.
    let last: Int
    /// The number of the savepoint's first command, and the state before it.
    var first: Int = 0
    /// Where its reply begins or, for the transaction's first command, where the array does.
    var replyStart: Int
    var database: Int = 0
    var selectedDatabase: Int?
}

extension Command {
    /// Whether a `Savepoint` can undo all its effects.
    var isRevocable: Bool {
        if body == nil { return !needsConnection }
        if scope == .read || runsScript { return true }
        if kind == .once || changesSubscriptions { return false }
        return [.firstKey, .keys, .publish, .allShards, .ownerOfAllKeys, .unwatch].contains(placement)
    }

    private var needsConnection: Bool { kind != .select && kind != .ping && kind != .echo }
}

extension StateMachine {
    /// Call before the transaction's first reply. Most transactions can't be stopped once they are admitted, and need no savepoint.
    @inline(__always)
    func prepareRollback(of transaction: TransactionItem.Reader, _ reply: ReplyWriter) {
        if clusterVersion < .savepoints { return }
        var (reader, first, last): (TransactionItem.Reader, Int, Int) = (transaction, 0, -1)
        for number in 0..<transaction.commands {
            innerArguments.take(arguments.views, from: first, count: reader.next())
            first += innerArguments.count
            if table.command(for: innerArguments.views)?._withUnsafeGuaranteedRef({ $0.mayRunOutOfMemory }) == true {
                last = number
            }
        }
        if execution.indexes.replyAllowances.transaction?.isExact == false { last = transaction.commands - 1 }
        if last >= 0 { revocable = RevocableCommands(last: last, replyStart: reply.bufferedBytes) }
    }

    /// Call before the command in `innerArguments`. Returns false if the transaction must be rolled back.
    @inline(never)
    func savepointAdmits(command number: Int, _ reply: ReplyWriter) -> Bool {
        guard var commands = revocable else { return true }
        if number > commands.last {
            commitTransaction()
            return true
        }
        let savepoint: Savepoint = execution.savepoint
        let command: Command? = table.command(for: innerArguments.views)?.takeUnretainedValue()
        // KV.ONCE refuses the commands that a node answers.
        if let command, !command.isRevocable && !(command.body == nil && execution.isOnceRunning) {
            if savepoint.isOpen { savepoint.commit() }
            return true
        }
        if !savepoint.isOpen {
            savepoint.open(for: .transaction, execution)
            commands.first = number
            if number > 0 { commands.replyStart = reply.bufferedBytes - replyShift }
            commands.database = execution.database
            commands.selectedDatabase = databaseSelectedByTransaction
            revocable = commands
        }
        guard let command, command.body != nil, !command.isPlainRead, !command.runsScript, !savepoint.willWrite(execution) else {
            return true
        }
        return !execution.refuseSaving(ReplyWriter(execution.scratch, discards: true))
    }

    /// Call after each command. If that has run out of memory, this rolls the transaction back, ends it, and returns true.
    @inline(never)
    func rollsBack(after number: Int, of count: Int, _ reply: ReplyWriter) -> Bool {
        let savepoint: Savepoint = execution.savepoint
        guard let commands = revocable, let error = savepoint.failure ?? savepoint.refusal else { return false }
        revocable = nil
        savepoint.rollBack()
        let hasSelected: Bool = execution.database != commands.database
        execution.select(commands.database)
        databaseSelectedByTransaction = commands.selectedDatabase
        reply.retract(to: commands.replyStart + replyShift)
        host?.didRetractReplies(selecting: hasSelected ? commands.database : nil)
        func write(_ error: String) {
            reply.raiseLimit(by: error.utf8.count + 8)
            reply.error(text: error)
            host?.didReplyWithoutExecuting()
        }
        if commands.first == 0 {
            execution.indexes.replyAllowances.transaction = nil
            write(TransactionItem.abortPrefix + error)
        } else {
            for other in commands.first..<count { write(other == number ? error : ErrorText.transactionRolledBackInPart) }
        }
        execution.endTransactionReplies()
        return true
    }

    func commitTransaction() {
        revocable = nil
        if execution.savepoint.isOpen { execution.savepoint.commit() }
    }

    /// KV.ONCE collects the replies in a buffer of its own, which stays in place.
    private var replyShift: Int { execution.isOnceRunning ? 0 : host?.replyShift ?? 0 }
}
