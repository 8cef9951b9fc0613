import Base
import Structures

// Keys that are removed without a command: by expiry or eviction.
extension Execution {
    /// Removes an expired key.
    func expire(_ key: ByteView, in keyspace: Keyspace) {
        if savepoint.isOpen { savepoint.cover(keyspace) }
        changeTracker.countChange()
        local.statistics.expiredKeys += 1
        deliveries.withoutClient { noteChange(key, in: keyspace) }
        if !notified.isEmpty, let entry = keyspace.find(key) { notifyExpiry(of: entry, key, in: keyspace) }
        if clusterVersion >= .pacedExpiry, let entry = keyspace.find(key) { credit(entry.expiryCreditBytes) }
        let removed = keyspace.remove(key)
        check(removed, "an expiring key exists")
    }

    /// Removes the expired fields of a hash, and the key if no field is left.
    func expireFields(_ key: ByteView, in keyspace: Keyspace, limit: Int) {
        guard let entry = keyspace.find(key), entry.hasFieldExpiries else {
            unreachable("only a hash with field TTLs has expiring fields")
        }
        let hash = unsafeDowncast(entry.collection, to: HashValue.self)
        keyspace.prepareForInPlaceChange(entry, hash)
        hash.setReaderTime(at: expiryCutoff)
        noteExpiredFields(of: hash, limit: limit)
        let removed = hash.removeExpiredFields(limit: limit, seed: keyspace.seed)
        check(removed > 0, "at least one field has reached its expiry time")
        local.statistics.expiredFields += UInt64(removed)
        if clusterVersion >= .pacedExpiry { credit(removed * MemoryBudget.overheadBytes) }
        if hash.storedCount == 0 { return expire(key, in: keyspace) }
        changeTracker.countChange()
        // Don't invalidate watches: a watch compares only visible fields, and the expired fields were already hidden.
        let isWatched: Bool = changeTracker.observers.contains(.watches)
        changeTracker.set(.watches, isActive: false)
        deliveries.withoutClient { noteChange(key, in: keyspace) }
        changeTracker.set(.watches, isActive: isWatched)
        notify(.hash, "hexpired", key, in: keyspace)
        keyspace.changed(entry, hash, stamp: ChangeStamp(version: changes, usage: entry.usage))
    }

    /// Removes a key that the leader chose to evict.
    func evict(_ entry: StoredKey, in keyspace: Keyspace) {
        let key: ByteView = entry.key
        if !isAlive(entry) { return expire(key, in: keyspace) }
        changeTracker.countChange()
        local.statistics.evictedKeys += 1
        credit(entry.creditBytes)
        deliveries.withoutClient { noteChange(key, in: keyspace) }
        notify(.evicted, "evicted", key, in: keyspace)
        changeCapture.noteEviction(of: key, in: keyspace, self)
        keyspace.remove(key)
    }
}

extension StoredKey {
    /// The bytes credited to the budget when the key expires. Unlike `creditBytes` it is never 0, so every step makes room.
    var expiryCreditBytes: Int { isString ? creditBytes : key.count + MemoryBudget.overheadBytes }
}
