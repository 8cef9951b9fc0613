import Base
import Client
import Database
import Glibc
import Restoring

/// Where a series on the remote begins and ends. Finding that out downloads a few parts and log files, but no state file.
struct SeriesSurvey {
    let clusterID: ClusterID
    /// Of its newest snapshot.
    let history: HistoryID
    /// When its oldest snapshot was taken.
    let begin: WallTime
    /// The latest time that all its shards reach.
    let end: WallTime
    /// Positions in the log of shard 0, in order. The last one is that log's end.
    let positions: [ArchiveRecovery.Base]

    init(_ series: RemoteSeries) throws(Failure) {
        let path: String = series.path + ".survey"
        try makeDirectory(path)
        defer { Self.remove(path) }
        var found: ScheduledSnapshot?
        for name in series.snapshots.reversed().prefix(RemoteSeries.attemptsMax) where found == nil {
            found = try series.downloadSnapshot(name, to: path, withStates: false)
        }
        guard let newest = found, let clusterID = newest.parts.first?.header.clusterID else {
            throw Failure("its newest snapshots are damaged")
        }
        let oldest: ScheduledSnapshot? = try series.downloadSnapshot(series.snapshots[0], to: path, withStates: false)
        let logs: [RemoteSeries.Log] = series.logs(contiguousWith: newest).filter { $0.name.clusterID == clusterID }
        try series.remote.download(logs.compactMap { log in log.files.last.map(log.path) }, to: path)
        var ends: [ArchiveRecovery.Base?] = (0..<newest.shardCount).map { newest.base(of: ShardID($0)) }
        for log in logs where log.name.shard.rawValue < ends.count {
            guard let end = try Self.end(of: log, in: series, path) else { continue }
            let shard: Int = log.name.shard.rawValue
            if ends[shard].map({ ($0.time, $0.index) < (end.time, end.index) }) ?? true { ends[shard] = end }
        }
        self.clusterID = clusterID
        history = newest.history ?? .unnamed
        begin = series.begin
        end = ends.map { $0?.time ?? WallTime(microseconds: 0) }.min() ?? begin
        positions = [oldest?.base(of: .first), newest.base(of: .first), ends[0]].compactMap { $0 }
    }

    /// Whether the two can't have come from one log.
    func contradicts(_ other: SeriesSurvey) -> Bool { positions.contains { other.positions.contains(where: $0.contradicts) } }

    /// The last entry that has a time. The log's last file is already downloaded.
    private static func end(of log: RemoteSeries.Log, in series: RemoteSeries, _ path: String) throws(Failure)
        -> ArchiveRecovery.Base?
    {
        var end: ArchiveRecovery.Base?
        for file in log.files.reversed() where end == nil {
            if file != log.files.last { try series.remote.download([log.path(of: file)], to: path) }
            try ArchiveDirectory(log.name, in: path).read(from: file.first, showsProgress: false) { item in
                guard case .entry(let entry) = item, let time = entry.time else { return }
                end = ArchiveRecovery.Base(index: entry.index, term: entry.term, time: max(time, end?.time ?? time))
            }
        }
        return end
    }

    private static func remove(_ path: String) {
        for directory in (try? directoryEntries(path)) ?? [] {
            for name in (try? directoryEntries("\(path)/\(directory)")) ?? [] { unlink("\(path)/\(directory)/\(name)") }
            rmdir("\(path)/\(directory)")
        }
        rmdir(path)
    }
}
