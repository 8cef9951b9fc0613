// Server: the event loop of kvd.
//
// Owns the client and peer sockets and the log on stderr. It drives a `Node`, which does no I/O: it turns kernel events into
// `NodeEvent`s and executes `NodeEffects`, using the disk, clocks and threads of `Posix`. It makes no decisions about the
// protocol, consensus or data.
//
// Start here, then read `NetworkBackend` and `SocketBackend`. TLS and peer authentication are in Security/, starting at
// `SecureBackend`.

import Base
import Database
import Node
import Posix
import Storage

/// Drives a node: turns kernel events into node events and executes the node's effects.
///
/// One iteration of the event loop is a turn:
/// 1. wait for events, at most until the node's next deadline;
/// 2. deliver finished disk operations, then socket events, then `turnEnded`;
/// 3. send the peers' output, then the clients' output, with one write each;
/// 4. start disk operations, before the clients' output if none of them can block; an inline log write completes here;
/// 5. close connections and dial peers;
/// 6. if the log write has completed or entries have committed, deliver `turnEnded` again and repeat steps 3 to 5.
///
/// Single-threaded, although `ThreadedBackend` has other threads make the clients' system calls. Anything that blocks for longer
/// than a log write on a fast disk runs on the threads of `DiskQueue` and `Resolver`.
package final class Server<Backend: NetworkBackend, Handler: TurnHandler>: NetworkSink {
    let options: ServerOptions
    /// The current client limit, which CONFIG SET can lower.
    var clientsMax: Int
    /// `tcp-keepalive`; nil while client connections keep the default that they inherit from their listener.
    var keepaliveSeconds: Int32?
    let backend: Backend
    /// `backend`, if it is a `SecureBackend`.
    let secure: (any SecureNetwork)?
    let handler: Handler
    let disk: DiskQueue
    let signals: SignalInbox?
    let logger: Logger
    let statistics: DriverStatistics

    var now: Now
    var effects = NodeEffects()
    /// Events that arose while effects were executed. They are delivered first in the next turn.
    var deferredEvents: [NodeEvent] = []
    /// The owner of each socket, by its slot in the backend.
    var owners: [SocketOwner] = []
    var clients = NumberMap<SocketID>()
    var peers: NumberMap<SocketID> = NumberMap()
    /// The counter from which client connection ids are made. `lastPeer` and `lastWeb` do the same for links and HTTP.
    var lastClient: UInt64 = 0
    var lastPeer: UInt64 = 0
    /// HTTP connections (`Server+Web`).
    var web: [HTTPRequestID: WebConnection] = [:]
    var lastWeb: UInt64 = 0
    /// Clients to close once their output is sent, with the deadline for that.
    var closing: [ConnectionID: Instant] = [:]
    /// Clients to close as soon as their I/O thread has finished sending.
    var dropping: Set<ConnectionID> = []
    /// Clients for which the node waits until the output is sent up to a position (`ByteBuffer.passed`).
    var awaited: [ConnectionID: Int] = [:]
    /// The subset of `awaited` whose output must also be acknowledged by the remote kernel (`NodeEffects.awaitArrival`).
    var awaitingAcknowledgement: Set<ConnectionID> = []
    /// The subset of `awaitingAcknowledgement` whose output is sent but not yet acknowledged.
    var unacknowledged: Set<ConnectionID> = []
    var dialler: Dialler
    /// Sends busy keepalives. Created for the first command (`Server+BusyKeepalives`).
    var busyKeepaliveTimer: BusyKeepaliveTimer?
    /// The last turn took so long that busy keepalives were sent.
    var didSendBusyKeepalives = false
    var busyKeepalive: BusyKeepaliveRequest = BusyKeepaliveRequest(frame: [], links: [])
    /// Counts the rounds of busy keepalives. Only their thread uses it.
    var busyKeepaliveRounds: Int = 0
    /// The links whose socket did not take all output. It may have stopped within a frame.
    var blockedLinks: [PeerLinkID] = []
    /// Bytes to send on a link before the node's own output: what a blocked link had left when the keepalives began, and the
    /// keepalives.
    var outputAhead: [PeerLinkID: ByteBuffer] = [:]
    /// The number of SIGTERM and SIGINT signals received. The second one stops the node immediately.
    var signalsSeen = 0
    /// The deadline of a graceful shutdown.
    var shutdownDeadline = Instant.never
    var end: ServerEnd?
    var refusedSinceReport = 0
    var lastRefusalReport: Instant?
    private var isFirstTurn = true
    /// When the sockets were last polled.
    private(set) var polledAt: Instant = Instant(nanoseconds: 0)
    /// Consecutive turns that neither waited nor had any event or background work.
    private var emptyTurns = 0
    private var backgroundSlices: UInt64 = 0
    /// When the process statistics are next updated.
    private var nextProcessUpdate: Instant
    /// When free disk space and memory are next reported to the node.
    private var nextDiskSpaceUpdate: Instant
    private var nextMemoryUpdate: Instant = Instant(nanoseconds: 0)
    private let memoryLimits: MemoryLimits
    /// Nil if freed memory stays in the process.
    package var trimmer: HeapTrimmer?
    private var defragmenter: Defragmenter = Defragmenter()
    /// When `trimHeap` is next due, and the socket reads and background slices when it last ran.
    private var nextTrim: Instant = .never
    private var countsAtTrim: (reads: UInt64, slices: UInt64) = (0, 0)

    /// Creates a server that is not listening yet.
    ///
    /// - Parameter effects: the effects of the node's recovery, which are executed first.
    /// - Throws: `system`.
    package init(
        options: ServerOptions, backend: Backend, handler: Handler, disk: DiskQueue, signals: SignalInbox?, logger: Logger,
        statistics: DriverStatistics, effects: NodeEffects = NodeEffects()
    ) throws(PosixError) {
        self.options = options
        clientsMax = options.clientsMax
        self.backend = backend
        secure = backend as? any SecureNetwork
        self.handler = handler
        self.disk = disk
        self.signals = signals
        self.logger = logger
        self.statistics = statistics
        statistics.cpuMicroseconds = ProcessInformation.cpuMicroseconds
        statistics.threadCPUMicroseconds = ProcessInformation.threadCPUMicroseconds
        self.effects = effects
        dialler = Dialler(addresses: options.peers)
        now = SystemClock.now()
        nextProcessUpdate = now.instant
        nextDiskSpaceUpdate = now.instant
        memoryLimits = MemoryLimits(override: options.memoryLimitBytes)
        // The first turn accepts clients before it executes any effects.
        if let settings = effects.settings { apply(settings) }
        handler.beginBusyKeepalives = { [unowned self] in beginBusyKeepalives($0) }
        handler.endBusyKeepalives = { [unowned self] in endBusyKeepalives() }
        secure?.knownNodeCount = dialler.addresses.count
        secure?.didRejectPeer = { [unowned self] in deferredEvents.append(.peerRejected(address: $0, reason: $1)) }
        try backend.watch(disk.descriptor, purpose: Purpose.disk)
        if let signals { try backend.watch(signals.descriptor, purpose: Purpose.signals) }
    }

    /// Starts accepting clients.
    ///
    /// - Throws: `listen`, `system`.
    package func listenForClients(on socket: BoundSocket, as listener: ClientListener = .ordinary) throws(PosixError) {
        try backend.listen(on: socket, purpose: SocketPurpose(listener))
    }

    /// Starts accepting peers.
    ///
    /// - Throws: `listen`, `system`.
    package func listenForPeers(on socket: BoundSocket) throws(PosixError) {
        try backend.listen(on: socket, purpose: Purpose.peers)
    }

    /// Runs turns until the node has shut down, a second signal arrives, or the disk fails.
    package func run() -> ServerEnd {
        defer { backend.finish(by: SystemClock.instant() + options.drainTime, sink: self) }
        while true {
            do throws(ServerEnd) {
                try turn()
            } catch {
                return error
            }
            if let end { return end }
        }
    }

    func turn() throws(ServerEnd) {
        let asked = SystemClock.instant()
        let wake = wakeTime
        do throws(PosixError) {
            // A node that keeps requesting empty turns has a bug. Throttle it, so that the bug does not cost a whole core.
            let isIdling = emptyTurns >= options.emptyTurnsMax
            var until = isIdling ? max(wake, asked + .milliseconds(1)) : wake
            if wake > asked, handler.canDeferClientPolling {
                let next: Instant = min(wake, polledAt + options.pollInterval)
                if next > asked { backend.deferPolling(for: next - asked, wakingFor: peers.values) }
                until = asked
            }
            let hasEvents = try backend.wait(until: until, now: asked, sink: self)
            if didSendBusyKeepalives { try catchUp() }
            emptyTurns = hasEvents || wake > asked || backgroundSlices != statistics.backgroundSlices ? 0 : emptyTurns + 1
            backgroundSlices = statistics.backgroundSlices
        } catch {
            throw .failed(error)
        }
        if emptyTurns == options.emptyTurnsMax {
            logger.log(.warning, "the event loop is spinning without work and is being throttled; please report this as a bug")
        }
        isFirstTurn = false
        statistics.turns += 1
        let start = now.instant
        do throws(DiskFailure) {
            expire()
            endTurn()
            try executeEffects()
            // Deliver a completed log write and apply new commits without polling. After a long turn, however, read from the
            // peers first, so that no timeout fires spuriously.
            if !didSendBusyKeepalives, try deliverFinished() || end == nil && handler.hasEntriesToApply {
                endTurn()
                try executeEffects()
            }
        } catch {
            throw .diskFailed(error)
        }
        statistics.turnTime.record(SystemClock.instant() - start)
        if now.instant >= nextTrim { trimHeap() }
    }

    private func trimHeap() {
        guard let trimmer else { return }
        if now.instant >= trimmer.nextSlice {
            // A quarter of a busy thread, or a tenth while the node's background work takes its own share.
            let rest: UInt64 =
                statistics.reads == countsAtTrim.reads ? 0 : statistics.backgroundSlices == countsAtTrim.slices ? 3 : 9
            trimmer.advance(restingSlices: rest) { mover, isFirst in
                if isFirst { defragmenter = Defragmenter() }
                guard let state = handler.movableState, !defragmenter.isFinished else { return .finished }
                return defragmenter.step(in: state, with: mover) ? .advanced : .blocked
            }
            countsAtTrim = (statistics.reads, statistics.backgroundSlices)
            emptyTurns = 0
        }
        if trimmer.awaitsMeasurement { nextMemoryUpdate = now.instant }
        // An idle node must wake up for the measurements too.
        nextTrim = min(trimmer.nextSlice, now.instant + .milliseconds(trimmer.awaitsMeasurement ? 1 : 1000))
    }

    /// The latest time at which the next turn must start.
    private var wakeTime: Instant {
        // The first turn executes the effects of recovery immediately.
        if isFirstTurn || !deferredEvents.isEmpty || disk.hasFinished { return now.instant }
        var wake = min(min(handler.nextDeadline, shutdownDeadline), nextTrim)
        if !dialler.dials.isEmpty { wake = min(wake, dialler.nextDeadline) }
        if !closing.isEmpty { wake = closing.values.reduce(wake, min) }
        if !web.isEmpty { wake = web.values.reduce(wake) { min($0, $1.deadline) } }
        if !unacknowledged.isEmpty { wake = min(wake, now.instant + options.arrivalPoll) }
        return wake
    }

    @inline(__always)
    func deliver(_ event: NodeEvent) { handler.handle(event, now: now, into: &effects) }

    /// Delivers finished disk operations to the node. False if there were none.
    private func deliverFinished() throws(DiskFailure) -> Bool {
        try disk.collect()
        if !disk.hasFinished { return false }
        now = SystemClock.now()
        while let item = disk.takeFinished() {
            if let bytes = item.bytes {
                deliver(.diskRead(number: item.number, bytes.buffer.view))
            } else if let reason = item.refusal {
                deliver(.diskRefused(number: item.number, reason: reason))
            } else {
                deliver(.diskCompleted(number: item.number))
            }
        }
        return true
    }

    /// Starts a turn: delivers disk completions and carried-over events before any socket event.
    package func woke() {
        now = SystemClock.now()
        polledAt = now.instant
        do throws(DiskFailure) {
            _ = try deliverFinished()
        } catch {
            end = .diskFailed(error)
        }
        if !deferredEvents.isEmpty { deliverDeferredEvents() }
    }

    func deliverDeferredEvents() {
        let events = deferredEvents
        deferredEvents.removeAll(keepingCapacity: true)
        for event in events { deliver(event) }
    }

    package func notified(_ purpose: SocketPurpose) {
        switch purpose {
        case Purpose.signals: takeSignals()
        case Purpose.resolver: takeResolverResults()
        // Disk completions are handled in `woke`; this notification only ends the wait.
        default: break
        }
    }

    private func takeSignals() {
        let taken = signals?.take() ?? SignalInbox.Signals()
        if taken.hangUps > 0 { handleHangUp() }
        signalsSeen += taken.stops
        if signalsSeen >= 2 {
            end = .interrupted
        } else if signalsSeen == 1 && shutdownDeadline == .never {
            logger.log(.notice, "shutting down; a second signal stops the node immediately")
            shutdownDeadline = now.instant + options.shutdownTime
            deliver(.shutdownRequested)
        }
    }

    @inline(never)
    private func extendOrEndShutdown() {
        guard let advancedAt = handler.shutdownAdvancedAt, now.instant < advancedAt + options.shutdownTime else {
            end = .shutdownTimedOut
            return
        }
        shutdownDeadline = advancedAt + options.shutdownTime
        // A minute also covers the time in which the kernel frees the memory.
        ServiceManager.notify("STATUS=Writing a state file before the exit\nEXTEND_TIMEOUT_USEC=60000000")
    }

    /// SIGHUP does not stop the node, which must outlive its terminal. It reopens the log file and reloads the certificates.
    private func handleHangUp() {
        defer { secure?.reload() }
        do throws(PosixError) {
            if let path = try logger.reopen() { return logger.log(.notice, "SIGHUP: reopened the log file \(path)") }
            if secure?.isActive != true { logger.log(.notice, "SIGHUP: nothing to do, the log is not a file") }
        } catch { logger.log(.warning, "SIGHUP: can't reopen the log file, keeping the old one: \(error)") }
    }

    /// What the node is not told of a limit that the system enforces. The buffers of the log, the links and state files have
    /// minimum sizes, which the reserve of a node below 512 MiB does not cover.
    private func margin(ofMemoryLimit bytes: Int) -> Int { max(0, min(bytes / 12, (512 << 20 - bytes) / 16)) }

    private func reportMemory() {
        nextMemoryUpdate = .never
        guard let measured = memoryLimits.measure() else { return }
        // Input can take this much between two regular measurements. An idle node does not wake up for the earlier one.
        if let limit = measured.limitBytes, limit - measured.residentBytes < 96 << 20 {
            nextMemoryUpdate = now.instant + .milliseconds(20)
        }
        var sample = MemorySample()
        (sample.residentBytes, sample.pool) = (measured.residentBytes, measured.pool)
        let marginBytes: Int = options.memoryLimitBytes == nil ? margin(ofMemoryLimit: measured.limitBytes ?? 0) : 0
        sample.privateFreeBytes = measured.privateFreeBytes.map { $0 - marginBytes }
        sample.sharedFreeBytes = measured.sharedFreeBytes.map { $0 - marginBytes }
        if let limit = measured.limitBytes, measured.residentBytes > limit / 4 {
            sample.reusableBytes = FreeHeap.reusableBytes(memoryLimit: limit, isTrimmed: trimmer != nil)
        }
        deliver(.memory(sample))
        guard let trimmer else { return }
        trimmer.measured(
            residentBytes: measured.residentBytes, limitBytes: measured.limitBytes, handler.heapUsage, now: now.instant)
        nextTrim = now.instant
    }

    /// Takes the periodic measurements and handles timeouts of closing clients, HTTP requests, dials and the shutdown.
    private func expire() {
        if now.instant >= nextProcessUpdate {
            ProcessInformation.update(statistics)
            secure?.releaseIdleBuffers()
            if disk.isDirectoryRemoved {
                logger.log(
                    .error,
                    "the data directory was removed while the node was running; stopping, because writes are no longer durable")
                end = .diskFailed(disk.removal)
            }
            nextProcessUpdate = now.instant + .milliseconds(1000)
        }
        if now.instant >= nextDiskSpaceUpdate || handler.wantsDiskMeasurement, let space = disk.freeSpace {
            deliver(.diskSpace(free: space.free, fileSystem: space.fileSystem))
        }
        if now.instant >= min(nextDiskSpaceUpdate, nextMemoryUpdate) { reportMemory() }
        if now.instant >= nextDiskSpaceUpdate { nextDiskSpaceUpdate = now.instant + .milliseconds(250) }
        if now.instant >= shutdownDeadline { extendOrEndShutdown() }
        if !unacknowledged.isEmpty { checkAcknowledgedOutput() }
        if !web.isEmpty { expireWeb() }
        if !closing.isEmpty {
            for (connection, deadline) in closing.ordered(by: { $0.key < $1.key }) where deadline <= now.instant {
                dropClient(connection)
            }
        }
        expireDials()
    }
}

/// Why the server stopped.
package enum ServerEnd: Error, Equatable {
    /// The node shut down gracefully with this exit code.
    case finished(code: Int32)
    /// A second signal arrived during the shutdown.
    case interrupted
    /// The graceful shutdown timed out.
    case shutdownTimedOut
    /// A disk operation failed.
    case diskFailed(DiskFailure)
    /// The event loop itself failed.
    case failed(PosixError)
}

/// Limits and addresses of a server.
package struct ServerOptions: Sendable {
    /// The node whose id becomes part of the client ids. If nil, the client ids are 1, 2, 3 and so on.
    package var node: NodeID?
    /// Maximum number of client connections.
    package var clientsMax = 10_000
    /// Further client connections that are passed on to the node, which admits only operators.
    package var reservedClients: Int = 0
    /// A limit on the resident size that replaces the system's limits.
    package var memoryLimitBytes: Int?
    /// Maximum number of connections on the peer port. A cluster needs one or two per peer; the rest allows for restarts.
    package var peersMax = 64
    /// Maximum number of HTTP connections. Each serves one request.
    package var webMax = 32
    /// Timeouts for receiving the request head and for sending the response.
    package var webRequestTime = Nanoseconds.milliseconds(5_000)
    package var webAnswerTime = Nanoseconds.milliseconds(10_000)
    /// Addresses of the other nodes.
    package var peers: [NodeID: HostAndPort] = [:]
    /// Resolves a peer's host name, again for each dial.
    package var lookUp: LookUp = { (name) throws(PosixError) in try SocketAddress.all(of: name) }
    /// Timeout for dialling a peer, including the DNS lookup.
    package var dialTime = Nanoseconds.milliseconds(2000)
    /// Timeout for connecting to one address. The kernel retransmits a SYN only after a second, so redialling reaches a recovered
    /// node sooner.
    package var connectTime = Nanoseconds.milliseconds(600)
    /// How long a closing connection may take to accept its remaining output.
    package var lingerTime = Nanoseconds.milliseconds(5000)
    /// Polling interval for output that must be acknowledged by the remote kernel.
    package var arrivalPoll = Nanoseconds.milliseconds(2)
    /// How long a closed connection stays half open, so that the remote end can finish reading.
    package var drainTime = Nanoseconds.milliseconds(1000)
    /// Timeout of a graceful shutdown.
    package var shutdownTime = Nanoseconds.milliseconds(10_000)
    /// The time between two polls of the clients while the node lets the server defer them. After a longer time, reading the
    /// backlog would delay the next entry.
    package var pollInterval: Nanoseconds = .microseconds(100)
    /// The interval and maximum duration of busy keepalives. A node whose turn takes longer may be hung and should be replaced as
    /// leader.
    package var busyKeepaliveInterval = Nanoseconds.milliseconds(25)
    package var busyKeepaliveTimeMax = Nanoseconds.milliseconds(30_000)
    /// The number of consecutive empty turns after which the loop is throttled.
    package var emptyTurnsMax = 10_000
    package init() {}
}

/// The connection or dial that a socket belongs to.
enum SocketOwner: Equatable {
    case none
    case client(ConnectionID, isClosing: Bool)
    case peer(PeerLinkID)
    case dial(NodeID)
    case web(HTTPRequestID)
}

/// The server's tags for listeners and notification descriptors.
enum Purpose {
    static let clients = SocketPurpose(1)
    static let peers = SocketPurpose(2)
    static let signals = SocketPurpose(3)
    static let disk = SocketPurpose(4)
    static let resolver = SocketPurpose(5)
    static let web = SocketPurpose(6)
    /// Like `clients`, but never with TLS.
    static let plainClients = SocketPurpose(7)
    static let clusterClients = SocketPurpose(8)
    static let sentinelClients = SocketPurpose(9)
    static let unixClients = SocketPurpose(10)
    static let threads = SocketPurpose(11)
}

extension SocketPurpose {
    init(_ listener: ClientListener) {
        switch listener {
        case .ordinary: self = Purpose.clients
        case .cluster: self = Purpose.clusterClients
        case .sentinel: self = Purpose.sentinelClients
        case .unix: self = Purpose.unixClients
        }
    }

    /// Nil if the purpose is not to accept clients.
    var clientListener: ClientListener? {
        switch self {
        case Purpose.clients, Purpose.plainClients: .ordinary
        case Purpose.clusterClients: .cluster
        case Purpose.sentinelClients: .sentinel
        case Purpose.unixClients: .unix
        default: nil
        }
    }

    var isForClients: Bool { clientListener != nil }

    /// The purpose under which this listener's connections are counted. All client listeners share one limit.
    var counted: SocketPurpose { isForClients ? Purpose.clients : self }
}
