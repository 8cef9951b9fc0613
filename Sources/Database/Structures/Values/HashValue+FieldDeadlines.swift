import Base

// Field TTLs (HEXPIRE and related commands).
extension HashValue {
    /// The field TTLs if any field has expired; otherwise nil.
    @inlinable @inline(__always)
    var hiding: FieldDeadlines? {
        guard let deadlines, deadlines.hidesFields else { return nil }
        return deadlines
    }

    /// The earliest expiry time of any field, in milliseconds since 1970; nil if no field has a TTL.
    var soonestFieldDeadline: Int64? { deadlines?.soonest }

    /// Sets the current time. Fields that have expired by then are hidden.
    func show(at time: Int64) { deadlines?.show(at: time) }

    /// Whether a field is kept, expired or not.
    func storesField(_ field: ByteView, seed: UInt64) -> Bool {
        if isPacked {
            let list = PackedList(page: page)
            return list.find(PackedElement(field), from: list.first, skipping: 1) != nil
        }
        return ByteStringTable(root: page, seed: seed).contains(field)
    }

    /// The expiry time of an existing field; nil if it has none.
    package func deadline(ofField field: ByteView) -> Int64? { deadlines?.deadline(of: field) }

    /// Sets the expiry time of an existing field, in milliseconds since 1970.
    package func setDeadline(_ deadline: Int64, ofField field: ByteView, seed: UInt64, now: Int64) {
        let deadlines = self.deadlines ?? FieldDeadlines(seed: seed)
        deadlines.show(at: now)
        deadlines.set(field, to: deadline)
        self.deadlines = deadlines
    }

    /// Removes a field's TTL; false if it had none.
    package func dropDeadline(ofField field: ByteView) -> Bool {
        guard let deadlines, deadlines.remove(field) else { return false }
        if deadlines.count == 0 { self.deadlines = nil }
        return true
    }

    /// Updates a field's TTL before its value is overwritten. Returns true if the field had expired, and so counts as new.
    @inline(never)
    func overwritten(_ field: ByteView, keepsDeadline: Bool) -> Bool {
        guard let deadlines else { return false }
        deadlines.forgetRanks()
        let isExpired = deadlines.hidesFields && deadlines.isExpired(field)
        if isExpired || !keepsDeadline { _ = dropDeadline(ofField: field) }
        return isExpired
    }

    /// Prepares to remove a field: returns false if it has expired, otherwise drops its TTL.
    @inline(never)
    func mayRemove(_ field: ByteView) -> Bool {
        guard let deadlines else { return true }
        if deadlines.hidesFields, deadlines.isExpired(field) { return false }
        deadlines.forgetRanks()
        _ = dropDeadline(ofField: field)
        return true
    }

    /// Removes up to `limit` expired fields, earliest first; returns how many.
    func removeExpiredFields(limit: Int, seed: UInt64) -> Int {
        var removed = 0
        while removed < limit, let deadlines = hiding, let field = deadlines.first {
            field.withView { field in
                let isRemoved = dropDeadline(ofField: field) && removeStored(field, seed: seed)
                check(isRemoved, "a field with an expiry time is in its hash")
            }
            removed += 1
        }
        return removed
    }
}
