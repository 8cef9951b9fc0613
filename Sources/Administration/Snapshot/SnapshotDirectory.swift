import Base
import Client
import Commands
import DistributedSnapshot
import Glibc
import Node
import Storage

/// A snapshot as `kvctl snapshot take` leaves it: `manifest`, and `node-N.part` for each node that is in it.
struct SnapshotDirectory {
    let path: String
    let clusterID: ClusterID
    let manifest: SnapshotManifest
    /// In order of their nodes.
    let parts: [SnapshotPartFile]
    /// Why the other files of parts can't be read.
    let damaged: [String]
    /// Of all files.
    let bytes: Int

    private static let pieceBytes = 1 << 20

    /// Reads and verifies all files.
    ///
    /// - Parameter toleratesDamage: whether parts that can't be read are listed; otherwise they are failures.
    /// - Throws: a failure that names the file.
    init(_ path: String, isQuiet: Bool = false, toleratesDamage: Bool = false) throws(Failure) {
        var isThere = stat()
        if stat(path, &isThere) != 0 { throw .system("can't open the snapshot '\(path)'") }
        let names = try directoryEntries(path)
        guard names.contains("manifest") else {
            throw Failure(
                names.contains { $0.hasSuffix(".part") || $0.hasSuffix(".tmp") }
                    ? "'\(path)' is an incomplete snapshot: it has no manifest, because a 'take' or 'fetch' was interrupted"
                    : "'\(path)' is not a snapshot: it has no manifest")
        }
        let file = try MappedFile("\(path)/manifest")
        (manifest, clusterID) = try withExtendedLifetime(file) { () throws(Failure) in
            try SnapshotDirectory.manifest(in: file.view, file: file.path)
        }
        let files = names.filter { $0.hasSuffix(".part") }
        var mapped: [MappedFile] = []
        for name in files { mapped.append(try MappedFile("\(path)/\(name)")) }
        let total = mapped.reduce(file.view.count) { $0 + $1.view.count }
        var bar = ProgressBar("reading", isWanted: !isQuiet)
        defer { bar.clear() }
        var done = 0
        var parts: [SnapshotPartFile] = []
        var damaged: [String] = []
        for (name, file) in zip(files, mapped) {
            defer { done += file.view.count }
            let part: SnapshotPartFile
            do throws(StorageError) {
                part = try SnapshotDirectory.part(in: file, clusterID) { bar.show(bytes: done + $0, of: total) }
            } catch {
                guard toleratesDamage, case .damaged = error else { throw Failure("\(error)") }
                damaged.append("\(error)")
                continue
            }
            guard part.part.id == manifest.id else {
                throw Failure(
                    "'\(file.path)' belongs to snapshot \(part.part.id), but the manifest belongs to snapshot \(manifest.id)")
            }
            guard name == "node-\(part.part.run.node).part" else {
                throw Failure("'\(file.path)' is the part of node \(part.part.run.node), which does not match its file name")
            }
            parts.append(part)
        }
        self.path = path
        bytes = total
        self.damaged = damaged
        self.parts = parts.sorted { $0.part.run.node < $1.part.run.node }
    }

    /// The parts that the manifest names and that are not in the directory, by node.
    var absent: [NodeID] {
        manifest.parts.map(\.run.node).filter { node in !parts.contains { $0.part.run.node == node } }
    }

    /// The part that has applied most; nil where there is none.
    var mostAdvanced: SnapshotPartFile? {
        var best: SnapshotPartFile?
        for part in parts where part.state.appliedIndex > best?.state.appliedIndex ?? .zero { best = part }
        return best ?? parts.first
    }

    private static func part(
        in file: MappedFile, _ clusterID: ClusterID, _ progress: (Int) -> Void
    ) throws(StorageError) -> SnapshotPartFile {
        var loader = SnapshotPartFile.Loader(file: "'\(file.path)'", clusterID: clusterID, nodeID: nil, commands: .standard)
        var offset = 0
        while offset < file.view.count {
            let count = min(pieceBytes, file.view.count - offset)
            try loader.append(file.view.slice(offset, count))
            offset += count
            progress(offset)
        }
        return try loader.finish()
    }

    /// The manifest in the bytes of its file, and whose it is.
    ///
    /// - Parameter clusterID: whose it must be; nil for any.
    /// - Throws: a failure that names the file.
    static func manifest(
        in view: ByteView, file: String, clusterID: ClusterID? = nil
    ) throws(Failure) -> (manifest: SnapshotManifest, clusterID: ClusterID) {
        do throws(StorageError) {
            return try SnapshotManifestFile.read(view, file: "'\(file)'", cluster: clusterID)
        } catch { throw Failure("\(error)") }
    }
}
