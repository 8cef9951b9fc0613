/// The first index below `count` for which `isAfter` holds, or `count`. It must hold for all later ones too.
func partitionPoint(_ count: Int, _ isAfter: (Int) -> Bool) -> Int {
    var (low, high): (Int, Int) = (0, count)
    while low < high {
        let middle: Int = (low + high) / 2
        if isAfter(middle) { high = middle } else { low = middle + 1 }
    }
    return low
}

/// An ordered set of pairs of a key and a document's number. It is a list of sorted leaves, so it grows without long pauses.
final class Postings {
    /// The key is in two halves, so that an entry takes 12 bytes.
    private struct Entry: Equatable {
        let high: UInt32
        let low: UInt32
        let document: UInt32

        init(_ key: UInt64, _ document: UInt32) {
            high = UInt32(key >> 32)
            low = UInt32(truncatingIfNeeded: key)
            self.document = document
        }

        var key: UInt64 { UInt64(high) << 32 | UInt64(low) }

        func isBefore(_ other: Entry) -> Bool { key != other.key ? key < other.key : document < other.document }
    }

    private static let leafEntriesMax: Int = 256

    /// None is empty.
    private var leaves: [[Entry]] = []
    /// For each leaf but the first, an entry that is after those of the leaf before, and not after its own.
    private var bounds: [Entry] = []
    private var count: Int = 0
    private var capacity: Int = 0

    var memoryBytes: Int { 12 * capacity + 80 * leaves.count }

    /// Where the entry is, or belongs. There must be a leaf.
    private func place(of entry: Entry) -> (leaf: Int, index: Int) {
        let leaf: Int = partitionPoint(bounds.count) { entry.isBefore(bounds[$0]) }
        let entries: [Entry] = leaves[leaf]
        return (leaf, partitionPoint(entries.count) { !entries[$0].isBefore(entry) })
    }

    func insert(_ key: UInt64, _ document: UInt32) {
        let entry: Entry = Entry(key, document)
        if leaves.isEmpty { leaves = [[]] }
        let (leaf, index): (Int, Int) = place(of: entry)
        if index < leaves[leaf].count && leaves[leaf][index] == entry { return }
        count += 1
        capacity -= leaves[leaf].capacity
        leaves[leaf].insert(entry, at: index)
        if leaves[leaf].count == Postings.leafEntriesMax {
            let upper: [Entry] = Array(leaves[leaf][(Postings.leafEntriesMax / 2)...])
            leaves[leaf] = Array(leaves[leaf][..<(Postings.leafEntriesMax / 2)])
            leaves.insert(upper, at: leaf + 1)
            bounds.insert(upper[0], at: leaf)
            capacity += upper.capacity
        }
        capacity += leaves[leaf].capacity
    }

    func remove(_ key: UInt64, _ document: UInt32) {
        if leaves.isEmpty { return }
        let entry: Entry = Entry(key, document)
        let (leaf, index): (Int, Int) = place(of: entry)
        guard index < leaves[leaf].count, leaves[leaf][index] == entry else { return }
        count -= 1
        capacity -= leaves[leaf].capacity
        leaves[leaf].remove(at: index)
        if leaves[leaf].isEmpty {
            leaves.remove(at: leaf)
            if !bounds.isEmpty { bounds.remove(at: max(0, leaf - 1)) }
            return
        }
        if leaves[leaf].count < leaves[leaf].capacity / 8 { leaves[leaf] = leaves[leaf].map { $0 } }
        capacity += leaves[leaf].capacity
    }

    /// About how many entries have a key in the range.
    func estimate(_ keys: ClosedRange<UInt64>) -> Int {
        if leaves.isEmpty { return 0 }
        let first: (leaf: Int, index: Int) = place(of: Entry(keys.lowerBound, 0))
        let end: (leaf: Int, index: Int) = place(of: Entry(keys.upperBound, .max))
        if first.leaf == end.leaf { return end.index - first.index }
        return leaves[first.leaf].count - first.index + (end.leaf - first.leaf - 1) * count / leaves.count + end.index
    }

    func forEach(in keys: ClosedRange<UInt64>, _ body: (UInt32) throws(SearchError) -> Void) throws(SearchError) {
        if leaves.isEmpty { return }
        let first: (leaf: Int, index: Int) = place(of: Entry(keys.lowerBound, 0))
        for leaf in first.leaf..<leaves.count {
            for entry in leaves[leaf][(leaf == first.leaf ? first.index : 0)...] {
                if entry.key > keys.upperBound { return }
                try body(entry.document)
            }
        }
    }

    /// Frees one leaf of a set that is no longer used. Returns false if there was none.
    func discardLeaf() -> Bool {
        guard let leaf = leaves.popLast() else { return false }
        capacity -= leaf.capacity
        return true
    }
}
