import Base

/// Sorts entries into the order of a keyed tree: by key, then by member. The keys may be hashes or scores.
///
/// It distributes them over buckets that divide the range of their keys evenly, and then sorts each bucket in the same way. Hashes
/// need one such pass. Each pass uses up at least five bits of the keys, which bounds the recursion.
enum KeySorter {
    struct Item {
        var key: UInt64
        /// The caller's number for the entry.
        var index: Int
    }

    typealias Items = UnsafeMutableBufferPointer<Item>

    /// Up to this many items are sorted by insertion.
    private static let insertionMax: Int = 24
    /// The counters of that many bits fit in the L1 cache.
    private static let bucketBitsMax: Int = 11

    /// `member` gives the member of an item's index.
    static func sort(_ items: inout [Item], member: (Int) -> ByteView) {
        items.withUnsafeMutableBufferPointer { items in
            // Ranges of a sorted set arrive in order, or in reverse.
            if items.count > 1, isBefore(items[items.count - 1], items[0], member) { items.reverse() }
            if items.indices.dropFirst().allSatisfy({ isBefore(items[$0 - 1], items[$0], member) }) { return }
            let spare: Items = .allocate(capacity: items.count)
            defer { spare.deallocate() }
            sort(items, spare: spare, member)
        }
    }

    @inline(__always)
    private static func isBefore(_ a: Item, _ b: Item, _ member: (Int) -> ByteView) -> Bool {
        a.key != b.key ? a.key < b.key : member(a.index).compare(member(b.index)) < 0
    }

    private static func sort(_ items: Items, spare: Items, _ member: (Int) -> ByteView) {
        if items.count <= insertionMax { return sortByInsertion(items, member) }
        var (low, high): (UInt64, UInt64) = (.max, 0)
        for item in items {
            low = min(low, item.key)
            high = max(high, item.key)
        }
        if low == high {
            var tied: Items = items
            return tied.sort { member($0.index).compare(member($1.index)) < 0 }
        }
        let bits: Int = min(bucketBitsMax, Int.bitWidth - items.count.leadingZeroBitCount)
        let shift: UInt64 = UInt64(max(0, UInt64.bitWidth - (high - low).leadingZeroBitCount - bits))
        withUnsafeTemporaryAllocation(of: Int.self, capacity: Int((high - low) >> shift) + 1) { ends in
            ends.initialize(repeating: 0)
            for item in items { ends[Int(truncatingIfNeeded: (item.key &- low) &>> shift)] &+= 1 }
            var (sum, largest): (Int, Int) = (0, 0)
            for bucket in ends.indices {
                let count: Int = ends[bucket]
                ends[bucket] = sum
                sum &+= count
                largest = max(largest, count)
            }
            for item in items {
                let bucket: Int = Int(truncatingIfNeeded: (item.key &- low) &>> shift)
                spare.initializeElement(at: ends[bucket], to: item)
                ends[bucket] &+= 1
            }
            _ = items.update(fromContentsOf: Items(rebasing: spare[..<items.count]))
            if largest <= insertionMax { return sortByInsertion(items, member) }
            var start: Int = 0
            for end in ends {
                if end - start > 1 { sort(Items(rebasing: items[start..<end]), spare: spare, member) }
                start = end
            }
        }
    }

    @inline(__always)
    private static func sortByInsertion(_ items: Items, _ member: (Int) -> ByteView) {
        for index in items.indices.dropFirst() {
            let item: Item = items[index]
            var to: Int = index
            while to > 0, isBefore(item, items[to - 1], member) {
                items[to] = items[to - 1]
                to -= 1
            }
            items[to] = item
        }
    }
}
