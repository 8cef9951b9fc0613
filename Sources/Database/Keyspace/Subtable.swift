import Base

/// One segment of a keyspace's hash table: the entries whose hashes begin with the same `depth` bits.
///
/// A reference to one raw allocation: a header, then slots of 8 bytes. A slot is 0 or an entry's address (48 bits) plus a tag:
/// the 16 bits of the hash after the subtable's prefix. The tag's top bits select the home slot, and slots are filled by linear
/// probing in order of tag, never past the end. So the slots are sorted, a search for an absent key stops early, a removal closes
/// its gap without looking at entries, and SCAN walks in order of the hash.
///
/// It is raw memory instead of a class, which saves one dependent memory access per lookup. All slot writes are in this file.
struct Subtable {
    /// 512 home slots, plus overflow slots at the end.
    static let slots = 576
    /// More entries than this split the subtable.
    static let entriesMax = 410
    /// Two siblings with at most this many entries together are merged.
    static let mergedEntriesMax = 160
    /// How many slots a search compares without a branch.
    static var nearSlots: Int { 4 }
    /// A search that is this far from its home slot continues as a binary search.
    private static let linearProbesMax: Int = 16
    static let headerBytes = 16
    static let byteCount = headerBytes + slots * 8

    let pointer: UnsafeMutableRawPointer

    /// An empty subtable.
    static func allocate(depth: Int) -> Subtable {
        let subtable = Subtable(pointer: .allocate(byteCount: byteCount, alignment: 16))
        subtable.pointer.initializeMemory(as: UInt8.self, repeating: 0, count: byteCount)
        subtable.depth = depth
        return subtable
    }

    /// The number of entries.
    var count: Int {
        get { Int(pointer.load(as: UInt32.self)) }
        nonmutating set { pointer.storeBytes(of: UInt32(newValue), as: UInt32.self) }
    }

    /// The number of leading hash bits that all entries share.
    var depth: Int {
        get { Int(pointer.load(fromByteOffset: 4, as: UInt32.self)) }
        nonmutating set { pointer.storeBytes(of: UInt32(newValue), toByteOffset: 4, as: UInt32.self) }
    }

    @inline(__always)
    private var base: UnsafeMutablePointer<UInt64> {
        (pointer + Subtable.headerBytes).assumingMemoryBound(to: UInt64.self)
    }

    /// The tag of a hash in a subtable of this depth.
    @inline(__always)
    static func tag(_ hash: UInt64, depth: Int) -> UInt64 { (hash &<< depth) >> 48 }

    /// The slot where a tag's search begins.
    @inline(__always)
    static func home(_ tag: UInt64) -> Int { Int(tag >> 7) }

    /// The entry in slot `index`, or nil.
    @inline(__always)
    func entry(at index: Int) -> StoredKey? {
        check(index >= 0 && index < Subtable.slots, "a slot's index lies inside its subtable")
        guard let pointer = UnsafeMutableRawPointer(bitPattern: UInt(base[index] & 0xFFFF_FFFF_FFFF)) else { return nil }
        return StoredKey(pointer: pointer)
    }

    /// Calls `body` with every entry in slot order. Empty slots are skipped four at a time.
    @inline(__always)
    func forEachEntry(_ body: (StoredKey) -> Void) {
        var (first, left) = (0, count)
        while left > 0 {
            check(first + 4 <= Subtable.slots, "a subtable's count matches its entries")
            if base[first] | base[first + 1] | base[first + 2] | base[first + 3] != 0 {
                for index in first..<first + 4 {
                    guard let entry = entry(at: index) else { continue }
                    left -= 1
                    body(entry)
                }
            }
            first += 4
        }
    }

    /// The tag in slot `index`, which must be filled.
    @inline(__always)
    func tag(at index: Int) -> UInt64 {
        check(index >= 0 && index < Subtable.slots && base[index] != 0, "only a filled slot has a tag")
        return base[index] >> 48
    }

    /// The address of a tag's home slot. Overflow slots always follow it (see `slots`).
    @inline(__always)
    func slotAddress(of tag: UInt64) -> UnsafeRawPointer { UnsafeRawPointer(base + Subtable.home(tag)) }

    /// The address of the first entry with this tag, or nil. It doesn't read the entry.
    @inline(__always)
    func firstEntryAddress(with tag: UInt64) -> UnsafeRawPointer? {
        let index: Int = firstSlot(notBelow: tag)
        guard index < Subtable.slots, base[index] >> 48 == tag else { return nil }
        return UnsafeRawPointer(bitPattern: UInt(base[index] & 0xFFFF_FFFF_FFFF))
    }

    /// The slot that holds `key`, or -1.
    @inline(__always)
    func find(_ key: ByteView, tag: UInt64) -> Int {
        var index: Int = firstSlot(notBelow: tag)
        while index < Subtable.slots, base[index] >> 48 == tag,
            let pointer = UnsafeMutableRawPointer(bitPattern: UInt(base[index] & 0xFFFF_FFFF_FFFF))
        {
            if StoredKey(pointer: pointer).key.equals(key) { return index }
            index &+= 1
        }
        return -1
    }

    /// Whether a slot is filled and has a smaller tag. The subtraction turns an empty slot into the largest value.
    @inline(__always)
    private func isBelow(_ tag: UInt64, at index: Int) -> Bool { base[index] &- 1 < tag << 48 }

    /// The first slot, from the tag's home on, that is empty or has no smaller tag; `slots` if there is none.
    ///
    /// The smaller tags have no gap between them, so counting them finds their end. The distance is random, and the CPU would
    /// mispredict a loop over it.
    @inline(__always)
    private func firstSlot(notBelow tag: UInt64) -> Int {
        let home: Int = Subtable.home(tag)
        var distance: Int = 0
        for offset in 0..<Subtable.nearSlots { distance &+= isBelow(tag, at: home &+ offset) ? 1 : 0 }
        return distance < Subtable.nearSlots ? home &+ distance : skipTags(below: tag)
    }

    /// `firstSlot` beyond the near slots. Keys that arrive in hash order, as in a move, fill hundreds of slots in a row.
    @inline(never)
    private func skipTags(below tag: UInt64) -> Int {
        let home: Int = Subtable.home(tag)
        for index in home + Subtable.nearSlots..<home + Subtable.linearProbesMax where !isBelow(tag, at: index) { return index }
        var (low, high): (Int, Int) = (home + Subtable.linearProbesMax, Subtable.slots)
        while low < high {
            let middle: Int = (low + high) / 2
            if isBelow(tag, at: middle) { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Adds a new entry after those with the same tag. Returns false if probing reaches the end; the subtable must then be split.
    func insert(_ entry: StoredKey, tag: UInt64) -> Bool {
        let address = UInt64(UInt(bitPattern: entry.pointer))
        check(address >> 48 == 0 && tag < 1 << 16, "an address has 48 bits, a tag 16")
        var index: Int = firstSlot(notBelow: tag)
        while index < Subtable.slots, base[index] != 0, base[index] >> 48 == tag { index += 1 }
        var free = index
        while free < Subtable.slots, base[free] != 0 { free += 1 }
        if free >= Subtable.slots { return false }
        while free > index {
            base[free] = base[free - 1]
            free -= 1
        }
        base[index] = tag << 48 | address
        count += 1
        return true
    }

    /// Replaces the entry in slot `index` with another allocation for the same key.
    @inline(__always)
    func replace(at index: Int, with entry: StoredKey) {
        check(index >= 0 && index < Subtable.slots && base[index] != 0, "only a filled slot is replaced")
        base[index] = base[index] & 0xFFFF_0000_0000_0000 | UInt64(UInt(bitPattern: entry.pointer))
    }

    /// Empties slot `index` and closes the gap.
    func remove(at index: Int) {
        check(index >= 0 && index < Subtable.slots && base[index] != 0, "only a filled slot is emptied")
        check(count > 0, "a subtable's count is positive before a removal")
        var hole = index
        var next = index + 1
        while next < Subtable.slots, base[next] != 0, Subtable.home(base[next] >> 48) < next {
            base[hole] = base[next]
            hole = next
            next += 1
        }
        base[hole] = 0
        count -= 1
    }
}
