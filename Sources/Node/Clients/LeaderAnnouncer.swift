import Base
import Consensus
import Database

/// Publishes Sentinel's `+switch-master` when the leader changes, to this node's subscribers that may be Sentinel clients.
final class LeaderAnnouncer: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let clients: ClientTable
    private let subscribers: Subscribers
    private let deliveries: DeliveryRouter
    /// The last leader that this node has seen.
    private var announced: NodeID?

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientTable, _ subscribers: Subscribers,
        _ deliveries: DeliveryRouter
    ) {
        self.context = context
        transport = replication.transport
        replica = replication.replica
        self.clients = clients
        self.subscribers = subscribers
        self.deliveries = deliveries
    }

    func afterProposing() {
        guard let leader = replica.leader, leader != announced, !replica.isSuspended,
            leader == context.id ? replica.raft.canServe : transport.openLink(to: leader) != nil
        else { return }
        let before: NodeID? = announced
        announced = leader
        guard let before else { return }
        for connection in clients.ordered where connection.maySubscribe && !connection.isClosing {
            guard connection.mode.fixed == nil || connection.listener == .sentinel, let new = address(of: leader, for: connection)
            else { continue }
            let old: String = address(of: before, for: connection).map { "\($0.host) \($0.port)" } ?? "unknown 0"
            for name in replica.machine.sentinelNames { send("\(name) \(old) \(new.host) \(new.port)", to: connection) }
        }
        if !replica.machine.topicCounts.isEmpty { deliveries.deliver() }
    }

    private func send(_ message: String, to connection: ClientConnection) {
        let channel: StaticString = "+switch-master"
        if connection.listener == .sentinel {
            let subscriptions: SentinelSubscriptions = connection.sentinelSubscriptions
            return subscriptions.forEachMessage(on: channel, message) { subscribers.push($0, to: connection.id.rawValue) }
        }
        Array(message.utf8).withView { replica.machine.sendToSubscriber(context.reference(to: connection), channel, $0) }
    }

    private func address(of node: NodeID, for connection: ClientConnection) -> ClientAddress? {
        AddressBook(context: context, transport: ReadOnly(transport)).address(of: node, on: .ordinary, for: connection)
    }
}
