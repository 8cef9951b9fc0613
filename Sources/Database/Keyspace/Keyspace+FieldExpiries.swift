import Base
import Structures

// The index of hashes with field TTLs, ordered by their earliest field expiry. It is a sorted set of keys, so the order depends
// only on expiry times and names. Indexed keys carry a flag, so other keys need no lookup.
extension Keyspace {
    private static let fieldLimits = CollectionLimits()

    /// The earliest expiry time of any hash field, in milliseconds since 1970. The fields of `StagedValues` don't expire.
    var nextFieldExpiryTime: Int64? {
        guard let fieldExpiries, fieldExpiries.count > 0, identity != Execution.databases else { return nil }
        return Int64(fieldExpiries.entry(at: 0).score)
    }

    /// The key of the hash whose field expires first.
    var nextFieldKey: [UInt8]? {
        guard let fieldExpiries, fieldExpiries.count > 0 else { return nil }
        return fieldExpiries.entry(at: 0).member.array
    }

    /// Calls `body` with the key of each hash that has a field expiring at or before `time`.
    func forEachHash(dueBy time: Int64, _ body: (ByteView) -> Void) {
        guard let fieldExpiries else { return }
        var position = 0
        while position < fieldExpiries.count {
            let entry = fieldExpiries.entry(at: position)
            if Int64(entry.score) > time { return }
            entry.member.array.withView(body)
            position += 1
        }
    }

    /// Adds, moves or removes a hash in the index after its field TTLs changed.
    func fieldExpiriesChanged(_ entry: StoredKey) {
        check(entry.type == .hash, "only hashes have fields")
        let hash = unsafeDowncast(open(entry), to: HashValue.self)
        guard let earliest = hash.earliestFieldExpiryTime else {
            if entry.hasFieldExpiries { removeFieldExpiries(entry) }
            entry.flags.remove(.fieldExpiries)
            return
        }
        entry.flags.insert(.fieldExpiries)
        let order = fieldExpiries ?? SortedSetValue()
        fieldExpiries = order
        let old = order.score(of: entry.key, seed: seed)
        if old == Double(earliest) { return }
        order.put(entry.key, score: Double(earliest), old: old, seed: seed, limits: Keyspace.fieldLimits)
    }

    /// Removes a hash from the index before it is deleted or overwritten.
    func removeFieldExpiries(_ entry: StoredKey) {
        check(entry.hasFieldExpiries, "only a hash with field TTLs is in the field expiry index")
        let removed = fieldExpiries?.remove(entry.key, seed: seed) ?? false
        check(removed, "every hash with field TTLs is in the field expiry index")
    }

    /// Checks the index against the keys; for tests.
    func checkFieldExpiries() {
        var hashes = 0
        forEachSubtable { subtable in
            for index in 0..<Subtable.slots {
                guard let entry = subtable.entry(at: index) else { continue }
                let earliest =
                    entry.type == .hash ? unsafeDowncast(entry.collection, to: HashValue.self).earliestFieldExpiryTime : nil
                check(entry.hasFieldExpiries == (earliest != nil), "a key's flag matches whether its fields have TTLs")
                guard let earliest else { continue }
                hashes += 1
                let known = fieldExpiries?.score(of: entry.key, seed: seed)
                check(known == Double(earliest), "the index has the earliest field expiry time of each hash")
            }
        }
        check(hashes == fieldExpiries?.count ?? 0, "the field expiry index has no stale keys")
    }
}
