import Base

/// The time that answered requests have spent in each stage, summed, in microseconds.
struct StageTimes: Equatable {
    var requests: UInt64 = 0
    var queue: UInt64 = 0
    var disk: UInt64 = 0
    var replication: UInt64 = 0
    var executing: UInt64 = 0
    var otherShards: UInt64 = 0

    /// The stages, with their names in KV.TOP.
    var stages: [(name: String, microseconds: UInt64)] {
        [("queue", queue), ("disk", disk), ("replication", replication), ("execution", executing), ("other-shards", otherShards)]
    }

    static var fieldCount: Int { 6 }

    @inline(never)
    func encode(into buffer: ByteBuffer) {
        for value in [requests, queue, disk, replication, executing, otherShards] { buffer.append(variable: value) }
    }

    /// In the order of `encode`. It ignores the fields of a newer release.
    mutating func setField(at position: Int, to value: UInt64) {
        switch position {
        case 0: requests = value
        case 1: queue = value
        case 2: disk = value
        case 3: replication = value
        case 4: executing = value
        case 5: otherShards = value
        default: break
        }
    }

    /// Combines each field with that of `other`.
    func combined(with other: StageTimes, _ combine: (UInt64, UInt64) -> UInt64) -> StageTimes {
        StageTimes(
            requests: combine(requests, other.requests), queue: combine(queue, other.queue), disk: combine(disk, other.disk),
            replication: combine(replication, other.replication), executing: combine(executing, other.executing),
            otherShards: combine(otherShards, other.otherShards))
    }
}

/// Divides the latency of this node's requests into stages (docs/internals/profiling.md).
///
/// No request carries timestamps for that. The requests of a batch arrive and are answered together, so their interval is compared
/// once with what the node did meanwhile.
final class RequestTimes {
    enum Path {
        /// It does not count: the node has answered by itself, or the client has asked to wait.
        case local
        /// `proposedAt` is known only on the leader.
        case log(proposedAt: Instant?)
        case read
        case otherShards
    }

    /// Counters since the node's start.
    struct Totals {
        var stages: StageTimes = StageTimes()
        var logWrites: UInt64 = 0
        var logWriteNanoseconds: UInt64 = 0
        var executionNanoseconds: UInt64 = 0
    }

    private static let executionsMax: Int = 32

    private var sums: Totals = Totals()
    /// The latest periods in which the node was executing commands. They don't overlap; newest last.
    private var executions: RingBuffer<(start: Instant, end: Instant)> = RingBuffer()
    private var lastLogWrite: (end: Instant, duration: Nanoseconds) = (Instant(nanoseconds: 0), Nanoseconds(0))
    /// The current batch: when it was answered, its latency, and the stages of one request.
    private var batchTime: Instant = .never
    private var batchLatency: Nanoseconds = Nanoseconds(0)
    private var batch: StageTimes = StageTimes()
    /// How many of its requests are not in `sums` yet.
    private var batchCount: UInt64 = 0

    var totals: Totals {
        var totals: Totals = sums
        totals.stages = sums.stages.combined(with: batch) { $0 &+ $1 &* batchCount }
        return totals
    }

    /// A period may include earlier ones, as an entry includes its commands.
    @inline(never)
    func noteExecution(from start: Instant, to end: Instant) {
        var start: Instant = start
        while let last = executions.last, last.end > start {
            start = min(start, last.start)
            sums.executionNanoseconds &-= (last.end - last.start).rawValue
            _ = executions.popLast()
        }
        if executions.count == RequestTimes.executionsMax { _ = executions.popFirst() }
        executions.append((start, end))
        sums.executionNanoseconds &+= (end - start).rawValue
        batchTime = .never
    }

    /// The node sees the completion only when it has stopped executing, which is not the disk's fault.
    @inline(never)
    func noteLogWrite(from start: Instant, to end: Instant) {
        let elapsed: UInt64 = (end - start).rawValue
        lastLogWrite = (end, Nanoseconds(elapsed - min(elapsed, executionNanoseconds(from: start, to: end))))
        sums.logWrites &+= 1
        sums.logWriteNanoseconds &+= lastLogWrite.duration.rawValue
    }

    private func executionNanoseconds(from start: Instant, to end: Instant) -> UInt64 {
        var (sum, position): (UInt64, Int) = (0, executions.count)
        while position > 0, executions[position - 1].end > start {
            position -= 1
            sum += (min(executions[position].end, end) - max(executions[position].start, start)).rawValue
        }
        return sum
    }

    @inline(__always)
    func isInBatch(latency: Nanoseconds, at now: Instant, isLocal: Bool) -> Bool {
        batchTime == now && batchLatency == latency && isLocal == (batch.requests == 0)
    }

    /// Adds requests to the current batch.
    @inline(__always)
    func count(_ requests: UInt64) { batchCount &+= requests }

    func beginBatch(latency: Nanoseconds, at now: Instant, path: Path) {
        sums = totals
        batchCount = 0
        batchTime = now
        batchLatency = latency
        batch = StageTimes(requests: 1)
        let taken: Instant = Instant(nanoseconds: now.nanoseconds - latency.rawValue)
        switch path {
        case .local: batch.requests = 0
        case .otherShards: batch.otherShards = latency.rawValue / 1000
        case .read: divide(since: taken, now: now, proposedAt: nil, isLogged: false)
        case .log(let proposedAt): divide(since: taken, now: now, proposedAt: proposedAt, isLogged: true)
        }
    }

    private func divide(since taken: Instant, now: Instant, proposedAt: Instant?, isLogged: Bool) {
        // `now` is the start of the turn, and a slow command may have run since.
        let end: Instant = max(now, executions.last?.end ?? now)
        var rest: UInt64 = (end - taken).rawValue
        func take(_ nanoseconds: UInt64) -> UInt64 {
            let part: UInt64 = min(rest, nanoseconds)
            rest -= part
            return part / 1000
        }
        batch.executing = take(executionNanoseconds(from: taken, to: end))
        if let proposedAt {
            let waited: UInt64 = (proposedAt - taken).rawValue
            batch.queue = take(waited - min(waited, executionNanoseconds(from: taken, to: proposedAt)))
        }
        if isLogged && lastLogWrite.end > proposedAt ?? taken { batch.disk = take(lastLogWrite.duration.rawValue) }
        batch.replication = take(.max)
    }
}
