import Base
import CLinux
import Glibc

/// Handles SIGINT, SIGTERM and SIGHUP for long-running commands, by blocking them and polling at safe points. A signal that was
/// ignored at startup stays ignored, so `nohup kvctl cluster up` outlives its terminal.
package struct StopSignals: Sendable {
    private let numbers: [Int32]
    private var signals = sigset_t()

    /// Blocks the signals for the rest of the process's life.
    package init() {
        self.init([SIGINT, SIGTERM, SIGHUP].filter { coracle_ignores_signal($0) == 0 })
    }

    /// Blocks these signals, even if the process ignores them.
    package init(_ numbers: [Int32]) {
        self.numbers = numbers
        sigemptyset(&signals)
        for number in numbers { sigaddset(&signals, number) }
        sigprocmask(SIG_BLOCK, &signals, nil)
    }

    /// Whether a signal has arrived.
    package var isPending: Bool {
        var pending = sigset_t()
        sigpending(&pending)
        return numbers.contains { sigismember(&pending, $0) == 1 }
    }

    /// Throws if a signal has arrived.
    package func check() throws(Failure) { if isPending { throw .stopped } }

    /// Waits for a signal until `deadline`, and returns whether one arrived.
    package func wait(until deadline: Instant) -> Bool {
        while true {
            let left = (deadline - monotonicNow()).rawValue
            var time = timespec(tv_sec: Int(left / 1_000_000_000), tv_nsec: Int(left % 1_000_000_000))
            var set = signals
            if sigtimedwait(&set, nil, &time) > 0 { return true }
            if left == 0 { return false }
        }
    }
}

extension Failure {
    /// The operation was cancelled by a signal.
    package static let stopped = Failure("stopped by a signal")
}
