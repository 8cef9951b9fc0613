/// The memory that input can make a node hold beyond its data: requests, replies, feeds and copies for state files
/// (docs/internals/memory.md).
///
/// A `ByteBuffer` charges its own growth once it is attached with `charge(to:)`. Other memory is held by a `MemoryCharge`. Charging
/// never fails: callers ask for their share first, and wait or refuse if it is too small.
@usableFromInline
package final class MemoryAccount {
    /// Far enough from `Int.max` that sums cannot overflow.
    package static let unlimited: Int = 1 << 60
    /// Requests and replies up to this size may use the overdraft, so that large ones can't lock them out.
    package static let smallBytes: Int = 16 << 10
    /// Replies up to this size always fit.
    package static let shareBytesMin: Int = 4 << 10

    package var limitBytes: Int { didSet { add(0) } }
    package private(set) var usedBytes: Int = 0
    /// The most that one request or the reply of one read may take: half of what is left, because buffers are copied as they grow.
    @usableFromInline package internal(set) var shareBytes: Int = MemoryAccount.unlimited / 2
    /// The same for what can't be repeated, such as the reply of an executed write. It may overdraw the account by half.
    @usableFromInline package internal(set) var overdraftShareBytes: Int = MemoryAccount.unlimited / 2

    package init(limitBytes: Int = MemoryAccount.unlimited) {
        self.limitBytes = limitBytes
        add(0)
    }

    package var isLimited: Bool { limitBytes != MemoryAccount.unlimited }
    /// Whether more than half is used.
    package var isTight: Bool { usedBytes > limitBytes / 2 }

    /// `shareBytes` for a holder that has charged `held` bytes already, these included.
    package func shareBytes(holding held: Int) -> Int { shares(used: usedBytes - held).plain }
    /// `overdraftShareBytes` for such a holder.
    package func overdraftShareBytes(holding held: Int) -> Int { shares(used: usedBytes - held).overdraft }

    func add(_ bytes: Int) {
        usedBytes += bytes
        check(usedBytes >= 0, "no more memory is released than was charged")
        (shareBytes, overdraftShareBytes) = shares(used: usedBytes)
    }

    private func shares(used: Int) -> (plain: Int, overdraft: Int) {
        let overdraft: Int = min(limitBytes / 2, max(MemoryAccount.shareBytesMin, (limitBytes + limitBytes / 2 - used) / 2))
        return (max((limitBytes - used) / 2, min(MemoryAccount.smallBytes, overdraft)), overdraft)
    }
}

/// Memory that is charged to an account for as long as this object lives.
@usableFromInline
package final class MemoryCharge {
    package let account: MemoryAccount
    package var bytes: Int = 0 { didSet { account.add(bytes - oldValue) } }

    package init(to account: MemoryAccount, bytes: Int = 0) {
        self.account = account
        self.bytes = bytes
        account.add(bytes)
    }

    deinit { account.add(-bytes) }
}
