import Base

/// The state of a whole cluster, and its findings. It is a function of the observations alone.
package struct HealthAssessment: Sendable {
    /// A link that is down for less is being dialled again.
    static let linkGraceSeconds: Int = 5
    static let moveStallSeconds: Int = 60
    static let certificateNoticeSeconds: Int = 14 * 86_400
    /// The schedule reports every 30 s.
    static let archiveAgeSecondsMax: Int = 120
    /// A backup is overdue after two intervals and this long, which leaves time to take and verify it.
    static let backupGraceSeconds: Int = 600
    static let causalLeadMillisecondsMax: Int = 1000
    /// Fewer may be a power cut, or an operator's `kill -9`.
    static let crashLoopCrashesMin: Int = 3

    package private(set) var shards: [ShardHealth]
    /// In the order of `FindingKind.all`.
    package private(set) var findings: [HealthFinding] = []
    private var machines: MachineHealth = MachineHealth()

    /// `findings` for a person to read: what a machine's nodes have in common is one finding. Programs and alerts use `findings`.
    package var groupedFindings: [HealthFinding] { machines.grouped(findings) }

    package var severity: Severity { findings.first?.kind.severity ?? .notice }
    package var verdict: String { severity.verdict }
    package var nodes: [ShardHealth.Node] { shards.flatMap(\.nodes) }
    /// For how long a large value has been travelling between shards. Its command waits and holds its locks for that long.
    package var copySeconds: Int { shards.reduce(0) { max($0, $1.current?.copySeconds ?? 0) } }
    /// Nil if no schedule has reported, or shard 0 can't be seen.
    package var backup: NodeReport.Backup? { shards[0].best.flatMap { $0.backup.intervalSeconds > 0 ? $0.backup : nil } }

    /// - Parameter observations: the nodes that the observer knows. The reports add the members and shards that it has missed.
    package init(_ observations: [NodeObservation], failedRead: FailedRead? = nil) {
        var losses: [Int: String] = [:]
        for report in observations.compactMap(\.report) {
            for shard in report.lostShards where losses[shard] == nil { losses[shard] = report.lossReason }
        }
        // The nodes of a replaced shard may start again beside their successors, which the other shards use.
        losses = losses.filter { shard, _ in
            !observations.contains {
                $0.shard != shard && $0.report?.shardCount ?? 0 > shard && $0.report?.unreachableShards.contains(shard) == false
            }
        }
        // Shard 0's leader is the first to learn that a shard was added or removed.
        let informed: [NodeObservation] = observations.filter { $0.shard == 0 && $0.report?.isLeader == true }
        let reported: Int = (informed.isEmpty ? observations : informed).reduce(1) { max($0, $1.report?.shardCount ?? 0) }
        let count: Int = observations.reduce(reported) { max($0, $1.shard + 1) }
        // A lost shard can use no other shard, which says nothing about those.
        let trusted: [NodeObservation] = observations.filter { losses[$0.shard] == nil }
        func witnesses(of shard: Int) -> [NodeObservation] {
            trusted.filter { $0.shard != shard && $0.report?.shardCount ?? 0 > shard }
        }
        shards = (0..<count).map { shard in
            ShardHealth(
                shard, observed: observations.filter { $0.shard == shard }, witnesses: witnesses(of: shard).compactMap(\.report),
                loss: losses[shard])
        }
        if failedRead != nil { blameShardsWithoutQuorum() }
        for shard in shards {
            assessAvailability(of: shard)
            if shard.state == .available { assessLinks(to: shard, from: witnesses(of: shard.id)) }
            for node in shard.nodes { assess(node, in: shard) }
            if let report = shard.best { assessState(of: shard, report) }
            assessAdmission(in: shard)
        }
        machines = MachineHealth(observations, shards: shards)
        findings += machines.findings(besides: findings)
        assessRefusals(by: trusted)
        assessChangeStreams()
        assessImport()
        assessHold()
        if let report = shards[0].current { assessBackups(report.backup, now: report.time) }
        assessSymptoms()
        if let failedRead, !findings.contains(where: { Self.readObstacles.contains($0.kind) }) {
            add(
                .requestsStuck, nil, failedRead.nodes,
                "a read of all shards failed on \(Self.names(failedRead.nodes)): \(failedRead.reason)")
        }
        findings = orderedFindings
    }

    private var orderedFindings: [HealthFinding] {
        FindingKind.all.flatMap { kind in findings.filter { $0.kind.name == kind.name } }
    }

    private mutating func add(
        _ kind: FindingKind, _ shard: ShardHealth?, _ nodes: [Int], _ detail: String, naming keys: String = ""
    ) {
        findings.append(HealthFinding(kind: kind, shard: shard?.id, nodes: nodes, publicDetail: detail, privateDetail: keys))
    }

    // MARK: shards

    /// A read of all shards has failed, so the word of the other shards, or of a lone leader, no longer counts for a quorum.
    private mutating func blameShardsWithoutQuorum() {
        if nodes.contains(where: { $0.report?.busyScriptSeconds ?? 0 > 0 }) { return }
        let unconfirmed: [ShardHealth] = shards.filter { $0.best != nil && !$0.hasSeenQuorum }
        let leaderless: [ShardHealth] = unconfirmed.filter { $0.leader == nil }
        for shard in leaderless.isEmpty ? unconfirmed : leaderless { shards[shard.id].markUnavailable() }
    }

    private mutating func assessAvailability(of shard: ShardHealth) {
        if let loss = shard.loss { return add(.shardLost, shard, [], loss.isEmpty ? "\(name(shard)) has lost data" : loss) }
        if shard.state == .unavailable {
            return add(
                .noQuorum, shard, [],
                shard.leader == nil ? "\(name(shard)) has no leader" : "no quorum of \(name(shard)) responds")
        }
        if shard.nodes.isEmpty { return add(.notVisible, shard, [], "the nodes of \(name(shard)) are not known") }
        if assessWriteQuorum(of: shard) { return }
        let runsScript: Bool = shard.nodes.contains { $0.report?.busyScriptSeconds ?? 0 > 0 }
        if shard.leader != nil && !runsScript && shard.nodes.allSatisfy({ $0.state == .refusing || $0.state == .down }) {
            return add(.noNodeServing, shard, [], "no node of \(name(shard)) serves commands")
        }
        guard let voters = shard.best?.voters, !voters.isEmpty else { return }
        if voters.count < 3 {
            return add(.fewVoters, shard, [], "\(name(shard)) has \(voters.count == 1 ? "one voter" : "two voters")")
        }
        let missing: [Int] = shard.nodes.filter { voters.contains($0.id) && $0.isMissing }.map(\.id)
        if voters.count - missing.count == voters.count / 2 + 1 {
            add(.noRedundancy, shard, missing, "\(name(shard)) has \(voters.count - missing.count) of its \(voters.count) voters")
        }
    }

    /// Heartbeats need no disk, so a shard keeps its leader although it can commit nothing. Returns whether that is the case.
    private mutating func assessWriteQuorum(of shard: ShardHealth) -> Bool {
        let voters: [ShardHealth.Node] = shard.nodes.filter { shard.best?.voters.contains($0.id) == true }
        let stalled: [Int] = voters.filter { $0.report?.isDiskStalled == true }.map(\.id)
        let able: Int = voters.count { !stalled.contains($0.id) && $0.state != .down && $0.report?.outOfService.isEmpty != false }
        if stalled.isEmpty || able > voters.count / 2 { return false }
        add(.noWriteQuorum, shard, [], "only \(able) of the \(voters.count) voters of \(name(shard)) can write to disk")
        return true
    }

    /// All replicas run the same script, and a connection leak fills all nodes, so each of those is one finding.
    private mutating func assessAdmission(in shard: ShardHealth) {
        if let (nodes, worst) = Self.worst(\.busyScriptSeconds, from: 1, in: shard.nodes) {
            add(
                .scriptBusy, shard, nodes,
                "a script has run for \(Self.duration(worst.busyScriptSeconds)) on \(Self.names(nodes))")
        }
        if let (nodes, worst) = Self.worst(\.reachedClientLimit, from: 1, in: shard.nodes) {
            add(.clientLimit, shard, nodes, "maxclients (\(worst.reachedClientLimit)) is reached on \(Self.names(nodes))")
        }
        if let (nodes, worst) = Self.worst(\.pauseSeconds, from: 1, in: shard.nodes) {
            let rest: String = Self.duration(worst.pauseSeconds)
            add(.clientsPaused, shard, nodes, "CLIENT PAUSE lasts another \(rest) on \(Self.names(nodes))")
        }
    }

    /// The nodes whose value is at least `threshold`, and the report with the highest value; nil if there are none.
    private static func worst(_ value: (NodeReport) -> Int, from threshold: Int, in nodes: [ShardHealth.Node]) -> (
        nodes: [Int], report: NodeReport
    )? {
        let affected: [ShardHealth.Node] = nodes.filter { $0.report.map(value) ?? 0 >= threshold }
        return affected.compactMap(\.report).max { value($0) < value($1) }.map { (affected.map(\.id), $0) }
    }

    private mutating func assessLinks(to shard: ShardHealth, from witnesses: [NodeObservation]) {
        let cutOff: [NodeObservation] = witnesses.filter { $0.report?.refusedShards.contains(shard.id) == true }
        if cutOff.isEmpty { return }
        let reason: String = cutOff.first { $0.report?.refusedShards.first == shard.id }?.report?.unreachableReason ?? ""
        let detail: String = "\(Self.names(cutOff.map(\.id))) can't reach the leader of shard \(shard.id)"
        add(.shardLinkDown, shard, cutOff.map(\.id), reason.isEmpty ? detail : "\(detail): \(reason)")
    }

    /// What all replicas have in common is reported once.
    private mutating func assessState(of shard: ShardHealth, _ report: NodeReport) {
        if report.refusesForMemory {
            let reason: String = report.memoryWarning.isEmpty ? "writes are refused" : report.memoryWarning
            add(.outOfMemory, shard, [], "\(name(shard)) is out of memory, so \(reason)")
        } else if !report.evicts && report.maxmemory > 0 && report.keyBytes >= report.maxmemory - report.maxmemory / 10 {
            add(
                .memoryLow, shard, [], "the keys of \(name(shard)) use \(report.keyBytes * 100 / report.maxmemory) % of maxmemory"
            )
        }
        if report.onceHeldSeconds < report.oncePromisedSeconds {
            let times: String = "\(report.onceHeldSeconds) s instead of \(report.oncePromisedSeconds) s"
            add(.onceWindowShort, shard, [], "\(name(shard)) remembers KV.ONCE ids for only \(times)")
        }
        // A follower alone sees the read-only scripts of its clients.
        if let rule = shard.nodes.compactMap(\.report?.suggestedRule).first(where: { !$0.isEmpty }) {
            add(.scriptRefused, shard, [], "\(name(shard)) has refused a script or SORT whose keys need one tag", naming: rule)
        }
        if let (nodes, _) = Self.worst(\.oversizedIndexes, from: 1, in: shard.nodes) {
            add(.indexOversized, shard, nodes, "a search index doesn't fit into the memory of \(Self.names(nodes))")
        }
        if report.refusesForDisk { add(.diskFull, shard, [], "\(name(shard)) refuses writes for lack of disk space") }
        if shard.current?.hasOldLocks == true && copySeconds < NodeReport.stallSeconds {
            add(.locksStuck, shard, [], "a transaction across shards keeps keys of \(name(shard)) locked")
        }
        if report.causalLeadMilliseconds > Self.causalLeadMillisecondsMax {
            let lead: String = Self.duration(report.causalLeadMilliseconds / 1000)
            add(.causalTimeAhead, shard, [], "the causal time of \(name(shard)) is \(lead) ahead of its clock")
        }
        if report.movePhase.isEmpty { return }
        let peer: Int = report.moveSource == shard.id ? report.moveTarget : report.moveSource
        let move: String = "the move from shard \(report.moveSource) to shard \(report.moveTarget)"
        if shard.state == .available && peer < shards.count && shards[peer].state == .unavailable {
            add(.moveStuck, shard, [], "\(move) waits for shard \(peer)")
        } else if report.moveStalledSeconds >= Self.moveStallSeconds {
            add(.moveStuck, shard, [], "\(move) has made no progress for \(Self.duration(report.moveStalledSeconds))")
        }
    }

    // MARK: nodes

    private mutating func assess(_ node: ShardHealth.Node, in shard: ShardHealth) {
        func note(_ kind: FindingKind, _ text: String) { add(kind, shard, [node.id], "node \(node.id)\(text)") }
        let reason: String = node.reason.isEmpty ? "" : ": \(node.reason)"
        switch node.state {
        case .serving: break
        case .down: note(.nodeDown, node.downSeconds.map { " has been down for \(Self.duration($0))" } ?? " is down")
        case .unknown: note(.notVisible, " can't be assessed\(reason)")
        case .refusing where node.report?.isDiskStalled == true && node.report?.outOfService.isEmpty == true:
            note(.diskStalled, reason)
        case .refusing:
            let hasOwnReason: Bool = node.report?.outOfService.isEmpty == false
            if shard.state != .unavailable || hasOwnReason { note(.nodeNotServing, " is not serving\(reason)") }
        }
        guard let report = node.report else { return }
        for other in shard.nodes where other.id != node.id && other.report != nil {
            guard let seconds = report.secondsUnlinked(from: other.id), seconds >= Self.linkGraceSeconds else { continue }
            // Both ends must agree, because a node that has just restarted has not been dialled yet.
            let reverse: Int = other.report?.secondsUnlinked(from: node.id) ?? 0
            if node.id < other.id && reverse >= Self.linkGraceSeconds {
                add(.linkDown, shard, [node.id, other.id], "nodes \(node.id) and \(other.id) are not connected")
            }
        }
        if shard.nodes.contains(where: { $0.report?.lagging.contains(node.id) == true }) {
            note(.nodeLagging, " is far behind the log of \(name(shard))")
        }
        if report.recentCrashes >= Self.crashLoopCrashesMin {
            let window: String = Self.duration(NodeReport.crashWindowSeconds)
            note(.nodeCrashing, " has crashed or been killed \(report.recentCrashes) times in the last \(window)")
        }
        if report.divergedIndex > 0 { note(.replicaDiverged, " differed from the majority at entry \(report.divergedIndex)") }
        if !report.storageWarning.isEmpty {
            let kind: FindingKind = report.hasDigestConflict ? .replicasDisagree : report.isDiskLow ? .diskLow : .storageProblem
            note(kind, ": \(report.storageWarning)")
        }
        if !report.memoryWarning.isEmpty && !report.refusesForMemory { note(.memoryLow, ": \(report.memoryWarning)") }
        if !report.accessWarning.isEmpty { note(.openAccess, ": \(report.accessWarning)") }
        for (expiry, subject) in [(report.certificateExpiry, "a certificate"), (report.authorityExpiry, "a CA certificate")]
        where expiry > 0 {
            let remaining: Int = (expiry - report.time) / 1000
            if remaining <= 0 {
                note(.certificateExpired, " has \(subject) that expired \(Self.duration(-remaining)) ago")
            } else if remaining < Self.certificateNoticeSeconds {
                note(.certificateExpiring, " has \(subject) that expires in \(Self.duration(remaining))")
            }
        }
    }

    // MARK: what clients experience

    /// The findings that can explain a wait or a refusal: in any node that uses the shard, and only in the nodes that they name.
    private static let shardCauses: [FindingKind] = [
        .shardLost, .noQuorum, .noWriteQuorum, .noNodeServing, .outOfMemory, .diskFull, .locksStuck, .scriptBusy, .moveStuck,
    ]
    private static let nodeCauses: [FindingKind] = [
        .shardLinkDown, .diskStalled, .nodeNotServing, .linkDown, .nodeLagging, .clientLimit,
    ]

    private static let readObstacles: [FindingKind] = [.shardLost, .noQuorum, .shardLinkDown, .scriptBusy, .requestsStuck]

    /// These are findings whether or not another one explains them, so that an unforeseen cause is never healthy.
    private mutating func assessSymptoms() {
        let unexplainedFrom: Int = copySeconds + NodeReport.stallSeconds
        let waited: (NodeReport) -> Int = {
            max($0.requestWaitSeconds, $0.crossShardWaitSeconds >= unexplainedFrom ? $0.crossShardWaitSeconds : 0)
        }
        if let (nodes, worst) = Self.worst(waited, from: NodeReport.stallSeconds, in: self.nodes) {
            let shard: Int? = waited(worst) == worst.requestWaitSeconds ? worst.awaitedShards.first : nil
            let target: String = shards.count > 1 ? shard.map { " for shard \($0)" } ?? "" : ""
            let wait: String = "have waited up to \(Self.duration(waited(worst)))\(target)"
            let cause: String = cause(on: nodes, in: shard, besides: [.outOfMemory, .clientLimit])
            add(.requestsStuck, nil, nodes, "requests on \(Self.names(nodes)) \(wait); \(cause)")
        }
        if let (nodes, worst) = Self.worst(\.refusingSeconds, from: NodeReport.stallSeconds, in: self.nodes) {
            let count: Int = self.nodes.reduce(0) { $0 + (nodes.contains($1.id) ? $1.report?.refusedRequests ?? 0 : 0) }
            let refusals: String = "\(count) requests in \(Self.duration(worst.refusingSeconds)) (last: \(worst.lastRefusal))"
            add(
                .requestsRefused, nil, nodes,
                "\(Self.names(nodes)) refused \(refusals); \(cause(on: nodes, in: nil, besides: []))")
        }
    }

    /// - Parameter shard: the only shard that the requests need; nil if that is unknown.
    private func cause(on nodes: [Int], in shard: Int?, besides excluded: [FindingKind]) -> String {
        let found: HealthFinding? = orderedFindings.first { finding in
            if excluded.contains(finding.kind) { return false }
            if Self.shardCauses.contains(finding.kind) { return shard == nil || finding.shard == shard }
            return Self.nodeCauses.contains(finding.kind) && finding.nodes.contains(where: nodes.contains)
        }
        return found.map { "the likely cause is \($0.kind.name)" } ?? "no cause is known"
    }

    // MARK: the whole cluster

    /// Many nodes refuse the same process, which is one finding.
    private mutating func assessRefusals(by observations: [NodeObservation]) {
        let reports: [NodeReport] = observations.compactMap(\.report).filter { !$0.refusedNodes.isEmpty }
        guard let first = reports.first else { return }
        let refused: [Int] = Set(reports.flatMap(\.refusedNodes)).ordered()
        add(.nodeRefused, nil, refused, "the cluster refuses \(Self.names(refused)): \(first.refusalReason)")
    }

    private mutating func assessChangeStreams() {
        for shard in shards {
            guard let report = shard.current else { continue }
            if report.hasLostChanges {
                let minutes: Int = NodeReport.changeLossSeconds / 60
                add(.changesLost, shard, [], "\(name(shard)) has lost entries of a change stream in the last \(minutes) minutes")
            }
            if report.changeLagSeconds >= NodeReport.stallSeconds {
                add(.changesDelayed, shard, [], "entries have waited in \(name(shard)) for \(report.changeLagSeconds) s")
            }
        }
    }

    private mutating func assessImport() {
        if shards.contains(where: { $0.current?.isImportAbandoned == true }) {
            add(.importAbandoned, nil, [], "a live import has failed or lost its importer, and expiry is still off")
        } else if shards.contains(where: { $0.best?.isImporting == true }) {
            add(.importActive, nil, [], "a live import is active, so expiry is off")
        }
    }

    /// Shard 0's version ends a hold, so a node that lags may still report one.
    private mutating func assessHold() {
        let reached: Int = shards[0].nodes.reduce(1) { max($0, $1.report?.clusterVersion ?? 0) }
        guard let held = nodes.compactMap(\.report?.heldVersion).filter({ $0 >= reached }).min() else { return }
        add(.upgradeHeld, nil, [], "the cluster is held at version \(held)")
        for shard in shards {
            let lacking: [Int] = shard.nodes.filter { $0.report?.heldVersion == held && $0.report?.ownHeldVersion != held }.map(
                \.id)
            if let version = shard.nodes.compactMap(\.report?.clusterVersion).max(), version > held {
                add(.holdMissing, shard, [], "\(name(shard)) already has version \(version), and can't go back")
            } else if !lacking.isEmpty {
                add(.holdMissing, shard, lacking, "--hold-version \(held) is missing on \(Self.names(lacking))")
            }
        }
    }

    private mutating func assessBackups(_ backup: NodeReport.Backup, now: Int) {
        if backup.intervalSeconds == 0 { return add(.noBackup, nil, [], "no backup schedule reports to this cluster") }
        if backup.hasReplacedHistory {
            add(.historyReplaced, nil, [], "this cluster has replaced an earlier one in its backup directory, and lacks its data")
        }
        let age: Int = (now - (backup.snapshotAt > 0 ? backup.snapshotAt : backup.firstReportAt)) / 1000
        let last: String =
            backup.snapshotAt > 0 ? "the last verified backup is \(Self.duration(age)) old" : "there is no verified backup yet"
        let failure: String = backup.failure.isEmpty ? "" : ", and the last attempt failed: \(backup.failure)"
        if age > 2 * backup.intervalSeconds + Self.backupGraceSeconds {
            add(.backupOverdue, nil, [], last + failure)
        } else if !failure.isEmpty {
            add(.backupFailed, nil, [], last + failure)
        }
        let lag: Int = (now - backup.archivedAt) / 1000
        if backup.archivedAt > 0 && (lag > Self.archiveAgeSecondsMax || !backup.archiveFailure.isEmpty) {
            let reason: String = backup.archiveFailure.isEmpty ? "" : ": \(backup.archiveFailure)"
            add(.archiveStopped, nil, [], "the log archive was last complete \(Self.duration(lag)) ago\(reason)")
        }
        let copyAge: Int = (now - (backup.copiedAt > 0 ? backup.copiedAt : backup.remoteSince)) / 1000
        let deletionsFail: Bool = backup.copyFailure.utf8.starts(with: NodeReport.Backup.deletionPrefix.utf8)
        if deletionsFail { add(.remoteNotTrimmed, nil, [], backup.copyFailure) }
        let copyFailure: String = deletionsFail ? "" : backup.copyFailure
        if backup.remoteSince > 0 && (copyAge > Self.archiveAgeSecondsMax || !copyFailure.isEmpty) {
            let state: String = backup.copiedAt > 0 ? "is \(Self.duration(copyAge)) old" : "is not complete yet"
            let reason: String = copyFailure.isEmpty ? "" : ": \(copyFailure)"
            add(.remoteCopyBehind, nil, [], "the off-site copy of the backups \(state)\(reason)")
        }
    }

    // MARK: text

    private func name(_ shard: ShardHealth) -> String { shards.count == 1 ? "the cluster" : "shard \(shard.id)" }

    static func names(_ ids: [Int], of noun: String = "node") -> String {
        let listed: String = ids.prefix(5).map { String($0) }.joined(separator: ", ")
        return ids.count == 1 ? "\(noun) \(listed)" : "\(noun)s \(listed)" + (ids.count > 5 ? " and \(ids.count - 5) more" : "")
    }

    static func duration(_ seconds: Int) -> String {
        if seconds < 120 { return "\(max(0, seconds)) s" }
        if seconds < 7200 { return "\(seconds / 60) min" }
        return seconds < 172_800 ? "\(seconds / 3600) h" : "\(seconds / 86_400) days"
    }
}
