import ArgumentParsing
import Base
import Client
import Glibc
import Posix
import Restoring
import Storage

/// One cluster's log archive in a backup directory, opened for reading.
///
/// Its name is `.log-<cluster ID>`. The dot keeps it out of `ls` and `*`, so scripts that look for snapshots find only snapshots.
final class ArchiveDirectory {
    let path: String
    /// The backup directory.
    let backups: String
    let clusterID: ClusterID
    private let descriptor: Int32

    private static let prefix: String = ".log-"

    static func path(in backups: String, of clusterID: ClusterID) -> String { "\(backups)/\(prefix)\(clusterID)" }

    init(in backups: String, of clusterID: ClusterID) throws(Failure) {
        self.backups = backups
        self.clusterID = clusterID
        path = Self.path(in: backups, of: clusterID)
        descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw .system("can't open the log archive '\(path)'") }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    // MARK: finding archives

    /// The archives that a path stands for: itself, or those in it. Empty for any other path.
    static func all(at path: String) throws(Failure) -> [ArchiveDirectory] {
        let components: [Substring] = path.split(separator: "/")
        if let clusterID = components.last.flatMap({ clusterID(named: String($0)) }) {
            let parent: String = (path.hasPrefix("/") ? "/" : "") + components.dropLast().joined(separator: "/")
            return [try ArchiveDirectory(in: parent.isEmpty ? "." : parent, of: clusterID)]
        }
        var archives: [ArchiveDirectory] = []
        for clusterID in ((try? directoryEntries(path)) ?? []).compactMap(clusterID(named:)) {
            archives.append(try ArchiveDirectory(in: path.hasSuffix("/") ? String(path.dropLast()) : path, of: clusterID))
        }
        return archives
    }

    /// Like `all`, but of several clusters it chooses the one with the newest snapshot, and says so.
    static func chosen(at path: String) throws(Failure) -> ArchiveDirectory? {
        let archives: [ArchiveDirectory] = try all(at: path)
        if archives.count < 2 { return archives.first }
        var newest: (archive: ArchiveDirectory, id: UInt64) = (archives[0], 0)
        for archive in archives {
            if let id = try archive.snapshots().first?.id.rawValue, id > newest.id { newest = (archive, id) }
        }
        let others: [String] = archives.filter { $0 !== newest.archive }.map { shellWord($0.path) }
        Console.error(
            "using the archive of cluster \(newest.archive.clusterID), which has the newest snapshot. For another cluster, pass "
                + "its archive as the directory: \(others.joined(separator: " or "))\n")
        return newest.archive
    }

    private static func clusterID(named name: String) -> ClusterID? {
        name.hasPrefix(prefix) ? ClusterID(text: String(name.dropFirst(prefix.count))) : nil
    }

    // MARK: reading

    /// The archive's files as they are now. Keep this object alive while the result is in use.
    func log(progress: @escaping (Int, Int) -> Void = { _, _ in }) throws(Failure) -> LogArchive {
        do throws(StorageError) {
            return try LogArchive(DirectoryReader(directory: descriptor, path: path), clusterID: clusterID, progress: progress)
        } catch { throw unreadable(error) }
    }

    /// Calls `body` with the entries and gaps from an index on, or from the start of the archive if that is later.
    func read(from index: LogIndex, showsProgress: Bool, _ body: (LogArchive.Item) -> Void) throws(Failure) {
        var bar = ProgressBar("reading", isWanted: showsProgress)
        defer { bar.clear() }
        let archive: LogArchive = try log { bar.show(bytes: $0, of: $1) }
        guard let first = archive.files.first else { return }
        do throws(StorageError) {
            try archive.read(from: max(index, first)) { item in
                body(item)
                return true
            }
        } catch { throw unreadable(error) }
    }

    func unreadable(_ error: StorageError) -> Failure { Failure("can't read the log archive '\(path)': \(error)") }

    /// The cluster's snapshots in the backup directory, newest first.
    func snapshots() throws(Failure) -> [ScheduledSnapshot] { try ScheduledSnapshot.all(in: backups, of: clusterID) }

    /// Deletes the files that only lead up to the oldest of the newest `keep` snapshots.
    ///
    /// Complete and partial snapshots count together here. Otherwise the archive would grow without limit while a node is down.
    func trim(keep: Int) throws(Failure) {
        guard let index = try snapshots().prefix(keep).map(\.base.index).min() else { return }
        for name in try log().files(through: index) where unlinkat(descriptor, name.text, 0) != 0 {
            throw .system("can't remove '\(path)/\(name)'")
        }
    }
}
