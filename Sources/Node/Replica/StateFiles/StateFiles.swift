import Base
import Consensus
import Database
import Storage

/// When state files are written, and how fast. In bytes unless the name says otherwise.
package struct StateFileOptions: Sendable {
    /// A new state file is started when the log after the newest one exceeds both this and the size of that file.
    package var logBytesMin = 64 << 20
    /// The amount of log that compaction keeps for nodes that lag slightly.
    package var tailBytes = 32 << 20
    /// The amount of state encoded per turn: in a turn with other work, and in an idle one.
    package var busyTurnBytes = 16 << 10
    package var idleTurnBytes = 128 << 10
    /// The encoding rate while the node is serving clients.
    package var busyBytesPerSecond = 8 << 20
    /// The size of a chunk on disk.
    package var chunkBytes = StateFileFormat.chunkBytes
    /// The number of disk operations in flight for one file.
    package var operationsMax = 4
    /// When fetching a state file: the bytes per request (a multiple of 4096), and the number of outstanding requests.
    package var fetchChunkBytes = 256 << 10
    package var fetchRequestsMax = 4
    /// How long to wait after a failure.
    package var retryDelay = Nanoseconds.milliseconds(10_000)
    package init() {}

    func checkInvariants() {
        check(logBytesMin > 0 && tailBytes >= 0, "the log size limits are valid")
        check(
            busyTurnBytes > 0 && idleTurnBytes > 0 && busyBytesPerSecond > 0 && operationsMax > 0 && fetchRequestsMax > 0,
            "state file rates and limits are positive")
        check(
            fetchChunkBytes > 0 && fetchChunkBytes % LogOptions.blockBytes == 0, "the chunk size is a multiple of the block size")
    }
}

/// A complete state file on this node's disk.
struct StateFile: Equatable {
    let name: FileName
    let fileID: UInt64
    /// The last entry that the file covers, and its term.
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

/// The progress of writing a state file of this node's own state.
final class StateFileJob {
    let record: StateView
    var writer: StateFileWriter
    /// Disk operations in flight.
    var operationsInFlight: [UInt64] = []
    /// Everything is encoded.
    var isEncoded = false
    /// The disk operation that gives the file its final name.
    var publication: UInt64?
    /// Set once the file is published: reads it back to verify it.
    var readBack: FileReadBack?
    let scratch = ByteBuffer(capacity: 1 << 16)
    /// `WriteAheadLog.writtenBytes` and `StateMachine.changes` when the file was begun.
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
