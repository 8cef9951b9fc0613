import Base
import Consensus
import Database

/// Publishes Sentinel's `+switch-master` to this node's subscribers when the leader changes.
final class LeaderAnnouncer: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let clients: ClientTable
    private let deliveries: DeliveryRouter
    private var announced: NodeID?

    init(
        _ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ clients: ClientTable,
        _ deliveries: DeliveryRouter
    ) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.clients = clients
        self.deliveries = deliveries
    }

    func afterProposing() {
        guard let leader = replica.leader, leader != announced, !replica.machine.isSuspended,
            leader == context.id ? replica.raft.canServe : transport.openLink(to: leader) != nil
        else { return }
        let before: NodeID? = announced
        announced = leader
        guard let before, replica.machine.topicCounts != SubscriptionCounts() else { return }
        for connection in clients.ordered where connection.maySubscribe && !connection.isClosing {
            guard let new = address(of: leader, for: connection) else { continue }
            let old: String = address(of: before, for: connection).map { "\($0.host) \($0.port)" } ?? "unknown 0"
            for name in replica.machine.sentinelNames {
                let message: String = "\(name) \(old) \(new.host) \(new.port)"
                Array(message.utf8).withView { replica.machine.tell(context.reference(to: connection), "+switch-master", $0) }
            }
        }
        deliveries.deliver()
    }

    private func address(of node: NodeID, for connection: ClientConnection) -> ClientAddress? {
        node == context.id
            ? ClientAddress(text: connection.localAddress) : transport[node]?.clientAddress(seenFrom: connection.localAddress)
    }
}
