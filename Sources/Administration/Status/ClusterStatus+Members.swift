import ArgumentParsing
import Base
import Client

/// Matches a status to the current membership: members that are down are included, and removed nodes are not.
extension ClusterStatus {
    /// Queries the cluster of `--server` if given, otherwise the local cluster in `--data`.
    static func chosen(_ values: Values) throws(Failure) -> ClusterStatus {
        let cluster = try ClusterFile.chosen(values)
        if values[ifGiven: Tool.server] != nil { return ClusterStatus(asking: cluster).matchingMembership().withSlots() }
        return query(ClusterDirectory(values[Tool.data]), cluster).matchingMembership().withSlots()
    }

    /// This status adjusted to the leader's member list, or to any node's list if there is no leader.
    ///
    /// - Parameter given: addresses to try for a member that is running but does not respond at its known address.
    func matchingMembership(given: [Address] = []) -> ClusterStatus {
        if shardCount != nil {
            let groups: [[NodeStatus]] = Fanout.map(shards) { group($0).matchingMembership(given: given).nodes }
            return ClusterStatus(groups.flatMap { $0 }, shardCount: shardCount)
        }
        guard let source = leader ?? nodes.first(where: { $0.state == .running }),
            let members = ClusterMember.known(to: source.client)
        else { return self }
        // A follower may not know of a new member yet, so only the leader's list can drop a node.
        var all = nodes.filter { node in !source.isLeader || node.state == .running || members.contains { $0.id == node.id } }
        for member in members where !all.contains(where: { $0.id == member.id }) {
            var node = NodeStatus(
                id: member.id, client: member.client ?? NodeStatus.unknownAddress, peer: Address(argument: member.peer),
                process: nil, state: .running)
            if member.isLinked && member.client != nil {
                node.ask()
            } else {
                node.state = .unreachable
                node.reason =
                    member.isLinked
                    ? "it accepts clients only from its own machine"
                    : "node \(source.id) is not connected to it at \(member.peer)"
                if member.client != nil { node.askWhetherLoading() }
            }
            all.append(node)
        }
        for member in members where member.isLinked {
            guard let place = all.firstIndex(where: { $0.id == member.id && $0.state == .unreachable && $0.process == nil })
            else { continue }
            let untried: [Address] = (given + [member.client].compactMap { $0 }).filter { !all.map(\.client).contains($0) }
            all[place] = all[place].relocated(among: untried, connectedTo: source)
        }
        for member in members {
            guard let place = all.firstIndex(where: { $0.id == member.id }) else { continue }
            all[place].noteListing(machine: member.machine, peer: member.peer)
        }
        return ClusterStatus(all.sorted { $0.id < $1.id })
    }
}

extension NodeStatus {
    /// Placeholder for a client address that no node knows.
    static let unknownAddress = Address(host: "", port: 0)

    /// This unreachable node at the first of `addresses` that leads to it, or else with advice.
    fileprivate func relocated(among addresses: [Address], connectedTo source: NodeStatus) -> NodeStatus {
        for address in addresses {
            guard let found = try? NodeStatus(of: address) else { continue }
            if found.id == id && found.text("cluster-id") == source.text("cluster-id") { return found }
        }
        var node: NodeStatus = self
        node.reason += "; node \(source.id) is connected to it. If its port is published at another address, add that to --server"
        return node
    }

    /// The client address; nil if unknown.
    var clientText: String? { client == NodeStatus.unknownAddress ? nil : "\(client)" }
}

extension ClusterMember {
    /// One node's member list; nil if the request fails.
    static func known(to address: Address) -> [ClusterMember]? {
        let timeout = Nanoseconds.milliseconds(1000)
        let reply = try? Connection(to: address).ask(["KV.MEMBER", "LIST"], deadline: monotonicNow() + timeout)
        return try? reply?.elements?.map { try ClusterMember($0) }
    }
}
