import Base
import Database

/// Tells one shard when this node has less memory for replies than the shard assumes (`InternalCommand.replyAllowance`). The shard then
/// refuses the writes whose replies this node could not hold.
struct AnnouncedAllowance {
    /// Lets small replies continue while the account is empty.
    private static let bytesMin: Int = 64 << 10

    /// Nil while the shard's own limit applies.
    private var bytes: Int?
    private var isStale: Bool = false

    /// Call when the shard may have dropped the allowance, because it took this node for gone.
    mutating func repeatSoon() { isStale = bytes != nil }

    /// The argument of the internal command to propose, if one is due. Small changes are not announced.
    ///
    /// - Parameter workBytes: the shard's `MemoryBudget.workBytes`.
    mutating func update(_ account: MemoryAccount, workBytes: Int) -> UInt64? {
        let share: Int = max(AnnouncedAllowance.bytesMin, account.shareBytes)
        let isShort: Bool = workBytes != MemoryBudget.unlimited && share < (bytes == nil ? workBytes / 2 : workBytes / 4 * 3)
        if isShort, let bytes, !isStale, (bytes / 4 * 3...2 * bytes).contains(share) { return nil }
        if !isShort && bytes == nil { return nil }
        (bytes, isStale) = (isShort ? share : nil, false)
        return UInt64(bytes ?? 0)
    }
}
