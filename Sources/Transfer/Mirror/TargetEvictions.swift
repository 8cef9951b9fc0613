/// Counts the keys that the target of a mirror evicts. No feed reports them, and a comparison misses those that it has already passed.
struct TargetEvictions {
    /// Since the first `update`.
    private(set) var total: Int = 0
    /// Since the last pass over all keys began. The target may still lack these.
    var unrepaired: Int = 0
    private var reported: Int?

    mutating func update(from target: MirrorSide) throws(MirrorError) {
        let count: Int = try target.evictionCount()
        // CONFIG RESETSTAT lowers the count.
        let added: Int = max(0, count - (reported ?? count))
        reported = count
        total += added
        unrepaired += added
    }
}
