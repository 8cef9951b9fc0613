import Base

/// Decides whether a reply with an element that a shard has just popped may be sent at once. While the lease is held, the element
/// can't have been requeued, and won't be before the shard learns that the reply was sent (`AbsentNodeTracker`).
struct DeliveryLease {
    /// Commands up to this number may predate the shard's leader, or the current link to it.
    private var unconfirmedThrough: UInt64 = 0
    /// A leader heard from this node at this instant or later, and everything committed by then is applied.
    private(set) var contactAt: Instant = Instant(nanoseconds: 0)

    /// Call when the leader or the link has changed. The lease needs a later command than `lastNumber` to be applied.
    mutating func interrupt(after lastNumber: UInt64) { unconfirmedThrough = lastNumber }

    @inline(__always) mutating func renew(from instant: Instant) { contactAt = max(contactAt, instant) }

    func isHeld(appliedThrough: UInt64, _ context: NodeContext) -> Bool {
        appliedThrough > unconfirmedThrough
            && context.now.instant - contactAt < Nanoseconds(context.options.deliveryRequeueTimeout.rawValue / 2)
            && !takesRareBranch("deliveryLeaseLapses")
    }
}
