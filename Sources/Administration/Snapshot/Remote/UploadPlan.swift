import Base
import Client
import Database

/// The snapshots and archives that belong to a series. The schedule makes a new plan once it knows that a snapshot continues the others.
struct UploadPlan: Sendable {
    struct Snapshot: Sendable {
        let name: BackupName
        let files: [String]
        let indexes: [ShardID: LogIndex]
    }

    let backups: String
    let series: String
    let retention: Retention
    /// Oldest first.
    private(set) var snapshots: [Snapshot] = []
    /// By the name of the directory.
    let archives: [String: ShardID]

    /// Nil without a snapshot, and while those of an earlier history have yet to be set aside.
    init?(_ directory: BackupDirectory, _ retention: Retention) throws(Failure) {
        let backup: ClusterBackup = try ClusterBackup(directory.path, of: directory.clusterID)
        guard let newest = backup.snapshots.first, backup.snapshots.allSatisfy(newest.mayContinue) else { return nil }
        backups = backup.path
        series = try BackupSeries.continueOrBegin(in: backup.path, of: backup.clusterID)
        self.retention = retention
        archives = Dictionary(uniqueKeysWithValues: backup.archives.map { ($0.folder, $0.shard) })
        for snapshot in backup.snapshots.reversed() {
            let files: [String] = try directoryEntries(snapshot.path).filter {
                BackupDirectory.isSnapshotFile($0, includingTemporary: false)
            }
            guard !snapshot.lacksFiles, let name = BackupName(String(snapshot.path.dropFirst(backups.count + 1))) else {
                continue
            }
            var indexes: [ShardID: LogIndex] = [:]
            for shard in snapshot.shards { indexes[shard] = snapshot.base(of: shard)?.index }
            snapshots.append(Snapshot(name: name, files: files, indexes: indexes))
        }
    }

    func has(_ path: String) -> Bool { !isAbsent("\(backups)/\(path)") }

    /// False once the directory may hold another history.
    func isCurrent() throws(Failure) -> Bool {
        try BackupSeries.current(in: backups) == series && snapshots.contains { has($0.name.text + "/manifest") }
    }
}
