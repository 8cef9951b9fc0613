import Base
import Consensus
import Database
import DistributedSnapshot
import Health

/// Measures how long the shard's move has made no progress.
final class MoveWatch {
    private var last: (move: SlotMove, since: Instant)?

    /// Takes a sample. A target that is receiving can't tell, because the source may be walking over other keys.
    @discardableResult func stalledSeconds(of machine: StateMachine, at now: Instant) -> Int {
        guard let moves = machine.shard?.moves, moves.move.phase != .finished, moves.move.phase != .receiving else {
            last = nil
            return 0
        }
        if last?.move != moves.move { last = (moves.move, now) }
        return (last?.since ?? now).wholeSeconds(until: now)
    }
}

/// Remembers a commit index that every node has had the time to apply.
final class CommitWatch {
    private static let graceTime: Nanoseconds = .milliseconds(5_000)
    private var due: LogIndex = .zero
    private var next: (index: LogIndex, at: Instant)?

    func dueIndex(given commitIndex: LogIndex, at now: Instant) -> LogIndex {
        if next.map({ now - $0.at >= Self.graceTime }) ?? true {
            due = next?.index ?? .zero
            next = (commitIndex, now)
        }
        return min(due, commitIndex)
    }
}

extension Instant {
    fileprivate func wholeSeconds(until now: Instant) -> Int { self < now ? (now - self).wholeSeconds : 0 }
}

// This node's input to `HealthAssessment`.
extension NodeView {
    /// How long a divergence is reported. The resync may be over before an operator looks.
    private static let divergenceSeconds: Int = 3600
    /// A transaction normally holds its locks for milliseconds.
    private static let lockMicrosecondsMax: Int64 = 30_000_000

    var backupRecord: BackupRecord? { replica.machine.backupRecord(ofCluster: options.clusterID.low) }

    var changeLagSeconds: Int {
        replica.machine.changeStreams.oldestQueuedTime.map { Int(max(0, now.wall.milliseconds - $0) / 1000) } ?? 0
    }

    /// Its work depends on the number of shards and of open transactions, but not on the data.
    var report: NodeReport {
        var report: NodeReport = NodeReport()
        report.time = Int(now.wall.milliseconds)
        report.uptimeSeconds = uptimeSeconds
        report.recentCrashes = context.lifecycle.crashHistory?.recentCrashes(at: now.wall) ?? 0
        addGroup(to: &report)
        addShards(to: &report)
        addResources(to: &report)
        addLoad(to: &report)
        addService(to: &report)
        report.clusterVersion = Int(replica.clusterVersion.rawValue)
        report.heldVersion = Int(upgrader.heldVersion?.rawValue ?? 0)
        report.ownHeldVersion = Int(options.release.heldVersion?.rawValue ?? 0)
        report.changeLagSeconds = changeLagSeconds
        let lossTime: Int64 = replica.machine.local.statistics.lastLostChangeTime
        report.hasLostChanges = lossTime > 0 && now.wall.milliseconds - lossTime < 1000 * Int64(NodeReport.changeLossSeconds)
        report.isImporting = replica.machine.isImporting
        report.oversizedIndexes = replica.machine.local.search.engine?.oversizedCount ?? 0
        report.isImportAbandoned =
            report.isImporting && !replica.machine.importState.hasImporter(at: now.wall.milliseconds)
        if let record = backupRecord { report.backup = NodeView.backup(record) }
        if let record = replica.machine.remoteCopyRecord(ofCluster: options.clusterID.low) {
            report.backup.remoteSince = Int(clamping: record.firstReportAt)
            report.backup.copiedAt = Int(clamping: record.copiedAt)
            report.backup.copyFailure = String(decoding: record.failure, as: UTF8.self)
        }
        return report
    }

    private func addGroup(to report: inout NodeReport) {
        let raft: Raft = replica.raft
        let members: [NodeID] = raft.configuration.members.ordered()
        report.role = raft.role == .leader ? "leader" : raft.role == .follower ? "follower" : "candidate"
        report.term = Int(clamping: raft.term.rawValue)
        report.leader = Int(replica.knownLeader?.rawValue ?? 0)
        report.voters = members.filter { raft.configuration.isVoter($0) }.map { Int($0.rawValue) }
        report.learners = members.filter { !raft.configuration.isVoter($0) }.map { Int($0.rawValue) }
        for member in members where member != id && transport.openLink(to: member) == nil {
            report.unlinked.append(Int(member.rawValue))
            report.unlinkedSeconds.append(transport[member]?.unlinkedSince?.wholeSeconds(until: now.instant) ?? 0)
        }
        let threshold: UInt64 = commitWatch.dueIndex(given: raft.commitIndex, at: now.instant).rawValue
        // A new leader starts with a match index of zero.
        report.lagging = raft.peers.filter {
            $0.matchIndex > .zero && $0.matchIndex.rawValue < threshold && transport.openLink(to: $0.peer) != nil
        }.map {
            Int($0.peer.rawValue)
        }
        if replica.appliedIndex.rawValue < threshold && !replica.machine.isSuspended { report.lagging.append(Int(id.rawValue)) }
        if raft.isResyncing {
            report.outOfService = "it lost data and is resyncing"
        } else if replica.isDiverged {
            report.outOfService = "its data has diverged, and it is resyncing"
        } else if disk.isStuck {
            report.outOfService = "its disk has no space for the log"
        } else if replica.isRefusingCommands && replica.knownLeader != nil {
            report.outOfService = replica.refusal
        }
    }

    private func addShards(to report: inout NodeReport) {
        let machine: StateMachine = replica.machine
        if machine.shard?.record.status ?? (options.isNewShard ? .candidate : .member) != .member { return }
        if let fault = replica.shardFaultText {
            report.lostShards = [ownShard.rawValue]
            report.lossReason = fault
        }
        guard let links = shardLinks else { return }
        report.shardCount = context.topology.slots.shardCount
        for session in endpoints.sessions where session.shard.rawValue < report.shardCount {
            let shard: Int = session.shard.rawValue
            let known: ShardLinks.Shard = links.shards[shard]
            if known.leader == nil || session.isRefusingCommands { report.unreachableShards.append(shard) }
            if session.isRefusingCommands { report.refusedShards.append(shard) }
            guard known.leader == nil, let conflict = known.conflict else { continue }
            if report.lostShards.isEmpty { report.lossReason = conflict.reason }
            if !report.lostShards.contains(conflict.shard.rawValue) { report.lostShards.append(conflict.shard.rawValue) }
        }
        if let first = report.refusedShards.first {
            report.unreachableReason = unreachableShards.first { $0.shard.rawValue == first }?.reason ?? ""
        }
        addRefusedNodes(to: &report)
        report.causalLeadMilliseconds = Int(machine.causalTime.milliseconds - now.wall.milliseconds)
        report.hasOldLocks = machine.hasLocks(takenBy: now.wall.microseconds - NodeView.lockMicrosecondsMax)
        report.suggestedRule = machine.sharding.suggestedRule(at: now.wall) ?? ""
        guard let moves = machine.shard?.moves, moves.move.phase != .finished else { return }
        let move: SlotMove = moves.move
        report.movePhase = move.phase.name
        report.moveSlots = move.slots.description
        report.moveSource = (move.isSource ? ownShard : move.peer).rawValue
        report.moveTarget = (move.isSource ? move.peer : ownShard).rawValue
        report.movePermille = machine.moveProgress
        report.moveStalledSeconds = moveWatch.stalledSeconds(of: machine, at: now.instant)
    }

    private func addRefusedNodes(to report: inout NodeReport) {
        for rejection in context.peerRejections.recent(at: now.instant) {
            guard let hello = rejection.hello, hello.sender.shard != ownShard else { continue }
            // A restarted node is refused until the link to its last incarnation has timed out.
            let peers: ReadOnly<PeerTransport> = transport(to: hello.sender.shard)
            if peers.openLink(to: hello.sender) != nil && peers[hello.sender]?.incarnation == hello.incarnation { continue }
            if report.refusedNodes.isEmpty { report.refusalReason = rejection.reason }
            report.refusedNodes.append(Int(hello.sender.rawValue))
        }
    }

    private func addResources(to report: inout NodeReport) {
        let machine: StateMachine = replica.machine
        report.refusesForMemory = machine.memory.budget.isExhausted
        report.refusesForDisk = space.refused != .nothing
        report.isDiskLow = space.own.level != .sufficient
        report.hasDigestConflict = digests.conflict != nil
        if let (time, index) = digests.lastDivergence, time.wholeSeconds(until: now.instant) < NodeView.divergenceSeconds {
            report.divergedIndex = Int(clamping: index.rawValue)
        }
        report.evicts = machine.memory.evicts
        report.memoryWarning = memory.warning
        report.storageWarning = storageWarning
        report.accessWarning = users.warning
        report.keyBytes = machine.keyBytes
        report.maxmemory = machine.memory.parameters.limit
        report.memoryBytes = memory.report.usedBytes(data: machine.dataBytes)
        report.memoryLimitBytes = memory.report.limitBytes
        let once: OnceRetention = OnceRetention(machine)
        report.oncePromisedSeconds = once.promisedSeconds
        report.onceHeldSeconds = once.heldSeconds(at: max(now.wall, machine.time))
        report.diskFreeBytes = Int(clamping: space.own.free)
        report.certificateExpiry = Int(context.driverStatistics.certificateExpiry?.milliseconds ?? 0)
        report.authorityExpiry = Int(context.driverStatistics.authorityExpiry?.milliseconds ?? 0)
    }

    private func addLoad(to report: inout NodeReport) {
        let rates: ActivityMonitor.Rates = recorder.rates
        report.keys = (0..<16).reduce(0) { $0 + replica.machine.keyCount($1) }
        report.clients = clients.count
        report.commands = Int(clamping: rates.commands)
        report.errors = Int(clamping: rates.errors)
        report.writes = Int(clamping: rates.writes)
        report.reads = Int(clamping: rates.reads)
        report.p99Microseconds = Int(clamping: recorder.recentTimes.combined.percentile(0.99).rawValue / 1000)
    }

    private func addService(to report: inout NodeReport) {
        report.requestWaitSeconds = requests.oldest.age.wholeSeconds
        report.awaitedShards = requests.oldest.shard.map { [$0.rawValue] } ?? []
        report.crossShardWaitSeconds = requests.oldestAcrossShards.wholeSeconds
        report.copySeconds = requests.copySeconds
        if let run = requests.refusals {
            report.refusedRequests = Int(clamping: run.count)
            report.refusingSeconds = run.duration.wholeSeconds
            report.lastRefusal = run.lastReason
        }
        report.diskWaitSeconds = diskWatch.waitSeconds
        if diskWatch.canProbe {
            report.writesBegun = diskWatch.begun
            report.writesFinished = diskWatch.finished
        }
        if reserve.isAtLimit { report.reachedClientLimit = context.configuration.clientsMax }
        if scripts.isOverdue { report.busyScriptSeconds = max(1, scripts.runningSince?.wholeSeconds(until: now.instant) ?? 0) }
        if pause.isActive, let end = pause.endsAt { report.pauseSeconds = max(1, now.instant.wholeSeconds(until: end)) }
    }

    private static func backup(_ record: BackupRecord) -> NodeReport.Backup {
        var backup: NodeReport.Backup = NodeReport.Backup()
        backup.intervalSeconds = Int(clamping: record.intervalSeconds)
        backup.firstReportAt = Int(clamping: record.firstReportAt)
        backup.lastReportAt = Int(clamping: record.lastReportAt)
        backup.snapshot = record.snapshot == 0 ? "" : "\(SnapshotID(record.snapshot))"
        backup.snapshotAt = Int(clamping: SnapshotID(record.snapshot).milliseconds)
        backup.failure = String(decoding: record.failure, as: UTF8.self)
        backup.hasReplacedHistory = record.hasReplacedHistory
        backup.archivedAt = Int(clamping: record.archivedAt)
        backup.archiveFailure = String(decoding: record.archiveFailure, as: UTF8.self)
        return backup
    }
}
