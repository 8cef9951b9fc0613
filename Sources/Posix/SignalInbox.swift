import CLinux
import Glibc

/// Delivers SIGTERM, SIGINT and SIGHUP through a descriptor that the event loop watches, instead of through handlers.
package final class SignalInbox {
    /// Counts of received signals.
    package struct Signals: Equatable {
        /// SIGTERM and SIGINT.
        package var stops = 0
        /// SIGHUP: a terminal was closed, or a log file was rotated.
        package var hangUps = 0

        package init(stops: Int = 0, hangUps: Int = 0) { (self.stops, self.hangUps) = (stops, hangUps) }
    }

    /// Readable when a signal is pending.
    package let descriptor: Int32

    /// Blocks the signals for this thread and all threads that it starts later, so create it before any thread. SIGPIPE and
    /// SIGXFSZ are ignored, because the system calls report both conditions as errors.
    ///
    /// - Throws: `system`.
    package init() throws(PosixError) {
        coracle_ignore_signal(SIGPIPE)
        coracle_ignore_signal(SIGXFSZ)
        var signals = sigset_t()
        sigemptyset(&signals)
        sigaddset(&signals, SIGTERM)
        sigaddset(&signals, SIGINT)
        sigaddset(&signals, SIGHUP)
        pthread_sigmask(SIG_BLOCK, &signals, nil)
        descriptor = signalfd(-1, &signals, coracle_signalfd_flags())
        if descriptor < 0 { throw .system(operation: "receive signals", code: coracle_errno()) }
    }

    deinit { close(descriptor) }

    /// The signals received since the last call. The kernel merges pending signals of the same kind.
    package func take() -> Signals {
        var signals = Signals()
        var information = signalfd_siginfo()
        while read(descriptor, &information, MemoryLayout<signalfd_siginfo>.size) == MemoryLayout<signalfd_siginfo>.size {
            if information.ssi_signo == UInt32(SIGHUP) { signals.hangUps += 1 } else { signals.stops += 1 }
        }
        return signals
    }
}
