import Base
import Consensus
import Database

/// Publishes Sentinel's `+switch-master` when the leader changes, to this node's subscribers that may be Sentinel clients.
final class LeaderAnnouncer: NodeComponent {
    private static let channel: StaticString = "+switch-master"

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

    /// Outside shard 0 the state machine has no subscriptions, so the connection keeps those that match the channel.
    static func noteSubscription(to name: SubscriberCount.Name, exists: Bool, of connection: ClientConnection) {
        guard name.bytes.withView({ name.kind == .pattern ? globMatch($0, ByteView(channel)) : $0.equals(ByteView(channel)) })
        else { return }
        if !exists {
            connection.sentinelSubscriptions.remove(name.kind, name.bytes)
        } else if connection.sentinelSubscriptions.hasCapacity(for: [name.bytes], name.kind) {
            connection.sentinelSubscriptions.add(name.kind, name.bytes)
        }
    }

    private func send(_ message: String, to connection: ClientConnection) {
        let channel: StaticString = LeaderAnnouncer.channel
        if connection.listener == .sentinel || context.id.shard != .first {
            let subscriptions: SentinelSubscriptions = connection.sentinelSubscriptions
            return subscriptions.forEachMessage(on: channel, message) { subscribers.push($0, to: connection.id.rawValue) }
        }
        Array(message.utf8).withView { replica.machine.sendToSubscriber(context.reference(to: connection), channel, $0) }
    }

    private func address(of node: NodeID, for connection: ClientConnection) -> ClientAddress? {
        AddressBook(context: context, transport: ReadOnly(transport)).address(of: node, on: .ordinary, for: connection)
    }
}
