import Base

/// The TTLs of a hash's fields. A reader first sets the current time (`shownTime`). Fields that have expired by then are hidden
/// until the end of a log entry removes them.
@usableFromInline package final class FieldDeadlines {
    /// The fields, with their expiry times as scores: milliseconds since 1970, which a double holds exactly.
    @usableFromInline let order: SortedSetValue
    /// The seed of the hashes.
    @usableFromInline let seed: UInt64
    /// The earliest expiry time; `Int64.max` if there is none.
    @usableFromInline private(set) var soonest = Int64.max
    /// The log time that decides which fields are visible.
    @usableFromInline private(set) var shownTime = Int64.min
    /// A cache of the stored ranks of the visible fields.
    private var shownRanks: [Int]?

    /// The latest allowed expiry time, in milliseconds since 1970: the year 4199, as in Redis 7.4.
    package static let deadlineMax: Int64 = 0x3FFF_FFFF_FFFF
    private static let limits = CollectionLimits()

    init(seed: UInt64) {
        self.seed = seed
        order = SortedSetValue()
    }

    private init(copying other: FieldDeadlines) {
        seed = other.seed
        order = unsafeDowncast(other.order.copy(), to: SortedSetValue.self)
        soonest = other.soonest
        shownTime = other.shownTime
    }

    /// An independent copy.
    func copy() -> FieldDeadlines { FieldDeadlines(copying: self) }

    /// Whether a copy still shares all its pages with the original.
    func sharesContent(with other: FieldDeadlines) -> Bool { order.sharesContent(with: other.order) }

    /// The number of fields with a TTL.
    var count: Int { order.count }

    /// Whether they are few enough for the small form.
    var isPacked: Bool { order.isPacked }

    /// Bytes of memory.
    var memoryBytes: Int { 96 + order.memoryBytes }

    func discard(budget: inout Int) -> Bool { order.discard(budget: &budget) }

    // MARK: queries

    /// When a field expires; nil where it does not.
    @inlinable func deadline(of field: ByteView) -> Int64? { order.score(of: field, seed: seed).map { Int64($0) } }

    /// Sets the current time.
    func show(at time: Int64) {
        if time == shownTime { return }
        shownTime = time
        shownRanks = nil
    }

    /// Whether any field has expired.
    @inlinable @inline(__always) var hidesFields: Bool { soonest <= shownTime }

    /// Whether a field has expired.
    @inlinable func isExpired(_ field: ByteView) -> Bool { deadline(of: field).map { $0 <= shownTime } ?? false }

    /// The number of expired fields.
    var expiredCount: Int { hidesFields ? order.count(below: Double(shownTime), orEqual: true) : 0 }

    /// The stored rank of the visible field at `rank`.
    func storedRank(_ rank: Int, in hash: HashValue) -> Int {
        if let shownRanks { return shownRanks[rank] }
        var ranks: [Int] = []
        var stored = 0
        hash.forEachStored { field, _ in
            if !field.withBytes({ isExpired($0) }) { ranks.append(stored) }
            stored += 1
        }
        shownRanks = ranks
        return ranks[rank]
    }

    /// The field that expires first.
    var first: [UInt8]? { order.count == 0 ? nil : order.entry(at: 0).member.array }

    // MARK: changing

    func set(_ field: ByteView, to deadline: Int64) {
        check(deadline >= 0 && deadline <= FieldDeadlines.deadlineMax, "a field's expiry time is within its limit")
        let old = order.score(of: field, seed: seed)
        order.put(field, score: Double(deadline), old: old, seed: seed, limits: FieldDeadlines.limits)
        changed()
    }

    /// Removes a field's TTL; false if it had none.
    @discardableResult
    func remove(_ field: ByteView) -> Bool {
        let removed = order.remove(field, seed: seed)
        if removed { changed() }
        return removed
    }

    private func changed() {
        soonest = order.count == 0 ? .max : Int64(order.entry(at: 0).score)
        forgetRanks()
    }

    /// Invalidates the rank cache after the hash's fields changed.
    func forgetRanks() { shownRanks = nil }

    /// Crashes if an invariant is violated.
    func _checkInvariants(of hash: HashValue) {
        order._checkInvariants(seed: seed)
        check(order.count > 0 && order.count <= hash.storedCount, "only existing fields have expiry times")
        check(soonest == Int64(order.entry(at: 0).score), "the cached earliest expiry time is correct")
        order.forEach { field, _ in
            check(field.withBytes { hash.storesField($0, seed: seed) }, "a field with an expiry time is in its hash")
            return true
        }
    }
}
