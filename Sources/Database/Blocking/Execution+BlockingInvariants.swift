import Base
import Structures

extension Execution {
    /// Checks the blocked commands and the pending deliveries between entries.
    func checkBlockedClients(at time: WallTime) {
        checkPendingDeliveries()
        var stored: Int = 0
        forEachSystemKey(.waiter) { (key: ByteView, value: ByteView, expiryTime: Int64?) in
            let waiter: Waiter? = waiters[key.integer(at: 0, as: UInt64.self).bigEndian]
            check(waiter?.byteCount == value.count && waiter?.expiryTime == expiryTime, "a blocked command is in the index")
            stored += 1
        }
        check(stored == waiters.count, "every blocked command has a system key")
        let lines: [KeyWaitList] = waiters.checkInvariants()
        forEachSystemKey(.claimTimer) { (key: ByteView, _, _) in
            check(waiters.hasWaiters(on: key.dropFirst(1), in: Int(key[0])), "a claim timer ends with its blocked commands")
        }
        if stored == 0 { return }
        check(changeTracker.observers.contains(.waiters), "changes are reported while a client is blocked")
        // Clients wait for locks, and for keys that change their shard.
        if heldLocks != nil || shard.map({ !$0.moves.isIdle || $0.isChangingRules }) == true { return }
        for line in lines { checkNothingIsServable(in: line, at: time.milliseconds) }
    }

    private func checkPendingDeliveries() {
        var stored: Int = 0
        forEachSystemKey(.pendingDelivery) { _, _, _ in stored += 1 }
        if stored == 0 && indexes.pendingDeliveries.isEmpty { return }
        let indexed: [PendingDeliveries.Pending] = indexes.pendingDeliveries.newestFirst()
        check(stored == indexed.count, "the index has as many pending deliveries as are stored")
        for (sequence, client) in indexed { check(isPendingDelivery(sequence, to: client), "a pending delivery has one client") }
    }

    private func checkNothingIsServable(in line: KeyWaitList, at now: Int64) {
        let entry: StoredKey? = line.key.withView { keyspaces[line.database].find($0) }
        if entry?.expiryTime ?? .max <= now { return }
        guard let entry, entry.holds(line.type) else {
            return check(line.groupReads.isEmpty, "no XREADGROUP stays blocked on a stream that is gone")
        }
        guard let stream = entry.collection as? StreamValue else { unreachable("no client stays blocked on a key with elements") }
        let timer: Int64? = ([UInt8(line.database)] + line.key).withView { systemEntry(.claimTimer, $0)?.expiryTime }
        for read in line.groupReads {
            guard let group = read.name.withView({ stream.group($0) }) else {
                unreachable("no XREADGROUP stays blocked on a group that is gone")
            }
            guard let first = read.idleMin.flatMap({ stream.firstClaimTime(in: group, idleMin: $0) }) else { continue }
            check(min(timer ?? .max, FieldExpiries.expiryTimeMax) <= first, "a timer wakes a CLAIM when an entry is idle enough")
        }
    }
}
