import Base

// The index of hashes with field TTLs, ordered by their earliest field expiry. It is a sorted set of keys, so the order depends
// only on expiry times and names. Indexed keys carry a flag, so other keys need no lookup.
extension Keyspace {
    private static let fieldLimits = CollectionLimits()

    /// The earliest expiry time of any hash field, in milliseconds since 1970.
    var nextFieldDeadline: Int64? {
        guard let fieldDeadlines, fieldDeadlines.count > 0 else { return nil }
        return Int64(fieldDeadlines.entry(at: 0).score)
    }

    /// The key of the hash whose field expires first.
    var nextFieldKey: [UInt8]? {
        guard let fieldDeadlines, fieldDeadlines.count > 0 else { return nil }
        return fieldDeadlines.entry(at: 0).member.array
    }

    /// Calls `body` with the key of each hash that has a field expiring at or before `time`.
    func forEachHash(dueBy time: Int64, _ body: (ByteView) -> Void) {
        guard let fieldDeadlines else { return }
        var place = 0
        while place < fieldDeadlines.count {
            let entry = fieldDeadlines.entry(at: place)
            if Int64(entry.score) > time { return }
            entry.member.array.withView(body)
            place += 1
        }
    }

    /// Adds, moves or removes a hash in the index after its field TTLs changed.
    func fieldDeadlinesChanged(_ entry: StoredKey) {
        check(entry.type == .hash, "only hashes have fields")
        let hash = unsafeDowncast(open(entry), to: HashValue.self)
        guard let soonest = hash.soonestFieldDeadline else {
            if entry.hasFieldDeadlines { forgetFieldDeadlines(entry) }
            entry.flags.remove(.fieldDeadlines)
            return
        }
        entry.flags.insert(.fieldDeadlines)
        let order = fieldDeadlines ?? SortedSetValue()
        fieldDeadlines = order
        let old = order.score(of: entry.key, seed: seed)
        if old == Double(soonest) { return }
        order.put(entry.key, score: Double(soonest), old: old, seed: seed, limits: Keyspace.fieldLimits)
    }

    /// Removes a hash from the index before it is deleted or overwritten.
    func forgetFieldDeadlines(_ entry: StoredKey) {
        check(entry.hasFieldDeadlines, "only a hash with field TTLs is in the field expiry index")
        let removed = fieldDeadlines?.remove(entry.key, seed: seed) ?? false
        check(removed, "every hash with field TTLs is in the field expiry index")
    }

    /// Checks the index against the keys; for tests.
    func checkFieldDeadlines() {
        var hashes = 0
        forEachSubtable { subtable in
            for index in 0..<Subtable.slots {
                guard let entry = subtable.entry(at: index) else { continue }
                let soonest =
                    entry.type == .hash ? unsafeDowncast(entry.collection, to: HashValue.self).soonestFieldDeadline : nil
                check(entry.hasFieldDeadlines == (soonest != nil), "a key's flag matches whether its fields have TTLs")
                guard let soonest else { continue }
                hashes += 1
                let known = fieldDeadlines?.score(of: entry.key, seed: seed)
                check(known == Double(soonest), "the index has the earliest field expiry time of each hash")
            }
        }
        check(hashes == fieldDeadlines?.count ?? 0, "the field expiry index has no stale keys")
    }
}
