import Base

// Expiry is driven by the log (docs/design.md, 4.7). The entry's timestamp decides which keys have expired, and each entry ends
// by removing a bounded number of them, in the same order on all nodes.
extension StateMachine {
    /// The earliest expiry time of any key or system key, possibly in the past; nil if there is nothing to expire. At that time
    /// the leader proposes an entry, unless other entries advance the time.
    package var nextExpiryTime: WallTime? {
        var next: Int64? = earliest?.expiryTime
        if !execution.configuration.removesExpiredKeys || mayHaveLockedExpiredKeys, let passive = nextPassiveExpiryTime {
            next = min(next ?? .max, passive)
        }
        if let timeout = execution.shard?.transactions.nextTimeout(execution) { next = min(next ?? .max, timeout) }
        if let timeout = execution.shard?.moves.nextTimeout { next = min(next ?? .max, timeout) }
        if let trim = execution.nextHistoryTrim { next = min(next ?? .max, trim) }
        if execution.hasExcessOnceRecords { next = 0 }
        guard let next else { return nil }
        let (microseconds, overflow) = next.multipliedReportingOverflow(by: 1000)
        return WallTime(microseconds: overflow ? Int64.max : microseconds)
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

    /// Whether expired keys remain after the last entry. If so, the leader should propose another entry at once.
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

    /// The keyspace that expires next. DEBUG SET-ACTIVE-EXPIRE 0 and a live import exclude user keys, but system keys still
    /// expire.
    private var earliest: (expiryTime: Int64, keyspace: Keyspace)? {
        var earliest: (expiryTime: Int64, keyspace: Keyspace)?
        let hasUserKeys: Bool = execution.configuration.removesExpiredKeys && !execution.configuration.isExpirySuspended
        for keyspace in execution.keyspaces[(hasUserKeys ? 0 : Execution.databases)...] where keyspace.mayHaveExpiries {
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

    private var mayHaveLockedExpiredKeys: Bool {
        execution.heldLocks != nil && execution.databases.contains { $0.nextExpiryTime ?? .max <= time.milliseconds }
    }

    private func hasLocks(in keyspace: Keyspace) -> Bool { execution.heldLocks != nil && keyspace !== execution.system }

    func removeExpiredAndSettle() {
        removeExpired()
        execution.endCommand()
        if execution.isObserved { execution.settle() }
    }

    /// The maximum number of hash fields that one step removes.
    private static let expiredFieldsPerStep = 8

    /// Removes expired keys and hash fields, earliest first, in at most `expiredKeysPerEntry` steps. System keys go first,
    /// because a client may be waiting for a timeout.
    private func removeExpired() {
        let now = time.milliseconds
        for _ in 0..<StateMachine.expiredKeysPerEntry {
            if let record = execution.system.heap.first, record.expiryTime <= now {
                execution.systemKeyExpired(record.entry)
                continue
            }
            guard let (expiryTime, keyspace) = earliest, expiryTime <= now else { return }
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
    }
}
