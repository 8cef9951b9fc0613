import Base

/// The heaviest keys of a stream, in bounded memory (Misra and Gries, with batched evictions).
///
/// A key's weight is never overstated. It lacks at most what the key had when it was evicted, which is less than 1/256 of the total.
struct TopKeys {
    struct Key {
        /// Shortened if it is long.
        let name: [UInt8]
        let database: Int
        /// Identifies the whole name and the database.
        let hash: UInt64

        init(_ name: ByteView, database: Int, seed: UInt64) {
            self.name = CommandLog.shortened(name, to: 1024)
            self.database = database
            hash = Base.hash(name, seed: seed &+ UInt64(database))
        }
    }

    struct Entry {
        let key: Key
        var weight: Int
        /// The weight, less what evictions have taken from all keys. So a key that has cooled makes way for a new one.
        fileprivate var credit: Int
    }

    private static let keptCount: Int = 256

    private var entries: [Entry] = []
    private var positions: NumberMap<Int> = NumberMap()

    mutating func add(_ key: Key, weight: Int) {
        if let position = positions[key.hash] {
            entries[position].weight += weight
            entries[position].credit += weight
            return
        }
        if entries.count == 2 * TopKeys.keptCount { evict() }
        positions[key.hash] = entries.count
        entries.append(Entry(key: key, weight: weight, credit: weight))
    }

    private mutating func evict() {
        let cut: Int = entries.map(\.credit).ordered()[TopKeys.keptCount]
        entries.removeAll { $0.credit <= cut }
        positions = NumberMap()
        for position in entries.indices {
            entries[position].credit -= cut
            positions[entries[position].key.hash] = position
        }
    }

    /// Heaviest first.
    func heaviest(_ count: Int) -> [Entry] { Array(entries.ordered { $0.weight > $1.weight }.prefix(count)) }
}
