import Base

/// A sorted set. Small: a packed list of members and scores in order ("listpack"). Large: an `OrderedTable`, which reports itself
/// as "skiplist" because it replaces Redis's skip list.
///
/// Ranks count in ascending order of (score, member bytes). A score is never NaN; -0 is kept as 0.
@usableFromInline package final class SortedSetValue: ValueObject, CollectionValue {
    /// The root of `OrderedTable.index`; `Page.none` in the small form. Owned.
    @usableFromInline package var indexPage = Page.none
    /// The accounted size of all members in the large form.
    private var indexBytes = 0

    /// An empty sorted set, which the caller must fill immediately.
    package init() { super.init(.sortedSet, page: PackedList(capacity: 0).page) }

    /// An empty sorted set in the encoding that suits the expected size and member length.
    package convenience init(sizeHint: Int, memberBytesMax: Int, seed: UInt64, limits: CollectionLimits) {
        self.init()
        prepare(sizeHint: sizeHint, memberBytesMax: memberBytesMax, seed: seed, limits: limits)
    }

    private init(copying other: SortedSetValue) {
        other.page.retain()
        indexPage = other.indexPage
        indexBytes = other.indexBytes
        if !other.indexPage.isNone { other.indexPage.retain() }
        super.init(.sortedSet, page: other.page)
    }

    /// Takes ownership of a page.
    package init(page: Page) { super.init(.sortedSet, page: page) }

    /// Takes ownership of a table's trees. `bytes` is the size of all members.
    package init(table: OrderedTable, bytes: Int) {
        indexPage = table.index.root
        indexBytes = bytes
        super.init(.sortedSet, page: table.order.root)
    }

    deinit { if !indexPage.isNone { indexPage.release() } }

    package var isBarePage: Bool { isPacked }
    package var staysEmpty: Bool { false }
    package var elementsToFree: Int { count }
    package static var type: ValueType { .sortedSet }

    @inlinable @inline(__always) package var isPacked: Bool { indexPage.isNone }
    @inlinable @inline(__always) package var list: PackedList { PackedList(page: page) }

    @usableFromInline package var count: Int { isPacked ? page.count / 2 : CountedTree.total(page) }

    package var memoryBytes: Int {
        if isPacked { return allocatedBytes(page.capacity) }
        return ValueObject.objectBytes + 48 + indexBytes + indexBytes / 8
    }

    package var encodingName: StaticString { isPacked ? "listpack" : "skiplist" }

    package func copy() -> CollectionValue { SortedSetValue(copying: self) }

    package func discard(budget: inout Int) -> Bool {
        if !isPacked {
            var root = indexPage
            let isDone = CountedTree.discard(&root, budget: &budget)
            indexPage = root
            if !isDone { return false }
        }
        var root = page
        defer { page = root }
        return CountedTree.discard(&root, budget: &budget)
    }

    package func sharesContent(with other: ValueObject) -> Bool {
        guard let other = other as? SortedSetValue else { return false }
        return page.isSame(other.page) && indexPage.start == other.indexPage.start
    }

    package func movePages(by mover: any BlockMover, ranks: Range<Int>) {
        page = page.moved(by: mover, ranks: ranks)
        indexPage = indexPage.moved(by: mover, ranks: ranks)
    }

    package func digest(seed: UInt64) -> Digest {
        var sum = Digest()
        forEach { member, score in
            var pair = member.withBytes { Digest($0, seed: seed) }
            pair.append(score.bitPattern)
            sum.add(pair)
            return true
        }
        return sum
    }

    // MARK: Scores in packed lists

    /// Encodes a score for a packed list: as an integer if it is one, otherwise as the eight bytes of the double.
    @inlinable @inline(__always)
    package static func withElement<Result>(of score: Double, _ body: (PackedElement) -> Result) -> Result {
        if score.magnitude < 9_007_199_254_740_992 && score == Double(Int64(score)) {
            return body(PackedElement(integer: Int64(score)))
        }
        return withUnsafeBytes(of: score.bitPattern.littleEndian) { body(PackedElement(raw: ByteView($0))) }
    }

    @inlinable @inline(__always)
    static func score(_ element: PackedElement) -> Double {
        element.isInteger ? Double(element.integer) : Double(bitPattern: element.bytes.integer(at: 0, as: UInt64.self))
    }

    @inlinable @inline(__always)
    func packedScore(after position: Int) -> Double {
        SortedSetValue.score(list.element(at: list.position(after: position)))
    }

    // MARK: Reading

    @inlinable @inline(__always)
    func table(seed: UInt64) -> OrderedTable { OrderedTable(order: page, index: indexPage, seed: seed) }

    /// The score of a member; nil if it does not exist.
    @inlinable @inline(__always)
    package func score(of member: ByteView, seed: UInt64) -> Double? {
        if !isPacked { return table(seed: seed).score(of: member) }
        guard let position = list.find(PackedElement(member), from: list.first, skipping: 1) else { return nil }
        return packedScore(after: position)
    }

    /// The rank and score of a member; nil if it does not exist.
    package func rank(of member: ByteView, seed: UInt64) -> (rank: Int, score: Double)? {
        if !isPacked {
            let table = self.table(seed: seed)
            guard let score = table.score(of: member) else { return nil }
            return (table.rank(of: member, score: score), score)
        }
        let wanted = PackedElement(member)
        var position = list.first
        var rank = 0
        while position < list.end {
            if list.element(at: position).equals(wanted) { return (rank, packedScore(after: position)) }
            position = list.position(after: list.position(after: position))
            rank += 1
        }
        return nil
    }

    /// The number of members whose score is less than `score`, or less than or equal if `orEqual` is set.
    package func count(below score: Double, orEqual: Bool) -> Int {
        if !isPacked {
            let key = OrderedTable.key(score)
            // No score has the key `UInt64.max`, so `key + 1` can't overflow.
            return KeyedTree(root: page).countBelow(orEqual ? key + 1 : key)
        }
        let list = self.list
        guard let last = packedLastScore else { return 0 }
        // A score above all members needs no walk.
        if last < score || orEqual && last == score { return count }
        var position = list.first
        var rank = 0
        while position < list.end {
            let index = list.position(after: position)
            let here = SortedSetValue.score(list.element(at: index))
            if here > score || !orEqual && here == score { break }
            position = list.position(after: index)
            rank += 1
        }
        return rank
    }

    /// The greatest score of a packed list; nil if it is empty.
    private var packedLastScore: Double? {
        let list = self.list
        return list.count == 0 ? nil : SortedSetValue.score(list.element(at: list.position(before: list.end)))
    }

    /// Calls `body` with the members whose scores are `low` or greater, and less than `high`, ascending, until it returns false.
    @inline(__always)
    package func forEach(fromScore low: Double, below high: Double, _ body: (PackedElement, Double) -> Bool) {
        if !isPacked {
            let tree = KeyedTree(root: page)
            let end = OrderedTable.key(high)
            tree.forEach(fromKey: OrderedTable.key(low)) { leaf, index in
                let key = leaf.key(index)
                return key < end && body(PackedElement(raw: leaf.member(index)), OrderedTable.score(key))
            }
            return
        }
        guard let last = packedLastScore, last >= low else { return }
        let list = self.list
        var position = list.first
        while position < list.end {
            let index = list.position(after: position)
            let score = SortedSetValue.score(list.element(at: index))
            if score >= high || score >= low && !body(list.element(at: position), score) { return }
            position = list.position(after: index)
        }
    }

    /// Number of members less than `member`, or not greater if `orEqual` is set. All members must have the same score.
    package func count(belowMember member: ByteView, orEqual: Bool) -> Int {
        let (rank, isEqual) = rank(amongEqual: member)
        return isEqual && orEqual ? rank + 1 : rank
    }

    /// Number of members less than `member`, and whether it exists. All members must have the same score.
    package func rank(amongEqual member: ByteView) -> (rank: Int, isEqual: Bool) {
        if count == 0 { return (0, false) }
        if !isPacked { return KeyedTree(root: page).rank(of: CountedTree.firstKey(page), member) }
        let list = self.list
        var position = list.first
        var rank = 0
        while position < list.end {
            let order = list.element(at: position).withBytes { $0.compare(member) }
            if order >= 0 { return (rank, order == 0) }
            position = list.position(after: list.position(after: position))
            rank += 1
        }
        return (rank, false)
    }

    /// The member at `rank` and its score; valid until the next change.
    package func entry(at rank: Int) -> (member: PackedElement, score: Double) {
        check(rank >= 0 && rank < count, "a member's rank is within bounds")
        if isPacked {
            let position = list.position(ofIndex: 2 * rank)
            return (list.element(at: position), packedScore(after: position))
        }
        let (leaf, place) = KeyedTree(root: page).entry(at: rank)
        return (PackedElement(raw: leaf.member(place)), OrderedTable.score(leaf.key(place)))
    }

    /// Calls `body` with up to `limit` members from `rank` on, ascending, until it returns false.
    @inlinable @inline(__always)
    package func forEach(from rank: Int = 0, limit: Int = .max, _ body: (PackedElement, Double) -> Bool) {
        if isPacked {
            var position = list.position(ofIndex: 2 * min(rank, count))
            var left = limit
            while position < list.end && left > 0 {
                let score = list.position(after: position)
                if !body(list.element(at: position), SortedSetValue.score(list.element(at: score))) { return }
                position = list.position(after: score)
                left -= 1
            }
            return
        }
        KeyedTree(root: page).forEach(from: rank, limit: limit) { leaf, place in
            body(PackedElement(raw: leaf.member(place)), OrderedTable.score(leaf.key(place)))
        }
    }

    /// Calls `body` with up to `limit` members from `rank` on, descending, until it returns false.
    @inlinable package func forEachReversed(from rank: Int, limit: Int = .max, _ body: (PackedElement, Double) -> Bool) {
        if rank < 0 { return }
        if isPacked {
            var position = list.position(ofIndex: 2 * (rank + 1))
            var left = limit
            while position > list.first && left > 0 {
                let score = list.position(before: position)
                position = list.position(before: score)
                if !body(list.element(at: position), SortedSetValue.score(list.element(at: score))) { return }
                left -= 1
            }
            return
        }
        KeyedTree(root: page).forEachReversed(from: rank, limit: limit) { leaf, place in
            body(PackedElement(raw: leaf.member(place)), OrderedTable.score(leaf.key(place)))
        }
    }

    /// One step of ZSCAN. A small sorted set is returned in a single step.
    @inlinable package func scan(
        from cursor: UInt64, count: Int, isAligned: Bool, seed: UInt64, _ body: (PackedElement, Double) -> Void
    ) -> UInt64 {
        if isPacked {
            forEach { member, score in
                body(member, score)
                return true
            }
            return 0
        }
        return table(seed: seed).index.scan(from: cursor, count: count, isAligned: isAligned) { leaf, place in
            let key = leaf.value(place).integer(at: 0, as: UInt64.self)
            body(PackedElement(raw: leaf.member(place)), OrderedTable.score(key))
        }
    }

    // MARK: Changing (members must not point into this value)

    /// Converts to a table if the expected number or length of members is too much for the packed form.
    package func prepare(sizeHint: Int, memberBytesMax: Int, seed: UInt64, limits: CollectionLimits) {
        if !isPacked { return }
        if sizeHint > limits.sortedSetEntries || memberBytesMax > limits.sortedSetValueBytes { convert(seed: seed) }
    }

    /// Sets a member's score. `old` is its current score from `score(of:seed:)`, or nil if the member is new.
    @inline(__always)
    package func put(_ member: ByteView, score: Double, old: Double?, seed: UInt64, limits: CollectionLimits) {
        check(!score.isNaN, "a score is a number")
        if !isPacked { return putInTable(member, score, old, seed) }
        if let old {
            if old != score { movePacked(member, from: old, to: score) }
            return
        }
        if count + 1 > limits.sortedSetEntries || member.count > limits.sortedSetValueBytes
            || list.byteCount + member.count > PackedList.bytesMax
        {
            convert(seed: seed)
            return putInTable(member, score, nil, seed)
        }
        var list = self.list
        list.makeUnique()
        page = list.page
        insertPacked(member, score)
    }

    private func putInTable(_ member: ByteView, _ score: Double, _ old: Double?, _ seed: UInt64) {
        journal?.changed(member: member, seed: seed)
        recorder?.changes(member: member, score: old, of: self)
        var table = self.table(seed: seed)
        if let old {
            table.update(member, from: old, to: score)
        } else {
            table.insert(member, score: score)
            indexBytes += SortedSetValue.entryBytes(member.count)
        }
        page = table.order.root
        indexPage = table.index.root
    }

    private func insertPacked(_ member: ByteView, _ score: Double) {
        // Members that arrive in order are appended without a search.
        let isLast = packedLastScore.map { $0 < score } ?? true
        insertPacked(member, score, at: isLast ? list.end : packedPosition(member, score, from: list.first))
    }

    private func insertPacked(_ member: ByteView, _ score: Double, at position: Int) {
        var list = self.list
        let inserted = list.insert(PackedElement(member), at: position)
        SortedSetValue.withElement(of: score) { _ = list.insert($0, at: list.position(after: inserted)) }
        page = list.page
    }

    /// The position of (`member`, `score`) in the packed list, or the position at which to insert it.
    @inline(__always)
    private func packedPosition(_ member: ByteView, _ score: Double, from start: Int) -> Int {
        let list = self.list
        var position = start
        while position < list.end {
            let index = list.position(after: position)
            let here = SortedSetValue.score(list.element(at: index))
            if here > score { break }
            if here == score, list.element(at: position).withBytes({ $0.compare(member) }) >= 0 { break }
            position = list.position(after: index)
        }
        return position
    }

    private func movePacked(_ member: ByteView, from old: Double, to score: Double) {
        var list = self.list
        list.makeUnique()
        page = list.page
        let position = packedPosition(member, old, from: list.first)
        check(
            position < list.end && list.element(at: position).withBytes { $0.equals(member) }, "a member is found at its score")
        let next = list.remove(at: position, count: 2)
        page = list.page
        // If the score increases, the search can start at the old position.
        insertPacked(member, score, at: packedPosition(member, score, from: score > old ? next : list.first))
    }

    /// Removes a member. Returns false if it does not exist or, in a table with `hasFirstScore`, if its score is not the lowest.
    package func remove(_ member: ByteView, seed: UInt64, hasFirstScore: Bool = false) -> Bool {
        if !isPacked {
            journal?.changed(member: member, seed: seed)
            var table = self.table(seed: seed)
            guard let score = table.remove(member, hasFirstScore: hasFirstScore) else { return false }
            recorder?.changes(member: member, score: score, of: self)
            indexBytes -= SortedSetValue.entryBytes(member.count)
            page = table.order.root
            indexPage = table.index.root
            return true
        }
        var list = self.list
        let wanted = PackedElement(member)
        if list.find(wanted, from: list.first, skipping: 1) == nil { return false }
        list.makeUnique()
        guard let position = list.find(wanted, from: list.first, skipping: 1) else { return false }
        list.remove(at: position, count: 2)
        page = list.page
        return true
    }

    /// Removes `members` members from `rank` on.
    package func remove(fromRank rank: Int, count members: Int, seed: UInt64) {
        check(rank >= 0 && members >= 0 && rank + members <= count, "only members that exist are removed")
        if members == 0 { return }
        if !isPacked {
            var table = self.table(seed: seed)
            forEach(from: rank, limit: members) { member, score in
                indexBytes -= SortedSetValue.entryBytes(member.bytes.count)
                journal?.changed(member: member.bytes, seed: seed)
                recorder?.changes(member: member.bytes, score: score, of: self)
                return true
            }
            table.remove(fromRank: rank, count: members)
            page = table.order.root
            indexPage = table.index.root
            return
        }
        var list = self.list
        list.makeUnique()
        list.remove(fromIndex: 2 * rank, count: 2 * members)
        page = list.page
    }

    private func convert(seed: UInt64) {
        var table = OrderedTable(seed: seed)
        var bytes = 0
        forEach { member, score in
            member.withBytes {
                table.insert($0, score: score)
                bytes += SortedSetValue.entryBytes($0.count)
            }
            return true
        }
        page.release()
        page = table.order.root
        indexPage = table.index.root
        indexBytes = bytes
    }

    package static func entryBytes(_ member: Int) -> Int {
        // Two slots, the score in the index, and the member twice or its blob once.
        let inline = member <= OrderedTable.inlineMax
        return 20 + 9 + (inline ? 2 + 2 * member : 18 + allocatedBytes(Page.headerBytes + member))
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants(seed: UInt64) {
        if !isPacked {
            table(seed: seed)._checkInvariants()
            var bytes = 0
            forEach { member, _ in
                bytes += SortedSetValue.entryBytes(member.bytes.count)
                return true
            }
            check(bytes == indexBytes, "a sorted set's byte count matches its entries")
            return
        }
        list._checkInvariants()
        check(page.count % 2 == 0, "every member has a score")
        var last: (score: Double, member: [UInt8])?
        forEach { member, score in
            if let last {
                let order = last.member.withView { before in member.withBytes { before.compare($0) } }
                check(last.score < score || last.score == score && order < 0, "members ascend by score, then by bytes")
            }
            last = (score, member.array)
            return true
        }
    }
}
