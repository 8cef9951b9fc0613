import Base
import Database
import RESP

/// This node's commands that are not yet applied, numbered consecutively (docs/design.md, section 5).
///
/// Commands are added to the open batch, and `seal` closes it. A sealed batch stays until it is applied, so that it can be
/// proposed again, in order, after a leader change. This is safe because the state machine executes each number once.
struct ProposalQueue {
    /// A sealed sequence of commands. A log entry holds one or more batches.
    struct Batch {
        let firstNumber: UInt64
        let count: Int
        /// The whole batch, header included (`CommandBatch`).
        let slice: BatchBuffer.Slice
        var lastNumber: UInt64 { firstNumber + UInt64(count) - 1 }
    }

    let owner: NodeID
    let incarnation: Incarnation
    private(set) var batches = RingBuffer<Batch>()
    /// For each sealed batch: the number of its last command, and when its commands were dispatched.
    private var takenAt = RingBuffer<(last: UInt64, at: Instant)>()
    /// Bytes of the sealed batches.
    private(set) var batchBytes = 0
    private let buffer: BatchBuffer
    private(set) var openCount = 0
    /// Number of the next command.
    private(set) var nextNumber: UInt64 = 1
    /// Commands up to this number were sent to the current leader.
    private(set) var sentThrough: UInt64 = 0
    /// Commands up to this number are applied.
    private(set) var appliedThrough: UInt64 = 0
    /// Commands up to this number are sent even if the window is full, because nothing can be applied until they arrive.
    private var urgentThrough: UInt64 = 0

    init(owner: NodeID, incarnation: Incarnation, buffer: BatchBuffer) {
        self.owner = owner
        self.incarnation = incarnation
        self.buffer = buffer
    }

    /// Append the next item here. Don't keep the buffer: it is replaced whenever its batches are handed on.
    @inline(__always) var openBuffer: ByteBuffer { buffer.bytes }
    /// `openBuffer` without reference counting. The queue keeps it alive until the item is counted.
    @inline(__always) var unretainedOpenBuffer: Unmanaged<ByteBuffer> { .passUnretained(buffer.bytes) }
    /// Bytes of the open batch's items.
    @inline(__always) var openBytes: Int { buffer.itemBytes }
    /// Bytes of all commands not yet applied.
    var bytes: Int { batchBytes + openBytes }
    /// Whether the open batch has commands.
    var hasOpenBatch: Bool { openCount > 0 }
    /// Whether every command is applied.
    var isEmpty: Bool { batches.isEmpty && openCount == 0 }

    /// Counts the item that was just appended to `openBuffer` and returns its number.
    mutating func noteAppended() -> UInt64 {
        openCount += 1
        nextNumber += 1
        return nextNumber - 1
    }

    /// Closes the open batch unless it is empty. Call it in the turn in which the batch's commands were dispatched.
    mutating func seal(now: Instant) {
        if openCount == 0 { return }
        let first = nextNumber - UInt64(openCount)
        let slice: BatchBuffer.Slice = buffer.seal(owner: owner, incarnation: incarnation, first: first, count: openCount)
        let batch = Batch(firstNumber: first, count: openCount, slice: slice)
        check(
            batches.last.map { $0.lastNumber + 1 == first } ?? (first == appliedThrough + 1),
            "proposals are numbered without gaps")
        batches.append(batch)
        takenAt.append((batch.lastNumber, now))
        batchBytes += batch.slice.count
        openCount = 0
    }

    /// When command `number` was dispatched. Call it with ascending numbers, because it discards the times of earlier batches.
    mutating func takenAt(_ number: UInt64) -> Instant? {
        while let batch = takenAt.first, batch.last < number { _ = takenAt.popFirst() }
        return takenAt.first?.at
    }

    /// Passes the batches that the current leader has not been sent to `body`, oldest first. Stops before more than `windowBytes`
    /// would be in flight, but always allows one batch.
    ///
    /// Urgent batches (`bypassWindow`) ignore the window.
    mutating func takeUnsent(windowBytes: Int, _ body: (Batch) -> Void) {
        if sentThrough + 1 == nextNumber - UInt64(openCount) { return }
        var bytes = 0
        for index in 0..<batches.count {
            let batch = batches[index]
            bytes += batch.slice.count
            if batch.lastNumber <= sentThrough { continue }
            if batch.firstNumber > urgentThrough && bytes > windowBytes && bytes > batch.slice.count { return }
            body(batch)
            sentThrough = batch.lastNumber
        }
    }

    /// Lets all commands added so far bypass the window of `takeUnsent`.
    mutating func bypassWindow() { urgentThrough = nextNumber - 1 }

    /// Call when the leader, its term or the link to it has changed. Every command that is not yet applied is proposed again.
    mutating func leaderChanged() {
        sentThrough = appliedThrough
    }

    /// The state machine has executed this node's commands up to `number`.
    mutating func applied(through number: UInt64) {
        check(number >= appliedThrough && number < nextNumber, "only assigned proposal numbers are applied")
        appliedThrough = number
        // Commands that an earlier leader committed need not be sent to the current one.
        sentThrough = max(sentThrough, number)
        while let batch = batches.first, batch.lastNumber <= number {
            batchBytes -= batch.slice.count
            _ = batches.popFirst()
        }
        check(batchBytes >= 0, "the count of queued bytes is not negative")
    }
}

extension ProposalQueue {
    /// The connections that have unapplied commands numbered up to `number`; ascending, without duplicates.
    func connections(through number: UInt64) -> [UInt64] {
        var found: Set<UInt64> = []
        let arguments = Arguments()
        for position in 0..<batches.count {
            let frame = batches[position]
            if frame.firstNumber > number { break }
            frame.slice.withView { bytes in
                var reader = ByteReader(bytes)
                guard CommandBatch.batchHeader(&reader) != nil else {
                    unreachable("a frame that this node encoded is well-formed")
                }
                for item in frame.firstNumber...frame.lastNumber {
                    arguments.removeAll(over: bytes)
                    guard let next = CommandBatch.item(&reader, end: bytes.count, arguments: arguments) else {
                        unreachable("a frame that this node encoded is well-formed")
                    }
                    if item > appliedThrough && item <= number { found.insert(next.connection) }
                }
            }
        }
        return found.ordered()
    }
}
