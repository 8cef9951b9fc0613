import Base
import Consensus
import Database
import RESP

/// Reads of this node's clients that wait for a read index (thesis, section 6.4). All reads of a turn share one request. A batch
/// waits first for the leader to grant an index, then for the state machine to reach that index.
struct ReadQueue {
    /// One read-only command or transaction.
    struct Read {
        let connection: ConnectionID
        let database: Int
        /// The position of its first argument in the batch's `arguments`.
        var first: Int = 0
        var argumentCount: Int = 0
        /// Nil for a transaction, whose arguments are those of a `TransactionItem`. The command table keeps it alive.
        var command: Unmanaged<Command>?
        /// When it arrived. A connection's postponed reads come from several batches.
        let since: Instant

        var isTransaction: Bool { command == nil }
        /// The read was rejected. It only holds the position of its error reply among postponed reads.
        var isRefused: Bool { argumentCount == 0 }
    }

    /// How a batch's wait for its index has ended.
    enum Outcome {
        /// The state may be read now, at this time.
        case confirmed(WallTime)
        case refused(String)
    }

    /// A read index that this node has applied. It holds for every read that had arrived when it was requested.
    struct Confirmation {
        let batchNumber: UInt64
        let since: Instant
        let index: LogIndex
        let wall: WallTime
    }

    /// The reads of one request. They are stored as they were parsed and resolved.
    final class Batch {
        var reads: [Read] = []
        /// The arguments of all reads, as views of `bytes`.
        let arguments: Arguments = Arguments()
        let bytes = ByteBuffer(capacity: 1 << 12)
        /// The batch's sequence number. Batches are answered in this order, even if their requests are granted out of order or
        /// retried.
        var number: UInt64 = 0
        /// The id of the current read index request.
        var id: UInt64 = 0
        /// When the first read arrived. Used to reject the batch if there is no leader for too long.
        var since = Instant(nanoseconds: 0)
        /// How its index is obtained.
        var consistency: ReadConsistency = .linearizable
        /// Set by the grant.
        var index: LogIndex?
        /// The leader's wall time in the grant, at which the reads are executed.
        var wall = WallTime(microseconds: 0)
        /// For a batch without reads: called at the point where a read would be served.
        var probe: (() -> Void)?
        /// Connections that wait for this node's copy of the users to be current (`Authenticator`).
        var logins: [ConnectionID] = []
        /// Reads that have no connection here (`GuestReads`). Each is called once.
        var tasks: [(Outcome) -> Void] = []
        /// The encoded reads that those tasks will execute.
        var guestItems: [[UInt8]] = []
        /// The number of reads that are already served.
        var served = 0
        /// The error reply for rejected reads.
        var refusal = ""

        /// For `reads` and `arguments`.
        private let charge: MemoryCharge
        /// About what a read takes beyond the bytes of its arguments.
        static var readBytes: Int { 128 }

        init(_ account: MemoryAccount) {
            charge = MemoryCharge(to: account)
            bytes.charge(to: account)
        }

        /// Nil before the grant.
        var confirmation: Confirmation? { index.map { Confirmation(batchNumber: number, since: since, index: $0, wall: wall) } }

        /// Small batches are not worth the time.
        @inline(__always)
        func updateCharge() {
            if arguments.count > 256 || charge.bytes > 0 { charge.bytes = reads.count * Batch.readBytes + arguments.count * 16 }
        }

        /// Adds a read. `command` is nil for a transaction.
        @inline(__always)
        func append(
            _ command: Unmanaged<Command>?, _ added: Arguments, connection: ConnectionID, database: Int, since: Instant? = nil
        ) {
            let first: Int = arguments.count
            arguments.append(contentsOf: added, copyingTo: bytes)
            reads.append(
                Read(
                    connection: connection, database: database, first: first, argumentCount: added.count, command: command,
                    since: since ?? self.since))
        }

        @inline(__always)
        func runTasks(_ outcome: @autoclosure () -> Outcome) {
            if !tasks.isEmpty { for task in exchange(&tasks, with: []) { task(outcome()) } }
        }

        func prefetchKeys(before position: Int, _ machine: StateMachine) {
            let (reads, views): ([Read], Arguments.Views) = (reads, arguments.views)
            machine.prefetchKeys(before: position, of: reads.count) { index in
                let read: Read = reads[index]
                return (read.database, views[read.first &+ min(1, read.argumentCount &- 1)])
            }
        }

        /// Points `target` at the arguments of a read.
        @inline(__always)
        func select(_ read: Read, into target: Arguments) {
            target.take(arguments.views, from: read.first, count: read.argumentCount)
        }
    }

    /// The reads of this turn.
    var openBatch: Batch?
    /// Requested and not granted, in order of request.
    var requested: [Batch] = []
    /// Granted at an index that is not applied yet, in the order of their numbers.
    private(set) var granted: [Batch] = []
    /// Batches whose request failed, in the order of their numbers. They are retried as soon as a leader is known.
    private(set) var failed: [Batch] = []
    private var pool: [Batch] = []
    private var lastNumber: UInt64 = 0
    private var lastID: UInt64 = 0
    private let account: MemoryAccount

    init(account: MemoryAccount = MemoryAccount()) { self.account = account }

    /// The batch that this turn's reads go into.
    mutating func open(now: Instant) -> Batch {
        if let openBatch { return openBatch }
        let batch = pool.popLast() ?? Batch(account)
        batch.since = now
        lastNumber += 1
        batch.number = lastNumber
        openBatch = batch
        return batch
    }

    /// Ends this turn's batch.
    mutating func close() -> Batch? {
        openBatch?.updateCharge()
        return openBatch.take()
    }

    /// Makes a batch without reads, which calls `confirmed` when a read would be served.
    mutating func probing(_ confirmed: @escaping () -> Void, now: Instant) -> Batch {
        let batch = pool.popLast() ?? Batch(account)
        batch.since = now
        lastNumber += 1
        batch.number = lastNumber
        batch.probe = confirmed
        return batch
    }

    /// A request id that is unique within this incarnation.
    mutating func nextID() -> UInt64 {
        lastID += 1
        return lastID
    }

    mutating func grant(_ batch: Batch) { ReadQueue.insert(batch, into: &granted) }
    mutating func fail(_ batch: Batch) { ReadQueue.insert(batch, into: &failed) }

    private static func insert(_ batch: Batch, into batches: inout [Batch]) {
        let place = batches.lastIndex { $0.number < batch.number }.map { $0 + 1 } ?? 0
        batches.insert(batch, at: place)
    }

    /// Removes and returns the failed batches, so that they can be requested again.
    mutating func takeFailed() -> [Batch] {
        if failed.isEmpty { return [] }
        defer { failed.removeAll() }
        return failed
    }

    /// The oldest granted batch; nil if an earlier batch still waits for its grant. A pipelining client has reads in several
    /// batches and must get its replies in order.
    var next: Batch? {
        guard let first = granted.first else { return nil }
        if let waiting = failed.first, waiting.number < first.number { return nil }
        guard requested.contains(where: { $0.number < first.number }) else { return first }
        markCoverage("grantOvertakes")
        return nil
    }

    /// Call when `next` has been answered.
    mutating func removeNext() {
        check(next != nil, "only the next batch is answered")
        granted.removeFirst()
    }

    /// If a failed batch is overdue, removes and returns the oldest failed or granted batch, so that errors are also sent in
    /// order.
    mutating func takeOverdue(_ isOverdue: (Batch) -> Bool) -> Batch? {
        guard let last = failed.last(where: isOverdue) else { return nil }
        if let first = granted.first, first.number < last.number, first.number < failed[0].number { return granted.removeFirst() }
        return failed.removeFirst()
    }

    /// Takes a batch back for reuse.
    mutating func recycle(_ batch: Batch) {
        batch.reads.removeAll(keepingCapacity: true)
        batch.bytes.removeAll()
        batch.arguments.removeAll(keeping: 1 << 12)
        batch.updateCharge()
        batch.index = nil
        batch.probe = nil
        if !batch.logins.isEmpty { batch.logins = [] }
        if !batch.guestItems.isEmpty { batch.guestItems.removeAll(keepingCapacity: true) }
        batch.served = 0
        if pool.count < 8 { pool.append(batch) }
    }

    /// Whether no read is pending.
    var isEmpty: Bool { openBatch == nil && requested.isEmpty && granted.isEmpty && failed.isEmpty }
}
