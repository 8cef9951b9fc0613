import Base
import Client
import Commands
import DistributedSnapshot
import Glibc
import Node
import Storage

/// A snapshot as stored by `kvctl snapshot take`: `manifest`, plus `node-N.part` for each included node.
struct SnapshotDirectory {
    let path: String
    let clusterID: ClusterID
    let manifest: SnapshotManifest
    /// Sorted by node ID.
    let parts: [SnapshotPartFile]
    /// One error message for each unreadable part.
    let damaged: [String]
    /// The total size of all files.
    let bytes: Int

    private static let chunkBytes = 1 << 20

    /// Reads and verifies all files.
    ///
    /// - Parameter toleratesDamage: list unreadable parts in `damaged` instead of throwing.
    /// - Throws: a failure that names the file.
    init(_ path: String, isQuiet: Bool = false, toleratesDamage: Bool = false) throws(Failure) {
        var status = stat()
        if stat(path, &status) != 0 { throw .system("can't open the snapshot '\(path)'") }
        let names = try directoryEntries(path)
        guard names.contains("manifest") else {
            if names.contains(where: { BackupName($0)?.isStored == true }) {
                throw Failure(
                    "'\(path)' is not a snapshot, but holds scheduled ones. Name one of its subdirectories; only 'restore --until' "
                        + "and 'verify' take the whole directory, if it has a log archive")
            }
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
            guard name == "node-\(part.part.nodeIncarnation.node).part" else {
                throw Failure(
                    "'\(file.path)' is the part of node \(part.part.nodeIncarnation.node), which does not match its file name")
            }
            parts.append(part)
        }
        self.path = path
        bytes = total
        self.damaged = damaged
        self.parts = parts.sorted { $0.part.nodeIncarnation.node < $1.part.nodeIncarnation.node }
    }

    /// The nodes whose parts are in the manifest but not in the directory.
    var absent: [NodeID] {
        manifest.parts.map(\.nodeIncarnation.node).filter { node in !parts.contains { $0.part.nodeIncarnation.node == node } }
    }

    /// The part with the highest applied index; nil if there are no parts.
    var mostAdvanced: SnapshotPartFile? {
        var best: SnapshotPartFile?
        for part in parts where part.state.appliedIndex > best?.state.appliedIndex ?? .zero { best = part }
        return best ?? parts.first
    }

    static func part(
        in file: MappedFile, _ clusterID: ClusterID, _ progress: (Int) -> Void
    ) throws(StorageError) -> SnapshotPartFile {
        var loader = SnapshotPartFile.Loader(file: "'\(file.path)'", clusterID: clusterID, nodeID: nil, commands: .standard)
        var offset = 0
        while offset < file.view.count {
            let count = min(chunkBytes, file.view.count - offset)
            try loader.append(file.view.slice(offset, count))
            offset += count
            progress(offset)
        }
        return try loader.finish()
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
