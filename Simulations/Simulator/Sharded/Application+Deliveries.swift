import Base

/// A popped element that has reached a client.
struct Delivery {
    /// The incarnation that has sent it.
    let machine: Int
    let generation: UInt64
    /// When the client sent its command, in `World.monotonicTime`.
    let requestedAt: Instant
}

/// The two exceptions from exactly-once delivery (docs/internals/blocking.md#remaining-failure-cases).
extension Application {
    /// Call when an element turns up. Every node that has delivered it before must have failed, or been unreachable for long.
    final func checkRedelivery(of token: String, after deliveries: [Delivery]) throws(Violation) {
        // The leader's clock may run fast.
        let timeout: Nanoseconds = Nanoseconds(options.deliveryRequeueTimeout.rawValue / 10 * 9)
        for delivery in deliveries {
            let sender: Machine = machines[delivery.machine]
            if world.tolerates(.deliveredByFailedNode, if: sender.generation != delivery.generation) { continue }
            let mayHaveTimedOut: Bool = world.statistics.faults > 0 && world.monotonicTime - delivery.requestedAt > timeout
            if world.tolerates(.deliveredByAbsentNode, if: mayHaveTimedOut) { continue }
            throw Violation(.delivery, "\(token) is duplicated, although node \(sender.id) delivered it and still runs")
        }
    }

    /// Call at the end for an element that is in no key, and that no node has written to a socket.
    final func checkPendingDelivery(of token: String) throws(Violation) {
        let isPending: Bool = machines.contains { machine in
            !machine.isUp && world.finalStates.contains { $0.hasPendingDeliveries(machine.id) }
        }
        if !world.tolerates(.pendingForAbsentNode, if: isPending) { throw Violation(.delivery, "\(token) is lost") }
    }
}
