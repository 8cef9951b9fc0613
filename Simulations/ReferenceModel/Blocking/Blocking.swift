/// Blocked commands and pending deliveries (docs/internals/blocking.md).
package struct Blocking: Sendable {
    package struct Waiter: Sendable {
        var caller: Model.Caller
        var words: Words
        package var wait: Wait
        var expiryTime: Int?

        package var client: ClientID { caller.client }
        package var database: Int { caller.database }
    }

    /// Elements that were popped for a client, until its node confirms that it has sent them.
    package struct Delivery: Sendable {
        package var client: ClientID
        /// The entry that popped them, and how many deliveries came before.
        package var entry: UInt64
        package var ordinal: Int
        package var answer: Answer
        /// The number by which its node confirms it. The log doesn't say which number a delivery gets.
        package var id: UInt64?
        var database: Int
        /// The command that requeues them; nil after a flush.
        var undo: Words?
    }

    /// What can happen to a delivery.
    package enum Event: Sendable {
        case popped, confirmed
        /// The reply must never leave the node.
        case requeued
        /// The node has stopped, or was unreachable for long. The client may have the elements too.
        case requeuedAfterStop, requeuedAfterTimeout
    }

    /// The clients that wait for one type of value at one key.
    struct Queue: Hashable {
        var database: Int
        var key: String
        var type: String
    }

    /// In arrival order.
    package internal(set) var waiters: [Waiter] = [] {
        didSet { if !claimTimers.isEmpty { claimTimers = claimTimers.filter { hasClaimers(in: $0.key) } } }
    }
    /// When the waiters of a stream are retried without a write.
    var claimTimers: [Queue: Int] = [:]
    /// Oldest first.
    package internal(set) var deliveries: [Delivery] = []
    var deliveryCount: Int = 0
    package internal(set) var absentNodes: Set<UInt64> = []
    /// What the last entry did to deliveries.
    package internal(set) var events: [(event: Event, delivery: Delivery)] = []
    /// The queues whose keys have changed, in the order of the changes.
    var ready: [Queue] = []
    /// The last item of each node.
    var lastItems: [UInt64: (incarnation: UInt64, number: UInt64)] = [:]

    /// The waiters of a queue, without those of absent nodes.
    func members(of queue: Queue) -> [Waiter] {
        waiters.filter {
            $0.database == queue.database && $0.wait.type == queue.type && $0.wait.keys.contains(queue.key)
                && !absentNodes.contains($0.client.node)
        }
    }

    /// Schedules a retry for the keys that clients wait for and that `isChanged` accepts.
    mutating func wake(where isChanged: (Waiter, _ key: String) -> Bool) {
        for waiter in waiters {
            for key in waiter.wait.keys where isChanged(waiter, key) {
                let queue: Queue = Queue(database: waiter.database, key: key, type: waiter.wait.type)
                if !ready.contains(queue) && !members(of: queue).isEmpty { ready.append(queue) }
            }
        }
    }

    /// At SWAPDB, waiters stay with their database's number, and deliveries follow the data.
    mutating func note(_ change: Change) {
        if change.kind == .flush || change.kind == .swap {
            wake { waiter, _ in waiter.database == change.database }
        } else if change.kind == .value || change.event == "xgroup-destroy" {
            wake { $0.database == change.database && $1 == change.key }
        } else if change.wakesClaimers {
            wakeClaimers(of: change.key, in: change.database)
        }
        for (place, delivery) in deliveries.enumerated() {
            if change.kind == .flush && delivery.database == change.database { deliveries[place].undo = nil }
            // A swap is a change of each of the model's two databases.
            if change.kind == .swap && change.database == Model.databases[0] {
                deliveries[place].database = Model.databases[delivery.database == change.database ? 1 : 0]
            }
        }
    }

    /// Removes deliveries, and returns them newest first.
    @discardableResult mutating func end(as event: Event, where isEnded: (Delivery) -> Bool) -> [Delivery] {
        let ended: [Delivery] = deliveries.filter(isEnded).reversed()
        deliveries.removeAll(where: isEnded)
        events += ended.map { (event, $0) }
        return ended
    }
}
