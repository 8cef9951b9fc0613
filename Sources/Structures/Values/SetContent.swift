import Base

/// An unretained, read-only reference to a set's content: an integer set, a packed list, or a table's root. It is valid until the
/// set is changed or freed.
@usableFromInline package struct SetContent {
    @usableFromInline package let page: Page

    @inlinable @inline(__always) package init(page: Page) { self.page = page }

    @inlinable @inline(__always) package var encoding: SetValue.Encoding {
        switch page.kind {
        case .integerSet: .intset
        case .packedList: .listpack
        default: .hashtable
        }
    }

    /// Number of members.
    @inline(__always) package var count: Int { CountedTree.total(page) }

    /// Whether both share the same root page.
    @inline(__always) package func isSame(_ other: SetContent) -> Bool { page.isSame(other.page) }

    /// Whether a member exists.
    @inline(__always)
    package func contains(_ member: PackedElement, seed: UInt64) -> Bool {
        switch encoding {
        case .intset:
            return SetContent.integer(of: member).map { IntegerSet(page: page).contains($0) } ?? false
        case .listpack:
            let list = PackedList(page: page)
            let wanted = member.isInteger ? member : PackedElement(member.bytes)
            return list.find(wanted, from: list.first) != nil
        case .hashtable:
            return member.withBytes { ByteStringTable(root: page, seed: seed).contains($0) }
        }
    }

    /// The member as an integer; nil if it is not a canonical integer.
    @inline(__always)
    static func integer(of member: PackedElement) -> Int64? {
        member.isInteger ? member.integer : PackedElement.canonicalInteger(member.bytes)
    }

    /// Calls `body` with the members in the set's order, until it returns false.
    @inlinable @inline(__always)
    package func forEach(_ body: (PackedElement) -> Bool) {
        switch encoding {
        case .intset:
            let set = IntegerSet(page: page)
            for index in 0..<set.count where !body(PackedElement(integer: set[index])) { return }
        case .listpack:
            let list = PackedList(page: page)
            var position = list.first
            while position < list.end {
                if !body(list.element(at: position)) { return }
                position = list.position(after: position)
            }
        case .hashtable:
            KeyedTree(root: page).forEach { leaf, index in body(PackedElement(raw: leaf.member(index))) }
        }
    }

    /// What `forEach(in:of:seed:_:)` requires of a member.
    package enum Membership { case all, none }

    /// Calls `body` with the members that are in all or in none of `others`, in the set's order, until it returns false.
    package func forEach(in membership: Membership, of others: [SetContent], seed: UInt64, _ body: (PackedElement) -> Bool) {
        let isWanted: Bool = membership == .all
        // Use buffer pointers: a slice or an iterator would do reference counting for every member.
        others.withUnsafeBufferPointer { others in
            if encoding != .hashtable {
                return forEach { member in
                    for other in others where other.contains(member, seed: seed) != isWanted { return true }
                    return body(member)
                }
            }
            // All tables are in the order of the same hash, so they are walked side by side.
            withUnsafeTemporaryAllocation(of: TableCursor.self, capacity: max(1, others.count)) { cursors in
                cursors.initialize(repeating: TableCursor())
                KeyedTree(root: page).forEach { leaf, place in
                    let member: PackedElement = PackedElement(raw: leaf.member(place))
                    for index in others.indices {
                        let other: SetContent = others[index]
                        let isFound: Bool =
                            other.encoding == .hashtable
                            ? cursors[index].advance(to: leaf.key(place), member.bytes, in: KeyedTree(root: other.page))
                            : other.contains(member, seed: seed)
                        if isFound != isWanted { return true }
                    }
                    return body(member)
                }
            }
        }
    }
}

/// Looks up entries of one tree in ascending order. It searches from the root only when it leaves a leaf.
private struct TableCursor {
    private var leaf: KeyedLeaf = KeyedLeaf(page: .none)
    private var index: Int = 0
    /// The leaf's last key. An entry with a smaller key is in no later leaf.
    private var lastKey: UInt64 = 0

    /// Whether the tree has the entry, which must be greater than that of the previous call.
    @inline(__always)
    mutating func advance(to key: UInt64, _ member: ByteView, in tree: KeyedTree) -> Bool {
        if key >= lastKey { return search(key, member, in: tree) }
        while leaf.key(index) < key { index += 1 }
        if leaf.key(index) != key { return false }
        return leaf.member(index).equals(member) || leaf.lowerBound(key, member).isEqual
    }

    @inline(never)
    private mutating func search(_ key: UInt64, _ member: ByteView, in tree: KeyedTree) -> Bool {
        leaf = tree.leaf(for: key, member)
        let found: (index: Int, isEqual: Bool) = leaf.lowerBound(key, member)
        index = found.index
        lastKey = leaf.count == 0 ? 0 : leaf.key(leaf.count - 1)
        return found.isEqual
    }
}
