import Base

/// A compact path from the root of a counted tree to a leaf. It is enough for changes that add or remove no page, which is nearly
/// all changes. Building a full `TreePath` took longer than such a change.
struct CompactTreePath {
    /// The child index at each level, starting at the root, with six bits per level.
    private var indexes: UInt64 = 0
    private(set) var depth = 0
    /// The page at the end of the path.
    private(set) var leaf: Page
    /// Whether any page on the path is shared.
    private(set) var isShared: Bool
    /// Whether a node below the root has so few children that it would try to merge.
    private(set) var isUnderfull = false

    private static let indexBits = 6

    @inline(__always)
    init(root: Page) {
        leaf = root
        isShared = !root.isUnique
    }

    @inline(__always) subscript(level: Int) -> Int {
        Int(indexes >> UInt64(CompactTreePath.indexBits * level) & (1 << UInt64(CompactTreePath.indexBits) - 1))
    }

    /// Extends the path to child `index` of its last node.
    @inline(__always)
    mutating func descend(_ index: Int) {
        check(
            depth < TreePath.depthMax && index < 1 << CompactTreePath.indexBits, "a tree is not deeper than its limit, nor wider")
        let node = CountedNode(page: leaf)
        if depth > 0 && node.count < CountedNode.childrenMin { isUnderfull = true }
        indexes |= UInt64(index) << UInt64(CompactTreePath.indexBits * depth)
        depth += 1
        leaf = node.child(index)
        if !leaf.isUnique { isShared = true }
    }
}
