import Base

extension Execution {
    /// Checks the indexes of the blocked commands and the pending deliveries against their system keys.
    func checkBlockedClients() {
        checkPendingDeliveries()
        var stored: Int = 0
        forEachSystemKey(.waiter) { (key: ByteView, value: ByteView, expiryTime: Int64?) in
            let waiter: Waiter? = waiters[key.integer(at: 0, as: UInt64.self).bigEndian]
            check(waiter?.byteCount == value.count && waiter?.expiryTime == expiryTime, "a blocked command is in the index")
            stored += 1
        }
        check(stored == waiters.count, "every blocked command has a system key")
        waiters.checkInvariants()
        forEachSystemKey(.claimTimer) { (key: ByteView, _, _) in
            check(waiters.hasWaiters(on: key.dropFirst(1), in: Int(key[0])), "a claim timer ends with its blocked commands")
        }
        check(stored == 0 || changeTracker.observers.contains(.waiters), "changes are reported while a client is blocked")
    }

    private func checkPendingDeliveries() {
        var stored: Int = 0
        forEachSystemKey(.pendingDelivery) { _, _, _ in stored += 1 }
        if stored == 0 && indexes.pendingDeliveries.isEmpty { return }
        let indexed: [PendingDeliveries.Pending] = indexes.pendingDeliveries.newestFirst()
        check(stored == indexed.count, "the index has as many pending deliveries as are stored")
        for (sequence, client) in indexed { check(isPendingDelivery(sequence, to: client), "a pending delivery has one client") }
    }
}
