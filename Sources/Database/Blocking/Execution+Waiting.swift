import Base
import RESP

/// Commands that wait for data (BLPOP and its like, XREAD and XREADGROUP with BLOCK).
///
/// Such a command tries at once. Finds it nothing, it becomes a record of the replicated state, and its client gets no reply yet. Whenever a
/// key changes that somebody waits for, the end of the log's item tries the commands of those who wait again, first come first served, in the same way on
/// every replica; what they change may serve others in turn. So elements that come and go within one transaction serve nobody,
/// and a new leader serves the same clients as the old one.
extension Execution {
    /// Commands that may wait at once, in the whole cluster.
    package static let waitersMax = 65_536
    /// Keys that one of them may wait for.
    package static let keysPerWaiterMax = 4_096
    /// Bytes of their words, all together.
    package static let waiterBytesMax = 64 << 20

    /// What a command waits for that found no data.
    package struct Wish {
        var type: ValueType
        /// Which of its words are keys.
        var keys: Range<Int>
        /// Milliseconds, 0 for ever.
        var timeout: Int64
        /// Whether it fails when a key is gone.
        var needsKey: Bool
        /// Words that mean something else when they are read again (`$`), by their index.
        package var fixed: [Int: [UInt8]] = [:]

        package init(type: ValueType, keys: Range<Int>, timeout: Int64, needsKey: Bool = false) {
            (self.type, self.keys, self.timeout, self.needsKey) = (type, keys, timeout, needsKey)
        }
    }

    /// Whether what the command at work takes out is for a client that may be gone before it has it (`handOver`). What is carried out once is
    /// kept for whoever asks again.
    var handsOver: Bool { (blocking.mayBlock || blocking.isRetry) && !isOnceAtWork }

    /// Ends a command that found no data: its client waits, or goes on to.
    ///
    /// - Parameter replyNothing: the reply where nobody may wait, in a transaction or a script.
    package func awaitData(_ wish: Wish, _ replyNothing: (ReplyWriter) -> Void = { $0.nullArray() }) {
        if blocking.isRetry {
            blocking.block()
        } else if blocking.mayBlock {
            beginWaiting(wish)
        } else {
            replyNothing(reply)
        }
    }

    /// The argument at `index` as a timeout in seconds: milliseconds, 0 for none. Nil after the error was replied.
    package func timeoutArgument(_ index: Int) -> Int64? {
        guard let seconds = parseSeconds(arguments[index]), !seconds.isNaN else {
            reply.error("ERR timeout is not a float or out of range")
            return nil
        }
        let milliseconds = (seconds * 1000).rounded(.up)
        if milliseconds < 0 {
            reply.error("ERR timeout is negative")
            return nil
        }
        if milliseconds >= Double(Int64.max - nowMilliseconds) {
            reply.error("ERR timeout is out of range")
            return nil
        }
        return Int64(milliseconds)
    }

    /// As Redis does, which has numbers of more range than a double.
    private func parseSeconds(_ text: ByteView) -> Double? {
        if let number = parseDouble(text) { return number }
        guard clusterVersion >= .second, let number = ExtendedFloat(text: text) else { return nil }
        let magnitude = number.exponent > 0 ? Double.infinity : .leastNonzeroMagnitude
        return number.isNegative ? -magnitude : magnitude
    }

    private func beginWaiting(_ wish: Wish) {
        check(!isRead && waiters.waiter(of: item.client) == nil, "a client waits with one command, which is in the log")
        check(command.flags.contains(.blocking), "only a command that is known to wait does")
        let words = arguments
        let record = systemKeys.emptyBuffer(for: .waiter)
        WaiterRecord(
            client: item.client, item: item.number, database: database, version: item.version, type: wish.type,
            needsKey: wish.needsKey, keys: wish.keys, once: onceCapture.running, user: item.user
        ).append(to: record)
        RecordedWords.append(count: words.count, to: record)
        for index in 0..<words.count {
            if let other = wish.fixed[index] {
                other.withView { RecordedWords.append($0, to: record) }
            } else {
                RecordedWords.append(words[index], to: record)
            }
        }
        if let objection = objectionToWaiting(keys: wish.keys.count, bytes: record.count) { return reply.error(text: objection) }
        let sequence = changes + 1
        let deadline = wish.timeout == 0 ? nil : nowMilliseconds + wish.timeout
        setRecord(.waiter, sequenceKey(sequence), record.view, deadline: deadline)
        index(sequence: sequence, record.view, deadline: deadline)
        blocking.block()
    }

    private func objectionToWaiting(keys: Int, bytes: Int) -> String? {
        if keys > Execution.keysPerWaiterMax {
            return "ERR a command may wait for \(Execution.keysPerWaiterMax) keys at most, not for \(keys)"
        }
        if waiters.count >= Execution.waitersMax {
            return "ERR \(Execution.waitersMax) commands wait for data, which is the limit"
        }
        if waiters.byteCount + bytes > Execution.waiterBytesMax {
            return
                "ERR the commands that wait for data would have more than \(Execution.waiterBytesMax) bytes, which is the limit"
        }
        return nil
    }

    /// Puts a record into the index.
    func index(sequence: UInt64, _ record: ByteView, deadline: Int64?) {
        var reader = ByteReader(record)
        let words = Arguments()
        guard let head = WaiterRecord(&reader), RecordedWords.read(&reader, into: words), head.keys.upperBound <= words.count
        else {
            unreachable("the record of a waiting command can be read")
        }
        let group = head.needsKey ? Execution.group(in: words, before: head.keys.lowerBound) : nil
        let waiter = Waiter(head, group: group, sequence: sequence, deadline: deadline, byteCount: record.count)
        waiters.add(waiter, keys: head.keys.map { words[$0] })
        observersChanged()
    }

    /// Changed keys are told of while anybody waits.
    package func observersChanged() {
        if waiters.isEmpty { observers.remove(.waiters) } else { observers.insert(.waiters) }
    }

    // MARK: serving

    /// Tries the commands again whose keys have changed.
    @inline(never)
    func serveWaiters() {
        let (outerItem, outerDatabase, outerHandover) = (item, database, blocking.handover)
        while let line = waiters.takeReady() { serve(line) }
        item = outerItem
        blocking.handover = outerHandover
        select(outerDatabase)
        observersChanged()
    }

    private func serve(_ line: WaitingLine) {
        var walk = line.walk
        while let (sequence, queue) = walk.step() {
            // Others may have gone with one before (KV.ONCE).
            if let waiter = waiters[sequence] {
                select(line.database)
                let isThere = line.key.withView { peek($0)?.holds(line.type) ?? false }
                // What one can't take from there, the others of the line can't either; but readers of groups want to know.
                if !isThere && line.type != .stream { return }
                if !isThere && !waiter.needsKey { continue }
                if !tryAgain(waiter) && queue.group != nil && clusterVersion >= .second { continue }
            }
            walk.goOn(in: queue, behind: sequence)
        }
    }

    /// Carries a waiting command out again. False where it waits on.
    private func tryAgain(_ waiter: Waiter) -> Bool {
        if let deadline = waiter.deadline, deadline <= nowMilliseconds {
            giveUp(waiter) { $0.nullArray() }
            return true
        }
        guard let record = record(.waiter, sequenceKey(waiter.sequence)) else {
            unreachable("who waits has a record")
        }
        let copy: ByteBuffer = systemKeys.emptyBuffer(for: .waiter)
        copy.append(record)
        var reader = ByteReader(copy.view)
        guard let head = WaiterRecord(&reader), RecordedWords.read(&reader, into: waitingArguments) else {
            unreachable("the record of a waiting command can be read")
        }
        item = StateMachine.Item(
            kind: .command, owner: waiter.client.owner, incarnation: waiter.client.incarnation, number: waiter.item,
            connection: waiter.client.connection, database: waiter.database, version: waiter.version, user: head.user)
        if checksRights && refuses(waiter) { return true }
        select(waiter.database)
        statistics.waitersTried += 1
        blocking.beginRetry()
        carryOutAgain(waiter)
        if !blocking.endRetry() { return false }
        forget(waiter)
        if let once = waiter.once { answerOthers(with: once) }
        return true
    }

    /// Carries out the command in `waitingArguments` for who waits with it.
    private func carryOutAgain(_ waiter: Waiter) {
        let carryOut: (ReplyWriter) -> Void = { [self] writer in
            if case .command(let command) = table.resolve(waitingArguments) {
                call(command, waitingArguments.views, reply: writer)
            } else {
                writer.error("ERR this command is not carried out any more")
            }
        }
        deliveries.reply(to: waiter.client, version: waiter.version) { writer in
            blocking.handover = 0
            if let id = waiter.once { once(id, writer, carryOut) } else { carryOut(writer) }
            return blocking.handover
        }
        blocking.handover = 0
    }

    /// Ends a wait without data.
    package func giveUp(_ waiter: Waiter, _ reply: (ReplyWriter) -> Void) {
        forget(waiter)
        answer(waiter, reply)
    }

    /// Answers a client that waits no more.
    private func answer(_ waiter: Waiter, _ reply: (ReplyWriter) -> Void) {
        deliveries.reply(to: waiter.client, version: waiter.version) {
            if let once = waiter.once { onceGaveUp(once, waiter.version, $0, reply) } else { reply($0) }
            return 0
        }
        if let once = waiter.once { answerOthers(with: once) }
    }

    /// Removes a waiter and its record.
    func forget(_ waiter: Waiter) {
        waiters.remove(waiter)
        removeRecord(.waiter, sequenceKey(waiter.sequence))
    }

    /// The record of a waiting command has expired, and is gone.
    func waiterExpired(_ key: ByteView) {
        guard let waiter = waiters[key.integer(at: 0, as: UInt64.self).bigEndian] else {
            unreachable("who waited was known")
        }
        waiters.remove(waiter)
        answer(waiter) { $0.nullArray() }
        observersChanged()
    }

    /// Has the readers of a stream's groups tried again: a group is gone.
    package func noteGroupGone(_ key: ByteView) { if isObserved { waiters.changed(key, database) } }
}

extension StateMachine {
    /// Whether a client waits for data.
    package func isWaiting(_ client: ClientReference) -> Bool { execution.waiters.waiter(of: client) != nil }

    /// Who stands in line for a key to hold a value of a type, first come first; without the clients that are passed over.
    package func line(for key: ByteView, _ type: ValueType, in database: Int) -> [ClientReference] {
        execution.waiters.line(for: key, type, in: database)
    }

    /// Whether something was taken out for a client that is not known to have got it.
    package func hasHandover(to client: ClientReference) -> Bool { execution.handovers.has(client) }

    /// Keys that somebody waits for, in the whole cluster.
    package var awaitedKeys: Int { execution.waiters.keyCount }
    /// Those of them whose end somebody waits for, too.
    package var awaitedKeysThatAreNeeded: Int { execution.waiters.keysThatAreNeeded }
    /// Clients of a node that wait for data for a limited time.
    package func waitingWithDeadline(at node: NodeID) -> Int { execution.waiters.countWithDeadline(of: node) }
    /// Commands that wait for data, in the whole cluster.
    package var waitingCommands: Int { execution.waiters.count }
}

extension Execution {
    /// The name of the group in the words of an XREADGROUP that was carried out and reads the keys from `keys` on.
    private static func group(in words: Arguments, before keys: Int) -> [UInt8]? {
        var (index, group) = (1, [UInt8]?.none)
        while index < keys - 1 {
            if words[index].equalsIgnoringCase("group") {
                group = words[index + 1].array
                index += 3
            } else {
                index += words[index].equalsIgnoringCase("noack") ? 1 : 2
            }
        }
        return group
    }
}
