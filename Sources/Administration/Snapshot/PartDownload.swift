import Base
import Client
import Commands
import Compression
import Consensus
import DistributedSnapshot
import Node
import RESP
import Restoring
import Storage
import Transfer

/// The download of one node's part. Checksums are verified on the way.
final class PartDownload {
    /// Compressing a part takes longer than receiving it.
    private static let compressionThreads: Int = 2

    let header: StateFileHeader
    /// The part's size on the node.
    let byteCount: Int
    private let digest: UInt64
    /// False if the node has noticed that its data differs from another replica's, or does not say.
    private let agreesWithReplicas: Bool
    private let id: SnapshotID
    private var server: SnapshotServer

    var node: Int { server.node.id }

    /// Fetches the part's header.
    init(_ part: SnapshotManifest.Part, of id: SnapshotID, _ clusterID: ClusterID, from server: SnapshotServer) throws(Failure) {
        var server: SnapshotServer = server
        guard let info = try server.status(id), info.partBytes > 0 else {
            throw Failure("the node no longer has it; nodes keep their last 8 snapshots while disk space allows")
        }
        let node: NodeID = part.nodeIncarnation.node
        var reader: StateFileReader = StateFileReader(
            file: "the part of node \(node)", kind: .snapshotPart, clusterID: clusterID, nodeID: node)
        let reply: Reply = try server.ask("FETCH", "\(id)", "PART", "0", "\(StateFileFormat.headerBytes)")
        if case .bulk(let bytes)? = reply.elements?.last { bytes.withView { reader.append($0) } }
        do throws(StorageError) { _ = try reader.next() } catch { throw Failure("\(error)") }
        guard let header = reader.header, header.snapshot == id.rawValue else {
            throw Failure("the node's file is not a part of snapshot \(id)")
        }
        self.header = header
        byteCount = info.partBytes
        digest = part.summary.stateDigest
        let figures: ServerInfo = server.info()
        agreesWithReplicas = figures.number("diverged") == 0 && figures.number("digest_conflict") == 0
        self.id = id
        // The download may begin much later, when an idle connection has been closed.
        server.disconnect()
        self.server = server
    }

    /// Nil if this node's database can't be derived from the base's.
    func derivation(from base: PartDownload) -> Derivation? {
        if header.index == base.header.index { return digest == base.digest ? Derivation(base: base.header.nodeID) : nil }
        guard agreesWithReplicas, base.agreesWithReplicas else { return nil }
        defer { server.disconnect() }
        return Derivation(of: header, from: base.header, partBytes: byteCount) { index in
            guard case .bulk(let records)? = (try? server.ask("LOG", "\(index)"))?.elements?.dropFirst(4).first else {
                return nil
            }
            return records.withView { EntryRecords.decode($0, first: index) }
        }
    }

    /// Nil if the node has restarted since the snapshot.
    private func outline() throws(Failure) -> PartOutline? {
        let bytes: ByteBuffer = ByteBuffer()
        do throws(Failure) { try server.fetch(id, "OUTLINE") { bytes.append($0) } } catch {
            if error == .stopped { throw error }
            return nil
        }
        return withExtendedLifetime(bytes) { PartOutline(decoding: bytes.view, partBytes: byteCount) }
    }

    /// Writes the part and, without a derivation, its state file. Returns their size.
    ///
    /// - Parameter progress: called with the size of each chunk.
    func store(_ derivation: Derivation?, in target: SnapshotTarget, progress: (Int) throws(Failure) -> Void) throws(Failure)
        -> Int
    {
        let outline: PartOutline? = derivation == nil ? nil : try outline()
        var reducer: PartReducer = PartReducer(
            file: "the part of node \(node)", header, derivation ?? Derivation(base: header.nodeID), outline: outline?.state,
            commands: .standard)
        let state: NewFile? = derivation == nil ? try target.file(StoredPart.stateFileName(of: header.nodeID).text) : nil
        let compressor: Compressor = Compressor(byteCount: byteCount, threads: PartDownload.compressionThreads)
        let compressed: ByteBuffer = ByteBuffer()
        let wrongSize: Failure = Failure("the node's file does not have the \(byteCount) bytes that the node reported")
        var remaining: Int = byteCount
        func take(_ chunk: ByteView) throws(Failure) {
            remaining -= chunk.count
            if remaining < 0 { throw wrongSize }
            do throws(StorageError) { try reducer.append(chunk) } catch { throw Failure("\(error)") }
            if let state {
                compressor.append(chunk, to: compressed)
                try state.write(compressed.view)
                compressed.truncate(to: 0)
            }
            try progress(chunk.count)
        }
        if let database = outline?.database {
            try server.fetch(id, "PART", to: database.lowerBound, take)
            do throws(StorageError) { try reducer.skipDatabase(byteCount: database.count) } catch { throw Failure("\(error)") }
            remaining -= database.count
            try progress(database.count)
        }
        try server.fetch(id, "PART", from: outline?.database.upperBound ?? 0, take)
        if remaining > 0 { throw wrongSize }
        let blocks: [DiskBlock]
        do throws(StorageError) { blocks = try reducer.finish() } catch { throw Failure("\(error)") }
        try state?.finish()
        let file: NewFile = try target.file(StoredPart.fileName(of: header.nodeID).text)
        for block in blocks { try file.write(block.buffer.view) }
        try file.finish()
        return file.bytesWritten + (state?.bytesWritten ?? 0)
    }
}
