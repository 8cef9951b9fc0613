import Base

/// The number of a database's stored keys in each hash slot. It is not replicated.
///
/// The first question builds it with one walk, and inserts and removals keep it current. It is dropped once that has cost as much as
/// another walk, so a database that is not asked pays nothing.
final class SlotCounts {
    private static let changesMin: Int = 1 << 16

    fileprivate let rules: PlacementRules
    fileprivate(set) var counts: [UInt32] = Array(repeating: 0, count: KeySlot.count)
    private var changesLeft: Int = 0

    fileprivate init(_ keyspace: Keyspace, _ rules: PlacementRules) {
        self.rules = rules
        _ = keyspace.scan(from: 0, count: .max) { counts[rules.slot(of: $0.key)] += 1 }
    }

    fileprivate func noteQuestion(keyCount: Int) { changesLeft = max(keyCount, SlotCounts.changesMin) }

    /// Returns false if it is no longer worth keeping.
    func note(_ key: ByteView, change: Int) -> Bool {
        counts[rules.slot(of: key)] &+= UInt32(truncatingIfNeeded: change)
        changesLeft -= 1
        return changesLeft > 0
    }
}

extension Execution {
    func slotCounts(of keyspace: Keyspace) -> SlotCounts {
        let table: SlotCounts = keyspace.slotCounts.flatMap { $0.rules == rules ? $0 : nil } ?? SlotCounts(keyspace, rules)
        table.noteQuestion(keyCount: keyspace.count)
        keyspace.slotCounts = table
        return table
    }

    /// The number of keys of the selected database that are in a slot, and that `isListed` accepts.
    package func listedKeyCount(inSlot slot: Int) -> Int {
        if keyspace.count == 0 || keyspace.hides(slot: slot) { return 0 }
        let table: SlotCounts = slotCounts(of: keyspace)
        if table.counts[slot] == 0 { return 0 }
        return Int(table.counts[slot]) - expiredKeyCount { rules.slot(of: $0.key) == slot }
    }

    /// Calls `body` with those keys until it returns false. The walk ends at the slot's last key.
    package func forEachListedKey(inSlot slot: Int, _ body: (ByteView) -> Bool) {
        var missing: Int = listedKeyCount(inSlot: slot)
        if missing == 0 { return }
        _ = keyspace.scan(from: 0) { (entry: StoredKey) -> Bool in
            if missing > 0 && rules.slot(of: entry.key) == slot && isAlive(entry) { missing = body(entry.key) ? missing - 1 : 0 }
            return missing > 0
        }
    }
}
