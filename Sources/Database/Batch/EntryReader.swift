import Base

/// A position in a log entry: the rest of the current batch, and the batches after it.
struct EntryReader {
    var items: ItemReader = ItemReader(.empty)
    private var batches: ByteReader

    /// Starts before the first batch of a payload that has a header.
    init(_ payload: ByteView) {
        batches = ByteReader(payload)
        batches.offset = CommandBatch.payloadHeaderBytes
    }

    /// An entry without batches.
    init() { batches = ByteReader(ByteView.empty) }

    var payload: ByteView { batches.view }
    @inline(__always) var isInLastBatch: Bool { batches.remaining == 0 }
    var isAtEnd: Bool { items.remaining == 0 && isInLastBatch }

    /// Moves to the first item of the next batch. Nil at the end of the entry, or if the batch is malformed.
    mutating func beginBatch() -> CommandBatch.BatchHeader? {
        guard let header = CommandBatch.batchHeader(&batches), let bytes = batches.bytes(header.byteCount) else { return nil }
        items = ItemReader(bytes)
        return header
    }
}
