import Base
import Consensus
import Database
import Storage

/// When state files are written, and how fast. In bytes unless the name says otherwise.
package struct StateFileOptions: Sendable {
    /// A new state file is started when the log after the newest one exceeds at least this (`StateFileStore.logBytesMax`).
    package var logBytesMin = 64 << 20
    /// The amount of log that compaction keeps for nodes that lag slightly.
    package var tailBytes = 32 << 20
    /// The amount of state encoded in one step: on a busy node, and on an idle one.
    package var busyTurnBytes = 16 << 10
    package var idleTurnBytes = 128 << 10
    /// How long a turn with work for clients keeps the node busy (`BackgroundPace`).
    package var idleDelay: Nanoseconds = .microseconds(100)
    /// The encoding rate of a busy node that is on schedule.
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
    /// `ReplayCost.time` when the file was begun.
    var replayMark: Nanoseconds = Nanoseconds(0)
    var cost: PassCost = PassCost()
    /// False if the file fell due by itself.
    var isRequested: Bool = false

    init(_ record: StateView, _ writer: StateFileWriter, logMark: Int, changes: UInt64, began: Instant) {
        self.record = record
        self.writer = writer
        self.logMark = logMark
        self.changes = changes
        self.began = began
    }

    var file: StateFile { StateFile(writer) }

    /// The bytes written and read back so far.
    var processedBytes: Int { writer.byteCount + (readBack?.requestedBytes ?? 0) }

    /// From 0 to 1. Writing and reading back are half of it each.
    private var progress: Double {
        let bytes: Int = max(isEncoded ? 0 : cost.dataBytes, writer.byteCount, 1)
        return Double(processedBytes) / Double(2 * bytes)
    }

    /// The debt (`BackgroundPace`) if this part of an allowance is used. A quarter is available at once, and the rest with progress.
    func debt(used: Double) -> Double { max(0, 4 * used - 3 * progress) }
}
