import Base
import Database
import Node
import ReferenceModel

/// Checks what the log doesn't show about blocked clients (docs/internals/blocking.md): a node confirms a delivery only after
/// the whole reply has left it, an element that was sent is requeued only if its node died or was unreachable for long, and
/// nothing is left over at the end.
final class BlockingChecker: Component {
    private struct Tracked {
        let delivery: Blocking.Delivery
        let poppedAt: Instant
        var event: Blocking.Event = .popped
        var isSent: Bool = false
        /// Whether the connection was still intact when the reply was sent.
        var mayHaveArrived: Bool = false
    }

    private let timeline: ModelTimeline
    /// The deliveries that are pending, or were requeued without being sent.
    private var tracked: [ClientID: [Tracked]] = [:]
    /// The replies that have left a node in this turn. The model may not have their entry yet.
    private var departed: [(reply: TypedReply, client: ClientID, isIntact: Bool)] = []
    private var version: Int = 0

    init(_ world: World, timeline: ModelTimeline) {
        self.timeline = timeline
        super.init(world)
    }

    /// Call when a node sends bytes to a composed client.
    func noteSent(_ bytes: [UInt8], on link: Link) {
        guard let client = link.clientID else { return }
        bytes.withView { link.departed.append($0) }
        while case .reply(let reply) = link.departed.next() {
            guard case .array = reply else { continue }
            let isIntact: Bool = !link.ends[0].isGone && link.pipes.allSatisfy { $0.endsAt == nil }
            departed.append((TypedReply(reply: reply, types: link.departed.types.view.array), client, isIntact))
        }
    }

    /// Call after each turn of a node, once the timeline has seen it.
    func observe(_ node: Node, on machine: Machine) throws(Violation) {
        // A node that is stopping has already told the cluster that its clients are gone.
        if !machine.isStopping, let forgotten = node.unknownBlockedClient {
            let link: Link = machine.connections[Int(forgotten.rawValue) - 1]
            throw Violation(.liveness, "connection \(link.number) is blocked at node \(machine.id), but is in no wait queue")
        }
        identifyDeliveries(node.machine)
        var changed: [ClientID] = []
        while version < timeline.latestVersion {
            version += 1
            for (event, delivery) in timeline[version].blocking.events {
                if event == .popped { tracked[delivery.client, default: []].append(Tracked(delivery: delivery, poppedAt: now)) }
                guard let place = tracked[delivery.client]?.firstIndex(where: { $0.delivery.ordinal == delivery.ordinal }) else {
                    continue
                }
                tracked[delivery.client]?[place].event = event
                changed.append(delivery.client)
            }
        }
        for (reply, client, isIntact) in departed {
            let place: Int? = tracked[client]?.firstIndex { open in
                !open.isSent && [false, true].contains { reply.matches(open.delivery.answer, usesRESP3: $0) }
            }
            guard let place else { continue }
            tracked[client]?[place].isSent = true
            tracked[client]?[place].mayHaveArrived = isIntact
            world.statistics.given += 1
            changed.append(client)
        }
        departed.clear()
        for client in changed { try checkDeliveries(to: client) }
    }

    private var now: Instant { world.monotonicTime }

    private func checkDeliveries(to client: ClientID) throws(Violation) {
        for open in tracked[client] ?? [] {
            var subject: String { "the reply \(open.delivery.answer) of entry \(open.delivery.entry) for \(client)" }
            if open.event == .confirmed && !open.isSent {
                throw Violation(.exactlyOnce, "\(subject) is confirmed before it has left the node")
            }
            // The leader's timer may start a little before the entry is committed.
            let mayTimeOut: Bool = (now - open.poppedAt).rawValue > options.node.deliveryRequeueTimeout.rawValue / 2
            if open.mayHaveArrived && open.event != .popped && open.event != .confirmed,
                !world.tolerates(.redeliveryAfterStop, if: open.event == .requeuedAfterStop),
                !world.tolerates(.redeliveryAfterAbsence, if: open.event == .requeuedAfterTimeout && mayTimeOut)
            {
                throw Violation(.exactlyOnce, "\(subject) was sent, but its elements are requeued too")
            }
            if open.event != .popped && open.event != .confirmed && open.isSent { world.statistics.redelivered += 1 }
        }
        tracked[client]?.removeAll { $0.event != .popped && $0.isSent }
    }

    /// Reads the numbers of new deliveries from the system keys. A node applies a pop before it can confirm it.
    private func identifyDeliveries(_ state: StateMachine) {
        guard
            timeline.latest.blocking.deliveries.contains(where: { $0.id == nil && $0.entry <= state.appliedIndex.next.rawValue })
        else { return }
        var found: [(id: UInt64, entry: UInt64, client: ClientID)] = []
        state.internals.forEachSystemKey(.pendingDelivery) { key, value, _ in
            let client: ClientID = ClientID(
                node: UInt64(value.integer(at: 0, as: UInt32.self).bigEndian),
                incarnation: value.integer(at: 4, as: UInt64.self).bigEndian,
                connection: value.integer(at: 12, as: UInt64.self).bigEndian)
            found.append((key.integer(at: 0, as: UInt64.self).bigEndian, value.integer(at: 20, as: UInt64.self), client))
        }
        for (id, entry, client) in found.sorted(by: { $0.id < $1.id }) {
            timeline.identifyDelivery(of: entry, to: client, as: id)
        }
    }

    /// A node closes a connection instead of sending elements that may have been requeued.
    func mayBeClosed(_ link: Link) -> Bool { link.clientID.flatMap { tracked[$0] }?.contains { !$0.isSent } ?? false }

    // MARK: final checks

    /// What the cluster has yet to clean up; nil if there is nothing.
    var leftover: String? {
        let model: Model = timeline.latest
        for machine in machines {
            guard let node = machine.node else { continue }
            let id: UInt64 = UInt64(machine.id.rawValue)
            if model.blocking.absentNodes.contains(id) { return "node \(id) is running, but marked as absent" }
            if node.machine.hasWaiting(machine.id) { return "node \(id) still has blocked clients or pending deliveries" }
            for client in model.watches.clients where client.node == id && client.incarnation == node.incarnation.rawValue {
                if machine.openLinks.contains(where: { $0.clientID == client }) { continue }
                return "a closed connection of node \(id) still has watches"
            }
        }
        return nil
    }

    /// Compares the numbers of system keys with the model. The node must have applied the same entries.
    func compareSystemKeys(of node: Node) throws(Violation) {
        let model: Model = timeline.latest
        let expected: [(SystemKeyKind, Int)] = [
            (.watch, model.watches.systemKeyCount), (.waiter, model.blocking.waiters.count),
            (.pendingDelivery, model.blocking.deliveries.count), (.absentNode, model.blocking.absentNodes.count),
            (.subscription, model.pubSub.subscribers.reduce(0) { $0 + $1.topics.count }),
        ]
        for (kind, count) in expected {
            var found: Int = 0
            node.machine.internals.forEachSystemKey(kind) { _, value, _ in
                // Waiters and deliveries have their database at this offset. Those of other clients are unknown to the model.
                if [.watch, .absentNode, .subscription].contains(kind) || Model.databases.contains(Int(value[28])) { found += 1 }
            }
            if found != count {
                throw Violation(.model, "node \(node.id) has \(found) system keys of kind \(kind), but the model has \(count)")
            }
        }
    }
}
