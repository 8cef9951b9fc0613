import Base
import Glibc
import Synchronization

/// Calls a function periodically on its own thread while the event loop is busy (docs/decisions/0057-pulses.md).
package final class BusyKeepaliveTimer {
    private struct State {
        /// From `begin` to `end`.
        var period: (since: Instant, until: Instant)?
        var hasFired: Bool = false
        /// Whether `begin` was called since the thread last looked. It stays awake for that long, which saves a system call per turn.
        var wasUsed: Bool = false
        var isAwake: Bool = false
    }

    /// The event loop's thread must not touch anything that `beat` uses from `begin` until `end` returns. `beat` runs only under
    /// the lock.
    private final class Shared: @unchecked Sendable {
        let state: Mutex<State> = Mutex(State())
        let beat: () -> Void

        init(beat: @escaping () -> Void) { self.beat = beat }
    }

    private let shared: Shared
    private let thread: WorkerThread<Void>

    /// Call it on the event loop's thread. Beats stop while that thread uses no CPU time, because it then hangs.
    ///
    /// - Parameter interval: the time between two beats, and the minimum before the first.
    /// - Throws: `system`.
    package init(interval: Nanoseconds, beat: @escaping () -> Void) throws(PosixError) {
        var clock: clockid_t = 0
        if pthread_getcpuclockid(pthread_self(), &clock) != 0 { clock = CLOCK_MONOTONIC }
        let shared: Shared = Shared(beat: beat)
        self.shared = shared
        thread = try WorkerThread(name: "kvd pulses", capacity: 1) { [clock] in
            var isAwake: Bool = true
            var used: Int? = BusyKeepaliveTimer.nanoseconds(on: clock)
            while isAwake {
                usleep(UInt32(interval.rawValue / 1000))
                let before: Int? = exchange(&used, with: BusyKeepaliveTimer.nanoseconds(on: clock))
                let isWorking: Bool = used == nil || used != before
                isAwake = shared.state.withLock { state in
                    let now: Instant = SystemClock.instant()
                    if isWorking, let period = state.period, period.since + interval <= now, now <= period.until {
                        shared.beat()
                        state.hasFired = true
                    }
                    state.isAwake = state.period != nil || state.wasUsed
                    state.wasUsed = false
                    return state.isAwake
                }
            }
        }
    }

    deinit { thread.stop() }

    private static func nanoseconds(on clock: clockid_t) -> Int? {
        var time: timespec = timespec()
        return clock_gettime(clock, &time) == 0 ? time.tv_sec * 1_000_000_000 + time.tv_nsec : nil
    }

    /// Starts calling `beat` during a turn that began at `since`.
    package func begin(since: Instant, until: Instant) {
        let wasAwake: Bool = shared.state.withLock { state in
            check(state.period == nil, "busy keepalives end before they begin again")
            defer { state = State(period: (since, until), wasUsed: true, isAwake: true) }
            return state.isAwake
        }
        if wasAwake { return }
        let isTaken: Bool = thread.post(())
        check(isTaken, "an idle thread accepts a job")
    }

    /// Stops calling `beat`, and returns whether it was called since `begin`. No call is running after this returns.
    package func end() -> Bool {
        shared.state.withLock { state in
            defer { state.period = nil }
            return state.period != nil && state.hasFired
        }
    }
}
