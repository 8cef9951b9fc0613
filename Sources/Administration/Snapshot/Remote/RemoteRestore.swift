import ArgumentParsing
import Base
import Client
import Database
import Restoring

/// `kvctl snapshot restore --from-remote`: downloads what the point needs into a backup directory beside `--data`, and restores that.
struct RemoteRestore {
    static let flag: Flag = Flag("from-remote", help: "The directory is on an rclone remote, as in 'snapshot schedule --remote'.")

    private let series: RemoteSeries

    private var path: String { series.path }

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
            let path: String = RemoteSeries.downloadPath(for: remote, data: values[Tool.data])
            try RemoteSeries.beginDownload(from: remote, to: path)
            try remote.download(names.filter { BackupDirectory.isSnapshotFile($0, includingTemporary: false) }, to: path)
            return try SnapshotRestore.restore(path, values)
        }
        let all: [RemoteSeries] = try series(named: names.filter(BackupSeries.isName), on: remote, data: values[Tool.data])
        // The state of an idle cluster is older than its snapshot. Otherwise the restore names the earliest point.
        let begun: [RemoteSeries] = all.filter { mayPrecede($0.snapshots[0], point) }
        let chosen: [RemoteSeries] = try SeriesChoice.series(
            among: begun.isEmpty ? all.min { $0.begin < $1.begin }.map { [$0] } ?? [] : begun, for: point,
            isJSON: values[Tool.json])
        for series in chosen.dropLast() {
            do throws(Failure) { return try RemoteRestore(series: series).run(values, to: point) } catch {
                if error.exitCode != 1 { throw error }
                Console.error("\(error.message)\ntrying the next series\n")
            }
        }
        return try RemoteRestore(series: chosen[chosen.count - 1]).run(values, to: point)
    }

    /// Those that have a snapshot; at least one. Without names, the remote itself is the series.
    private static func series(named names: [String], on remote: Remote, data: String) throws(Failure) -> [RemoteSeries] {
        var all: [RemoteSeries] = []
        for place in names.isEmpty ? [remote] : names.map(remote.appending) {
            if let series = try RemoteSeries(place, data: data) {
                all.append(series)
            } else if !names.isEmpty {
                Console.error("warning: '\(place.path)' has no whole snapshot, so its writes can't be restored\n")
            }
        }
        if all.isEmpty {
            throw Failure("'\(remote.path)' has no scheduled snapshot. Use the path that the schedule had in --remote")
        }
        return all
    }

    private static func mayPrecede(_ name: BackupName, _ point: PointInTimeRecovery.Target) -> Bool {
        guard case .time(let time) = point else { return true }
        return RemoteSeries.time(of: name) <= time
    }

    private func run(_ values: Values, to point: PointInTimeRecovery.Target) throws(Failure) -> Int32 {
        // The snapshots that were not tried yet, oldest first.
        var remaining: [BackupName] = series.snapshots.filter { $0 == series.snapshots[0] || Self.mayPrecede($0, point) }
        let start: PointInTimeRecovery.Target = try SkippedEntries.given(values)?.start ?? point
        // Only the log tells which snapshots precede an entry.
        if case .index(let index) = start {
            try series.downloadLog { _ in .zero }
            if let time = try? ClusterBackup.all(at: path).first?.time(
                through: index, of: ShardID(values[ifGiven: Tool.shard] ?? 0))
            {
                remaining = remaining.filter { $0 == remaining.first || Self.mayPrecede($0, .time(time)) }
            }
        }
        var failures: Int = 0
        while let name = remaining.popLast() {
            let snapshot: ScheduledSnapshot? = try series.download(name, stopsAtGap: start == .endOfLog)
            // A shard may have been down for many snapshots.
            if let snapshot, snapshot.shards.count < snapshot.shardCount, !remaining.isEmpty { continue }
            do throws(Failure) {
                guard start == .endOfLog, !name.isPartial, let snapshot, try ClusterBackup.all(at: path).isEmpty else {
                    return try ArchiveRestore.run(path, values, to: point)
                }
                Console.error("the remote has no log after '\(name.text)', so that snapshot is the latest point\n")
                return try SnapshotRestore.restore(snapshot.path, values)
            } catch {
                failures += 1
                // The snapshot may be damaged, or have recorded its states just after the point.
                if failures == RemoteSeries.attemptsMax || error.exitCode != 1 || remaining.isEmpty || isAfterLog(point) {
                    throw error
                }
                Console.error("can't start from '\(name.text)'; trying an earlier snapshot\n")
            }
        }
        unreachable("the last snapshot returns or throws")
    }

    private func isAfterLog(_ point: PointInTimeRecovery.Target) -> Bool {
        guard case .time(let time) = point, let ends = try? ClusterBackup.all(at: path).first?.ends() else { return false }
        return ends.contains { $0.time <= time }
    }
}
