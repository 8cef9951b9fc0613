import Base
import Storage

/// One machine's disk. It executes operations strictly in order, each with a random latency; file creations and reads run
/// concurrently with them. After a crash it keeps what a real disk would: all completed writes, and any subset of the blocks in
/// flight.
///
/// It also checks the disk contract: operations cover whole, aligned blocks of existing files, and a buffer is not modified while
/// it is being written.
package final class SimulatedDisk {
    /// The disk's latency bounds for each kind of operation.
    package struct Speed: Sendable {
        package var write: ClosedRange<Nanoseconds>
        package var create: ClosedRange<Nanoseconds>
        package var read: ClosedRange<Nanoseconds>
        /// One operation in this many takes `stallFactor` times as long; 0 for none.
        package var stallsOneIn: UInt64 = 0
        package var stallFactor: UInt64 = 30
        /// One read in this many is delayed by up to 400 ms, while other operations overtake it; 0 for none.
        var lateReadsOneIn: UInt64 = 0
        /// One read in this many fails while the node is running; 0 for none.
        var failedReadsOneIn: UInt64 = 0

        package init(
            write: ClosedRange<Nanoseconds>, create: ClosedRange<Nanoseconds>, read: ClosedRange<Nanoseconds>
        ) {
            self.write = write
            self.create = create
            self.read = read
        }
    }

    /// Bytes in a block, the unit of writes.
    package static let blockBytes = 4096
    /// The size of an atomic write.
    static let sectorBytes = 512

    /// The error texts that a node gets for failed operations.
    static let diskFullError = "the disk is full"
    static let readError = "the disk can't read it"

    /// An operation in flight.
    struct Pending {
        var operation: DiskOperation
        var doneAt: Instant
        /// The checksum of the data to be written, taken at submission.
        var digest: UInt64 = 0
    }

    /// The result of a completed operation.
    package enum Completion {
        case done(number: UInt64)
        case refused(number: UInt64)
        case unreadable(number: UInt64)
        case read(number: UInt64, bytes: [UInt8])
    }

    /// The immediate result of submitting an operation.
    package enum Submission: Equatable {
        /// It completes at this time. The caller must then call `complete`.
        case completes(at: Instant)
        /// The disk is full, and the operation is refused.
        case full
    }

    package var speed: Speed
    /// A factor on every latency, for a temporarily slow disk.
    package var slowness: UInt64 = 1
    /// An addition to every latency, for a stalled disk.
    var stall = Nanoseconds(0)
    /// Observes every write that becomes durable.
    var durable: DurableContents?
    /// The disk's size in bytes. Operations that would exceed it are refused.
    package var capacity = Int.max
    /// One file in this many is corrupted when it is published; 0 for none.
    package var losesFilesOneIn: UInt64 = 0
    /// The existing files that were corrupted in this way.
    var lost: Set<FileName> = []
    /// The first log segment in which a read of this incarnation failed.
    private var unreadable: SimulatedFile?
    /// A hash of everything that becomes durable.
    package var trace = TraceHash(seed: 0)

    var files: [FileName: SimulatedFile] = [:]
    var random: RandomGenerator
    /// Ordered operations, the oldest first; only the first has begun.
    var ordered: [Pending] = []
    /// File creations and reads, which run independently.
    var beside: [Pending] = []
    /// Operations on growing files, the oldest first; only the first has begun.
    var growing: [Pending] = []
    private var growingUntil = Instant(nanoseconds: 0)
    /// When the last ordered operation will be done.
    private var orderedUntil = Instant(nanoseconds: 0)
    /// The last writes that completed, the newest last (see `rot`).
    var completedWrites: [(file: SimulatedFile, offset: Int, count: Int)] = []
    /// Blocks whose new content is only in the page cache, with their content on disk; the newest last.
    var unsynced: [(file: SimulatedFile, offset: Int, durable: [UInt8])] = []

    package init(speed: Speed, random: RandomGenerator) {
        self.speed = speed
        self.random = random
    }

    /// Puts a file there, as the operator does before the node's first start.
    package func install(_ name: FileName, bytes: [UInt8]) { files[name] = SimulatedFile(bytes: bytes) }

    /// Whether any operation is in flight.
    package var isBusy: Bool { !ordered.isEmpty || !beside.isEmpty || !growing.isEmpty }

    /// Bytes of all files.
    package var usedBytes: Int { files.values.reduce(0) { $0 + $1.bytes.count } }

    // MARK: Operations

    /// Starts or queues an operation.
    package func submit(_ operation: DiskOperation, at now: Instant) throws(Violation) -> Submission {
        switch operation.action {
        case .create(let name, let byteCount):
            try require(byteCount >= 0, "\(name) can't be created with \(byteCount) bytes")
            if capacity != .max, usedBytes + byteCount > capacity { return .full }
            return start(operation, beside: speed.create, at: now)
        case .read(let name, let offset, let count):
            try requireBlocks(name: name, offset: offset, count: count)
            let isLate = speed.lateReadsOneIn > 0 && random.chance(1, in: speed.lateReadsOneIn)
            return start(operation, beside: speed.read, at: isLate ? now + .milliseconds(random.next(below: 400)) : now)
        case .write(_, let offset, let block):
            let view = block.buffer.view
            try requireAligned(view, offset: offset)
            return queue(Pending(operation: operation, doneAt: now, digest: CRC64.checksum(view)), at: now)
        case .rename, .remove:
            return queue(Pending(operation: operation, doneAt: now), at: now)
        case .extend(_, let offset, let block):
            let view = block.buffer.view
            try requireAligned(view, offset: offset)
            return queueGrowing(Pending(operation: operation, doneAt: now, digest: CRC64.checksum(view)), at: now)
        case .publish, .discard:
            return queueGrowing(Pending(operation: operation, doneAt: now), at: now)
        }
    }

    private func requireAligned(_ view: ByteView, offset: Int) throws(Violation) {
        let size = SimulatedDisk.blockBytes
        try require(!view.isEmpty && offset % size == 0 && view.count % size == 0, "a write must consist of whole blocks")
        try require(UInt(bitPattern: view.start) % UInt(size) == 0, "a write buffer must be aligned")
    }

    private func queueGrowing(_ pending: Pending, at now: Instant) -> Submission {
        var pending = pending
        pending.doneAt = max(now, growingUntil) + latency(speed.write)
        growingUntil = pending.doneAt
        growing.append(pending)
        return .completes(at: pending.doneAt)
    }

    private func queue(_ pending: Pending, at now: Instant) -> Submission {
        var pending = pending
        pending.doneAt = max(now, orderedUntil) + latency(speed.write)
        orderedUntil = pending.doneAt
        ordered.append(pending)
        return .completes(at: pending.doneAt)
    }

    private func start(_ operation: DiskOperation, beside bounds: ClosedRange<Nanoseconds>, at now: Instant) -> Submission {
        let doneAt = now + latency(bounds)
        beside.append(Pending(operation: operation, doneAt: doneAt))
        return .completes(at: doneAt)
    }

    private func latency(_ bounds: ClosedRange<Nanoseconds>) -> Nanoseconds {
        var time = random.duration(in: bounds).rawValue * slowness
        if speed.stallsOneIn > 0, random.chance(1, in: speed.stallsOneIn) { time *= speed.stallFactor }
        return Nanoseconds(max(time + stall.rawValue, 1))
    }

    /// Restores the disk's normal speed, also for operations in flight. Returns their new completion times.
    package func recover(at now: Instant) -> [(number: UInt64, completesAt: Instant)] {
        slowness = 1
        stall = Nanoseconds(0)
        var sooner: [(number: UInt64, completesAt: Instant)] = []
        var until = now
        for index in ordered.indices {
            until = min(ordered[index].doneAt, until + latency(speed.write))
            ordered[index].doneAt = until
            sooner.append((ordered[index].operation.number, until))
        }
        if !ordered.isEmpty { orderedUntil = until }
        until = now
        for index in growing.indices {
            until = min(growing[index].doneAt, until + latency(speed.write))
            growing[index].doneAt = until
            sooner.append((growing[index].operation.number, until))
        }
        if !growing.isEmpty { growingUntil = until }
        for index in beside.indices {
            beside[index].doneAt = min(beside[index].doneAt, now + latency(speed.create))
            sooner.append((beside[index].operation.number, beside[index].doneAt))
        }
        return sooner
    }

    /// Whether the operation is in flight and due to complete.
    package func isDue(number: UInt64, at now: Instant) -> Bool {
        if let first = ordered.first, first.operation.number == number { return first.doneAt <= now }
        if let first = growing.first, first.operation.number == number { return first.doneAt <= now }
        return beside.contains { $0.operation.number == number && $0.doneAt <= now }
    }

    /// Completes operation `number`, which must be due.
    package func complete(number: UInt64) throws(Violation) -> Completion {
        if let first = ordered.first, first.operation.number == number {
            ordered.removeFirst()
            try execute(first)
            return .done(number: number)
        }
        if let first = growing.first, first.operation.number == number {
            growing.removeFirst()
            if try isRefused(first) { return .refused(number: number) }
            try execute(first)
            return .done(number: number)
        }
        guard let index = beside.firstIndex(where: { $0.operation.number == number }) else {
            throw Violation(.diskContract, "operation \(number) is not in flight")
        }
        let pending = beside.remove(at: index)
        if case .read(let name, let offset, let count) = pending.operation.action {
            let file: SimulatedFile = try requireBlocks(name: name, offset: offset, count: count)
            if speed.failedReadsOneIn > 0, random.chance(1, in: speed.failedReadsOneIn) {
                if unreadable == nil, name.text.hasPrefix("log-") { unreadable = file }
                return .unreadable(number: number)
            }
            return .read(number: number, bytes: Array(file.bytes[offset..<offset + count]))
        }
        try execute(pending)
        return .done(number: number)
    }

    /// Executes a whole operation.
    func execute(_ pending: Pending) throws(Violation) {
        trace.add(pending.operation.number)
        switch pending.operation.action {
        case .create(let name, let byteCount):
            files[name] = SimulatedFile(zeros: byteCount)
        case .write(let name, let offset, let block):
            let view = block.buffer.view
            let file: SimulatedFile = try requireBlocks(name: name, offset: offset, count: view.count)
            try require(CRC64.checksum(view) == pending.digest, "a block must not change while it is written to \(name)")
            file.write(view, from: 0, count: view.count, at: offset)
            if !unsynced.isEmpty { unsynced.removeAll { $0.file === file && (offset..<offset + view.count).contains($0.offset) } }
            // Zeros after the log's end are no frame, so they must not make the last frame look older to `rot`.
            if view.rawBuffer.contains(where: { $0 != 0 }) { remember((file, offset, view.count)) }
            durable?.written(view)
            trace.add(pending.digest)
        case .rename(let from, let to):
            guard let file = files.removeValue(forKey: from) else { throw missing(from) }
            try require(file !== unreadable, "\(from) could not be read, and is used again as \(to)")
            files[to] = file
        case .remove(let name):
            if files.removeValue(forKey: name) == nil { throw missing(name) }
        case .read:
            break
        case .extend, .publish, .discard:
            try executeGrowing(pending)
        }
    }

    private func remember(_ write: (file: SimulatedFile, offset: Int, count: Int)) {
        // Recovery rewrites the log's last write. Count it only once, so that it does not look older to `rot`.
        if let place = completedWrites.indices.first(where: {
            completedWrites[$0].offset == write.offset && completedWrites[$0].file === write.file
        }) {
            completedWrites.remove(at: place)
        }
        completedWrites.append(write)
        if completedWrites.count > 256 { completedWrites.removeFirst(128) }
    }

    /// Discards the operations in flight after a crash has been applied to them.
    func forgetPending() {
        unreadable = nil
        ordered.removeAll()
        beside.removeAll()
        growing.removeAll()
        orderedUntil = Instant(nanoseconds: 0)
        growingUntil = Instant(nanoseconds: 0)
    }

    // MARK: The contract

    @discardableResult
    private func requireBlocks(name: FileName, offset: Int, count: Int) throws(Violation) -> SimulatedFile {
        let size = SimulatedDisk.blockBytes
        guard let file = files[name] else { throw missing(name) }
        try require(offset >= 0 && offset % size == 0 && count % size == 0, "\(name): only whole blocks are read and written")
        try require(
            offset + count <= file.bytes.count,
            "\(name) has \(file.bytes.count) bytes; \(count) at \(offset) were requested")
        return file
    }

    func missing(_ name: FileName) -> Violation { Violation(.diskContract, "there is no file \(name)") }

    func require(_ condition: Bool, _ message: @autoclosure () -> String) throws(Violation) {
        if !condition { throw Violation(.diskContract, message()) }
    }
}
