import Base

/// The TTLs of a hash's fields. A reader first sets the current time (`readerTime`). Fields that have expired by then are hidden
/// until the end of a log entry removes them.
@usableFromInline package final class FieldExpiries {
    /// The fields, with their expiry times as scores: milliseconds since 1970, which a double holds exactly.
    @usableFromInline package let order: SortedSetValue
    /// The seed of the hash function.
    @usableFromInline package let seed: UInt64
    /// The earliest expiry time; `Int64.max` if there is none.
    @usableFromInline private(set) var earliest = Int64.max
    /// The log time that decides which fields are visible.
    @usableFromInline private(set) var readerTime = Int64.min
    /// A cache of the stored ranks of the visible fields.
    private var visibleRanks: [Int]?

    /// The latest allowed expiry time, in milliseconds since 1970: the year 4199, as in Redis 7.4.
    @inlinable package static var expiryTimeMax: Int64 { 0x3FFF_FFFF_FFFF }
    private static let limits = CollectionLimits()

    package init(seed: UInt64) {
        self.seed = seed
        order = SortedSetValue()
    }

    private init(copying other: FieldExpiries) {
        seed = other.seed
        order = unsafeDowncast(other.order.copy(), to: SortedSetValue.self)
        earliest = other.earliest
        readerTime = other.readerTime
    }

    /// An independent copy.
    func copy() -> FieldExpiries { FieldExpiries(copying: self) }

    /// Whether a copy still shares all its pages with the original.
    func sharesContent(with other: FieldExpiries) -> Bool { order.sharesContent(with: other.order) }

    /// The number of fields with a TTL.
    var count: Int { order.count }

    /// Whether the TTLs are stored in the small (packed) form.
    package var isPacked: Bool { order.isPacked }

    /// The memory used, in bytes.
    var memoryBytes: Int { 96 + order.memoryBytes }

    func discard(budget: inout Int) -> Bool { order.discard(budget: &budget) }

    // MARK: queries

    /// A field's expiry time; nil if it has no TTL.
    @inlinable package func expiryTime(of field: ByteView) -> Int64? { order.score(of: field, seed: seed).map { Int64($0) } }

    /// Sets the current time.
    @usableFromInline func setReaderTime(at time: Int64) {
        if time == readerTime { return }
        readerTime = time
        visibleRanks = nil
    }

    /// Whether any field has expired.
    @inlinable @inline(__always) var hidesFields: Bool { earliest <= readerTime }

    /// Whether a field has expired.
    @inlinable func isExpired(_ field: ByteView) -> Bool { expiryTime(of: field).map { $0 <= readerTime } ?? false }

    /// The number of expired fields.
    var expiredCount: Int { hidesFields ? order.count(below: Double(readerTime), orEqual: true) : 0 }

    /// Converts a rank among the visible fields to a rank among all stored fields, which include expired ones.
    func storedRank(_ rank: Int, in hash: HashValue) -> Int {
        if let visibleRanks { return visibleRanks[rank] }
        var ranks: [Int] = []
        var stored = 0
        hash.forEachStored { field, _ in
            if !field.withBytes({ isExpired($0) }) { ranks.append(stored) }
            stored += 1
        }
        visibleRanks = ranks
        return ranks[rank]
    }

    /// The field that expires first.
    var first: [UInt8]? { order.count == 0 ? nil : order.entry(at: 0).member.array }

    // MARK: changing

    package func set(_ field: ByteView, to expiryTime: Int64) {
        check(expiryTime >= 0 && expiryTime <= FieldExpiries.expiryTimeMax, "a field's expiry time is within its limit")
        let old = order.score(of: field, seed: seed)
        order.put(field, score: Double(expiryTime), old: old, seed: seed, limits: FieldExpiries.limits)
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
        earliest = order.count == 0 ? .max : Int64(order.entry(at: 0).score)
        invalidateRanks()
    }

    /// Invalidates the rank cache after the hash's fields changed.
    func invalidateRanks() { visibleRanks = nil }

    /// Crashes if an invariant is violated.
    func _checkInvariants(of hash: HashValue) {
        order._checkInvariants(seed: seed)
        check(order.count > 0 && order.count <= hash.storedCount, "only existing fields have expiry times")
        check(earliest == Int64(order.entry(at: 0).score), "the cached earliest expiry time is correct")
        order.forEach { field, _ in
            check(field.withBytes { hash.storesField($0, seed: seed) }, "a field with an expiry time is in its hash")
            return true
        }
    }
}
