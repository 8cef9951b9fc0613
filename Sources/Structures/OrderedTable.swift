import Base

/// The large form of a sorted set. It orders members by (score, member bytes) and also supports lookup by member.
///
/// It has two keyed trees. `order` is keyed by score. `index` is keyed by the member's hash and stores the score as its value.
/// Members of up to 31 bytes are stored in both trees; longer ones are stored once, in a blob that both refer to. For every
/// member length this uses less memory than a skip list with a dictionary.
@usableFromInline package struct OrderedTable {
    @usableFromInline package var order: KeyedTree
    @usableFromInline package var index: ByteStringTable

    /// The longest member that is stored inline in both trees.
    @inlinable package static var inlineMax: Int { 31 }

    /// A handle on existing trees.
    @inlinable @inline(__always)
    init(order: Page, index: Page, seed: UInt64) {
        self.order = KeyedTree(root: order, inlineMax: OrderedTable.inlineMax)
        self.index = ByteStringTable(root: index, seed: seed, inlineMax: OrderedTable.inlineMax)
    }

    /// An empty table.
    @inlinable package init(seed: UInt64) {
        self.init(order: KeyedLeaf(hasValues: false).page, index: KeyedLeaf(hasValues: true).page, seed: seed)
    }

    /// Maps a score to an integer key with the same sort order. -0 sorts and reads back as 0.
    @inline(__always)
    static func key(_ score: Double) -> UInt64 {
        let bits = (score + 0.0).bitPattern
        return bits >> 63 == 1 ? ~bits : bits | 1 << 63
    }

    /// The score of a key.
    @inlinable @inline(__always)
    package static func score(_ key: UInt64) -> Double { Double(bitPattern: key >> 63 == 1 ? key & ~(1 << 63) : ~key) }

    /// The score of a member; nil if it does not exist.
    @inlinable @inline(__always)
    package func score(of member: ByteView) -> Double? {
        guard let (leaf, place) = index.find(member) else { return nil }
        return OrderedTable.score(leaf.value(place).integer(at: 0, as: UInt64.self))
    }

    /// The number of members before `member`, whose score must be `score`.
    func rank(of member: ByteView, score: Double) -> Int {
        let (rank, isEqual) = order.rank(of: OrderedTable.key(score), member)
        check(isEqual, "a member is found at its score")
        return rank
    }

    /// Adds a new member.
    package mutating func insert(_ member: ByteView, score: Double) {
        let key = OrderedTable.key(score)
        let blob = member.count > OrderedTable.inlineMax ? Page.blob(member) : nil
        withBytes(of: key) { value in
            let put = index.put(member, value: value, replacing: false, blob: blob)
            check(put == .inserted, "a member is inserted once")
        }
        let put = order.put(key, KeyedElement(member, blob: blob))
        check(put == .inserted, "the order and the index have the same members")
        blob?.release()
    }

    /// Changes a member's score.
    mutating func update(_ member: ByteView, from old: Double, to new: Double) {
        let (oldKey, newKey) = (OrderedTable.key(old), OrderedTable.key(new))
        if oldKey == newKey { return }
        var blob: Page?
        if member.count > OrderedTable.inlineMax, let (leaf, place) = index.find(member) { blob = leaf.memberBlob(place) }
        blob?.retain()
        let removed = order.remove(oldKey, member)
        check(removed, "a member is found at its score")
        _ = order.put(newKey, KeyedElement(member, blob: blob))
        withBytes(of: newKey) { value in
            let put = index.put(member, value: value, blob: blob)
            check(put == .replaced(valueBytes: 8), "only an existing member is updated")
        }
        blob?.release()
    }

    /// Removes a member and returns its score. Nil if it does not exist, or if `hasFirstScore` is set and its score is not the lowest.
    mutating func remove(_ member: ByteView, hasFirstScore: Bool = false) -> Double? {
        guard let score = score(of: member) else { return nil }
        let key = OrderedTable.key(score)
        if hasFirstScore, key != CountedTree.firstKey(order.root) { return nil }
        let removed = index.remove(member)
        let ordered = order.remove(key, member)
        check(removed && ordered, "the order and the index have the same members")
        return score
    }

    /// Removes `count` members from `rank` on.
    mutating func remove(fromRank rank: Int, count: Int) {
        order.forEach(from: rank, limit: count) { leaf, place in
            let removed = index.remove(leaf.member(place))
            check(removed, "the order and the index have the same members")
            return true
        }
        order.remove(fromRank: rank, count: count)
    }

    @inline(__always)
    private func withBytes(of key: UInt64, _ body: (ByteView) -> Void) {
        withUnsafeBytes(of: key.littleEndian) { body(ByteView($0)) }
    }

    /// Crashes if an invariant is violated.
    func _checkInvariants() {
        order._checkInvariants()
        index.tree._checkInvariants()
        check(order.count == index.count, "the order and the index have the same members")
        order.forEach { leaf, place in
            let score = self.score(of: leaf.member(place))
            check(score.map(OrderedTable.key) == leaf.key(place), "the index has each member's current score")
            return true
        }
    }
}
