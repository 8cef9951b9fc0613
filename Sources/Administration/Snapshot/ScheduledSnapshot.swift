import Base
import Client
import Database
import DistributedSnapshot
import Restoring
import Storage

/// A snapshot in a backup directory, as a starting point for the log archive. Listing it reads only the headers of its parts.
struct ScheduledSnapshot {
    struct Part {
        let directory: String
        let name: FileName
        let header: StateFileHeader

        var path: String { "\(directory)/\(name)" }
        var base: ArchiveRecovery.Base { ArchiveRecovery.Base(index: header.index, term: header.term, time: header.time) }

        /// Verifies the part and its state file without loading them. Nil if they are intact, or if retention has just deleted them.
        func damage() -> String? {
            do throws(Failure) {
                _ = try read(isQuiet: true) { (files) throws(StorageError) in try files.outline(of: files.part(name)) }
                return nil
            } catch { return fileExists(path) ? error.message : nil }
        }

        /// A part of release 0.5.0 contains its state. So does any large one, as far as this check goes.
        fileprivate var needsStateFile: Bool {
            guard let size = try? MappedFile(path).view.count, size < 4 << 20 else { return false }
            return (try? read(isQuiet: true) { (files) throws(StorageError) in try files.part(name).stateFileName != name })
                == true
        }

        /// The node's database.
        func load(isQuiet: Bool) throws(Failure) -> StateMachine {
            try read(isQuiet: isQuiet) { (files) throws(StorageError) in try files.wholePart(name).machine }
        }

        private func read<Value>(isQuiet: Bool, _ body: (SnapshotFiles) throws(StorageError) -> Value) throws(Failure) -> Value {
            let bar: ProgressBar = ProgressBar("reading", isWanted: !isQuiet)
            return try SnapshotDirectory.read(directory, of: header.clusterID, bar: bar) { (files) throws(Failure) in
                do throws(StorageError) { return try body(files) } catch { throw Failure("\(error)") }
            }
        }
    }

    let id: SnapshotID
    let path: String
    /// At least one. The most advanced comes first.
    let parts: [Part]
    /// 1 for an unsharded cluster, whatever its node IDs are.
    let shardCount: Int

    func parts(of shard: ShardID) -> [Part] { parts.filter { (shardCount > 1 ? $0.header.nodeID.shard : .first) == shard } }

    /// The most advanced position in a shard's log; nil without a part of that shard.
    func base(of shard: ShardID) -> ArchiveRecovery.Base? { parts(of: shard).first?.base }

    /// That of shard 0; nil without a part of it.
    var history: HistoryID? { parts(of: .first).first?.header.history }

    /// False if its `HistoryID` shows that the cluster started again empty after `earlier`.
    func mayContinue(_ earlier: ScheduledSnapshot) -> Bool { earlier.history.flatMap { history?.mayContinue($0) } ?? true }

    /// The shards that have a part.
    var shards: Set<ShardID> { shardCount > 1 ? Set(parts.map(\.header.nodeID.shard)) : [.first] }

    /// Whether a file was deleted from it. This reads no state, so it finds no damage.
    var lacksFiles: Bool {
        guard let manifest = try? SnapshotDirectory(path).manifest, parts.count >= manifest.parts.count else { return true }
        return shards.contains { shard in
            let own: [Part] = parts(of: shard)
            return !own.contains { fileExists("\(path)/\(StoredPart.stateFileName(of: $0.header.nodeID))") }
                && own.contains(where: \.needsStateFile)
        }
    }

    /// Whether it has entries that `other` lacks.
    func isAhead(of other: ScheduledSnapshot) -> Bool {
        shards.contains { shard in other.base(of: shard).map { $0.index < base(of: shard)?.index ?? .zero } ?? false }
    }

    /// The cluster's snapshots in a backup directory, newest first.
    static func all(in backups: String, of clusterID: ClusterID) throws(Failure) -> [ScheduledSnapshot] {
        try directoryEntries(backups).compactMap { ScheduledSnapshot(named: $0, in: backups, of: clusterID) }
            .sorted { $0.id > $1.id }
    }

    /// Nil unless the directory is a stored snapshot with a part of this cluster.
    init?(named text: String, in backups: String, of clusterID: ClusterID) {
        guard let name = BackupName(text), name.isStored, let id = name.id else { return nil }
        let path: String = "\(backups)/\(text)"
        let files: [String] = ((try? directoryEntries(path)) ?? []).filter { $0.hasSuffix(".part") }
        parts = files.compactMap { Self.part($0, in: path, of: clusterID) }.sorted { $0.header.index > $1.header.index }
        if parts.isEmpty { return nil }
        // A restore from the archive does not need the manifest, so that may be damaged.
        let numbers: Set<Int> = Set(parts.map(\.header.nodeID.shard.rawValue))
        shardCount = (try? SnapshotDirectory(path).manifest.shardCount) ?? (numbers.count > 1 ? (numbers.max() ?? 0) + 1 : 1)
        self.id = id
        self.path = path
    }

    /// Whether a snapshot precedes the founding of shard 0. It has no history yet, and nothing to restore.
    static func isBlank(at path: String, of clusterID: ClusterID, _ manifest: SnapshotManifest) throws(Failure) -> Bool {
        let parts: [Part] = try directoryEntries(path).filter { $0.hasSuffix(".part") }.compactMap {
            part($0, in: path, of: clusterID)
        }
        let first: [Part] = parts.filter { manifest.shard(of: $0.header.nodeID) == .first }
        return !first.isEmpty && first.allSatisfy { $0.header.time.microseconds == 0 }
    }

    private static func part(_ name: String, in directory: String, of clusterID: ClusterID) -> Part? {
        let path: String = "\(directory)/\(name)"
        guard let file = try? MappedFile(path) else { return nil }
        var reader = StateFileReader(file: path, kind: .snapshotPart, clusterID: clusterID, nodeID: nil)
        withExtendedLifetime(file) { reader.append(file.view.slice(0, min(file.view.count, StateFileFormat.headerBytes))) }
        guard case .header(let header)? = try? reader.next() else { return nil }
        return Part(directory: directory, name: FileName(name), header: header)
    }
}
