import Base
import Consensus
import Database
import RESP

/// Routes the side effects of a command (`Deliveries`), such as messages, invalidations and replies to blocked clients.
final class DeliveryRouter {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private let subscribers: Subscribers
    private let blocked: BlockedClients
    private let tracker: KeyTracker
    private let denials: DenialRecorder
    private let authenticator: Authenticator
    private let bounced: BouncedCommands
    private let channels: SubscriptionEvents
    private let orders: ClientOrders

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, clients: ClientTable, recorder: CommandRecorder,
        subscribers: Subscribers, blocked: BlockedClients, tracker: KeyTracker, denials: DenialRecorder,
        authenticator: Authenticator, bounced: BouncedCommands, channels: SubscriptionEvents, orders: ClientOrders
    ) {
        self.context = context
        replica = replication.replica
        self.clients = clients
        self.recorder = recorder
        self.subscribers = subscribers
        self.blocked = blocked
        self.tracker = tracker
        self.denials = denials
        self.authenticator = authenticator
        self.bounced = bounced
        self.channels = channels
        self.orders = orders
    }

    /// Invalidations come last, so that a client gets a value before it is told that the value is stale.
    ///
    /// - Parameter item: the item that produced the deliveries, if one did.
    func deliver(after item: StateMachine.Item? = nil) {
        // The deliveries of a suspended item wait until it has finished.
        if replica.isSuspended { return }
        let deliveries: Deliveries = replica.machine.deliveries
        let isOwn: Bool = item.map { $0.owner == context.id && $0.incarnation == context.incarnation } ?? false
        func bytes(_ range: Range<Int>) -> ByteView { deliveries.bytes.view.slice(range.lowerBound, range.count) }
        var hasChanges: Bool = tracker.hasPendingReads
        if !deliveries.overflowed.isEmpty { subscribers.closeOverflowed(deliveries.overflowed) }
        for delivery in deliveries.list {
            switch delivery {
            case .reply(let number, let range, let delivery): blocked.answer(number, bytes(range), delivery: delivery)
            case .claimed(let number, let isGranted): blocked.claimAnswered(number, isGranted: isGranted)
            case .bounced(let number, let range): bounced.takeOwn(bytes(range), number: number)
            case .subscriptionEvent(let number, let range): channels.take(bytes(range), for: number, from: context.id.shard)
            case .changedKey, .changedAll: hasChanges = true
            case .accessChanged:
                authenticator.applyUserChanges()
                for peer in replica.raft.peerIDs { replica.announceCommit(to: peer) }
            case .clientOrdersChanged: followOrders()
            case .denied(let place): denials.noteDeniedByStateMachine(at: place)
            case .audit(let range, let node, let connection): logAudit(bytes(range).text, node: node, connection: connection)
            case .log(let level, let range):
                context.log(level < 2 ? .debug : level == 2 ? .notice : .warning, "script log: \(bytes(range).text)")
            case .called(let command, let database, let hasFailed, let range):
                // Script calls count in the statistics only if a client of this incarnation ran the script.
                if item != nil && !isOwn { continue }
                // `RunningTransaction` has shown the calls of a transaction's scripts.
                let line: ByteView = if case .transaction = item?.kind { .empty } else { bytes(range) }
                recorder.noteScriptCall(
                    command._withUnsafeGuaranteedRef { $0.index }, database: database, hasFailed: hasFailed, line)
            case .counted(let command, let outcome):
                if item == nil || isOwn { recorder.noteScriptCall(command.takeUnretainedValue(), outcome) }
            case .caughtError(let code): if item == nil || isOwn { context.statistics.countError(bytes(code).text) }
            case .readKey: break
            case .message(let range, let receivers):
                let message: ByteView = bytes(range)
                for index in receivers { subscribers.push(message, to: deliveries.connections[index]) }
            }
        }
        if hasChanges { tracker.invalidateChanges(in: deliveries, by: isOwn ? item?.connection ?? 0 : 0) }
        deliveries.removeAll()
    }

    /// The followers' clients are affected too, so they must not wait for the next heartbeat.
    @inline(never)
    private func followOrders() {
        orders.followState()
        for peer in replica.raft.peerIDs { replica.announceCommit(to: peer) }
    }

    /// Only the node that has the client's connection knows its address.
    @inline(never)
    private func logAudit(_ action: String, node: NodeID, connection: UInt64) {
        let address: String = clients[connection].map { " from \($0.address)" } ?? ""
        let shard: String = context.topology.isSharded ? " of shard \(context.id.shard)" : ""
        context.log(.notice, "audit: \(action)\(address) on node \(node), in log entry \(replica.appliedIndex.next)\(shard)")
    }

    /// Call after installing a state file, which skips the messages in the entries that it covers. Subscribers get those messages
    /// from the history, or are disconnected.
    ///
    /// - Parameter sequence: the sequence number up to which this node had delivered messages before.
    func sendMissedMessages(after sequence: UInt64) {
        let all: [ClientConnection] = subscribers.all
        if all.isEmpty { return }
        if replica.machine.isHistoryEnabled {
            for connection in all {
                // The skipped entries may have settled its replay.
                subscribers.releaseHold(of: connection, from: nil)
                replica.machine.sendMissed(to: context.reference(to: connection), after: sequence)
                deliver()
            }
            return context.log(.notice, "sent \(all.count) subscribers the messages published while this node was lagging")
        }
        for connection in all { clients.close(connection, .afterOutput) }
        context.log(
            .warning, "closed \(all.count) subscribers: they missed messages published while this node was lagging")
    }
}
