import Base
import Consensus

// The on-disk format of a state file and of a snapshot's part. docs/internals/state-files.md is the reference. Integers are
// little-endian.

/// What a file of this format holds.
package enum StateFileKind: UInt32, Sendable {
    /// A group's state, for recovery and for followers that lag too far.
    case state = 1
    /// One node's part of a distributed snapshot.
    case snapshotPart = 2
}

/// The section that a chunk belongs to. A section's chunks, in order, form one stream.
package struct StateFileSection: RawRepresentable, Hashable, Sendable, CustomStringConvertible {
    package let rawValue: UInt32
    package init(rawValue: UInt32) { self.rawValue = rawValue }
    package var description: String { "\(rawValue)" }

    /// A group as consensus sees it: term, vote, role, log range, progress.
    package static let group = StateFileSection(rawValue: 1)
    /// The database with its sessions, as `StateView` encodes it.
    package static let database = StateFileSection(rawValue: 2)
    /// The state of the channels between nodes.
    package static let channels = StateFileSection(rawValue: 3)
    /// The snapshot's manifest.
    package static let manifest = StateFileSection(rawValue: 4)
    /// In a shard's state file, since cluster version 9: the replies and messages that guests have not confirmed.
    package static let feeds = StateFileSection(rawValue: 6)
    /// Reserved for the chunk that ends a file.
    static let trailer = StateFileSection(rawValue: .max)
}

/// Constants of the format.
package enum StateFileFormat {
    /// The version that this code writes, and the only one that it reads.
    static let version: UInt32 = 1
    /// "CORACLSF", the first bytes of a file.
    static let magic: UInt64 = 0x4653_4C43_4152_4F43
    /// Size of the header in bytes; the last four are its checksum.
    package static let headerBytes = LogOptions.blockBytes
    static let chunkHeaderBytes = 32
    /// The size of the trailer's payload, which holds the chunk count, the total payload bytes and the digest.
    static let trailerBytes = 24
    /// A chunk's size on disk, as written.
    package static let chunkBytes = 256 << 10
    /// The largest chunk that a reader accepts.
    static let chunkBytesMax = 4 << 20

    private static let prefix = "state-"

    /// The state file of a group at an index: `state-`, 8 hexadecimal digits of the group, `-`, 16 of the index.
    package static func fileName(group: GroupID, index: LogIndex) -> FileName {
        FileName(prefix + String(hexadecimal: group.rawValue, digits: 8) + "-" + String(hexadecimal: index.rawValue, digits: 16))
    }

    /// Group and index in the name of a state file; nil for other files.
    package static func stateFile(_ name: FileName) -> (group: GroupID, index: LogIndex)? {
        guard name.text.hasPrefix(prefix) else { return nil }
        let parts = name.text.dropFirst(prefix.utf8.count).split(separator: "-", omittingEmptySubsequences: false)
        guard parts.count == 2, let group = UInt32(parts[0], radix: 16), let index = UInt64(parts[1], radix: 16),
            index <= LogFormat.numberMax, fileName(group: GroupID(group), index: LogIndex(index)) == name
        else { return nil }
        return (GroupID(group), LogIndex(index))
    }

    /// Whether `name` is the temporary file of a state file that was never finished.
    package static func isUnfinished(_ name: FileName) -> Bool { name.finished.flatMap(stateFile) != nil }
}

/// The first block of a file: its owner and the log position that it covers.
package struct StateFileHeader: Equatable, Sendable {
    package var kind: StateFileKind
    package var clusterID: ClusterID
    package var nodeID: NodeID
    package var group: GroupID
    /// A random number that distinguishes two files of the same node and index. It also seeds every chunk's checksum.
    package var fileID: UInt64
    /// The last entry that the state includes.
    package var index: LogIndex
    /// The term of that entry.
    package var term: Term
    /// The log's time at that entry.
    package var time: WallTime
    /// The distributed snapshot that a part belongs to; 0 in a state file.
    package var snapshot: UInt64
    /// The membership at that entry.
    package var configuration: Configuration
    /// Only in the files of a distributed snapshot.
    package var history: HistoryID = .unnamed

    package init(
        kind: StateFileKind = .state, clusterID: ClusterID, nodeID: NodeID, group: GroupID, fileID: UInt64, index: LogIndex,
        term: Term, time: WallTime, snapshot: UInt64 = 0, configuration: Configuration
    ) {
        self.kind = kind
        self.clusterID = clusterID
        self.nodeID = nodeID
        self.group = group
        self.fileID = fileID
        self.index = index
        self.term = term
        self.time = time
        self.snapshot = snapshot
        self.configuration = configuration
    }

    private static let historyOffset: Int = StateFileFormat.headerBytes - 4 - HistoryID.byteCount

    /// The seed of each chunk's checksum.
    var checksumSeed: UInt32 { UInt32(truncatingIfNeeded: fileID ^ fileID >> 32) }

    /// Appends the header, padded to its size.
    func encode(into buffer: ByteBuffer) {
        let start = buffer.count
        buffer.append(integer: StateFileFormat.magic)
        buffer.append(integer: StateFileFormat.version)
        buffer.append(integer: kind.rawValue)
        buffer.append(integer: clusterID.high)
        buffer.append(integer: clusterID.low)
        buffer.append(integer: nodeID.rawValue)
        buffer.append(integer: group.rawValue)
        buffer.append(integer: fileID)
        buffer.append(integer: index.rawValue)
        buffer.append(integer: term.rawValue)
        buffer.append(integer: time.microseconds)
        buffer.append(integer: snapshot)
        configuration.encode(into: buffer)
        let written = buffer.count - start
        check(written <= StateFileHeader.historyOffset, "a header fits in its block")
        buffer.append(zeros: StateFileHeader.historyOffset - written)
        history.append(to: buffer)
        buffer.append(integer: CRC32C.checksum(buffer.view.dropFirst(start)))
    }

    /// Reads the header at the front of `view`.
    ///
    /// - Throws: `damaged` or `unsupportedVersion`, naming `file`.
    static func decode(_ view: ByteView, file: String) throws(StorageError) -> StateFileHeader {
        check(view.count == StateFileFormat.headerBytes, "a header is a block")
        guard view.integer(at: 0, as: UInt64.self) == StateFileFormat.magic else {
            throw .damaged(file: file, offset: 0, reason: "it has no state file header")
        }
        let version = view.integer(at: 8, as: UInt32.self)
        guard version == StateFileFormat.version else { throw .unsupportedVersion(file: file, version: version) }
        let end = StateFileFormat.headerBytes - 4
        guard CRC32C.checksum(view.slice(0, end)) == view.integer(at: end, as: UInt32.self) else {
            throw .damaged(file: file, offset: 0, reason: "the header's checksum is wrong")
        }
        guard let header = StateFileHeader(fields: view) else {
            throw .damaged(file: file, offset: 0, reason: "the header's fields are out of range")
        }
        return header
    }

    private init?(fields view: ByteView) {
        guard let kind = StateFileKind(rawValue: view.integer(at: 12, as: UInt32.self)) else { return nil }
        let index = view.integer(at: 48, as: UInt64.self)
        let term = view.integer(at: 56, as: UInt64.self)
        guard index <= LogFormat.numberMax, term <= LogFormat.numberMax else { return nil }
        var reader = ByteReader(view)
        reader.offset = 80
        // Earlier releases wrote only the sets, followed by zeros. That decodes as members without addresses.
        guard let configuration = Configuration(from: &reader) else { return nil }
        self.init(
            kind: kind,
            clusterID: ClusterID(high: view.integer(at: 16, as: UInt64.self), low: view.integer(at: 24, as: UInt64.self)),
            nodeID: NodeID(view.integer(at: 32, as: UInt32.self)), group: GroupID(view.integer(at: 36, as: UInt32.self)),
            fileID: view.integer(at: 40, as: UInt64.self), index: LogIndex(index), term: Term(term),
            time: WallTime(microseconds: view.integer(at: 64, as: Int64.self)), snapshot: view.integer(at: 72, as: UInt64.self),
            configuration: configuration)
        history = HistoryID(bytes: view.dropFirst(StateFileHeader.historyOffset))
    }
}

/// The header before a chunk's payload.
struct ChunkHeader: Equatable {
    var payloadBytes: Int
    var section: StateFileSection
    /// Chunks are numbered consecutively from 1.
    var number: UInt64
    /// Where in the file the chunk begins, in bytes.
    var offset: Int

    /// Bytes on disk: whole blocks.
    var totalBytes: Int { LogFormat.blocks(StateFileFormat.chunkHeaderBytes + payloadBytes) }

    /// Fills in the header at the front of `buffer`, which already holds the payload after it, and pads the chunk.
    static func close(_ buffer: ByteBuffer, section: StateFileSection, number: UInt64, offset: Int, seed: UInt32) {
        let payloadBytes = buffer.count - StateFileFormat.chunkHeaderBytes
        buffer.overwrite(at: 4, integer: UInt32(payloadBytes))
        buffer.overwrite(at: 8, integer: section.rawValue)
        buffer.overwrite(at: 12, integer: UInt32(0))
        buffer.overwrite(at: 16, integer: number)
        buffer.overwrite(at: 24, integer: UInt64(offset))
        buffer.overwrite(at: 0, integer: CRC32C.checksum(buffer.view.dropFirst(4), continuing: seed))
        buffer.append(zeros: LogFormat.blocks(buffer.count) - buffer.count)
    }

    /// The header at the front of `view`, not verified.
    init(_ view: ByteView) {
        payloadBytes = Int(view.integer(at: 4, as: UInt32.self))
        section = StateFileSection(rawValue: view.integer(at: 8, as: UInt32.self))
        number = view.integer(at: 16, as: UInt64.self)
        offset = Int(truncatingIfNeeded: view.integer(at: 24, as: UInt64.self))
    }
}
