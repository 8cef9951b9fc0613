import Base
import CLinux
import Glibc

/// The time slice of the event loop's thread (sched_setattr(2), Linux 6.12).
///
/// On a shared core, a thread with a short slice runs sooner after it wakes up. Its share of the CPU stays the same.
package enum SchedulerSlice {
    static let length: Nanoseconds = .microseconds(300)

    /// Shortens the calling thread's slice, and keeps its policy and nice value. This is only a hint, so errors are ignored.
    package static func shorten() {
        // A filter such as systemd's `SystemCallFilter=~@resources` would kill the process.
        if coracle_has_seccomp_filter() != 0 { return }
        var settings: coracle_scheduling = coracle_scheduling()
        // Older kernels report a slice of 0.
        guard coracle_get_scheduling(&settings) == 0, settings.policy == SCHED_OTHER, settings.runtime > length.rawValue else {
            return
        }
        settings.runtime = length.rawValue
        _ = coracle_set_scheduling(&settings)
    }
}
