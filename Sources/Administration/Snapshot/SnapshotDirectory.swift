import Base
import Client
import Commands
import Compression
import Database
import DistributedSnapshot
import Glibc
import Node
import Posix
import Restoring
import Storage

/// A snapshot as stored by `kvctl snapshot take`: `manifest`, `node-N.part` for each included node, and their `state-N.zst`.
struct SnapshotDirectory {
    let path: String
    let clusterID: ClusterID
    let manifest: SnapshotManifest
    private let partNames: [String]

    /// Reads and verifies the manifest.
    ///
    /// - Throws: a failure that names the file.
    init(_ path: String) throws(Failure) {
        var status = stat()
        if stat(path, &status) != 0 { throw .system("can't open the snapshot '\(path)'") }
        let names = try directoryEntries(path)
        guard names.contains("manifest") else {
            if names.contains(where: { BackupName($0)?.isStored == true }) {
                throw Failure(
                    "'\(path)' is not a snapshot, but holds scheduled ones. Name one of its subdirectories. 'restore --until' "
                        + "and 'verify' take the whole directory only if it has a log archive"
                )
            }
            throw Failure(
                names.contains { $0.hasSuffix(".part") || $0.hasSuffix(Compressor.suffix) || $0.hasSuffix(".tmp") }
                    ? "'\(path)' is an incomplete snapshot: it has no manifest, because a 'take' or 'fetch' was interrupted"
                    : "'\(path)' is not a snapshot: it has no manifest")
        }
        let file = try MappedFile("\(path)/manifest")
        (manifest, clusterID) = try withExtendedLifetime(file) { () throws(Failure) in
            try SnapshotDirectory.manifest(in: file.view, file: file.path)
        }
        self.path = path
        partNames = names.filter { $0.hasSuffix(".part") }
    }

    /// A file whose name fits no shard is read with shard 0, and rejected there.
    private func shard(ofFile name: String) -> ShardID {
        let shard: ShardID? = UInt32(name.dropFirst("node-".count).dropLast(".part".count)).map { manifest.shard(of: NodeID($0)) }
        return shard.flatMap { manifest.shards.contains($0) ? $0 : nil } ?? .first
    }

    /// Reads and verifies the parts of one shard and their state files, without loading a database.
    ///
    /// - Parameter toleratesDamage: list unreadable parts in `damaged` instead of throwing.
    /// - Throws: a failure that names the file.
    func parts(of shard: ShardID, isQuiet: Bool = false, toleratesDamage: Bool = false) throws(Failure) -> SnapshotParts {
        let title: String = manifest.shardCount > 1 ? "reading shard \(shard)" : "reading"
        var parts: SnapshotParts = SnapshotParts(directory: self, shard: shard, isQuiet: isQuiet)
        try Self.read(path, of: clusterID, bar: ProgressBar(title, isWanted: !isQuiet)) { (files) throws(Failure) in
            for name in partNames where self.shard(ofFile: name) == shard {
                var misplacement: String?
                do throws(StorageError) {
                    let part: StoredPart = try files.part(FileName(name))
                    misplacement = self.misplacement(of: part)
                    if misplacement == nil { parts.add(part, try files.outline(of: part)) }
                } catch {
                    guard toleratesDamage, case .damaged = error else { throw Failure("\(error)") }
                    parts.add(error)
                }
                if let misplacement { throw Failure("'\(path)/\(name)' \(misplacement)") }
            }
        }
        return parts
    }

    private func misplacement(of part: StoredPart) -> String? {
        if part.part.id != manifest.id {
            return "belongs to snapshot \(part.part.id), but the manifest belongs to snapshot \(manifest.id)"
        }
        if part.name == StoredPart.fileName(of: part.header.nodeID) { return nil }
        return "is the part of node \(part.header.nodeID), which does not match its file name"
    }

    /// Opens a snapshot's files for the duration of `body`. They can be read without the manifest.
    static func read<Value>(
        _ path: String, of clusterID: ClusterID, bar: ProgressBar, _ body: (SnapshotFiles) throws(Failure) -> Value
    ) throws(Failure) -> Value {
        let descriptor: Int32 = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw .system("can't open the snapshot '\(path)'") }
        defer { close(descriptor) }
        var bar: ProgressBar = bar
        defer { bar.clear() }
        let source: ReadAheadSource
        do throws(PosixError) {
            source = try ReadAheadSource(DecompressingSource(DirectoryReader(directory: descriptor, path: path)))
        } catch { throw Failure("\(error)") }
        defer { source.stop() }
        return try body(
            SnapshotFiles(source, path: path, clusterID: clusterID, commands: .standard) { bar.show(bytes: $0, of: $1) })
    }

    /// Decodes a manifest file and returns it with its cluster ID.
    ///
    /// - Parameter clusterID: the required cluster ID; nil accepts any.
    /// - Throws: a failure that names the file.
    static func manifest(
        in view: ByteView, file: String, clusterID: ClusterID? = nil
    ) throws(Failure) -> (manifest: SnapshotManifest, clusterID: ClusterID) {
        do throws(StorageError) {
            return try SnapshotManifestFile.read(view, file: "'\(file)'", cluster: clusterID)
        } catch { throw Failure("\(error)") }
    }
}
