import Base
import Client
import Database
import DistributedSnapshot
import Glibc
import Node
import Restoring

/// The directory that holds scheduled snapshots, and their retention. Files that the schedule did not create are never touched.
final class BackupDirectory {
    let path: String
    let clusterID: ClusterID
    private var descriptor: Int32 = -1

    /// Creates and locks the directory, so that only one schedule uses it.
    init(_ path: String, clusterID: ClusterID) throws(Failure) {
        self.path = path
        self.clusterID = clusterID
        try lock()
    }

    /// Does nothing unless the locked directory was deleted or moved away.
    func lock() throws(Failure) {
        var (held, named): (stat, stat) = (stat(), stat())
        if fstat(descriptor, &held) == 0, stat(path, &named) == 0, (held.st_dev, held.st_ino) == (named.st_dev, named.st_ino) {
            return
        }
        try makeDirectory(path)
        let opened: Int32 = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if opened < 0 { throw .system("can't open the directory '\(path)'") }
        if flock(opened, LOCK_EX | LOCK_NB) != 0 {
            close(opened)
            throw Failure("another 'kvctl snapshot schedule' is already using '\(path)'")
        }
        if descriptor >= 0 { close(descriptor) }
        descriptor = opened
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    func path(of name: BackupName) -> String { "\(path)/\(name.text)" }

    /// Deletes unfinished and partly deleted snapshots left by an earlier process. Returns a log line for each.
    func cleanUp() throws(Failure) -> [String] {
        var lines: [String] = []
        for name in try names() where !name.isStored {
            do throws(Failure) {
                try removeFiles(of: name)
                lines.append("removed '\(path(of: name))', which an earlier run left unfinished")
            } catch { lines.append("can't clean up '\(path(of: name))': \(error.message)") }
        }
        return lines
    }

    /// Durably renames a verified snapshot to its final name.
    func keep(_ unfinished: BackupName, as name: BackupName) throws(Failure) {
        // Without an earlier snapshot, nothing shows that this one continues the history on the remote.
        if try !names().contains(where: { snapshot($0) != nil }) { try BackupSeries.end(in: path) }
        if rename(path(of: unfinished), path(of: name)) != 0 {
            throw .system("can't rename '\(path(of: unfinished))' to '\(path(of: name))'")
        }
        if fsync(descriptor) != 0 { throw .system("can't sync '\(path)'") }
    }

    /// Deletes the snapshots beyond `retention`, once `newest` is verified. Returns a log line for each, whether or not it succeeded.
    ///
    /// - Parameter lost: the shards of which `newest` lacks a quorum. Snapshots with more of their parts stay.
    func trim(_ retention: Retention, newest: BackupName, lost: [ShardID], sparing spared: BackupName?) throws(Failure)
        -> [String]
    {
        guard let replacement = snapshot(newest) else { return [] }
        var lines: [String] = []
        // A snapshot that has lost files must not take the place of a whole one.
        let all: [BackupName] = try names()
        let broken: [BackupName] = all.filter { snapshot($0)?.lacksFiles == true }
        if broken.contains(newest) { return [] }
        let surplus: [BackupName] = BackupName.surplus(all.filter { !broken.contains($0) }, retention, newest: newest)
        for name in surplus + BackupName.surplus(all, retention, newest: newest).filter(broken.contains) where name != spared {
            if lost.contains(where: { snapshot(name)?.parts(of: $0).count ?? 0 > replacement.parts(of: $0).count }) { continue }
            do throws(Failure) {
                if snapshot(name)?.isAhead(of: replacement) == true { throw Failure("it has writes that the new snapshot lacks") }
                try requireOwnSnapshot(name)
                var removing = name
                removing.isRemoving = true
                if rename(path(of: name), path(of: removing)) != 0 { throw .system("can't rename it") }
                try removeFiles(of: removing)
                lines.append("removed '\(path(of: name))'")
            } catch { lines.append("did not remove '\(path(of: name))': \(error.message)") }
        }
        return lines
    }

    private func snapshot(_ name: BackupName) -> ScheduledSnapshot? {
        ScheduledSnapshot(named: name.text, in: path, of: clusterID)
    }

    /// The snapshots from before the cluster lost its data and started again with the same ID, oldest first.
    ///
    /// - Parameter isInLog: whether the cluster's log may have led to a snapshot. The positions alone show nothing if the new log is
    ///   already longer than the old one.
    func snapshots(notContinuedBy newest: BackupName, isInLog: (ScheduledSnapshot) -> Bool) throws(Failure)
        -> [ScheduledSnapshot]
    {
        guard let current = snapshot(newest) else { return [] }
        let earlier: [ScheduledSnapshot] = try ScheduledSnapshot.all(in: path, of: clusterID).filter { $0.id != current.id }
        if let index = earlier.firstIndex(where: { !current.mayContinue($0) }) { return earlier[index...].reversed() }
        // A cluster that has returned from older disks has the same history ID, and old backups have none.
        // A replaced shard has a new log and a second archive, while the others continue.
        let archives: [ArchiveDirectory] = try ArchiveDirectory.all(in: path, of: clusterID)
        var shards: Set<ShardID> = current.shards.filter { shard in archives.count(where: { $0.shard == shard }) < 2 }
        if shards.isEmpty { shards = current.shards }
        if let previous = earlier.first, previous.shards.contains(.first), !isInLog(previous) { return earlier.reversed() }
        for (index, snapshot) in earlier.enumerated() {
            // A shard that was removed and added again has a new log.
            shards.formIntersection(snapshot.shards.union([.first]))
            for shard in shards {
                guard let old = snapshot.base(of: shard), current.base(of: shard)?.contradicts(old) == true else { continue }
                return earlier[index...].reversed()
            }
        }
        return []
    }

    /// Whether the directory has backups with data that the cluster of this snapshot has lost, or never had. Nil if the cluster
    /// can't store that.
    func hasReplacedHistory(before newest: BackupName) throws(Failure) -> Bool? {
        guard let history = snapshot(newest)?.history, history.isNamed else { return nil }
        if try !Self.setAside(in: path, of: clusterID).isEmpty { return true }
        let clusters: [ClusterID] = try names().compactMap { try? SnapshotDirectory(path(of: $0)).clusterID }
        var others: [ClusterBackup] = []
        for other in Set(clusters) where other != clusterID { others.append(try ClusterBackup(path, of: other)) }
        return !ClusterBackup.unrelated(to: history, among: others).isEmpty
    }

    /// Call before backing up an unsharded node. A cluster never becomes unsharded again, and a shard 0 that has lost its data needs
    /// these backups where they are.
    static func requireOneShard(in backups: String, of clusterID: ClusterID, node: Int) throws(Failure) {
        guard let count = try ScheduledSnapshot.all(in: backups, of: clusterID).first?.shardCount, count > 1 else { return }
        throw Failure(
            "node \(node) is not sharded, but the last snapshot in '\(backups)' has \(count) shards. If shard 0 has lost its data, "
                + "stop its nodes and run 'kvctl shard replace 0'. If this is a new cluster, use a new backup directory")
    }

    /// The directories of `moveAside` that have a snapshot of the cluster, oldest first.
    static func setAside(in backups: String, of clusterID: ClusterID) throws(Failure) -> [String] {
        try directoryEntries(backups).filter { $0.hasPrefix(".replaced-") }.sorted().map { "\(backups)/\($0)" }.filter {
            (try? ScheduledSnapshot.all(in: $0, of: clusterID))?.isEmpty == false
        }
    }

    /// Moves snapshots and archives, in order, into a backup directory of their own, where retention leaves them alone. Returns
    /// that directory.
    static func moveAside(_ paths: [String], in backups: String) throws(Failure) -> String {
        try BackupSeries.end(in: backups)
        let target: String = "\(backups)/.replaced-\(UTC.name(milliseconds: wallMilliseconds()))"
        if mkdir(target, 0o700) != 0 && errno != EEXIST { throw .system("can't create the directory '\(target)'") }
        for source in paths where rename(source, target + source.dropFirst(backups.count)) != 0 {
            throw .system("can't move '\(source)' to '\(target)'")
        }
        try syncDirectory(target)
        try syncDirectory(backups)
        return target
    }

    /// Deletes the archived log that the newest `keep` snapshots don't need. Returns a log line if that fails.
    func trimArchives(keep: Int, current: [ShardID: UInt64]) -> [String] {
        do throws(Failure) { try ClusterBackup(path, of: clusterID).trim(keep: keep, current: current) } catch {
            return ["did not trim the log archive: \(error.message)"]
        }
        return []
    }

    private func names() throws(Failure) -> [BackupName] {
        try directoryEntries(path).compactMap { text in
            guard let name = BackupName(text), name.text == text, isDirectory("\(path)/\(text)") else { return nil }
            return name
        }
    }

    /// Whether the path is a directory. False for a symbolic link to a directory.
    private func isDirectory(_ path: String) -> Bool {
        var status = stat()
        return lstat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }

    /// Checks that a directory contains only the snapshot in its name, and that the snapshot is from this cluster.
    private func requireOwnSnapshot(_ name: BackupName) throws(Failure) {
        let place = path(of: name)
        let foreignFiles = try directoryEntries(place).filter { !BackupDirectory.isSnapshotFile($0, includingTemporary: false) }
        if let foreignFile = foreignFiles.first { throw Failure("it contains '\(foreignFile)', which is not a snapshot file") }
        if let other = try? SnapshotDirectory(place).clusterID, other != clusterID {
            throw Failure("it is a backup of another cluster, \(other). Delete it when you no longer need it")
        }
        let file = try MappedFile("\(place)/manifest")
        let manifest = try withExtendedLifetime(file) { () throws(Failure) in
            try SnapshotDirectory.manifest(in: file.view, file: file.path, clusterID: clusterID).manifest
        }
        if manifest.id != name.id { throw Failure("it contains a different snapshot, \(manifest.id)") }
    }

    /// Deletes a snapshot directory. The manifest goes first, so that leftovers are not mistaken for a snapshot.
    private func removeFiles(of name: BackupName) throws(Failure) {
        check(!name.isStored, "only an unfinished or partly removed snapshot is deleted")
        let place = path(of: name)
        let entries = try directoryEntries(place)
        if let foreignFile = entries.first(where: { !BackupDirectory.isSnapshotFile($0, includingTemporary: true) }) {
            throw Failure("it contains '\(foreignFile)', which is not a snapshot file")
        }
        for entry in entries.sorted(by: { ($0 == "manifest" ? 0 : 1, $0) < ($1 == "manifest" ? 0 : 1, $1) }) {
            if unlink("\(place)/\(entry)") != 0 { throw .system("can't remove '\(place)/\(entry)'") }
        }
        if rmdir(place) != 0 { throw .system("can't remove '\(place)'") }
    }

    /// Whether the name is that of a snapshot file or, with `includingTemporary`, of its temporary file.
    static func isSnapshotFile(_ name: String, includingTemporary: Bool) -> Bool {
        var words = name.split(separator: ".", omittingEmptySubsequences: false)
        if includingTemporary && words.count > 2 && words.last == "tmp" && Int(words[words.count - 2]) != nil {
            words.removeLast(2)
        }
        if words == ["manifest"] { return true }
        if words.count == 2 && words[1] == "zst" { return words[0].hasPrefix("state-") && Int(words[0].dropFirst(6)) != nil }
        return words.count == 2 && words[1] == "part" && words[0].hasPrefix("node-") && Int(words[0].dropFirst(5)) != nil
    }
}
