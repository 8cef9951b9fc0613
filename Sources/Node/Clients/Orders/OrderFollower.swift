import Base
import Database
import RESP

/// Executes the `ClientOrder`s that this node's shard has applied on this node's clients.
///
/// A login is a linearizable read, so a connection that is logged in when an order is applied has logged in before the order took
/// effect. That keeps a replayed or late CLIENT KILL from closing later connections, whatever the clocks say.
final class OrderFollower {
    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private let subscribers: Subscribers
    private let describer: ClientDescriber
    private let pause: ClientPause
    /// The counts of the last order that was executed. They never decrease, although a resync takes the state back.
    private var number: UInt64 = 0
    private var killCount: UInt64 = 0

    init(
        _ context: NodeContext, _ replica: Replica, clients: ClientTable, subscribers: Subscribers, describer: ClientDescriber,
        pause: ClientPause
    ) {
        self.context = context
        self.replica = replica
        self.clients = clients
        self.subscribers = subscribers
        self.describer = describer
        self.pause = pause
        // The orders in a recovered state concern no connection of this incarnation.
        _ = takeNewOrders()
        followPause()
    }

    /// The orders since the last call, oldest first.
    func takeNewOrders() -> [ClientOrder] {
        let new: [AppliedOrder] = replica.machine.appliedOrders.filter { $0.number > number }
        guard let last = new.last else { return [] }
        if last.killCount > killCount + UInt64(new.count(where: \.order.isKill)) { closeAll() }
        number = last.number
        killCount = last.killCount
        return new.map(\.order)
    }

    /// A state file has skipped a CLIENT KILL whose filter is no longer stored.
    private func closeAll() {
        let victims: [ClientConnection] = clients.ordered.filter { $0.login.isAccepted && !$0.isClosing }
        if victims.isEmpty { return }
        for victim in victims { clients.close(victim, .atOnce) }
        context.log(.warning, "closed \(victims.count) clients: this node was lagging, and has missed a CLIENT KILL")
    }

    func followPause() { pause.follow(replica.machine.orderedPause, at: replica.machine.time) }

    /// The open connections that a CLIENT KILL selects.
    ///
    /// - Parameter caller: the connection that has sent it, if this node has it.
    func victims(of filter: [[UInt8]], orderedAt time: WallTime, by caller: ClientConnection?) -> [ClientConnection] {
        let arguments: Arguments = Arguments()
        arguments.replace(with: [Array("client".utf8), Array("kill".utf8)] + filter)
        // It fails only if its user has been deleted since, which has closed that user's connections.
        guard
            let parsed = try? ClientFilter(
                arguments, of: caller, at: context.now.instant, subscribers, describer, replica.users, isKill: true)
        else { return [] }
        let elapsed: Int64 = context.now.wall.microseconds &- time.microseconds
        return parsed.select(from: clients.ordered).filter { connection in
            // A connection that has not logged in has no access yet, so the clock may decide.
            let isEarlier: Bool = Int64((context.now.instant - connection.openedAt).rawValue / 1000) >= elapsed
            return !connection.isClosing && (connection.login.isAccepted || caller != nil || isEarlier)
        }
    }
}
