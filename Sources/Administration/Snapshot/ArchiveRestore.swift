import ArgumentParsing
import Base
import Client
import Database
import Restoring
import Storage

/// `kvctl snapshot restore --until TIME DIR`: builds a new cluster from a scheduled snapshot and the log archive after it.
///
/// Several shards are restored to one causal time, and must fit together. An unsharded archive is one shard, which can stop at any entry.
struct ArchiveRestore {
    /// The value of `--until`.
    enum Time: ArgumentValue {
        case at(Timestamp)
        case latest

        init?(argument: String) {
            guard let time = argument == "latest" ? .latest : Timestamp(argument: argument).map(Time.at) else { return nil }
            self = time
        }

        static var expectation: String { Timestamp.expectation + ", or 'latest'" }
        var argumentText: String { if case .at(let time) = self { time.argumentText } else { "latest" } }
    }

    static let until: Option<Time> = Option(
        "until", placeholder: "time",
        help: "Replay the log archive up to this time, in UTC: 2026-11-21T15:04:05.678Z. 'latest' replays as far as all "
            + "shards are archived.")
    static let untilIndex: Option<UInt64> = Option(
        "until-index", placeholder: "index", help: "Replay the log archive up to and including this entry.")

    /// The point that the options name; nil if they name none.
    static func point(_ values: Values) throws(Failure) -> PointInTimeRecovery.Target? {
        switch (values[ifGiven: untilIndex], values[ifGiven: until]) {
        case (nil, nil): return try SkippedEntries.given(values) == nil ? nil : .endOfLog
        case (let index?, nil): return .index(LogIndex(index))
        case (nil, .at(let time)?): return .time(time.endOfMillisecond)
        case (nil, .latest?): return .endOfLog
        case (_?, _?): throw .usage("give either --until or --until-index, not both")
        }
    }

    /// What was restored for one shard. It does not keep the state.
    private struct Shard {
        let snapshot: ScheduledSnapshot
        let header: StateFileHeader
        let end: ArchiveRecovery.Base
        let leftOut: [ArchiveRecovery.ListedCommand]
    }

    private static let leftOutMax: Int = 10
    /// `--until latest` warns if the archives end further apart.
    private static let spreadMax: Int64 = 5_000_000

    private let backup: ClusterBackup
    /// The causal time at which all shards stop; nil if only the log of shard 0 is replayed.
    private let cut: WallTime?
    private var cluster: RestoredCluster
    private var shards: [Shard] = []
    private var fork: ForkedHistory?

    static func run(_ path: String, _ values: Values, to point: PointInTimeRecovery.Target) throws(Failure) -> Int32 {
        guard let backup = try ClusterBackup.chosen(at: path, isForLatest: values[ifGiven: until] != nil && point == .endOfLog)
        else {
            _ = try directoryEntries(path)
            throw Failure(
                "'\(path)' has no log archive. With --until, --until-index or --skip-index, pass the directory that was given to 'kvctl snapshot "
                    + "schedule', not one snapshot in it. A copy must include the directories 0-log-* or .log-*")
        }
        let skipping: SkippedEntries? = try SkippedEntries.given(values)
        if skipping != nil && backup.isSharded { throw SkippedEntries.refusalOfShards(in: path) }
        if point == .endOfLog, let snapshot = try backup.snapshotAheadOfLogs() {
            Console.error("the log archive ends before '\(snapshot.path)', so that snapshot is the latest point\n")
            return try SnapshotRestore.restore(snapshot.path, values)
        }
        // An older release ended the archive when the cluster became sharded, and left only the one log. And after the last shard
        // was removed, the latest state is simply the end of shard 0's log.
        let needsCut: Bool = backup.archives.contains { $0.shard != .first } && (point != .endOfLog || backup.shards.count > 1)
        let shard: Int? = values[ifGiven: Tool.shard]
        if !needsCut && shard ?? 0 != 0 { throw .usage("the cluster is not sharded; omit --shard") }
        var cut: WallTime? = needsCut ? try time(of: point, shard: shard, in: backup) : nil
        while true {
            var restore: ArchiveRestore = ArchiveRestore(backup: backup, cut: cut, cluster: try RestoredCluster(values))
            if let earlier = try restore.write(to: point, skipping: skipping, isQuiet: values[Tool.json]) {
                cut = earlier
                continue
            }
            try restore.cluster.finish()
            restore.report.print(values)
            return 0
        }
    }

    private static func time(of point: PointInTimeRecovery.Target, shard: Int?, in backup: ClusterBackup) throws(Failure)
        -> WallTime
    {
        if case .index(let index) = point {
            guard let shard else { throw .usage("each shard has its own log; name the shard of --until-index with --shard") }
            return try backup.time(through: index, of: ShardID(shard))
        }
        if shard != nil { throw .usage("all shards are restored together; use --shard only with --until-index") }
        if case .time(let time) = point { return time }
        for shard in backup.shards {
            guard let last = try backup.archives(of: shard).last, try backup.newestRestorableArchive(of: shard) !== last else {
                continue
            }
            Console.error(
                "leaving out '\(last.path)': shard \(shard) began a new log there, which has no snapshot in this directory\n")
        }
        let ends: [(shard: ShardID, time: WallTime)] = try backup.ends().sorted { $0.time < $1.time }
        let (first, last): (WallTime, WallTime) = (ends[0].time, ends[ends.count - 1].time)
        if last.microseconds - first.microseconds > spreadMax {
            Console.error(
                "the archive of shard \(ends[0].shard) ends at \(CommandText.text(first)), so the other shards' writes up to "
                    + "\(CommandText.text(last)) are left out. To keep them, use 'kvctl shard replace \(ends[0].shard)' instead\n"
            )
        }
        // Only a later entry proves that an archive is complete.
        return WallTime(microseconds: first.microseconds - 1)
    }

    /// Returns an earlier cut if the new cluster would complete a flush that has begun by this one.
    private mutating func write(to point: PointInTimeRecovery.Target, skipping: SkippedEntries?, isQuiet: Bool) throws(Failure)
        -> WallTime?
    {
        // Shard 0 says which shards the cluster had at that time.
        var identities: [UInt64?] = [nil]
        while shards.count < identities.count {
            let shard: ShardID = ShardID(shards.count)
            let state: ClusterBackup.State = try backup.state(
                of: shard, identity: identities[shards.count], at: cut.map { .time($0) } ?? point, skipping: skipping,
                isQuiet: isQuiet)
            let machine: StateMachine = state.machine
            fork = state.fork
            if let fork { try skipping?.requireEffect(fork, in: backup.path) }
            if let cut, point != .endOfLog, TransactionSummary(machine)?.hasOpenFlush == true {
                return try timeBeforeFlush(in: shard, through: machine.appliedIndex, at: cut)
            }
            if shards.isEmpty, cut != nil, let first = machine.shard {
                identities = first.record.slots.shards.map { first.members(of: $0)?.identity }
            }
            if machine.shard?.record.slots.shardCount ?? 1 != identities.count {
                throw failure(
                    cut == nil
                        ? "it lacks a snapshot or the log archive of shard 1; choose a point before that shard was added"
                        : "a shard was being added or removed. Choose a time that is a second earlier or later")
            }
            try cluster.add(
                machine, voters: state.header.configuration.voters.count, shardCount: identities.count,
                stateBytes: machine.usedMemory)
            let end: ArchiveRecovery.Base = .init(index: machine.appliedIndex, term: machine.appliedTerm, time: machine.time)
            shards.append(Shard(snapshot: state.snapshot, header: state.header, end: end, leftOut: state.leftOut))
        }
        guard let problem = cluster.verification.checks.flatMap(\.problems).first else { return nil }
        throw failure(
            "the shards don't fit together: \(problem). That happens while a shard is being replaced, or has a cluster "
                + "version below 6. Choose another time, or restore a snapshot without --until")
    }

    /// A shard executes a flush, and writes its audit line, some entries after the client's request has reached the home shard.
    private func timeBeforeFlush(in home: ShardID, through index: LogIndex, at time: WallTime) throws(Failure) -> WallTime {
        let problem: String = "a FLUSHALL, FLUSHDB or SWAPDB was under way, and the new cluster would complete it"
        for archive in try backup.archives(of: home).reversed() {
            guard let request = try archive.lastEntry(with: TransactionSummary.flushCommands, through: index),
                let requested = try archive.causalTime(after: request.previous), requested <= time
            else { continue }
            Console.error(
                "at \(CommandText.text(time)) \(problem). Restoring to the moment before it was sent instead: "
                    + "--shard \(home) --until-index \(request.previous)\n")
            return WallTime(microseconds: requested.microseconds - 1)
        }
        throw failure(problem + ". Choose an earlier point")
    }

    // MARK: output

    private func failure(_ reason: String) -> Failure {
        Failure(
            "can't restore \(cut.map { "'\(backup.path)' to \(CommandText.text($0))" } ?? "from '\(backup.path)'"): \(reason)")
    }

    /// The first commands of all shards, in causal order.
    private var leftOut: [(shard: ShardID?, listed: ArchiveRecovery.ListedCommand)] {
        if cut == nil { return shards[0].leftOut.map { (nil, $0) } }
        let all: [(shard: ShardID?, listed: ArchiveRecovery.ListedCommand)] = shards.indices.flatMap { number in
            shards[number].leftOut.map { (ShardID(number), $0) }
        }
        return Array(all.sorted { $0.listed.time < $1.listed.time }.prefix(Self.leftOutMax))
    }

    private var report: Report {
        var fields: Fields = cluster.fields(replacing: backup.clusterID)
        var text: String = "restored cluster \(backup.clusterID) "
        var listing: String = ""
        if let cut {
            var list: [Fields] = []
            text += "to \(CommandText.text(cut)): \(counted(shards.count, "shard")), \(counted(cluster.keys, "key"))\n"
            for (number, shard) in shards.enumerated() {
                let keys: Int = cluster.keyCounts[number]
                list.append(["shard": number, "snapshot": shard.snapshot.id, "index": shard.end.index, "keys": keys])
                text +=
                    "shard \(number): through entry \(shard.end.index), \(counted(keys, "key")), from '\(shard.snapshot.path)'\n"
                if shard.leftOut.isEmpty { continue }
                listing += "\n  kvctl log inspect --full --shard \(number) --from-index \(shard.end.index.next) "
                listing += shellWord(backup.path)
            }
            fields += ["time": cut, "shards": list, "keys": cluster.keys]
        } else {
            let (shard, end): (Shard, ArchiveRecovery.Base) = (shards[0], shards[0].end)
            let applied: Int = Int(end.index.rawValue - shard.header.index.rawValue)
            fields = ["snapshot": shard.snapshot.id] + fields + ["source": shard.header.nodeID, "index": end.index]
            fields += ["term": end.term, "time": end.time, "keys": cluster.keys, "entriesApplied": applied]
            text += "through entry \(end.index) (\(CommandText.text(end.time))): \(counted(cluster.keys, "key"))\n"
            text += "from '\(shard.snapshot.path)' and \(counted(applied, "archived entry", "archived entries"))\n"
            text += fork.map(SkippedEntries.text) ?? ""
            listing = "  kvctl log inspect --full --from-index \(end.index.next) "
            listing += shellWord(backup.archives.first?.path ?? backup.path)
        }
        let first: [Fields] = leftOut.map { CommandText.fields($1.command, index: $1.index, time: $1.time, shard: $0) }
        let lines: [String] = leftOut.map { "  " + CommandText.line($1.command, index: $1.index, time: $1.time, shard: $0) }
        if !lines.isEmpty { text += "the first commands that were left out:\n\(lines.joined())list them all:\(listing)\n" }
        fields += ["bytes": cluster.bytes, "leftOut": ["first": first] as Fields]
        if cut == nil { fields += ["skipped": fork.map(SkippedEntries.fields)] }
        return Report(fields + cluster.account.fields, text: text + cluster.text)
    }
}
