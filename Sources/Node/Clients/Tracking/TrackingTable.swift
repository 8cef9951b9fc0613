import Base
import Database

/// The keys that this node's clients have read and may have cached. The table is not replicated: this node applies every log
/// entry, so it sees each change, whichever node the writer used.
///
/// Keys are identified by a seeded 64-bit hash. On a collision, the older key is invalidated as if it had changed.
struct TrackingTable {
    /// A key that was removed from the table, and the clients that must get an invalidation for it.
    struct EvictedKey {
        var key: [UInt8]
        var clients: [UInt64]
    }

    private struct Item {
        var key: [UInt8]
        var clients: OrderedSet<UInt64>
        /// Identifies the item's current entry in `order`.
        var number: UInt64
    }

    private var items: [UInt64: Item] = [:]
    /// Keys in insertion order, including stale entries for keys that were removed since.
    private var order = RingBuffer<(hash: UInt64, number: UInt64)>()
    private var lastNumber: UInt64 = 0
    /// The number of (key, client) pairs.
    private(set) var pairCount = 0
    private(set) var keyBytes = 0
    private let seed: UInt64

    init(seed: UInt64) { self.seed = seed }

    var keyCount: Int { items.count }

    /// Notes that a client has read a key. Returns the key that it displaced in a hash collision, if any.
    mutating func add(_ key: ByteView, _ client: UInt64) -> EvictedKey? {
        let hash = hash(key, seed: seed)
        var displaced: EvictedKey?
        // The item is not bound to a variable, because the insertion would then copy its set of clients.
        if let known = items[hash]?.key {
            if known.withView({ $0.equals(key) }) {
                insert(client, hash)
                return nil
            }
            displaced = remove(hash)
        }
        lastNumber += 1
        items[hash] = Item(key: key.array, clients: OrderedSet(client), number: lastNumber)
        order.append((hash, lastNumber))
        pairCount += 1
        keyBytes += key.count
        if order.count > 2 * items.count + 1024 { dropStaleEntries() }
        return displaced
    }

    private mutating func insert(_ client: UInt64, _ hash: UInt64) {
        if items[hash]?.clients.insert(client) == true { pairCount += 1 }
    }

    /// Removes a changed key and returns the clients to invalidate, ascending. `exceptClient` is not returned and stays tracked.
    mutating func changed(_ key: ByteView, exceptClient: UInt64?) -> [UInt64] {
        if items.isEmpty { return [] }
        let hash = hash(key, seed: seed)
        guard let item = items[hash], item.key.withView({ $0.equals(key) }) else { return [] }
        if let exceptClient, item.clients.contains(exceptClient) {
            items[hash]?.clients = OrderedSet(exceptClient)
            pairCount -= item.clients.count - 1
            return item.clients.filter { $0 != exceptClient }
        }
        return remove(hash)?.clients ?? []
    }

    /// Removes the oldest key; nil if the table is empty.
    mutating func removeOldest() -> EvictedKey? {
        while let (hash, number) = order.popFirst() {
            if items[hash]?.number == number { return remove(hash) }
        }
        return nil
    }

    mutating func removeAll() {
        items.removeAll()
        order = RingBuffer()
        (pairCount, keyBytes) = (0, 0)
    }

    private mutating func remove(_ hash: UInt64) -> EvictedKey? {
        guard let item = items.removeValue(forKey: hash) else { return nil }
        pairCount -= item.clients.count
        keyBytes -= item.key.count
        return EvictedKey(key: item.key, clients: Array(item.clients))
    }

    private mutating func dropStaleEntries() {
        var left = RingBuffer<(hash: UInt64, number: UInt64)>()
        while let place = order.popFirst() { if items[place.hash]?.number == place.number { left.append(place) } }
        order = left
    }
}

/// The prefixes of CLIENT TRACKING BCAST clients, and the keys under them that have changed since the last broadcast.
struct TrackedPrefixes {
    struct Change {
        var key: [UInt8]
        /// The client that changed the key; 0 for none.
        var changedBy: UInt64
    }

    struct Prefix {
        let bytes: [UInt8]
        var clients: OrderedSet<UInt64>
        var changes: [Change] = []
    }

    private(set) var all: [Prefix] = []
    /// Positions in `all`.
    private var positions: [[UInt8]: Int] = [:]
    private(set) var hasChanges = false

    mutating func add(_ bytes: [UInt8], _ client: UInt64) {
        if let index = positions[bytes] {
            all[index].clients.insert(client)
        } else {
            positions[bytes] = all.count
            all.append(Prefix(bytes: bytes, clients: OrderedSet(client)))
        }
    }

    mutating func remove(_ client: UInt64, _ prefixes: some Sequence<[UInt8]>) {
        for bytes in prefixes {
            guard let index = positions[bytes] else { continue }
            all[index].clients.remove(client)
            if !all[index].clients.isEmpty { continue }
            all.swapAt(index, all.count - 1)
            positions[all[index].bytes] = index
            positions[bytes] = nil
            all.removeLast()
        }
    }

    /// Whether a client has registered a prefix.
    func has(_ bytes: [UInt8], _ client: UInt64) -> Bool { positions[bytes].map { all[$0].clients.contains(client) } ?? false }

    mutating func changed(_ key: ByteView, by changedBy: UInt64) {
        for index in all.indices where all[index].bytes.withView({ begins(key, with: $0) }) {
            all[index].changes.append(Change(key: key.array, changedBy: changedBy))
            hasChanges = true
        }
    }

    /// Passes the changes of each prefix to `body` and clears them. Keys are sorted and appear once. A key that several
    /// clients have changed has no writer, so that a NOLOOP client learns of the other clients' changes.
    mutating func takeChanges(_ body: (Prefix) -> Void) {
        if !hasChanges { return }
        hasChanges = false
        for index in all.indices where !all[index].changes.isEmpty {
            var prefix = all[index]
            all[index].changes.removeAll()
            let order = prefix.changes.indices.sorted {
                let order = compare(prefix.changes[$0].key, prefix.changes[$1].key)
                return order == 0 ? $0 > $1 : order < 0
            }
            var changes: [Change] = []
            for change in order.map({ prefix.changes[$0] }) {
                if changes.last?.key != change.key {
                    changes.append(change)
                } else if changes.last?.changedBy != change.changedBy {
                    changes[changes.count - 1].changedBy = 0
                }
            }
            prefix.changes = changes
            body(prefix)
        }
    }

    private func begins(_ key: ByteView, with prefix: ByteView) -> Bool {
        key.count >= prefix.count && key.slice(0, prefix.count).equals(prefix)
    }

    private func compare(_ a: [UInt8], _ b: [UInt8]) -> Int { a.withView { a in b.withView { a.compare($0) } } }
}
