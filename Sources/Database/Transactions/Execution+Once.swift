import Base
import RESP

/// KV.ONCE: a command with an id is carried out once; whoever sends it again with the same id, through any node, gets the reply that it had. So a
/// client whose connection broke may send again what it got no reply for.
///
/// The replies are system records with a deadline (`OnceRecords`), under their ids:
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
        if inner.isNodesOwn { return reply.error(Execution.notTheSame) }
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
        if repeatReply(of: id, digest, reply) { return }
        let outer = reply
        // Nothing runs, and the client is expected to load the script and try again.
        if clusterVersion >= .third && lacksScript(inner, words) { return call(inner, words.views, reply: outer) }
        once(OnceID(id: id.array, digest: digest), outer) { call(inner, words.views, reply: $0, mayWait: mayWait) }
    }

    /// What is wrong with an id.
    package static func objection(toID id: ByteView) -> StaticString? {
        id.isEmpty || id.count > onceIDBytesMax ? "ERR the id of KV.ONCE has 1 to 128 bytes; nothing was executed" : nil
    }

    /// Carries out what an id is for, and remembers what it replies. What waits for data has no reply yet: it comes here again.
    func once(_ once: OnceID, _ outer: ReplyWriter, _ body: (ReplyWriter) -> Void) {
        onceAtWork = once
        body(beginOnceReply(item.version))
        if isSuspended { return whenOver { [unowned self] in end(once, outer) } }
        end(once, outer)
    }

    /// Where a reply is written that every node keeps, whoever writes it out.
    private func beginOnceReply(_ version: RESPVersion) -> ReplyWriter {
        onceReply.removeAll()
        onceForm = clusterVersion >= .second ? .shaped : version == .two ? .version2 : .version3
        return clusterVersion < .second ? ReplyWriter(onceReply, version: version) : ReplyWriter(shapedIn: onceReply)
    }

    private func end(_ once: OnceID, _ outer: ReplyWriter) {
        onceAtWork = nil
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
        for waiter in waiters.waiting(with: once.id) {
            deliveries.reply(to: waiter.client, version: waiter.version) {
                write(onceReply.view, onceForm, to: $0)
                return 0
            }
            forget(waiter)
        }
    }

    /// Answers for an id that was used already; false where it was not, or where its command waits for data.
    func repeatReply(of id: ByteView, _ digest: Digest, _ reply: ReplyWriter) -> Bool {
        guard let known = onceRecord(id) else {
            if waiters.waiting(with: id).allSatisfy({ $0.once?.digest == digest }) { return false }
            reply.error("ERR this id was given to another command, which waits for data; this one was not executed")
            return true
        }
        var reader = ByteReader(known)
        guard let high = reader.integer(UInt64.self), let low = reader.integer(UInt64.self), reader.integer(UInt64.self) != nil,
            let form = reader.integer(UInt8.self).flatMap(OnceForm.init)
        else {
            check(false, "a remembered reply is whole")
            return false
        }
        let rest = known.dropFirst(reader.offset)
        if Digest(high: high, low: low) != digest {
            reply.error("ERR this id was given to another command, which was executed; this one was not")
            return true
        }
        write(rest, form, to: reply)
        return true
    }

    /// Remembers that a transaction was not carried out because of its watches: whoever sends it again without them gets the same answer.
    func rememberLostWatch(_ id: ByteView, _ digest: Digest) { remember(id, digest, .empty, as: .lostWatch) }

    /// Whether an id may be used anew: its transaction was not carried out, and comes with new watches or as another one.
    func mayTryAgain(_ id: ByteView, _ digest: Digest, watches: Bool) -> Bool {
        guard let known = onceRecord(id), known.count >= Execution.onceHeadBytes,
            known[Execution.onceHeadBytes - 1] == OnceForm.lostWatch.rawValue
        else { return false }
        return watches
            || Digest(high: known.integer(at: 0, as: UInt64.self), low: known.integer(at: 8, as: UInt64.self)) != digest
    }

    private func onceRecord(_ id: ByteView) -> ByteView? {
        guard let entry = recordEntry(.onceReply, id), isAlive(entry) else { return nil }
        return entry.bytes
    }

    /// Remembers the reply in `onceReply`.
    private func remember(_ once: OnceID) {
        let form = onceReply.count <= Execution.onceReplyBytesMax ? onceForm : .tooLong
        once.id.withView { remember($0, once.digest, onceReply.view, as: form) }
    }

    private func remember(_ id: ByteView, _ digest: Digest, _ reply: ByteView, as form: OnceForm) {
        // One that is due and not removed yet.
        forgetOnce(id)
        let isKept = form != .tooLong
        let sequence = changes + 1
        let value = ByteBuffer(capacity: Execution.onceHeadBytes + (isKept ? reply.count : 8))
        value.append(integer: digest.high)
        value.append(integer: digest.low)
        value.append(integer: sequence)
        value.append(byte: form.rawValue)
        if isKept { value.append(reply) } else { value.append(integer: UInt64(reply.count)) }
        setRecord(.onceReply, id, value.view, deadline: nowMilliseconds + Int64(onceLimits.seconds) * 1000)
        onceWindow.add(sequence, id, bytes: id.count + value.count)
        forgetOldest()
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
