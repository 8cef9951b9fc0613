import Base
import RESP
import Structures

/// KV.ONCE executes a command once per id. A retry with the same id, through any node, gets the original reply. So after a
/// connection failure, a client can safely resend a command that got no reply.
///
/// Each user has ids of its own. The replies are system keys with an expiry time, named by user and id (`UserOnceSystemTable`).
/// Those stored before cluster version 4 are named by the id alone (`OnceSystemTable`) and are still found. Both have this value:
///
///     Digest of the command | UInt64 sequence | UInt8 form | the reply, or its length
///
/// A shard adds `OnceReplyStore.slotFlag` to the form, and appends the slot of the first key as a UInt16, or 65535.
/// When memory is short, a `CompactID` replaces the oldest reply.
extension Execution {
    static let onceIDBytesMax = 128
    /// The maximum size of a stored reply. A longer reply is sent once but not stored.
    static let onceReplyBytesMax = 1 << 20
    static let onceHeadBytes = 25

    /// How the reply is stored.
    enum OnceForm: UInt8 {
        /// In one RESP version, as earlier releases stored it.
        case version2 = 2
        case version3 = 3
        /// In a form that can be written as either RESP version.
        case shaped = 6
        /// Only its length.
        case tooLong = 4
        /// The transaction was aborted because a watched key changed.
        case lostWatch = 5

        init?(stored: UInt8) { self.init(rawValue: stored & ~OnceReplyStore.slotFlag) }
    }

    /// Executes KV.ONCE; `arguments` holds the id and the command.
    package func executeOnce() {
        let id = arguments[1]
        if let rejectionReason = Execution.rejectionReason(toID: id) { return reply.error(rejectionReason) }
        if isOnceRunning { return reply.error("ERR KV.ONCE can't stand within another, nothing was executed") }
        let commandArguments = onceCapture.arguments
        commandArguments.take(arguments, from: 2, count: arguments.count - 2)
        let resolution = table.resolve(commandArguments)
        guard case .command(let inner) = resolution else {
            table.replyLoggedError(resolution, commandArguments, reply, isStored: true)
            return
        }
        if inner.isNodeSpecific { return reply.error(Execution.nodeSpecificError) }
        if inner.body == nil || inner.index == command.index || inner.categories.contains(.transaction)
            || inner.changesSubscriptions
        {
            return reply.error(
                text: "ERR KV.ONCE can wrap only a data command or a transaction's EXEC, not '\(inner.fullName)'; "
                    + "nothing was executed")
        }
        let sent: OnceID = onceID(id, of: inner, commandArguments)
        if repeatReply(of: sent, reply) { return }
        if isTentative && waiting(with: sent).contains(where: \.isTentativelyUnblocked) {
            return restrict("ERR KV.ONCE must come before this transaction's CLIENT UNBLOCK of a client with its id")
        }
        if let error = refusal(ofNew: sent) {
            refuse(error, reply)
            return
        }
        if refuses(inner, commandArguments.views, forMemory: reply) { return }
        let outer = reply
        // If the script is missing, reply with the error but don't store it: the client will load the script and retry.
        if clusterVersion >= .onceRetriesMissingScripts && isScriptMissing(inner, commandArguments) {
            return call(inner, commandArguments.views, reply: outer)
        }
        once(sent, outer) { call(inner, commandArguments.views, reply: $0, mayWait: blocking.mayBlock) }
    }

    /// Before cluster version 7: the error if there is no memory for another id.
    func refusal(ofNew once: OnceID) -> String? {
        if clusterVersion >= .onceWindow { return nil }
        guard let error = refusal(ofStoring: .onceReplies, bytes: once.id.count) else { return nil }
        return waiters.blockedCommandDigest(with: once.id, user: scope(of: once)) == nil ? error : nil
    }

    /// The id of a command in the selected database.
    func onceID(_ id: ByteView, of command: Command, _ arguments: Arguments) -> OnceID {
        let digest: Digest = digest(of: command, arguments, database: database, user: item.user)
        return OnceID(id: id.array, digest: digest, user: item.user, slot: firstSlot(of: arguments, isMulti: false))
    }

    func digest(of command: Command, _ arguments: Arguments, database: Int, user: UInt64) -> Digest {
        var digest: Digest = Array(command.fullName.utf8).withView { Digest($0, seed: seed) }
        digest.append(UInt64(database))
        append(user: user, to: &digest)
        for index in command.words..<arguments.count { digest.append(Digest(arguments[index], seed: seed)) }
        return digest
    }

    /// The digest of a transaction before its first argument. `OnceQuery.Block` continues it as the next function does.
    func transactionDigest(database: Int, user: UInt64) -> Digest {
        var digest: Digest = Digest()
        digest.append(UInt64(database))
        append(user: user, to: &digest)
        return digest
    }

    /// The id of a `TransactionItem`.
    func onceID(_ id: ByteView, ofTransaction arguments: Arguments) -> OnceID {
        var digest: Digest = transactionDigest(database: item.database, user: item.user)
        for index in 0..<arguments.count - 1 { digest.append(Digest(arguments[index], seed: seed)) }
        // Exclude the flags, because a retry need not watch anything.
        digest.append(Digest(arguments[arguments.count - 1].dropFirst(1), seed: seed))
        return OnceID(id: id.array, digest: digest, user: item.user, slot: firstSlot(of: arguments, isMulti: true))
    }

    func firstSlot(of arguments: Arguments, isMulti: Bool) -> Int? {
        isSharded ? ItemSlots(arguments, isMulti: isMulti, self).slots.first : nil
    }

    /// The error for an invalid id; nil if it is valid.
    package static func rejectionReason(toID id: ByteView) -> StaticString? {
        id.isEmpty || id.count > onceIDBytesMax ? "ERR the id of KV.ONCE has 1 to 128 bytes; nothing was executed" : nil
    }

    /// Runs `body` and stores its reply under the id. A command that blocks has no reply yet, so this is called again when it is
    /// retried.
    func once(_ once: OnceID, _ outer: ReplyWriter, _ body: (ReplyWriter) -> Void) {
        let writer: ReplyWriter = onceCapture.restart(item.version, at: clusterVersion)
        onceCapture.begin(once, changes: changes, replyBytesMax: budget.workBytes)
        indexes.replyAllowances.onceWriter = outer
        body(writer)
        if isSuspended { return afterScriptEnds { [unowned self] in end(once, outer) } }
        end(once, outer)
    }

    private func end(_ once: OnceID, _ outer: ReplyWriter) {
        if onceCapture.end() {
            let writer: ReplyWriter = onceCapture.restart(item.version, at: clusterVersion)
            writer.error(text: ErrorText.replyTooLarge(limit: budget.workBytes, wasExecuted: true))
        }
        if onceCapture.wasRefusedWithoutEffect(changes: changes) { return write(onceCapture.reply, onceCapture.form, to: outer) }
        if blocking.isStillBlocked { return }
        write(onceCapture.reply, onceCapture.form, to: outer)
        if savepoint.owner == .transaction && clusterVersion >= .wholeRollbacks { return rememberAtCommit(once) }
        rememberCaptured(once)
        if !blocking.isRetry { replyToDuplicates(with: once) }
    }

    private func rememberAtCommit(_ once: OnceID) {
        if onceCapture.deferred.isEmpty {
            savepoint.atCommit { [unowned self] in exchange(&onceCapture.deferred, with: DeferredIDs()).store(self) }
        }
        onceCapture.deferred.add(once, reply: onceCapture.reply.array)
        savepoint.sizes.recordBytes += once.id.count + onceCapture.reply.count + MemoryBudget.overheadBytes
    }

    private func write(_ reply: ByteView, _ form: OnceForm, to writer: ReplyWriter) {
        switch form {
        case .version2: writer.replies(reply, from: .two)
        case .version3: writer.replies(reply, from: .three)
        case .shaped: writer.replies(shaped: reply)
        case .lostWatch: writer.nullArray()
        case .tooLong:
            let bytes: UInt64 = reply.integer(at: 0, as: UInt64.self)
            writer.error(text: ErrorText.replyNotStored(bytes: bytes, limit: Execution.onceReplyBytesMax))
        }
    }

    /// Stores and sends the reply of a blocked KV.ONCE command that ended without data.
    func onceUnblockedWithoutData(_ once: OnceID, _ version: RESPVersion, _ outer: ReplyWriter, _ body: (ReplyWriter) -> Void) {
        body(onceCapture.restart(version, at: clusterVersion))
        rememberCaptured(once)
        write(onceCapture.reply, onceCapture.form, to: outer)
    }

    /// Sends the captured reply to all other waiters with this id: retries by the same client, on connections that it has lost.
    func replyToDuplicates(with once: OnceID) { replyToDuplicates(with: once, onceCapture.reply, onceCapture.form) }

    func replyToDuplicates(with once: OnceID, _ reply: ByteView, _ form: OnceForm) {
        for waiter in waiting(with: once) {
            deliveries.reply(to: waiter.client, version: waiter.version) {
                write(reply, form, to: $0)
                return 0
            }
            removeWaiter(waiter)
        }
    }

    func waiting(with once: OnceID) -> [Waiter] { waiters.waiting(with: once.id, user: scope(of: once)) }

    /// Replies for an id that was already used. Returns false if the id is new, or if the same command is still blocked.
    func repeatReply(of once: OnceID, _ reply: ReplyWriter) -> Bool {
        if !onceCapture.deferred.isEmpty, let (earlier, bytes) = onceCapture.deferred.find(once.id) {
            if earlier.digest == once.digest {
                bytes.withView { reply.replies(shaped: $0) }
            } else {
                reply.error(text: ErrorText.idOfExecutedCommand)
            }
            return true
        }
        guard let known = indexes.onceReplies.find(once, self) else {
            guard let digest = waiters.blockedCommandDigest(with: once.id, user: scope(of: once)), digest != once.digest else {
                return false
            }
            reply.error(text: ErrorText.idOfBlockedCommand)
            return true
        }
        if !known.isSameCommand {
            reply.error(text: ErrorText.idOfExecutedCommand)
        } else if let form = known.form {
            write(known.reply, form, to: reply)
        } else {
            reply.error(text: ErrorText.replyDropped)
        }
        return true
    }

    /// Stores that a transaction was aborted by WATCH, so that a retry without watches gets the same answer.
    func rememberLostWatch(_ once: OnceID) { indexes.onceReplies.remember(once, .empty, as: .lostWatch, self) }

    /// Whether an id may be reused: its transaction was aborted by WATCH, and the retry has new watches or different commands.
    func mayReuseID(_ once: OnceID, watches: Bool) -> Bool {
        guard let known = indexes.onceReplies.find(once, self), known.form == .lostWatch else { return false }
        return watches || !known.isSameCommand
    }

    static func commandDigest(in record: ByteView) -> Digest {
        Digest(high: record.integer(at: 0, as: UInt64.self), low: record.integer(at: 8, as: UInt64.self))
    }

    /// The user whose ids are searched for this id; nil before cluster version 4, when all users share their ids.
    private func scope(of once: OnceID) -> UInt64? { clusterVersion >= .oncePerUser ? once.user : nil }

    /// Stores the captured reply under the id.
    private func rememberCaptured(_ once: OnceID) { remember(once, onceCapture.reply, as: onceCapture.form) }

    func remember(_ once: OnceID, _ reply: ByteView, as form: OnceForm) {
        indexes.onceReplies.remember(once, reply, as: reply.count <= Execution.onceReplyBytesMax ? form : .tooLong, self)
    }
}
