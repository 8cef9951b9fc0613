import Base
import Database
import RESP

/// Decides whether the leader waits for more commands before it proposes a small entry (docs/internals/write-path.md).
///
/// Clients that wait for each reply return in groups, and tend to split into more and smaller groups than are needed to keep the
/// followers busy. Each entry costs a message and an fsync per replica, so the delay aims at two groups: one is being replicated
/// while the other sends its next commands.
struct CommitDelay {
    /// After a smaller entry the leader is not busy, and a delay would only add latency.
    private static let commandsMin: Int = 8
    /// The share of the outstanding commands that an entry waits for. Above half, the groups could not alternate.
    private static let targetPercent: Int = 45
    /// The target loses one part in this many with each entry.
    private static let decay: Int = 64

    private struct Contents {
        var commands: Int = 0
        /// Another client's commands arrived while the entry before was in flight.
        var hasQueued: Bool = false
    }

    private var previous: Contents = Contents()
    private var next: Contents = Contents()
    /// How many commands an entry waits for, in hundredths so that a small target decays too.
    private var target: Int = 0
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
        // If the expected commands have not come, later entries don't wait for as many.
        if next.commands < target / 100 { target = 100 * next.commands }
        previous = exchange(&next, with: Contents())
        (proposedAt, endsAt) = (now, now)
    }

    var awaitsWindow: Bool { proposedAt != nil }

    /// Starts the delay. It lasts at most twice as long as the previous entry was in flight, so it shrinks on faster hardware.
    mutating func windowOpened(at now: Instant, limit: Nanoseconds) {
        guard let start = proposedAt.take() else { return }
        endsAt = now + min(limit, Nanoseconds((now - start).rawValue * 2))
        let outstanding: Int = previous.commands + next.commands
        target = max(outstanding * CommitDelay.targetPercent, target - target / CommitDelay.decay)
    }

    /// Until when the next entry waits for more commands; nil if it does not.
    func end(after now: Instant) -> Instant? {
        guard now < endsAt, previous.commands >= CommitDelay.commandsMin, previous.hasQueued || next.hasQueued else { return nil }
        return next.commands < target / 100 ? endsAt : nil
    }
}
