import Base

/// A key in `InternalCommand.evict`. The hash finds it, and the version proves that it is the same key and was not written since
/// it was chosen. So the command has the same size however long the keys are.
package struct EvictedKey: Equatable {
    package static let byteCount: Int = 17

    var database: Int
    var hash: UInt64
    var version: UInt64

    func append(to buffer: ByteBuffer) {
        buffer.append(byte: UInt8(database))
        buffer.append(integer: hash)
        buffer.append(integer: version)
    }

    func find(in execution: Execution) -> StoredKey? {
        execution.keyspace(at: Int64(database))?.find(hash: hash, version: version)
    }
}

/// Chooses keys to evict, on the leader. Like Redis, it samples a few keys for each victim and keeps the best candidates it has seen.
package struct EvictionPool {
    private static let candidatesMax: Int = 16
    private static let samplesMax: Int = 64
    /// A round ends after this many attempts in a row without a victim: nearly all keys are locked or hidden.
    private static let missesMax: Int = 256

    /// Sorted with the best candidate last.
    private var candidates: [(key: EvictedKey, score: Int)] = []

    package init() {}

    /// How many keys the policy may evict.
    package static func evictableCount(in execution: Execution) -> Int {
        if !execution.memory.evicts || execution.isImporting || execution.configuration.isPaused { return 0 }
        return (0..<Execution.databases).reduce(0) { $0 + evictableCount(execution.keyspaces[$1], execution.memory.policy) }
    }

    /// How many bytes the policy may evict; nil if the policy is an allkeys policy and at least one key exists.
    package static func evictableBytes(in execution: Execution) -> Int? {
        if evictableCount(in: execution) == 0 { return 0 }
        if !execution.memory.policy.isVolatile { return nil }
        return execution.databases.reduce(0) { $0 + $1.expiringBytes }
    }

    private static func evictableCount(_ keyspace: Keyspace, _ policy: EvictionPolicy) -> Int {
        min(policy.isVolatile ? keyspace.expiringCount : .max, keyspace.count - keyspace.hiddenCount)
    }

    /// Appends up to `countMax` keys to `output` that together free about `bytes`.
    package mutating func choose(
        bytes: Int, countMax: Int, from execution: Execution, at time: WallTime, random: inout RandomGenerator,
        into output: ByteBuffer
    ) {
        let total: Int = EvictionPool.evictableCount(in: execution)
        if total == 0 { return }
        let policy: EvictionPolicy = execution.memory.policy
        let isRandom: Bool = policy == .allKeysRandom || policy == .volatileRandom
        let samples: Int = isRandom ? 1 : min(max(1, execution.memory.samples), EvictionPool.samplesMax)
        // Chosen keys stay in the table until `InternalCommand.evict` is applied. The set is never iterated, so its order does
        // not matter.
        var chosen: Set<UInt64> = []
        var freed: Int = 0
        var misses: Int = 0
        for _ in 0..<min(countMax, total / 4 + 2) where freed < bytes && misses < EvictionPool.missesMax {
            misses += 1
            var (database, rank) = (0, random.index(below: total))
            while case let count = EvictionPool.evictableCount(execution.keyspaces[database], policy), rank >= count {
                (database, rank) = (database + 1, rank - count)
            }
            let keyspace: Keyspace = execution.keyspaces[database]
            keyspace.sample(samples, withTTL: policy.isVolatile, &random) { entry in
                // A hidden or locked key is not evicted, and it would fill the pool because no client uses it.
                if keyspace.hides(entry.key) || !execution.mayEvict(entry.key) { return }
                let score: Int = EvictionPool.score(entry, execution, at: time)
                if candidates.count == EvictionPool.candidatesMax && score <= candidates[0].score { return }
                let key = EvictedKey(database: database, hash: keyspace.hashOf(entry.key), version: entry.version)
                if !chosen.contains(key.version) { add(key, score: score) }
            }
            while let (key, score) = candidates.popLast() {
                guard let entry = key.find(in: execution), entry.hasExpiry || !policy.isVolatile,
                    EvictionPool.score(entry, execution, at: time) >= score, execution.mayEvict(entry.key)
                else { continue }
                misses = 0
                chosen.insert(key.version)
                key.append(to: output)
                freed += entry.memoryBytes
                break
            }
        }
    }

    private mutating func add(_ key: EvictedKey, score: Int) {
        if candidates.contains(where: { $0.key == key }) { return }
        if candidates.count == EvictionPool.candidatesMax { candidates.removeFirst() }
        candidates.insert((key, score), at: candidates.firstIndex { $0.score > score } ?? candidates.count)
    }

    /// Higher for a key that should be evicted sooner. A candidate whose score has fallen was used since it was sampled.
    private static func score(_ entry: StoredKey, _ execution: Execution, at time: WallTime) -> Int {
        // On a tie, evict the key with the older write first.
        let age: Int = Int(min(execution.changes &- entry.version, (1 << 24) - 1))
        return switch execution.memory.policy {
        case .allKeysLRU, .volatileLRU:
            (execution.usage.idleSeconds(of: entry, at: time) - Int(time.microseconds / 1_000_000)) << 24 + age
        case .allKeysLFU, .volatileLFU: age - execution.usage.frequency(of: entry, at: time) << 24
        case .volatileTTL: -Int(entry.expiryTime ?? .max)
        case .allKeysRandom, .volatileRandom, .noEviction: 0
        }
    }
}

extension Keyspace {
    /// A key with this hash, and with this version if one is given.
    func find(hash: UInt64, version: UInt64? = nil) -> StoredKey? {
        let location: Location = locate(hash)
        for slot in Subtable.home(location.tag)..<Subtable.slots {
            guard let entry = location.subtable.entry(at: slot), location.subtable.tag(at: slot) <= location.tag else {
                return nil
            }
            guard location.subtable.tag(at: slot) == location.tag, version ?? entry.version == entry.version else { continue }
            if hashOf(entry.key) == hash { return entry }
        }
        return nil
    }

    /// Calls `body` with `wanted` random keys, which may repeat. At least one such key must exist. The result depends on the table's layout.
    fileprivate func sample(_ wanted: Int, withTTL: Bool, _ random: inout RandomGenerator, _ body: (StoredKey) -> Void) {
        if withTTL {
            for _ in 0..<wanted { body(heap.entry(at: random.index(below: heap.count))) }
            return
        }
        var left: Int = wanted
        while left > 0 {
            let subtable: Subtable = locate(random.next()).subtable
            if subtable.count == 0 { continue }
            var slot: Int = random.index(below: Subtable.slots)
            for _ in 0..<min(left, subtable.count) {
                while subtable.entry(at: slot) == nil { slot = (slot + 1) % Subtable.slots }
                if let entry = subtable.entry(at: slot) { body(entry) }
                slot = (slot + 1) % Subtable.slots
                left -= 1
            }
        }
    }
}
