import Base

/// A list. Small: one packed list ("listpack"). Large: packed chunks in a counted tree ("quicklist").
@usableFromInline package final class ListValue: ValueObject, CollectionValue {
    /// One end of a list.
    @usableFromInline package enum End { case head, tail }

    /// The total size of the entries of a chunked list.
    private var chunkedBytes = 0

    /// An empty list, which the caller must fill immediately.
    package init() { super.init(.list, page: PackedList(capacity: 0).page) }

    private init(copying other: ListValue) {
        other.page.retain()
        chunkedBytes = other.chunkedBytes
        super.init(.list, page: other.page)
    }

    /// Takes ownership of a page.
    package init(page: Page) { super.init(.list, page: page) }

    /// Takes ownership of a chunked list's root. `bytes` is the size of all entries.
    package init(chunked root: Page, bytes: Int) {
        chunkedBytes = bytes
        super.init(.list, page: root)
    }

    package var isBarePage: Bool { isPacked }
    package var staysEmpty: Bool { false }
    package var elementsToFree: Int { count }
    package static var type: ValueType { .list }

    @inlinable @inline(__always) package var isPacked: Bool { page.kind == .packedList }

    @usableFromInline package var count: Int { CountedTree.total(page) }

    package var memoryBytes: Int {
        isPacked ? allocatedBytes(page.capacity) : ValueObject.objectBytes + chunkedBytes + chunkedBytes / 32
    }

    package var encodingName: StaticString { isPacked ? "listpack" : "quicklist" }

    package func copy() -> CollectionValue { ListValue(copying: self) }

    package func discard(budget: inout Int) -> Bool {
        var root = page
        defer { page = root }
        return CountedTree.discard(&root, budget: &budget)
    }

    package func sharesContent(with other: ValueObject) -> Bool {
        guard let other = other as? ListValue else { return false }
        return page.isSame(other.page)
    }

    package func movePages(by mover: any BlockMover, ranks: Range<Int>) {
        page = page.moved(by: mover, ranks: ranks)
    }

    package func digest(seed: UInt64) -> Digest {
        var total = Digest()
        forEach { element in
            total.append(element.withBytes { Digest($0, seed: seed) })
            return true
        }
        return total
    }

    // MARK: Reading

    @inlinable @inline(__always)
    package func locate(_ index: Int) -> (chunk: PackedList, index: Int) {
        if isPacked { return (PackedList(page: page), index) }
        let (leaf, inside) = CountedTree(root: page).locate(index)
        return (PackedList(page: leaf), inside)
    }

    /// The element at `index`, `0 ..< count`; valid until the next change.
    @inline(__always)
    package func element(at index: Int) -> PackedElement {
        check(index >= 0 && index < count, "an element's index is within bounds")
        let (chunk, inside) = locate(index)
        return chunk.element(at: chunk.position(ofIndex: inside))
    }

    /// Calls `body` with up to `limit` elements from `index` on, until it returns false.
    @inlinable @inline(__always)
    package func forEach(from index: Int = 0, limit: Int = .max, _ body: (PackedElement) -> Bool) {
        var index = index
        var left = min(limit, count - index)
        while left > 0 {
            let (chunk, inside) = locate(index)
            var position = chunk.position(ofIndex: inside)
            let here = min(left, chunk.count - inside)
            for _ in 0..<here {
                if !body(chunk.element(at: position)) { return }
                position = chunk.position(after: position)
            }
            index += here
            left -= here
        }
    }

    /// Calls `body` with the elements from `index` backwards, until it returns false.
    @inlinable package func forEachReversed(from index: Int, _ body: (PackedElement) -> Bool) {
        var index = index
        while index >= 0 {
            let (chunk, inside) = locate(index)
            var position = chunk.position(ofIndex: inside + 1)
            for _ in 0...inside {
                position = chunk.position(before: position)
                if !body(chunk.element(at: position)) { return }
            }
            index -= inside + 1
        }
    }

    /// Calls `body` with the indexes below `end` whose elements equal `element`, ascending, until it returns false.
    package func forEachIndex(of element: PackedElement, below end: Int = .max, _ body: (Int) -> Bool) {
        var first: Int = 0
        while first < min(end, count) {
            let chunk: PackedList = locate(first).chunk
            if !chunk.forEachIndex(of: element, { first + $0 < end && body(first + $0) }) { return }
            first += chunk.count
        }
    }

    // MARK: Changing (elements must not point into this list)

    /// Converts to the chunked form if `elements` more elements, totalling `bytes`, would not fit in one packed list.
    package func prepare(forElements elements: Int, bytes: Int, limits: CollectionLimits) {
        if !isPacked { return }
        let list = PackedList(page: page)
        let limit = ListChunkLimit(limits)
        if limit.isExceeded(bytes: list.byteCount + PackedList.frameBytes + bytes, count: list.count + elements) {
            convertToChunked(limit)
        }
    }

    private func convertToChunked(_ limit: ListChunkLimit) {
        let list = PackedList(page: page)
        chunkedBytes = list.byteCount
        if list.count == 0 || !limit.isExceeded(bytes: list.byteCount + PackedList.frameBytes, count: list.count) {
            page = ChunkedList(chunk: list, limit: limit).root
            return
        }
        // The limit was lowered after the list was built, so move the elements one by one.
        var chunked = ChunkedList(chunk: PackedList(capacity: 0), limit: limit)
        var position = list.first
        while position < list.end {
            chunked.insert(list.element(at: position), at: chunked.count)
            position = list.position(after: position)
        }
        page.release()
        page = chunked.root
    }

    /// Converts back to a packed list if everything fits in half the limit. The margin prevents converting back and forth.
    package func shrink(limits: CollectionLimits) {
        if isPacked || page.level > 1 || count == 0 { return }
        let limit = ListChunkLimit(limits)
        if limit.isExceeded(bytes: (chunkedBytes + PackedList.frameBytes) * 2, count: count * 2) { return }
        exchange(&journal, with: nil)?.giveUp()
        recorder?.willPack(self)
        var list = PackedList(capacity: chunkedBytes)
        let node = CountedNode(page: page)
        for index in 0..<node.count { list.append(contentsOf: PackedList(page: node.child(index))) }
        page.release()
        page = list.page
        chunkedBytes = 0
    }

    /// Inserts an element in front of element `index`; `index == count` appends.
    @inline(__always)
    package func insert(_ element: PackedElement, at index: Int, limits: CollectionLimits) {
        if isPacked {
            var list = PackedList(page: page)
            list.makeUnique()
            list.insert(element, at: index == 0 ? list.first : index == list.count ? list.end : list.position(ofIndex: index))
            page = list.page
        } else {
            var list = ChunkedList(root: page, limit: ListChunkLimit(limits))
            list.insert(element, at: index)
            journal?.inserted(element, at: index)
            recorder?.inserts(at: index, in: self)
            chunkedBytes += PackedEntry.totalBytes(element)
            page = list.root
        }
    }

    /// Adds an element at an end.
    @inline(__always)
    package func push(_ element: PackedElement, _ end: End, limits: CollectionLimits) {
        let body = PackedEntry.bodyBytes(element)
        if isPacked {
            var list = PackedList(page: page)
            list.makeUnique()
            list.push(element, bodyBytes: body, atHead: end == .head)
            page = list.page
            return
        }
        let list = ChunkedList(root: page, limit: ListChunkLimit(limits))
        if list.pushInPlace(element, bodyBytes: body, atHead: end == .head) {
            chunkedBytes += body + PackedEntry.backBytes(body)
            journal?.inserted(element, at: end == .head ? 0 : count - 1)
            recorder?.inserts(at: end == .head ? 0 : count - 1, in: self)
        } else {
            insert(element, at: end == .head ? 0 : count, limits: limits)
        }
    }

    /// Replaces element `index`.
    package func set(_ index: Int, to element: PackedElement, limits: CollectionLimits) {
        if isPacked {
            var list = PackedList(page: page)
            list.makeUnique()
            list.replace(at: list.position(ofIndex: index), with: element)
            page = list.page
        } else {
            recorder?.willReplace(at: index, in: self)
            chunkedBytes += PackedEntry.totalBytes(element) - PackedEntry.totalBytes(self.element(at: index))
            var list = ChunkedList(root: page, limit: ListChunkLimit(limits))
            list.set(index, to: element)
            journal?.replaced(index, by: element)
            page = list.root
        }
    }

    /// Removes `elements` elements from `index` on. The encoding does not change; see `shrink`.
    @inline(__always)
    package func remove(from index: Int, count elements: Int = 1, limits: CollectionLimits) {
        check(index >= 0 && elements >= 0 && index + elements <= count, "only elements that exist are removed")
        if elements == 0 { return }
        if isPacked {
            var list = PackedList(page: page)
            list.makeUnique()
            list.remove(fromIndex: index, count: elements)
            page = list.page
            return
        }
        // An empty tree is only its last chunk.
        if elements == count { recorder?.willPack(self) }
        var bytes = 0
        forEach(from: index, limit: elements) { element in
            bytes += PackedEntry.totalBytes(element)
            return true
        }
        recorder?.willRemove(from: index, count: elements, bytes: bytes, in: self)
        chunkedBytes -= bytes
        journal?.removed(from: index, count: elements)
        var list = ChunkedList(root: page, limit: ListChunkLimit(limits))
        list.remove(from: index, count: elements)
        page = list.root
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants(limits: CollectionLimits = CollectionLimits()) {
        check(!isPacked || chunkedBytes == 0, "a packed list has no chunk bytes accounted")
        if isPacked { return PackedList(page: page)._checkInvariants() }
        ChunkedList(root: page, limit: ListChunkLimit(limits))._checkInvariants()
        var bytes = 0
        forEach { element in
            bytes += PackedEntry.totalBytes(element)
            return true
        }
        check(bytes == chunkedBytes, "a list's byte count matches its entries")
    }
}

extension ListValue {
    /// Calls `body` with the list's chunks, front to back.
    package func forEachChunk(_ body: (PackedList) -> Void) {
        if isPacked { return body(PackedList(page: page)) }
        var index = 0
        while index < count {
            let (leaf, inside) = CountedTree(root: page).locate(index)
            check(inside == 0, "advancing by a whole chunk lands on a chunk's first element")
            body(PackedList(page: leaf))
            index += leaf.count
        }
    }
}
