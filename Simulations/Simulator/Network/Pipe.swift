import Base

/// One direction of a connection: a FIFO byte stream. Data arrives in order after its delay, or is lost from some byte on, which
/// ends the connection.
struct Pipe {
    /// Bytes that were sent together.
    private struct Chunk {
        var bytes: [UInt8]
        var due: Instant
    }

    private var chunks: RingBuffer<Chunk> = RingBuffer()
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

    var isOpenAndEmpty: Bool { inFlight == 0 && endsAt == nil }

    /// When the next chunk, or the end, arrives.
    var nextDue: Instant? { chunks.isEmpty ? endsAt : chunks[0].due }

    /// Takes the next chunk, which is due. Nil when only the end is left.
    mutating func take() -> [UInt8]? { chunks.popFirst()?.bytes }

    /// The receiver has read `count` bytes from its buffer.
    mutating func received(_ count: Int) {
        check(count <= inFlight, "only what was sent is received")
        inFlight -= count
    }

    /// Drops all undelivered data except the first `count` bytes.
    mutating func cut(after count: Int) {
        var left = count
        for _ in 0..<chunks.count {
            guard let chunk = chunks.popFirst() else { return }
            let kept: Int = min(left, chunk.bytes.count)
            inFlight -= chunk.bytes.count - kept
            left -= kept
            if kept > 0 { chunks.append(Chunk(bytes: Array(chunk.bytes[..<kept]), due: chunk.due)) }
        }
    }

    /// Bytes that have not arrived.
    var undelivered: Int { (0..<chunks.count).reduce(0) { $0 + chunks[$1].bytes.count } }

    /// Delays all pending data and the close until at least `time`.
    mutating func delay(until time: Instant) {
        for index in 0..<chunks.count where chunks[index].due < time { chunks[index].due = time }
        lastDue = max(lastDue, time)
        if let end = endsAt, end < time { endsAt = time }
    }
}
