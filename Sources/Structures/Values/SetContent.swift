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
}
