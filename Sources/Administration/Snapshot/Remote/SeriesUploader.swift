import Base
import Client
import Database
import Glibc
import Restoring

/// Copies either the snapshots or the log archives to a series, and applies retention there.
///
/// A file is deleted from the remote only if it is gone locally, and retention has no use for it given what the remote holds. So
/// deleting a local file never makes the remote lose a backup early.
final class SeriesUploader {
    /// Object stores charge for listings. One is needed only to notice files that the remote has lost.
    private static let listInterval: Nanoseconds = .milliseconds(900_000)
    /// Of the log, at a time, so that new entries don't wait.
    private static let deletionsMax: Int = 200
    private static let deletionPauseMin: Nanoseconds = .milliseconds(5_000)

    let series: String
    private let remote: Remote
    /// The sizes of the remote's files, by directory and name.
    private var files: [String: [String: Int]] = [:]
    private var nextListing: Instant = monotonicNow()
    /// Set from a failed deletion until one succeeds.
    private(set) var deletionFailure: String?
    private var nextDeletion: Instant = monotonicNow()
    /// It doubles with each failure, up to `listInterval`.
    private var deletionPause: Nanoseconds = SeriesUploader.deletionPauseMin
    /// By archive: the remote has no file to delete before this entry.
    private var trimmed: [String: LogIndex] = [:]
    /// Of the local snapshots, and of those that only the remote still has.
    private var positions: [String: [ShardID: LogIndex]] = [:]

    init(_ series: String, on remote: Remote) {
        self.series = series
        self.remote = remote.appending(series)
    }

    private func listIfDue(_ pattern: String, _ plan: UploadPlan) throws(Failure) {
        if monotonicNow() < nextListing { return }
        files = try remote.files(in: pattern)
        nextListing = monotonicNow() + Self.listInterval
        // Some remotes keep an interrupted upload. A shorter local file is damaged, and must not replace its copy.
        for (directory, sizes) in files { files[directory] = sizes.filter { $1 >= size(of: "\(directory)/\($0)", plan) ?? 0 } }
    }

    private func size(of path: String, _ plan: UploadPlan) -> Int? {
        var status: stat = stat()
        return stat("\(plan.backups)/\(path)", &status) == 0 ? Int(status.st_size) : nil
    }

    private func upload(_ list: [(directory: String, name: String)], _ plan: UploadPlan) throws(Failure) {
        try remote.upload(list.map { "\($0)/\($1)" }, from: plan.backups)
        for (directory, name) in list {
            guard let size = size(of: "\(directory)/\(name)", plan) else {
                throw Failure("'\(directory)/\(name)' was deleted before it was copied")
            }
            files[directory, default: [:]][name] = size
        }
    }

    private func delete(_ names: [String], in directory: String) throws(Failure) {
        try remote.delete(names.map { "\(directory)/\($0)" })
        for name in names { files[directory]?[name] = nil }
    }

    /// A remote may forbid deletions, and still has a current copy.
    private func trim(_ body: () throws(Failure) -> Void) {
        if monotonicNow() < nextDeletion { return }
        do throws(Failure) {
            try body()
            deletionFailure = nil
            deletionPause = Self.deletionPauseMin
        } catch {
            if exchange(&deletionFailure, with: error.message) == nil {
                SnapshotSchedule.warn("can't delete old backups from the remote, trying again later: \(error.message)")
            }
            nextDeletion = monotonicNow() + deletionPause
            deletionPause = min(Nanoseconds(2 * deletionPause.rawValue), Self.listInterval)
        }
    }

    // MARK: snapshots

    /// Those that are whole on the remote, oldest first.
    var snapshots: [BackupName] { Self.snapshots(in: files) }

    static func snapshots(in files: [String: [String: Int]]) -> [BackupName] {
        files.filter { $1["manifest"] != nil }.keys.compactMap { BackupName($0) }.filter(\.isStored).sorted()
    }

    /// Copies the newest snapshot that the remote lacks, and returns its name.
    func copySnapshot(_ plan: UploadPlan, willCopy: (BackupName) -> Void) throws(Failure) -> BackupName? {
        try listIfDue("*Z-*", plan)
        for snapshot in plan.snapshots.reversed() {
            let directory: String = snapshot.name.text
            let missing: [String] = snapshot.files.filter { files[directory]?[$0] == nil }
            guard !missing.isEmpty, missing.allSatisfy({ plan.has("\(directory)/\($0)") }) else { continue }
            willCopy(snapshot.name)
            // The manifest marks a snapshot as whole.
            try upload(missing.filter { $0 != "manifest" }.map { (directory, $0) }, plan)
            try upload(missing.filter { $0 == "manifest" }.map { (directory, $0) }, plan)
            return snapshot.name
        }
        return nil
    }

    func trimSnapshots(_ plan: UploadPlan) { trim { () throws(Failure) in try removeSurplusSnapshots(plan) } }

    private func removeSurplusSnapshots(_ plan: UploadPlan) throws(Failure) {
        let whole: [BackupName] = snapshots
        guard let newest = whole.last else { return }
        let interrupted: [BackupName] = files.filter { $1["manifest"] == nil }.keys.compactMap { BackupName($0) }
        for name in BackupName.surplus(whole, plan.retention, newest: newest) + interrupted where !plan.has(name.text) {
            let names: [String] = files[name.text, default: [:]].keys.filter {
                BackupDirectory.isSnapshotFile($0, includingTemporary: false) || $0.hasSuffix(".partial")
            }
            try delete(names.filter { $0 == "manifest" }, in: name.text)
            try delete(names.filter { $0 != "manifest" }, in: name.text)
            remote.appending(name.text).removeIfEmpty()
            files[name.text] = nil
        }
    }

    // MARK: the log

    func copyLog(_ plan: UploadPlan) throws(Failure) {
        if plan.archives.isEmpty { return }
        try listIfDue("*log-*", plan)
        var missing: [(directory: String, name: String)] = []
        for directory in plan.archives.keys where plan.has(directory) {
            let copied: [String: Int] = files[directory] ?? [:]
            for name in try directoryEntries("\(plan.backups)/\(directory)") where copied[name] == nil {
                if !name.hasSuffix(ArchiveFile.Kind.tail.rawValue) && ArchiveFile(name: name) != nil {
                    missing.append((directory, name))
                }
            }
        }
        // Another history's archive may have taken this one's name while the remote was listed. The series ends before that.
        guard try plan.isCurrent() else { throw Failure("the backups were moved or deleted before they were copied") }
        try upload(missing, plan)
    }

    /// Only local snapshots tell where in the log they are. The log stays while the remote keeps one that was never seen here.
    ///
    /// - Parameter copied: the snapshots on the remote, oldest first.
    func trimLog(_ plan: UploadPlan, copied: [BackupName]) { trim { () throws(Failure) in try removeSurplusLog(plan, copied) } }

    private func removeSurplusLog(_ plan: UploadPlan, _ copied: [BackupName]) throws(Failure) {
        let names: Set<String> = Set(copied.suffix(plan.retention.last).map(\.text))
        positions = positions.filter { names.contains($0.key) }
        for snapshot in plan.snapshots { positions[snapshot.name.text] = snapshot.indexes }
        let kept: [[ShardID: LogIndex]] = names.compactMap { positions[$0] }
        if kept.count < plan.retention.last { return }
        // The indexes of a replaced shard say nothing about its earlier archive.
        for (directory, shard) in plan.archives where plan.archives.values.count(where: { $0 == shard }) == 1 {
            guard let index = kept.map({ $0[shard] ?? .zero }).min(), trimmed[directory] != index else {
                continue
            }
            let all: [String] = files[directory, default: [:]].keys.sorted()
            let first: LogIndex = ArchiveFile.firstKept(of: ArchiveFile.needed(among: all), after: index)
            let surplus: [String] = all.filter {
                ArchiveFile(name: $0)?.first ?? first < first && !plan.has("\(directory)/\($0)")
            }
            try delete(Array(surplus.prefix(Self.deletionsMax)), in: directory)
            if surplus.count <= Self.deletionsMax { trimmed[directory] = index }
            if !surplus.isEmpty { return }
        }
    }
}
