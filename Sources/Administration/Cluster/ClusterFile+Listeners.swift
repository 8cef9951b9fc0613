import Client

/// The cluster ports and Sentinel ports of a local cluster.
extension ClusterFile {
    struct Listener {
        /// The listener's name, as used in `kvd --NAME-listen` and `kvctl cluster up --NAME-port`.
        let name: String
        let port: Int

        var address: Address { Address(port: UInt16(clamping: port)) }
        var advice: String { "choose other ports with 'kvctl cluster up --\(name)-port PORT'" }
    }

    func listeners(of node: Node) -> [Listener] {
        [("cluster", clusterPort), ("sentinel", sentinelPort)].compactMap { name, first in
            first.map { Listener(name: name, port: $0 + node.portOffset) }
        }
    }

    /// - Throws: a usage failure if one of these ports exceeds 65535, or the cluster also uses it for something else.
    package func requireDistinctListeners() throws(Failure) {
        var taken: Set<Int> = []
        for node in nodes {
            for address in [node.client, node.peer, http(of: node)] { if let address { taken.insert(Int(address.port)) } }
        }
        for node in nodes {
            for listener in listeners(of: node) where listener.port > 65535 || !taken.insert(listener.port).inserted {
                let isHTTP: Bool = nodes.contains { http(of: $0).map { Int($0.port) } == listener.port }
                let other: String = isHTTP ? "one of the ports of --http-port" : "another port of this cluster"
                let problem: String = listener.port > 65535 ? "exceeds 65535" : "is \(other) too"
                throw .usage("the \(listener.name) port of node \(node.id), \(listener.port), \(problem); \(listener.advice)")
            }
        }
    }

    func requireFreeListeners(of node: Node) throws(Failure) {
        for listener in listeners(of: node) {
            try ClusterDirectory.requireFree(
                listener.address, purpose: "\(listener.name) port of node \(node.id)", advice: listener.advice)
        }
    }
}
