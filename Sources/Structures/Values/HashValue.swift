import Base

/// A hash: fields with values. Small: a packed list of fields and values in insertion order ("listpack"). Large: a table in the
/// order of the fields' hashes ("hashtable").
@usableFromInline package final class HashValue: ValueObject, CollectionValue {
    /// The size of all fields, values and their slots. Zero while the hash is packed.
    private var tableBytes = 0
    /// The field TTLs; nil if no field has one.
    @usableFromInline package var expiryTimes: FieldExpiries?

    /// An empty hash, which the caller must fill immediately.
    package init() { super.init(.hash, page: PackedList(capacity: 0).page) }

    private init(copying other: HashValue) {
        other.page.retain()
        tableBytes = other.tableBytes
        expiryTimes = other.expiryTimes?.copy()
        super.init(.hash, page: other.page)
    }

    /// Takes ownership of a page.
    package init(page: Page) { super.init(.hash, page: page) }

    /// Takes ownership of a table's root. `bytes` is the size of all fields and values.
    package init(table root: Page, bytes: Int) {
        tableBytes = bytes
        super.init(.hash, page: root)
    }

    package var isBarePage: Bool { isPacked && expiryTimes == nil }
    package var staysEmpty: Bool { false }
    package var elementsToFree: Int { count }
    package static var type: ValueType { .hash }

    @inlinable @inline(__always) package var isPacked: Bool { page.kind == .packedList }

    /// The number of stored fields, including expired ones that are not yet removed.
    @inlinable @inline(__always) package var storedCount: Int { isPacked ? page.count / 2 : CountedTree.total(page) }

    /// The number of unexpired fields.
    package var count: Int { storedCount - (activeExpiries?.expiredCount ?? 0) }

    package var memoryBytes: Int {
        if isBarePage { return allocatedBytes(page.capacity) }
        let bytes = isPacked ? allocatedBytes(page.capacity) : tableBytes + tableBytes / 8
        return ValueObject.objectBytes + bytes + (expiryTimes?.memoryBytes ?? 0)
    }

    package var encodingName: StaticString {
        if !isPacked { return "hashtable" }
        return expiryTimes == nil ? "listpack" : "listpackex"
    }

    package func copy() -> CollectionValue { HashValue(copying: self) }

    package func discard(budget: inout Int) -> Bool {
        if let expiryTimes, !expiryTimes.discard(budget: &budget) { return false }
        var root = page
        defer { page = root }
        return CountedTree.discard(&root, budget: &budget)
    }

    package func sharesContent(with other: ValueObject) -> Bool {
        guard let other = other as? HashValue, page.isSame(other.page) else { return false }
        guard let expiryTimes else { return other.expiryTimes == nil }
        return other.expiryTimes.map { expiryTimes.sharesContent(with: $0) } ?? false
    }

    package func movePages(by mover: any BlockMover, ranks: Range<Int>) {
        page = page.moved(by: mover, ranks: ranks)
        expiryTimes?.order.movePages(by: mover, ranks: ranks)
    }

    package func digest(seed: UInt64) -> Digest {
        var sum = Digest()
        forEachStored { field, value in
            var pair = field.withBytes { Digest($0, seed: seed) }
            pair.append(value.withBytes { Digest($0, seed: seed) })
            if let expiryTime = field.withBytes({ expiryTimes?.expiryTime(of: $0) }) {
                pair.append(UInt64(bitPattern: expiryTime))
            }
            sum.add(pair)
        }
        return sum
    }

    // MARK: Reading

    /// The value of a field; nil if it does not exist. Valid until the next change.
    @inline(__always)
    package func value(of field: ByteView, seed: UInt64) -> PackedElement? {
        if let activeExpiries, activeExpiries.isExpired(field) { return nil }
        if isPacked {
            let list = PackedList(page: page)
            guard let position = list.find(PackedElement(field), from: list.first, skipping: 1) else { return nil }
            return list.element(at: list.position(after: position))
        }
        guard let (leaf, index) = ByteStringTable(root: page, seed: seed).find(field) else { return nil }
        return PackedElement(raw: leaf.value(index))
    }

    /// The value of a field of a hash that is not packed, even if the field has expired.
    package func storedValue(inTable field: ByteView, seed: UInt64) -> ByteView? {
        ByteStringTable(root: page, seed: seed).find(field).map { $0.leaf.value($0.index) }
    }

    /// Calls `body` with each field and its value.
    @inlinable @inline(__always)
    package func forEach(_ body: (_ field: PackedElement, _ value: PackedElement) -> Void) {
        guard let activeExpiries else { return forEachStored(body) }
        forEachStored { field, value in
            if !field.withBytes({ activeExpiries.isExpired($0) }) { body(field, value) }
        }
    }

    /// Like `forEach`, but includes fields that have expired and are not yet removed.
    @inlinable @inline(__always)
    package func forEachStored(_ body: (_ field: PackedElement, _ value: PackedElement) -> Void) {
        if isPacked {
            let list = PackedList(page: page)
            var position = list.first
            while position < list.end {
                let value = list.position(after: position)
                body(list.element(at: position), list.element(at: value))
                position = list.position(after: value)
            }
        } else {
            KeyedTree(root: page).forEach { leaf, index in
                body(PackedElement(raw: leaf.member(index)), PackedElement(raw: leaf.value(index)))
                return true
            }
        }
    }

    /// As `forEachStored(_:)`, from field `rank` on, until `body` returns false.
    @inlinable package func forEachStored(from rank: Int, _ body: (_ field: PackedElement, _ value: PackedElement) -> Bool) {
        if isPacked {
            let list = PackedList(page: page)
            var position = list.position(ofIndex: 2 * rank)
            while position < list.end {
                let value = list.position(after: position)
                if !body(list.element(at: position), list.element(at: value)) { return }
                position = list.position(after: value)
            }
            return
        }
        KeyedTree(root: page).forEach(from: rank) { leaf, index in
            body(PackedElement(raw: leaf.member(index)), PackedElement(raw: leaf.value(index)))
        }
    }

    /// The field at position `rank` in iteration order, and its value.
    package func entry(at rank: Int) -> (field: PackedElement, value: PackedElement) {
        check(rank >= 0 && rank < count, "a field's rank is within bounds")
        if let activeExpiries { return storedEntry(at: activeExpiries.storedRank(rank, in: self)) }
        return storedEntry(at: rank)
    }

    @inline(__always)
    private func storedEntry(at rank: Int) -> (field: PackedElement, value: PackedElement) {
        if isPacked {
            let list = PackedList(page: page)
            let position = list.position(ofIndex: 2 * rank)
            return (list.element(at: position), list.element(at: list.position(after: position)))
        }
        let (leaf, index) = KeyedTree(root: page).entry(at: rank)
        return (PackedElement(raw: leaf.member(index)), PackedElement(raw: leaf.value(index)))
    }

    /// One step of HSCAN. A packed hash is returned in a single step.
    @inlinable package func scan(
        from cursor: UInt64, count: Int, isAligned: Bool, seed: UInt64, _ body: (PackedElement, PackedElement) -> Void
    )
        -> UInt64
    {
        if isPacked {
            forEach(body)
            return 0
        }
        let activeExpiries = self.activeExpiries
        return ByteStringTable(root: page, seed: seed).scan(from: cursor, count: count, isAligned: isAligned) { leaf, index in
            if let activeExpiries, activeExpiries.isExpired(leaf.member(index)) { return }
            body(PackedElement(raw: leaf.member(index)), PackedElement(raw: leaf.value(index)))
        }
    }

    // MARK: Changing

    /// Whether a field or value of this size fits in a packed hash.
    @inline(__always)
    private func fits(_ bytes: Int, _ limits: CollectionLimits) -> Bool {
        bytes <= limits.hashValueBytes && PackedList(page: page).byteCount + bytes <= PackedList.bytesMax
    }

    /// Converts to a table if an upcoming argument is too long for the packed form.
    package func prepare(forBytes bytes: Int, seed: UInt64, limits: CollectionLimits) {
        if isPacked && !fits(bytes, limits) { convert(seed: seed) }
    }

    /// Sets a field; returns true if it is new. Neither argument may point into this hash. The field loses its TTL unless
    /// `keepsExpiry` is set, as it is for increments.
    @inline(__always)
    package func set(
        _ field: ByteView, to value: ByteView, seed: UInt64, limits: CollectionLimits, keepsExpiry: Bool = false
    ) -> Bool {
        let wasExpired = expiryTimes != nil && overwritten(field, keepsExpiry: keepsExpiry)
        return setStored(field, value, seed, limits) || wasExpired
    }

    @inline(__always)
    private func setStored(_ field: ByteView, _ value: ByteView, _ seed: UInt64, _ limits: CollectionLimits) -> Bool {
        if isPacked {
            if fits(field.count, limits) && fits(value.count, limits) { return setPacked(field, value, seed, limits) }
            convert(seed: seed)
        }
        return setInTable(field, value, seed)
    }

    private func setPacked(_ field: ByteView, _ value: ByteView, _ seed: UInt64, _ limits: CollectionLimits) -> Bool {
        var list = PackedList(page: page)
        list.makeUnique()
        let key = PackedElement(field)
        if let position = list.find(key, from: list.first, skipping: 1) {
            list.replace(at: list.position(after: position), with: PackedElement(value))
            page = list.page
            return false
        }
        list.append(key)
        list.append(PackedElement(value))
        page = list.page
        if storedCount > limits.hashEntries { convert(seed: seed) }
        return true
    }

    private func setInTable(_ field: ByteView, _ value: ByteView, _ seed: UInt64) -> Bool {
        journal?.changed(member: field, seed: seed)
        recorder?.willChange(field: field, of: self)
        var table = ByteStringTable(root: page, seed: seed)
        let put = table.put(field, value: value)
        page = table.root
        tableBytes += HashValue.entryBytes(field.count, value.count)
        if case .replaced(let before) = put {
            tableBytes -= HashValue.entryBytes(field.count, before)
            return false
        }
        return true
    }

    package static func entryBytes(_ field: Int, _ value: Int) -> Int {
        KeyedLeaf.accountedBytes(field, inlineMax: KeyedLeaf.inlineBytesMax) + 10
            + KeyedLeaf.accountedBytes(value, inlineMax: KeyedLeaf.inlineBytesMax)
    }

    /// Removes a field; false if it did not exist.
    @inline(__always)
    package func remove(_ field: ByteView, seed: UInt64) -> Bool {
        if expiryTimes != nil, !mayRemove(field) { return false }
        return removeStored(field, seed: seed)
    }

    @inline(__always)
    func removeStored(_ field: ByteView, seed: UInt64) -> Bool {
        if isPacked {
            var list = PackedList(page: page)
            guard let position = list.find(PackedElement(field), from: list.first, skipping: 1) else { return false }
            list.remove(at: list.makeUnique(keeping: position), count: 2)
            page = list.page
            return true
        }
        recorder?.willChange(field: field, of: self)
        var table = ByteStringTable(root: page, seed: seed)
        guard let valueBytes = table.removeValue(field) else { return false }
        journal?.changed(member: field, seed: seed)
        tableBytes -= HashValue.entryBytes(field.count, valueBytes)
        page = table.root
        return true
    }

    /// Gives a field of a hash that is not packed its earlier value and TTL, or removes it, whether or not it has expired.
    package func restore(_ field: ByteView, to value: ByteView?, expiryTime: Int64?, seed: UInt64, now: Int64) {
        expiryTimes?.invalidateRanks()
        _ = removeExpiry(ofField: field)
        guard let value else {
            _ = removeStored(field, seed: seed)
            return
        }
        _ = setInTable(field, value, seed)
        if let expiryTime { setExpiry(expiryTime, ofField: field, seed: seed, now: now) }
    }

    private func convert(seed: UInt64) {
        var table = ByteStringTable(root: KeyedLeaf(hasValues: true).page, seed: seed)
        forEachStored { field, value in
            field.withBytes { name in
                value.withBytes { bytes in
                    let put = table.put(name, value: bytes)
                    check(put == .inserted, "fields of a hash differ")
                    tableBytes += HashValue.entryBytes(name.count, bytes.count)
                }
            }
        }
        page.release()
        page = table.root
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        if isPacked {
            PackedList(page: page)._checkInvariants()
            check(page.count % 2 == 0, "every field has a value")
            check(tableBytes == 0, "a packed hash has no table bytes accounted")
        } else {
            KeyedTree(root: page)._checkInvariants()
            var bytes = 0
            forEachStored { bytes += HashValue.entryBytes($0.bytes.count, $1.bytes.count) }
            check(bytes == tableBytes, "a hash's byte count matches its entries")
        }
        expiryTimes?._checkInvariants(of: self)
    }
}
