import Base
import Structures

// Metrics and digests for INFO, DEBUG DIGEST and replica comparison.
extension StateMachine {
    /// The number of keys in a database, including expired keys that are not yet removed.
    package func keyCount(_ database: Int) -> Int {
        execution.keyspaces[database].count - execution.keyspaces[database].hiddenCount
    }

    /// The number of keys with a TTL in a database.
    package func expiringKeyCount(_ database: Int) -> Int { execution.keyspaces[database].expiringCount }

    /// The number of hashes with field TTLs in a database.
    package func expiringHashCount(_ database: Int) -> Int { execution.keyspaces[database].fieldExpiries?.count ?? 0 }

    /// The number of keys with a replicated watch, plus those with a local one.
    package var watchedKeyCount: Int { execution.indexes.watches.keyCount + execution.indexes.localWatches.keyCount }

    /// The average TTL, in milliseconds, of a database's keys that have one.
    package func averageTTL(_ database: Int) -> Int64 {
        execution.keyspaces[database].averageTTL(nowMilliseconds: time.milliseconds)
    }

    /// Estimated memory of the data in bytes, including hash tables and the lazy-free queue.
    package var usedMemory: Int {
        let held = execution.lazyFreeQueue.pendingBytes + execution.services.openViews.heldBytes + fragments.memoryBytes
        return execution.keyspaces.reduce(held) { $0 + $1.memoryBytes }
    }

    /// The number of key changes since the state was created.
    package var changes: UInt64 { execution.changes }

    /// The digest of everything that is replicated. Replicas that have applied the same entries have the same digest. Takes
    /// time in proportion to the data.
    package func digest() -> Digest {
        check(open == nil, "the digest is computed between entries")
        var digest = headDigest
        for keyspace in execution.databases { digest.append(keyspace.digest(withVersions: true)) }
        if execution.system.count > 0 { digest.append(execution.system.digest(withVersions: true)) }
        return digest
    }

    /// A checksum of the replicated counters, which takes no time in proportion to the data. Nil within an entry. Replicas compare
    /// it, so a change to its definition needs a cluster version.
    package var counterChecksum: UInt64? {
        if open != nil || clusterVersion < .counterChecksums { return nil }
        var digest: Digest = sessions.digest
        digest.append(UInt64(bitPattern: time.microseconds))
        digest.append(execution.changes)
        for parameter in serializedParameters { digest.append(UInt64(truncatingIfNeeded: parameter.value)) }
        for keyspace in execution.keyspaces {
            digest.append(UInt64(keyspace.count))
            digest.append(UInt64(bitPattern: keyspace.heap.expiryTimeSum))
        }
        return digest.high ^ digest.low
    }

    /// Checks that all values, tables, heaps and counters are consistent. Slow; for tests.
    package func checkAccounting() {
        checkTables()
        DataAudit.checkValues(of: execution, changedAfter: 0)
    }

    func checkTables() {
        for keyspace in execution.keyspaces { keyspace.checkInvariants() }
        execution.indexes.watches.checkInvariants()
        execution.indexes.localWatches.checkInvariants()
        execution.indexes.sizes.checkInvariants(execution.system)
    }

    /// Whether the given node has a partly applied large command.
    package func hasFragments(of node: NodeID) -> Bool { fragments.partials.contains { $0.owner == node } }

    /// The digest of all replicated state except the keys.
    var headDigest: Digest { headDigest(parameters: serializedParameters) }

    func headDigest(parameters: [ClusterParameter.Serialized]) -> Digest {
        var digest = sessions.digest
        digest.append(fragments.digest)
        digest.append(seed)
        digest.append(UInt64(bitPattern: time.microseconds))
        digest.append(appliedIndex.rawValue)
        digest.append(appliedTerm.rawValue)
        digest.append(execution.changes)
        for parameter in parameters { digest.append(UInt64(bitPattern: Int64(parameter.value))) }
        digest.append(execution.configuration.removesExpiredKeys ? 1 : 0)
        return digest
    }

    /// The digest of keys, values and expiry times only.
    package func contentDigest() -> Digest {
        var digest = Digest()
        for keyspace in execution.databases { digest.append(keyspace.digest(withVersions: false)) }
        return digest
    }
}

extension Keyspace {
    /// The digest of all keys, independent of their order.
    package func digest(withVersions: Bool, cache: DigestCache? = nil) -> Digest {
        var sum = Digest()
        let number: ByteBuffer = cache?.scratch ?? ByteBuffer(capacity: 32)
        forEachSubtable { subtable in
            subtable.forEachEntry { entry in
                if let known = cache?[entry] { return sum.add(known) }
                var digest = Digest(entry.key, seed: seed)
                digest.append(UInt64(entry.type.rawValue))
                digest.append(UInt64(bitPattern: entry.expiryTime ?? -1))
                if withVersions { digest.append(entry.version) }
                digest.append(content(entry, number))
                cache?[entry] = digest
                sum.add(digest)
            }
        }
        sum.append(UInt64(count))
        return sum
    }

    /// The digest of a value. A string's digest does not depend on its encoding.
    package func content(_ entry: StoredKey, _ number: ByteBuffer) -> Digest {
        if !entry.isString { return entry.collection.digest(seed: seed) }
        guard let integer = entry.integer else { return Digest(entry.bytes, seed: seed) }
        number.removeAll()
        number.append(decimal: integer)
        return Digest(number.view, seed: seed)
    }
}
