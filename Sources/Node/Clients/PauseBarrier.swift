import Base
import RESP

/// Delays the reply to CLIENT PAUSE until this node's commands in flight have executed.
///
/// Redis executes one command at a time, so its clients take the reply to mean that the data has stopped changing.
final class PauseBarrier: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let pause: ClientPause
    /// The connections whose CLIENT PAUSE has no reply yet.
    private var waiting: [ConnectionID] = []
    /// The last proposal before the latest CLIENT PAUSE. Its client may have disconnected since.
    private var lastProposal: UInt64 = 0
    /// The connections that had commands in flight then. Those commands may wait for locks or run in other shards.
    private var unanswered: [(id: ConnectionID, position: UInt64)] = []

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ clients: ClientTable, _ recorder: CommandRecorder,
        _ pause: ClientPause
    ) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.clients = clients
        self.recorder = recorder
        self.pause = pause
    }

    /// Replies now if that is possible, and otherwise later. Call it after the pause has begun.
    func reply(to connection: ClientConnection) {
        lastProposal = proposer.lastNumber
        unanswered = clients.all.filter(\.awaitsShards).map { ($0.id, $0.nextPosition) }
        if isOver { return connection.writer.ok() }
        connection.waiting = .commandsInFlight
        waiting.append(connection.id)
    }

    /// A node that refuses commands can't expect those in flight to finish.
    private var isOver: Bool {
        unanswered.isEmpty && proposer.queue.appliedThrough >= lastProposal || !pause.isActive || replica.isRefusingCommands
    }

    @inline(__always)
    func beforeProposing() {
        if !waiting.isEmpty { advance() }
    }

    private func advance() {
        unanswered.removeAll { id, position in
            guard let connection = clients[id], connection.awaitsShards else { return true }
            return connection.answeredCount >= position && !connection.hasDeferredReply
        }
        if !isOver { return }
        unanswered.removeAll()
        for id in exchange(&waiting, with: []) {
            guard let connection = clients[id] else { continue }
            connection.writer.ok()
            recorder.noteDeferredReply(connection)
            clients.endWait(connection)
        }
    }

    var activeDeadline: Instant { waiting.isEmpty ? .never : pause.endsAt ?? context.now.instant }

    var leak: String? { waiting.isEmpty ? nil : "replies to CLIENT PAUSE" }
}
