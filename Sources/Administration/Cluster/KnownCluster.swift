import ArgumentParsing
import Base
import Client
import Storage

/// Clusters that are not on this machine alone: any node says where the others take clients, as far as it has links with them.
extension ClusterFile {
    /// The cluster that is meant: that of the server in `--server`, or the one in `--data`.
    static func chosen(_ values: Values) throws(Failure) -> ClusterFile {
        guard let server = values[ifGiven: Tool.server] else { return try ClusterDirectory(values[Tool.data]).file() }
        return try ClusterFile(of: try server.status())
    }

    /// What the operator named it by, for messages.
    static func place(_ values: Values) -> String { values[ifGiven: Tool.server].map { "\($0)" } ?? values[Tool.data] }

    /// The cluster as it is now: nodes may have come since, or have moved. Those that are away stay in it.
    func renewed() -> ClusterFile {
        for node in nodes {
            guard let status = try? NodeStatus(of: node.client), var now = try? ClusterFile(of: status),
                now.clusterID == clusterID
            else { continue }
            now.nodes += nodes.filter { known in !now.nodes.contains { $0.id == known.id } }
            now.nodes.sort { $0.id < $1.id }
            return now
        }
        return self
    }

    /// The cluster of a node that has answered.
    private init(of node: NodeStatus) throws(Failure) {
        guard let clusterID = node.text("cluster-id").flatMap({ ClusterID(text: $0) }) else {
            throw Failure("\(node.client) did not report its cluster ID")
        }
        try self.init(Request(nodes: 1), clusterID: clusterID)
        nodes = [Node(id: node.id, client: node.client, peer: node.client, directory: "")]
        let connection = try Connection(to: node.client)
        let reply = try connection.ask(["INFO", "replication"], deadline: monotonicNow() + .milliseconds(1000))
        for line in (reply.text ?? "").split(whereSeparator: \.isNewline) where line.hasPrefix("slave") {
            var fields: [Substring: Substring] = [:]
            for field in line.drop(while: { $0 != ":" }).dropFirst().split(separator: ",") {
                let sides = field.split(separator: "=", maxSplits: 1)
                if sides.count == 2 { fields[sides[0]] = sides[1] }
            }
            guard let id = fields["node"].flatMap({ Int($0) }), let host = fields["ip"],
                let port = fields["port"].flatMap({ UInt16($0) })
            else { continue }
            let address = Address(host: String(host), port: port)
            nodes.append(Node(id: id, client: address, peer: address, directory: ""))
        }
        // Releases without KV.MEMBER have INFO alone; a user for backups may have KV.MEMBER LIST alone.
        if reply.isError {
            guard let members = ClusterMember.known(to: node.client) else {
                throw Failure("\(node.client) did not list the other nodes: \(reply.text ?? "error")")
            }
            for member in members where member.id != node.id && member.isLinked {
                if let client = member.client { nodes.append(Node(id: member.id, client: client, peer: client, directory: "")) }
            }
        }
        nodes.sort { $0.id < $1.id }
    }
}

extension ClusterStatus {
    /// Asks the nodes of a cluster wherever they are.
    init(asking cluster: ClusterFile, timeout: Nanoseconds = .milliseconds(1000)) {
        self.init(
            cluster.nodes.map { node in
                var status = NodeStatus(id: node.id, client: node.client, peer: nil, process: nil, state: .running)
                status.ask(timeout: timeout)
                return status
            })
    }
}
