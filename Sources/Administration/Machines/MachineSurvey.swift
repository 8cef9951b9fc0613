import Client
import Database

/// The nodes of a running cluster by machine, at one moment.
struct MachineSurvey {
    struct Node: Equatable {
        let id: Int
        var shard: ShardID = .first
        var machine: String
        var zone: String?
        /// The hosts of its peer address and its client address, as far as they are known.
        var hosts: [String] = []
        /// Nil unless it has answered kvctl.
        var client: Address?
        /// Whether it has answered kvctl, or another node is connected to it.
        var isRunning: Bool = true
        var isVoter: Bool = true
        var isLeader: Bool = false
        /// Nil if it has not answered.
        var isDrained: Bool?
        /// Why a quorum can't rely on it now; nil if it is connected and has caught up.
        var problem: String?
        /// The shards whose leaders it can't use for its clients.
        var unreachableShards: [ShardID] = []
    }

    /// In order of id.
    let nodes: [Node]

    /// In order of their first node.
    var machines: [String] {
        var seen: Set<String> = []
        return nodes.map(\.machine).filter { seen.insert($0).inserted }
    }

    /// The nodes of the machine with this name, or else with this host.
    func nodes(of name: String) throws(Failure) -> [Node] {
        let named: [Node] = nodes.filter { $0.machine == name }
        let found: [Node] = named.isEmpty ? nodes.filter { $0.hosts.contains(name) } : named
        if found.isEmpty { throw .usage("the cluster has no machine '\(printable(name))'; it has \(abridged(machines))") }
        return found
    }

    /// Why some of their shards have no quorum without these nodes; nil if all have one.
    ///
    /// - Parameter countsDrained: false if the drained nodes of other machines must be expected to stop too.
    func quorumProblem(without leaving: [Node], countsDrained: Bool) -> String? {
        let ids: Set<Int> = Set(leaving.map(\.id))
        let groups: [ShardID: [Node]] = Dictionary(grouping: nodes.filter(\.isVoter), by: \.shard)
        func problem(of node: Node) -> String? { node.problem ?? (node.isDrained == true && !countsDrained ? "is drained" : nil) }
        var shards: [ShardID] = []
        var example: String = ""
        for shard in Set(leaving.map(\.shard)).sorted() {
            let voters: [Node] = groups[shard] ?? []
            let others: [Node] = voters.filter { !ids.contains($0.id) }
            let (ready, quorum): (Int, Int) = (others.count { problem(of: $0) == nil }, voters.count / 2 + 1)
            if ready >= quorum { continue }
            shards.append(shard)
            if shards.count > 1 { continue }
            example = "Shard \(shard) needs \(quorum) of its \(counted(voters.count, "voter")), and would have \(ready)"
            for node in others { example += problem(of: node).map { "; node \(node.id) on \(node.machine) \($0)" } ?? "" }
        }
        return shards.isEmpty ? nil : "\(shardList(shards)) would have no quorum. \(example)"
    }

    /// Why the node can't serve its clients yet. A shard without any leader is not its fault.
    func serviceProblem(of node: Node) -> String? {
        let missing: [ShardID] = node.unreachableShards.filter { shard in nodes.contains { $0.isLeader && $0.shard == shard } }
        return node.problem ?? (missing.isEmpty ? nil : "can't reach \(shardList(missing))")
    }

    /// The shards of these nodes that have no leader among the other nodes.
    func shardsNotLed(outside leaving: [Node]) -> [ShardID] {
        let ids: Set<Int> = Set(leaving.map(\.id))
        return Set(leaving.map(\.shard)).subtracting(nodes.filter { $0.isLeader && !ids.contains($0.id) }.map(\.shard)).sorted()
    }
}
