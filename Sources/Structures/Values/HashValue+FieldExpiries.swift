import Base

// Field TTLs (HEXPIRE and related commands).
extension HashValue {
    /// The field TTLs if any field has expired; otherwise nil.
    @inlinable @inline(__always)
    package var activeExpiries: FieldExpiries? {
        guard let expiryTimes, expiryTimes.hidesFields else { return nil }
        return expiryTimes
    }

    /// The earliest expiry time of any field, in milliseconds since 1970; nil if no field has a TTL.
    @inlinable package var earliestFieldExpiryTime: Int64? { expiryTimes?.earliest }

    /// Sets the current time. Fields that have expired by then are hidden.
    @inlinable package func setReaderTime(at time: Int64) { expiryTimes?.setReaderTime(at: time) }

    /// Whether a field is stored, even if it has expired.
    func storesField(_ field: ByteView, seed: UInt64) -> Bool {
        if isPacked {
            let list = PackedList(page: page)
            return list.find(PackedElement(field), from: list.first, skipping: 1) != nil
        }
        return ByteStringTable(root: page, seed: seed).contains(field)
    }

    /// The expiry time of an existing field; nil if it has none.
    @inlinable package func expiryTime(ofField field: ByteView) -> Int64? { expiryTimes?.expiryTime(of: field) }

    /// Sets the expiry time of an existing field, in milliseconds since 1970.
    package func setExpiry(_ expiryTime: Int64, ofField field: ByteView, seed: UInt64, now: Int64) {
        recorder?.willChange(field: field, of: self)
        let expiryTimes = self.expiryTimes ?? FieldExpiries(seed: seed)
        expiryTimes.setReaderTime(at: now)
        expiryTimes.set(field, to: expiryTime)
        self.expiryTimes = expiryTimes
        journal?.changed(member: field, seed: seed)
    }

    /// Removes a field's TTL; false if it had none.
    package func removeExpiry(ofField field: ByteView) -> Bool {
        guard let expiryTimes else { return false }
        recorder?.willChange(field: field, of: self)
        if !expiryTimes.remove(field) { return false }
        journal?.changed(member: field, seed: expiryTimes.seed)
        if expiryTimes.count == 0 { self.expiryTimes = nil }
        return true
    }

    /// Updates a field's TTL before its value is overwritten. Returns true if the field had expired, and so counts as new.
    @inline(never)
    func overwritten(_ field: ByteView, keepsExpiry: Bool) -> Bool {
        guard let expiryTimes else { return false }
        expiryTimes.invalidateRanks()
        let isExpired = expiryTimes.hidesFields && expiryTimes.isExpired(field)
        if isExpired || !keepsExpiry { _ = removeExpiry(ofField: field) }
        return isExpired
    }

    /// Prepares to remove a field: returns false if it has expired, otherwise drops its TTL.
    @inline(never)
    func mayRemove(_ field: ByteView) -> Bool {
        guard let expiryTimes else { return true }
        if expiryTimes.hidesFields, expiryTimes.isExpired(field) { return false }
        expiryTimes.invalidateRanks()
        _ = removeExpiry(ofField: field)
        return true
    }

    /// Removes up to `limit` expired fields, earliest first; returns how many.
    package func removeExpiredFields(limit: Int, seed: UInt64) -> Int {
        var removed = 0
        while removed < limit, let expiryTimes = activeExpiries, let field = expiryTimes.first {
            field.withView { field in
                let isRemoved = removeExpiry(ofField: field) && removeStored(field, seed: seed)
                check(isRemoved, "a field with an expiry time is in its hash")
            }
            removed += 1
        }
        return removed
    }
}
