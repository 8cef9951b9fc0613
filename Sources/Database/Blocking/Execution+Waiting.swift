import Base
import RESP
import Structures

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
    package struct BlockRequest {
        var type: ValueType
        /// The indexes of the key arguments.
        var keys: Range<Int>
        /// In milliseconds; 0 means no timeout.
        var timeout: Int64
        /// Whether the command fails if a key is deleted.
        var unblocksOnDelete: Bool
        /// Replacements, by index, for arguments whose meaning would change on a retry (`$`).
        package var fixed: [Int: [UInt8]] = [:]

        package init(type: ValueType, keys: Range<Int>, timeout: Int64, unblocksOnDelete: Bool = false) {
            (self.type, self.keys, self.timeout, self.unblocksOnDelete) = (type, keys, timeout, unblocksOnDelete)
        }
    }

    /// Whether the running command must register a pending delivery for what it pops (`registerDelivery`), because the client may
    /// disconnect before it gets the reply. KV.ONCE needs none: it stores the reply for the client's retry.
    var needsPendingDelivery: Bool { (blocking.mayBlock || blocking.isRetry) && !isOnceRunning }

    /// Called by a command that found no data: blocks the client, or keeps it blocked.
    ///
    /// - Parameter replyEmpty: writes the reply if blocking is not allowed, as in a transaction or script.
    package func blockForData(_ blockRequest: BlockRequest, _ replyEmpty: (ReplyWriter) -> Void = { $0.nullArray() }) {
        if blocking.isRetry {
            blocking.block()
        } else if blocking.mayBlock {
            blockClient(blockRequest)
        } else {
            replyEmpty(reply)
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
        guard clusterVersion >= .exactTimeouts, let number = ExtendedFloat(text: text) else { return nil }
        let magnitude = number.exponent > 0 ? Double.infinity : .leastNonzeroMagnitude
        return number.isNegative ? -magnitude : magnitude
    }

    private func blockClient(_ blockRequest: BlockRequest) {
        check(
            !isRead && waiters.waiter(of: item.client) == nil, "a client blocks on at most one command, and only on a logged one")
        check(command.flags.contains(.blocking), "only a command with the blocking flag blocks")
        let commandArguments = arguments
        let value = systemKeys.emptyBuffer(for: .waiter)
        WaiterHeader(
            client: item.client, item: item.number, database: database, version: item.version, type: blockRequest.type,
            unblocksOnDelete: blockRequest.unblocksOnDelete, keys: blockRequest.keys, once: onceCapture.running, user: item.user
        ).append(to: value)
        value.append(count: commandArguments.count)
        for index in 0..<commandArguments.count {
            if let other = blockRequest.fixed[index] {
                value.append(word: other)
            } else {
                value.append(word: commandArguments[index])
            }
        }
        if let rejectionReason = blockingRejectionReason(keys: blockRequest.keys.count, bytes: value.count) {
            // A KV.ONCE id must not store a refusal that a retry may get past.
            if ErrorCode(ofText: rejectionReason) == .outOfMemory { onceCapture.noteMemoryRefusal() }
            return reply.error(text: rejectionReason)
        }
        let sequence = changes + 1
        let expiryTime = blockRequest.timeout == 0 ? nil : nowMilliseconds + blockRequest.timeout
        setSystemKey(.waiter, sequenceKey(sequence), value.view, expiryTime: expiryTime)
        index(sequence: sequence, value.view, expiryTime: expiryTime)
        if let waiter = waiters[sequence], waiter.group?.idleMin != nil { waiter.lines.forEach(setClaimTimer) }
        blocking.block()
    }

    private func blockingRejectionReason(keys: Int, bytes: Int) -> String? {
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
        return refusal(ofStoring: .blockedCommands, bytes: bytes)
    }

    /// Adds a stored blocked command to the in-memory index.
    func index(sequence: UInt64, _ record: ByteView, expiryTime: Int64?) {
        var reader = ByteReader(record)
        let arguments = Arguments()
        guard let head = WaiterHeader(&reader), StoredArguments.read(&reader, into: arguments),
            head.keys.upperBound <= arguments.count
        else {
            unreachable("a blocked command's system key can be decoded")
        }
        let group = head.unblocksOnDelete ? Execution.group(in: arguments, before: head.keys.lowerBound) : nil
        let waiter = Waiter(head, group: group, sequence: sequence, expiryTime: expiryTime, byteCount: record.count)
        if head.once != nil, let command = table.command(for: arguments.views)?.takeUnretainedValue() {
            waiter.onceKey = command.routingKeys(in: arguments).first.map { arguments[$0].array }
        }
        waiters.add(waiter, keys: head.keys.map { arguments[$0] })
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
        let (outerItem, outerDatabase, outerPendingDelivery) = (item, database, blocking.pendingDelivery)
        while let line = waiters.takeReady() { serve(line) }
        origin.setItem(outerItem)
        blocking.pendingDelivery = outerPendingDelivery
        select(outerDatabase)
        observersChanged()
    }

    private func serve(_ line: KeyWaitList) {
        let deferred: DeferredWork? = heldLocks == nil ? nil : shard?.transactions.deferred
        if deferred?.skips(line, self) == true { return }
        var walk = line.walk
        while let (sequence, queue) = walk.step() {
            // The waiter may already be answered, along with an earlier one that has the same KV.ONCE id.
            if let waiter = waiters[sequence], deferred?.skips(waiter, in: line, self) != true {
                select(line.database)
                let exists = line.key.withView { peek($0)?.holds(line.type) ?? false }
                // If the key has no data for this waiter, it has none for later waiters. But XREADGROUP must still fail if its
                // stream is gone.
                if !exists && line.type != .stream { return }
                if !exists && !waiter.unblocksOnDelete { continue }
                if !retryBlocked(waiter) && queue.group != nil && clusterVersion >= .idleConsumerSkipping { continue }
            }
            walk.advance(in: queue, after: sequence)
        }
        if line.claimers > 0 { setClaimTimer(of: line) }
    }

    /// Retries a blocked command. Returns false if it stays blocked.
    private func retryBlocked(_ waiter: Waiter) -> Bool {
        if let expiryTime = waiter.expiryTime, expiryTime <= nowMilliseconds {
            unblockWithoutData(waiter) { $0.nullArray() }
            return true
        }
        guard let record = systemValue(.waiter, sequenceKey(waiter.sequence)) else {
            unreachable("a blocked client has a system key")
        }
        let copy: ByteBuffer = systemKeys.emptyBuffer(for: .waiter)
        copy.append(record)
        var reader = ByteReader(copy.view)
        guard let head = WaiterHeader(&reader), StoredArguments.read(&reader, into: indexes.storedArguments) else {
            unreachable("a blocked command's system key can be decoded")
        }
        let retried = StateMachine.Item(
            kind: .command, owner: waiter.client.owner, incarnation: waiter.client.incarnation, number: waiter.item,
            connection: waiter.client.connection, database: waiter.database, version: waiter.version, user: head.user)
        origin.setItem(retried)
        if checksPermissions && refuses(waiter) { return true }
        select(waiter.database)
        local.statistics.waitersTried += 1
        blocking.beginRetry()
        executeBlockedCommand(waiter)
        if blocking.isRetryBounced {
            _ = blocking.endRetry()
            indexes.bounces.bounce(waiter, self) { _ in true }
            return true
        }
        if !blocking.endRetry() { return false }
        removeWaiter(waiter)
        if let once = waiter.once { replyToDuplicates(with: once) }
        return true
    }

    /// Executes the command in `indexes.storedArguments` on behalf of the waiter.
    private func executeBlockedCommand(_ waiter: Waiter) {
        let runCommands: (ReplyWriter) -> Void = { [self] writer in
            if case .command(let command) = table.resolve(indexes.storedArguments) {
                call(variant(of: command), indexes.storedArguments.views, reply: writer)
            } else {
                writer.error("ERR this command is not carried out any more")
            }
        }
        // Limit the reply size: each blocked XREAD gets its own copy of a new entry, which is copied again to its connection.
        var bytesMax: Int?
        if waiter.once == nil, case .command(let command) = table.resolve(indexes.storedArguments),
            !command.flags.contains(.write)
        {
            bytesMax = budget.limits.sharedReplyBytes
        }
        deliveries.reply(to: waiter.client, version: waiter.version, readBytesMax: bytesMax) { writer in
            blocking.pendingDelivery = 0
            if let id = waiter.onceID(under: rules) { once(id, writer, runCommands) } else { runCommands(writer) }
            return blocking.pendingDelivery
        }
        blocking.pendingDelivery = 0
    }

    /// Unblocks a client without data.
    package func unblockWithoutData(_ waiter: Waiter, _ reply: (ReplyWriter) -> Void) {
        removeWaiter(waiter)
        answer(waiter, reply)
    }

    /// Replies to a client that is no longer blocked.
    private func answer(_ waiter: Waiter, _ reply: (ReplyWriter) -> Void) {
        deliveries.reply(to: waiter.client, version: waiter.version) {
            if let once = waiter.onceID(under: rules) {
                onceUnblockedWithoutData(once, waiter.version, $0, reply)
            } else {
                reply($0)
            }
            return 0
        }
        if let once = waiter.once { replyToDuplicates(with: once) }
    }

    /// Removes a waiter and its system key.
    func removeWaiter(_ waiter: Waiter) {
        waiters.remove(waiter)
        removeSystemKey(.waiter, sequenceKey(waiter.sequence))
        removeClaimTimers(after: waiter)
    }

    /// Called after a blocked command's system key has expired: the command timed out.
    func waiterExpired(_ key: ByteView) {
        guard let waiter = waiters[key.integer(at: 0, as: UInt64.self).bigEndian] else {
            unreachable("a client to unblock is registered as blocked")
        }
        waiters.remove(waiter)
        removeClaimTimers(after: waiter)
        answer(waiter) { $0.nullArray() }
        observersChanged()
    }

    /// Schedules a retry of the stream's blocked readers, after a consumer group was destroyed.
    package func noteGroupDestroyed(_ key: ByteView) { if isObserved { waiters.changed(key, database, at: clusterVersion) } }
}

extension StateMachine {
    /// Whether a client is blocked.
    package func isWaiting(_ client: ClientReference) -> Bool { execution.waiters.waiter(of: client) != nil }

    /// The clients blocked on a key for a value of `type`, in arrival order. Clients of absent nodes are left out.
    package func line(for key: ByteView, _ type: ValueType, in database: Int) -> [ClientReference] {
        execution.waiters.line(for: key, type, in: database)
    }

    /// Whether a client has a pending delivery.
    package func hasPendingDelivery(to client: ClientReference) -> Bool { execution.indexes.pendingDeliveries.has(client) }

    /// The number of keys that clients are blocked on, in the whole cluster.
    package var blockingKeyCount: Int { execution.waiters.keyCount }
    /// How many of those keys have a client that is also unblocked by the key's deletion.
    package var unblockOnDeleteKeyCount: Int { execution.waiters.unblockOnDeleteKeyCount }
    /// The number of a node's blocked clients that have a timeout.
    package func blockedWithTimeoutCount(at node: NodeID) -> Int { execution.waiters.countWithTimeout(of: node) }
    /// The number of blocked commands in the whole cluster.
    package var waitingCommands: Int { execution.waiters.count }
}

extension Execution {
    /// Extracts the options of a valid XREADGROUP command whose keys start at index `keys`.
    private static func group(in arguments: Arguments, before keys: Int) -> GroupRead? {
        var (index, group, idleMin): (Int, [UInt8]?, Int64?) = (1, nil, nil)
        while index < keys - 1 {
            if arguments[index].equalsIgnoringCase("group") {
                group = arguments[index + 1].array
                index += 3
            } else {
                if arguments[index].equalsIgnoringCase("claim") {
                    idleMin = parseInteger(arguments[index + 1]).map { max($0, 0) }
                }
                index += arguments[index].equalsIgnoringCase("noack") ? 1 : 2
            }
        }
        return group.map { GroupRead(name: $0, idleMin: idleMin) }
    }
}
