import Client
import Database
import Health

extension ClusterStatus {
    package var assessment: HealthAssessment { assessment(failedProbes: [:]) }

    /// - Parameter failedProbes: by node, why it did not answer a read.
    func assessment(failedProbes: [Int: String], failedRead: FailedRead? = nil) -> HealthAssessment {
        let reports: [NodeReport?] = nodes.map(\.report)
        // Without the permission for KV.SHARDS, only the reports show that there are shards.
        let isSharded: Bool = shardCount != nil || reports.contains { $0?.shardCount ?? 0 > 1 }
        return HealthAssessment(
            zip(nodes, reports).map { node, report in
                let silence: String = node.reason.isEmpty ? node.state.rawValue : node.reason
                var observation: NodeObservation = NodeObservation(
                    id: node.id, shard: isSharded ? ShardID(ofNode: node.id).rawValue : 0, report: report,
                    problem: report == nil ? silence : failedProbes[node.id] ?? "",
                    isStopped: node.state == .stopped || node.state == .paused)
                observation.machine = node.text("machine") ?? node.listedMachine
                observation.host = node.listedHost
                return observation
            }, failedRead: failedRead)
    }
}

extension NodeStatus {
    /// Nil if the node did not respond. For an older release, it has only what the other fields of KV.STATUS tell.
    var report: NodeReport? {
        if state != .running { return nil }
        if let report = text("report").flatMap(NodeReport.init(text:)) { return report }
        var report: NodeReport = NodeReport()
        report.isPartial = true
        report.role = text("role") ?? ""
        report.term = Int(number("term") ?? 0)
        report.leader = Int(number("leader") ?? 0)
        report.outOfService = text("standing-reason") ?? ""
        report.storageWarning = text("warning") ?? ""
        report.refusesForDisk = report.storageWarning.contains("writes are refused")
        report.memoryWarning = text("memory-warning") ?? ""
        report.refusesForMemory = report.memoryWarning.hasPrefix("writes are refused")
        report.accessWarning = text("access-warning") ?? ""
        // A leader lists its peers, but not which of them vote.
        for field in fields where field.name.hasPrefix("peer-") && field.name.hasSuffix("-active") {
            guard let peer = Int(field.name.dropFirst(5).dropLast(7)) else { continue }
            report.learners.append(peer)
            if number(field.name) == 0 { report.unlinked.append(peer) }
        }
        return report
    }
}
