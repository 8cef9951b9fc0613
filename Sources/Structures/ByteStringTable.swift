import Base

/// A hash table of byte strings, optionally with values. It is a `KeyedTree` ordered by the members' seeded hashes.
///
/// The order depends only on the members and the seed. So a cursor, which is a hash position, stays valid on any node while the
/// table grows or shrinks. Picking a random rank gives a uniformly random entry.
@usableFromInline package struct ByteStringTable {
    @usableFromInline package var tree: KeyedTree
    @usableFromInline package let seed: UInt64

    /// A handle on an existing table.
    @inlinable @inline(__always)
    package init(root: Page, seed: UInt64, inlineMax: Int = KeyedLeaf.inlineBytesMax) {
        tree = KeyedTree(root: root, inlineMax: inlineMax)
        self.seed = seed
    }

    @inlinable @inline(__always) package var root: Page { tree.root }
    @inlinable @inline(__always) package var count: Int { tree.count }

    /// The leaf and index of `member`; nil if it does not exist. Valid until the next change.
    @inlinable @inline(__always)
    package func find(_ member: ByteView) -> (leaf: KeyedLeaf, index: Int)? { tree.find(hash(member, seed: seed), member) }

    @inline(__always)
    func contains(_ member: ByteView) -> Bool { find(member) != nil }

    /// Adds a member, or replaces its value if `replacing` is set.
    @inline(__always)
    package mutating func put(
        _ member: ByteView, value: ByteView = .empty, replacing: Bool = true, blob: Page? = nil
    ) -> KeyedTree.Put {
        tree.put(hash(member, seed: seed), KeyedElement(member, blob: blob), value: value, replacing: replacing)
    }

    /// Removes a member; false if it did not exist.
    @inline(__always)
    mutating func remove(_ member: ByteView) -> Bool { tree.removeValue(hash(member, seed: seed), member) != nil }

    /// Removes a member. Returns the size of its value (0 in a table without values), or nil if it did not exist.
    @inline(__always)
    mutating func removeValue(_ member: ByteView) -> Int? { tree.removeValue(hash(member, seed: seed), member) }

    /// An aligned cursor has this many zero bits at its end.
    @inlinable package static var alignedCursorBits: UInt64 { 20 }
    /// The number of leading hash bits in a cursor.
    private static let cursorBits: UInt64 = 48

    /// Calls `body` with about `count` entries from `cursor` on (0 is the beginning); returns the next cursor, or 0 at the end.
    /// An entry that exists from the first call to the last is seen exactly once.
    ///
    /// - Parameter isAligned: whether the next cursor must end in `alignedCursorBits` zeros.
    @usableFromInline func scan(from cursor: UInt64, count: Int, isAligned: Bool = false, _ body: (KeyedLeaf, Int) -> Void)
        -> UInt64
    {
        if cursor >> ByteStringTable.cursorBits != 0 { return 0 }
        let shift = 64 - ByteStringTable.cursorBits
        let stepBits: UInt64 = isAligned ? ByteStringTable.alignedCursorBits : 0
        var seen = 0
        var last: UInt64 = 0
        var next: UInt64 = 0
        tree.forEach(from: tree.countBelow(cursor << shift)) { leaf, index in
            let position = leaf.key(index) >> (shift + stepBits)
            // Members with the same cursor position are returned together.
            if seen >= count && position != last {
                next = (last + 1) << stepBits
                return false
            }
            body(leaf, index)
            seen += 1
            last = position
            return true
        }
        return next
    }
}
