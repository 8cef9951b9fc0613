import Base
import Structures

/// The system keys that wake blocked XREADGROUP CLAIM commands without a write. The name is a database (UInt8) and a stream's key.
/// It expires no later than the first pending entry becomes idle enough for one of them.
struct ClaimTimerSystemTable: SystemTable {
    static let kind: SystemKeyKind = .claimTimer
    static let expiryRule: SystemTables.ExpiryRule = .all

    func accepts(_ key: ByteView, _ value: ByteView, _ state: SystemTables.LoadedState) -> Bool {
        !key.isEmpty && key[0] < Execution.databases && value.isEmpty
    }

    static func expired(_ key: ByteView, bytes: Int, _ execution: Execution) {
        execution.waiters.pendingEntriesChanged(key.dropFirst(1), Int(key[0]))
    }
}

extension Execution {
    /// Call after entries became pending or got another delivery time, so that blocked commands can claim them now or later.
    package func notePendingEntries(at key: ByteView) {
        if changeTracker.observers.contains(.waiters) { waiters.pendingEntriesChanged(key, database) }
    }

    /// The same after XNACK. A command that waits for several shards learns of it as a tracking client does.
    package func noteReleasedEntries(at key: ByteView) {
        notePendingEntries(at: key)
        if changeTracker.observers.contains(.caches) { deliveries.changed(key) }
    }

    /// Call after the waiters of a line have been tried. A timer that is too early stays, because it only causes a retry.
    func setClaimTimer(of line: KeyWaitList) {
        guard let entry = line.key.withView({ keyspaces[line.database].find($0) }), entry.holds(.stream) else { return }
        let stream: StreamValue = unsafeDowncast(entry.collection, to: StreamValue.self)
        var first: Int64 = .max
        for read in line.groupReads {
            guard let idleMin = read.idleMin, let group = read.name.withView({ stream.group($0) }),
                let time = stream.firstClaimTime(in: group, idleMin: idleMin)
            else { continue }
            // An entry is left over only if a lock has kept its waiters back, and the unlock tries them again.
            if time > nowMilliseconds { first = min(first, time) }
        }
        if first > FieldExpiries.expiryTimeMax { return }
        claimTimerName(line).withView { (name: ByteView) in
            if first < systemEntry(.claimTimer, name)?.expiryTime ?? .max {
                setSystemKey(.claimTimer, name, .empty, expiryTime: first)
            }
        }
    }

    /// Call after a waiter has left the index.
    func removeClaimTimers(after waiter: Waiter) {
        if waiter.group?.idleMin == nil { return }
        for line in waiter.lines where line.claimers == 0 {
            claimTimerName(line).withView { _ = removeSystemKey(.claimTimer, $0) }
        }
    }

    private func claimTimerName(_ line: KeyWaitList) -> [UInt8] { [UInt8(line.database)] + line.key }
}
