import Base
import Client
import Database
import Restoring

/// A series on the remote, and the local backup directory into which its files are downloaded as they are needed.
final class RemoteSeries {
    /// The files of one archive that a reader needs.
    struct Log {
        let folder: String
        let name: ArchiveDirectory.Name
        let files: [ArchiveFile]
        /// The first entry that the remote lacks. `files` end before it.
        let gap: LogIndex?

        func path(of file: ArchiveFile) -> String { "\(folder)/\(file.name)" }
    }

    /// How many snapshots are tried, if they are damaged.
    static let attemptsMax: Int = 3

    let remote: Remote
    let path: String
    /// Oldest first; not empty.
    let snapshots: [BackupName]
    private let files: [String: [String: Int]]
    private var downloaded: Set<String> = []

    /// Nil if it has no snapshot to start from.
    init?(_ remote: Remote, data: String) throws(Failure) {
        self.remote = remote
        path = Self.downloadPath(for: remote, data: data)
        files = try remote.files(in: "*")
        // Without a log, only a complete snapshot can be restored.
        let hasLog: Bool = files.keys.contains { ArchiveDirectory.Name.parsed($0) != nil }
        snapshots = SeriesUploader.snapshots(in: files).filter { hasLog || !$0.isPartial }
        if snapshots.isEmpty { return nil }
    }

    var name: String { String(remote.path.split(separator: "/").last ?? "") }
    var begin: WallTime { Self.time(of: snapshots[0]) }
    var newestSnapshotBytes: Int { files[snapshots[snapshots.count - 1].text]?.values.reduce(0, +) ?? 0 }

    static func time(of snapshot: BackupName) -> WallTime {
        WallTime(microseconds: Int64(clamping: snapshot.id?.milliseconds ?? 0) * 1000)
    }

    /// The directory stays, so that `log inspect` can read it, and another attempt downloads only what is missing.
    static func downloadPath(for remote: Remote, data: String) -> String {
        var (data, source): (Substring, Substring) = (data[...], remote.path[...])
        while data.hasSuffix("/") { data.removeLast() }
        while source.hasSuffix("/") { source.removeLast() }
        return "\(data).download-\(String(Array(source.utf8).withView { CRC32C.checksum($0) }, radix: 16))"
    }

    static func beginDownload(from remote: Remote, to path: String) throws(Failure) {
        try makeDirectory(path)
        Console.error("downloading from '\(remote.path)' into '\(path)'; delete that directory when you are done\n")
    }

    // MARK: downloading

    /// Also downloads the log after it. Nil if it is unreadable.
    func download(_ name: BackupName, stopsAtGap: Bool) throws(Failure) -> ScheduledSnapshot? {
        let snapshot: ScheduledSnapshot? = try downloadSnapshot(name, to: path, withStates: true)
        try downloadLog(contiguousWith: stopsAtGap ? snapshot : nil) { snapshot?.parts(of: $0).last?.base.index ?? .zero }
        return snapshot
    }

    func downloadSnapshot(_ name: BackupName, to path: String, withStates: Bool) throws(Failure) -> ScheduledSnapshot? {
        let names: [String] = files[name.text, default: [:]].keys.filter {
            BackupDirectory.isSnapshotFile($0, includingTemporary: false) && (withStates || !$0.hasPrefix("state-"))
        }
        try download(names.map { "\(name.text)/\($0)" }, to: path)
        return (try? SnapshotDirectory("\(path)/\(name.text)")).flatMap {
            ScheduledSnapshot(named: name.text, in: path, of: $0.clusterID)
        }
    }

    func downloadLog(contiguousWith snapshot: ScheduledSnapshot? = nil, after index: (ShardID) -> LogIndex) throws(Failure) {
        var wanted: [String] = []
        for log in logs(contiguousWith: snapshot) {
            if let gap = log.gap {
                Console.error("warning: '\(log.folder)' on the remote lacks entry \(gap), so the entries after it are left out\n")
            }
            // The snapshot's own entry shows that it belongs to this log.
            let first: LogIndex = ArchiveFile.firstKept(of: log.files, after: max(index(log.name.shard), LogIndex(1)).previous)
            wanted += log.files.filter { $0.first >= first }.map(log.path)
        }
        try download(wanted, to: path)
    }

    private func download(_ names: [String], to directory: String) throws(Failure) {
        if directory != path { return try remote.download(names, to: directory) }
        if downloaded.isEmpty && !names.isEmpty { try Self.beginDownload(from: remote, to: path) }
        try remote.download(names.filter { !downloaded.contains($0) }, to: path)
        downloaded.formUnion(names)
    }

    /// - Parameter snapshot: each log ends at its first gap after this snapshot.
    func logs(contiguousWith snapshot: ScheduledSnapshot?) -> [Log] {
        files.compactMap { folder, sizes in
            guard let name = ArchiveDirectory.Name.parsed(folder) else { return nil }
            let needed: [ArchiveFile] = ArchiveFile.needed(among: Array(sizes.keys))
            let gap: LogIndex? = snapshot?.base(of: name.shard).flatMap { Self.firstGap(in: needed, sizes, after: $0.index) }
            return Log(folder: folder, name: name, files: needed.filter { $0.first <= gap ?? $0.first }, gap: gap)
        }
    }

    /// rclone uploads several files at once, so the loss of the site can leave a gap before the last ones.
    private static func firstGap(in files: [ArchiveFile], _ sizes: [String: Int], after index: LogIndex) -> LogIndex? {
        for (file, following) in zip(files, files.dropFirst()) {
            let isEmpty: Bool = sizes[file.name] == ArchiveFormat.fileHeaderBytes
            guard let next = file.last?.next ?? (isEmpty ? file.first : nil) else { continue }
            if max(next, index.next) < following.first { return max(next, index.next) }
        }
        return nil
    }

    // MARK: its latest state

    /// The sum over the shards, each at the end of its own log.
    func keyCount(isQuiet: Bool) throws(Failure) -> Int {
        let backup: ClusterBackup = try downloadNewest()
        var count: Int = 0
        for shard in backup.shards {
            count += try backup.newestState(of: shard, identity: nil, isQuiet: isQuiet).machine.keyCountOfAllDatabases
        }
        return count
    }

    /// When a schedule first reported to this cluster. That is replicated state, so an empty cluster doesn't inherit it.
    func firstReport(isQuiet: Bool) throws(Failure) -> WallTime? {
        let backup: ClusterBackup = try downloadNewest()
        let machine: StateMachine = try backup.newestState(of: .first, identity: nil, isQuiet: isQuiet).machine
        return machine.backupRecord(ofCluster: backup.clusterID.low).map {
            WallTime(microseconds: Int64(clamping: $0.firstReportAt) * 1000)
        }
    }

    private func downloadNewest() throws(Failure) -> ClusterBackup {
        for name in snapshots.reversed() {
            guard let snapshot = try download(name, stopsAtGap: true), snapshot.shards.count == snapshot.shardCount else {
                continue
            }
            return try ClusterBackup(path, of: snapshot.parts[0].header.clusterID)
        }
        throw Failure("'\(remote.path)' has no readable snapshot of all shards")
    }
}
