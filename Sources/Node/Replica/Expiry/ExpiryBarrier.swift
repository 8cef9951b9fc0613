import Base
import Database
import RESP

/// Holds reads back while the state still has keys that should have expired (docs/internals/read-path.md).
///
/// The log's time decides whether a key exists, and it stands still while nothing commits: in an election, an outage or a pause
/// of the leader. A read index says nothing about that time. So the node proposes a command without effect, whose entry has the
/// leader's current time. Unlike a wait for a certain time, that also ends if the clocks are set back.
final class ExpiryBarrier {
    /// Under a working leader, an observed key expires as late as its entry takes to commit. Reads don't wait for that, or a
    /// steady stream of expiries would make them as slow as writes.
    private static let toleranceMicroseconds: Int64 = 100_000

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    /// The last command that was proposed to advance the time.
    private var proposal: (number: UInt64, at: Instant)?
    /// The state's next expiry time, as of an applied index.
    private var next: (index: LogIndex, time: WallTime?) = (.zero, nil)
    private let arguments: Arguments = Arguments()

    init(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
    }

    /// Whether the state may be read at the leader's time `wall`, by reads that arrived at `since`. If not, an entry is on its way.
    ///
    /// - Parameter batch: nil for the refresh of local reads.
    @inline(__always) func admits(_ batch: ReadQueue.Batch?, at wall: WallTime, since: Instant) -> Bool {
        let machine: StateMachine = replica.machine
        if machine.time.milliseconds >= wall.milliseconds { return true }
        if next.index != machine.appliedIndex { next = (machine.appliedIndex, machine.nextExpiryTime) }
        guard let due = next.time, due <= wall else { return true }
        return admits(batch, at: wall, since: since, due: due, machine)
    }

    @inline(never)
    private func admits(_ batch: ReadQueue.Batch?, at wall: WallTime, since: Instant, due: WallTime, _ machine: StateMachine)
        -> Bool
    {
        // A leader's first entry has no time, so the log's time may be from before the election.
        let tolerance: Int64 = replica.stampedTerm == machine.appliedTerm ? ExpiryBarrier.toleranceMicroseconds : 0
        let needed: WallTime = WallTime(microseconds: wall.microseconds &- tolerance)
        if machine.time < needed && due <= needed { return hasAdvanced(since: since, orPropose: .readTime, [0]) }
        // The leader batches expiries until a read asks it not to. Only that read waits, and later ones renew its request early.
        let remaining: Int64 = machine.expiryObservedUntil.microseconds &- wall.microseconds
        guard remaining < StateMachine.expiryObservedMicroseconds / 2, let batch, observesExpiry(batch, machine)
        else { return true }
        return hasAdvanced(since: since, orPropose: .expiryObserved, []) || remaining > 0
    }

    private func observesExpiry(_ batch: ReadQueue.Batch, _ machine: StateMachine) -> Bool {
        for index in batch.served..<batch.reads.count {
            if index % StateMachine.prefetchStep == 0, batch.reads.count > 1 { batch.prefetchKeys(before: index, machine) }
            let read: ReadQueue.Read = batch.reads[index]
            batch.select(read, into: arguments)
            if machine.mayObserveExpiry(read.command?.takeUnretainedValue(), arguments, database: read.database, by: batch.wall) {
                return true
            }
        }
        return batch.guestItems.contains { $0.withView { observesExpiry(guestItems: $0, at: batch.wall, machine) } }
    }

    private func observesExpiry(guestItems items: ByteView, at wall: WallTime, _ machine: StateMachine) -> Bool {
        var reader: ByteReader = ByteReader(items)
        while let item = CommandBatch.item(&reader, end: items.count, arguments: arguments) {
            var command: Command?
            if item.kind == .command {
                guard GuestReadOptions(rawValue: item.connection).isDisjoint(with: [.list, .probe, .onceQuery]),
                    case .command(let found) = replica.table.resolve(arguments)
                else { return true }
                command = found
            }
            if machine.mayObserveExpiry(command, arguments, database: item.database, by: wall) { return true }
        }
        return false
    }

    /// Whether an entry that was proposed since that instant is applied. Proposes one if necessary.
    private func hasAdvanced(since: Instant, orPropose command: InternalCommand, _ numbers: [UInt64]) -> Bool {
        if let proposal {
            if proposer.queue.appliedThrough < proposal.number { return false }
            if since <= proposal.at { return true }
        }
        if command == .readTime { markCoverage("readBehindExpiry") }
        proposer.propose(command, numbers)
        proposal = (proposer.lastNumber, context.now.instant)
        context.isTurnWanted = true
        return false
    }
}
