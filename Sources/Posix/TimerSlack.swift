import Base
import CLinux

/// How much later than requested the kernel may end a thread's timeouts (PR_SET_TIMERSLACK(2const)).
///
/// The default of 50 µs would lengthen the event loop's shortest sleeps by half or more.
package enum TimerSlack {
    static let length: Nanoseconds = .microseconds(1)

    /// Shortens the calling thread's slack. This is only a hint, so errors are ignored.
    package static func shorten() { _ = coracle_set_timer_slack(UInt(length.rawValue)) }
}
