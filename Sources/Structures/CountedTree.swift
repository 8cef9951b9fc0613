import Base

/// The path from the root of a counted tree to one leaf, so that a change can propagate back up.
@usableFromInline package struct TreePath {
    @usableFromInline package struct Step {
        package var node: Page
        package var index: Int32
        /// Whether this node or an ancestor is shared, and so must be copied instead of changed.
        var isShared: Bool
    }

    /// Even with the minimum of 16 children per node, this depth allows more leaves than fit in memory.
    @inlinable package static var depthMax: Int { 9 }

    @usableFromInline var steps: InlineArray<9, Step>
    package private(set) var depth = 0
    /// The page at the end of the path.
    package private(set) var leaf: Page
    /// Whether the leaf or an ancestor is shared.
    private(set) var isLeafShared: Bool
    /// Whether the path took the first child at every level.
    private(set) var isFirst = true
    /// Whether the path took the last child at every level.
    private(set) var isLast = true

    @inline(__always)
    init(root: Page) {
        let none = Step(node: root, index: 0, isShared: false)
        steps = InlineArray(repeating: none)
        leaf = root
        isLeafShared = !root.isUnique
    }

    /// Expands the compact form of a path.
    init(root: Page, _ treePath: CompactTreePath) {
        self.init(root: root)
        for level in 0..<treePath.depth { descend(treePath[level]) }
        check(leaf.isSame(treePath.leaf), "a tree path leads to its leaf")
    }

    @inlinable @inline(__always) package subscript(level: Int) -> Step { steps[level] }

    /// Extends the path to child `index` of its last node.
    @inline(__always)
    mutating func descend(_ index: Int) {
        check(depth < TreePath.depthMax, "a tree is not deeper than its limit")
        let node = CountedNode(page: leaf)
        steps[depth] = Step(node: leaf, index: Int32(index), isShared: isLeafShared)
        depth += 1
        if index > 0 { isFirst = false }
        if index < node.count - 1 { isLast = false }
        leaf = node.child(index)
        if !isLeafShared { isLeafShared = !leaf.isUnique }
    }
}

/// The B+-tree logic shared by all leaf types: a root that is a leaf or a `CountedNode`, element counts per subtree, and
/// copy-on-write updates. Leaves are not linked to each other, so a point-in-time view can share any subtree.
@usableFromInline package struct CountedTree {
    @usableFromInline package var root: Page
    /// The lowest level that the root may have: 1 keeps an inner root above a single leaf.
    @usableFromInline let rootLevelMin: UInt8
    /// The size limit of a leaf, if the tree is a list.
    @usableFromInline let chunkLimit: ListChunkLimit

    @inlinable @inline(__always)
    package init(root: Page, rootLevelMin: UInt8 = 0, chunkLimit: ListChunkLimit = .standard) {
        self.root = root
        self.rootLevelMin = rootLevelMin
        self.chunkLimit = chunkLimit
    }

    /// Number of elements in or below a page.
    @inlinable @inline(__always)
    package static func total(_ page: Page) -> Int { page.isInner ? CountedNode(page: page).total : page.count }

    /// Smallest key in or below a page; 0 if there are no keys.
    @inline(__always)
    static func firstKey(_ page: Page) -> UInt64 {
        switch page.kind {
        case .inner: CountedNode(page: page).key(0)
        case .keyedLeaf: KeyedLeaf(page: page).key(0)
        case .streamNode: StreamNode(page: page).base.milliseconds
        case .streamGroup: StreamGroup(page: page).key
        default: 0
        }
    }

    package static func height(_ page: Page) -> UInt8 { page.isInner ? page.level : 0 }

    /// Number of elements.
    @inlinable @inline(__always) var count: Int { CountedTree.total(root) }

    /// The leaf that holds element `rank`, and the index there. `rank == count` gives the position after the last element.
    @inlinable @inline(__always)
    package func locate(_ rank: Int) -> (leaf: Page, index: Int) {
        var page = root
        var rest = rank
        while page.isInner {
            let node = CountedNode(page: page)
            let (index, inside) = node.child(holding: rest)
            page = node.child(index)
            rest = inside
        }
        return (page, rest)
    }

    /// The path to the leaf that holds element `rank`, and the index there.
    @inline(__always)
    package func path(to rank: Int) -> (path: TreePath, index: Int) {
        var path = TreePath(root: root)
        var rest = rank
        while path.leaf.isInner {
            let (index, inside) = CountedNode(page: path.leaf).child(holding: rest)
            path.descend(index)
            rest = inside
        }
        return (path, rest)
    }

    /// Stores a changed leaf: `leaf` replaces the path's leaf, followed by `sibling` if it was split. An empty leaf is dropped.
    /// Shared nodes are copied on the way up.
    ///
    /// If the path's leaf is shared, the caller must have changed a copy, and this releases the original. Otherwise the caller
    /// changed the leaf in place, or moved and freed it.
    @inline(__always)
    mutating func commit(_ path: TreePath, leaf: Page, sibling: Page? = nil, mayShrink: Bool = false) {
        if sibling == nil, !path.isLeafShared, !mayShrink || keepsShape(path, leaf: leaf) {
            commitInPlace(path, leaf: leaf)
        } else {
            commitShape(path, leaf: leaf, sibling: sibling, mayShrink: mayShrink)
        }
    }

    /// Stores an unshared leaf that was changed in place or moved. Its count changed by `change`, its first element is the same,
    /// and it needs no merge or split.
    @inline(__always)
    mutating func commit(_ treePath: CompactTreePath, leaf: Page, change: Int) {
        check(!treePath.isShared, "only unshared pages are changed in place")
        if treePath.depth == 0 {
            root = leaf
            return
        }
        var node = CountedNode(page: root)
        var level = 0
        while true {
            let index = treePath[level]
            node.add(change, below: index)
            level += 1
            if level == treePath.depth {
                check(node.key(index) == CountedTree.firstKey(leaf), "the leaf's first element is unchanged")
                return node.setChild(index, leaf)
            }
            node = CountedNode(page: node.child(index))
        }
    }

    /// Whether `commitShape` would merge nothing, because neither the leaf nor a node on the path is small enough.
    private func keepsShape(_ path: TreePath, leaf: Page) -> Bool {
        if path.depth > 0, leaf.count == 0 || isSmall(leaf) { return false }
        var level = 1
        while level < path.depth {
            if path[level].node.count < CountedNode.childrenMin { return false }
            level += 1
        }
        return true
    }

    /// The usual case of `commit`: the path is not shared, and no child is added or removed.
    private mutating func commitInPlace(_ path: TreePath, leaf: Page) {
        var child = leaf
        var level = path.depth
        while level > 0 {
            level -= 1
            let node = CountedNode(page: path[level].node)
            node.set(
                Int(path[level].index), child: child, key: CountedTree.firstKey(child), count: CountedTree.total(child))
            child = node.page
        }
        root = child
    }

    /// The general case of `commit`: copies shared nodes, and splits, merges or removes nodes as needed.
    @inline(never)
    private mutating func commitShape(_ path: TreePath, leaf: Page, sibling: Page?, mayShrink: Bool) {
        var old = path.leaf
        var isOldShared = path.isLeafShared
        var new: Page? = leaf
        var emptied: Page?
        if mayShrink && leaf.count == 0 && path.depth > 0 {
            emptied = leaf
            new = nil
        }
        var extra = sibling
        // The shape of a list's tree is part of the state.
        let maySplitEarly: Bool = sibling?.kind == .keyedLeaf || sibling?.kind == .streamNode
        var level = path.depth
        while level > 0 {
            level -= 1
            let step = path[level]
            var node = CountedNode(page: step.node)
            if step.isShared { node = node.copied(0..<node.count, capacity: node.count + 1) }
            if isOldShared { old.release() }
            let index = Int(step.index)
            if let new {
                node.set(index, child: new, key: CountedTree.firstKey(new), count: CountedTree.total(new))
            } else {
                node.remove(at: index)
            }
            if let page = extra {
                node = node.inserting(
                    page, key: CountedTree.firstKey(page), count: CountedTree.total(page), at: index + 1)
                extra = nil
            }
            if mayShrink && new != nil { mergeIfSmall(node, at: index) }
            if node.count > CountedNode.childrenMax || maySplitEarly && CountedTree.splitsEarly(node) {
                extra = CountedTree.split(&node, atEnd: path.isLast)
            }
            old = step.node
            isOldShared = step.isShared
            new = node.page
            if node.count == 0 {
                node.page.release()
                new = nil
            }
        }
        if isOldShared { old.release() }
        setRoot(new, extra, emptied)
    }

    private mutating func setRoot(_ new: Page?, _ extra: Page?, _ emptied: Page?) {
        guard let new else {
            // The tree is now empty, so the emptied leaf becomes the root.
            guard let emptied else {
                unreachable("a tree without a root had its last leaf emptied")
            }
            root = emptied
            return
        }
        emptied?.release()
        root = new
        if let extra {
            let node = CountedNode(level: CountedTree.height(new) + 1, capacity: 4)
            var top = node.inserting(new, key: CountedTree.firstKey(new), count: CountedTree.total(new), at: 0)
            top = top.inserting(extra, key: CountedTree.firstKey(extra), count: CountedTree.total(extra), at: 1)
            root = top.page
        }
        while root.kind == .inner && root.count == 1 && root.level > rootLevelMin {
            let only = CountedNode(page: root).child(0)
            only.retain()
            root.release()
            root = only
        }
    }

    /// Only the lowest levels do, so that the tree stays within its depth limit.
    private static func splitsEarly(_ node: CountedNode) -> Bool {
        node.count == 5 && node.page.level <= 2 && takesRareBranch("narrowTrees")
    }

    /// Splits an overfull node and returns the right part. At the end of the tree the left part stays nearly full, because
    /// appends will continue on the right.
    private static func split(_ node: inout CountedNode, atEnd: Bool) -> Page {
        let count = node.count
        let middle = atEnd ? count - 2 : count / 2
        let right = CountedNode(level: node.page.level, capacity: count - middle + 4)
        right.take(from: node, middle..<count)
        let left = CountedNode(level: node.page.level, capacity: middle + (atEnd ? 0 : 4))
        left.take(from: node, 0..<middle)
        node.page.deallocateMoved()
        node = left
        return right.page
    }

    /// Merges child `index` with a neighbour if their combined size is well below the limit.
    private func mergeIfSmall(_ node: CountedNode, at index: Int) {
        let child = node.child(index)
        if !isSmall(child) { return }
        for left in [index, index - 1] where left >= 0 && left + 1 < node.count {
            let right = left + 1
            guard let merged = merged(node.child(left), node.child(right)) else { continue }
            let released = (node.child(left), node.child(right))
            node.remove(at: right)
            node.set(left, child: merged, key: CountedTree.firstKey(merged), count: CountedTree.total(merged))
            released.0.release()
            released.1.release()
            return
        }
    }

    private func isSmall(_ page: Page) -> Bool {
        switch page.kind {
        case .inner: page.count < CountedNode.childrenMin
        case .keyedLeaf: KeyedLeaf(page: page).liveBytes < KeyedLeaf.bytesMin
        // A stream's node boundaries are part of the state, so its nodes are never merged.
        case .streamNode, .streamGroup: false
        default: !chunkLimit.isExceeded(bytes: PackedList(page: page).byteCount * 4, count: page.count * 4)
        }
    }

    /// A new page with the contents of both pages; nil if it would be nearly full.
    private func merged(_ left: Page, _ right: Page) -> Page? {
        switch left.kind {
        case .inner:
            let sum = left.count + right.count
            if sum > CountedNode.childrenMax * 3 / 4 { return nil }
            let node = CountedNode(page: left).copied(0..<left.count, capacity: sum)
            let other = CountedNode(page: right)
            node.take(from: other, 0..<other.count)
            for index in 0..<other.count { other.child(index).retain() }
            return node.page
        case .keyedLeaf:
            let (a, b) = (KeyedLeaf(page: left), KeyedLeaf(page: right))
            let sum = a.liveBytes + b.liveBytes
            if sum > KeyedLeaf.bytesMax * 3 / 4 { return nil }
            let leaf = a.rebuilt(0..<a.count, extra: b.liveBytes)
            leaf.copyEntries(of: b, 0..<b.count)
            return leaf.page
        default:
            let (a, b) = (PackedList(page: left), PackedList(page: right))
            let (bytes, count) = (a.byteCount + b.byteCount + PackedList.frameBytes, a.count + b.count)
            if chunkLimit.isExceeded(bytes: bytes + bytes / 4, count: count + (count + 3) / 4) { return nil }
            var list = a.copied()
            list.append(contentsOf: b)
            return list.page
        }
    }

    /// Frees the last leaves of an unused tree until `budget` elements are freed. Returns true when the rest can be
    /// freed at once. Every later call pays for that rest again, so it never takes the last unit: a value's next tree needs one.
    static func discard(_ root: inout Page, budget: inout Int) -> Bool {
        while root.kind == .inner && root.isUnique {
            if budget <= 0 { return false }
            let node = CountedNode(page: root)
            let last = node.count - 1
            if last == 0 {
                let only = node.child(0)
                only.retain()
                root.release()
                root = only
                continue
            }
            discardLastChild(of: node, budget: &budget)
        }
        budget -= min(max(budget - 1, 0), 1 + (root.kind == .inner ? 0 : root.count))
        return true
    }

    /// A child can hold most of the tree, so it is freed leaf by leaf. Its count in `node` is not corrected meanwhile.
    private static func discardLastChild(of node: CountedNode, budget: inout Int) {
        let last: Int = node.count - 1
        let child: Page = node.child(last)
        if child.kind == .inner && child.isUnique {
            let inner: CountedNode = CountedNode(page: child)
            while inner.count > 0 {
                if budget <= 0 { return }
                discardLastChild(of: inner, budget: &budget)
            }
        } else {
            budget -= node.count(last)
        }
        node.remove(at: last)
        child.release()
    }

    /// Crashes if an invariant is violated. Calls `checkLeaf` for each leaf.
    func _checkInvariants(_ checkLeaf: (Page) -> Void) {
        CountedTree.checkPage(root, isRoot: true, checkLeaf)
    }

    private static func checkPage(_ page: Page, isRoot: Bool, _ checkLeaf: (Page) -> Void) {
        guard page.kind == .inner else {
            check(isRoot || page.count > 0, "only a root may be empty")
            checkLeaf(page)
            return
        }
        let node = CountedNode(page: page)
        check(node.count > 0 && node.count <= CountedNode.childrenMax, "a node has children, and not too many")
        var sum = 0
        for index in 0..<node.count {
            let child = node.child(index)
            check(height(child) + 1 == page.level, "all leaves have the same depth")
            check(node.count(index) == total(child), "a node's count for each child matches that subtree")
            check(node.key(index) == firstKey(child), "a node's key for each child is that subtree's smallest")
            check(index == 0 || node.key(index - 1) <= node.key(index), "keys of children ascend")
            sum += node.count(index)
            checkPage(child, isRoot: false, checkLeaf)
        }
        check(sum == node.total, "a node's total matches its subtree")
    }
}
