/// A limit on appended bytes, for replies of unknown length. Writers don't check it. When the buffer would have to grow beyond
/// it, the buffer drops what was appended since the limit was set, and `endLimit` reports that.
extension ByteBuffer {
    /// Bytes that a writer may reserve beyond the limit without causing an overflow.
    static let limitSlack: Int = 256

    /// Limits further appends to `bytes`, until `endLimit` or `suspendLimit`. No bytes may be consumed while the limit is set.
    @inlinable @inline(__always)
    package func limitGrowth(to bytes: Int) {
        state.pointee.limitStart = count
        state.pointee.limit = bytes
    }

    /// Lifts the limit and remembers whether it was exceeded.
    @inlinable @inline(__always)
    package func suspendLimit() {
        if count - state.pointee.limitStart > state.pointee.limit { state.pointee.hasOverflowed = true }
        state.pointee.limit = .max
    }

    /// Lifts the limit. True if it was exceeded: the appended bytes are then incomplete and must be truncated.
    @inlinable @inline(__always)
    package func endLimit() -> Bool {
        suspendLimit()
        if !state.pointee.hasOverflowed { return false }
        state.pointee.hasOverflowed = false
        return true
    }

    /// Frees the capacity that the readable bytes don't need.
    package func shrink() {
        let needed: Int = max(count, 1 << 12, state.pointee.unchargedBytes)
        if capacity > 2 * needed { state.pointee.reallocate(capacity: needed) }
    }

    /// From now on, the capacity beyond the initial one is charged to this account.
    package func charge(to account: MemoryAccount) {
        state.pointee.charge?.release()
        state.pointee.charge = .passRetained(MemoryCharge(to: account, bytes: max(0, capacity - state.pointee.unchargedBytes)))
    }

    package var chargedBytes: Int { state.pointee.charge?.takeUnretainedValue().bytes ?? 0 }
}

extension ByteBuffer.End {
    /// Allows `bytes` more than the limit, if one is set.
    @inlinable @inline(__always)
    package func raiseLimit(by bytes: Int) { if state.pointee.limit != .max { state.pointee.limit += bytes } }

    /// Truncates the buffer to at most `count` bytes. If that removes all that a limit has applied to, the limit starts again.
    package func retract(to count: Int) {
        state.pointee.tail = state.pointee.head + min(count, self.count)
        if count > state.pointee.limitStart { return }
        state.pointee.limitStart = self.count
        state.pointee.hasOverflowed = false
    }

    /// Whether appending `bytes` more stays within the limit. If not, the limit counts as exceeded and the caller must append
    /// nothing. Call it before an append of unbounded size, and before relying on an earlier offset.
    @inlinable @inline(__always)
    package func admits(_ bytes: Int) -> Bool {
        if count - state.pointee.limitStart + bytes > state.pointee.limit { state.pointee.hasOverflowed = true }
        return !state.pointee.hasOverflowed || state.pointee.limit == .max
    }
}
