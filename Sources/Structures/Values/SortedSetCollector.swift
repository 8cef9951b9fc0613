import Base

/// Collects the members of a new sorted set in any order, sorts them once, and bulk-loads the set.
///
/// The result has the content and the encoding that a `SortedSetValue.put` of each member gives. Use only one of `add`, `merge`
/// and `insert` on a collector. The first two don't copy a member's bytes, so its source must not change meanwhile.
package struct SortedSetCollector {
    private struct Entry {
        var member: ByteView
        var hash: UInt64
        var score: Double
    }

    /// A batch also ends when it has copied this much.
    private static let copiedBytesMax: Int = 32 << 20

    private let seed: UInt64
    private let hasher: SeededHash
    private let limits: CollectionLimits
    private let batchMax: Int
    private var entries: [Entry] = []
    /// For `merge` and `insert`: a hash table with linear probing, at most half full. A slot is an entry's index plus one, or 0.
    private var slots: [UInt32] = []
    /// Whether the members came from `merge`.
    private var isUnion: Bool = false
    /// The members that had to be copied. A buffer never grows, so they stay in place.
    private var copies: [ByteBuffer] = []
    private var copiedBytes: Int = 0
    /// The set, once a full batch was loaded into it. Later members are put there directly.
    private var loaded: SortedSetValue?

    /// - Parameters:
    ///   - sizeHint: the expected number of members.
    ///   - batchMax: the most members that `add` and `insert` collect, which bounds their temporary memory.
    package init(sizeHint: Int, seed: UInt64, limits: CollectionLimits, batchMax: Int = 1 << 20) {
        self.seed = seed
        hasher = SeededHash(seed: seed)
        self.limits = limits
        self.batchMax = batchMax
        entries.reserveCapacity(min(sizeHint, batchMax))
    }

    package var count: Int { loaded?.count ?? entries.count }

    // MARK: Collecting

    /// Adds a member that differs from all earlier ones.
    package mutating func add(_ member: PackedElement, score: Double) {
        if let loaded { return member.withBytes { loaded.put($0, score: score, old: nil, seed: seed, limits: limits) } }
        let bytes: ByteView = member.isInteger ? member.withBytes { copy($0) } : member.bytes
        entries.append(Entry(member: bytes, hash: hasher.inlinedHash(bytes), score: score))
        loadIfFull()
    }

    /// Adds a member. If it exists, its score becomes `combine` of the old and the new one.
    package mutating func merge(_ member: PackedElement, score: Double, combine: (Double, Double) -> Double) {
        isUnion = true
        member.withBytes { bytes in
            let hash: UInt64 = hasher.inlinedHash(bytes)
            if let index = findOrReserve(bytes, hash: hash) {
                entries[index].score = combine(entries[index].score, score)
            } else {
                entries.append(Entry(member: member.isInteger ? copy(bytes) : bytes, hash: hash, score: score))
            }
        }
    }

    /// Adds a copy of a member; false if it exists.
    package mutating func insert(_ member: ByteView, score: Double) -> Bool {
        if let loaded {
            if loaded.score(of: member, seed: seed) != nil { return false }
            loaded.put(member, score: score, old: nil, seed: seed, limits: limits)
            return true
        }
        let hash: UInt64 = hasher.inlinedHash(member)
        if findOrReserve(member, hash: hash) != nil { return false }
        entries.append(Entry(member: copy(member), hash: hash, score: score))
        loadIfFull()
        return true
    }

    /// The index of a member's entry. If there is none, the caller must append it.
    @inline(__always)
    private mutating func findOrReserve(_ member: ByteView, hash: UInt64) -> Int? {
        if 2 * entries.count >= slots.count { growSlots() }
        var slot: Int = Int(truncatingIfNeeded: hash) & (slots.count - 1)
        while slots[slot] != 0 {
            let index: Int = Int(slots[slot]) - 1
            if entries[index].hash == hash && entries[index].member.equals(member) { return index }
            slot = (slot + 1) & (slots.count - 1)
        }
        slots[slot] = UInt32(entries.count + 1)
        return nil
    }

    @inline(never)
    private mutating func growSlots() {
        let mask: Int = Int(UInt.max >> (2 * max(entries.capacity, entries.count + 8)).leadingZeroBitCount)
        slots = [UInt32](repeating: 0, count: mask + 1)
        for index in entries.indices {
            var slot: Int = Int(truncatingIfNeeded: entries[index].hash) & mask
            while slots[slot] != 0 { slot = (slot + 1) & mask }
            slots[slot] = UInt32(index + 1)
        }
    }

    private mutating func copy(_ member: ByteView) -> ByteView {
        if copies.last.map({ $0.capacity - $0.count < member.count }) ?? true {
            copies.append(ByteBuffer(capacity: max(member.count, 512 << min(copies.count, 7))))
        }
        let buffer: ByteBuffer = copies[copies.count - 1]
        buffer.append(member)
        copiedBytes += member.count
        return buffer.view.dropFirst(buffer.count - member.count)
    }

    @inline(__always)
    private mutating func loadIfFull() {
        if entries.count < batchMax && copiedBytes < SortedSetCollector.copiedBytesMax { return }
        loaded = finish()
        entries = []
        slots = []
        copies = []
    }

    // MARK: Results

    /// Calls `body` with the members in ascending order, without building a set.
    package func forEach(_ body: (PackedElement, Double) -> Void) {
        if let loaded {
            return loaded.forEach { member, score in
                body(member, score)
                return true
            }
        }
        withExtendedLifetime(copies) {
            for item in sortedByScore() { body(PackedElement(raw: entries[item.index].member), OrderedTable.score(item.key)) }
        }
    }

    /// The sorted set, which may be empty. The collector must not be used afterwards.
    package func finish() -> SortedSetValue {
        if let loaded { return loaded }
        let longest: Int = entries.reduce(0) { max($0, $1.member.count) }
        return withExtendedLifetime(copies) {
            entries.count > limits.sortedSetEntries || longest > limits.sortedSetValueBytes ? table(longest: longest) : packed()
        }
    }

    @inline(__always)
    private func sorted(by key: (Entry) -> UInt64) -> [KeySorter.Item] {
        entries.withUnsafeBufferPointer { entries in
            var items: [KeySorter.Item] = entries.indices.map { KeySorter.Item(key: key(entries[$0]), index: $0) }
            KeySorter.sort(&items) { [entries] in entries[$0].member }
            return items
        }
    }

    private func sortedByScore() -> [KeySorter.Item] {
        sorted { entry in
            check(!entry.score.isNaN, "a score is a number")
            return OrderedTable.key(entry.score)
        }
    }

    private func sortedByHash() -> [KeySorter.Item] { sorted { $0.hash } }

    private func packed() -> SortedSetValue {
        var bytes: Int = 0
        for entry in entries {
            bytes += PackedEntry.totalBytes(PackedElement(entry.member))
            bytes += SortedSetValue.withElement(of: entry.score) { PackedEntry.totalBytes($0) }
        }
        if bytes > PackedList.bytesMax { return oversized() }
        var list: PackedList = PackedList(capacity: bytes)
        for item in sortedByScore() {
            list.append(PackedElement(entries[item.index].member))
            SortedSetValue.withElement(of: entries[item.index].score) { list.append($0) }
        }
        return SortedSetValue(page: list.page)
    }

    /// Just above the size limit of a packed list, the member that is put last decides the encoding. So the order is part of the
    /// replicated behaviour: by hash for a union, otherwise as the members came.
    private func oversized() -> SortedSetValue {
        let set: SortedSetValue = SortedSetValue()
        for index in isUnion ? sortedByHash().map(\.index) : Array(entries.indices) {
            set.put(entries[index].member, score: entries[index].score, old: nil, seed: seed, limits: limits)
        }
        return set
    }

    private func table(longest: Int) -> SortedSetValue {
        let inlineMax: Int = OrderedTable.inlineMax
        // Both trees share the blob of a long member.
        let blobs: [Page?] = longest > inlineMax ? entries.map { $0.member.count > inlineMax ? Page.blob($0.member) : nil } : []
        defer { for blob in blobs { blob?.release() } }
        func element(_ index: Int) -> KeyedElement {
            KeyedElement(entries[index].member, blob: blobs.isEmpty ? nil : blobs[index])
        }

        var order: KeyedTreeBuilder = KeyedTreeBuilder(hasValues: false, inlineMax: inlineMax)
        for item in sortedByScore() { order.append(item.key, element(item.index)) }
        var index: KeyedTreeBuilder = KeyedTreeBuilder(hasValues: true, inlineMax: inlineMax)
        var bytes: Int = 0
        for item in sortedByHash() {
            let entry: Entry = entries[item.index]
            withUnsafeBytes(of: OrderedTable.key(entry.score).littleEndian) {
                index.append(item.key, element(item.index), value: ByteView($0))
            }
            bytes += SortedSetValue.entryBytes(entry.member.count)
        }
        return SortedSetValue(table: OrderedTable(order: order.finish(), index: index.finish(), seed: seed), bytes: bytes)
    }
}
