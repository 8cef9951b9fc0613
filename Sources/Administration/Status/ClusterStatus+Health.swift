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
                let silence: String =
                    node.reason.nilIfEmpty ?? (node.state == .running ? "it sends no report" : node.state.rawValue)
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
    /// Nil if the node did not respond.
    var report: NodeReport? { state == .running ? text("report").flatMap(NodeReport.init(text:)) : nil }
}
