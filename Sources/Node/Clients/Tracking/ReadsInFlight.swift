import Base

/// The keys that a tracking client's unanswered commands read in other shards.
///
/// An invalidation can overtake such a reply, and it ends the tracking of its key. So it is sent again after the reply.
/// Positions are those of `RequestQueue.answeredCount`.
struct ReadsInFlight {
    private var reads: RingBuffer<(position: UInt64, key: [UInt8])> = RingBuffer()
    /// By key: the position of its last read, and the position before which its reads may be stale.
    private var keys: [[UInt8]: (last: UInt64, staleBefore: UInt64)] = [:]
    /// The replies at these positions may have any stale value.
    private var stale: Range<UInt64> = 0..<0

    var isEmpty: Bool { reads.isEmpty && stale.isEmpty }

    mutating func add(_ key: [UInt8], at position: UInt64, isStale: Bool) {
        reads.append((position, key))
        keys[key] = (position, isStale ? position + 1 : keys[key]?.staleBefore ?? 0)
    }

    mutating func noteChange(of key: ByteView, answered: UInt64) {
        if keys.isEmpty { return }
        let name: [UInt8] = key.array
        if let last = keys[name]?.last, last >= answered { keys[name] = (last, last + 1) }
    }

    mutating func noteChangeOfAllKeys(unanswered: Range<UInt64>) { stale = unanswered }

    /// Removes the answered reads. Returns the keys to invalidate again; nil for all keys.
    mutating func takeStaleKeys(answered: UInt64) -> [[UInt8]]? {
        var found: [[UInt8]] = []
        while let (position, key) = reads.first, position < answered {
            _ = reads.popFirst()
            guard let state = keys[key] else { continue }
            if position < state.staleBefore { found.append(key) }
            if position == state.last { keys[key] = nil }
        }
        if stale.isEmpty || answered <= stale.lowerBound { return found }
        stale = min(answered, stale.upperBound)..<stale.upperBound
        return nil
    }
}
