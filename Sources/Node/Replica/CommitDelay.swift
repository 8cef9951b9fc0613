import Base
import Database
import RESP

/// Decides whether the leader waits for more commands before it proposes a small entry (docs/internals/write-path.md).
///
/// Clients that wait for each reply return in groups, and tend to split into more and smaller groups than are needed to keep the
/// followers busy. Each entry costs a message and an fsync per replica, so a short wait that evens out their sizes is cheaper.
struct CommitDelay {
    /// After a smaller entry, too few clients can be expected to return.
    private static let commandsMin: Int = 8

    private struct Contents {
        var commands: Int = 0
        /// Another client's commands arrived while the entry before was in flight.
        var hasQueued: Bool = false
    }

    private var previous: Contents = Contents()
    private var next: Contents = Contents()
    /// When the previous entry was proposed; nil once the replication window has opened again.
    private var proposedAt: Instant?
    private var endsAt: Instant = Instant(nanoseconds: 0)
    private var lastClient: (node: NodeID, connection: UInt64) = (NodeID(0), 0)
    private let arguments: Arguments = Arguments()

    /// Looks only at the client of a batch's first command, which is enough to tell one client from many.
    mutating func add(batch: ByteView) {
        var reader: ByteReader = ByteReader(batch)
        guard let header = CommandBatch.batchHeader(&reader),
            let first = CommandBatch.item(&reader, end: batch.count, arguments: arguments)
        else { unreachable("a batch is validated before it is proposed") }
        next.commands += header.count
        // The node's internal commands have no client.
        if first.connection == 0 || lastClient == (header.owner, first.connection) { return }
        lastClient = (header.owner, first.connection)
        if awaitsWindow { next.hasQueued = true }
    }

    mutating func proposed(at now: Instant) {
        previous = exchange(&next, with: Contents())
        (proposedAt, endsAt) = (now, now)
    }

    var awaitsWindow: Bool { proposedAt != nil }

    /// Starts the delay. It lasts at most half as long as the previous entry was in flight, so it shrinks on faster hardware.
    mutating func windowOpened(at now: Instant, limit: Nanoseconds) {
        guard let start = proposedAt.take() else { return }
        endsAt = now + min(limit, Nanoseconds((now - start).rawValue / 2))
    }

    /// Until when the next entry waits for more commands; nil if it does not.
    func end(after now: Instant) -> Instant? {
        guard now < endsAt, previous.commands >= CommitDelay.commandsMin, previous.hasQueued || next.hasQueued else { return nil }
        return 4 * next.commands < 3 * previous.commands ? endsAt : nil
    }
}
