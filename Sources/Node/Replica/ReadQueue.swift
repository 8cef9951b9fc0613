import Base
import Consensus
import RESP

/// Reads of this node's clients on their way to a read index (thesis, section 6.4). All reads of a turn share one
/// request; requests wait for their grant and then for the state machine to reach its index.
struct ReadQueue {
    /// One command that only reads.
    struct Read {
        let connection: ConnectionID
        let database: Int
        /// Where its arguments lie in the batch's bytes: offset of the first item byte and number of arguments.
        let offset: Int
        let argumentCount: Int
        /// It was refused, and only keeps the place of its error among postponed reads.
        var isRefused: Bool { argumentCount == 0 }
    }

    /// The reads of one request.
    final class Batch {
        var reads: [Read] = []
        /// Encoded arguments: for each its length as a variable integer, then its bytes.
        let bytes = ByteBuffer(capacity: 1 << 12)
        /// Its place among all batches: they are answered in this order, whatever becomes of their requests.
        var number: UInt64 = 0
        /// Number of the present request.
        var id: UInt64 = 0
        /// When the first one came, to refuse it while there is no leader.
        var since = Instant(nanoseconds: 0)
        /// Set by the grant.
        var index: LogIndex?
        var wall = WallTime(microseconds: 0)
        /// Called when a read would be served; such a batch has no reads.
        var probe: (() -> Void)?
        /// Connections that wait for the present users (`Authenticator`).
        var logins: [ConnectionID] = []
        /// How many are served already.
        var served = 0
        /// The error for those that are refused.
        var refusal = ""

        /// Adds a read.
        func append(_ arguments: Arguments, connection: ConnectionID, database: Int) {
            let offset = bytes.count
            for index in 0..<arguments.count {
                let argument = arguments[index]
                bytes.append(variable: UInt64(argument.count))
                bytes.append(argument)
            }
            reads.append(Read(connection: connection, database: database, offset: offset, argumentCount: arguments.count))
        }

        /// Points `arguments` at those of a read.
        func decode(_ read: Read, into arguments: Arguments) {
            arguments.removeAll(over: bytes.view)
            var reader = ByteReader(bytes.view)
            reader.offset = read.offset
            for _ in 0..<read.argumentCount {
                guard let length = reader.variable() else { unreachable("an encoded read is complete") }
                arguments.append(offset: reader.offset, count: Int(length))
                reader.offset += Int(length)
            }
        }
    }

    /// The reads of this turn.
    var gathering: Batch?
    /// Requested and not granted, in order of request.
    var requested: [Batch] = []
    /// Granted at an index that is not applied yet, in the order of their numbers.
    private(set) var granted: [Batch] = []
    /// Failed, to be asked again as soon as a leader is known; in the order of their numbers.
    private(set) var failed: [Batch] = []
    private var pool: [Batch] = []
    private var lastNumber: UInt64 = 0
    private var lastID: UInt64 = 0

    /// The batch that this turn's reads go into.
    mutating func open(now: Instant) -> Batch {
        if let gathering { return gathering }
        let batch = pool.popLast() ?? Batch()
        batch.since = now
        lastNumber += 1
        batch.number = lastNumber
        gathering = batch
        return batch
    }

    /// A batch without reads.
    mutating func probing(_ confirmed: @escaping () -> Void, now: Instant) -> Batch {
        let batch = pool.popLast() ?? Batch()
        batch.since = now
        lastNumber += 1
        batch.number = lastNumber
        batch.probe = confirmed
        return batch
    }

    /// A number for a request; it never comes again in this run.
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

    /// Those that failed, which are about to be requested again.
    mutating func takeFailed() -> [Batch] {
        if failed.isEmpty { return [] }
        defer { failed.removeAll() }
        return failed
    }

    /// The oldest batch that is granted, where none before it waits for its grant: clients that do not wait for replies have reads in several, and
    /// get their replies in order.
    var next: Batch? {
        guard let first = granted.first else { return nil }
        if let waiting = failed.first, waiting.number < first.number { return nil }
        guard requested.contains(where: { $0.number < first.number }) else { return first }
        meets("grantOvertakes")
        return nil
    }

    /// `next` was answered.
    mutating func removeNext() {
        check(next != nil, "only the next batch is answered")
        granted.removeFirst()
    }

    /// The oldest batch of all, where it or one behind it failed and is overdue: who is refused is refused in order, too.
    mutating func takeOverdue(_ isOverdue: (Batch) -> Bool) -> Batch? {
        guard let last = failed.last(where: isOverdue) else { return nil }
        if let first = granted.first, first.number < last.number, first.number < failed[0].number { return granted.removeFirst() }
        return failed.removeFirst()
    }

    /// Takes a batch back for reuse.
    mutating func recycle(_ batch: Batch) {
        batch.reads.removeAll(keepingCapacity: true)
        batch.bytes.removeAll()
        batch.index = nil
        batch.probe = nil
        if !batch.logins.isEmpty { batch.logins = [] }
        batch.served = 0
        if pool.count < 8 { pool.append(batch) }
    }

    /// Whether no read waits for anything.
    var isEmpty: Bool { gathering == nil && requested.isEmpty && granted.isEmpty && failed.isEmpty }
}
