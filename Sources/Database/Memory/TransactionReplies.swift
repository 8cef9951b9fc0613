import Base
import RESP

/// The memory for the replies of a running transaction that was admitted as a whole, since cluster version 7.
///
/// After an exact `ReplyForecast` no reply is refused. Otherwise each reply is checked before its command runs, against twice
/// the limit for admission. If one does not fit, the remaining commands are not executed, so none deletes what the client did not get.
struct TransactionReplies {
    enum Role {
        /// The replies go to the client's node.
        case whole
        /// They go to the home of a transaction across shards.
        case share
        /// `ReplyForecaster` discards them.
        case trial
    }

    let role: Role
    /// What XREADGROUP may still return, beyond the first entry of each stream.
    var streamBytes: Int
    var limitBytes: Int = 0
    var isExact: Bool = true
    /// The size of the replies so far or, after an exact forecast, of all.
    var usedBytes: Int = 0
    /// The error for the remaining commands.
    var stop: String?

    var spareBytes: Int { 2 * limitBytes - usedBytes }
}

extension TransactionReplies {
    init(_ role: Role, limit: Int, exactBytes: Int?) {
        self.init(role: role, streamBytes: limit / 2, limitBytes: limit, isExact: exactBytes != nil, usedBytes: exactBytes ?? 0)
    }
}

extension Execution {
    enum ReplyAdmission {
        case admitted
        case refused(String)
        /// It may fit once other replies have been sent.
        case mustWait(Bounce.Reason)
    }

    /// Whether the replies of transactions and scripts are admitted before their first write.
    @inline(__always) var admitsWholeReplies: Bool {
        clusterVersion >= .wholeReplies && budget.workBytes != MemoryBudget.unlimited
    }

    // MARK: transactions

    /// Decides on a transaction in one shard. `endTransactionReplies` must follow its last command.
    func admitReplies(of transaction: TransactionItem.Reader, _ all: Arguments, _ arguments: Arguments) -> ReplyAdmission {
        guard admitsWholeReplies, let steps = steps(of: transaction, all, arguments) else { return .admitted }
        let allowances: ReplyAllowances = indexes.replyAllowances
        let removes: Bool = steps.contains { $0.command.keyFlags.contains(.delete) } && !steps.contains { $0.command.runsScript }
        let bytesMax: Int = ReplyAllowances.bytesMax(limit: budget.workBytes, removes: removes)
        let room: Int = allowances.room(for: item.owner, removes: removes, self)
        let forecast: ReplyForecast = allowances.forecaster.forecast(
            steps, limit: room, streamBytesMax: budget.limits.sharedReplyBytes, self
        ) { $1.take(all.views, from: $0.source.lowerBound, count: $0.source.count) }
        if let error = forecast.error { return .refused(error) }
        if forecast.bytes > bytesMax { return .refused(ErrorText.repliesWouldNotFit(limit: bytesMax)) }
        if forecast.bytes > room || !forecast.isExact && !hasReplyRoom(for: item.owner) {
            return .mustWait(reasonToWait(forReply: forecast.bytes, removes: removes))
        }
        let isExact: Bool = forecast.isExact && !takesRareBranch("inexactForecast")
        allowances.transaction = TransactionReplies(.whole, limit: budget.workBytes, exactBytes: isExact ? forecast.bytes : nil)
        return .admitted
    }

    /// Nil if all replies are short.
    private func steps(of transaction: TransactionItem.Reader, _ all: Arguments, _ arguments: Arguments)
        -> [ReplyForecaster.Step]?
    {
        func forEachCommand(_ body: (Command, Range<Int>) -> Void) {
            var (reader, first): (TransactionItem.Reader, Int) = (transaction, 0)
            for _ in 0..<reader.commands {
                arguments.take(all.views, from: first, count: reader.next())
                first += arguments.count
                table.command(for: arguments.views)?._withUnsafeGuaranteedRef { body($0, first - arguments.count..<first) }
            }
        }
        var isNeeded: Bool = false
        forEachCommand { command, _ in isNeeded = isNeeded || ReplyForecaster.isMeasured(command, arguments) }
        if !isNeeded { return nil }
        var (steps, selected): ([ReplyForecaster.Step], Int) = ([], database)
        forEachCommand { command, range in
            if command.body != nil {
                return steps.append(ReplyForecaster.Step(command: command, database: selected, source: range))
            }
            guard command.kind == .select, !checksPermissions || denial(of: command, arguments) == nil else { return }
            selected = StateMachine.database(selectedBy: arguments[1], ReplyWriter(scratch, discards: true)) ?? selected
        }
        return steps
    }

    /// Keeps a transaction's reply from being dropped. Call it at the start, and after a suspension, which resets the limit.
    func protectReplies(of transaction: TransactionItem.Reader, _ all: Arguments, _ reply: ReplyWriter) {
        guard admitsWholeReplies else { return }
        let replies: TransactionReplies? = indexes.replyAllowances.transaction
        // Short replies are bounded by their commands. RESP2 may take twice the bytes of a forecast.
        let shortBytes: Int = all.byteCountBound + 256 * transaction.commands
        protect(reply, bytes: shortBytes + 2 * (replies.map { $0.isExact ? $0.usedBytes : $0.limitBytes } ?? 0))
        if let replies, replies.isExact { reply.reserve(replies.usedBytes) }
    }

    /// Call before each command of a transaction. Returns false after replying with `OOM`.
    @inline(__always)
    func transactionAdmits(_ command: Command, _ arguments: Arguments, _ reply: ReplyWriter) -> Bool {
        indexes.replyAllowances.transaction == nil || admitsUnforeseen(command, arguments, reply)
    }

    @inline(never)
    private func admitsUnforeseen(_ command: Command, _ arguments: Arguments, _ reply: ReplyWriter) -> Bool {
        guard let replies = indexes.replyAllowances.transaction else { return true }
        if let error = replies.stop { return !refuse(error, reply) }
        if replies.isExact { return true }
        if command.runsScript { return replies.spareBytes >= replies.limitBytes || stopTransaction(reply) }
        // A write calls `admitsReply`.
        guard ReplyForecaster.isRead(command, arguments), !command.isNodeSpecific, ReplyForecaster.isMeasured(command, arguments)
        else { return true }
        let forecast: ReplyForecast = indexes.replyAllowances.forecaster.forecast(
            read: ReplyForecaster.Step(command: command, database: database), arguments, limit: replies.spareBytes, self)
        return forecast.error == nil ? transactionAdmits(bytes: forecast.bytes, reply) : stopTransaction(reply)
    }

    /// Counts a reply of the running transaction. Returns false after replying with `OOM`.
    func transactionAdmits(bytes: Int, _ reply: ReplyWriter) -> Bool {
        guard let replies = indexes.replyAllowances.transaction, !replies.isExact else { return true }
        if bytes > replies.spareBytes { return stopTransaction(reply) }
        count(replyBytes: bytes, reply)
        return true
    }

    private func stopTransaction(_ reply: ReplyWriter) -> Bool {
        let limit: Int = indexes.replyAllowances.transaction?.limitBytes ?? 0
        let error: String =
            savepoint.isOpen ? ErrorText.repliesWouldNotFit(limit: limit) : ErrorText.transactionStopped(limit: limit)
        indexes.replyAllowances.transaction?.stop = error
        return !refuse(error, reply)
    }

    func endTransactionReplies() {
        guard let replies = indexes.replyAllowances.transaction.take(), replies.role == .whole else { return }
        indexes.replyAllowances.count(replies.usedBytes, self)
    }

    // MARK: scripts

    /// Whether every replica must measure the reply of the running script, and pass its size to `admitsScriptReply`.
    package var measuresScriptReply: Bool {
        !isRead && admitsWholeReplies && indexes.replyAllowances.countsWholeReplies(self)
    }

    /// The size of a script's reply is unknown, so a script starts only while there is memory for the largest one.
    func admitsReplyOfScript() -> Bool {
        if !measuresScriptReply || indexes.replyAllowances.transaction != nil || hasReplyRoom(for: item.owner) { return true }
        waitForOtherReplies()
        return false
    }

    /// A script may return all that its heap may hold. Returns false after replying with `OOM`.
    package func admitsScriptReply(bytes: Int, _ reply: ReplyWriter) -> Bool {
        let limit: Int = max(MemoryAccount.shareBytesMin, budget.workBytes + scriptHeapCredit)
        if bytes > limit || takesRareRefusal("replyRefused") {
            refuseScriptReply(limit: limit, reply)
            return false
        }
        // The reply needs the memory of the removed data.
        commitScript()
        count(replyBytes: bytes, reply)
        reply.reserve(bytes)
        return true
    }

    private func refuseScriptReply(limit: Int, _ reply: ReplyWriter) {
        scriptRanOutOfMemory()
        Array(ErrorText.replyTooLarge(limit: limit, wasExecuted: true).utf8).withView {
            failScript(with: $0, .reply(limit: limit), reply)
        }
    }

    /// Keeps the rest of a transaction from deleting what its script could not return.
    package func scriptRanOutOfMemory() {
        scripting.undo?.noteOutOfMemory()
        if savepoint.isOpen { savepoint.refusal = ErrorText.repliesWouldNotFit(limit: budget.workBytes) }
        indexes.replyAllowances.transaction?.stop = ErrorText.transactionStopped(limit: budget.workBytes)
        if clusterVersion >= .wholeReplies {
            shard?.gathering?.memoryError = TransactionRefusal(ErrorText.repliesWouldNotFit(limit: budget.workBytes))
        }
    }
}
