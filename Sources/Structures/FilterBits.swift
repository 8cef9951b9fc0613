import Base

/// The bytes of a Bloom filter, in a tree of pages that only grows. All leaves but the last are full, so an offset gives its path.
/// A write copies the shared pages on that path (`Page`). The holder owns the reference to the root.
struct FilterBits {
    private static let leafShift: Int = 11
    /// For `CountedNode.childrenMax`.
    private static let childrenShift: Int = 6
    static var leafBytes: Int { 1 << leafShift }

    /// `Page.none` while there are no bytes.
    var root: Page

    var byteCount: Int { root.isNone ? 0 : CountedTree.total(root) }

    /// An estimate of the pages' memory.
    static func memoryBytes(for byteCount: Int) -> Int { byteCount + (byteCount >> leafShift + 1) * 56 }

    /// The logarithm of the bytes in or below a full page.
    private static func shift(level: UInt8) -> Int { leafShift + childrenShift * Int(level) }

    private static func index(of offset: Int, in node: Page) -> Int {
        offset >> shift(level: node.level - 1) & (CountedNode.childrenMax - 1)
    }

    // MARK: reading

    /// The bytes from `offset` to the end of their leaf.
    @inline(__always)
    func run(at offset: Int) -> ByteView {
        var page: Page = root
        while page.isInner { page = CountedNode(page: page).child(FilterBits.index(of: offset, in: page)) }
        return page.blobBytes.dropFirst(offset & (FilterBits.leafBytes - 1))
    }

    func append(_ range: Range<Int>, to output: ByteBuffer) {
        check(range.lowerBound >= 0 && range.upperBound <= byteCount, "the bytes that are read exist")
        var offset: Int = range.lowerBound
        while offset < range.upperBound {
            let bytes: ByteView = run(at: offset)
            let count: Int = min(bytes.count, range.upperBound - offset)
            output.append(bytes.slice(0, count))
            offset += count
        }
    }

    // MARK: writing

    mutating func write(_ bytes: ByteView, at start: Int) {
        check(start >= 0 && start + bytes.count <= byteCount, "the bytes that are written exist")
        var done: Int = 0
        while done < bytes.count {
            let (leaf, inside): (Page, Int) = (ownLeaf(at: start + done), (start + done) & (FilterBits.leafBytes - 1))
            let count: Int = min(leaf.count - inside, bytes.count - done)
            (leaf.start + Page.headerBytes + inside).copyMemory(from: bytes.start + done, byteCount: count)
            done += count
        }
    }

    private mutating func ownLeaf(at offset: Int) -> Page {
        root = FilterBits.owned(root)
        var page: Page = root
        while page.isInner {
            let (node, index): (CountedNode, Int) = (CountedNode(page: page), FilterBits.index(of: offset, in: page))
            page = FilterBits.owned(node.child(index))
            node.setChild(index, page)
        }
        return page
    }

    /// Exchanges a reference to a shared page for a copy.
    private static func owned(_ page: Page) -> Page {
        if page.isUnique { return page }
        defer { page.release() }
        return page.isInner ? CountedNode(page: page).copied(0..<page.count, capacity: page.count).page : .blob(page.blobBytes)
    }

    /// Appends zeros.
    mutating func grow(to total: Int) {
        check(total >= byteCount, "a filter never shrinks")
        if total == byteCount { return }
        if root.isNone { root = .blob(.empty) }
        while case let full = 1 << FilterBits.shift(level: CountedTree.height(root)), full < total {
            let parent: CountedNode = CountedNode(level: CountedTree.height(root) + 1, capacity: 0)
            root = parent.inserting(FilterBits.grown(root, to: full), key: 0, count: full, at: 0).page
        }
        root = FilterBits.grown(root, to: total)
    }

    /// Takes over the reference to `page`.
    private static func grown(_ page: Page, to total: Int) -> Page {
        if CountedTree.total(page) == total { return page }
        if !page.isInner {
            let leaf: Page = .allocate(.blob, bytes: Page.headerBytes + total)
            let start: UnsafeMutableRawPointer = leaf.start + Page.headerBytes
            start.initializeMemory(as: UInt8.self, repeating: 0, count: total)
            start.copyMemory(from: page.blobBytes.start, byteCount: page.count)
            leaf.count = total
            page.release()
            return leaf
        }
        var node: CountedNode = CountedNode(page: owned(page))
        let level: UInt8 = node.page.level - 1
        let full: Int = 1 << shift(level: level)
        for index in max(0, node.count - 1)..<(total + full - 1) / full {
            let count: Int = min(full, total - index * full)
            if index < node.count {
                node.set(index, child: grown(node.child(index), to: count), key: 0, count: count)
            } else {
                let empty: Page = level == 0 ? .blob(.empty) : CountedNode(level: level, capacity: CountedNode.childrenMax).page
                node = node.inserting(grown(empty, to: count), key: 0, count: count, at: index)
            }
        }
        return node.page
    }

    // MARK: freeing and checking

    /// Releases up to `budget` of the pages below `page`. Returns true when the rest can be released at once.
    static func discard(_ page: Page, budget: inout Int) -> Bool {
        if page.isNone || !page.isInner || !page.isUnique { return true }
        let node: CountedNode = CountedNode(page: page)
        while node.count > 0 {
            let child: Page = node.child(node.count - 1)
            if budget <= 0 || !discard(child, budget: &budget) { return false }
            node.remove(at: node.count - 1)
            child.release()
            budget -= 1
        }
        return true
    }

    static func checkInvariants(_ page: Page, level: UInt8, byteCount: Int) {
        check(CountedTree.height(page) == level && CountedTree.total(page) == byteCount, "a page has the bytes of its place")
        check(byteCount > 0 && byteCount <= 1 << shift(level: level), "a page is neither empty nor too large")
        if level == 0 { return }
        let (node, full): (CountedNode, Int) = (CountedNode(page: page), 1 << shift(level: level - 1))
        check(node.count == (byteCount + full - 1) / full, "a node has the children for its bytes")
        for index in 0..<node.count {
            checkInvariants(node.child(index), level: level - 1, byteCount: min(full, byteCount - index * full))
        }
    }
}
