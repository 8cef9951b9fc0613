import ArgumentParsing
import Base
import Client
import Database
import Restoring

/// `kvctl snapshot restore --from-remote`: downloads what the point needs into a backup directory beside `--data`, and restores that.
struct RemoteRestore {
    static let flag: Flag = Flag("from-remote", help: "The directory is on an rclone remote, as in 'snapshot schedule --remote'.")

    private static let attemptsMax: Int = 3

    private let remote: Remote
    private let files: [String: [String: Int]]
    private let path: String
    /// The snapshots that are not downloaded, oldest first.
    private var remaining: [BackupName]
    private var downloaded: Set<String> = []

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let point: PointInTimeRecovery.Target? = try ArchiveRestore.point(values)
        // Fail before the download if the target is in use.
        _ = try RestoreTarget(values[Tool.data])
        let remote: Remote = Remote(path: values[Tool.snapshotDirectory])
        let names: [String] = try remote.names()
        if names.isEmpty { throw Failure("'\(remote.path)' is empty or does not exist; 'rclone lsf' lists a remote") }
        guard let point else {
            if !names.contains("manifest") {
                throw Failure(
                    "'\(remote.path)' is not a snapshot. If a schedule copies there, add '--until latest' or '--until TIME'")
            }
            let path: String = try downloadDirectory(for: remote, values)
            try remote.download(names.filter { BackupDirectory.isSnapshotFile($0, includingTemporary: false) }, to: path)
            return try SnapshotRestore.restore(path, values)
        }
        let series: [Remote] = names.filter(BackupSeries.isName).map(remote.appending)
        let candidates: [Remote] = series.isEmpty ? [remote] : series.reversed()
        for candidate in candidates {
            let files: [String: [String: Int]] = try candidate.files(in: "*")
            // Without a log, only a complete snapshot can be restored.
            let hasLog: Bool = files.keys.contains { ArchiveDirectory.Name.parsed($0) != nil }
            let all: [BackupName] = SeriesUploader.snapshots(in: files).filter { hasLog || !$0.isPartial }
            // The state of an idle cluster is older than its snapshot. Otherwise the restore names the earliest point.
            let oldest: BackupName? = candidate.path == candidates.last?.path ? all.first : nil
            let snapshots: [BackupName] = all.filter { $0 == oldest || mayPrecede($0, point) }
            if snapshots.isEmpty { continue }
            let others: [String] = series.map(\.path).filter { $0 != candidate.path }
            if !others.isEmpty {
                Console.error(
                    "using the newest series that has this point. If the cluster had lost its data by then, name another one:\n"
                        + others.map { "  \(shellWord($0))\n" }.joined())
            }
            var restore: RemoteRestore = RemoteRestore(
                remote: candidate, files: files, path: try downloadDirectory(for: candidate, values), remaining: snapshots)
            return try restore.run(values, to: point)
        }
        throw Failure(
            "'\(remote.path)' has no scheduled snapshot\(point == .endOfLog ? "" : " from before that point"). "
                + "Use the path that the schedule had in --remote")
    }

    /// It stays, so that `log inspect` can read it, and another attempt downloads only what is missing.
    private static func downloadDirectory(for remote: Remote, _ values: Values) throws(Failure) -> String {
        var data: Substring = values[Tool.data][...]
        while data.hasSuffix("/") { data.removeLast() }
        let source: UInt32 = Array(remote.path.utf8).withView { CRC32C.checksum($0) }
        let path: String = "\(data).download-\(String(source, radix: 16))"
        try makeDirectory(path)
        Console.error("downloading from '\(remote.path)' into '\(path)'; delete that directory when you are done\n")
        return path
    }

    private static func mayPrecede(_ name: BackupName, _ point: PointInTimeRecovery.Target) -> Bool {
        guard case .time(let time) = point else { return true }
        return Int64(clamping: name.id?.milliseconds ?? 0) <= time.milliseconds
    }

    private mutating func run(_ values: Values, to point: PointInTimeRecovery.Target) throws(Failure) -> Int32 {
        let start: PointInTimeRecovery.Target = try SkippedEntries.given(values)?.start ?? point
        // Only the log tells which snapshots precede an entry.
        if case .index(let index) = start {
            try downloadLog { _ in .zero }
            if let time = try? ClusterBackup.all(at: path).first?.time(
                through: index, of: ShardID(values[ifGiven: Tool.shard] ?? 0))
            {
                remaining = remaining.filter { $0 == remaining.first || Self.mayPrecede($0, .time(time)) }
            }
        }
        var failures: Int = 0
        while let name = remaining.popLast() {
            let snapshot: ScheduledSnapshot? = try download(name, stopsAtGap: start == .endOfLog)
            // A shard may have been down for many snapshots.
            if let snapshot, snapshot.shards.count < snapshot.shardCount, !remaining.isEmpty { continue }
            do throws(Failure) {
                guard start == .endOfLog, !name.isPartial, let snapshot, try isAheadOfLog(snapshot) else {
                    return try ArchiveRestore.run(path, values, to: point)
                }
                Console.error("the remote has no complete log after '\(name.text)', so that snapshot is the latest point\n")
                return try SnapshotRestore.restore(snapshot.path, values)
            } catch {
                failures += 1
                // The snapshot may be damaged, or have recorded its states just after the point.
                if failures == Self.attemptsMax || error.exitCode != 1 || remaining.isEmpty || isAfterLog(point) { throw error }
                Console.error("can't start from '\(name.text)'; trying an earlier snapshot\n")
            }
        }
        unreachable("the last snapshot returns or throws")
    }

    private func isAfterLog(_ point: PointInTimeRecovery.Target) -> Bool {
        guard case .time(let time) = point, let ends = try? ClusterBackup.all(at: path).first?.ends() else { return false }
        return ends.contains { $0.time <= time }
    }

    private func isAheadOfLog(_ snapshot: ScheduledSnapshot) throws(Failure) -> Bool {
        guard let backup = try ClusterBackup.all(at: path).first else { return true }
        // One log can be replayed to its end, wherever that is.
        if snapshot.shardCount == 1 { return false }
        let recorded: WallTime? = snapshot.parts.map(\.base.time).max()
        for shard in snapshot.shards {
            guard let end = try backup.archives(of: shard).last?.endTime(), end > recorded ?? end else { return true }
        }
        return false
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

    /// Also downloads the log after it. Nil if it is unreadable.
    private mutating func download(_ name: BackupName, stopsAtGap: Bool) throws(Failure) -> ScheduledSnapshot? {
        let names: [String] = files[name.text, default: [:]].keys.filter {
            BackupDirectory.isSnapshotFile($0, includingTemporary: false)
        }
        try remote.download(names.map { "\(name.text)/\($0)" }, to: path)
        let snapshot: ScheduledSnapshot? = (try? SnapshotDirectory("\(path)/\(name.text)")).flatMap {
            ScheduledSnapshot(named: name.text, in: path, of: $0.clusterID)
        }
        try downloadLog(contiguousWith: stopsAtGap ? snapshot : nil) { snapshot?.parts(of: $0).last?.base.index ?? .zero }
        return snapshot
    }

    private mutating func downloadLog(contiguousWith snapshot: ScheduledSnapshot? = nil, after index: (ShardID) -> LogIndex)
        throws(Failure)
    {
        var wanted: [String] = []
        for (directory, sizes) in files {
            guard let archive = ArchiveDirectory.Name.parsed(directory) else { continue }
            let needed: [ArchiveFile] = ArchiveFile.needed(among: Array(sizes.keys))
            // The snapshot's own entry shows that it belongs to this log.
            let first: LogIndex = ArchiveFile.firstKept(of: needed, after: max(index(archive.shard), LogIndex(1)).previous)
            let gap: LogIndex? = snapshot?.base(of: archive.shard).flatMap { Self.firstGap(in: needed, sizes, after: $0.index) }
            if let gap {
                Console.error("warning: '\(directory)' on the remote lacks entry \(gap), so the entries after it are left out\n")
            }
            wanted += needed.filter { $0.first >= first && $0.first <= gap ?? $0.first }.map { "\(directory)/\($0.name)" }
        }
        try remote.download(wanted.filter { !downloaded.contains($0) }, to: path)
        downloaded.formUnion(wanted)
    }
}
