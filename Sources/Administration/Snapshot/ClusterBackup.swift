import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Node
import Restoring
import Storage

/// One cluster's snapshots and log archives in a backup directory. It rebuilds the state of one shard at a time.
struct ClusterBackup {
    /// A shard's state at some point, and where it came from.
    struct State {
        let snapshot: ScheduledSnapshot
        let header: StateFileHeader
        /// Without the old cluster's clients.
        let machine: StateMachine
        let leftOut: [ArchiveRecovery.ListedCommand]
        /// Set if entries were to be skipped.
        var fork: ForkedHistory?
    }

    let path: String
    let clusterID: ClusterID
    /// Ordered by shard. A shard has one for each identity.
    let archives: [ArchiveDirectory]
    /// Newest first.
    let snapshots: [ScheduledSnapshot]

    init(_ path: String, of clusterID: ClusterID) throws(Failure) {
        self.path = path
        self.clusterID = clusterID
        archives = try ArchiveDirectory.all(in: path, of: clusterID)
        snapshots = try ScheduledSnapshot.all(in: path, of: clusterID)
    }

    /// The clusters that have an archive in a backup directory, or the cluster whose archive the path is.
    static func all(at path: String) throws(Failure) -> [ClusterBackup] {
        var backups: [ClusterBackup] = []
        for archive in try ArchiveDirectory.all(at: path) where !backups.contains(where: { $0.clusterID == archive.clusterID }) {
            backups.append(try ClusterBackup(archive.backups, of: archive.clusterID))
        }
        if backups.isEmpty, let series = (try? directoryEntries(path))?.last(where: BackupSeries.isName) {
            throw Failure("'\(path)' is a copy of a remote; name a series in it, such as '\(path)/\(series)'")
        }
        return backups
    }

    /// Like `all`, but of several clusters it chooses the one with the newest snapshot, and says so.
    ///
    /// - Parameter isForLatest: the caller wants the latest data. The newest history may be that of a cluster which has lost them, so
    ///   this fails if there are others than those that it was restored from.
    static func chosen(at path: String, isForLatest: Bool = false) throws(Failure) -> ClusterBackup? {
        let backups: [ClusterBackup] = try all(at: path)
        guard let newest = backups.max(by: { $0.snapshots.first?.id.rawValue ?? 0 < $1.snapshots.first?.id.rawValue ?? 0 }) else {
            return nil
        }
        // Naming an archive is a choice.
        if path.split(separator: "/").last.flatMap({ ArchiveDirectory.Name.parsed(String($0)) }) != nil { return newest }
        let others: [ClusterBackup] = backups.filter { $0.clusterID != newest.clusterID }
        if isForLatest { try newest.requireNoUnrelatedHistory(among: others) } else { try newest.mentionSetAside() }
        if others.isEmpty { return newest }
        Console.error(
            "using the archive of cluster \(newest.clusterID), which has the newest snapshot. For another cluster, pass its archive as "
                + "the directory: \(others.map { shellWord($0.archives[0].path) }.joined(separator: " or "))\n")
        return newest
    }

    private var history: HistoryID { snapshots.first?.history ?? .unnamed }

    /// Those that the history was not restored from, directly or in several steps.
    static func unrelated(to history: HistoryID, among others: [ClusterBackup]) -> [ClusterBackup] {
        var unrelated: [ClusterBackup] = others.filter { !$0.snapshots.isEmpty }
        var child: HistoryID = history
        while let index = unrelated.firstIndex(where: { $0.history.isNamed && $0.history.value == child.parent }) {
            child = unrelated.remove(at: index).history
        }
        return unrelated
    }

    private func requireNoUnrelatedHistory(among others: [ClusterBackup]) throws(Failure) {
        if let newest = snapshots.first, let old = snapshots.first(where: { !newest.mayContinue($0) }) {
            throw Failure(
                "'\(path)' mixes two histories: the cluster started again empty after '\(old.path)'. Name one snapshot, or move the "
                    + "snapshots of one history out of the directory")
        }
        let unrelated: [ClusterBackup] = Self.unrelated(to: history, among: others)
        let earlier: [ClusterBackup] = try BackupDirectory.setAside(in: path, of: clusterID).map { (path) throws(Failure) in
            try ClusterBackup(path, of: clusterID)
        }
        if unrelated.isEmpty && earlier.isEmpty { return }
        let rows: [Fields] =
            earlier.map { $0.row(named: $0.archives.isEmpty ? $0.snapshots[0].path : $0.path) }
            + (unrelated + [self]).map { $0.row(named: $0.archives[0].path) }
        throw Failure(
            "'\(path)' has unrelated histories: the cluster lost data, started again empty, or is another one. Choose one, and run "
                + "the command again with its path:\n" + TextTable(rows).text.dropLast())
    }

    private func row(named name: String) -> Fields {
        let times: [WallTime?] = [snapshots.last, snapshots.first].map {
            $0.map { WallTime(microseconds: Int64(clamping: $0.id.milliseconds) * 1000) }
        }
        let bytes: UInt64? = snapshots.first.flatMap { try? SnapshotDirectory($0.path).manifest }.map { manifest in
            manifest.shards.reduce(0) { sum, shard in
                sum + (manifest.parts.first { manifest.shard(of: $0.nodeIncarnation.node) == shard }?.summary.stateBytes ?? 0)
            }
        }
        return [
            "path": Column("HISTORY", name, text: shellWord(name)),
            "firstTime": Column("FIRST SNAPSHOT", times[0], text: times[0].map(CommandText.text)),
            "lastTime": Column("LAST SNAPSHOT", times[1], text: times[1].map(CommandText.text)),
            "bytes": Column("DATA", bytes, text: bytes.map { byteSize(Int64(clamping: $0)) }),
        ]
    }

    /// Warns if the schedule has moved an earlier history out of this directory.
    func mentionSetAside() throws(Failure) {
        guard let earlier = try BackupDirectory.setAside(in: path, of: clusterID).last else { return }
        Console.error("warning: the cluster has lost data, or started again empty. Its earlier backups are in '\(earlier)'\n")
    }

    /// Whether the cluster had several shards at some time.
    var isSharded: Bool { archives.contains { $0.shard != .first } || snapshots.contains { $0.shardCount > 1 } }

    /// The shards of the newest snapshot.
    var shards: [ShardID] { (0..<(snapshots.first?.shardCount ?? 1)).map { ShardID($0) } }

    /// A shard's archives, the oldest first.
    func archives(of shard: ShardID) throws(Failure) -> [ArchiveDirectory] {
        let own: [ArchiveDirectory] = archives.filter { $0.shard == shard }
        if own.count < 2 { return own }
        var ends: [Int64] = []
        for archive in own { ends.append(try archive.endTime()?.microseconds ?? 0) }
        return zip(own, ends).sorted { $0.1 < $1.1 }.map(\.0)
    }

    /// The archive that continues a shard's newest snapshot.
    ///
    /// A later one holds another log, which has no snapshot here: the shard was replaced, or the cluster started again empty.
    func newestRestorableArchive(of shard: ShardID) throws(Failure) -> ArchiveDirectory? {
        let own: [ArchiveDirectory] = try archives(of: shard)
        guard let base = snapshots.compactMap({ $0.base(of: shard) }).first else { return own.last }
        // The header of a part names no identity.
        for archive in own.dropLast() {
            if let end = try archive.endTime(), end >= base.time { return archive }
        }
        return own.last
    }

    // MARK: times

    /// For each of `shards`, the causal time at which its restorable log ends.
    func ends() throws(Failure) -> [(shard: ShardID, time: WallTime)] {
        var ends: [(shard: ShardID, time: WallTime)] = []
        for shard in shards {
            guard let time = try newestRestorableArchive(of: shard)?.endTime() else {
                throw Failure("'\(path)' has no archived entry of shard \(shard); restore a snapshot without --until")
            }
            ends.append((shard, time))
        }
        return ends
    }

    /// The newest snapshot of all shards, if some shard's archive ends before it. One log alone can be replayed to wherever it ends.
    func snapshotAheadOfLogs() throws(Failure) -> ScheduledSnapshot? {
        guard let snapshot = snapshots.first(where: { (try? SnapshotDirectory($0.path).manifest.outcome) == .complete }),
            snapshot.shardCount > 1, snapshot.shardCount == shards.count, let recorded = snapshot.parts.map(\.base.time).max()
        else { return nil }
        for shard in snapshot.shards {
            guard let end = try archives(of: shard).last?.endTime(), end > recorded else { return snapshot }
        }
        return nil
    }

    /// The last causal time before the entry after `index` in a shard's log.
    func time(through index: LogIndex, of shard: ShardID) throws(Failure) -> WallTime {
        for archive in try archives(of: shard).reversed() {
            if let time = try archive.causalTime(after: index) { return WallTime(microseconds: time.microseconds - 1) }
        }
        throw Failure(
            "the log archive of shard \(shard) in '\(path)' lacks the entry after \(index), which gives the time to stop at. "
                + "'kvctl snapshot verify \(shellWord(path))' lists the archived entries")
    }

    // MARK: states

    /// The newest part of a shard with all entries that were archived after it.
    ///
    /// - Parameter identity: the shard's `ShardRecord.identity`; nil accepts any.
    func newestState(of shard: ShardID, identity: UInt64?, isQuiet: Bool) throws(Failure) -> State {
        try state(of: shard, identity: identity, at: .endOfLog, isQuiet: isQuiet)
    }

    /// Starts from the newest snapshot before the point. If a part is damaged, tries the other parts and then older snapshots.
    func state(
        of shard: ShardID, identity: UInt64?, at point: PointInTimeRecovery.Target, skipping: SkippedEntries? = nil, isQuiet: Bool
    ) throws(Failure) -> State {
        func isEarlyEnough(_ base: ArchiveRecovery.Base) -> Bool {
            base.precedes(point) && base.precedes(skipping?.start ?? point)
        }
        let prefix: String = "can't restore \(isSharded ? "shard \(shard) " : "")from '\(path)': "
        var hasSkipped: Bool = false
        var reason: String = "every snapshot before that point is damaged"
        var earliest: ArchiveRecovery.Base?
        for snapshot in snapshots {
            let parts: [ScheduledSnapshot.Part] = snapshot.parts(of: shard)
            if let base = parts.first?.base, !isEarlyEnough(base) {
                earliest = base
                continue
            }
            for part in parts {
                guard let machine = load(part, isQuiet: isQuiet) else {
                    hasSkipped = true
                    continue
                }
                if let identity, let found = machine.shard?.record.identity, found != identity { break }
                guard isEarlyEnough(ArchiveRecovery.Base(machine)) else {
                    earliest = ArchiveRecovery.Base(machine)
                    break
                }
                var fork: ForkedHistory?
                if let skipping {
                    guard let copy = load(part, isQuiet: isQuiet) else { throw Failure(prefix + "'\(part.path)' has changed") }
                    fork = skipping.fork(copy)
                }
                do throws(Failure) {
                    let leftOut: [ArchiveRecovery.ListedCommand] = try replay(
                        onto: machine, fork: fork, of: shard, to: point, isQuiet: isQuiet)
                    return State(
                        snapshot: snapshot, header: part.header, machine: fork?.machine ?? machine, leftOut: leftOut, fork: fork)
                } catch {
                    reason = error.message
                    // After a damaged part, the next one may be a lagging node's and older than the archive.
                    if !hasSkipped { throw Failure(prefix + reason) }
                }
            }
        }
        if hasSkipped { throw Failure(prefix + reason) }
        guard let earliest else {
            throw Failure(
                "'\(path)' has no snapshot of \(isSharded ? "shard \(shard) of " : "")cluster \(clusterID) to start from")
        }
        throw Failure(
            prefix + "that point is before the oldest snapshot\(isSharded ? " of that shard" : ""). The earliest possible one is "
                + option(earliest.index, earliest.time))
    }

    /// Nil, after a warning, if the part can't be read.
    private func load(_ part: ScheduledSnapshot.Part, isQuiet: Bool) -> StateMachine? {
        do throws(Failure) { return try part.load(isQuiet: isQuiet) } catch {
            Console.error("skipping a snapshot part: \(error.message)\n")
            return nil
        }
    }

    /// The archives that may continue a state. One from before the cluster was sharded has no identity yet.
    private func archives(continuing machine: StateMachine, of shard: ShardID) -> [ArchiveDirectory] {
        let own: [ArchiveDirectory] = archives.filter { $0.shard == shard }
        guard let identity = machine.shard?.record.identity else { return own }
        return (own.first { $0.identity == identity } ?? own.first { $0.identity == 0 }).map { [$0] } ?? []
    }

    private func replay(
        onto machine: StateMachine, fork: ForkedHistory?, of shard: ShardID, to point: PointInTimeRecovery.Target, isQuiet: Bool
    )
        throws(Failure) -> [ArchiveRecovery.ListedCommand]
    {
        var bar = ProgressBar("replaying", isWanted: !isQuiet)
        defer { bar.clear() }
        var best: (recovery: ArchiveRecovery, directory: ArchiveDirectory)?
        var reason: String?
        for directory in archives(continuing: machine, of: shard) {
            let log: LogArchive = try directory.log { bar.show(bytes: $0, of: $1) }
            do throws(ArchiveRecoveryError) {
                let recovery: ArchiveRecovery = try plan(log, from: ArchiveRecovery.Base(machine), to: point)
                if recovery.index >= best?.recovery.index ?? .zero { best = (recovery, directory) }
            } catch { reason = reason ?? explain(error, in: directory) }
        }
        if let best {
            do throws(ArchiveRecoveryError) { return try best.recovery.replay(onto: machine, fork: fork) } catch {
                throw Failure(explain(error, in: best.directory))
            }
        }
        if reason != nil || point != .endOfLog {
            throw Failure(reason ?? "its log was not archived; restore a snapshot without --until")
        }
        machine.resetSessions()
        return []
    }

    /// No later entry proves the time of the last entry before a gap or the archive's end. But kvctl prints that time as a point to
    /// restore, so it means that entry. That is not safe with shards, which must all reach one time.
    private func plan(
        _ log: LogArchive, from base: ArchiveRecovery.Base, to point: PointInTimeRecovery.Target
    ) throws(ArchiveRecoveryError) -> ArchiveRecovery {
        do throws(ArchiveRecoveryError) { return try ArchiveRecovery(log, from: base, to: point) } catch {
            switch error {
            case .beyondArchive(let index, let time), .gap(_, let index, let time):
                guard !isSharded, case .time(let wanted) = point, wanted.milliseconds == time.milliseconds else { throw error }
                return try ArchiveRecovery(log, from: base, to: .index(index))
            default: throw error
            }
        }
    }

    // MARK: errors

    /// In a sharded cluster, the other shards must reach the point too.
    private func option(_ index: LogIndex, _ time: WallTime) -> String {
        "\(isSharded ? "its entry" : "--until-index") \(index) (\(CommandText.text(time)))"
    }

    private func explain(_ error: ArchiveRecoveryError, in directory: ArchiveDirectory) -> String {
        switch error {
        case .gap(let gap, let index, let time):
            let bases: [ArchiveRecovery.Base] = snapshots.compactMap { $0.base(of: directory.shard) }
            let later: ArchiveRecovery.Base? = bases.last { $0.index >= gap.last ?? gap.first }
            return "\(gap). The nearest possible point before that is \(option(index, time))"
                + (later.map { ", and after it \(option($0.index, $0.time))" } ?? "")
        case .beyondArchive(let index, let time):
            return "that point is after the end of the archive, which is entry \(index) (\(CommandText.text(time))). "
                + "To restore everything that was archived, use --until latest"
        case .beforeCluster: return "the cluster did not exist at that time. Times are in UTC"
        case .differentHistory(let index):
            return "entry \(index) of the archive does not belong to the snapshot's log; the cluster was probably set up again "
                + "with the same ID. Restore a snapshot without --until"
        case .unreadable(let error): return directory.unreadable(error).message
        case .notApplicable(.malformedEntry(let index)):
            return "entry \(index) can't be decoded. Use the kvctl of the nodes' release, or "
                + "\(isSharded ? "--shard \(directory.shard) " : "")--until-index \(index.previous)"
        case .notApplicable(let error): return RecoverCommand.explain(error)
        }
    }

    // MARK: retention

    /// Deletes the archived entries that the newest `keep` snapshots of each shard don't need.
    ///
    /// Complete and partial snapshots count together here. Otherwise the archives would grow without limit while a node is down.
    ///
    /// - Parameter current: the identity under which each shard is being archived.
    func trim(keep: Int, current: [ShardID: UInt64]) throws(Failure) {
        let kept: ArraySlice<ScheduledSnapshot> = snapshots.prefix(keep)
        for archive in archives {
            let shard: ShardID = archive.shard
            let isOnly: Bool = archives.count(where: { $0.shard == shard }) == 1 && shards.contains(shard)
            if isOnly || current[shard] == archive.identity {
                let bases: [ArchiveRecovery.Base] = snapshots.compactMap { $0.base(of: shard) }
                if let index = bases.prefix(keep).map(\.index).min() { try archive.removeFiles(through: index) }
                continue
            }
            // The archive of a removed or replaced shard. It may still be the last backup of a shard that has lost its data.
            guard current[shard] != nil || !shards.contains(shard), kept.count == keep,
                kept.allSatisfy({ $0.base(of: shard) != nil || shard.rawValue >= $0.shardCount }),
                let oldest = kept.flatMap(\.parts).map(\.header.time).min(), let end = try archive.endTime(), end < oldest
            else { continue }
            try archive.remove()
        }
    }
}
