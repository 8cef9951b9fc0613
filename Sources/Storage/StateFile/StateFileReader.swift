import Base
import Consensus

/// Reads a state file or a snapshot's part sequentially. The bytes may come from a disk or a peer, in slices of any size. Each
/// chunk is verified before it is returned, but only `.end` proves that the file is complete.
package struct StateFileReader {
    /// The next item in a state file.
    package enum Item {
        /// The file's header. It is always the first item.
        case header(StateFileHeader)
        /// Bytes of a section, valid until the next call.
        case chunk(StateFileSection, ByteView)
        /// The trailer matches everything before it, so the file is complete.
        case end
    }

    /// The file's name in error messages.
    package let file: String
    /// The number of bytes that have been consumed and verified.
    package private(set) var offset = 0
    package private(set) var header: StateFileHeader?
    package private(set) var isComplete = false
    private let kind: StateFileKind
    private let clusterID: ClusterID
    /// The expected owner. Nil accepts a file of any node, as when a peer sends it.
    private let nodeID: NodeID?
    /// Bytes that are not verified yet.
    private let input = ByteBuffer(capacity: 1 << 16)
    /// The bytes at the front of `input` that the last item refers to.
    private var handedOut = 0
    private var chunks: UInt64 = 0
    private var payloadBytes: UInt64 = 0
    private var digest: UInt64 = 0
    /// Once chunks were skipped, the others are verified only by their own checksums and offsets.
    private var hasSkipped: Bool = false

    /// - Parameters:
    ///   - file: the name to use in error messages.
    ///   - nodeID: the node that the file must belong to, or nil for any node of the cluster.
    package init(file: String, kind: StateFileKind = .state, clusterID: ClusterID, nodeID: NodeID?) {
        self.file = file
        self.kind = kind
        self.clusterID = clusterID
        self.nodeID = nodeID
    }

    /// The number of bytes received so far.
    package var received: Int { offset + input.count - handedOut }

    /// Takes the next bytes of the file.
    package mutating func append(_ bytes: ByteView) {
        release()
        input.append(bytes)
    }

    /// Leaves out whole chunks. Call it only when all bytes so far were consumed.
    ///
    /// - Throws: `damaged` if they end within a chunk.
    package mutating func skip(_ byteCount: Int) throws(StorageError) {
        release()
        guard header != nil, input.isEmpty else { throw .damaged(file: file, offset: offset, reason: "a chunk is truncated") }
        offset += byteCount
        hasSkipped = true
    }

    /// The next item, or nil if more bytes are needed.
    ///
    /// - Throws: `damaged`, `wrongIdentity` or `unsupportedVersion`. The caller must then discard all earlier items too.
    package mutating func next() throws(StorageError) -> Item? {
        release()
        if isComplete {
            if input.isEmpty { return nil }
            throw .damaged(file: file, offset: offset, reason: "there are extra bytes after its trailer")
        }
        guard let header else { return try readHeader() }
        guard input.count >= StateFileFormat.chunkHeaderBytes else { return nil }
        let chunk = ChunkHeader(input.view)
        guard chunk.payloadBytes <= StateFileFormat.chunkBytesMax else {
            throw .damaged(file: file, offset: offset, reason: "a chunk has an invalid length of \(chunk.payloadBytes) bytes")
        }
        guard input.count >= chunk.totalBytes else { return nil }
        return try verify(chunk, input.view.slice(0, chunk.totalBytes), header)
    }

    /// Call this at the end of the input.
    ///
    /// - Throws: `damaged` if the file is incomplete.
    package func finish() throws(StorageError) {
        if isComplete && input.count == handedOut { return }
        throw .damaged(file: file, offset: received, reason: "it is truncated")
    }

    private mutating func release() {
        input.consume(handedOut)
        handedOut = 0
    }

    private mutating func handOut(_ count: Int) {
        handedOut = count
        offset += count
    }

    private mutating func readHeader() throws(StorageError) -> Item? {
        guard input.count >= StateFileFormat.headerBytes else { return nil }
        let view = input.view.slice(0, StateFileFormat.headerBytes)
        let found = try StateFileHeader.decode(view, file: file)
        guard found.kind == kind else {
            throw .wrongIdentity(file: file, reason: "it is a \(Self.name(found.kind)), not a \(Self.name(kind))")
        }
        guard found.clusterID == clusterID else {
            throw .wrongIdentity(file: file, reason: "it belongs to cluster \(found.clusterID), this is cluster \(clusterID)")
        }
        if let nodeID, found.nodeID != nodeID {
            throw .wrongIdentity(file: file, reason: "it belongs to node \(found.nodeID), this is node \(nodeID)")
        }
        digest = hash(view, seed: 0)
        header = found
        handOut(StateFileFormat.headerBytes)
        return .header(found)
    }

    private static func name(_ kind: StateFileKind) -> String {
        switch kind {
        case .state: "state file"
        case .snapshotPart: "part of a snapshot"
        }
    }

    private mutating func verify(
        _ chunk: ChunkHeader, _ view: ByteView, _ header: StateFileHeader
    ) throws(StorageError) -> Item {
        let end = StateFileFormat.chunkHeaderBytes + chunk.payloadBytes
        guard
            CRC32C.checksum(view.slice(4, end - 4), continuing: header.checksumSeed) == view.integer(at: 0, as: UInt32.self)
        else { throw .damaged(file: file, offset: offset, reason: "a chunk's checksum is wrong") }
        guard chunk.number == chunks + 1 || hasSkipped, chunk.offset == offset, view.integer(at: 12, as: UInt32.self) == 0 else {
            throw .damaged(
                file: file, offset: offset,
                reason: "found misplaced chunk \(chunk.number), which belongs at offset \(chunk.offset)")
        }
        for position in end..<view.count where view[position] != 0 {
            throw .damaged(file: file, offset: offset + position, reason: "a chunk's padding is not zero")
        }
        let payload = view.slice(StateFileFormat.chunkHeaderBytes, chunk.payloadBytes)
        if chunk.section == .trailer {
            guard chunk.payloadBytes == StateFileFormat.trailerBytes,
                hasSkipped || [0, 8, 16].map({ payload.integer(at: $0, as: UInt64.self) }) == [chunks, payloadBytes, digest]
            else { throw .damaged(file: file, offset: offset, reason: "its trailer does not match its chunks") }
            isComplete = true
            handOut(view.count)
            return .end
        }
        chunks += 1
        payloadBytes += UInt64(chunk.payloadBytes)
        digest = hash(view, seed: digest)
        handOut(view.count)
        return .chunk(chunk.section, payload)
    }
}
