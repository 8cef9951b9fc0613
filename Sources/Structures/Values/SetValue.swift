import Base

/// A set. Small: sorted integers ("intset") if all members are integers, or a packed list in insertion order ("listpack").
/// Large: a table in the order of the members' hashes ("hashtable").
@usableFromInline package final class SetValue: ValueObject, CollectionValue {
    /// The size of all members and their slots. Zero unless the set is a table.
    private var tableBytes = 0

    /// The encodings of sets.
    @usableFromInline package enum Encoding { case intset, listpack, hashtable }

    /// An empty set with the given encoding, which the caller must fill immediately.
    package init(_ encoding: Encoding) {
        switch encoding {
        case .intset: super.init(.set, page: IntegerSet().page)
        case .listpack: super.init(.set, page: PackedList(capacity: 0).page)
        case .hashtable: super.init(.set, page: KeyedLeaf(hasValues: false).page)
        }
    }

    /// An empty set in the encoding that suits its first member and expected size.
    package convenience init(for member: ByteView, sizeHint: Int, limits: CollectionLimits) {
        if sizeHint <= limits.setIntegers && PackedElement.canonicalInteger(member) != nil {
            self.init(.intset)
        } else {
            self.init(sizeHint <= limits.setEntries ? .listpack : .hashtable)
        }
    }

    private init(copying other: SetValue) {
        other.page.retain()
        tableBytes = other.tableBytes
        super.init(.set, page: other.page)
    }

    /// Takes ownership of a page.
    package init(page: Page) { super.init(.set, page: page) }

    /// Takes ownership of a table's root. `bytes` is the size of all members.
    package init(table root: Page, bytes: Int) {
        tableBytes = bytes
        super.init(.set, page: root)
    }

    package var isBarePage: Bool { encoding != .hashtable }
    package var staysEmpty: Bool { false }
    package var elementsToFree: Int { count }
    package static var type: ValueType { .set }

    @inlinable @inline(__always) package var encoding: Encoding { content.encoding }

    package var count: Int { CountedTree.total(page) }

    package var memoryBytes: Int {
        switch encoding {
        case .intset: allocatedBytes(page.capacity)
        case .listpack: allocatedBytes(page.capacity)
        case .hashtable: ValueObject.objectBytes + tableBytes + tableBytes / 8
        }
    }

    package var encodingName: StaticString {
        switch encoding {
        case .intset: "intset"
        case .listpack: "listpack"
        case .hashtable: "hashtable"
        }
    }

    package func copy() -> CollectionValue { SetValue(copying: self) }

    package func discard(budget: inout Int) -> Bool {
        var root = page
        defer { page = root }
        return CountedTree.discard(&root, budget: &budget)
    }

    package func sharesContent(with other: ValueObject) -> Bool {
        guard let other = other as? SetValue else { return false }
        return page.isSame(other.page)
    }

    package func movePages(by mover: any BlockMover, ranks: Range<Int>) {
        page = page.moved(by: mover, ranks: ranks)
    }

    package func digest(seed: UInt64) -> Digest {
        var sum = Digest()
        forEach { member in
            sum.add(member.withBytes { Digest($0, seed: seed) })
            return true
        }
        return sum
    }

    // MARK: Reading

    /// The content, for reading until the set is changed or freed.
    @inlinable @inline(__always) package var content: SetContent { SetContent(page: page) }

    /// Whether a member exists.
    @inline(__always)
    package func contains(_ member: PackedElement, seed: UInt64) -> Bool { content.contains(member, seed: seed) }

    /// Calls `body` with the members in the set's order, until it returns false.
    @inlinable @inline(__always)
    package func forEach(_ body: (PackedElement) -> Bool) { content.forEach(body) }

    /// As `forEach(_:)`, from member `rank` on.
    @inlinable package func forEach(from rank: Int, _ body: (PackedElement) -> Bool) {
        switch encoding {
        case .intset:
            let set = IntegerSet(page: page)
            for index in rank..<set.count where !body(PackedElement(integer: set[index])) { return }
        case .listpack:
            let list = PackedList(page: page)
            var position = list.position(ofIndex: rank)
            while position < list.end {
                if !body(list.element(at: position)) { return }
                position = list.position(after: position)
            }
        case .hashtable:
            KeyedTree(root: page).forEach(from: rank) { leaf, index in body(PackedElement(raw: leaf.member(index))) }
        }
    }

    /// The member at position `rank` in iteration order; valid until the next change.
    package func member(at rank: Int) -> PackedElement {
        check(rank >= 0 && rank < count, "a member's rank is within bounds")
        switch encoding {
        case .intset:
            return PackedElement(integer: IntegerSet(page: page)[rank])
        case .listpack:
            let list = PackedList(page: page)
            return list.element(at: list.position(ofIndex: rank))
        case .hashtable:
            let (leaf, index) = KeyedTree(root: page).entry(at: rank)
            return PackedElement(raw: leaf.member(index))
        }
    }

    /// One step of SSCAN. A small set is returned in a single step.
    @inlinable package func scan(from cursor: UInt64, count: Int, isAligned: Bool, seed: UInt64, _ body: (PackedElement) -> Void)
        -> UInt64
    {
        if encoding != .hashtable {
            forEach { member in
                body(member)
                return true
            }
            return 0
        }
        return ByteStringTable(root: page, seed: seed).scan(from: cursor, count: count, isAligned: isAligned) { leaf, index in
            body(PackedElement(raw: leaf.member(index)))
        }
    }

    // MARK: Changing (members must not point into this set)

    /// Converts to a table if `sizeHint` members are too many for the current encoding.
    package func prepare(sizeHint: Int, seed: UInt64, limits: CollectionLimits) {
        switch encoding {
        case .intset where sizeHint > limits.setIntegers: convertToTable(seed: seed)
        case .listpack where sizeHint > limits.setEntries: convertToTable(seed: seed)
        default: break
        }
    }

    /// Adds a member; false if it already existed.
    @inline(__always)
    package func add(_ member: PackedElement, seed: UInt64, limits: CollectionLimits) -> Bool {
        switch encoding {
        case .hashtable: return member.withBytes { addToTable($0, seed: seed) }
        case .intset: return addToIntegers(member, seed, limits)
        case .listpack: return addToList(member, seed, limits)
        }
    }

    private func addToTable(_ member: ByteView, seed: UInt64) -> Bool {
        var table = ByteStringTable(root: page, seed: seed)
        let put = table.put(member, replacing: false)
        page = table.root
        if put != .inserted { return false }
        journal?.changed(member: member, seed: seed)
        recorder?.toggles(member: member, isAdded: true, of: self)
        tableBytes += SetValue.entryBytes(member.count)
        return true
    }

    private func addToIntegers(_ member: PackedElement, _ seed: UInt64, _ limits: CollectionLimits) -> Bool {
        if let value = SetContent.integer(of: member) {
            var set = IntegerSet(page: page)
            if set.contains(value) { return false }
            set.makeUnique()
            _ = set.insert(value)
            page = set.page
            if set.count > min(limits.setIntegers, 1 << 30) { convertToTable(seed: seed) }
            return true
        }
        let longest = longestInteger
        if count < limits.setEntries && max(member.byteCount, longest) <= limits.setValueBytes {
            convertToList()
            return addToList(member, seed, limits)
        }
        convertToTable(seed: seed)
        return member.withBytes { addToTable($0, seed: seed) }
    }

    /// The length of the longest decimal text among an integer set's members.
    private var longestInteger: Int {
        let set = IntegerSet(page: page)
        if set.count == 0 { return 0 }
        return max(PackedElement(integer: set[0]).byteCount, PackedElement(integer: set[set.count - 1]).byteCount)
    }

    private func addToList(_ member: PackedElement, _ seed: UInt64, _ limits: CollectionLimits) -> Bool {
        var list = PackedList(page: page)
        let element = member.isInteger ? member : PackedElement(member.bytes)
        if list.find(element, from: list.first) != nil { return false }
        let bytes = element.byteCount
        if list.count < limits.setEntries && bytes <= limits.setValueBytes && list.byteCount + bytes <= PackedList.bytesMax {
            list.makeUnique()
            list.append(element)
            page = list.page
            return true
        }
        convertToTable(seed: seed)
        return element.withBytes { addToTable($0, seed: seed) }
    }

    /// Removes a member; false if it did not exist.
    @inline(__always)
    package func remove(_ member: PackedElement, seed: UInt64) -> Bool {
        switch encoding {
        case .intset:
            var set = IntegerSet(page: page)
            guard let value = SetContent.integer(of: member), set.contains(value) else { return false }
            set.makeUnique()
            let removed = set.remove(value)
            page = set.page
            return removed
        case .listpack:
            var list = PackedList(page: page)
            let wanted = member.isInteger ? member : PackedElement(member.bytes)
            guard let position = list.find(wanted, from: list.first) else { return false }
            list.remove(at: list.makeUnique(keeping: position))
            page = list.page
            return true
        case .hashtable:
            var table = ByteStringTable(root: page, seed: seed)
            let removed = member.withBytes { table.remove($0) }
            page = table.root
            if removed { tableBytes -= SetValue.entryBytes(member.byteCount) }
            if removed, let journal { member.withBytes { journal.changed(member: $0, seed: seed) } }
            if removed, let recorder { member.withBytes { recorder.toggles(member: $0, isAdded: false, of: self) } }
            return removed
        }
    }

    /// Removes the member at position `rank` in iteration order.
    @inline(__always)
    package func remove(at rank: Int) {
        check(rank >= 0 && rank < count, "a member's rank is within bounds")
        switch encoding {
        case .intset:
            var set = IntegerSet(page: page)
            let value = set[rank]
            set.makeUnique()
            _ = set.remove(value)
            page = set.page
        case .listpack:
            var list = PackedList(page: page)
            list.makeUnique()
            list.remove(at: list.position(ofIndex: rank))
            page = list.page
        case .hashtable:
            var tree = KeyedTree(root: page)
            let (leaf, index) = tree.entry(at: rank)
            tableBytes -= SetValue.entryBytes(leaf.member(index).count)
            journal?.changed(member: leaf.member(index), at: leaf.key(index))
            recorder?.toggles(member: leaf.member(index), isAdded: false, of: self)
            tree.remove(fromRank: rank)
            page = tree.root
        }
    }

    /// Converts to an integer set if all members are integers and their count is within the limit.
    package func convertToIntegersIfPossible(limits: CollectionLimits) {
        check(journal == nil, "only a new set becomes an integer set")
        if encoding == .intset || count > min(limits.setIntegers, 1 << 30) { return }
        var set = IntegerSet()
        var isPossible = true
        forEach { member in
            if let value = SetContent.integer(of: member) { _ = set.insert(value) } else { isPossible = false }
            return isPossible
        }
        if isPossible {
            page.release()
            page = set.page
            tableBytes = 0
        } else {
            set.page.release()
        }
    }

    private func convertToList() {
        var list = PackedList(capacity: IntegerSet(page: page).bytes.count)
        forEach { member in
            list.append(member)
            return true
        }
        page.release()
        page = list.page
    }

    private func convertToTable(seed: UInt64) {
        var table = ByteStringTable(root: KeyedLeaf(hasValues: false).page, seed: seed)
        forEach { member in
            member.withBytes { bytes in
                let put = table.put(bytes, replacing: false)
                check(put == .inserted, "members of a set differ")
                tableBytes += SetValue.entryBytes(bytes.count)
            }
            return true
        }
        page.release()
        page = table.root
    }

    @inlinable package static func entryBytes(_ member: Int) -> Int {
        KeyedLeaf.accountedBytes(member, inlineMax: KeyedLeaf.inlineBytesMax) + 10
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        check(encoding == .hashtable || tableBytes == 0, "a packed set has no table bytes accounted")
        switch encoding {
        case .intset: IntegerSet(page: page)._checkInvariants()
        case .listpack: PackedList(page: page)._checkInvariants()
        case .hashtable:
            KeyedTree(root: page)._checkInvariants()
            var bytes = 0
            forEach { member in
                bytes += SetValue.entryBytes(member.bytes.count)
                return true
            }
            check(bytes == tableBytes, "a set's byte count matches its entries")
        }
    }
}
