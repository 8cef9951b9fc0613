/// Disconnects the clients with commands in flight once the node has been out of service for `noLeaderGrace`.
///
/// A write that was accepted before the outage may be in the log of an unreachable node, and is proposed again when a quorum is
/// back. An error reply would imply that it was not executed, so the connection is closed instead.
final class OutageDisconnects: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let subscribers: Subscribers
    /// `Replica.roundsWithLeader` at the last disconnect, so that there is one per period without a leader.
    private var disconnectedAt: UInt64?
    private var wasRefusing: Bool = false

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable, _ subscribers: Subscribers) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.subscribers = subscribers
    }

    func afterProposing() {
        let isRefusing: Bool = replica.isRefusingCommands
        defer { wasRefusing = isRefusing }
        if !isRefusing { return }
        if disconnectedAt != replica.roundsWithLeader { disconnect() }
        // The proposal queue can't drain now. Retry the commands that wait for capacity, so that they are refused. Those that wait
        // for another shard go on waiting, so a retry in every turn would be a busy loop.
        if !wasRefusing { clients.capacityIsFree() }
    }

    private func disconnect() {
        disconnectedAt = replica.roundsWithLeader
        let waiting: [ClientConnection] = clients.ordered.filter {
            ($0.requests.currentShard == context.id.shard || $0.requests.wait?.needsOwnLog == true) && !$0.isClosing
        }
        if !waiting.isEmpty {
            context.log(
                .warning,
                "closed \(waiting.count) client connections with commands in flight: no leader is known, and the commands may still be executed"
            )
        }
        context.statistics.clientsClosedForUnknownOutcome += UInt64(waiting.count)
        for connection in waiting { clients.close(connection, .afterOutput) }
        subscribers.disconnectAll()
    }
}
