import Base

/// The size limit of one list chunk: Redis's `list-max-listpack-size`.
@usableFromInline package struct ListChunkLimit: Equatable, Sendable {
    /// Positive: the maximum number of elements. Negative: -1 to -5 for 4, 8, 16, 32, 64 KiB.
    package let rawValue: Int

    package init(_ rawValue: Int) { self.rawValue = rawValue }

    @inline(__always)
    package init(_ limits: CollectionLimits) { self.init(limits.listSize) }

    /// The default: 8 KiB.
    @usableFromInline static let standard = ListChunkLimit(-2)

    /// Whether `bytes` (as Redis counts a listpack) or `count` elements are too many for one chunk.
    @inline(__always)
    package func isExceeded(bytes: Int, count: Int) -> Bool {
        if rawValue >= 0 { return count > max(rawValue, 1) || bytes > 8192 }
        return bytes > 4096 << (min(-rawValue, 5) - 1)
    }
}

/// A long list: packed lists of bounded size ("chunks") in a counted tree. Access at either end costs O(1) in practice, because
/// the path is two or three nodes that stay in the cache. Access by index costs O(log n) plus a scan of one chunk. An element
/// that exceeds the chunk limit gets its own chunk.
struct ChunkedList {
    var tree: CountedTree
    let limit: ListChunkLimit

    /// A handle on an existing list, whose root is an inner node.
    @inline(__always)
    init(root: Page, limit: ListChunkLimit) {
        tree = CountedTree(root: root, rootLevelMin: 1, chunkLimit: limit)
        self.limit = limit
    }

    /// Creates a list with one chunk, and takes ownership of the chunk's page.
    init(chunk: PackedList, limit: ListChunkLimit) {
        let node = CountedNode(level: 1, capacity: 4).inserting(chunk.page, key: 0, count: chunk.count, at: 0)
        self.init(root: node.page, limit: limit)
    }

    @inline(__always) var root: Page { tree.root }

    /// Number of elements.
    @inline(__always) var count: Int { tree.count }

    // MARK: Reading

    /// The chunk that holds element `index`, and its index there.
    @inline(__always)
    func locate(_ index: Int) -> (chunk: PackedList, index: Int) {
        let (leaf, inside) = tree.locate(index)
        return (PackedList(page: leaf), inside)
    }

    // MARK: Changing

    @inline(__always)
    private func writable(_ path: TreePath) -> PackedList {
        let chunk = PackedList(page: path.leaf)
        return path.isLeafShared ? chunk.copied() : chunk
    }

    private func fits(_ element: PackedElement, in chunk: PackedList) -> Bool {
        fits(bytes: PackedEntry.totalBytes(element), in: chunk)
    }

    /// Whether a chunk has room for one more entry of this size.
    @inline(__always)
    private func fits(bytes: Int, in chunk: PackedList) -> Bool {
        !limit.isExceeded(bytes: chunk.byteCount + PackedList.frameBytes + bytes, count: chunk.count + 1)
    }

    private static func chunk(of element: PackedElement) -> Page {
        var chunk = PackedList(capacity: PackedEntry.totalBytes(element))
        chunk.append(element)
        return chunk.page
    }

    /// Inserts an element in front of element `index`; `index == count` appends.
    mutating func insert(_ element: PackedElement, at index: Int) {
        check(index >= 0 && index <= count, "the insertion index is within bounds")
        let (path, inside) = tree.path(to: index)
        let found = PackedList(page: path.leaf)
        // A list's initial empty chunk accepts any element, because a tree must not contain an empty chunk.
        if found.count == 0 || fits(element, in: found) {
            var chunk = writable(path)
            chunk.insert(
                element, at: inside == 0 ? chunk.first : inside == chunk.count ? chunk.end : chunk.position(ofIndex: inside))
            tree.commit(path, leaf: chunk.page)
        } else if inside == found.count {
            keep(path, found, sibling: ChunkedList.chunk(of: element))
        } else if inside == 0 {
            // The new chunk takes this position and the old one follows it. A shared chunk needs an extra reference, because
            // `commit` releases the old leaf.
            if path.isLeafShared { found.page.retain() }
            tree.commit(path, leaf: ChunkedList.chunk(of: element), sibling: found.page)
        } else {
            insertCutting(element, path: path, inside: inside, index: index)
        }
    }

    /// The fast path for pushing at either end, without building a `TreePath`. It applies if no page on the path is shared and
    /// the end chunk has room; otherwise it does nothing and returns false. The result is the same as with `insert`. `body` is
    /// the entry's size without its backward length.
    @inline(__always)
    func pushInPlace(_ element: PackedElement, bodyBytes body: Int, atHead: Bool) -> Bool {
        var node = CountedNode(page: root)
        while true {
            if !node.page.isUnique { return false }
            let child = node.child(atHead ? 0 : node.count - 1)
            if node.page.level == 1 { break }
            node = CountedNode(page: child)
        }
        let index = atHead ? 0 : node.count - 1
        var chunk = PackedList(page: node.child(index))
        if !chunk.page.isUnique || !fits(bytes: body + PackedEntry.backBytes(body), in: chunk) { return false }
        chunk.push(element, bodyBytes: body, atHead: atHead)
        node.setChild(index, chunk.page)
        node = CountedNode(page: root)
        while true {
            let index = atHead ? 0 : node.count - 1
            node.add(1, below: index)
            if node.page.level == 1 { return true }
            node = CountedNode(page: node.child(index))
        }
    }

    /// Leaves the path's chunk unchanged and inserts `sibling` after it.
    private mutating func keep(_ path: TreePath, _ chunk: PackedList, sibling: Page) {
        if path.isLeafShared { chunk.page.retain() }
        tree.commit(path, leaf: chunk.page, sibling: sibling)
    }

    /// Splits a full chunk at the insertion point. The element goes into a part that has room, preferably the shorter, or into a
    /// new chunk between them.
    private mutating func insertCutting(_ element: PackedElement, path: TreePath, inside: Int, index: Int) {
        var left = writable(path)
        var right = left.split(atIndex: inside)
        let goesLeft = left.byteCount <= right.byteCount && fits(element, in: left)
        let goesRight = !goesLeft && fits(element, in: right)
        if goesLeft { left.append(element) }
        if goesRight { right.insert(element, at: right.first) }
        tree.commit(path, leaf: left.page, sibling: right.page)
        if goesLeft || goesRight { return }
        // Insert a new chunk for the element before the right part.
        let (between, start) = tree.path(to: index)
        check(start == 0, "a chunk is inserted between chunks")
        tree.commit(between, leaf: ChunkedList.chunk(of: element), sibling: between.leaf)
    }

    /// Replaces element `index`.
    mutating func set(_ index: Int, to element: PackedElement) {
        check(index >= 0 && index < count, "an element that exists is replaced")
        let (path, inside) = tree.path(to: index)
        let found = PackedList(page: path.leaf)
        if found.count == 1 {
            if !path.isLeafShared { found.page.release() }
            tree.commit(path, leaf: ChunkedList.chunk(of: element))
        } else if fits(element, in: found) {
            var chunk = writable(path)
            chunk.replace(at: chunk.position(ofIndex: inside), with: element)
            tree.commit(path, leaf: chunk.page)
        } else {
            remove(from: index)
            insert(element, at: index)
        }
    }

    /// Removes `elements` elements from `index` on.
    mutating func remove(from index: Int, count elements: Int = 1) {
        check(index >= 0 && elements >= 0 && index + elements <= count, "only elements that exist are removed")
        var left = elements
        while left > 0 {
            let (path, inside) = tree.path(to: index)
            let found = PackedList(page: path.leaf)
            let here = min(left, found.count - inside)
            if here == found.count {
                // The whole chunk is removed, so it need not be copied.
                if !path.isLeafShared { found.page.release() }
                tree.commit(path, leaf: PackedList(capacity: 0).page, mayShrink: true)
            } else {
                var chunk = writable(path)
                chunk.remove(fromIndex: inside, count: here)
                tree.commit(path, leaf: chunk.page, mayShrink: true)
            }
            left -= here
        }
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        check(root.kind == .inner && root.level >= 1, "a chunked list has an inner root")
        tree._checkInvariants { page in
            let chunk = PackedList(page: page)
            chunk._checkInvariants()
            let bytes = chunk.byteCount + PackedList.frameBytes
            check(chunk.count == 1 || !limit.isExceeded(bytes: bytes, count: chunk.count), "a chunk stays under its limit")
        }
    }
}
