import Base

/// Names the transactions of a home by their position in its log, so that replicas agree on them even if their change counters
/// have drifted. It holds nothing that outlasts an entry.
///
///     bit 61, which no id from the change counter has | the low 46 bits of the entry's index | 15 bits: the number within the entry
struct TransactionIDs {
    static let perEntryMax: UInt64 = 1 << 15
    private static let mark: UInt64 = 1 << 61

    private var entry: LogIndex = .zero
    private var count: UInt64 = 0

    /// Nil if the entry has used all its ids.
    mutating func next(in index: LogIndex) -> UInt64? {
        if exchange(&entry, with: index) != index { count = 0 }
        if count == TransactionIDs.perEntryMax { return nil }
        defer { count += 1 }
        return TransactionIDs.mark | (index.rawValue &* TransactionIDs.perEntryMax) % TransactionIDs.mark | count
    }

    static func isLogPosition(_ id: UInt64) -> Bool { id / mark == 1 }
}
