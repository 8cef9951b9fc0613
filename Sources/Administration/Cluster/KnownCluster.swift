import ArgumentParsing
import Base
import Client
import Database
import Storage
import Transfer

/// Discovers a remote cluster. Any node reports the client addresses of the peers it is connected to.
///
/// An address in `--server` takes precedence over the reported one, which may be valid only inside a container network.
extension ClusterFile {
    /// The cluster of `--server` if given, otherwise the local cluster in `--data`.
    static func chosen(_ values: Values) throws(Failure) -> ClusterFile {
        guard let server = values[ifGiven: Tool.server] else { return try ClusterDirectory(values[Tool.data]).file() }
        let node: NodeStatus = try server.status()
        return try ClusterFile(of: node, given: server.addresses, failed: server.addresses.prefix { $0 != node.client })
    }

    /// How the operator specified the cluster, for messages.
    static func place(_ values: Values) -> String { values[ifGiven: Tool.server].map { "\($0)" } ?? values[Tool.data] }

    /// Rediscovers the cluster, because nodes may have joined or moved. Unreachable nodes are kept, unless their shard was removed.
    func rediscovered() -> ClusterFile {
        let known: [Address] = candidates().map(\.client)
        let addresses: [Address] = known + givenAddresses.filter { !known.contains($0) }
        var failed: [Address] = []
        for (address, result) in Fanout.inTurn(addresses, { (address) throws(Failure) in try NodeStatus(of: address) }) {
            guard let status = try? result.get(), var now = try? ClusterFile(of: status, given: givenAddresses, failed: failed),
                now.clusterID == clusterID
            else {
                failed.append(address)
                continue
            }
            // A cluster never becomes unsharded again, so that node has lost its data.
            if settledShards.count > 1 && now.shardCount == nil && ClusterFile.isUnsharded(address) { continue }
            let (shards, found): (Set<ShardID>, Set<Int>) = (Set(now.shards), Set(now.nodes.map(\.id)))
            let unreachable: [Node] = nodes.filter { shards.contains(shard(ofNode: $0.id)) && !found.contains($0.id) }
            now.nodes += unreachable
            now.suspects.formUnion(unreachable.map(\.id))
            now.nodes.sort { $0.id < $1.id }
            return now
        }
        return self
    }

    /// This cluster with only some of its nodes, chosen by ID.
    func keeping(_ isKept: (Int) -> Bool) -> ClusterFile {
        var cluster: ClusterFile = self
        cluster.nodes = nodes.filter { isKept($0.id) }
        return cluster
    }

    mutating func noteSuspects(in status: ClusterStatus) {
        suspects = Set(status.nodes.filter { $0.state != .running }.map(\.id))
    }

    /// False if the node doesn't say.
    static func isUnsharded(_ address: Address) -> Bool {
        let section = try? Connection(to: address).ask(["INFO", "sharding"], deadline: monotonicNow() + .milliseconds(2000))
        return section?.isError == false && section?.text?.isEmpty == true
    }

    /// Discovers the cluster through a node that has responded.
    ///
    /// - Parameter failed: the addresses that were just tried in vain.
    private init(of node: NodeStatus, given: [Address], failed: [Address]) throws(Failure) {
        guard let clusterID = node.text("cluster-id").flatMap({ ClusterID(text: $0) }) else {
            throw Failure("\(node.client) did not report its cluster ID")
        }
        try self.init(Request(nodes: 1), clusterID: clusterID)
        nodes = [Node(id: node.id, client: node.client, peer: node.client, directory: "")]
        let connection = try Connection(to: node.client)
        let reply = try connection.ask(["INFO", "replication"], deadline: monotonicNow() + .milliseconds(1000))
        let info: ServerInfo = ServerInfo(reply.text ?? "")
        for name in info.fields.keys where name.hasPrefix("slave") {
            guard let id = info.text("node", in: name).flatMap({ Int($0) }), let address = info.address(in: name) else {
                continue
            }
            nodes.append(Node(id: id, client: address, peer: address, directory: ""))
        }
        // A user may be allowed only one of INFO and KV.MEMBER LIST.
        if reply.isError {
            guard let members = ClusterMember.known(to: node.client) else {
                throw Failure("\(node.client) did not list the other nodes", reply: reply)
            }
            for member in members where member.id != node.id && member.isLinked {
                if let client = member.client { nodes.append(Node(id: member.id, client: client, peer: client, directory: "")) }
            }
        }
        if let shards = try connection.askForShards() { addOtherShards(try ShardListing.all(in: shards), besides: node.id) }
        givenAddresses = given
        prefer(given.filter { !failed.contains($0) })
        suspects.formUnion(nodes.filter { failed.contains($0.client) }.map(\.id))
        nodes.sort { $0.id < $1.id }
    }

    private mutating func addOtherShards(_ listings: [ShardListing], besides id: Int) {
        shardCount = listings.count
        for member in listings.filter({ $0.shard != ShardID(ofNode: id) }).flatMap(\.members) {
            let client: Address = member.client ?? NodeStatus.unknownAddress
            nodes.append(Node(id: member.id, client: client, peer: client, directory: ""))
            if !member.isLinked { suspects.insert(member.id) }
        }
    }

    /// Asks each given address which node it leads to, and uses it for that node.
    private mutating func prefer(_ given: [Address]) {
        let others: [Address] = given.filter { address in !nodes.contains { $0.client == address } }
        for (address, found) in zip(others, Fanout.map(others) { try? NodeStatus(of: $0) }) {
            guard let status = found, status.text("cluster-id") == clusterID,
                !nodes.contains(where: { $0.id == status.id && given.contains($0.client) })
            else { continue }
            nodes.removeAll { $0.id == status.id }
            nodes.append(Node(id: status.id, client: address, peer: address, directory: ""))
        }
    }
}

extension ClusterStatus {
    /// Queries every node over the network, without looking at local processes.
    init(asking cluster: ClusterFile, timeout: Nanoseconds = .milliseconds(1000)) {
        self.init(
            Fanout.map(cluster.nodes) { node in
                var status = NodeStatus(id: node.id, client: node.client, peer: nil, process: nil, state: .running)
                if status.clientText == nil {
                    (status.state, status.reason) = (.unreachable, "its client address is unknown")
                } else {
                    status.ask(timeout: timeout)
                }
                // KV.SHARDS also lists the last known addresses of disconnected nodes, which another cluster may have taken.
                if cluster.shardCount != nil, let found = status.text("cluster-id"), found != cluster.clusterID {
                    (status.state, status.fields) = (.unreachable, [])
                    status.reason = "\(node.client) leads to a node of another cluster, \(found)"
                }
                return status
            }, shardCount: cluster.shardCount)
    }
}
