import Base
import RESP

/// KV.ONCE: a command with an id is carried out once; whoever sends it again with the same id, through any node, gets the reply that it had. So a
/// client whose connection broke may send again what it got no reply for.
///
/// Each user has ids of its own. The replies are system records with an expiry time, under user and id (`UserOnceRecords`). Those stored before cluster
/// version 4 are under the id alone (`OnceRecords`) and are still found. Both have this value:
///
///     Digest of the command | UInt64 sequence | UInt8 form | the reply, or its length
extension Execution {
    static let onceIDBytesMax = 128
    /// A longer reply is given once and not kept.
    static let onceReplyBytesMax = 1 << 20
    static let onceHeadBytes = 25

    /// How the reply is kept.
    enum OnceForm: UInt8 {
        /// As one protocol has it: so did earlier releases.
        case version2 = 2
        case version3 = 3
        /// For both.
        case shaped = 6
        /// Only its length.
        case tooLong = 4
        /// A watched key had changed, and the transaction was not carried out.
        case lostWatch = 5
    }

    /// KV.ONCE, with the id and the command in `arguments`.
    package func carryOutOnce() {
        let id = arguments[1]
        if let objection = Execution.objection(toID: id) { return reply.error(objection) }
        if isOnceAtWork { return reply.error("ERR KV.ONCE can't stand within another, nothing was executed") }
        let words = onceArguments
        words.take(arguments, from: 2, count: arguments.count - 2)
        let resolution = table.resolve(words)
        guard case .command(let inner) = resolution else {
            table.replyError(resolution, words, reply)
            return
        }
        if inner.isNodeSpecific { return reply.error(Execution.nodeSpecificError) }
        if inner.body == nil || inner === command || inner.categories.contains(.transaction)
            || inner.flags.contains(.pubsub) && inner.flags.contains(.noScript)
        {
            return reply.error(
                text: "ERR KV.ONCE is for commands on data, and behind MULTI for EXEC, and not for '\(inner.fullName)'; "
                    + "nothing was executed")
        }
        var digest = Array(inner.fullName.utf8).withView { Digest($0, seed: seed) }
        digest.append(UInt64(database))
        appendUser(to: &digest)
        for index in inner.words..<words.count { digest.append(Digest(words[index], seed: seed)) }
        let sent = OnceID(id: id.array, digest: digest, user: item.user)
        if repeatReply(of: sent, reply) { return }
        if refuses(inner, words.views, forMemory: reply) { return }
        let outer = reply
        // Nothing runs, and the client is expected to load the script and try again.
        if clusterVersion >= .third && lacksScript(inner, words) { return call(inner, words.views, reply: outer) }
        once(sent, outer) { call(inner, words.views, reply: $0, mayWait: mayWait) }
    }

    /// What is wrong with an id.
    package static func objection(toID id: ByteView) -> StaticString? {
        id.isEmpty || id.count > onceIDBytesMax ? "ERR the id of KV.ONCE has 1 to 128 bytes; nothing was executed" : nil
    }

    /// Carries out what an id is for, and remembers what it replies. What waits for data has no reply yet: it comes here again.
    func once(_ once: OnceID, _ outer: ReplyWriter, _ body: (ReplyWriter) -> Void) {
        onceAtWork = once
        let before: (changes: UInt64, refusals: UInt64) = (changes - scriptCacheChanges, memoryRefusalCount)
        let writer: ReplyWriter = beginOnceReply(item.version)
        onceReply.limitGrowth(to: budget.workBytes)
        body(writer)
        if isSuspended { return whenOver { [unowned self] in end(once, outer, since: before) } }
        end(once, outer, since: before)
    }

    /// Where a reply is written that every node keeps, whoever writes it out.
    private func beginOnceReply(_ version: RESPVersion) -> ReplyWriter {
        onceReply.removeAll()
        onceForm = clusterVersion >= .second ? .shaped : version == .two ? .version2 : .version3
        return clusterVersion < .second ? ReplyWriter(onceReply, version: version) : ReplyWriter(shapedIn: onceReply)
    }

    private func end(_ once: OnceID, _ outer: ReplyWriter, since before: (changes: UInt64, refusals: UInt64)) {
        onceAtWork = nil
        if onceReply.endLimit() {
            beginOnceReply(item.version).error(text: Execution.replyTooLarge(limit: budget.workBytes, wasExecuted: true))
        }
        // Refused for lack of memory before anything was changed: a retry with this id must run the command.
        if memoryRefusalCount != before.refusals && changes - scriptCacheChanges == before.changes, !onceReply.isEmpty,
            onceReply.view[0] == UInt8(ascii: "-")
        {
            return write(onceReply.view, onceForm, to: outer)
        }
        if isTriedAgain ? waitsOn : isWaiting { return }
        remember(once)
        write(onceReply.view, onceForm, to: outer)
        if !isTriedAgain { answerOthers(with: once) }
    }

    private func write(_ reply: ByteView, _ form: OnceForm, to writer: ReplyWriter) {
        switch form {
        case .version2: writer.replies(reply, from: .two)
        case .version3: writer.replies(reply, from: .three)
        case .shaped: writer.replies(shaped: reply)
        case .lostWatch: writer.nullArray()
        case .tooLong:
            writer.error(
                text:
                    "ERR the command with this id was executed before; its reply had \(reply.integer(at: 0, as: UInt64.self)) bytes "
                    + "and was not kept, as more than \(Execution.onceReplyBytesMax) are not")
        }
    }

    /// The wait of a command with an id has ended without data.
    func onceGaveUp(_ once: OnceID, _ version: RESPVersion, _ outer: ReplyWriter, _ body: (ReplyWriter) -> Void) {
        body(beginOnceReply(version))
        remember(once)
        write(onceReply.view, onceForm, to: outer)
    }

    /// Gives the reply in `onceReply` to all who wait with its id: the same client, from a connection or a node that it has lost.
    func answerOthers(with once: OnceID) {
        for waiter in waiters.waiting(with: once.id, user: scope(of: once)) {
            deliveries.reply(to: waiter.client, version: waiter.version) {
                write(onceReply.view, onceForm, to: $0)
                return 0
            }
            forget(waiter)
        }
    }

    /// Answers for an id that was used already; false where it was not, or where its command waits for data.
    func repeatReply(of once: OnceID, _ reply: ReplyWriter) -> Bool {
        guard let known = onceRecord(once) else {
            guard let digest = waiters.digestWaiting(with: once.id, user: scope(of: once)), digest != once.digest else {
                return false
            }
            reply.error("ERR this id was given to another command, which waits for data; this one was not executed")
            return true
        }
        var reader = ByteReader(known)
        guard let high = reader.integer(UInt64.self), let low = reader.integer(UInt64.self), reader.integer(UInt64.self) != nil,
            let form = reader.integer(UInt8.self).flatMap(OnceForm.init)
        else {
            unreachable("a remembered reply is whole")
        }
        let rest = known.dropFirst(reader.offset)
        if Digest(high: high, low: low) != once.digest {
            reply.error("ERR this id was given to another command, which was executed; this one was not")
            return true
        }
        write(rest, form, to: reply)
        return true
    }

    /// Remembers that a transaction was not carried out because of its watches: whoever sends it again without them gets the same answer.
    func rememberLostWatch(_ once: OnceID) { remember(once, .empty, as: .lostWatch) }

    /// Whether an id may be used anew: its transaction was not carried out, and comes with new watches or as another one.
    func mayTryAgain(_ once: OnceID, watches: Bool) -> Bool {
        guard let known = onceRecord(once), known.count >= Execution.onceHeadBytes,
            known[Execution.onceHeadBytes - 1] == OnceForm.lostWatch.rawValue
        else { return false }
        return watches || Execution.commandDigest(in: known) != once.digest
    }

    private static func commandDigest(in record: ByteView) -> Digest {
        Digest(high: record.integer(at: 0, as: UInt64.self), low: record.integer(at: 8, as: UInt64.self))
    }

    /// The user among whose ids this one is looked up; nil while all users share their ids.
    private func scope(of once: OnceID) -> UInt64? { clusterVersion >= .fourth ? once.user : nil }

    /// The key of a `userOnceReply` record. It depends on the user's name, because ACL LOAD gives every user a new `User.id`.
    private func userKey(_ once: OnceID) -> [UInt8] {
        let tag = (access.users[id: once.user]?.name ?? []).withView { Digest($0, seed: seed).low }
        return withUnsafeBytes(of: tag.littleEndian) { Array($0) } + once.id
    }

    private func onceRecord(_ once: OnceID) -> ByteView? {
        if clusterVersion >= .fourth, let entry = userKey(once).withView({ recordEntry(.userOnceReply, $0) }), isAlive(entry) {
            return entry.bytes
        }
        return sharedOnceRecord(once)
    }

    /// The record of an id that was stored before cluster version 4, unless it may be another user's.
    ///
    /// Such a record does not name its user, but the user is part of its digest: an equal digest proves a retry by the same user.
    private func sharedOnceRecord(_ once: OnceID) -> ByteView? {
        guard onceWindow.count > 0, let entry = once.id.withView({ recordEntry(.onceReply, $0) }), isAlive(entry) else {
            return nil
        }
        let isOwn = clusterVersion < .fourth || access.users.count == 1 || Execution.commandDigest(in: entry.bytes) == once.digest
        return isOwn ? entry.bytes : nil
    }

    /// Remembers the reply in `onceReply`.
    private func remember(_ once: OnceID) {
        let form = onceReply.count <= Execution.onceReplyBytesMax ? onceForm : .tooLong
        remember(once, onceReply.view, as: form)
    }

    private func remember(_ once: OnceID, _ reply: ByteView, as form: OnceForm) {
        let key = clusterVersion >= .fourth ? userKey(once) : nil
        // The id may still have a record: an expired one, or that of a transaction which lost its watch.
        if key == nil || sharedOnceRecord(once) != nil { once.id.withView { forgetOnce($0) } }
        key?.withView { forgetUserOnce($0) }
        let isKept = form != .tooLong
        let sequence = changes + 1
        let value = ByteBuffer(capacity: Execution.onceHeadBytes + (isKept ? reply.count : 8))
        value.append(integer: once.digest.high)
        value.append(integer: once.digest.low)
        value.append(integer: sequence)
        value.append(byte: form.rawValue)
        if isKept { value.append(reply) } else { value.append(integer: UInt64(reply.count)) }
        let deadline = nowMilliseconds + Int64(onceLimits.seconds) * 1000
        guard let key else {
            once.id.withView { id in
                setRecord(.onceReply, id, value.view, deadline: deadline)
                onceWindow.add(sequence, id, bytes: id.count + value.count)
            }
            return forgetOldest()
        }
        key.withView { key in
            setRecord(.userOnceReply, key, value.view, deadline: deadline)
            userOnceWindows.add(key, sequence: sequence, valueBytes: value.count)
            while let oldest = userOnceWindows.excess(over: onceLimits, after: key) { oldest.withView { forgetUserOnce($0) } }
        }
    }

    private func forgetUserOnce(_ key: ByteView) {
        guard let entry = recordEntry(.userOnceReply, key) else { return }
        userOnceWindows.remove(key, valueBytes: entry.bytes.count)
        removeRecord(.userOnceReply, key)
    }

    /// Forgets the oldest replies beyond the limits.
    private func forgetOldest() {
        while let oldest = onceWindow.oldest {
            let isThere = oldest.id.withView { id in
                recordEntry(.onceReply, id).map { $0.bytes.integer(at: 16, as: UInt64.self) == oldest.sequence } ?? false
            }
            if isThere {
                if onceWindow.count <= onceLimits.replies && onceWindow.byteCount <= onceLimits.bytes { return }
                oldest.id.withView { forgetOnce($0) }
            }
            onceWindow.dropOldest()
        }
    }

    private func forgetOnce(_ id: ByteView) {
        guard let entry = recordEntry(.onceReply, id) else { return }
        onceWindow.removed(bytes: id.count + entry.bytes.count)
        removeRecord(.onceReply, id)
    }
}
