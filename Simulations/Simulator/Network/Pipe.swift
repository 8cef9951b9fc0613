import Base

/// One direction of a connection: a FIFO byte stream. Data arrives in order after its delay, or is lost from some byte on, which
/// ends the connection.
struct Pipe {
    /// Bytes that were sent together.
    private struct Chunk {
        var bytes: [UInt8]
        var due: Instant
    }

    private var chunks: [Chunk] = []
    private var first = 0
    /// The number of bytes sent that the receiver has not read.
    private(set) var inFlight = 0
    /// Nothing was ever sent.
    private(set) var isUnused = true
    /// The latest arrival time so far. Later data never arrives earlier.
    private var lastDue = Instant(nanoseconds: 0)
    /// When the receiver sees the close, after the last chunk.
    private(set) var endsAt: Instant?
    /// An event for the next arrival is in the queue.
    var isScheduled = false
    /// The receiver has paused reading.
    var isHeld = false

    /// Sends bytes.
    mutating func send(_ bytes: [UInt8], due: Instant) {
        check(endsAt == nil, "no data is sent on a closed stream")
        check(!bytes.isEmpty, "a chunk holds bytes")
        lastDue = max(lastDue, due)
        inFlight += bytes.count
        isUnused = false
        chunks.append(Chunk(bytes: bytes, due: lastDue))
    }

    /// Closes the stream after the data already sent.
    mutating func end(due: Instant) {
        if endsAt != nil { return }
        lastDue = max(lastDue, due)
        endsAt = lastDue
    }

    /// When the next chunk, or the end, arrives.
    var nextDue: Instant? { first < chunks.count ? chunks[first].due : endsAt }

    /// Takes the next chunk, which is due. Nil when only the end is left.
    mutating func take() -> [UInt8]? {
        if first == chunks.count { return nil }
        let bytes = chunks[first].bytes
        chunks[first].bytes = []
        first += 1
        if first == chunks.count {
            chunks.removeAll(keepingCapacity: true)
            first = 0
        }
        return bytes
    }

    /// The receiver has read `count` bytes from its buffer.
    mutating func received(_ count: Int) {
        check(count <= inFlight, "only what was sent is received")
        inFlight -= count
    }

    /// Drops all undelivered data except the first `count` bytes.
    mutating func cut(after count: Int) {
        var left = count
        var index = first
        while index < chunks.count {
            let size = chunks[index].bytes.count
            if left < size {
                inFlight -= size - left
                chunks[index].bytes.removeSubrange(left...)
            }
            left = max(0, left - size)
            index += 1
        }
        while first < chunks.count, chunks[chunks.count - 1].bytes.isEmpty { chunks.removeLast() }
        if first == chunks.count {
            chunks.removeAll(keepingCapacity: true)
            first = 0
        }
    }

    /// Bytes that have not arrived.
    var undelivered: Int { chunks[first...].reduce(0) { $0 + $1.bytes.count } }

    /// Delays all pending data and the close until at least `time`.
    mutating func delay(until time: Instant) {
        for index in first..<max(first, chunks.count) where chunks[index].due < time { chunks[index].due = time }
        lastDue = max(lastDue, time)
        if let end = endsAt, end < time { endsAt = time }
    }
}
