import Base
import Client
import Commands
import Compression
import Database
import Glibc
import Posix
import Restoring
import Storage

/// The log archive of one shard, or of an unsharded cluster, opened for reading.
///
/// Its name is `0-log-<cluster ID>`, and for a shard `0-log-<cluster ID>-<shard>-<identity>`. So `*` matches it, and the newest snapshot
/// is still the last name. Release 0.5.0 wrote `.log-` in place of `0-log-`, and its backup directories keep that, because
/// scripts depend on it.
final class ArchiveDirectory {
    struct Name: Equatable {
        let clusterID: ClusterID
        var shard: ShardID = .first
        /// `ShardRecord.identity`; 0 in an unsharded cluster.
        var identity: UInt64 = 0

        var text: String { "0-" + stem }
        var hiddenText: String { "." + stem }
        private var stem: String { "log-\(clusterID)" + (identity == 0 ? "" : "-\(shard)-\(String(identity, radix: 16))") }

        /// Nil for a text that is neither `text` nor `hiddenText`.
        static func parsed(_ text: String) -> Name? {
            let words: [Substring] = text.dropFirst(2).split(separator: "-")
            guard words.count >= 2, let clusterID = ClusterID(text: String(words[1])) else { return nil }
            var name: Name = Name(clusterID: clusterID)
            if words.count == 4, let shard = UInt8(words[2]), let identity = UInt64(words[3], radix: 16) {
                (name.shard, name.identity) = (ShardID(Int(shard)), identity)
            }
            return name.text == text || name.hiddenText == text ? name : nil
        }
    }

    let path: String
    /// The backup directory.
    let backups: String
    let name: Name
    /// `name.text` or `name.hiddenText`.
    let folder: String
    private let descriptor: Int32

    var clusterID: ClusterID { name.clusterID }
    var shard: ShardID { name.shard }
    var identity: UInt64 { name.identity }

    init(_ name: Name, in backups: String) throws(Failure) {
        self.backups = backups
        self.name = name
        folder = Self.folder(of: name, in: backups)
        path = "\(backups)/\(folder)"
        descriptor = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        if descriptor < 0 { throw .system("can't open the log archive '\(path)'") }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    // MARK: finding archives

    /// The name under which an archive exists, or is to be created.
    static func folder(of name: Name, in backups: String) -> String {
        if let existing = [name.text, name.hiddenText].first(where: { !isAbsent("\(backups)/\($0)") }) { return existing }
        let names: [String] = (try? directoryEntries(backups)) ?? []
        let setAside: [String] =
            names.last { $0.hasPrefix(".replaced-") }.flatMap { try? directoryEntries("\(backups)/\($0)") } ?? []
        return (setAside + names).last { Name.parsed($0) != nil }?.hasPrefix(".") == true ? name.hiddenText : name.text
    }

    /// The archives that a path stands for: itself, or those in it. Empty for any other path.
    static func all(at path: String) throws(Failure) -> [ArchiveDirectory] {
        let components: [Substring] = path.split(separator: "/")
        if let name = components.last.flatMap({ Name.parsed(String($0)) }) {
            let parent: String = (path.hasPrefix("/") ? "/" : "") + components.dropLast().joined(separator: "/")
            return [try ArchiveDirectory(name, in: parent.isEmpty ? "." : parent)]
        }
        return try all(in: path.hasSuffix("/") ? String(path.dropLast()) : path, of: nil)
    }

    /// Ordered by shard.
    static func all(in backups: String, of clusterID: ClusterID?) throws(Failure) -> [ArchiveDirectory] {
        let names: [Name] = ((try? directoryEntries(backups)) ?? []).compactMap(Name.parsed)
        var archives: [ArchiveDirectory] = []
        for name in names.sorted(by: { $0.shard < $1.shard }) where name.clusterID == clusterID ?? name.clusterID {
            // A copy may have an archive under both names.
            if !archives.contains(where: { $0.name == name }) { archives.append(try ArchiveDirectory(name, in: backups)) }
        }
        return archives
    }

    // MARK: reading

    /// The archive's files as they are now. Keep this object alive while the result is in use.
    func log(progress: @escaping (Int, Int) -> Void = { _, _ in }) throws(Failure) -> LogArchive {
        do throws(StorageError) {
            return try LogArchive(
                DecompressingSource(DirectoryReader(directory: descriptor, path: path)), clusterID: clusterID, progress: progress)
        } catch { throw unreadable(error) }
    }

    /// Calls `body` with the entries and gaps from an index on, or from the start of the archive if that is later.
    func read(from index: LogIndex, showsProgress: Bool, _ body: (LogArchive.Item) -> Void) throws(Failure) {
        var bar = ProgressBar("reading", isWanted: showsProgress)
        defer { bar.clear() }
        let archive: LogArchive = try log { bar.show(bytes: $0, of: $1) }
        guard let first = archive.files.first?.first else { return }
        do throws(StorageError) {
            try archive.read(from: max(index, first)) { item in
                body(item)
                return true
            }
        } catch { throw unreadable(error) }
    }

    /// Where to start reading for an entry whose meaning depends on those shortly before it.
    static func contextStart(for index: LogIndex) -> LogIndex { LogIndex(index.rawValue - min(index.rawValue, 20_000)) }

    func unreadable(_ error: StorageError) -> Failure { Failure("can't read the log archive '\(path)': \(error)") }

    /// The causal time of the last entry that has one; nil if there is none.
    func endTime() throws(Failure) -> WallTime? {
        var end: WallTime?
        for file in try log().files.reversed() where end == nil {
            try read(from: file.first, showsProgress: false) { item in
                if case .entry(let entry) = item, let time = entry.causalTime { end = max(time, end ?? time) }
            }
        }
        return end
    }

    /// The causal time of the first entry after `index` that has one; nil if the archive lacks that entry or one in between.
    func causalTime(after index: LogIndex) throws(Failure) -> WallTime? {
        let archive: LogArchive = try log()
        guard index.rawValue < .max, let first = archive.files.first?.first, first <= index.next else { return nil }
        var (latest, found): (WallTime, WallTime?) = (WallTime(microseconds: 0), nil)
        do throws(StorageError) {
            try archive.read(from: max(first, Self.contextStart(for: index))) { item in
                switch item {
                case .gap(let gap): return gap.last ?? index.next <= index
                case .entry(let entry):
                    guard let time = entry.causalTime else { return true }
                    latest = max(latest, time)
                    if entry.index > index { found = latest }
                    return found == nil
                }
            }
        } catch { throw unreadable(error) }
        return found
    }

    /// The last entry up to `index` in which a client sent one of these commands.
    func lastEntry(with names: [String], through index: LogIndex) throws(Failure) -> LogIndex? {
        let archive: LogArchive = try log()
        var found: LogIndex?
        var end: LogIndex = index
        for file in archive.files.reversed() where file.first <= end && found == nil {
            var listers: [CommandLister] = CommandTable.standard.indexed.filter { names.contains($0.fullName) }.map {
                CommandLister(shortens: true, search: CommandSearch(command: $0, key: nil, table: .standard))
            }
            do throws(StorageError) {
                try archive.read(from: file.first) { item in
                    guard case .entry(let entry) = item, entry.index <= end else { return false }
                    for number in listers.indices where entry.kind == .command {
                        if entry.payload.withView({ listers[number].list($0) })?.commands.isEmpty == false { found = entry.index }
                    }
                    return true
                }
            } catch { throw unreadable(error) }
            end = file.first.previous
        }
        return found
    }

    // MARK: retention

    /// Deletes the files that have no entry after `index`.
    func removeFiles(through index: LogIndex) throws(Failure) {
        let kept: LogIndex = ArchiveFile.firstKept(of: try log().files, after: index)
        try removeFiles { $0.first < kept }
    }

    func remove() throws(Failure) {
        try removeFiles { _ in true }
        if rmdir(path) != 0 { throw .system("can't remove '\(path)'") }
    }

    func removeFiles(where isSurplus: (ArchiveFile) -> Bool) throws(Failure) {
        for name in try directoryEntries(path) where ArchiveFile(name: name).map(isSurplus) == true {
            // Both the archiver and retention delete tail files.
            if unlinkat(descriptor, name, 0) != 0 && errno != ENOENT { throw .system("can't remove '\(path)/\(name)'") }
        }
    }
}
