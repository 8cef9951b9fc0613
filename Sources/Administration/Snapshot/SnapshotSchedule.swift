import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Glibc
import Node
import RESP
import Restoring
import Transfer

/// `kvctl snapshot schedule DIR`: takes a snapshot immediately and then at every interval, until SIGINT, SIGTERM or SIGHUP.
///
/// Older snapshots and the nodes' copies are deleted only after the new snapshot is verified. `LogArchiver` copies the log between
/// the snapshots.
struct SnapshotSchedule {
    static let noArchive: Flag = Flag("no-archive", help: "Only take snapshots; don't archive the log between them.")
    static let options: [any Declaration] = [
        Tool.every, Tool.keep, Retention.hourly, Retention.daily, Retention.weekly, RemoteCopier.option, Tool.strict, Tool.causal,
        Tool.snapshotTimeout, noArchive, SnapshotCollector.fullCopies, SnapshotVerify.deep, Tool.backups,
    ]
    /// The longest pause before another attempt at a snapshot that the archive needs.
    private static let retryInterval: Nanoseconds = .milliseconds(30_000)
    /// For any other snapshot.
    private static let retriesMax: Int = 2

    private var cluster: ClusterFile
    /// How the operator specified the cluster, for messages.
    private let place: String
    private let backups: BackupDirectory
    private let retention: Retention
    private var inventory: BackupInventory
    /// Files were deleted, and no snapshot has been started since.
    private var hasLostFiles: Bool = false
    private let copier: RemoteCopier?
    private let request: SnapshotTake.Request
    private let fullCopies: Bool
    private let isDeep: Bool
    private let isJSON: Bool
    private let stop: StopSignals
    private var archivers: ShardArchivers?
    private let reporter: BackupReporter

    static func run(_ values: Values) throws(Failure) -> Int32 {
        if values[Tool.causal] && values[Tool.strict] { throw SnapshotTake.exclusive }
        Remote.warnIfMeant(by: values[Tool.backups], advice: "For an off-site copy, use --remote")
        var schedule = try SnapshotSchedule(values)
        defer {
            schedule.copier?.stop()
            schedule.reporter.stop()
        }
        return try schedule.run(every: values[Tool.every], archives: !values[noArchive])
    }

    private init(_ values: Values) throws(Failure) {
        cluster = try ClusterFile.chosen(values)
        place = ClusterFile.place(values)
        guard let clusterID = ClusterID(text: cluster.clusterID) else { throw Failure("the cluster has no valid cluster ID") }
        backups = try BackupDirectory(values[Tool.backups], clusterID: clusterID)
        retention = Retention(values)
        inventory = BackupInventory(backups)
        request = SnapshotTake.Request(strict: !values[Tool.causal], milliseconds: values[ifGiven: Tool.snapshotTimeout])
        fullCopies = values[SnapshotCollector.fullCopies]
        isDeep = values[SnapshotVerify.deep]
        isJSON = values[Tool.json]
        stop = StopSignals()
        copier =
            if let path = values[ifGiven: RemoteCopier.option] { try RemoteCopier(path, isJSON: values[Tool.json]) } else { nil }
        reporter = try BackupReporter(cluster, every: values[Tool.every], remote: copier?.statusReader)
    }

    private mutating func run(every interval: Interval, archives: Bool) throws(Failure) -> Int32 {
        for line in try backups.cleanUp() { log(line) }
        if !isJSON {
            log(
                "taking a snapshot every \(interval.argumentText) into '\(backups.path)' and keeping \(retention.text); press Ctrl-C to stop"
            )
        }
        if archives { archivers = ShardArchivers(backups.clusterID, in: backups.path, isJSON: isJSON) }
        try archivers?.start(for: cluster)
        if try ArchiveDirectory.all(in: backups.path, of: backups.clusterID).contains(where: { $0.folder.hasPrefix(".") }) {
            log(
                "a copy of '\(backups.path)/*' lacks the hidden log archive. To include it, stop the schedule and rename .log-* to 0-log-*"
            )
        }
        try planUploads()
        var next = monotonicNow()
        // The pause before the next attempt, while an archive needs a snapshot.
        var retry: Nanoseconds?
        var failures: Int = 0
        while true {
            cluster = cluster.rediscovered()
            try archivers?.start(for: cluster)
            reporter.watch(cluster, archives: archivers?.statusReaders ?? [])
            // A snapshot fails while a shard is being added or removed, which is soon over.
            if archivers?.snapshotBegins() == true || hasLostFiles {
                hasLostFiles = false
                copier?.awaitSnapshot()
                retry = cluster.shardCount == nil ? Self.retryInterval : .milliseconds(1_000)
            }
            failures = round() ? 0 : failures + 1
            if failures == 0 { retry = archivers?.lacksShard == true ? retry ?? Self.retryInterval : nil }
            // Keep a fixed schedule: a slow snapshot does not shift later ones, and missed ones are skipped.
            let now = monotonicNow()
            while next <= now { next = next + interval.duration }
            // Most failures pass, such as a failover. One that lasts must not keep the nodes busy with snapshots.
            let pause: Nanoseconds? = retry ?? ((1...Self.retriesMax).contains(failures) ? Self.retryInterval : nil)
            if waitForStop(until: pause.map { min(next, now + $0) } ?? next) {
                archivers?.stop()
                let isCopied: Bool = copier?.stop() ?? true
                if !isJSON { log("stopped") }
                return isCopied ? 0 : 1
            }
            retry = retry.map { min(Nanoseconds(2 * $0.rawValue), Self.retryInterval) }
        }
    }

    /// Returns true on a signal, and false at the deadline or as soon as a snapshot is needed.
    private mutating func waitForStop(until deadline: Instant) -> Bool {
        while !stop.wait(until: min(deadline, monotonicNow() + .milliseconds(100))) {
            // An archiver that has lost its files asks for a snapshot at once.
            let isNeeded: Bool = archivers?.needsSnapshot == true
            if inventory.isDue || isNeeded || isAbsent(backups.path) { checkInventory() }
            if monotonicNow() >= deadline || isNeeded || hasLostFiles { return false }
        }
        return true
    }

    private mutating func checkInventory() {
        guard let loss = inventory.takeLoss() else { return }
        hasLostFiles = true
        Self.warn(loss + "; taking a snapshot now")
        reporter.report(to: cluster, failure: loss)
    }

    private func planUploads() throws(Failure) {
        if let copier, let plan = try UploadPlan(backups, retention) {
            copier.follow(plan, archivers: archivers?.statusReaders ?? [])
        }
    }

    /// Takes, downloads and verifies one snapshot. A failure is reported and does not stop the schedule.
    ///
    /// - Returns: whether the snapshot was stored.
    private mutating func round() -> Bool {
        let began = monotonicNow()
        let timestamp = wallMilliseconds()
        do throws(Failure) {
            try backups.lock()
            let unfinished = BackupName(timestamp: UTC.name(milliseconds: timestamp))
            let target = try SnapshotTarget(backups.path(of: unfinished))
            let status: ClusterStatus = ClusterStatus(asking: cluster)
            cluster.noteSuspects(in: status)
            var server = try initiator(status)
            if ClusterFile.isUnsharded(server.node.client) {
                try BackupDirectory.requireOneShard(in: backups.path, of: backups.clusterID, node: server.node.id)
            }
            try requireNoRollback(status)
            let (id, _) = try SnapshotTake.take(&server, request, of: cluster, isQuiet: true, stop: stop)
            var collector = try SnapshotCollector(cluster, id, isQuiet: true, stop: stop)
            let collected = try collector.collect(into: target, allowsAbsent: false, fullCopies: fullCopies)
            let lostShards: [ShardID]
            do throws(Failure) {
                // A silent node without a part can hide nothing, so it is not waited for again.
                let silent: Set<Int> = cluster.suspects.subtracting(collected.parts.map(\.node))
                try requireNoRollback(ClusterStatus(asking: cluster.keeping { !silent.contains($0) }))
                if try ScheduledSnapshot.isBlank(at: target.path, of: backups.clusterID, collected.manifest) {
                    throw Failure("the cluster has not committed anything yet")
                }
                lostShards = try verify(target.path)
            } catch {
                target.discard()
                throw error
            }
            let isPartial = collected.manifest.outcome != .complete
            let name = BackupName(timestamp: unfinished.timestamp, id: id, isPartial: isPartial)
            try backups.keep(unfinished, as: name)
            let seconds = Double((monotonicNow() - began).rawValue) / 1e9
            var notes: [String] = collector.removeFromNodes(collected)
            checkInventory()
            // What disappears from here on is the schedule's own work.
            defer { _ = inventory.takeLoss() }
            let hasDiverged: Bool = archivers?.statuses.contains { $0.status.divergedAt ?? .never < began } == true
            try setAsideEarlierHistory(before: name, hasDiverged: hasDiverged && lostShards.isEmpty)
            notes += lostShards.map {
                "shard \($0) has no quorum of parts, so its earlier snapshots and all log archives are kept"
            }
            notes += try backups.trim(retention, newest: name, lost: lostShards, sparing: copier?.uploading)
            archivers?.snapshotStored(bytes: collected.bytes, shardCount: collected.manifest.shardCount)
            // The whole cluster can only be restored to a time before a shard was lost, which needs every shard's log of that time.
            if lostShards.isEmpty { notes += backups.trimArchives(keep: retention.last, current: archivers?.identities ?? [:]) }
            reporter.watch(cluster, archives: archivers?.statusReaders ?? [])
            reporter.noteReplacement(try backups.hasReplacedHistory(before: name))
            try planUploads()
            if let lost = lostShards.first {
                let failure: String = "shard \(lost) has no quorum of parts"
                reporter.report(to: cluster, failure: failure)
                Console.error("\(UTC.text(milliseconds: timestamp)) the backup of the whole cluster failed: \(failure)\n")
            } else {
                reporter.report(to: cluster, verified: id)
            }
            report(collected, backups.path(of: name), by: server.node.id, seconds, notes)
            return true
        } catch {
            if stop.isPending { return false }
            reporter.report(to: cluster, failure: error.message)
            if isJSON {
                Console.output((["time": timestamp, "error": error.message] as Fields).line)
            } else {
                Console.error(
                    "\(UTC.text(milliseconds: timestamp)) snapshot failed, older snapshots are kept: \(error.message)\n")
            }
            return false
        }
    }

    /// Keeps the snapshots of a cluster that started again without its data from displacing those that have the data.
    ///
    /// - Parameter hasDiverged: a shard's log contradicts its archive, although the shards fit together.
    private mutating func setAsideEarlierHistory(before newest: BackupName, hasDiverged: Bool) throws(Failure) {
        let paths: [String] = try backups.snapshots(notContinuedBy: newest) { !hasDiverged && isInLog($0) }.map(\.path)
        if paths.isEmpty && !hasDiverged { return }
        archivers?.stop()
        defer { restartArchivers() }
        try copier?.flush()
        // The snapshots move last, so that the next round finishes an interrupted move.
        let archives: [String] = try ArchiveDirectory.all(in: backups.path, of: backups.clusterID).map(\.path)
        let target: String = try BackupDirectory.moveAside(archives + paths, in: backups.path)
        Self.warn(
            "the new snapshot does not continue the earlier ones: the cluster was set "
                + "up again with the same ID, or lost committed entries. Moved \(counted(paths.count, "snapshot")) to '\(target)'; "
                + "restore the earlier data from there")
    }

    /// The part of a shard that has returned from older disks would hide the newer data in that shard's backups.
    private func requireNoRollback(_ status: @autoclosure () -> ClusterStatus) throws(Failure) {
        if cluster.shardCount == nil { return }
        let nodes: [NodeStatus] = status().nodes.filter { !$0.fields.isEmpty }
        let haveRolledBack: [Bool] = Fanout.map(nodes) { node in
            let reply: Reply? = try? Connection(to: node.client).ask(
                ["INFO", "everything"], deadline: monotonicNow() + .milliseconds(2_000))
            return ServerInfo(reply?.text ?? "")["shard_rolled_back"] == "1"
        }
        for (node, hasRolledBack) in zip(nodes, haveRolledBack) where hasRolledBack {
            let shard: ShardID = cluster.shard(ofNode: node.id)
            throw Failure(
                "shard \(shard) has returned from an older copy of its disks. Start it with its latest data, or run "
                    + "'kvctl shard replace \(shard) \(shellWord(backups.path))'")
        }
    }

    private func restartArchivers() {
        do throws(Failure) { try archivers?.start(for: cluster) } catch { log(error.message) }
    }

    /// False only if every shard has a different entry at the snapshot's position. Some shards alone may have been replaced.
    private func isInLog(_ snapshot: ScheduledSnapshot) -> Bool {
        let shards: [ShardID] = cluster.shardCount == nil ? [.first] : cluster.settledShards.filter(snapshot.shards.contains)
        if cluster.shardCount != nil && shards.count < 2 { return true }
        return shards.contains { shard in
            guard let base = snapshot.base(of: shard), base.index > .zero,
                let page = try? LogSource(cluster, shard: shard).page(from: base.index)
            else { return true }
            return page.entries.first.map(base.follows) ?? true
        }
    }

    /// The leader, or any responding node if there is no leader.
    private func initiator(_ status: ClusterStatus) throws(Failure) -> SnapshotServer {
        if let leader = status.leader, let node = cluster.nodes.first(where: { $0.id == leader.id }) {
            return SnapshotServer(node, of: cluster, stop: stop)
        }
        let node = try SnapshotTake.firstInitiator(cluster, place)
        log("\(cluster.shardCount == nil ? "the cluster" : "shard 0") has no leader; node \(node.id) starts the snapshot")
        return SnapshotServer(node, of: cluster, stop: stop)
    }

    /// Returns the shards that lack a quorum of parts. The snapshot is still a backup of the others.
    private func verify(_ path: String) throws(Failure) -> [ShardID] {
        var lost: [ShardID] = []
        let snapshot: SnapshotDirectory = try SnapshotDirectory(path)
        let verification: SnapshotVerification = SnapshotVerification(
            snapshot: snapshot, isDeep: isDeep || SnapshotVerification.isSmall(snapshot), isQuiet: true)
        let checks: [CutVerification.Check] = try verification.checks { shard in
            lost.append(shard)
            return lost.count < snapshot.manifest.shardCount
        }
        let problems: [String] = checks.flatMap(\.problems)
        if let problem = problems.first { throw Failure("the snapshot failed verification: \(problem)") }
        return lost
    }

    // MARK: output

    private func log(_ line: String) { Self.log(line, isJSON: isJSON) }

    static func warn(_ line: String) { Console.error("\(UTC.text(milliseconds: wallMilliseconds())) \(line)\n") }

    static func log(_ line: String, isJSON: Bool) {
        if isJSON { return Console.error(line + "\n") }
        Console.output("\(UTC.text(milliseconds: wallMilliseconds())) \(line)\n")
    }

    private func report(
        _ collected: SnapshotCollector.Collected, _ path: String, by node: Int, _ seconds: Double, _ removed: [String]
    ) {
        let manifest = collected.manifest
        let statuses: [(shard: ShardID, status: LogArchiver.Status)] = archivers?.statuses ?? []
        let problems: [String] = statuses.compactMap { shard, status in
            status.problem.map { statuses.count > 1 ? "shard \(shard): \($0)" : $0 }
        }
        let archives: [Fields] = statuses.map {
            ["shard": $0, "archivedIndex": $1.archivedIndex, "archivedTime": $1.archivedTime]
        }
        let fields: Fields = [
            "time": manifest.id.milliseconds, "id": manifest.id, "directory": path, "initiator": node,
            "outcome": "\(manifest.outcome)", "strict": manifest.isStrict, "parts": collected.parts.count,
            "bytes": collected.bytes, "seconds": decimal(seconds, 3), "notes": removed,
            "archivedIndex": statuses.first?.status.archivedIndex, "archiveError": problems.first, "archives": archives,
        ]
        if isJSON { return Console.output(fields.line) }
        log(
            "snapshot \(manifest.id) of node \(node): \(manifest.outcome)\(manifest.isStrict ? ", strict" : ""), verified, "
                + "\(counted(collected.parts.count, "part")), \(byteSize(Int64(collected.bytes))), \(fixed(seconds, 1)) s, in '\(path)'"
        )
        if manifest.outcome != .complete { log("missing: \(SnapshotText.missing(manifest))") }
        for line in removed { log(line) }
        for problem in problems { log("the log is not being archived: \(problem)") }
    }
}
