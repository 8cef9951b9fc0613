import Base

/// The consumer groups of a stream, ordered by name: a counted tree with one group per leaf.
@usableFromInline package struct StreamGroupTree {
    /// Nil if there are no groups.
    @usableFromInline var tree: CountedTree?
    /// The estimated memory of all groups.
    package private(set) var bytes = 0
    /// The number of consumers and pending entries of all groups: the cost of freeing them.
    package private(set) var elements = 0
    /// The number of released entries of all groups.
    package private(set) var releasedCount: Int = 0

    init() {}

    /// A tree with one group, which it takes over.
    init(_ group: StreamGroup) { insert(group) }

    /// A copy that shares the pages; retains the root.
    func shared() -> StreamGroupTree {
        tree?.root.retain()
        return self
    }

    func release() { tree?.root.release() }

    @inlinable package var count: Int { tree?.count ?? 0 }

    // MARK: Finding

    private static func first(_ page: Page) -> StreamGroup {
        var page = page
        while page.kind == .inner { page = CountedNode(page: page).child(0) }
        return StreamGroup(page: page)
    }

    /// The index of the child that contains the group `name`, or would contain it.
    private static func childIndex(_ node: CountedNode, _ key: UInt64, _ name: ByteView) -> Int {
        var low = node.childrenBelow(key)
        var high = key == .max ? node.count : node.childrenBelow(key + 1)
        while low < high {
            let middle = (low + high) / 2
            if first(node.child(middle)).name.compare(name) <= 0 { low = middle + 1 } else { high = middle }
        }
        return max(low - 1, 0)
    }

    /// Looks up a group by name for reading; valid until the next change.
    func find(_ name: ByteView) -> StreamGroup? {
        guard var page = tree?.root else { return nil }
        let key = StreamGroup.key(name)
        while page.kind == .inner {
            let node = CountedNode(page: page)
            page = node.child(StreamGroupTree.childIndex(node, key, name))
        }
        let group = StreamGroup(page: page)
        return group.name.equals(name) ? group : nil
    }

    /// Calls `body` with the groups in the order of their names.
    @usableFromInline func forEach(_ body: (StreamGroup) -> Void) {
        guard let tree else { return }
        for rank in 0..<tree.count { body(StreamGroup(page: tree.locate(rank).leaf)) }
    }

    /// The group at position `rank` in name order.
    package func group(at rank: Int) -> StreamGroup {
        guard let tree, rank >= 0, rank < tree.count else {
            unreachable("a group's rank is within bounds")
        }
        return StreamGroup(page: tree.locate(rank).leaf)
    }

    /// The number of groups whose names come before `name`.
    package func countBelow(_ name: ByteView) -> Int {
        var (low, high): (Int, Int) = (0, count)
        while low < high {
            let middle: Int = (low + high) / 2
            if group(at: middle).name.compare(name) < 0 { low = middle + 1 } else { high = middle }
        }
        return low
    }

    /// Whether both trees share the same root page.
    func isSame(as other: StreamGroupTree) -> Bool { tree?.root.start == other.tree?.root.start }

    // MARK: Changing

    /// A group that is being changed, with its earlier sizes for `finish`.
    package struct Edit {
        package internal(set) var group: StreamGroup
        fileprivate let bytes: Int
        fileprivate let elements: Int
        fileprivate let releasedCount: Int
    }

    private static func path(_ tree: CountedTree, _ name: ByteView) -> TreePath {
        var path = TreePath(root: tree.root)
        let key = StreamGroup.key(name)
        while path.leaf.kind == .inner { path.descend(childIndex(CountedNode(page: path.leaf), key, name)) }
        return path
    }

    private static func elements(_ group: StreamGroup) -> Int { group.pendingCount + group.consumerCount }

    /// Opens the group `name` for changing; nil if it does not exist. Nothing else may be changed until `finish`.
    mutating func edit(_ name: ByteView) -> Edit? {
        guard let group = findUnshared(name) ?? unshare(name) else { return nil }
        return Edit(
            group: group, bytes: group.bytes, elements: StreamGroupTree.elements(group), releasedCount: group.releasedCount)
    }

    /// Finds a group if neither it nor an ancestor is shared. It can then be changed in place, because the nodes store only its
    /// name and count, which stay the same.
    @inline(__always)
    private func findUnshared(_ name: ByteView) -> StreamGroup? {
        guard var page = tree?.root else { return nil }
        let key = StreamGroup.key(name)
        while page.kind == .inner {
            if !page.isUnique { return nil }
            let node = CountedNode(page: page)
            page = node.child(StreamGroupTree.childIndex(node, key, name))
        }
        let group = StreamGroup(page: page)
        return page.isUnique && group.name.equals(name) ? group : nil
    }

    /// Replaces a shared group with a copy; nil if the group does not exist.
    @inline(never)
    private mutating func unshare(_ name: ByteView) -> StreamGroup? {
        guard let tree else { return nil }
        let path = StreamGroupTree.path(tree, name)
        let found = StreamGroup(page: path.leaf)
        if !found.name.equals(name) { return nil }
        check(path.isLeafShared, "an unshared group is changed in place")
        let copy = found.copied()
        self.tree?.commit(path, leaf: copy.page)
        return copy
    }

    /// Completes an edit and updates the size totals.
    @inline(__always)
    mutating func finish(_ edit: Edit) {
        bytes += edit.group.bytes - edit.bytes
        elements += StreamGroupTree.elements(edit.group) - edit.elements
        releasedCount += edit.group.releasedCount - edit.releasedCount
    }

    /// Drops the indexes that may lack a pending ID after `lastID`, which a new entry can get again.
    @inline(never)
    mutating func dropClaimIndexes(after lastID: StreamID) {
        guard let next = lastID.next else { return }
        for rank in 0..<count where group(at: rank).hasClaimIndex && group(at: rank).firstPending(from: next) != nil {
            guard let edit = group(at: rank).name.array.withView({ edit($0) }) else { continue }
            edit.group.dropClaimIndex()
            finish(edit)
        }
    }

    /// Adds a group and takes ownership of it. Its name must be new.
    mutating func insert(_ group: StreamGroup) {
        bytes += group.bytes
        elements += StreamGroupTree.elements(group)
        releasedCount += group.releasedCount
        guard let tree else {
            self.tree = CountedTree(root: group.page)
            return
        }
        let path = StreamGroupTree.path(tree, group.name)
        let order = StreamGroup(page: path.leaf).name.compare(group.name)
        check(order != 0, "a group's name is new")
        // The existing leaf stays or becomes the sibling. If it is shared, `commit` releases it, so retain it first.
        if path.isLeafShared { path.leaf.retain() }
        if order < 0 {
            self.tree?.commit(path, leaf: path.leaf, sibling: group.page)
        } else {
            self.tree?.commit(path, leaf: group.page, sibling: path.leaf)
        }
    }

    /// Removes a group and transfers a reference to the caller; nil if it does not exist.
    mutating func remove(_ name: ByteView) -> StreamGroup? {
        guard let tree else { return nil }
        let path = StreamGroupTree.path(tree, name)
        let group = StreamGroup(page: path.leaf)
        if !group.name.equals(name) { return nil }
        remove(path)
        return group
    }

    /// Removes the path's group from the tree without releasing it.
    private mutating func remove(_ path: TreePath) {
        let group = StreamGroup(page: path.leaf)
        bytes -= group.bytes
        elements -= StreamGroupTree.elements(group)
        releasedCount -= group.releasedCount
        if path.depth == 0 {
            tree = nil
            return
        }
        // If the leaf is shared, `commit` releases the tree's reference, so retain one for the caller.
        if path.isLeafShared { path.leaf.retain() }
        tree?.commit(path, leaf: StreamNode.empty().page, mayShrink: true)
    }

    /// Frees part of an unused tree. Returns true when the rest can be freed at once.
    mutating func discard(budget: inout Int) -> Bool {
        while let tree {
            if budget <= 0 { return false }
            let path = tree.path(to: tree.count - 1).path
            let group = StreamGroup(page: path.leaf)
            if path.isLeafShared { return true }
            if !group.discard(budget: &budget) { return false }
            // What remains of the group is small.
            budget -= 1
            remove(path)
            group.page.release()
        }
        return true
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        guard let tree else {
            check(bytes == 0 && elements == 0, "a tree without groups has a zero count and size")
            return
        }
        tree._checkInvariants { StreamGroup(page: $0)._checkInvariants() }
        var (bytes, elements, last) = (0, 0, [UInt8]?.none)
        forEach { group in
            bytes += group.bytes
            elements += StreamGroupTree.elements(group)
            if let last { check(last.withView { $0.compare(group.name) } < 0, "groups ascend by name") }
            last = group.name.array
        }
        check(bytes == self.bytes && elements == self.elements, "the groups' memory is counted")
    }
}
