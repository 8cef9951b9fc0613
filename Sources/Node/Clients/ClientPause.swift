import Base
import Database
import RESP

/// Delays clients for CLIENT PAUSE and DEBUG SLEEP.
final class ClientPause: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let responder: Responder
    private typealias Span = (until: Instant, holdsReads: Bool)
    /// The pause that applies: the union of the one that this node has begun, and the cluster's.
    private var pause: Span?
    private var own: Span?
    private var ordered: Span?
    /// The pause has changed, so a command that it holds may be free.
    private var hasChanged: Bool = false
    /// Connections whose next command waits for the end of the pause.
    private(set) var paused: [ConnectionID] = []
    /// Connections in DEBUG SLEEP.
    private(set) var sleeping: [(id: ConnectionID, until: Instant)] = []
    /// Connections whose EXEC waits, because the transaction contains DEBUG SLEEP.
    private var delayed: [(id: ConnectionID, until: Instant)] = []
    private static let sleepSecondsMax: Double = 3600

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ responder: Responder) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.responder = responder
    }

    @inline(__always) var isActive: Bool { pause.map { context.now.instant < $0.until } ?? false }

    var endsAt: Instant? { pause?.until }

    func begin(until: Instant, holdsReads: Bool) {
        own = union(own, (until, holdsReads))
        update()
    }

    /// Takes the cluster's pause as of a log time. A log entry ends it, and without a leader this node's monotonic clock does.
    func follow(_ state: OrderedPause?, at time: WallTime) {
        ordered = state.map {
            let rest: Int64 = min(max($0.end, time.milliseconds) - time.milliseconds, ClientOrder.pauseMillisecondsMax)
            return (context.now.instant + .milliseconds(UInt64(rest)), $0.holdsReads)
        }
        update()
    }

    func end() {
        own = nil
        ordered = nil
        update()
    }

    /// Of two overlapping pauses, the longer time and the stricter mode apply.
    private func union(_ first: Span?, _ second: Span?) -> Span? {
        let active: [Span] = [first, second].compactMap { $0 }.filter { context.now.instant < $0.until }
        return active.map(\.until).max().map { ($0, active.contains(where: \.holdsReads)) }
    }

    private func update() {
        // `prepareTurn` resumes the clients of a pause that is over.
        pause = union(own, ordered) ?? pause.map { _ in (context.now.instant, false) }
        hasChanged = true
        if !paused.isEmpty { context.isTurnWanted = true }
    }

    /// Whether a command must wait. CLIENT, AUTH and status commands never do, so that a pause can be seen and ended.
    @inline(__always)
    func holds(_ command: Command, _ arguments: Arguments) -> Bool { isActive && holdsWhileActive(command, arguments) }

    @inline(never)
    private func holdsWhileActive(_ command: Command, _ arguments: Arguments) -> Bool {
        if let local = context.traits.local(command), local.isStatus || local == .auth { return false }
        if pause?.holdsReads == true && command.containerKind != .client && command.kind != .client { return true }
        return (command.flags.contains(.write) || command.flags.contains(.mayReplicate))
            && !command.categories.contains(.transaction) && !replica.machine.changesNoData(command, arguments)
    }

    func wait(_ connection: ClientConnection) -> Dispatch {
        if !connection.flow.isPaused { paused.append(connection.id) }
        clients.setPaused(connection, true)
        return .mustWait
    }

    /// Only this connection sleeps; the node keeps serving.
    func sleep(_ connection: ClientConnection, until: Instant) {
        connection.requests.beginWait(for: .node)
        sleeping.append((connection.id, until))
    }

    /// The argument of DEBUG SLEEP; nil if it is invalid.
    static func sleepDuration(_ arguments: Arguments) -> Nanoseconds? {
        guard let seconds = parseDouble(arguments[2]), seconds >= 0, seconds <= sleepSecondsMax else { return nil }
        return Nanoseconds(UInt64(seconds * 1e9))
    }

    /// Adds a queued DEBUG SLEEP to its transaction's delay. The state machine can't wait, so EXEC waits before it is proposed.
    func queueSleep(_ arguments: Arguments, in transaction: QueuedTransaction) {
        guard let duration = ClientPause.sleepDuration(arguments) else { return }
        transaction.delay = Nanoseconds(
            min(transaction.delay.rawValue + duration.rawValue, UInt64(ClientPause.sleepSecondsMax * 1e9)))
    }

    /// Whether EXEC must still wait for the transaction's delay, which starts at the first call.
    func delaysExec(of transaction: QueuedTransaction, _ connection: ClientConnection) -> Bool {
        if transaction.delay.rawValue == 0 || transaction.isFailed { return false }
        if let until = transaction.delayedUntil { return context.now.instant < until }
        let until: Instant = context.now.instant + transaction.delay
        transaction.delayedUntil = until
        delayed.append((connection.id, until))
        return true
    }

    private func resumeDelayed() {
        let now: Instant = context.now.instant
        for one in delayed where one.until <= now && clients[one.id] != nil { clients.resume(one.id) }
        delayed.removeAll { $0.until <= now || clients[$0.id] == nil }
    }

    func prepareTurn() {
        if !delayed.isEmpty { resumeDelayed() }
        if !sleeping.isEmpty { wakeSleepers() }
        if pause == nil || isActive && !hasChanged { return }
        hasChanged = false
        if !isActive { pause = nil }
        for id in paused {
            if let connection = clients[id] { clients.setPaused(connection, false) }
            clients.resume(id)
        }
        paused.removeAll()
    }

    private func wakeSleepers() {
        let now: Instant = context.now.instant
        for one in sleeping where one.until <= now { responder.endWait(of: one.id) { $0.writer.ok() } }
        sleeping.removeAll { $0.until <= now || clients[$0.id] == nil }
    }

    var deadline: Instant {
        var deadline: Instant = paused.isEmpty ? .never : pause?.until ?? .never
        for one in sleeping { deadline = min(deadline, one.until) }
        for one in delayed { deadline = min(deadline, one.until) }
        return deadline
    }
}
