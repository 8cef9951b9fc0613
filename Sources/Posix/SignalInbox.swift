import CLinux
import Glibc

/// SIGTERM, SIGINT and SIGHUP as a descriptor that the loop watches, instead of handlers that interrupt it.
package final class SignalInbox {
    /// What came.
    package struct Signals: Equatable {
        /// SIGTERM and SIGINT.
        package var stops = 0
        /// SIGHUP: a terminal was closed, or a log file was moved away.
        package var hangUps = 0

        package init(stops: Int = 0, hangUps: Int = 0) { (self.stops, self.hangUps) = (stops, hangUps) }
    }

    /// Readable when a signal came.
    package let descriptor: Int32

    /// Blocks the signals for this thread and all that it starts from now on; so it is made before any thread. SIGPIPE (a
    /// connection that is gone) and SIGXFSZ (a file-size limit) are ignored: the calls report both.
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

    /// The signals that came since the last call. Of one kind that came several times before it was taken the kernel tells once.
    package func take() -> Signals {
        var signals = Signals()
        var information = signalfd_siginfo()
        while read(descriptor, &information, MemoryLayout<signalfd_siginfo>.size) == MemoryLayout<signalfd_siginfo>.size {
            if information.ssi_signo == UInt32(SIGHUP) { signals.hangUps += 1 } else { signals.stops += 1 }
        }
        return signals
    }
}
