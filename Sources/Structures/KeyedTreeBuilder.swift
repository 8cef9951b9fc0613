import Base

/// Bulk-loads a keyed tree from entries in ascending order, without searching or moving any entry.
///
/// Leaves and nodes are left slightly below full, so that the first later insertions don't split all of them.
package struct KeyedTreeBuilder {
    private let hasValues: Bool
    private let inlineMax: Int
    /// The current leaf, and the current node on each level above it, lowest first.
    private var leaf: KeyedLeaf
    private var nodes: [CountedNode] = []

    /// The fill target of a leaf, in bytes of entries and slots.
    private static let leafBytes = KeyedLeaf.bytesMax * 15 / 16
    /// The fill target of a node.
    private static let children = CountedNode.childrenMax * 7 / 8

    package init(hasValues: Bool, inlineMax: Int = KeyedLeaf.inlineBytesMax) {
        self.hasValues = hasValues
        self.inlineMax = inlineMax
        leaf = KeyedTreeBuilder.emptyLeaf(hasValues)
    }

    private static func emptyLeaf(_ hasValues: Bool) -> KeyedLeaf {
        // With the slack that `KeyedLeaf` adds, this is slightly more than `leafBytes`.
        KeyedLeaf(hasValues: hasValues, capacity: leafBytes * 15 / 16)
    }

    /// Appends an entry, which must be greater than all earlier entries.
    package mutating func append(_ key: UInt64, _ member: KeyedElement, value: ByteView = .empty) {
        let count = leaf.count
        check(count == 0 || leaf.key(count - 1) <= key, "entries come in ascending order")
        let bytes = leaf.bytes(of: member, value, inlineMax: inlineMax) + KeyedLeaf.slotBytes
        if count > 0, leaf.liveBytes + bytes > KeyedTreeBuilder.leafBytes {
            add(leaf.page, level: 0)
            leaf = KeyedTreeBuilder.emptyLeaf(hasValues)
        }
        leaf.insert(at: leaf.count, key: key, member: member, value: value, inlineMax: inlineMax)
    }

    /// Adds a completed page to its parent. A full parent is in turn added to its own parent and replaced by a new node.
    private mutating func add(_ page: Page, level: Int) {
        var (page, level) = (page, level)
        while level < nodes.count {
            let node = nodes[level]
            if node.count < KeyedTreeBuilder.children {
                nodes[level] = KeyedTreeBuilder.appending(page, to: node)
                return
            }
            nodes[level] = KeyedTreeBuilder.appending(page, to: KeyedTreeBuilder.emptyNode(level))
            page = node.page
            level += 1
        }
        nodes.append(KeyedTreeBuilder.appending(page, to: KeyedTreeBuilder.emptyNode(level)))
    }

    private static func emptyNode(_ level: Int) -> CountedNode { CountedNode(level: UInt8(level + 1), capacity: children + 4) }

    private static func appending(_ page: Page, to node: CountedNode) -> CountedNode {
        node.inserting(page, key: CountedTree.firstKey(page), count: CountedTree.total(page), at: node.count)
    }

    /// Returns the root, which the caller then owns. The builder must not be used afterwards.
    package mutating func finish() -> Page {
        // Shrink the last leaf to fit.
        let last = leaf.rebuilt(0..<leaf.count)
        leaf.page.release()
        if nodes.isEmpty { return last.page }
        add(last.page, level: 0)
        var level = 0
        while level + 1 < nodes.count {
            add(nodes[level].page, level: level + 1)
            level += 1
        }
        let root = nodes[nodes.count - 1]
        check(root.count > 1, "a root has more than one child")
        return root.page
    }

    /// Releases the pages of an unfinished tree.
    package func discard() {
        leaf.page.release()
        for node in nodes { node.page.release() }
    }
}
