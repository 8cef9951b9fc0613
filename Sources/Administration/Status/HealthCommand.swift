import ArgumentParsing
import Base
import Client
import Health
import RESP

/// `kvctl health`: the assessment, confirmed by a disk write and a read on each node, with an exit code for scripts.
struct HealthCommand {
    private static let all: Flag = Flag("all", help: "Also exit with 1 if any member is unavailable, as between two restarts.")
    private static let strict: Flag = Flag("strict", help: "Exit with 1 unless the verdict is 'healthy'.")
    private static let readTimeout: Nanoseconds = .milliseconds(2000)

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "health", on: .server, abstract: "Lists the cluster's problems, and exits with 1 if it has no quorum.",
        discussion: """
            It prints a verdict (healthy, unknown, degraded or critical) and the findings, each with its impact and what to do. \
            Each node that knows a leader must also finish a durable write to its log, which changes no data. \
            It is then sent a read (DBSIZE), which it answers only after a quorum has confirmed the \
            leader. The exit code is 1 if no node answers, or if no quorum can write. In a sharded cluster the read involves every shard, so one shard \
            without a leader is enough.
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
        // The read would say nothing about a single node.
        let outage: String? = reported.findings.first { [.noQuorum, .noWriteQuorum, .shardLost].contains($0.kind) }?.detail
        let serving: [Int] = reported.nodes.filter { $0.state == .serving }.map(\.id)
        var failures: [Int: String] = proof.failures
        for node in status.nodes where outage == nil && serving.contains(node.id) && failures[node.id] == nil {
            let isPaused: Bool = reported.nodes.contains { $0.id == node.id && $0.report?.pauseSeconds ?? 0 > 0 }
            failures[node.id] = try HealthCommand.probe(node, isPaused: isPaused)
        }
        assessment = status.assessment(failedProbes: failures)
        for node in assessment.nodes {
            if node.state != .serving {
                problems.append((node.id, node.reason.isEmpty ? "its client address is unknown" : node.reason))
            } else if let outage {
                problems.append((node.id, "it can't serve all keys: \(outage)"))
            }
        }
    }

    /// Why a node does not serve a read; nil if it does.
    ///
    /// - Throws: if the user may not read, because that says nothing about the cluster.
    private static func probe(_ node: NodeStatus, isPaused: Bool) throws(Failure) -> String? {
        let reply: Reply
        do throws(Failure) {
            reply = try Connection(to: node.client).ask(["DBSIZE"], deadline: monotonicNow() + readTimeout)
        } catch {
            if error.isTimeout && isPaused { return "CLIENT PAUSE holds its commands" }
            return error.isTimeout ? "no quorum confirmed a read within \(readTimeout.rawValue / 1_000_000) ms" : error.message
        }
        guard reply.isError, let text = reply.text else { return nil }
        if text.hasPrefix("NOPERM") { throw Failure("\(node.client): \(text). 'kvctl health' needs the permission +dbsize") }
        return text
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
        return Report(fields, text: FindingText.headline(assessment) + FindingText.text(assessment.findings, status))
    }
}
