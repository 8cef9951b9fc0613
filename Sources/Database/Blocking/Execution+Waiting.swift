import Base
import RESP

/// Blocking commands: BLPOP and its variants, and XREAD and XREADGROUP with BLOCK.
///
/// A blocking command first executes normally. If it finds no data, it is stored in a system key and the client gets no reply
/// yet. When an item changes a key that clients are blocked on, their commands are retried at the end of that item, in arrival
/// order, identically on every replica. A retried command may unblock others in turn. So an element that is pushed and popped
/// within one transaction unblocks no client, and a new leader serves the same clients as the old one.
extension Execution {
    /// The maximum number of blocked commands in the cluster.
    package static let waitersMax = 65_536
    /// The maximum number of keys that one command may block on.
    package static let keysPerWaiterMax = 4_096
    /// The maximum total size of all blocked commands, in bytes.
    package static let waiterBytesMax = 64 << 20

    /// What a command blocks on.
    package struct Wish {
        var type: ValueType
        /// The indexes of the key arguments.
        var keys: Range<Int>
        /// In milliseconds; 0 means no timeout.
        var timeout: Int64
        /// Whether the command fails if a key is deleted.
        var needsKey: Bool
        /// Replacements, by index, for arguments whose meaning would change on a retry (`$`).
        package var fixed: [Int: [UInt8]] = [:]

        package init(type: ValueType, keys: Range<Int>, timeout: Int64, needsKey: Bool = false) {
            (self.type, self.keys, self.timeout, self.needsKey) = (type, keys, timeout, needsKey)
        }
    }

    /// Whether the running command must register a pending delivery for what it pops (`handOver`), because the client may
    /// disconnect before it gets the reply. KV.ONCE needs none: it stores the reply for the client's retry.
    var handsOver: Bool { (blocking.mayBlock || blocking.isRetry) && !isOnceRunning }

    /// Called by a command that found no data: blocks the client, or keeps it blocked.
    ///
    /// - Parameter replyNothing: writes the reply if blocking is not allowed, as in a transaction or script.
    package func awaitData(_ wish: Wish, _ replyNothing: (ReplyWriter) -> Void = { $0.nullArray() }) {
        if blocking.isRetry {
            blocking.block()
        } else if blocking.mayBlock {
            beginWaiting(wish)
        } else {
            replyNothing(reply)
        }
    }

    /// Parses the argument at `index` as a timeout in seconds. Returns milliseconds (0 for no timeout), or nil after replying
    /// with an error.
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

    /// Redis parses timeouts as `long double`, so this accepts numbers outside the range of a double.
    private func parseSeconds(_ text: ByteView) -> Double? {
        if let number = parseDouble(text) { return number }
        guard clusterVersion >= .second, let number = ExtendedFloat(text: text) else { return nil }
        let magnitude = number.exponent > 0 ? Double.infinity : .leastNonzeroMagnitude
        return number.isNegative ? -magnitude : magnitude
    }

    private func beginWaiting(_ wish: Wish) {
        check(
            !isRead && waiters.waiter(of: item.client) == nil, "a client blocks on at most one command, and only on a logged one")
        check(command.flags.contains(.blocking), "only a command with the blocking flag blocks")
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
        setSystemKey(.waiter, sequenceKey(sequence), record.view, deadline: deadline)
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

    /// Adds a stored blocked command to the in-memory index.
    func index(sequence: UInt64, _ record: ByteView, deadline: Int64?) {
        var reader = ByteReader(record)
        let words = Arguments()
        guard let head = WaiterRecord(&reader), RecordedWords.read(&reader, into: words), head.keys.upperBound <= words.count
        else {
            unreachable("a blocked command's system key can be decoded")
        }
        let group = head.needsKey ? Execution.group(in: words, before: head.keys.lowerBound) : nil
        let waiter = Waiter(head, group: group, sequence: sequence, deadline: deadline, byteCount: record.count)
        waiters.add(waiter, keys: head.keys.map { words[$0] })
        observersChanged()
    }

    /// Enables key change reports while any client is blocked.
    package func observersChanged() {
        changeTracker.set(.waiters, isActive: !waiters.isEmpty)
    }

    // MARK: serving

    /// Retries the blocked commands whose keys have changed.
    @inline(never)
    func serveWaiters() {
        let (outerItem, outerDatabase, outerHandover) = (item, database, blocking.handover)
        while let line = waiters.takeReady() { serve(line) }
        origin.setItem(outerItem)
        blocking.handover = outerHandover
        select(outerDatabase)
        observersChanged()
    }

    private func serve(_ line: WaitingLine) {
        var walk = line.walk
        while let (sequence, queue) = walk.step() {
            // The waiter may already be answered, along with an earlier one that has the same KV.ONCE id.
            if let waiter = waiters[sequence] {
                select(line.database)
                let isThere = line.key.withView { peek($0)?.holds(line.type) ?? false }
                // If the key has nothing for this waiter, it has nothing for the rest. But XREADGROUP must learn that its stream
                // is gone.
                if !isThere && line.type != .stream { return }
                if !isThere && !waiter.needsKey { continue }
                if !tryAgain(waiter) && queue.group != nil && clusterVersion >= .second { continue }
            }
            walk.goOn(in: queue, behind: sequence)
        }
    }

    /// Retries a blocked command. Returns false if it stays blocked.
    private func tryAgain(_ waiter: Waiter) -> Bool {
        if let deadline = waiter.deadline, deadline <= nowMilliseconds {
            giveUp(waiter) { $0.nullArray() }
            return true
        }
        guard let record = record(.waiter, sequenceKey(waiter.sequence)) else {
            unreachable("a blocked client has a system key")
        }
        let copy: ByteBuffer = systemKeys.emptyBuffer(for: .waiter)
        copy.append(record)
        var reader = ByteReader(copy.view)
        guard let head = WaiterRecord(&reader), RecordedWords.read(&reader, into: indexes.storedArguments) else {
            unreachable("a blocked command's system key can be decoded")
        }
        let retried = StateMachine.Item(
            kind: .command, owner: waiter.client.owner, incarnation: waiter.client.incarnation, number: waiter.item,
            connection: waiter.client.connection, database: waiter.database, version: waiter.version, user: head.user)
        origin.setItem(retried)
        if checksRights && refuses(waiter) { return true }
        select(waiter.database)
        statistics.waitersTried += 1
        blocking.beginRetry()
        executeAgain(waiter)
        if !blocking.endRetry() { return false }
        forget(waiter)
        if let once = waiter.once { answerOthers(with: once) }
        return true
    }

    /// Executes the command in `waitingArguments` on behalf of the waiter.
    private func executeAgain(_ waiter: Waiter) {
        let carryOut: (ReplyWriter) -> Void = { [self] writer in
            if case .command(let command) = table.resolve(indexes.storedArguments) {
                call(command, indexes.storedArguments.views, reply: writer)
            } else {
                writer.error("ERR this command is not carried out any more")
            }
        }
        // Each blocked XREAD gets its own copy of a new entry, which is then copied once more into its connection.
        var bytesMax: Int = .max
        if waiter.once == nil, case .command(let command) = table.resolve(indexes.storedArguments),
            !command.flags.contains(.write)
        {
            bytesMax = budget.workBytes / 2
        }
        deliveries.reply(to: waiter.client, version: waiter.version, bytesMax: bytesMax) { writer in
            blocking.handover = 0
            if let id = waiter.once { once(id, writer, carryOut) } else { carryOut(writer) }
            return blocking.handover
        }
        blocking.handover = 0
    }

    /// Unblocks a client without data.
    package func giveUp(_ waiter: Waiter, _ reply: (ReplyWriter) -> Void) {
        forget(waiter)
        answer(waiter, reply)
    }

    /// Replies to a client that is no longer blocked.
    private func answer(_ waiter: Waiter, _ reply: (ReplyWriter) -> Void) {
        deliveries.reply(to: waiter.client, version: waiter.version) {
            if let once = waiter.once { onceGaveUp(once, waiter.version, $0, reply) } else { reply($0) }
            return 0
        }
        if let once = waiter.once { answerOthers(with: once) }
    }

    /// Removes a waiter and its system key.
    func forget(_ waiter: Waiter) {
        waiters.remove(waiter)
        removeRecord(.waiter, sequenceKey(waiter.sequence))
    }

    /// Called after a blocked command's system key has expired: the command timed out.
    func waiterExpired(_ key: ByteView) {
        guard let waiter = waiters[key.integer(at: 0, as: UInt64.self).bigEndian] else {
            unreachable("a client to unblock is registered as blocked")
        }
        waiters.remove(waiter)
        answer(waiter) { $0.nullArray() }
        observersChanged()
    }

    /// Schedules a retry of the stream's blocked readers, after a consumer group was destroyed.
    package func noteGroupGone(_ key: ByteView) { if isObserved { waiters.changed(key, database) } }
}

extension StateMachine {
    /// Whether a client is blocked.
    package func isWaiting(_ client: ClientReference) -> Bool { execution.waiters.waiter(of: client) != nil }

    /// The clients blocked on a key for a value of `type`, in arrival order. Clients of absent nodes are left out.
    package func line(for key: ByteView, _ type: ValueType, in database: Int) -> [ClientReference] {
        execution.waiters.line(for: key, type, in: database)
    }

    /// Whether a client has a pending delivery.
    package func hasHandover(to client: ClientReference) -> Bool { execution.indexes.handovers.has(client) }

    /// The number of keys that clients are blocked on, in the whole cluster.
    package var awaitedKeys: Int { execution.waiters.keyCount }
    /// How many of those keys have a client that is also unblocked by the key's deletion.
    package var awaitedKeysThatAreNeeded: Int { execution.waiters.keysThatAreNeeded }
    /// The number of a node's blocked clients that have a timeout.
    package func waitingWithDeadline(at node: NodeID) -> Int { execution.waiters.countWithDeadline(of: node) }
    /// The number of blocked commands in the whole cluster.
    package var waitingCommands: Int { execution.waiters.count }
}

extension Execution {
    /// Extracts the group name from a valid XREADGROUP command whose keys start at index `keys`.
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
