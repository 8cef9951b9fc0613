import Base
import Consensus
import Node
import Storage

/// The files of a log archive (docs/internals/log-archive.md): a header, then checksummed blocks of consecutive entries.
package struct ArchiveFormat {
    static let version: UInt32 = 1
    package static let fileHeaderBytes: Int = 40
    static let blockHeaderBytes: Int = 20
    /// Indexes above this are rejected, as in the WAL.
    static let indexMax: UInt64 = 1 << 62
    private static let magic: StaticString = "CORACLAR"

    struct BlockHeader {
        let first: LogIndex
        let byteCount: Int
        let checksum: UInt32
    }

    package let clusterID: ClusterID
    /// Starts the checksum of every block header, so that a block of another cluster is invalid.
    private let seed: UInt32

    package init(clusterID: ClusterID) {
        self.clusterID = clusterID
        seed = Array("\(clusterID)".utf8).withView { CRC32C.checksum($0) }
    }

    // MARK: names

    /// The name of the plain file that begins with an entry.
    package static func fileName(first: LogIndex) -> FileName { FileName(ArchiveFile(first: first).name) }

    // MARK: writing

    package func appendFileHeader(first: LogIndex, to buffer: ByteBuffer) {
        let start: Int = buffer.count
        buffer.append(Self.magic)
        buffer.append(integer: Self.version)
        for field in [clusterID.high, clusterID.low, first.rawValue] { buffer.append(integer: field) }
        buffer.append(integer: CRC32C.checksum(buffer.view.dropFirst(start)))
    }

    /// - Parameter entries: consecutive, and at least one.
    package func appendBlock(_ entries: [Entry], to buffer: ByteBuffer) {
        check(
            entries.last?.index.rawValue == entries[0].index.rawValue + UInt64(entries.count - 1),
            "a block's entries are consecutive")
        let start: Int = buffer.count
        buffer.append(integer: entries[0].index.rawValue)
        buffer.append(zeros: Self.blockHeaderBytes - 8)
        EntryRecords.append(entries, to: buffer)
        let records: ByteView = buffer.view.dropFirst(start + Self.blockHeaderBytes)
        buffer.overwrite(at: start + 8, integer: UInt32(records.count))
        buffer.overwrite(at: start + 12, integer: CRC32C.checksum(records))
        buffer.overwrite(at: start + 16, integer: CRC32C.checksum(buffer.view.slice(start, 16), continuing: seed))
    }

    // MARK: reading

    /// Why a complete file header is invalid; nil if it is valid.
    ///
    /// - Throws: `unsupportedVersion`, because a newer release's file must not be mistaken for a damaged one.
    func problem(inFileHeader bytes: ByteView, of file: ArchiveFile) throws(StorageError) -> String? {
        guard bytes.slice(0, 8).equals(ByteView(Self.magic)),
            bytes.integer(at: 36, as: UInt32.self) == CRC32C.checksum(bytes.slice(0, 36))
        else { return "the file header has a wrong checksum" }
        let version: UInt32 = bytes.integer(at: 8, as: UInt32.self)
        if version != Self.version { throw .unsupportedVersion(file: file.name, version: version) }
        let owner = ClusterID(high: bytes.integer(at: 12, as: UInt64.self), low: bytes.integer(at: 20, as: UInt64.self))
        if owner != clusterID { return "the file belongs to cluster \(owner)" }
        return bytes.integer(at: 28, as: UInt64.self) == file.first.rawValue ? nil : "the file's name does not match its header"
    }

    /// Nil if the header is invalid.
    func blockHeader(_ bytes: ByteView) -> BlockHeader? {
        let first: UInt64 = bytes.integer(at: 0, as: UInt64.self)
        guard bytes.integer(at: 16, as: UInt32.self) == CRC32C.checksum(bytes.slice(0, 16), continuing: seed),
            (1...Self.indexMax).contains(first)
        else { return nil }
        return BlockHeader(
            first: LogIndex(first), byteCount: Int(bytes.integer(at: 8, as: UInt32.self)),
            checksum: bytes.integer(at: 12, as: UInt32.self))
    }

    /// Nil if the block is damaged.
    func entries(of header: BlockHeader, in bytes: ByteView) -> [Entry]? {
        CRC32C.checksum(bytes) == header.checksum ? EntryRecords.decode(bytes, first: header.first) : nil
    }
}
