import Base
import CLinux
import Glibc

/// The machine's clocks and its source of randomness.
package enum SystemClock {
    /// Both clocks now: CLOCK_BOOTTIME and CLOCK_REALTIME. No system call (vDSO).
    package static func now() -> Now {
        Now(instant: instant(), wall: wall())
    }

    /// The monotonic clock now. Unlike CLOCK_MONOTONIC, CLOCK_BOOTTIME counts while the machine is suspended, so a lease expires.
    package static func instant() -> Instant {
        var time = timespec()
        let result = clock_gettime(CLOCK_BOOTTIME, &time)
        check(result == 0, "the monotonic clock can be read")
        return Instant(nanoseconds: UInt64(time.tv_sec) * 1_000_000_000 + UInt64(time.tv_nsec))
    }

    /// Milliseconds from now to `deadline`, as `poll` takes them: rounded up, -1 for never.
    package static func milliseconds(until deadline: Instant) -> Int32 {
        if deadline == .never { return -1 }
        let left = (deadline - instant()).rawValue
        return Int32(clamping: (left + 999_999) / 1_000_000)
    }

    /// CLOCK_REALTIME now.
    package static func wall() -> WallTime {
        var time = timespec()
        let result = clock_gettime(CLOCK_REALTIME, &time)
        check(result == 0, "the wall clock can be read")
        return WallTime(microseconds: Int64(time.tv_sec) * 1_000_000 + Int64(time.tv_nsec) / 1000)
    }

    /// 64 random bits from the kernel.
    package static func entropy() -> UInt64 {
        var value: UInt64 = 0
        var filled = 0
        withUnsafeMutableBytes(of: &value) { bytes in
            while filled < bytes.count {
                let count = getrandom(bytes.baseAddress.map { $0 + filled }, bytes.count - filled, 0)
                check(count > 0 || coracle_errno() == EINTR, "getrandom returns bytes or fails with EINTR")
                filled += max(count, 0)
            }
        }
        return value
    }
}
