import Base
import RESP
import Structures

// Expiry is driven by the log (docs/design.md, 4.7). The entry's timestamp decides which keys have expired, and each entry ends
// by removing a bounded number of them, in the same order on all nodes.
extension StateMachine {
    /// The earliest expiry time of any key or system key, possibly in the past; nil if there is nothing to expire. At that time
    /// the leader proposes an entry, unless other entries advance the time.
    package var nextExpiryTime: WallTime? {
        var next: Int64? = earliest?.expiryTime
        if execution.configuration.keepsExpiredKeys || mayHaveLockedExpiredKeys, let passive = nextPassiveExpiryTime {
            next = min(next ?? .max, passive)
        }
        if let timeout = nextShardTimeout { next = min(next ?? .max, timeout) }
        if let retry = execution.changeQueues.nextTimeout { next = min(next ?? .max, retry) }
        if let trim = execution.nextHistoryTrim { next = min(next ?? .max, trim) }
        if execution.hasExcessOnceRecords { next = 0 }
        guard let next else { return nil }
        let (microseconds, overflow) = next.multipliedReportingOverflow(by: 1000)
        return WallTime(microseconds: overflow ? Int64.max : microseconds)
    }

    private var nextShardTimeout: Int64? {
        guard let shard = execution.shard else { return nil }
        if shard.strayKeys.isWalking && shard.record.status != .left { return 0 }
        guard let move = shard.moves.nextTimeout else { return shard.transactions.nextTimeout(execution) }
        return min(move, shard.transactions.nextTimeout(execution) ?? .max)
    }

    /// The first time up to `limit` at which an entry must not be put off: a timeout ends, or memory is over a limit.
    package func nextUrgentExpiryTime(upTo limit: WallTime) -> WallTime? {
        if execution.hasExcessOnceRecords || execution.nextHistoryTrim == 0 { return time }
        var next: Int64 = nextShardTimeout ?? .max
        // A node refuses to queue a transaction's writes by the applied budget. Far over the limit, a few keys don't change that.
        let free: Int = min(execution.budget.maxmemoryRemaining, execution.budget.nodeRemaining)
        if free <= 0, free > -StateMachine.reclaimedBytesMin, let first = earliest { next = min(next, first.expiryTime) }
        if !execution.waiters.isEmpty {
            // A timeout may be behind any number of overdue system keys.
            if execution.system.nextExpiryTime ?? .max <= time.milliseconds { return time }
            _ = execution.system.heap.countDue(by: limit.milliseconds) { entry in
                let kind: SystemKeyKind? = SystemKeyKind(rawValue: entry.key[0])
                if kind == .waiter || kind == .claimTimer { next = min(next, entry.expiryField) }
                return false
            }
        }
        return next <= limit.milliseconds ? WallTime(microseconds: max(0, next) * 1000) : nil
    }

    /// The expired keys of one keyspace that `nextPassiveExpiryTime` looks past, and its answer if the next expiry is still unknown.
    private static let passedKeysMax: Int = 1024
    private static let unknownExpiryMilliseconds: Int64 = 100

    /// The first expiry of a user key or field after the log time. Without active expiry, expired keys stay in memory, but the log
    /// time must still pass each expiry time, or reads would see the key until the next write.
    @inline(never)
    private var nextPassiveExpiryTime: Int64? {
        let now: Int64 = time.milliseconds
        let soon: Int64 = now + StateMachine.unknownExpiryMilliseconds
        var next: Int64 = .max
        for keyspace in execution.keyspaces[..<Execution.databases] where keyspace.count > 0 {
            next = min(next, keyspace.heap.firstExpiryTime(after: now, dueMax: StateMachine.passedKeysMax) ?? soon)
            // The index has only the first field of each hash, so an expired field hides the later ones.
            if let field = keyspace.nextFieldExpiryTime { next = min(next, field > now ? field : soon) }
        }
        return next == .max ? nil : next
    }

    /// Whether expired keys remain after the last entry.
    package var hasExpiredKeys: Bool {
        earliest.map { $0.expiryTime <= time.milliseconds } ?? false
    }

    /// Whether `freePending` has work: data in the lazy-free queue, or sparse slabs.
    package var hasPendingFrees: Bool { !execution.lazyFreeQueue.isEmpty || open == nil && execution.services.compactor.hasWork }

    /// Frees a bounded part of the lazy-free queue, and then of the sparse slabs. Neither is replicated, so a node may call this
    /// whenever it is idle.
    package func freePending(budget: Int = StateMachine.freedPerEntry) {
        var budget = budget
        execution.lazyFreeQueue.free(budget: &budget)
        if open == nil { execution.services.compactor.step(in: execution, budget: &budget) }
    }

    /// The keyspace that expires next. DEBUG SET-ACTIVE-EXPIRE 0, CLIENT PAUSE and a live import exclude user keys, but
    /// system keys still expire.
    private var earliest: (expiryTime: Int64, keyspace: Keyspace)? { earliest(below: execution.keyspaces.count) }

    private func earliest(below end: Int) -> (expiryTime: Int64, keyspace: Keyspace)? {
        var earliest: (expiryTime: Int64, keyspace: Keyspace)?
        let hasUserKeys: Bool = !execution.configuration.keepsExpiredKeys && !execution.isImporting
        for keyspace in execution.keyspaces[(hasUserKeys ? 0 : Execution.databases)..<end] where keyspace.mayHaveExpiries {
            guard var expiryTime = keyspace.nextExpiryTime else { continue }
            if expiryTime <= time.milliseconds, hasLocks(in: keyspace) {
                guard let next = execution.nextUnlockedExpiry(in: keyspace, time: time.milliseconds) else { continue }
                expiryTime = next.time
            }
            if let known = earliest, known.expiryTime <= expiryTime { continue }
            earliest = (expiryTime, keyspace)
        }
        return earliest
    }

    /// Keys whose expiry another shard may report count as locked.
    private var mayHaveLocks: Bool { execution.heldLocks != nil || execution.awaitsExpiryHandover }

    private var mayHaveLockedExpiredKeys: Bool {
        mayHaveLocks && execution.databases.contains { $0.nextExpiryTime ?? .max <= time.milliseconds }
    }

    private func hasLocks(in keyspace: Keyspace) -> Bool { mayHaveLocks && keyspace !== execution.system }

    // MARK: removing

    func expireAtEndOfEntry() {
        let isDone: Bool = removeExpired(steps: expiryQuota.steps(execution))
        if !isDone && execution.budget.isExhausted { reclaim(untilFree: StateMachine.reclaimedBytesMin) }
        settleExpiry()
        isExpiryBehind = !isDone && clusterVersion >= .pacedExpiry && hasExpiredKeys
    }

    func removeExpiredAndSettle() {
        _ = removeExpired(steps: StateMachine.expiredKeysPerEntry)
        settleExpiry()
    }

    private func settleExpiry() {
        execution.endCommand()
        if execution.isObserved { execution.settle() }
    }

    /// The maximum number of hash fields that one step removes.
    static let expiredFieldsPerStep = 8

    /// Removes expired keys and hash fields, earliest first. System keys go first, because a client may be waiting for a timeout.
    /// Returns false if it has used all steps.
    private func removeExpired(steps: Int) -> Bool {
        for step in 0..<steps {
            // A command keeps its events and the values that it has opened until it ends.
            if step > 0 && step % StateMachine.expiredKeysPerEntry == 0 { execution.endCommand() }
            if let record = execution.system.heap.first, record.expiryTime <= time.milliseconds {
                execution.systemKeyExpired(record.entry)
                continue
            }
            guard let first = firstExpiredData else { return true }
            if execution.takesRareBranch("expiryBehind") { return false }
            remove(first)
        }
        return false
    }

    /// Nil if no user key or field has expired.
    private var firstExpiredData: (expiryTime: Int64, keyspace: Keyspace)? {
        guard let first = earliest(below: Execution.databases), first.expiryTime <= time.milliseconds else { return nil }
        return first
    }

    /// Takes one step among the user keys.
    private func remove(_ expired: (expiryTime: Int64, keyspace: Keyspace)) {
        let now: Int64 = time.milliseconds
        let (expiryTime, keyspace): (Int64, Keyspace) = expired
        if hasLocks(in: keyspace), let (_, key, isField) = execution.nextUnlockedExpiry(in: keyspace, time: now) {
            key.withView {
                if !isField { return execution.expire($0, in: keyspace) }
                execution.expireFields($0, in: keyspace, limit: StateMachine.expiredFieldsPerStep)
            }
        } else if let first = keyspace.heap.first, first.expiryTime == expiryTime {
            execution.expire(first.entry.key, in: keyspace)
        } else if let key = keyspace.nextFieldKey {
            key.withView { execution.expireFields($0, in: keyspace, limit: StateMachine.expiredFieldsPerStep) }
        }
    }

    // MARK: at a memory limit

    /// Room for what a script or transaction adds beyond its arguments.
    private static let reclaimedBytesMin: Int = 64 << 10

    /// Makes room for the current item, if the exhausted budget could refuse it.
    @inline(never)
    func reclaimForItem() {
        // A resumed item may run at an earlier time than the entry's.
        guard !isResumed, mayItemGrow else { return }
        reclaim(untilFree: StateMachine.reclaimedBytesMin + Command.growthFactorMax * arguments.byteCount)
    }

    private var mayItemGrow: Bool {
        if let command = resolvedCommand { return command.flags.contains(.write) || command.runsScript || command.kind == .once }
        if current.kind != .internalCommand { return current.kind == .transaction }
        return [InternalCommand.transactionRequested, .transactionMessage, .shardMessage].contains {
            $0.isNamed(by: arguments[0])
        }
    }

    /// Removes expired user keys and fields until the budget has this many bytes left. Returns false if the quota ends first.
    @discardableResult
    func reclaim(untilFree bytes: Int) -> Bool {
        if clusterVersion < .pacedExpiry { return true }
        while min(execution.budget.maxmemoryRemaining, execution.budget.nodeRemaining) < bytes {
            if expiryQuota.reclaimingSteps == 0 { return false }
            let changes: UInt64 = execution.changes
            guard let first = firstExpiredData else { break }
            remove(first)
            execution.endCommand()
            expiryQuota.noteReclaimingStep(changes: execution.changes - changes)
        }
        return true
    }

    // MARK: reads

    /// How long one `InternalCommand.expiryObserved` lasts.
    package static let expiryObservedMicroseconds: Int64 = 250_000

    /// Whether a read may return data that expires after the log's time and by `wall`.
    ///
    /// - Parameter command: nil for a `TransactionItem`.
    package func mayObserveExpiry(_ command: Command?, _ arguments: Arguments, database: Int, by wall: WallTime) -> Bool {
        guard let command else {
            let inner: Arguments = Arguments()
            return (TransactionItem.Reader(arguments)?.ranges ?? []).contains { range in
                inner.take(arguments.views, from: range.lowerBound, count: range.count)
                guard case .command(let queued) = table.resolve(inner) else { return false }
                return mayObserveExpiry(queued, inner, database: database, by: wall)
            }
        }
        return execution.mayObserveExpiry(command, arguments, database: database, after: time, by: wall)
    }
}

extension Execution {
    /// As `StateMachine.mayObserveExpiry`, for a single command.
    func mayObserveExpiry(
        _ command: Command, _ arguments: Arguments, database: Int, after time: WallTime, by wall: WallTime
    ) -> Bool {
        // These may use keys that they don't name.
        if command.runsScript || command.work == .sort { return true }
        switch command.placement {
        case .firstKey: return isDue(arguments[1], database, after: time, by: wall)
        case .keys, .watch:
            return (command.keys(in: arguments) ?? []).contains { isDue(arguments[$0.index], database, after: time, by: wall) }
        case .slot, .allShards, .ownerOfAllKeys, .namedShard: return true
        default: return false
        }
    }

    private func isDue(_ key: ByteView, _ database: Int, after time: WallTime, by wall: WallTime) -> Bool {
        guard let entry = keyspaces[database].find(key), entry.mayExpire else { return false }
        if let expiryTime = entry.expiryTime, expiryTime <= wall.milliseconds { return expiryTime > time.milliseconds }
        return entry.hasFieldExpiries
            && unsafeDowncast(entry.collection, to: HashValue.self).earliestFieldExpiryTime ?? .max <= wall.milliseconds
    }
}
