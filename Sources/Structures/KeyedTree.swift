import Base

/// Entries sorted by (64-bit key, member bytes), with optional values: the large form of sets, hashes and sorted sets.
///
/// The key defines the order. It is the seeded hash of the member (`ByteStringTable`) or a score (`OrderedTable`). Lookup,
/// insertion, removal and rank queries cost O(log n) with a fan-out of about 40 to 60: two node visits at ten thousand entries,
/// three at a million. The tree grows and shrinks by one leaf at a time, so no single change takes long. A point-in-time copy
/// costs one reference count on the root.
@usableFromInline package struct KeyedTree {
    @usableFromInline package var tree: CountedTree
    /// The longest element stored inline; longer ones are blobs.
    @usableFromInline package let inlineMax: Int

    /// A handle on an existing tree.
    @inlinable @inline(__always)
    package init(root: Page, inlineMax: Int = KeyedLeaf.inlineBytesMax) {
        tree = CountedTree(root: root)
        self.inlineMax = inlineMax
    }

    /// An empty tree.
    init(hasValues: Bool, inlineMax: Int = KeyedLeaf.inlineBytesMax) {
        self.init(root: KeyedLeaf(hasValues: hasValues).page, inlineMax: inlineMax)
    }

    @inlinable @inline(__always) package var root: Page { tree.root }

    /// Number of entries.
    @inlinable @inline(__always) package var count: Int { tree.count }

    /// Whether the tree is too large for the L1 cache.
    @inlinable @inline(__always) var isLarge: Bool { count > 1 << 11 }

    /// Prefetches what a search in a page reads: the header and a node's keys or a leaf's slots. In a tree too large for any
    /// cache it prefetches the whole leaf, because the matching entry would also miss.
    @inlinable @inline(__always)
    func prefetchAhead(_ page: Page, below node: CountedNode) {
        prefetch(page.start, lines: KeyedTree.slotLines)
        if count > 1 << 17 && node.page.level == 1 {
            prefetch(page.start + 64 * KeyedTree.slotLines, lines: KeyedLeaf.bytesMax / 64 - KeyedTree.slotLines)
        }
    }

    /// The number of cache lines that hold a page's header and keys.
    @inlinable static var slotLines: Int { 11 }

    // MARK: Finding

    /// The first member below a page.
    private static func firstMember(_ page: Page) -> ByteView {
        var page = page
        while page.isInner { page = CountedNode(page: page).child(0) }
        return KeyedLeaf(page: page).member(0)
    }

    /// The index of the child that contains (`key`, `member`), or would contain it.
    @inlinable @inline(__always)
    static func childIndex(_ node: CountedNode, _ key: UInt64, _ member: ByteView) -> Int {
        let below = node.childrenBelow(key)
        if below == node.count || node.key(below) != key { return max(below - 1, 0) }
        return childIndexAmongEqual(node, key, member, from: below)
    }

    /// Chooses among children that begin with the same key by comparing their first members.
    @usableFromInline static func childIndexAmongEqual(_ node: CountedNode, _ key: UInt64, _ member: ByteView, from below: Int)
        -> Int
    {
        var low = below
        var high = key == .max ? node.count : node.childrenBelow(key + 1)
        // Check the front first, which is the common case for a queue.
        if low < high, firstMember(node.child(low)).compare(member) > 0 { return max(low - 1, 0) }
        if low + 1 < high, firstMember(node.child(low + 1)).compare(member) > 0 { return low }
        while low < high {
            let middle = (low + high) / 2
            if firstMember(node.child(middle)).compare(member) <= 0 { low = middle + 1 } else { high = middle }
        }
        return max(low - 1, 0)
    }

    /// The leaf that contains (`key`, `member`), or would contain it.
    @inlinable @inline(__always)
    func leaf(for key: UInt64, _ member: ByteView) -> KeyedLeaf {
        var page = root
        let isLarge = self.isLarge
        while page.isInner {
            let node = CountedNode(page: page)
            page = node.child(KeyedTree.childIndex(node, key, member))
            if isLarge { prefetchAhead(page, below: node) }
        }
        return KeyedLeaf(page: page)
    }

    /// The leaf and index of the entry (`key`, `member`); nil if it does not exist. Valid until the next change.
    @inlinable @inline(__always)
    package func find(_ key: UInt64, _ member: ByteView) -> (leaf: KeyedLeaf, index: Int)? {
        let leaf = leaf(for: key, member)
        let (index, isEqual) = leaf.lowerBound(key, member)
        return isEqual ? (leaf, index) : nil
    }

    /// The number of entries before (`key`, `member`), and whether that entry exists.
    func rank(of key: UInt64, _ member: ByteView) -> (rank: Int, isEqual: Bool) {
        var page = root
        let isLarge = self.isLarge
        var rank = 0
        while page.isInner {
            let node = CountedNode(page: page)
            let index = KeyedTree.childIndex(node, key, member)
            page = node.child(index)
            if isLarge { prefetchAhead(page, below: node) }
            rank += node.countBefore(index)
        }
        let (index, isEqual) = KeyedLeaf(page: page).lowerBound(key, member)
        return (rank + index, isEqual)
    }

    /// Number of entries whose key is less than `key`.
    package func countBelow(_ key: UInt64) -> Int {
        var page = root
        var rank = 0
        while page.isInner {
            let node = CountedNode(page: page)
            let index = max(node.childrenBelow(key) - 1, 0)
            rank += node.countBefore(index)
            page = node.child(index)
        }
        return rank + KeyedLeaf(page: page).lowerBound(key)
    }

    /// The entry at `rank`, which must exist.
    @inline(__always)
    func entry(at rank: Int) -> (leaf: KeyedLeaf, index: Int) {
        check(rank >= 0 && rank < count, "an entry's rank is within bounds")
        let (leaf, index) = tree.locate(rank)
        return (KeyedLeaf(page: leaf), index)
    }

    /// Calls `body` with the entries whose keys are `key` or greater, in ascending order, until it returns false.
    @inline(__always)
    func forEach(fromKey key: UInt64, _ body: (KeyedLeaf, Int) -> Bool) {
        var page = root
        var before = 0
        while page.isInner {
            let node = CountedNode(page: page)
            let index = max(node.childrenBelow(key) - 1, 0)
            before += node.countBefore(index)
            page = node.child(index)
        }
        let leaf = KeyedLeaf(page: page)
        for index in leaf.lowerBound(key)..<leaf.count where !body(leaf, index) { return }
        forEach(from: before + leaf.count, limit: count - before - leaf.count, body)
    }

    /// Calls `body` with up to `limit` entries from `rank` on in ascending order, until it returns false.
    @inlinable @inline(__always)
    package func forEach(from rank: Int = 0, limit: Int = .max, _ body: (KeyedLeaf, Int) -> Bool) {
        var rank = rank
        var left = min(limit, count - rank)
        while left > 0 {
            let (page, start) = tree.locate(rank)
            let leaf = KeyedLeaf(page: page)
            let end = min(leaf.count, start + left)
            for index in start..<end where !body(leaf, index) { return }
            rank += end - start
            left -= end - start
        }
    }

    /// Calls `body` with up to `limit` entries from `rank` on in descending order, until it returns false.
    @inlinable @inline(__always)
    func forEachReversed(from rank: Int, limit: Int = .max, _ body: (KeyedLeaf, Int) -> Bool) {
        var rank = rank
        var left = min(limit, rank + 1)
        while left > 0 {
            let (page, start) = tree.locate(rank)
            let leaf = KeyedLeaf(page: page)
            let steps = min(start + 1, left)
            for index in stride(from: start, to: start - steps, by: -1) where !body(leaf, index) { return }
            rank -= steps
            left -= steps
        }
    }

    // MARK: Changing

    /// The path to the leaf that contains (`key`, `member`), or would contain it.
    @inline(__always)
    private func treePath(_ key: UInt64, _ member: ByteView) -> CompactTreePath {
        var treePath = CompactTreePath(root: root)
        let isLarge = self.isLarge
        while treePath.leaf.isInner {
            let node = CountedNode(page: treePath.leaf)
            let index = KeyedTree.childIndex(node, key, member)
            treePath.descend(index)
            if isLarge {
                prefetchAhead(treePath.leaf, below: node)
                // Prefetch the count that the change will update.
                node.prefetchCount(index)
            }
        }
        return treePath
    }

    /// The path's leaf, or a copy if it is shared.
    @inline(__always)
    private func writable(_ path: TreePath) -> KeyedLeaf {
        let leaf = KeyedLeaf(page: path.leaf)
        return path.isLeafShared ? leaf.rebuilt(0..<leaf.count) : leaf
    }

    /// The result of `put`.
    package enum Put: Equatable {
        case inserted
        /// The entry existed, with a value of this size.
        case replaced(valueBytes: Int)
        case unchanged
    }

    /// Inserts an entry. If it already exists and `replacing` is set, replaces its value.
    package mutating func put(_ key: UInt64, _ member: KeyedElement, value: ByteView = .empty, replacing: Bool = true) -> Put {
        let treePath = self.treePath(key, member.bytes)
        var leaf = KeyedLeaf(page: treePath.leaf)
        let found = leaf.lowerBound(key, member.bytes)
        if found.isEqual {
            if !replacing || treePath.leaf.level == 0 { return .unchanged }
            let before = leaf.value(found.index).count
            if treePath.isShared {
                replaceShared(treePath, found.index, value)
            } else {
                leaf.replaceValue(at: found.index, with: value, inlineMax: inlineMax)
                if !leaf.page.isSame(treePath.leaf) { tree.commit(treePath, leaf: leaf.page, change: 0) }
            }
            return .replaced(valueBytes: before)
        }
        let bytes = leaf.bytes(of: member, value, inlineMax: inlineMax) + 10
        let hasRoom: Bool = leaf.liveBytes + bytes <= KeyedLeaf.bytesMax || leaf.count < 2
        // Few real leaves have exactly four entries, so few insertions pay for the call.
        let fits: Bool = hasRoom && !(leaf.count == 4 && takesRareBranch("smallLeaves"))
        if fits && !treePath.isShared && (found.index > 0 || treePath.depth == 0) {
            leaf.insert(at: found.index, key: key, member: member, value: value, inlineMax: inlineMax)
            tree.commit(treePath, leaf: leaf.page, change: 1)
        } else {
            insert(treePath, at: found.index, key, member, value, fits: fits)
        }
        return .inserted
    }

    @inline(never)
    private mutating func replaceShared(_ treePath: CompactTreePath, _ index: Int, _ value: ByteView) {
        let path = TreePath(root: root, treePath)
        var leaf = writable(path)
        leaf.replaceValue(at: index, with: value, inlineMax: inlineMax)
        tree.commit(path, leaf: leaf.page)
    }

    /// The part of `put` that changes more than a leaf.
    @inline(never)
    private mutating func insert(
        _ treePath: CompactTreePath, at index: Int, _ key: UInt64, _ member: KeyedElement, _ value: ByteView, fits: Bool
    ) {
        let path = TreePath(root: root, treePath)
        var leaf = writable(path)
        if fits {
            leaf.insert(at: index, key: key, member: member, value: value, inlineMax: inlineMax)
            tree.commit(path, leaf: leaf.page)
        } else {
            let right = split(&leaf, path: path, at: index, key: key, member: member, value: value)
            tree.commit(path, leaf: leaf.page, sibling: right)
        }
    }

    /// Splits a full leaf, inserts the entry and returns the right part. Insertions at either end of the tree leave full leaves.
    private func split(
        _ leaf: inout KeyedLeaf, path: TreePath, at index: Int, key: UInt64, member: KeyedElement, value: ByteView
    ) -> Page {
        let count = leaf.count
        let middle = path.isLast && index == count ? count : path.isFirst && index == 0 ? 0 : count / 2
        var left = leaf.rebuilt(0..<middle)
        var right = leaf.rebuilt(middle..<count)
        leaf.page.release()
        if index < middle || middle == 0 {
            left.insert(at: index, key: key, member: member, value: value, inlineMax: inlineMax)
        } else {
            right.insert(at: index - middle, key: key, member: member, value: value, inlineMax: inlineMax)
        }
        leaf = left
        return right.page
    }

    /// Removes the entry (`key`, `member`); false if it did not exist.
    @inline(__always)
    mutating func remove(_ key: UInt64, _ member: ByteView) -> Bool { removeValue(key, member) != nil }

    /// Removes the entry (`key`, `member`). Returns the size of its value (0 in a tree without values), or nil if it did not
    /// exist.
    mutating func removeValue(_ key: UInt64, _ member: ByteView) -> Int? { removeValue(key, member) { _ in } }

    /// Like `removeValue(_:_:)`, but calls `body` with the value before removing it.
    @inline(__always)
    mutating func removeValue(_ key: UInt64, _ member: ByteView, _ body: (ByteView) -> Void) -> Int? {
        let treePath = self.treePath(key, member)
        var leaf = KeyedLeaf(page: treePath.leaf)
        let found = leaf.lowerBound(key, member)
        if !found.isEqual { return nil }
        let value = leaf.value(found.index)
        let valueBytes = value.count
        body(value)
        let staysLarge = leaf.liveBytes - leaf.entryBytes(found.index) >= KeyedLeaf.bytesMin
        if !treePath.isShared && (treePath.depth == 0 || found.index > 0 && staysLarge && !treePath.isUnderfull) {
            leaf.remove(at: found.index)
            tree.commit(treePath, leaf: leaf.page, change: -1)
        } else {
            remove(treePath, at: found.index)
        }
        return valueBytes
    }

    /// The part of `removeValue` that changes more than a leaf.
    @inline(never)
    private mutating func remove(_ treePath: CompactTreePath, at index: Int) {
        let path = TreePath(root: root, treePath)
        var leaf = writable(path)
        leaf.remove(at: index)
        tree.commit(path, leaf: leaf.page, mayShrink: true)
    }

    /// Removes `elements` entries from `rank` on.
    mutating func remove(fromRank rank: Int, count elements: Int = 1) {
        check(rank >= 0 && elements >= 0 && rank + elements <= count, "only entries that exist are removed")
        var left = elements
        while left > 0 {
            let (path, index) = tree.path(to: rank)
            var leaf = writable(path)
            let end = min(leaf.count, index + left)
            if end - index == 1 { leaf.remove(at: index) } else { leaf.remove(index..<end) }
            tree.commit(path, leaf: leaf.page, mayShrink: true)
            left -= end - index
        }
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        tree._checkInvariants { KeyedLeaf(page: $0)._checkInvariants() }
        var last: (UInt64, [UInt8])?
        forEach { leaf, index in
            let member = leaf.member(index)
            if let (key, bytes) = last {
                let ordered =
                    key < leaf.key(index) || key == leaf.key(index) && bytes.withView { $0.compare(member) < 0 }
                check(ordered, "entries ascend from leaf to leaf")
            }
            last = (leaf.key(index), member.array)
            return true
        }
    }
}
