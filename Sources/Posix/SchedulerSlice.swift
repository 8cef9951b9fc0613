import Base
import CLinux
import Glibc

/// The time slice of the event loop's thread (sched_setattr(2), Linux 6.12).
///
/// On a shared core, a thread with a short slice runs sooner after it wakes up. Its share of the CPU stays the same. A follower has
/// little work for each entry, and the commit waits for it. A leader has long batches of receives and replies.
package struct SchedulerSlice {
    private static let followerLength: Nanoseconds = .microseconds(300)
    private static let leaderLength: Nanoseconds = .milliseconds(3)

    private var wasLeader: Bool?

    /// Nil if the slice can't be changed, or the operator has chosen a shorter one.
    package init?() {
        // A filter such as systemd's `SystemCallFilter=~@resources` would kill the process.
        if coracle_has_seccomp_filter() != 0 { return nil }
        var settings: coracle_scheduling = coracle_scheduling()
        // Older kernels report a slice of 0.
        guard coracle_get_scheduling(&settings) == 0, settings.runtime >= SchedulerSlice.followerLength.rawValue else {
            return nil
        }
    }

    /// Sets the calling thread's slice if the role has changed, and keeps its policy and nice value. This is only a hint, so errors
    /// are ignored.
    package mutating func update(isLeader: Bool) {
        if exchange(&wasLeader, with: isLeader) == isLeader { return }
        var settings: coracle_scheduling = coracle_scheduling()
        guard coracle_get_scheduling(&settings) == 0, settings.policy == SCHED_OTHER else { return }
        settings.runtime = (isLeader ? SchedulerSlice.leaderLength : SchedulerSlice.followerLength).rawValue
        _ = coracle_set_scheduling(&settings)
    }
}
