import Base
import Glibc
import Synchronization

/// Calls a function periodically on its own thread while the event loop is busy (docs/decisions/0057-pulses.md).
package final class Pacemaker {
    /// Created by the loop's thread, which must not touch anything that `beat` uses from `begin` until `end` returns. Runs only
    /// under the lock.
    private struct Order: @unchecked Sendable {
        var since: Instant
        var beat: () -> Void
        var hasBeaten = false
    }

    private final class Shared: Sendable {
        let state = Mutex<(order: Order?, isAwake: Bool)>((nil, false))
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
                    if let order = state.order, (interval...timeMax).contains(SystemClock.instant() - order.since) {
                        order.beat()
                        state.order?.hasBeaten = true
                    }
                    state.isAwake = state.order != nil
                    return state.isAwake
                }
            }
        }
    }

    deinit { thread.stop() }

    /// Starts calling `beat` during a turn that began at `since`.
    package func begin(since: Instant, beat: @escaping () -> Void) {
        let order = Order(since: since, beat: beat)
        let wasAwake = shared.state.withLock { state in
            check(state.order == nil, "busy keepalives start once per turn")
            defer { state = (order, true) }
            return state.isAwake
        }
        if wasAwake { return }
        let isTaken = thread.post(())
        check(isTaken, "an idle thread accepts a job")
    }

    /// Stops the beats and returns whether there was one since `begin`. None is running afterwards.
    package func end() -> Bool { shared.state.withLock { $0.order.take()?.hasBeaten ?? false } }
}
