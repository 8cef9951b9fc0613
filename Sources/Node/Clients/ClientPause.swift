import Base
import Database
import RESP

/// Clients that wait for a point in time: CLIENT PAUSE and DEBUG SLEEP.
final class ClientPause: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private var pause: (until: Instant, holdsReads: Bool)?
    /// Connections whose next command waits for the end of the pause.
    private(set) var paused: [ConnectionID] = []
    private(set) var sleeping: [ConnectionID] = []

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ recorder: CommandRecorder) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.recorder = recorder
    }

    @inline(__always) var isActive: Bool { pause.map { context.now.instant < $0.until } ?? false }

    /// Of two overlapping pauses, the longer time and the stricter mode apply.
    func begin(until: Instant, holdsReads: Bool) {
        if isActive, let before = pause {
            pause = (max(before.until, until), before.holdsReads || holdsReads)
        } else {
            pause = (until, holdsReads)
        }
    }

    func end() {
        if pause != nil { pause?.until = context.now.instant }
        context.isTurnWanted = true
    }

    /// Whether a command must wait. CLIENT itself never does, so that a pause can be ended.
    @inline(__always)
    func holds(_ command: Command, _ arguments: Arguments) -> Bool { isActive && holdsWhileActive(command, arguments) }

    private func holdsWhileActive(_ command: Command, _ arguments: Arguments) -> Bool {
        if pause?.holdsReads == true && command.containerKind != .client && command.kind != .client { return true }
        return (command.flags.contains(.write) || command.flags.contains(.mayReplicate))
            && !command.categories.contains(.transaction) && !replica.machine.changesNoData(command, arguments)
    }

    func wait(_ connection: ClientConnection) -> Dispatch {
        if !connection.isPaused { paused.append(connection.id) }
        connection.isPaused = true
        return .mustWait
    }

    /// Only this connection sleeps; the node keeps serving.
    func sleep(_ connection: ClientConnection, until: Instant) {
        connection.waiting = .time(until)
        connection.isStalled = true
        sleeping.append(connection.id)
    }

    func prepareTurn() {
        if !sleeping.isEmpty { sleeping = sleeping.filter { !wakeIfDue($0) } }
        if pause == nil || isActive { return }
        pause = nil
        for id in paused {
            clients[id]?.isPaused = false
            clients.resume(id)
        }
        paused.removeAll()
        if clients.hasResumable { context.isTurnWanted = true }
    }

    /// Returns whether the connection no longer sleeps.
    private func wakeIfDue(_ id: ConnectionID) -> Bool {
        guard let connection = clients[id], case .time(let until) = connection.waiting else { return true }
        if until > context.now.instant { return false }
        connection.waiting = nil
        connection.writer.ok()
        recorder.noteDeferredReply(connection)
        clients.didReply(connection)
        connection.isStalled = true
        clients.resume(id)
        return true
    }

    var deadline: Instant {
        var deadline: Instant = paused.isEmpty ? .never : pause?.until ?? .never
        for id in sleeping { if case .time(let until) = clients[id]?.waiting { deadline = min(deadline, until) } }
        return deadline
    }
}
