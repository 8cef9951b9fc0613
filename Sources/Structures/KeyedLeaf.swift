import Base

/// A byte string to insert into a keyed leaf. `blob` is an existing page with these bytes that should be shared.
@usableFromInline package struct KeyedElement {
    @usableFromInline package let bytes: ByteView
    @usableFromInline package let blob: Page?

    @inlinable @inline(__always) package init(_ bytes: ByteView, blob: Page? = nil) {
        self.bytes = bytes
        self.blob = blob
    }
}

/// A leaf of a keyed tree. Each entry has a 64-bit key, a member and, in maps, a value. Entries are sorted by (key, member
/// bytes).
///
/// It is a slotted page: sorted slots (key and entry position) are at the front, and entries grow down from the end in insertion
/// order. Removed entries leave waste, which is compacted when the page is rebuilt. An element longer than the tree's limit is a
/// pointer to a blob.
///
/// Layout after the page header (level = 1 in maps): 16 bytes of entries, waste included (UInt32), 20 waste (UInt32), 24 slots of
/// 10 bytes: key (UInt64), distance of the entry from the end of the page (UInt16). An element is a length byte and that many
/// bytes, or 255 and a pointer.
@usableFromInline package struct KeyedLeaf {
    @usableFromInline package var page: Page

    @inlinable static var slotsOffset: Int { 24 }
    @inlinable static var slotBytes: Int { 10 }
    /// The longest element that can be stored inline.
    @inlinable package static var inlineBytesMax: Int { 254 }
    /// A leaf is split before it exceeds this size.
    @inlinable static var bytesMax: Int { 2048 }
    /// A smaller leaf tries to merge with a neighbour.
    static let bytesMin = 512

    @inlinable @inline(__always) package init(page: Page) { self.page = page }

    /// An empty leaf.
    @usableFromInline package init(hasValues: Bool, capacity: Int = 64) {
        let bytes = min(KeyedLeaf.slotsOffset + capacity + capacity / 8, 65520)
        page = Page.allocate(.keyedLeaf, level: hasValues ? 1 : 0, bytes: (bytes + 7) / 16 * 16 + 8)
        heapBytes = 0
        waste = 0
    }

    @inlinable @inline(__always) var hasValues: Bool { page.level == 1 }
    @inlinable @inline(__always) var count: Int { page.count }

    @inlinable @inline(__always) var heapBytes: Int {
        get { Int(page.start.load(fromByteOffset: 16, as: UInt32.self)) }
        nonmutating set { page.start.storeBytes(of: UInt32(newValue), toByteOffset: 16, as: UInt32.self) }
    }

    @inline(__always) private var waste: Int {
        get { Int(page.start.load(fromByteOffset: 20, as: UInt32.self)) }
        nonmutating set { page.start.storeBytes(of: UInt32(newValue), toByteOffset: 20, as: UInt32.self) }
    }

    /// The size of the entries and slots, without waste and free space.
    @inline(__always) var liveBytes: Int { heapBytes - waste + count * KeyedLeaf.slotBytes }

    @inlinable @inline(__always)
    func slot(_ index: Int) -> UnsafeMutableRawPointer {
        check(index >= 0 && index < count, "a slot index is within bounds")
        return page.start + (KeyedLeaf.slotsOffset + index * KeyedLeaf.slotBytes)
    }

    // MARK: Reading

    @inlinable @inline(__always) package func key(_ index: Int) -> UInt64 { slot(index).loadUnaligned(as: UInt64.self) }

    @inlinable @inline(__always)
    func entry(_ index: Int) -> UnsafeMutableRawPointer {
        let distance = Int(slot(index).loadUnaligned(fromByteOffset: 8, as: UInt16.self))
        check(distance > 0 && distance <= heapBytes, "an entry's offset is within the leaf's entry area")
        return page.start + (page.capacity - distance)
    }

    @inlinable @inline(__always)
    static func read(_ pointer: UnsafeMutableRawPointer) -> ByteView {
        let count = Int(pointer.load(as: UInt8.self))
        if count == 255 { return blob(pointer).blobBytes }
        return ByteView(start: UnsafeRawPointer(pointer) + 1, count: count)
    }

    @inlinable @inline(__always)
    static func blob(_ pointer: UnsafeMutableRawPointer) -> Page {
        Page(start: pointer.loadUnaligned(fromByteOffset: 1, as: UnsafeMutableRawPointer.self))
    }

    /// The size that the element at `pointer` takes in the leaf.
    @inlinable @inline(__always)
    static func elementBytes(_ pointer: UnsafeMutableRawPointer) -> Int {
        let count = Int(pointer.load(as: UInt8.self))
        return count == 255 ? 9 : 1 + count
    }

    @inline(__always)
    private func entryBytes(_ pointer: UnsafeMutableRawPointer) -> Int {
        let member = KeyedLeaf.elementBytes(pointer)
        return hasValues ? member + KeyedLeaf.elementBytes(pointer + member) : member
    }

    /// The size of entry `index`, including its slot.
    @inline(__always) func entryBytes(_ index: Int) -> Int { entryBytes(entry(index)) + KeyedLeaf.slotBytes }

    /// The member of entry `index`; valid until the next change.
    @inlinable @inline(__always) package func member(_ index: Int) -> ByteView { KeyedLeaf.read(entry(index)) }

    /// The blob that holds the member of entry `index`; nil if the member is stored inline.
    func memberBlob(_ index: Int) -> Page? {
        let pointer = entry(index)
        return pointer.load(as: UInt8.self) == 255 ? KeyedLeaf.blob(pointer) : nil
    }

    /// The value of entry `index`; valid until the next change. Empty if the tree has no values.
    @inlinable @inline(__always)
    package func value(_ index: Int) -> ByteView {
        if !hasValues { return .empty }
        let pointer = entry(index)
        return KeyedLeaf.read(pointer + KeyedLeaf.elementBytes(pointer))
    }

    /// Calls `body` with every blob that the leaf refers to.
    package func forEachBlob(_ body: (Page) -> Void) { forEachBlobElement { body(KeyedLeaf.blob($0)) } }

    /// Updates the address of each blob. The caller handles reference counts.
    func replaceBlobs(_ body: (Page) -> Page) {
        forEachBlobElement {
            $0.storeBytes(of: body(KeyedLeaf.blob($0)).start, toByteOffset: 1, as: UnsafeMutableRawPointer.self)
        }
    }

    private func forEachBlobElement(_ body: (UnsafeMutableRawPointer) -> Void) {
        for index in 0..<count {
            let pointer = entry(index)
            if pointer.load(as: UInt8.self) == 255 { body(pointer) }
            if hasValues {
                let value = pointer + KeyedLeaf.elementBytes(pointer)
                if value.load(as: UInt8.self) == 255 { body(value) }
            }
        }
    }

    /// Index of the first entry whose key is not less than `key`.
    @inlinable @inline(__always)
    func lowerBound(_ key: UInt64) -> Int {
        countBelow(key, from: page.start + KeyedLeaf.slotsOffset, count: count, stride: KeyedLeaf.slotBytes)
    }

    /// Index of the first entry that is not less than (`key`, `member`), and whether it is equal.
    @inlinable @inline(__always)
    func lowerBound(_ key: UInt64, _ member: ByteView) -> (index: Int, isEqual: Bool) {
        let start = lowerBound(key)
        if start == count || self.key(start) != key { return (start, false) }
        if start + 1 == count || self.key(start + 1) != key {
            // Usually only one entry has the key.
            let order = self.member(start).compare(member)
            return (order < 0 ? start + 1 : start, order == 0)
        }
        return lowerBoundAmongEqual(key, member, from: start)
    }

    @usableFromInline func lowerBoundAmongEqual(_ key: UInt64, _ member: ByteView, from start: Int) -> (index: Int, isEqual: Bool)
    {
        // Check the first entry first, which is the common case for a queue.
        let order = self.member(start).compare(member)
        if order >= 0 { return (start, order == 0) }
        var low = start + 1
        var high = key == .max ? count : lowerBound(key + 1)
        while low < high {
            let middle = (low + high) / 2
            let order = self.member(middle).compare(member)
            if order == 0 { return (middle, true) }
            if order < 0 { low = middle + 1 } else { high = middle }
        }
        return (low, false)
    }

    // MARK: Changing (the page must have one owner)

    /// Bytes that an element takes in a leaf whose longest inline element is `inlineMax`.
    @inline(__always)
    static func bytes(of element: KeyedElement, inlineMax: Int) -> Int {
        element.bytes.count > inlineMax ? 9 : 1 + element.bytes.count
    }

    /// The memory that an element of `count` bytes uses, including its blob if it needs one.
    @inlinable @inline(__always)
    static func accountedBytes(_ count: Int, inlineMax: Int) -> Int {
        count > inlineMax ? 9 + allocatedBytes(Page.headerBytes + count) : 1 + count
    }

    /// Bytes that an entry adds to a leaf.
    @inline(__always)
    func bytes(of member: KeyedElement, _ value: ByteView, inlineMax: Int) -> Int {
        var bytes = KeyedLeaf.bytes(of: member, inlineMax: inlineMax)
        if hasValues { bytes += KeyedLeaf.bytes(of: KeyedElement(value), inlineMax: inlineMax) }
        return bytes
    }

    /// Inserts an entry at `index`, which must be its position in sort order.
    mutating func insert(at index: Int, key: UInt64, member: KeyedElement, value: ByteView, inlineMax: Int) {
        check(index >= 0 && index <= count, "the insertion index is within bounds")
        let bytes = self.bytes(of: member, value, inlineMax: inlineMax)
        reserve(bytes + KeyedLeaf.slotBytes)
        let after = count - index
        let slot = page.start + (KeyedLeaf.slotsOffset + index * KeyedLeaf.slotBytes)
        (slot + KeyedLeaf.slotBytes).copyMemory(from: slot, byteCount: after * KeyedLeaf.slotBytes)
        page.count += 1
        slot.storeBytes(of: key, as: UInt64.self)
        writeEntry(at: index, member: member, value: value, inlineMax: inlineMax)
    }

    /// Removes entry `index`.
    mutating func remove(at index: Int) {
        drop(index)
        compactIfWasteful()
    }

    /// Removes entry `index` without shrinking the page.
    private func drop(_ index: Int) {
        releaseBlobs(of: entry(index))
        discard(index)
        let slot = self.slot(index)
        let after = count - index - 1
        slot.copyMemory(from: slot + KeyedLeaf.slotBytes, byteCount: after * KeyedLeaf.slotBytes)
        page.count -= 1
    }

    /// Removes the entries in `range`.
    mutating func remove(_ range: Range<Int>) {
        if range.isEmpty { return }
        let kept = KeyedLeaf(hasValues: hasValues, capacity: liveBytes)
        kept.copyEntries(of: self, 0..<range.lowerBound)
        kept.copyEntries(of: self, range.upperBound..<count)
        page.release()
        page = kept.page
    }

    /// Replaces the value of entry `index`.
    mutating func replaceValue(at index: Int, with value: ByteView, inlineMax: Int) {
        check(hasValues, "only maps have values")
        let pointer = entry(index)
        let target = pointer + KeyedLeaf.elementBytes(pointer)
        if value.count <= inlineMax && target.load(as: UInt8.self) == UInt8(truncatingIfNeeded: value.count) {
            (target + 1).copyMemory(from: value.start, byteCount: value.count)
            return
        }
        // The length differs, so rewrite the entry. Copy its member aside first; `value` never points into this page.
        let key = self.key(index)
        let blob = memberBlob(index)
        blob?.retain()
        withUnsafeTemporaryAllocation(byteCount: KeyedLeaf.inlineBytesMax + 1, alignment: 8) { space in
            var member = self.member(index)
            if blob == nil, let base = space.baseAddress {
                base.copyMemory(from: member.start, byteCount: member.count)
                member = ByteView(start: UnsafeRawPointer(base), count: member.count)
            }
            drop(index)
            insert(at: index, key: key, member: KeyedElement(member, blob: blob), value: value, inlineMax: inlineMax)
        }
        blob?.release()
        compactIfWasteful()
    }

    /// Writes an entry below the others and points slot `index` to it.
    private func writeEntry(at index: Int, member: KeyedElement, value: ByteView, inlineMax: Int) {
        let bytes = self.bytes(of: member, value, inlineMax: inlineMax)
        heapBytes += bytes
        check(
            KeyedLeaf.slotsOffset + count * KeyedLeaf.slotBytes + heapBytes <= page.capacity, "slots and entries don't overlap")
        let pointer = page.start + (page.capacity - heapBytes)
        let used = write(member, to: pointer, inlineMax: inlineMax)
        if hasValues { write(KeyedElement(value), to: pointer + used, inlineMax: inlineMax) }
        slot(index).storeBytes(of: UInt16(heapBytes), toByteOffset: 8, as: UInt16.self)
    }

    @discardableResult
    private func write(_ element: KeyedElement, to pointer: UnsafeMutableRawPointer, inlineMax: Int) -> Int {
        let count = element.bytes.count
        if count <= inlineMax {
            pointer.storeBytes(of: UInt8(count), as: UInt8.self)
            (pointer + 1).copyMemory(from: element.bytes.start, byteCount: count)
            return 1 + count
        }
        let blob: Page
        if let shared = element.blob {
            shared.retain()
            blob = shared
        } else {
            blob = Page.blob(element.bytes)
        }
        pointer.storeBytes(of: 255, as: UInt8.self)
        pointer.storeBytes(of: blob.start, toByteOffset: 1, as: UnsafeMutableRawPointer.self)
        page.blobs += 1
        return 9
    }

    private func releaseBlobs(of pointer: UnsafeMutableRawPointer) {
        if page.blobs == 0 { return }
        if pointer.load(as: UInt8.self) == 255 {
            KeyedLeaf.blob(pointer).release()
            page.blobs -= 1
        }
        if !hasValues { return }
        let value = pointer + KeyedLeaf.elementBytes(pointer)
        if value.load(as: UInt8.self) == 255 {
            KeyedLeaf.blob(value).release()
            page.blobs -= 1
        }
    }

    /// Frees the bytes of entry `index`. They are reusable at once if it was written last, and are waste otherwise.
    private func discard(_ index: Int) {
        let pointer = entry(index)
        let bytes = entryBytes(pointer)
        if page.start + (page.capacity - heapBytes) == pointer { heapBytes -= bytes } else { waste += bytes }
    }

    /// Makes room for `bytes` more, moving to a larger page if necessary.
    private mutating func reserve(_ bytes: Int) {
        if KeyedLeaf.slotsOffset + count * KeyedLeaf.slotBytes + heapBytes + bytes <= page.capacity { return }
        replace(with: rebuilt(0..<count, extra: bytes))
    }

    /// Compacts the page if a third of it is waste, or if it is large and half empty.
    private mutating func compactIfWasteful() {
        if waste * 3 < page.capacity && (page.capacity <= 256 || liveBytes * 2 > page.capacity) { return }
        if page.capacity <= 96 { return }
        replace(with: rebuilt(0..<count))
    }

    private mutating func replace(with other: KeyedLeaf) {
        page.release()
        page = other.page
    }

    /// A new leaf with the entries in `range` and `extra` bytes of spare capacity.
    func rebuilt(_ range: Range<Int>, extra: Int = 0) -> KeyedLeaf {
        var live = liveBytes
        if range.count < count {
            live = range.count * KeyedLeaf.slotBytes
            for index in range { live += entryBytes(entry(index)) }
        }
        let copy = KeyedLeaf(hasValues: hasValues, capacity: live + extra)
        copy.copyEntries(of: self, range)
        return copy
    }

    /// Appends entries of another leaf of the same kind, and retains their blobs.
    func copyEntries(of other: KeyedLeaf, _ range: Range<Int>) {
        if range.isEmpty { return }
        let start = count
        (page.start + (KeyedLeaf.slotsOffset + start * KeyedLeaf.slotBytes))
            .copyMemory(
                from: other.page.start + (KeyedLeaf.slotsOffset + range.lowerBound * KeyedLeaf.slotBytes),
                byteCount: range.count * KeyedLeaf.slotBytes)
        page.count = start + range.count
        if start == 0 && other.waste == 0 && range.count == other.count {
            copyHeap(of: other)
            return
        }
        for index in range {
            let source = other.entry(index)
            let bytes = other.entryBytes(source)
            heapBytes += bytes
            let target = page.start + (page.capacity - heapBytes)
            target.copyMemory(from: source, byteCount: bytes)
            retainBlobs(of: target)
            slot(start + index - range.lowerBound).storeBytes(of: UInt16(heapBytes), toByteOffset: 8, as: UInt16.self)
        }
        check(
            KeyedLeaf.slotsOffset + count * KeyedLeaf.slotBytes + heapBytes <= page.capacity, "slots and entries don't overlap")
    }

    /// The fast path for a whole leaf without waste: distances from the end stay the same.
    private func copyHeap(of other: KeyedLeaf) {
        heapBytes = other.heapBytes
        check(
            KeyedLeaf.slotsOffset + count * KeyedLeaf.slotBytes + heapBytes <= page.capacity, "slots and entries don't overlap")
        (page.start + (page.capacity - heapBytes))
            .copyMemory(from: other.page.start + (other.page.capacity - heapBytes), byteCount: heapBytes)
        if other.page.blobs == 0 { return }
        for index in 0..<count { retainBlobs(of: entry(index)) }
    }

    private func retainBlobs(of pointer: UnsafeMutableRawPointer) {
        if pointer.load(as: UInt8.self) == 255 {
            KeyedLeaf.blob(pointer).retain()
            page.blobs += 1
        }
        if !hasValues { return }
        let value = pointer + KeyedLeaf.elementBytes(pointer)
        if value.load(as: UInt8.self) == 255 {
            KeyedLeaf.blob(value).retain()
            page.blobs += 1
        }
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        check(page.kind == .keyedLeaf && page.level <= 1, "a leaf lives in a page of its kind")
        check(
            KeyedLeaf.slotsOffset + count * KeyedLeaf.slotBytes + heapBytes <= page.capacity, "slots and entries don't overlap")
        var bytes = 0
        var blobs = 0
        forEachBlob { _ in blobs += 1 }
        for index in 0..<count {
            bytes += entryBytes(entry(index))
            if index == 0 { continue }
            let ordered =
                key(index - 1) < key(index)
                || key(index - 1) == key(index) && member(index - 1).compare(member(index)) < 0
            check(ordered, "entries ascend without repetition")
        }
        check(bytes + waste == heapBytes, "live and wasted bytes add up to the entry area")
        check(blobs == page.blobs, "every blob is counted")
    }
}
