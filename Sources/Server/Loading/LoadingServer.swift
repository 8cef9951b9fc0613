import Base
import Glibc
import Node
import Posix
import Synchronization

#if SANITIZE_THREADS
    private typealias Mutex = ObservedMutex
#endif

/// Answers clients, probes and signals on a thread of its own, while the main thread recovers the node.
///
/// It begins only after a delay, so the ports of a node that starts quickly open when it can serve. It closes its connections at the
/// end, because it has answered their AUTH, HELLO and SELECT without executing them.
///
/// Until `finish` returns, only its thread uses the sockets, the credentials and the signals. The threads share only `state`.
package final class LoadingServer: @unchecked Sendable {
    package struct Listeners {
        package var clients: [BoundSocket] = []
        package var clusterClients: [BoundSocket] = []
        /// These never use TLS.
        package var plainClients: [BoundSocket] = []
        package var web: [BoundSocket] = []

        package init() {}
    }

    private let listeners: Listeners
    private let security: SecurityOptions
    private let credentials: Credentials
    private let descriptorCeiling: Int32
    private let signals: SignalInbox?
    private let stop: () -> Void
    private let state: Mutex<(progress: LoadingProgress, isFinished: Bool)>
    /// Closing it wakes the thread.
    private let wakeUp: Mailbox<Bool>
    private var thread: WorkerThread<Bool>?
    private var failure: PosixError?

    /// - Parameter stop: called on the thread for SIGTERM or SIGINT.
    package init(
        _ listeners: Listeners, security: SecurityOptions, credentials: Credentials, descriptorCeiling: Int32 = .max,
        signals: SignalInbox?, delayMilliseconds: Int32 = 1000, stop: @escaping () -> Void
    ) throws(PosixError) {
        wakeUp = try Mailbox(capacity: 1, isWatched: true)
        self.listeners = listeners
        self.security = security
        self.credentials = credentials
        self.descriptorCeiling = descriptorCeiling
        self.signals = signals
        self.stop = stop
        state = Mutex((LoadingProgress("read", done: 0, total: 0, at: SystemClock.instant()), false))
        thread = try WorkerThread(name: "loading", capacity: 1) { [self] _ in
            var request: pollfd = pollfd(fd: wakeUp.descriptor, events: Int16(POLLIN), revents: 0)
            if poll(&request, 1, delayMilliseconds) == 1 { return }
            do throws(PosixError) { try serve() } catch { failure = error }
        }
        _ = thread?.post(true)
    }

    package func report(_ progress: LoadingProgress) { state.withLock { $0.progress = progress } }

    /// Ends the thread. Clients that connect from now on wait for the next owner of the sockets.
    ///
    /// - Returns: the error, if it could not answer.
    @discardableResult package func finish() -> PosixError? {
        state.withLock { $0.isFinished = true }
        wakeUp.close()
        thread?.stop()
        thread = nil
        return failure
    }

    private func serve() throws(PosixError) {
        let statistics: DriverStatistics = DriverStatistics()
        // The node's own backend logs the settings and their problems.
        let backend: SecureBackend<SocketBackend> = SecureBackend(
            try SocketBackend(options: .init(mode: .epoll, descriptorCeiling: descriptorCeiling), statistics: statistics),
            options: security, credentials: credentials, logger: Logger(node: "", descriptor: -1), statistics: statistics)
        try backend.watch(wakeUp.descriptor, purpose: Purpose.signals)
        if let signals { try backend.watch(signals.descriptor, purpose: Purpose.signals) }
        for socket in listeners.clients { try backend.listen(on: BoundSocket(sharing: socket), purpose: Purpose.clients) }
        for socket in listeners.clusterClients {
            try backend.listen(on: BoundSocket(sharing: socket), purpose: Purpose.clusterClients)
        }
        for socket in listeners.plainClients { try backend.listenForPlainClients(on: BoundSocket(sharing: socket)) }
        for socket in listeners.web { try backend.listen(on: BoundSocket(sharing: socket), purpose: Purpose.web) }
        let connections: LoadingConnections = LoadingConnections(backend) { [self] in state.withLock { $0.progress } }
        var hangUps: Int = 0
        defer {
            connections.closeAll()
            // The running node handles it.
            if hangUps > 0 { kill(getpid(), SIGHUP) }
        }
        while !state.withLock({ $0.isFinished }) {
            let now: Instant = SystemClock.instant()
            _ = try backend.wait(until: now + .milliseconds(1000), now: now, sink: connections)
            connections.advance()
            let taken: SignalInbox.Signals = signals?.take() ?? SignalInbox.Signals()
            hangUps += taken.hangUps
            if taken.stops > 0 { stop() }
        }
    }
}
