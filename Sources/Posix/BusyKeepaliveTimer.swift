import Base
import Glibc
import Synchronization

/// Calls a function periodically on its own thread while the event loop is busy (docs/decisions/0057-pulses.md).
package final class BusyKeepaliveTimer {
    /// The periodic call. The event loop's thread creates it, and must not touch anything that `beat` uses from `begin` until
    /// `end` returns. `beat` runs only under the lock.
    private struct Job: @unchecked Sendable {
        var since: Instant
        var beat: () -> Void
        var hasFired = false
    }

    private final class Shared: Sendable {
        let state = Mutex<(job: Job?, isAwake: Bool)>((nil, false))
    }

    private let shared = Shared()
    private let thread: WorkerThread<Void>

    /// - Parameters:
    ///   - interval: the time between two beats, and the minimum before the first.
    ///   - timeMax: beats stop after this time.
    /// - Throws: `system`.
    package init(interval: Nanoseconds, timeMax: Nanoseconds) throws(PosixError) {
        thread = try WorkerThread(name: "kvd pulses", capacity: 1) { [shared] in
            var isAwake = true
            while isAwake {
                usleep(UInt32(interval.rawValue / 1000))
                isAwake = shared.state.withLock { state in
                    if let job = state.job, (interval...timeMax).contains(SystemClock.instant() - job.since) {
                        job.beat()
                        state.job?.hasFired = true
                    }
                    state.isAwake = state.job != nil
                    return state.isAwake
                }
            }
        }
    }

    deinit { thread.stop() }

    /// Starts calling `beat` during a turn that began at `since`.
    package func begin(since: Instant, beat: @escaping () -> Void) {
        let job = Job(since: since, beat: beat)
        let wasAwake = shared.state.withLock { state in
            check(state.job == nil, "busy keepalives start once per turn")
            defer { state = (job, true) }
            return state.isAwake
        }
        if wasAwake { return }
        let isTaken = thread.post(())
        check(isTaken, "an idle thread accepts a job")
    }

    /// Stops calling `beat`, and returns whether it was called since `begin`. No call is running after this returns.
    package func end() -> Bool { shared.state.withLock { $0.job.take()?.hasFired ?? false } }
}
