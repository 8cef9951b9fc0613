import ArgumentParsing
import Base
import Client
import Database
import Glibc
import Health

/// `kvctl status` and `kvctl cluster status`: the status of every node.
enum StatusCommand {
    /// Prints the table and the findings, or JSON; fails when no node is running.
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let status = try ClusterStatus.chosen(values)
        let assessment: HealthAssessment = status.assessment
        let findings: String = FindingText.headline(assessment) + FindingText.text(assessment.groupedFindings, status)
        Report(StatusText.fields(status), text: StatusText.table(status) + "\n" + findings).print(values)
        return status.nodes.contains { $0.state == .running } ? 0 : 1
    }
}

/// `kvctl transfer-leader`: moves leadership to another node without waiting for an election timeout.
enum TransferCommand {
    static let secondsMax: UInt64 = 10

    /// Sends the request to the leader and waits until a new leader appears.
    static func run(_ values: Values) throws(Failure) -> Int32 {
        let nodes = try Nodes(values)
        let all: ClusterStatus = try nodes.status()
        let shard: ShardID = try ShardChoice(number: values[ifGiven: Tool.shard], node: values[ifGiven: Tool.to]).shard(
            of: all.shardCount)
        let before: ClusterStatus = all.group(shard)
        guard let leader = before.leader else {
            // The leader may be one of the nodes that kvctl could not discover.
            if let known = before.nodes.compactMap({ $0.number("leader") }).first(where: { $0 > 0 }) {
                throw Failure("node \(before.nodes[0].id) is not the leader; point --server at node \(known)")
            }
            throw Failure("\(all.shardCount == nil ? "the cluster" : "shard \(shard)") has no leader; see 'kvctl status'")
        }
        let target = values[ifGiven: Tool.to]
        if let target, !nodes.mayHave(target) { throw .usage("there is no node \(target)") }
        if target == leader.id {
            // This makes it the operator's choice, which the leaders' spreading respects.
            _ = try Connection(to: leader.client).ask(
                ["KV.TRANSFER-LEADER", "\(leader.id)"], deadline: monotonicNow() + .milliseconds(1000))
            Console.output("node \(leader.id) is already the leader (term \(leader.text("term") ?? "?"))\n")
            return 0
        }
        let deadline = monotonicNow() + .milliseconds(secondsMax * 1000)
        let connection = try Connection(to: leader.client)
        let reply = try connection.ask(["KV.TRANSFER-LEADER"] + (target.map { ["\($0)"] } ?? []), deadline: deadline)
        if reply.isError { throw Failure("node \(leader.id): \(reply.text ?? "error")") }
        let started = monotonicNow()
        while monotonicNow() < deadline {
            if let status = try? nodes.status(of: shard, timeout: .milliseconds(500)),
                let now = successor(of: leader, in: status.group(shard))
            {
                if let target, now.id != target {
                    throw Failure(
                        "node \(now.id) won an election during the transfer and is now the leader instead of node \(target)")
                }
                let took = fixed(Double((monotonicNow() - started).rawValue) / 1e6, 0)
                Console.output("node \(now.id) is now the leader (term \(now.term)); the transfer took \(took) ms\n")
                return 0
            }
            poll(nil, 0, 10)
        }
        throw Failure("the transfer started, but no new leader appeared within \(secondsMax) s; see 'kvctl status'")
    }

    /// The new leader with the highest term that any node reports.
    private static func successor(of leader: NodeStatus, in status: ClusterStatus) -> (id: Int, term: Int64)? {
        var newest: (id: Int, term: Int64)?
        for node in status.nodes {
            guard let id = node.number("leader"), id > 0, id != leader.id, let term = node.number("term"),
                term > max(leader.number("term") ?? 0, newest?.term ?? 0)
            else { continue }
            newest = (Int(id), term)
        }
        return newest
    }

    /// The target cluster: remote (`--server`) or local (`--data`).
    private enum Nodes {
        case server(ClusterFile)
        case cluster(ClusterDirectory, ClusterFile)

        init(_ values: Values) throws(Failure) {
            if values[ifGiven: Tool.server] != nil {
                self = .server(try ClusterFile.chosen(values))
            } else {
                let directory = ClusterDirectory(values[Tool.data])
                self = .cluster(directory, try directory.file())
            }
        }

        /// Of all nodes, or only of one shard's.
        func status(of shard: ShardID? = nil, timeout: Nanoseconds = .milliseconds(1000)) throws(Failure) -> ClusterStatus {
            func part(of cluster: ClusterFile) -> ClusterFile {
                cluster.keeping { shard == nil || cluster.shard(ofNode: $0) == shard }
            }
            return switch self {
            case .server(let cluster): ClusterStatus(asking: part(of: cluster), timeout: timeout)
            case .cluster(let directory, let cluster): ClusterStatus.query(directory, part(of: cluster), timeout: timeout)
            }
        }

        /// False only for an ID that the local cluster lacks. For a remote cluster, the server validates the ID.
        func mayHave(_ id: Int) -> Bool {
            guard case .cluster(_, let cluster) = self else { return true }
            return cluster.nodes.contains { $0.id == id }
        }
    }
}
