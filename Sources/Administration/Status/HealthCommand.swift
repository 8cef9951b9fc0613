import ArgumentParsing
import Base
import Client
import RESP

/// `kvctl health`: one verdict on the cluster, with an exit code for scripts.
struct HealthCommand {
    private static let all: Flag = Flag("all", help: "Also exit with 1 if any member is unavailable, as between two restarts.")
    private static let readTimeout: Nanoseconds = .milliseconds(2000)

    static let command: ToolCommand<Tool.Action> = ToolCommand(
        "health", on: .server, abstract: "Checks that the cluster has a quorum, and exits with 1 if it does not.",
        discussion: """
            Each node that knows a leader is sent a read (DBSIZE), which it answers only after a quorum has confirmed the leader. \
            The cluster is 'healthy' if all members answer, 'degraded' if some do, and 'unavailable' if none does. In a sharded cluster the \
            read involves every shard, so one shard without a leader makes the cluster 'unavailable'.
            """,
        declares: [all], action: .health)

    private let leader: Int?
    private let status: ClusterStatus
    private let memberCount: Int
    private var problems: [(node: Int, reason: String)] = []

    private var availableCount: Int { memberCount - problems.count }
    private var verdict: String { availableCount == 0 ? "unavailable" : problems.isEmpty ? "healthy" : "degraded" }

    static func run(_ values: Values) throws(Failure) -> Int32 {
        let health: HealthCommand = try HealthCommand(try ClusterStatus.chosen(values))
        Console.output(values[Tool.json] ? health.json : health.text)
        return health.availableCount == 0 || values[all] && !health.problems.isEmpty ? 1 : 0
    }

    private init(_ status: ClusterStatus) throws(Failure) {
        leader = status.knownLeader
        self.status = status
        memberCount = status.nodes.count
        for node in status.nodes {
            if let reason = try HealthCommand.problem(of: node, in: status) { problems.append((node.id, reason)) }
        }
    }

    /// Why a node does not serve reads; nil if it does.
    ///
    /// - Throws: if the user may not read, because that says nothing about the cluster.
    private static func problem(of node: NodeStatus, in status: ClusterStatus) throws(Failure) -> String? {
        if node.state != .running { return node.reason.isEmpty ? node.state.rawValue : node.reason }
        if !node.reason.isEmpty { return node.reason }
        if node.number("leader") == 0 { return "it knows no leader" }
        if let shards = status.leaderlessShards { return "it can't serve all keys: \(shards)" }
        let reply: Reply
        do throws(Failure) {
            reply = try Connection(to: node.client).ask(["DBSIZE"], deadline: monotonicNow() + readTimeout)
        } catch {
            return error.isTimeout ? "no quorum confirmed a read within \(readTimeout.rawValue / 1_000_000) ms" : error.message
        }
        guard reply.isError, let text = reply.text else { return nil }
        if text.hasPrefix("NOPERM") { throw Failure("\(node.client): \(text). 'kvctl health' needs the permission +dbsize") }
        return text
    }

    private var text: String {
        let colour: Colour = availableCount == 0 ? .red : problems.isEmpty ? .green : .yellow
        let detail: String =
            availableCount == 0
            ? status.leaderlessShards ?? "a quorum of the nodes must be running and connected"
            : status.shardCount.map { "all \($0) shards have a leader" } ?? leader.map { "node \($0) is the leader" }
                ?? "no leader is known"
        let scope: String = availableCount == 0 && status.shardCount != nil ? " for commands on all shards" : ""
        return "\(colour.paint(verdict)): \(availableCount) of \(counted(memberCount, "node")) available\(scope); \(detail)\n"
            + problems.map { "  node \($0.node): \(printable($0.reason))\n" }.joined()
    }

    private var json: String {
        let list: [String] = problems.map { JSON.object([("node", "\($0.node)"), ("reason", JSON.string($0.reason))]) }
        let fields: [(String, String)] = [
            ("health", JSON.string(verdict)), ("leader", leader.map { "\($0)" } ?? "null"), ("members", "\(memberCount)"),
            ("available", "\(availableCount)"), ("problems", JSON.list(list)),
        ]
        return JSON.object(fields + StatusText.shardFields(status)) + "\n"
    }
}
