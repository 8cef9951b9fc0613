/// Whether the running command may block, and whether it did.
struct BlockingState {
    /// True for a client's own command; false inside a transaction or script, in a read, and in a retry.
    var mayBlock: Bool = false
    /// The sequence number of the pending delivery that the last command created; 0 if none.
    var pendingDelivery: UInt64 = 0
    /// Whether the command of the current log item has blocked.
    private(set) var isBlocked: Bool = false
    /// Whether the current log item has gone back to its node while it was being executed.
    var isBounced: Bool = false
    /// Whether the running command is the retry of a blocked one.
    private(set) var isRetry: Bool = false
    private var retryFoundNoData: Bool = false
    /// Whether the last retry found data, but no memory for its reply.
    private(set) var isRetryBounced: Bool = false

    /// Whether the command that just ran, for the first time or as a retry, has no reply yet.
    var isStillBlocked: Bool { isRetry ? retryFoundNoData : isBlocked || isBounced }

    @inline(__always)
    mutating func beginItem() {
        isBlocked = false
        isBounced = false
        pendingDelivery = 0
    }

    /// Notes that the running command found no data and waits for it.
    mutating func block() { if isRetry { retryFoundNoData = true } else { isBlocked = true } }

    mutating func beginRetry() { (isRetry, retryFoundNoData, isRetryBounced) = (true, false, false) }

    mutating func bounceRetry() { (retryFoundNoData, isRetryBounced) = (true, true) }

    /// Returns whether the retry has replied, so that its client is no longer blocked.
    mutating func endRetry() -> Bool {
        isRetry = false
        return !retryFoundNoData
    }
}
