import Base
import Client
import Database
import RESP

/// A leader's reply to KV.SHARD LINKS: which nodes of another shard reach it, and why others don't.
struct ShardLinkReport {
    private static let shownProblemsMax: Int = 8

    let hasLeader: Bool
    /// 0 if it is unknown.
    let memberCount: Int
    let nodes: [Int]
    let problems: [String]

    init(_ reply: Reply) {
        hasLeader = reply.number(named: "leader") ?? 0 > 0
        memberCount = reply.number(named: "members") ?? 0
        nodes = (reply.value(named: "nodes")?.elements ?? []).compactMap {
            if case .integer(let id) = $0 { Int(id) } else { nil }
        }
        problems = (reply.value(named: "problems")?.elements ?? []).compactMap(\.text).map { printable($0) }
    }

    static func ask(_ asked: ShardID, about shard: ShardID, _ service: ShardService) throws(Failure) -> ShardLinkReport {
        ShardLinkReport(try service.ask(asked, ["KV.SHARD", "LINKS", "\(shard)"]))
    }

    var isComplete: Bool { hasLeader && nodes.count >= memberCount }

    /// What is missing, and on further lines why.
    func text(of shard: ShardID, seenFrom asked: ShardID) -> String {
        let list: String = nodes.map { "\($0)" }.joined(separator: ", ")
        let summary: String =
            nodes.isEmpty
            ? "no node of shard \(shard) reaches the leader of shard \(asked)"
            : hasLeader
                ? "only \(nodes.count) of the \(memberCount) nodes of shard \(shard) reach the leader of shard \(asked) (\(list))"
                : "shard \(shard) has no leader among the nodes that reach the leader of shard \(asked) (\(list))"
        return summary + problems.suffix(ShardLinkReport.shownProblemsMax).map { "\n  \($0)" }.joined()
    }

    /// Asks a node of the new shard why it doesn't reach shard 0.
    static func view(ofNewNode address: Address, clusterID: String) -> String {
        do throws(Failure) {
            let status: NodeStatus = try NodeStatus(of: address)
            if let found = status.text("cluster-id"), found != clusterID {
                return "the node at \(address) has the cluster ID \(printable(found)), not \(clusterID)"
            }
            let connection: Connection = try Connection(to: address)
            let reply: Reply = try connection.ask(["INFO", "sharding"], deadline: monotonicNow() + .milliseconds(2000))
            if reply.isError { return "the node at \(address) answers: \(printable(reply.text ?? "error"))" }
            let lines: [Substring] = (reply.text ?? "").split(whereSeparator: \.isNewline)
            if lines.isEmpty { return "the node at \(address) was not started with --new-shard" }
            let row: Substring? = lines.first { $0.hasPrefix("shard_unreachable0:") }
            return
                "node \(status.id) reports about shard 0: \(printable(String(row?.split(separator: "=").last ?? "no problem")))"
        } catch { return error.message }
    }
}
