import Base
import Consensus
import Database
import RESP

/// What clients are told that look for a server by themselves: as Redis Sentinel's they ask for a master, as Redis Cluster's for the node that has a slot.
///
/// Every node serves every command, so any living one is right. All nodes name the same: the leader, which spares the way to it. Where it is not there, or not
/// reached by the client, the answering node names itself, as it certainly lives. So a client that asks after its node has died is never sent to a dead one, and
/// need not wait for an election. The other nodes are its replicas, and take writes all the same.
extension Node {
    /// What a server is, as Redis tells it, and clients read it. A connection is told one thing from beginning to end: some libraries and tools ask every server
    /// whether it is a Sentinel or of a Cluster, too, and would then treat it as nothing else (docs/decisions/0053-one-mode-a-connection.md).
    enum Mode: String {
        case standalone, sentinel
    }

    /// The nodes that take clients and are linked with this one, as a client reaches them: first the one that it is sent to, then the others in order of id.
    func servingNodes(for connection: ClientConnection) -> [OtherNode] {
        var nodes = others(for: connection)
        if let own = ClientAddress(text: connection.localAddress) {
            nodes.append(OtherNode(id: id, address: own, offset: group.raft.commitIndex))
        }
        nodes = nodes.ordered { $0.id < $1.id }
        if let place = nodes.firstIndex(where: { $0.id == group.leader }) ?? nodes.firstIndex(where: { $0.id == id }) {
            nodes.insert(nodes.remove(at: place), at: 0)
        }
        return nodes
    }

    /// 40 hexadecimal digits that name a node, as Redis Cluster and Sentinel have them; the same in each of its runs.
    func name(of node: NodeID) -> String {
        let number = String(node.rawValue, radix: 16)
        return "\(options.clusterID)" + String(repeating: "0", count: 8 - number.utf8.count) + number
    }

    /// Nodes that vote and are linked with this one, with itself.
    var votersAtHand: Int {
        let raft = group.raft
        return raft.configuration.voters.count { $0 == id || openLink(to: $0) != nil }
    }

    // MARK: when another node leads

    /// Tells this node's clients that listen to `+switch-master` when another node leads than before: each by the addresses at which it reaches them.
    func tellNewLeader() {
        guard let leader = group.leader, leader != toldLeader, !group.machine.isSuspended,
            leader == id ? group.raft.canServe : openLink(to: leader) != nil
        else { return }
        let before = toldLeader
        toldLeader = leader
        guard let before, group.machine.topicCounts != ListeningCounts() else { return }
        for connection in clients.values.ordered(by: { $0.id < $1.id }) where connection.mayListen && !connection.isClosing {
            guard let new = clientAddress(of: leader, for: connection) else { continue }
            let old = clientAddress(of: before, for: connection).map { "\($0.host) \($0.port)" } ?? "unknown 0"
            for name in group.machine.sentinelNames {
                let message = "\(name) \(old) \(new.host) \(new.port)"
                Array(message.utf8).withView { group.machine.tell(reference(to: connection), "+switch-master", $0) }
            }
        }
        deliver()
    }

    /// Where a client of this node reaches a node, linked or not.
    private func clientAddress(of node: NodeID, for connection: ClientConnection) -> ClientAddress? {
        if node == id { return ClientAddress(text: connection.localAddress) }
        guard let index = peerPosition(node) else { return nil }
        return peers[index].clientAddress?.reachable(
            peerHost: ClientAddress.host(of: peers[index].address), ownHost: ClientAddress.host(of: connection.localAddress))
    }
}
