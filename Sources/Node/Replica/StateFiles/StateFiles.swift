import Base
import Consensus
import Database
import Storage

/// When state files are written, and how fast. Bytes unless named otherwise.
package struct StateFileOptions: Sendable {
    /// A new state file is begun when the log behind the newest one has grown by this much, and by as much as that file is long.
    package var logBytesMin = 64 << 20
    /// Log that is kept for nodes that are only a little behind.
    package var tailBytes = 32 << 20
    /// State encoded in one turn that has something else to do, and in one that has not.
    package var busyTurnBytes = 16 << 10
    package var idleTurnBytes = 128 << 10
    /// How fast a file is encoded while there is work for clients.
    package var busyBytesPerSecond = 8 << 20
    /// A chunk on disk.
    package var chunkBytes = StateFileFormat.chunkBytes
    /// Disk operations on their way for one file.
    package var operationsMax = 4
    /// What a node that fetches a state file asks for at a time, a multiple of 4096, and how much it has asked for and not got.
    package var pieceBytes = 256 << 10
    package var piecesMax = 4
    /// How long to wait after a failure.
    package var retryDelay = Nanoseconds.milliseconds(10_000)
    package init() {}

    func checkInvariants() {
        check(logBytesMin > 0 && tailBytes >= 0, "the log has a size")
        check(
            busyTurnBytes > 0 && idleTurnBytes > 0 && busyBytesPerSecond > 0 && operationsMax > 0 && piecesMax > 0,
            "a state file comes to its end")
        check(pieceBytes > 0 && pieceBytes % LogOptions.blockBytes == 0, "pieces are whole blocks")
    }
}

/// A state file that is whole and on this node's disk.
struct StateFile: Equatable {
    let name: FileName
    let fileID: UInt64
    /// The last entry in it, with its term.
    let index: LogIndex
    let term: Term
    let byteCount: Int
}

extension StateFile {
    /// The file that a writer has written.
    init(_ writer: StateFileWriter) {
        self.init(
            name: writer.name, fileID: writer.header.fileID, index: writer.header.index, term: writer.header.term,
            byteCount: writer.byteCount)
    }
}

/// A state file that this node writes of its own state.
final class StateFileJob {
    let record: StateView
    var writer: StateFileWriter
    /// Operations on their way.
    var underWay: [UInt64] = []
    /// Everything is encoded.
    var isEncoded = false
    /// The operation that gives it its name.
    var publication: UInt64?
    /// When it has that: the file on its way back.
    var readBack: FileReadBack?
    let scratch = ByteBuffer(capacity: 1 << 16)
    let logMark: Int
    let changes: UInt64
    let began: Instant

    init(_ record: StateView, _ writer: StateFileWriter, logMark: Int, changes: UInt64, began: Instant) {
        self.record = record
        self.writer = writer
        self.logMark = logMark
        self.changes = changes
        self.began = began
    }

    var file: StateFile { StateFile(writer) }
}
