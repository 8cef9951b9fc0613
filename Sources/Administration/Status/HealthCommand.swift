import ArgumentParsing
import Client
import Health

/// `kvctl health`: the assessment, confirmed by a disk write on each node and by reads, with an exit code for scripts.
struct HealthCommand {
    private static let all: Flag = Flag("all", help: "Also exit with 1 if any member is unavailable, as between two restarts.")
    private static let strict: Flag = Flag("strict", help: "Exit with 1 unless the verdict is 'healthy'.")

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "health", on: .server, abstract: "Lists the cluster's problems, and exits with 1 if it has no quorum.",
        discussion: """
            It prints a verdict (healthy, unknown, degraded or critical) and the findings, each with its impact and what to do. \
            Each node that knows a leader must also finish a durable write to its log, which changes no data. \
            It is then sent a read (DBSIZE), which it answers only after a quorum has confirmed the \
            leader. The exit code is 1 if no node answers, or if no quorum can write. In a sharded cluster the read involves every \
            shard, so one shard without a leader is enough. In a large cluster only some nodes are sent the read; the others \
            must have caught up with their leader, and reach every shard.
            """,
        declares: [all, strict], action: .health)

    private let status: ClusterStatus
    private let assessment: HealthAssessment
    /// The members that did not answer a read of all shards.
    private var problems: [(node: Int, reason: String)] = []

    private var availableCount: Int { assessment.nodes.count - problems.count }
    /// A shard whose nodes are not even known may have unavailable members too.
    private var isComplete: Bool { problems.isEmpty && assessment.shards.allSatisfy { !$0.nodes.isEmpty } }

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let health: HealthCommand = try HealthCommand(try ClusterStatus.chosen(values))
        health.report.print(values)
        if health.availableCount == 0 || values[all] && !health.isComplete { return 1 }
        return values[strict] && health.assessment.severity > .notice ? 1 : 0
    }

    private init(_ first: ClusterStatus) throws(Failure) {
        let proof: WriteProof = WriteProof(first)
        let status: ClusterStatus = proof.status
        self.status = status
        let reported: HealthAssessment = status.assessment
        var failures: [Int: String] = proof.failures
        var failedRead: FailedRead?
        // During an outage, the read would say nothing about a single node.
        if HealthCommand.outage(in: reported) == nil {
            let serving: Set<Int> = Set(reported.nodes.filter { $0.state == .serving && failures[$0.id] == nil }.map(\.id))
            let reads: ReadProof = try ReadProof(
                of: status.nodes.filter { serving.contains($0.id) }, in: status, shardCount: reported.shards.count)
            failures.merge(reads.failures) { earlier, _ in earlier }
            failedRead = reads.outage
        }
        assessment = status.assessment(failedProbes: failures, failedRead: failedRead)
        let outage: String? = HealthCommand.outage(in: assessment) ?? failedRead?.reason
        for node in assessment.nodes {
            if node.state != .serving {
                problems.append((node.id, node.reason.isEmpty ? "its client address is unknown" : node.reason))
            } else if let outage {
                problems.append((node.id, "it can't serve all keys: \(outage)"))
            }
        }
    }

    private static func outage(in assessment: HealthAssessment) -> String? {
        assessment.findings.first { [.noQuorum, .noWriteQuorum, .shardLost].contains($0.kind) }?.detail
    }

    /// `available` and `problems` describe only the probes, like the exit code. `health` keeps its three values.
    private var report: Report {
        let isHealthy: Bool = isComplete && assessment.severity != .critical
        let health: String = availableCount == 0 ? "unavailable" : isHealthy ? "healthy" : "degraded"
        let list: [Fields] = problems.map { ["node": $0.node, "reason": $0.reason] }
        var fields: Fields = [
            "health": health, "leader": status.knownLeader, "members": assessment.nodes.count, "available": availableCount,
            "problems": list, "serving": assessment.nodes.count { $0.state == .serving },
        ]
        fields += StatusText.shardFields(status) + FindingText.fields(assessment, status)
        return Report(fields, text: FindingText.headline(assessment) + FindingText.text(assessment.groupedFindings, status))
    }
}
