import Base
import Client
import Restoring

/// Notices that another program has deleted files from a backup directory.
struct BackupInventory {
    private static let interval: Nanoseconds = .milliseconds(5_000)

    private let path: String
    private let clusterID: ClusterID
    /// The names in each of the cluster's snapshots and archives.
    private var known: [String: Set<String>] = [:]
    private var nextCheck: Instant = monotonicNow()

    init(_ backups: BackupDirectory) {
        path = backups.path
        clusterID = backups.clusterID
    }

    var isDue: Bool { monotonicNow() >= nextCheck }

    /// Describes the files that have disappeared since the last call; nil if none has.
    mutating func takeLoss() -> String? {
        let began: Instant = monotonicNow()
        var current: [String: Set<String>] = [:]
        for name in entries(of: path) where known[name] != nil || isOwn(name) {
            current[name] = Set(entries(of: "\(path)/\(name)").filter(Self.isPermanent))
        }
        let earlier: [String: Set<String>] = exchange(&known, with: current)
        // A large directory is listed less often.
        nextCheck = began + max(Self.interval, Nanoseconds(50 * (monotonicNow() - began).rawValue))
        // The archiver renames its archive when the cluster becomes sharded.
        let isSharded: Bool = entries(of: path).compactMap(ArchiveDirectory.Name.parsed).contains {
            $0.clusterID == clusterID && $0.identity != 0
        }
        let lost: [String] = earlier.filter { !isSharded || ArchiveDirectory.Name.parsed($0.key)?.identity != 0 }.flatMap {
            name, files in
            files.subtracting(current[name] ?? []).map { "\(name)/\($0)" }
        }
        return lost.min().map { "another program deleted \(counted(lost.count, "file")) from '\(path)', such as '\($0)'" }
    }

    private func entries(of directory: String) -> [String] { (try? directoryEntries(directory)) ?? [] }

    private func isOwn(_ name: String) -> Bool {
        ArchiveDirectory.Name.parsed(name)?.clusterID == clusterID
            || ScheduledSnapshot(named: name, in: path, of: clusterID) != nil
    }

    private static func isPermanent(_ name: String) -> Bool {
        if name.hasSuffix(ArchiveFile.Kind.tail.rawValue) { return false }
        return ArchiveFile(name: name) != nil || BackupDirectory.isSnapshotFile(name, includingTemporary: false)
    }
}
