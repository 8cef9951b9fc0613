import Base
import Commands
import Compression
import DistributedSnapshot
import Glibc
import Node
import Posix
import Restoring
import Storage

/// A snapshot directory written by `kvctl snapshot take`, with every node's database in memory.
struct CutFiles {
    let manifest: SnapshotManifest
    /// Sorted by node id.
    let parts: [SnapshotPartFile]

    /// Why a directory can't be used; names the file.
    struct Failure: Error { let text: String }

    /// Reads and verifies all files.
    init(_ path: String) throws(Failure) {
        let descriptor: Int32 = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw Failure(text: "can't open '\(path)': \(String(cString: strerror(errno)))") }
        defer { close(descriptor) }
        do throws(StorageError) {
            (manifest, parts) = try Self.read(DecompressingSource(DirectoryReader(directory: descriptor, path: path)), path: path)
        } catch { throw Failure(text: "\(error)") }
    }

    private static func read(_ source: any RecoverySource, path: String) throws(StorageError) -> (
        SnapshotManifest, [SnapshotPartFile]
    ) {
        let (name, bytes): (FileName, ByteBuffer) = (FileName("manifest"), ByteBuffer())
        defer { withExtendedLifetime(bytes) {} }
        try source.read(name, offset: 0, count: source.size(of: name), into: bytes)
        let (manifest, clusterID): (SnapshotManifest, ClusterID) = try SnapshotManifestFile.read(
            bytes.view, file: "\(path)/\(name)")
        let files: SnapshotFiles = SnapshotFiles(source, path: path, clusterID: clusterID, commands: .standard)
        var parts: [SnapshotPartFile] = []
        for name in try source.list() where name.text.hasSuffix(".part") { parts.append(try files.wholePart(name)) }
        return (manifest, parts.sorted { $0.header.nodeID < $1.header.nodeID })
    }
}
