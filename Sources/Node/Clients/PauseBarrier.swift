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
    private let pause: ClientPause
    private let responder: Responder
    /// The connections whose CLIENT PAUSE has no reply yet.
    private var waiting: [ConnectionID] = []
    /// The last proposal before the latest CLIENT PAUSE. Its client may have disconnected since.
    private var lastProposal: UInt64 = 0
    /// The connections that had commands in flight then. Those commands may wait for locks or run in other shards.
    private var unanswered: [(id: ConnectionID, position: UInt64)] = []

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientTable, _ pause: ClientPause,
        _ responder: Responder
    ) {
        self.context = context
        replica = replication.replica
        proposer = replication.proposer
        self.clients = clients
        self.pause = pause
        self.responder = responder
    }

    /// Replies now if that is possible, and otherwise later. Call it after the pause has begun.
    func reply(to connection: ClientConnection) {
        lastProposal = proposer.lastNumber
        unanswered = clients.all.filter(\.awaitsExecution).map { ($0.id, $0.requests.nextPosition) }
        if isOver { return connection.writer.ok() }
        connection.requests.beginWait(for: .node)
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
            guard let connection = clients[id], connection.awaitsExecution else { return true }
            return connection.requests.answeredCount >= position
        }
        if !isOver { return }
        unanswered.removeAll()
        for id in exchange(&waiting, with: []) { responder.endWait(of: id) { $0.writer.ok() } }
    }

    var activeDeadline: Instant { waiting.isEmpty ? .never : pause.endsAt ?? context.now.instant }

    var leak: String? { waiting.isEmpty ? nil : "replies to CLIENT PAUSE" }
}
