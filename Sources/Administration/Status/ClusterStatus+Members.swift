import ArgumentParsing
import Base
import Client

/// Which nodes a status has: the cluster's members, also those that are down, and not those that were removed.
extension ClusterStatus {
    /// Asks the cluster that is meant: that of `--server`, or the one in `--data`.
    static func chosen(_ values: Values) throws(Failure) -> ClusterStatus {
        let cluster = try ClusterFile.chosen(values)
        if values[ifGiven: Tool.server] != nil { return ClusterStatus(asking: cluster).ofMembers() }
        return gather(ClusterDirectory(values[Tool.data]), cluster).ofMembers()
    }

    /// The same, by the leader's list of members; by any node's where none leads.
    func ofMembers() -> ClusterStatus {
        guard let witness = leader ?? nodes.first(where: { $0.state == .running }),
            let members = ClusterMember.known(to: witness.client)
        else { return self }
        // A node that does not lead may not have heard of a new member yet.
        var all = nodes.filter { node in !witness.leads || node.state == .running || members.contains { $0.id == node.id } }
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
                    : "node \(witness.id) is not connected to it at \(member.peer)"
            }
            all.append(node)
        }
        return ClusterStatus(all.sorted { $0.id < $1.id })
    }
}

extension NodeStatus {
    /// In the place of a client address that no node can tell.
    static let unknownAddress = Address(host: "", port: 0)

    /// Where it takes clients; nil when that is not known.
    var clientText: String? { client == NodeStatus.unknownAddress ? nil : "\(client)" }
}

extension ClusterMember {
    /// The members as one node knows them; nil when it does not say.
    static func known(to address: Address) -> [ClusterMember]? {
        let timeout = Nanoseconds.milliseconds(1000)
        let reply = try? Connection(to: address, timeout: timeout).ask(["KV.MEMBER", "LIST"], deadline: monotonicNow() + timeout)
        return try? reply?.elements?.map { try ClusterMember($0) }
    }
}
