import Base
import Database
import RESP

/// For the `timeout` parameter: the first check that saw a connection idle, and its byte counts at that time.
struct IdleTimer {
    fileprivate var mark: (since: Instant, bytesIn: UInt64, bytesOut: Int)?
}

/// Handles the events of a client connection: open, the driver's output reports, half-close, idle timeout and close.
///
/// A client may send commands and close without reading. Its connection is then *abandoned*: it continues like a half-closed one,
/// and this type discards its output.
final class ConnectionEvents: NodeComponent {
    /// Output capacity that is kept for a client's next replies.
    private static let outputBytesKept: Int = 16 << 20
    /// While memory is short, a client that holds much of it is closed after this long without reading or sending.
    private static let stallSeconds: UInt64 = 10
    private static let idleCheckInterval: Nanoseconds = .milliseconds(1000)

    private let context: NodeContext
    private let clients: ClientTable
    private let reserve: ClientReserve
    private let gate: ReplyGate
    private let monitors: MonitorFeed
    private let subscribers: Subscribers
    private let blocked: BlockedClients
    private let localWatches: LocalWatches
    private let tracker: KeyTracker
    private let authenticator: Authenticator
    private let transactions: Transactions
    private let reads: ReadServer
    private let large: LargeCommands
    /// Connections whose client has closed its sending side, until their commands are answered.
    private var halfClosed: [ConnectionID] = []
    private var abandoned: [ClientConnection] = []
    private var idleCheckedAt: Instant = Instant(nanoseconds: 0)

    init(_ context: NodeContext, _ clients: ClientComponents, _ transactions: Transactions, _ reads: ReadServer) {
        self.context = context
        self.clients = clients.table
        reserve = clients.reserve
        gate = clients.gate
        monitors = clients.monitors
        subscribers = clients.subscribers
        blocked = clients.blocked
        localWatches = clients.localWatches
        tracker = clients.tracker
        authenticator = clients.authenticator
        self.transactions = transactions
        self.reads = reads
        large = clients.large
    }

    func opened(_ id: ConnectionID, address: String, localAddress: String, listener: ClientListener) {
        context.statistics.connectionsReceived += 1
        let connection = ClientConnection(
            id: id, address: address, localAddress: localAddress, openedAt: context.now.instant,
            parser: RequestParser(limits: context.configuration.requestLimits))
        connection.listener = listener
        connection.mode = ConnectionMode(of: listener, context.options.server)
        clients.add(connection)
        authenticator.logOut(connection)
        if reserve.refuses(connection) {
            context.statistics.connectionsRejected += 1
            connection.writer.error(text: ErrorText.tooManyClients)
            clients.closeAfterReply(connection)
        }
    }

    func closed(_ id: ConnectionID) {
        guard let connection = clients[id], !connection.flow.isAbandoned else { return }
        // An element whose reply was sent counts as delivered, even if the client closed right afterwards.
        if connection.output.isEmpty { blocked.confirmSent(connection) }
        if !hasCommandsToExecute(connection) { return remove(connection) }
        connection.deliveries.abandon()
        subscribers.noteAbandoned(connection)
        clients.markAbandoned(connection)
        abandoned.append(connection)
        if !connection.flow.hasInputEnded { inputEnded(id) }
        discardOutput(of: connection)
    }

    /// A request that was sent counts too, because it may have to take the route again. As in Redis, blocked and paused
    /// commands don't.
    private func hasCommandsToExecute(_ connection: ClientConnection) -> Bool {
        if connection.isClosing || connection.flow.isPaused || connection.requests.wait?.takesData == true { return false }
        if connection.requests.answeredCount < connection.reads.tentativeEnd { return true }
        return connection.awaitsExecution || connection.flow.isStalled || !context.lifecycle.isActive && !connection.input.isEmpty
    }

    private func discardOutput(of connection: ClientConnection) {
        connection.output.consume(connection.output.count)
        outputSent(connection.id)
    }

    private func needsTurn(_ abandoned: ClientConnection) -> Bool {
        abandoned.isClosing || !abandoned.output.isEmpty || abandoned.flow.isSlowReader
    }

    func prepareTurn() { if !abandoned.isEmpty { advanceAbandoned() } }

    var deadline: Instant { !abandoned.isEmpty && abandoned.contains(where: needsTurn) ? context.now.instant : .never }

    var leak: String? { abandoned.isEmpty ? nil : "a connection whose client is gone" }

    @inline(never)
    private func advanceAbandoned() {
        for connection in abandoned where needsTurn(connection) {
            discardOutput(of: connection)
            if connection.isClosing { remove(connection) }
        }
        abandoned.removeAll { clients[$0.id] == nil }
    }

    private func remove(_ connection: ClientConnection) {
        _ = clients.remove(connection.id)
        monitors.remove(connection)
        tracker.stop(connection)
        transactions.drop(connection)
        localWatches.drop(connection)
        // A command that is going into the log in fragments is executed first.
        if large.isSending(for: connection) { return subscribers.deferReport(of: connection) }
        subscribers.reportClosed(connection)
    }

    func inputEnded(_ id: ConnectionID) {
        halfClosed.append(id)
        guard let connection = clients[id] else { return }
        clients.noteInputEnded(connection)
        if connection.requests.wait?.takesData == true { blocked.closeHalfClosed(connection) }
    }

    /// The client has closed in an orderly way. A message that was still in flight counts as not received.
    func acknowledged(_ id: ConnectionID, except unacknowledged: Int) {
        guard let connection = clients.open(id.rawValue) else { return }
        subscribers.noteOrderlyClose(connection, received: connection.output.passed - unacknowledged)
    }

    /// The client was gone before its last replies arrived. Their elements are requeued when the connection is closed.
    func outputLost(_ id: ConnectionID) { clients[id]?.deliveries.abandon() }

    /// Call when the driver has sent the awaited output: the reply of a pending delivery, or the whole buffer.
    func outputSent(_ id: ConnectionID) {
        guard let connection = clients[id] else { return }
        // Also after QUIT, whose client may reset the connection before the later replies are sent.
        if !connection.isClosing || !connection.flow.isAbandoned { blocked.confirmSent(connection) }
        if connection.isClosing { return }
        // `SubscriberCountSender` asks again when it releases the output. An abandoned connection's output is discarded, not held.
        if connection.heldForVersion != nil && !connection.flow.isAbandoned { return }
        // More output is unsent, or `ReplyGate` holds replies that the driver has not seen.
        if !connection.output.isEmpty { return clients.awaitOutput(of: id) }
        if connection.flow.awaitsReader {
            clients.resume(id)
            context.isTurnWanted = true
        }
        if !connection.flow.isSlowReader { return }
        clients.markCaughtUp(connection)
        reads.servePostponed(connection)
        clients.regulateReading(connection)
        if connection.output.isEmpty && connection.output.capacity > ConnectionEvents.outputBytesKept {
            connection.output.removeAll()
        }
    }

    func afterProposing() {
        if watchesIdleClients { closeIdleClients() }
        if halfClosed.isEmpty { return }
        // An incomplete last command is dropped.
        halfClosed.removeAll { id in
            guard let connection = clients.open(id.rawValue) else { return true }
            if !connection.isIdle || connection.flow.isStalled { return false }
            clients.close(connection, .afterOutput)
            return true
        }
    }

    var activeDeadline: Instant {
        watchesIdleClients && clients.count > 0 ? idleCheckedAt + ConnectionEvents.idleCheckInterval : .never
    }

    /// Not while replies are held: no client can read then, and one whose close is held would send commands that nobody takes.
    private var watchesIdleClients: Bool {
        (context.configuration.timeoutSeconds > 0 || context.account.isTight) && !gate.isHolding
    }

    /// Applies the `timeout` parameter, and takes memory back from clients that have stalled.
    private func closeIdleClients() {
        let (now, seconds) = (context.now.instant, context.configuration.timeoutSeconds)
        guard now - idleCheckedAt >= ConnectionEvents.idleCheckInterval else { return }
        idleCheckedAt = now
        for connection in clients.ordered where !connection.isClosing {
            // A client whose command the node holds back is not idle. A slow reader's reads wait only for the client.
            let isWaiting: Bool =
                connection.flow.isSlowReader
                ? !connection.requests.hasOnly(.read) : !connection.isIdle || connection.flow.isStalled
            let holdsMemory: Bool = context.account.isTight && connection.heldBytes > ClientTable.harmlessBytes
            let mayTimeOut: Bool = seconds > 0 && !connection.isMonitor && !subscribers.isSubscribed(connection)
            if isWaiting || !mayTimeOut && !holdsMemory {
                connection.idleTimer.mark = nil
                continue
            }
            // As in Redis, any input counts as activity, also a refused or incomplete command. So does reading a long reply.
            guard let mark = connection.idleTimer.mark, mark.bytesIn == connection.bytesIn,
                mark.bytesOut == connection.output.passed || connection.output.isEmpty
            else {
                connection.idleTimer.mark = (now, connection.bytesIn, connection.output.passed)
                continue
            }
            if holdsMemory && now - mark.since >= .milliseconds(ConnectionEvents.stallSeconds * 1000) {
                closeStalled(connection)
                continue
            }
            if !mayTimeOut || now - mark.since < .milliseconds(UInt64(seconds) * 1000) { continue }
            context.log(.debug, "closed client \(connection.address): idle for longer than \(seconds) s")
            clients.closeAfterReply(connection)
        }
    }

    private func closeStalled(_ connection: ClientConnection) {
        context.log(
            .warning,
            "closed client \(connection.address): it holds \(MemoryBudget.text(connection.heldBytes)) of requests and replies while "
                + "memory is short, and has neither read nor sent anything for \(ConnectionEvents.stallSeconds) s")
        connection.input.removeAll(keeping: 16)
        transactions.drop(connection)
        clients.closeForOutputLimit(connection)
    }
}
