import Base

/// The reads across shards that have met a lock, until their next round (docs/internals/cross-shard-commands.md).
///
/// Most locks last a few milliseconds. A read that took locks of its own instead would cost eight log entries and delay the next
/// write, whose locks would then stop more reads.
final class LockedReads: NodeComponent {
    private struct Read {
        let connection: ConnectionID
        let latest: Instant
        let resume: (ClientConnection) -> Void
    }

    /// For a lock whose end this node does not see.
    private static let retryDelay: Nanoseconds = .milliseconds(2)

    private let context: NodeContext
    private let clients: ClientTable
    private let groups: WriteGroups
    /// They wait for this node's own writes. Like the next queue, it has at most one read of each connection.
    private var afterWrites: RingBuffer<Read> = RingBuffer()
    private var afterDelay: RingBuffer<Read> = RingBuffer()
    /// Since when `afterWrites` has had a read.
    private var waitingSince: Instant = Instant(nanoseconds: 0)

    init(_ context: NodeContext, _ clients: ClientTable, _ groups: WriteGroups) {
        self.context = context
        self.clients = clients
        self.groups = groups
    }

    /// Calls `resume` in a later turn, unless the connection has closed.
    ///
    /// - Returns: what holds back this node's next writes meanwhile, if anything does. End it unless the next rounds answer the read.
    func wait(_ connection: ClientConnection, then resume: @escaping (ClientConnection) -> Void) -> WriteGroups.Precedence? {
        guard let end = groups.busyUntil else {
            afterDelay.append(
                Read(connection: connection.id, latest: context.now.instant + LockedReads.retryDelay, resume: resume))
            return nil
        }
        if afterWrites.isEmpty { waitingSince = context.now.instant }
        afterWrites.append(Read(connection: connection.id, latest: end, resume: resume))
        return groups.givePrecedence(to: connection)
    }

    func beforeProposing() {
        let areWritesDone: Bool = !afterWrites.isEmpty && groups.busyUntil == nil
        if areWritesDone { groups.noteResumed(reads: afterWrites.count, after: context.now.instant - waitingSince) }
        while let read = afterWrites.first, areWritesDone || read.latest <= context.now.instant { resume(afterWrites.popFirst()) }
        while let read = afterDelay.first, read.latest <= context.now.instant { resume(afterDelay.popFirst()) }
    }

    private func resume(_ read: Read?) {
        if let read, let connection = clients.open(read.connection.rawValue) { read.resume(connection) }
    }

    var activeDeadline: Instant {
        let writesEnd: Instant? = afterWrites.first.map { min($0.latest, groups.busyUntil ?? context.now.instant) }
        return min(writesEnd ?? .never, afterDelay.first?.latest ?? .never)
    }

    var leak: String? { afterWrites.isEmpty && afterDelay.isEmpty ? nil : "reads that wait for a lock" }
}
