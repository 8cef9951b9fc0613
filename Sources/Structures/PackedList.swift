import Base

/// A sequence of elements in one page: the small form of lists, hashes, sets and sorted sets, and one chunk of a long list. Each
/// element has its length before and after it, so the list can be iterated in both directions.
///
/// Entries use Redis's listpack format (encoding byte, data, backward length). So sizes match Redis's, a collection changes its
/// encoding at the same point, and a value can be dumped without re-encoding. Only the framing differs: a gap may precede the
/// entries, so that pushing and popping at the front costs the same as at the end.
///
/// A position is the byte offset of an entry in the page; `end` is the position after the last one. A position is valid until the
/// next change. Changes require an unshared page (`makeUnique`).
///
/// Layout after the page header: 16 head (UInt32), 20 tail (UInt32), 24 on: gap, entries, free space.
@usableFromInline package struct PackedList {
    @usableFromInline package var page: Page

    /// The offset after the header, where the gap or the first entry starts.
    @inlinable static var dataOffset: Int { 24 }
    /// The size of a Redis listpack's header and terminator. It is counted wherever a size decides the encoding.
    @inlinable package static var frameBytes: Int { 7 }
    /// The maximum total size of the entries of one list, equal to Redis's safety limit.
    package static let bytesMax = 1 << 30

    @inlinable @inline(__always) package init(page: Page) { self.page = page }

    /// An empty list with room for `bytes` of entries.
    package init(capacity bytes: Int = 16) {
        page = Page.allocate(.packedList, bytes: PackedList.capacity(for: bytes))
        head = PackedList.dataOffset
        tail = PackedList.dataOffset
    }

    /// Size of the allocation for `bytes` of entries: what the system's allocator would round up to anyway.
    static func capacity(for bytes: Int) -> Int { (dataOffset + bytes + 7) / 16 * 16 + 8 }

    @inlinable @inline(__always) package var head: Int {
        get { Int(page.start.load(fromByteOffset: 16, as: UInt32.self)) }
        nonmutating set { page.start.storeBytes(of: UInt32(newValue), toByteOffset: 16, as: UInt32.self) }
    }

    @inlinable @inline(__always) package var tail: Int {
        get { Int(page.start.load(fromByteOffset: 20, as: UInt32.self)) }
        nonmutating set { page.start.storeBytes(of: UInt32(newValue), toByteOffset: 20, as: UInt32.self) }
    }

    /// Number of elements.
    @inlinable @inline(__always) package var count: Int {
        get { page.count }
        nonmutating set { page.count = newValue }
    }

    /// Bytes of all entries.
    @inlinable @inline(__always) package var byteCount: Int { tail - head }

    /// Position of the first element (`end` when there is none).
    @inlinable @inline(__always) package var first: Int { head }

    /// The position after the last element.
    @inlinable @inline(__always) package var end: Int { tail }

    /// The entries as stored in memory, in the listpack entry format.
    @inlinable package var entries: ByteView { ByteView(start: UnsafeRawPointer(page.start) + head, count: byteCount) }

    // MARK: Reading

    @inline(__always) package func byte(_ offset: Int) -> UInt8 { page.start.load(fromByteOffset: offset, as: UInt8.self) }

    /// The element at `position`.
    @inlinable @inline(__always)
    package func element(at position: Int) -> PackedElement {
        check(position >= head && position < tail, "an element is read at a position that exists")
        return PackedEntry.decode(UnsafeRawPointer(page.start) + position)
    }

    /// The position after the element at `position`.
    @inlinable @inline(__always)
    func position(after position: Int) -> Int {
        check(position >= head && position < tail, "a walk forward starts at an element")
        let body = PackedEntry.bodyBytes(UnsafeRawPointer(page.start) + position)
        return position + body + PackedEntry.backBytes(body)
    }

    /// The position of the element before `position`, which must not be the first.
    @inlinable @inline(__always)
    func position(before position: Int) -> Int {
        check(position > head && position <= tail, "a walk backward stays inside the list")
        let body = PackedEntry.bodyBytesBackward(UnsafeRawPointer(page.start) + position)
        let before = position - body - PackedEntry.backBytes(body)
        check(before >= head, "an entry's length leads to the entry before it")
        return before
    }

    /// The position of the element with this index, `0 ..< count`, walked from the nearer end.
    @usableFromInline func position(ofIndex index: Int) -> Int {
        check(index >= 0 && index <= count, "an index lies inside its list")
        if index <= count / 2 {
            var position = head
            for _ in 0..<index { position = self.position(after: position) }
            return position
        }
        var position = tail
        for _ in index..<count { position = self.position(before: position) }
        return position
    }

    package func element(atIndex index: Int) -> PackedElement { element(at: index == 0 ? head : position(ofIndex: index)) }

    /// Calls `body` with `count` elements from `index` on.
    @inline(__always)
    package func forEach(from index: Int, count: Int, _ body: (PackedElement) -> Void) {
        var position: Int = position(ofIndex: index)
        for left in (0..<count).reversed() {
            body(element(at: position))
            if left > 0 { position = self.position(after: position) }
        }
    }

    /// Whether the page has only ever held ASCII strings of up to 63 bytes and integers from 0 to 127. Then every byte of 128 or
    /// more starts an entry, so an entry can be found by substring search.
    @inline(__always)
    private var isPlain: Bool { page.blobs == 0 }

    /// Whether a list with `isPlain` set keeps that property when `element` is added.
    @inline(__always)
    private static func isPlain(_ element: PackedElement) -> Bool {
        if element.isInteger { return element.integer >= 0 && element.integer <= 127 }
        return element.bytes.count <= 63 && element.bytes.isASCII
    }

    @inline(__always)
    private func noteKind(of element: PackedElement) { if isPlain && !PackedList.isPlain(element) { page.blobs = 1 } }

    /// The position of the first element from `start` that equals `element`, skipping `skipping` elements after each comparison;
    /// nil if there is none. `element` must encode integers the same way as the list's elements.
    @usableFromInline package func find(_ element: PackedElement, from start: Int, skipping: Int = 0) -> Int? {
        if skipping == 0 && isPlain && !element.isInteger && element.bytes.count > 0 {
            return findPlain(element.bytes, from: start)
        }
        var position = start
        var wait = 0
        while position < tail {
            if wait == 0 {
                if PackedEntry.equals(UnsafeRawPointer(page.start) + position, element) { return position }
                wait = skipping
            } else {
                wait -= 1
            }
            position = self.position(after: position)
        }
        return nil
    }

    /// Calls `body` with the index of each element that equals `element`, until it returns false. Returns false in that case.
    @inline(__always)
    func forEachIndex(of element: PackedElement, _ body: (Int) -> Bool) -> Bool {
        var (position, index): (Int, Int) = (head, 0)
        while let found = find(element, from: position) {
            // Count the elements from the nearer side.
            if tail - found < found - position {
                (position, index) = (tail, count)
                while position > found { (position, index) = (self.position(before: position), index - 1) }
            }
            while position < found { (position, index) = (self.position(after: position), index + 1) }
            if !body(index) { return false }
            position = self.position(after: position)
            index += 1
        }
        return true
    }

    /// `find` for a non-empty string in a plain list.
    private func findPlain(_ bytes: ByteView, from start: Int) -> Int? {
        if bytes.count > 63 || start == tail { return nil }
        check(start >= head && start < tail, "a search begins at an element")
        let entries = ByteView(start: UnsafeRawPointer(page.start) + start, count: tail - start)
        return entries.firstIndex(of: 0x80 | UInt8(bytes.count), followedBy: bytes).map { start + $0 }
    }

    // MARK: Changing

    /// Like `makeUnique`; returns the new position of the element at `position`.
    @inline(__always)
    mutating func makeUnique(keeping position: Int) -> Int {
        let offset = position - head
        makeUnique()
        return head + offset
    }

    /// Copies the page if it is shared, for example with an open view.
    @inline(__always)
    mutating func makeUnique() {
        if page.isUnique { return }
        let old = page
        self = copied()
        old.release()
    }

    /// An unshared copy.
    func copied() -> PackedList {
        let copy = PackedList(capacity: byteCount)
        (copy.page.start + copy.head).copyMemory(from: page.start + head, byteCount: byteCount)
        copy.tail = copy.head + byteCount
        copy.count = count
        copy.page.blobs = page.blobs
        return copy
    }

    /// Appends an element.
    @inlinable @inline(__always)
    package mutating func append(_ element: PackedElement) { insert(element, at: tail) }

    /// Adds an element at either end, moving nothing if there is room. `body` is its size without the backward length. The page
    /// must not be shared.
    @inline(__always)
    mutating func push(_ element: PackedElement, bodyBytes body: Int, atHead: Bool) {
        check(page.isUnique, "a list is changed by its only owner")
        let bytes = body + PackedEntry.backBytes(body)
        let position: Int
        if atHead {
            position = head - bytes
            if position < PackedList.dataOffset { return pushGrowing(element, at: head) }
            head = position
        } else {
            position = tail
            if position + bytes > page.capacity { return pushGrowing(element, at: position) }
            tail = position + bytes
        }
        PackedEntry.encode(element, bodyBytes: body, to: page.start + position)
        noteKind(of: element)
        count += 1
    }

    @inline(never)
    private mutating func pushGrowing(_ element: PackedElement, at position: Int) { insert(element, at: position) }

    /// Inserts an element in front of the one at `position` (or at the end) and returns its position.
    @usableFromInline @discardableResult
    mutating func insert(_ element: PackedElement, at position: Int) -> Int {
        let body = PackedEntry.bodyBytes(element)
        let gap = splice(at: position, removing: 0, inserting: body + PackedEntry.backBytes(body))
        PackedEntry.encode(element, bodyBytes: body, to: page.start + gap)
        noteKind(of: element)
        count += 1
        return gap
    }

    /// Replaces the element at `position`; returns its position.
    @discardableResult
    mutating func replace(at position: Int, with element: PackedElement) -> Int {
        let body = PackedEntry.bodyBytes(element)
        let old = self.position(after: position) - position
        let gap = splice(at: position, removing: old, inserting: body + PackedEntry.backBytes(body))
        PackedEntry.encode(element, bodyBytes: body, to: page.start + gap)
        noteKind(of: element)
        return gap
    }

    /// Removes `elements` elements from `position` on; returns the position of what follows them.
    @discardableResult
    mutating func remove(at position: Int, count elements: Int = 1) -> Int {
        check(elements >= 0 && elements <= count, "only elements that exist are removed")
        var last = position
        for _ in 0..<elements { last = self.position(after: last) }
        count -= elements
        let gap = splice(at: position, removing: last - position, inserting: 0)
        return trimmed(keeping: gap)
    }

    /// Removes `elements` elements from index `index` on.
    mutating func remove(fromIndex index: Int, count elements: Int) {
        if elements == 0 { return }
        if index + elements == count {
            // Removing up to the end needs no walk over the removed elements.
            let position = self.position(ofIndex: index)
            count -= elements
            _ = trimmed(keeping: splice(at: position, removing: tail - position, inserting: 0))
        } else {
            remove(at: position(ofIndex: index), count: elements)
        }
    }

    /// Splits the list at `index`. This list keeps the elements before `index`, and the returned list has the rest.
    mutating func split(atIndex index: Int) -> PackedList {
        let position = self.position(ofIndex: index)
        let rest = tail - position
        let other = PackedList(capacity: rest)
        (other.page.start + other.head).copyMemory(from: page.start + position, byteCount: rest)
        other.tail = other.head + rest
        other.count = count - index
        other.page.blobs = page.blobs
        count = index
        _ = trimmed(keeping: splice(at: position, removing: rest, inserting: 0))
        return other
    }

    /// Appends all elements of `other`.
    mutating func append(contentsOf other: PackedList) {
        let gap = splice(at: tail, removing: 0, inserting: other.byteCount)
        (page.start + gap).copyMemory(from: other.page.start + other.head, byteCount: other.byteCount)
        count += other.count
        page.blobs |= other.page.blobs
    }

    /// Shrinks the page if three quarters of it are empty. Returns the new value of `position`.
    private mutating func trimmed(keeping position: Int) -> Int {
        if page.capacity <= 128 || byteCount * 4 > page.capacity { return position }
        return position - head + move(capacity: byteCount + byteCount / 4, gapInFront: 0)
    }

    /// Replaces `removing` bytes at `position` with `inserting` uninitialized bytes and returns their position. Moves the shorter
    /// side.
    private mutating func splice(at position: Int, removing: Int, inserting: Int) -> Int {
        check(position >= head && position + removing <= tail, "a change lies inside the list")
        check(page.isUnique, "a list is changed by its only owner")
        let delta = inserting - removing
        let before = position - head
        let after = tail - position - removing
        let start = page.start
        if delta == 0 { return position }
        if delta < 0 {
            if before < after {
                (start + head - delta).copyMemory(from: start + head, byteCount: before)
                head -= delta
                return position - delta
            }
            (start + position + inserting).copyMemory(from: start + position + removing, byteCount: after)
            tail += delta
            return position
        }
        let frontSpace = head - PackedList.dataOffset
        let backSpace = page.capacity - tail
        if frontSpace >= delta && (before < after || backSpace < delta) {
            (start + head - delta).copyMemory(from: start + head, byteCount: before)
            head -= delta
            return position - delta
        }
        if backSpace >= delta {
            (start + position + inserting).copyMemory(from: start + position + removing, byteCount: after)
            tail += delta
            return position
        }
        return grow(by: delta, at: position, before: before, after: after, removing: removing)
    }

    /// The slow path of `splice`, when neither end has free space: moves the entries to a new page or within this one.
    private mutating func grow(by delta: Int, at position: Int, before: Int, after: Int, removing: Int) -> Int {
        let used = byteCount + delta
        check(used <= PackedList.bytesMax + (1 << 29) + 64, "a packed list stays under its limit")
        let atFront = before == 0 && after > 0
        // Small lists get no slack, to save memory. Longer ones grow by a quarter, up to the default chunk size.
        var slack = used < 256 ? 0 : used / 4
        if used <= 8192 { slack = min(slack, 8192 - used) }
        var target = page
        let spare = page.capacity - PackedList.dataOffset - used
        if spare < 0 || spare < used / 16 {
            target = Page.allocate(.packedList, bytes: PackedList.capacity(for: used + slack))
            target.count = count
            target.blobs = page.blobs
        }
        let capacity = target.capacity - PackedList.dataOffset - used
        let newHead = PackedList.dataOffset + (atFront ? capacity : 0)
        let source = page.start
        let gap = newHead + before
        // Within one page, order the two moves so that neither overwrites data that has not moved yet.
        let tailTarget = target.start + gap + removing + delta
        if newHead > head {
            tailTarget.copyMemory(from: source + position + removing, byteCount: after)
            (target.start + newHead).copyMemory(from: source + head, byteCount: before)
        } else {
            (target.start + newHead).copyMemory(from: source + head, byteCount: before)
            tailTarget.copyMemory(from: source + position + removing, byteCount: after)
        }
        if !target.isSame(page) { page.deallocateMoved() }
        page = target
        head = newHead
        tail = newHead + used
        return gap
    }

    /// Moves the entries to a page of another size; returns the new head.
    private mutating func move(capacity: Int, gapInFront: Int) -> Int {
        let target = PackedList(capacity: capacity)
        (target.page.start + target.head).copyMemory(from: page.start + head, byteCount: byteCount)
        target.tail = target.head + byteCount
        target.count = count
        target.page.blobs = page.blobs
        page.deallocateMoved()
        page = target.page
        return head
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        check(page.kind == .packedList, "a packed list lives in a page of its kind")
        check(head >= PackedList.dataOffset && head <= tail && tail <= page.capacity, "entries lie inside the page")
        var forward: [Int] = []
        var position = head
        while position < tail {
            forward.append(position)
            check(!isPlain || PackedList.isPlain(element(at: position)), "a plain list has plain elements")
            position = self.position(after: position)
        }
        check(position == tail, "the last entry ends where the list ends")
        check(forward.count == count, "the count is the number of entries")
        for expected in forward.reversed() {
            position = self.position(before: position)
            check(position == expected, "backward and forward iteration visit the same entries")
        }
    }
}

extension PackedList {
    /// A list of `count` entries that are already canonically encoded. `isPlain` is as in `PackedList.isPlain`.
    package init(entries: ByteView, count: Int, isPlain: Bool) {
        self.init(capacity: entries.count)
        (page.start + head).copyMemory(from: entries.start, byteCount: entries.count)
        tail = head + entries.count
        self.count = count
        if !isPlain { page.blobs = 1 }
    }
}
