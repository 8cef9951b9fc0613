import Base
import Structures

/// Applies the leader's memory decisions on every replica. Each carries the term in which it was made, because a deposed leader
/// proposes its internal commands again, and by then its measurements are stale.
extension StateMachine {
    /// The keys and the system keys: `usedMemory` without the data that awaits lazy freeing.
    package var dataBytes: Int { execution.keyspaces.reduce(0) { $0 + $1.memoryBytes } }
    /// What the system keys add to an empty state.
    package var systemBytes: Int { execution.system.memoryBytes - Keyspace.emptyBytes }
    /// The bytes that count towards `maxmemory`.
    package var keyBytes: Int { dataBytes - systemBytes }

    private func isCurrent(term: UInt64?) -> Bool { clusterVersion >= .memoryBudget && term == open?.term.rawValue }

    /// Applies `InternalCommand.memoryBudget`.
    func applyMemoryBudget(_ numbers: [UInt64]) {
        guard numbers.count > 3, isCurrent(term: numbers[0]) else { return }
        let ceiling: Int = execution.budget.maxmemoryCeiling
        execution.budget.take(grant: numbers.dropFirst(3))
        // Keep the old ceiling if CONFIG SET changed the limit or policy after the leader measured.
        if numbers[1] != UInt64(execution.memory.limit) || numbers[2] != UInt64(execution.memory.policy.rawValue) {
            execution.budget.maxmemoryCeiling = ceiling
        }
    }

    /// Applies `InternalCommand.evict`.
    func applyEvictions() {
        guard arguments.count == 3, arguments[1].count == 8, isCurrent(term: arguments[1].integer(at: 0, as: UInt64.self)),
            arguments[2].count % EvictedKey.byteCount == 0, execution.memory.evicts, !execution.access.refusesWrites,
            !execution.configuration.isPaused
        else { return }
        // Keys that have expired since the leader chose these go in their place.
        let charged: Int = execution.budget.charged
        guard reclaim(untilFree: .max) else { return }
        var sparedBytes: Int = charged - execution.budget.charged
        let keys: ByteView = arguments[2]
        for offset in stride(from: 0, to: keys.count, by: EvictedKey.byteCount) {
            let key = EvictedKey(
                database: Int(keys[offset]), hash: keys.integer(at: offset + 1, as: UInt64.self),
                version: keys.integer(at: offset + 9, as: UInt64.self))
            guard let entry = key.find(in: execution), entry.hasExpiry || !execution.memory.policy.isVolatile else { continue }
            if !execution.mayEvict(entry.key) { continue }
            if sparedBytes > 0 {
                sparedBytes -= entry.expiryCreditBytes
                if !entry.isString && execution.isAlive(entry) {
                    // The count bounds the scan.
                    let value: CollectionValue = entry.collection
                    sparedBytes -= value.count > sparedBytes ? value.count : value.estimatedBytes
                }
                if sparedBytes >= 0 { continue }
            }
            execution.evict(entry, in: execution.keyspaces[key.database])
        }
        execution.endCommand()
    }
}

extension Execution {
    /// False for a key that a transaction has locked, that is about to change its shard, or that is in another one.
    func mayEvict(_ key: ByteView) -> Bool {
        !isLocked(key) && shard?.serves(rules.slot(of: key)) != false && !(isHeld(key) && ruleChange.movesKeys)
    }
}
