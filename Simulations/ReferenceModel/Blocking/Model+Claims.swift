// Blocked XREADGROUP CLAIM commands also wake when a pending entry becomes idle enough (docs/internals/blocking.md#claims).
extension Blocking {
    /// Whether any client waits there with CLAIM, also one of an absent node.
    func hasClaimers(in queue: Queue) -> Bool {
        waiters.contains { $0.wait.idleMin != nil && $0.database == queue.database && $0.wait.keys.contains(queue.key) }
    }

    mutating func wakeClaimers(of key: String, in database: Int) {
        wake { $0.wait.idleMin != nil && $0.database == database && $1 == key }
    }
}

extension Model {
    /// A timer that is too early stays.
    mutating func setClaimTimer(of queue: Blocking.Queue) {
        guard case .stream(let stream)? = data.live(queue.key, in: queue.database)?.value else { return }
        for waiter in blocking.members(of: queue) {
            guard let idleMin = waiter.wait.idleMin, let group = waiter.wait.group.flatMap({ stream.groups[$0] }),
                let first = stream.claimOrder(of: group).first, first.value.deliveryTime + idleMin > data.now
            else { continue }
            blocking.claimTimers[queue] = min(blocking.claimTimers[queue] ?? .max, first.value.deliveryTime + idleMin)
        }
    }

    mutating func expireClaimTimers() {
        let due: [(key: Blocking.Queue, value: Int)] = blocking.claimTimers.filter { $0.value <= data.now }.sorted {
            ($0.value, $0.key.database, $0.key.key) < ($1.value, $1.key.database, $1.key.key)
        }
        for (queue, _) in due {
            blocking.claimTimers[queue] = nil
            blocking.wakeClaimers(of: queue.key, in: queue.database)
        }
    }
}
