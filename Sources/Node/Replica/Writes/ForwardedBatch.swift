import Base
import Database

/// The content of a `proposals` frame: a batch of commands for the leader of a term.
struct ForwardedBatch {
    let term: Term
    let header: CommandBatch.BatchHeader
    /// The whole batch. Valid as long as the frame.
    let bytes: ByteView

    var lastNumber: UInt64 { header.first + UInt64(header.count) - 1 }

    /// Nil if the frame is malformed.
    init?(_ frame: ByteView) {
        var reader: ByteReader = ByteReader(frame)
        guard let term = reader.integer(UInt64.self), CommandBatch.validateBatch(frame.dropFirst(8)),
            let header = CommandBatch.batchHeader(&reader), header.count > 0
        else { return nil }
        (self.term, self.header, bytes) = (Term(term), header, frame.dropFirst(8))
    }
}
