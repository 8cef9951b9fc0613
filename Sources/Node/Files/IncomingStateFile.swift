import Base
import Consensus
import Storage

/// A state file that is being received from another node. Its bytes are verified as they arrive and written to a local file. The
/// state is then loaded from that file, so the node continues with exactly what is on its disk. If the link breaks, the transfer
/// resumes on the next one.
final class IncomingStateFile {
    let from: NodeID
    /// The minimum index that the file must cover.
    let index: LogIndex
    /// The file's id and size, once its first chunk has arrived.
    private(set) var fileID: UInt64 = 0
    private(set) var byteCount = 0
    /// Bytes received, in order.
    private(set) var received = 0
    /// Bytes requested on `link`.
    var requested = 0
    /// The link of the last request.
    var link: PeerLinkID?
    private(set) var writer: StateFileWriter?
    /// Disk operations in flight.
    var operationsInFlight: [UInt64] = []
    /// The disk operation that gives the local file its final name.
    var publication: UInt64?
    /// Set once the local file is published: reads it back to load it.
    var readBack: FileReadBack?
    let began: Instant
    private var reader: StateFileReader

    init(from: NodeID, index: LogIndex, clusterID: ClusterID, began: Instant) {
        self.from = from
        self.index = index
        self.began = began
        reader = StateFileReader(file: "the state file of node \(from)", clusterID: clusterID, nodeID: nil)
    }

    var progressText: String {
        "\(received >> 20) of \(byteCount >> 20) MiB received, \((readBack?.requestedBytes ?? 0) >> 20) MiB loaded"
    }
    /// Whether the whole file has arrived.
    var isComplete: Bool { reader.isComplete }
    /// The last entry that the file covers; nil until its first chunk has arrived.
    var coveredIndex: LogIndex? { writer?.header.index }

    /// Takes the next chunk.
    ///
    /// - Parameter begin: makes the writer for the file's header, or throws the reason why the file is not wanted.
    func take(
        _ chunkHeader: StateFileChunk, _ bytes: ByteView,
        begin: (StateFileHeader) throws(StorageError) -> StateFileWriter
    ) throws(StorageError) {
        check(chunkHeader.offset == received && !isComplete, "chunks are accepted in order")
        if fileID == 0 { (fileID, byteCount) = (chunkHeader.fileID, chunkHeader.byteCount) }
        received += bytes.count
        reader.append(bytes)
        while let item = try reader.next() {
            switch item {
            case .header(let header): writer = try begin(header)
            case .chunk(let section, let content): writer?.append(content, to: section)
            case .end: writer?.finish()
            }
        }
        if received == byteCount { try reader.finish() }
    }

    /// The next disk operations.
    func takeOperations() -> [DiskOperation.Action] { writer?.takeOperations() ?? [] }

    /// The file as it is on this node's disk.
    var file: StateFile? { writer.map { StateFile($0) } }
}
