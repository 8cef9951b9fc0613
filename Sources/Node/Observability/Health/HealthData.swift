import Base
import Database
import Health

/// An assessment as the dashboard's JSON, and as metrics.
struct HealthData {
    private typealias Fields = [(String, DashboardData.Value)]

    private let assessment: HealthAssessment
    private let view: NodeView

    init(_ assessment: HealthAssessment, _ view: NodeView) {
        self.assessment = assessment
        self.view = view
    }

    // MARK: metrics

    /// Every kind of finding has a sample, so that its series doesn't come and go.
    var metrics: String {
        var writer: PrometheusExporter.Writer = PrometheusExporter.Writer()
        writer.family("health", "gauge", "1 for the verdict on the whole cluster, as this node sees it.")
        for severity in Severity.allCases {
            writer.sample("health", [("state", severity.verdict)], severity == assessment.severity ? "1" : "0")
        }
        writer.family("findings", "gauge", "Current findings in the whole cluster, as this node sees it, by kind.")
        for kind in FindingKind.all {
            let count: Int = assessment.findings.count { $0.kind.name == kind.name }
            writer.sample("findings", [("finding", kind.name), ("severity", kind.severity.name)], "\(count)")
        }
        writer.family("node_findings", "gauge", "Those findings that concern this node, or its whole shard or cluster.")
        let own: [HealthFinding] = assessment.findings.filter {
            $0.nodes.isEmpty
                ? $0.shard ?? view.ownShard.rawValue == view.ownShard.rawValue : $0.nodes.contains(Int(view.id.rawValue))
        }
        for kind in FindingKind.all {
            writer.sample("node_findings", [("finding", kind.name)], "\(own.count { $0.kind.name == kind.name })")
        }
        writer.family("verified_backup_timestamp_seconds", "gauge", "Unix time of the schedule's last verified snapshot, or 0.")
        writer.sample("verified_backup_timestamp_seconds", [], "\((assessment.backup?.snapshotAt ?? 0) / 1000)")
        writer.family("archive_timestamp_seconds", "gauge", "Unix time at which the log archive was last complete, or 0.")
        writer.sample("archive_timestamp_seconds", [], "\((assessment.backup?.archivedAt ?? 0) / 1000)")
        writer.family("remote_copy_timestamp_seconds", "gauge", "Unix time up to which the backups are off-site, or 0.")
        writer.sample("remote_copy_timestamp_seconds", [], "\((assessment.backup?.copiedAt ?? 0) / 1000)")
        return writer.text
    }

    // MARK: JSON

    var json: String {
        DashboardData.object([
            ("verdict", .text(assessment.verdict)), ("time", .number(view.now.wall.milliseconds)),
            ("findings", .list(assessment.findings.map(finding))), ("backup", .encoded(assessment.backup.map(backup))),
            ("shards", .list(assessment.shards.map(shard))), ("groupedFindings", .list(assessment.groupedFindings.map(finding))),
        ])
    }

    private func number(_ value: Int?) -> DashboardData.Value { .encoded(value.map { String($0) }) }

    private func finding(_ finding: HealthFinding) -> String {
        DashboardData.object([
            ("name", .text(finding.kind.name)), ("severity", .text(finding.kind.severity.name)), ("shard", number(finding.shard)),
            ("nodes", .list(finding.nodes.map { String($0) })), ("detail", .text(finding.publicDetail)),
            ("impact", .text(finding.kind.impact)), ("advice", .text(finding.kind.advice)),
            ("machine", finding.machine.map { .text($0) } ?? .encoded(nil)),
        ])
    }

    private func backup(_ backup: NodeReport.Backup) -> String {
        DashboardData.object([
            ("every", number(backup.intervalSeconds)), ("snapshot", .text(backup.snapshot)),
            ("snapshotAt", number(backup.snapshotAt)), ("failure", .text(backup.failure)),
            ("archivedAt", number(backup.archivedAt)), ("archiveFailure", .text(backup.archiveFailure)),
            ("copiedAt", number(backup.copiedAt)), ("copyFailure", .text(backup.copyFailure)),
            ("reportedAt", number(backup.lastReportAt)),
        ])
    }

    private func shard(_ shard: ShardHealth) -> String {
        let map: SlotMap = view.context.topology.slots
        // Another node may know of a new shard first.
        let slots: SlotSet = shard.id < map.shardCount ? map.slots(of: ShardID(shard.id)) : SlotSet()
        let errors: Int = shard.nodes.reduce(0) { $0 + ($1.report?.errors ?? 0) }
        var fields: Fields = [
            ("id", number(shard.id)), ("state", .text(shard.state.rawValue)), ("leader", number(shard.leader ?? 0)),
        ]
        fields.append(("slots", .list(slots.ranges.map { "[\($0.lowerBound),\($0.upperBound - 1)]" })))
        fields.append(("commands", number(shard.best == nil ? nil : shard.commandsPerSecond)))
        fields.append(("errors", number(shard.best == nil ? nil : errors)))
        fields.append(("keys", number(shard.best?.keys)))
        fields.append(("keyBytes", number(shard.best?.keyBytes)))
        fields.append(("maxmemory", number(shard.best?.maxmemory)))
        fields.append(("move", .encoded(shard.best.flatMap(move))))
        fields.append(("nodes", .list(shard.nodes.map { node($0, in: ShardID(shard.id)) })))
        return DashboardData.object(fields)
    }

    private func move(_ report: NodeReport) -> String? {
        if report.movePhase.isEmpty { return nil }
        return DashboardData.object([
            ("from", number(report.moveSource)), ("to", number(report.moveTarget)), ("slots", .text(report.moveSlots)),
            ("phase", .text(report.movePhase)), ("permille", number(report.movePermille)),
        ])
    }

    /// If a whole shard is down, no peer reports since when. This node then uses the time at which it lost its own link.
    private func downSince(_ node: ShardHealth.Node, _ id: NodeID, in shard: ShardID) -> Int? {
        let now: Int = Int(view.now.wall.milliseconds)
        if let seconds = node.downSeconds { return now - seconds * 1000 }
        guard node.state == .down, let lostAt = view.transport(to: shard)[id]?.unlinkedSince else { return nil }
        // Zero is not a measured time; it only makes this node dial at once.
        if lostAt.nanoseconds == 0 || view.now.instant < lostAt { return nil }
        return now - Int((view.now.instant - lostAt).rawValue / 1_000_000)
    }

    private func node(_ node: ShardHealth.Node, in shard: ShardID) -> String {
        let id: NodeID = NodeID(UInt32(clamping: node.id))
        let peerAddress: String =
            shard == view.ownShard ? view.membership.address(of: id) : view.transport(to: shard)[id]?.address ?? ""
        let addresses: (client: ClientAddress?, http: ClientAddress?) = view.addresses(in: shard).displayed(
            of: id, peerAddress: peerAddress)
        var fields: Fields = [("id", number(node.id)), ("state", .text(node.state.rawValue)), ("reason", .text(node.reason))]
        fields.append(("downSince", number(downSince(node, id, in: shard))))
        fields += [("address", .text(addresses.client?.text ?? "")), ("dashboard", .text(addresses.http?.text ?? ""))]
        guard let report = node.report else { return DashboardData.object(fields) }
        let numbers: [(String, Int)] = [
            ("votes", report.voters.contains(node.id) ? 1 : 0), ("commands", report.commands),
            ("executed", report.writes + report.reads), ("errors", report.errors), ("slow", report.p99Microseconds),
            ("clients", report.clients), ("memory", report.memoryBytes), ("memoryLimit", report.memoryLimitBytes),
            ("diskFree", report.diskFreeBytes), ("uptime", report.uptimeSeconds),
        ]
        fields.append(("role", .text(report.role)))
        return DashboardData.object(fields + numbers.map { ($0.0, number($0.1)) })
    }
}
