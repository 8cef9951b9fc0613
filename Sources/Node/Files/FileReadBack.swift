import Base
import Database
import Storage
import Structures

/// Reads back and verifies a file that this node has written. The node relies on a file only after it has been decoded completely
/// and its digest matches that of the point-in-time view. Until then the node does not compact the log, delete the previous file
/// or count a snapshot part as stored.
///
/// Without `buildsState`, the state is decoded but not built, so verifying needs only as much memory as the largest element.
final class FileReadBack {
    enum Progress {
        /// More bytes must be read from the disk.
        case needsInput
        case inProgress
        /// The whole file was read, and every checksum matches.
        case complete
    }

    let name: FileName
    let byteCount: Int
    /// A disk read is in flight.
    private(set) var isReading = false
    /// The error of a failed disk read.
    private var refusal: String?
    /// Bytes requested so far.
    private(set) var requestedBytes = 0
    /// The disk returned what was written, but that content can't be loaded.
    var isContentInvalid: Bool { loader.isContentInvalid }
    private var loader: StateFileLoader
    /// Bytes that were read and are not yet verified.
    private let arrived = ByteBuffer()

    /// - Parameter buildsState: whether to build the state in memory.
    init(
        _ name: FileName, byteCount: Int, kind: StateFileKind = .state, buildsState: Bool, options: NodeOptions,
        account: MemoryAccount = MemoryAccount(), survey: StateSurvey? = nil
    ) {
        self.name = name
        self.byteCount = byteCount
        loader = StateFileLoader(
            file: name.text, kind: kind, others: kind == .state ? [] : [.group, .channels, .manifest],
            clusterID: options.clusterID,
            nodeID: options.id, commands: options.commands, buildsState: buildsState, account: account, survey: survey)
    }

    /// The next range to read; nil if a read is in flight, bytes are waiting to be verified, or the whole file was requested.
    func nextChunk(max: Int) -> (offset: Int, count: Int)? {
        if isReading || !arrived.isEmpty || requestedBytes == byteCount { return nil }
        return (requestedBytes, min(max, byteCount - requestedBytes))
    }

    /// Call when a read of `count` bytes was requested.
    func asks(for count: Int) {
        requestedBytes += count
        isReading = true
    }

    /// Takes the bytes of a read.
    func take(_ bytes: ByteView) {
        isReading = false
        arrived.append(bytes)
    }

    /// Call when a read has failed.
    func refuse(_ reason: String) {
        isReading = false
        refusal = reason
    }

    /// Whether `advance` has bytes to decode or a result to report.
    var canAdvance: Bool { loader.isInChunk || !arrived.isEmpty || refusal != nil || (requestedBytes == byteCount && !isReading) }

    /// Decodes about `budgetBytes` more.
    ///
    /// - Throws: `damaged` or a similar error, naming the file. The file must then not be used.
    func advance(budgetBytes: Int) throws(StorageError) -> Progress {
        if let refusal { throw .damaged(file: name.text, offset: loader.received, reason: refusal) }
        var left = budgetBytes
        while left > 0 {
            if try loader.advance(&left) { continue }
            if arrived.isEmpty {
                if requestedBytes < byteCount || isReading { return .needsInput }
                try loader.end()
                return .complete
            }
            loader.append(arrived.view)
            arrived.removeAll()
        }
        return .inProgress
    }

    /// The bytes of a section that is not the database.
    func section(_ section: StateFileSection) -> ByteView { loader.section(section) }

    /// The file's contents, once it is completely read (`StateFileLoader.finish`).
    func finish() throws(StorageError) -> (header: StateFileHeader, machine: StateMachine, digest: Digest) { try loader.finish() }

    func invalidContent(_ reason: String) -> StorageError { loader.invalidContent(reason) }
}
