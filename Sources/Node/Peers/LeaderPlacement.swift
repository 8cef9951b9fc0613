import Base
import Consensus

/// Moves the leadership to the node with the best connectivity. With one broken link, a follower can't reach the leader although a third node
/// reaches both, and its clients would be refused for as long as that lasts (docs/decisions/0051-one-broken-link.md).
final class LeaderPlacement {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private var peerIsBetterSince: Instant?

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica) {
        self.context = context
        self.transport = transport
        self.replica = replica
    }

    /// Encodes the ids of the nodes to which this node has open links.
    func encodeConnectivity(into buffer: ByteBuffer) {
        let connected: [Peer] = transport.connectedPeers
        buffer.append(byte: UInt8(connected.count))
        for peer in connected { buffer.append(integer: peer.id.rawValue) }
    }

    static func decodeConnectivity(_ reader: inout ByteReader) -> [NodeID]? {
        guard let count = reader.integer(UInt8.self), count <= Configuration.membersMax else { return nil }
        var nodes: [NodeID] = []
        for _ in 0..<count {
            guard let node = reader.integer(UInt32.self) else { return nil }
            nodes.append(NodeID(node))
        }
        return nodes
    }

    /// Transfers leadership if a peer has been connected to more voters than this node, for long enough that all nodes have
    /// noticed any broken link.
    func transferIfPeerIsBetterConnected() {
        let (configuration, connected, now) = (replica.raft.configuration, transport.connectedPeers, context.now.instant)
        func voterCount(_ nodes: [NodeID], except node: NodeID) -> Int { nodes.count { $0 != node && configuration.isVoter($0) } }
        let own: Int = voterCount(connected.map(\.id), except: context.id)
        let others: [(id: NodeID, count: Int)] = connected.filter { configuration.isVoter($0.id) }
            .map { ($0.id, voterCount($0.connectedTo, except: $0.id)) }
        guard replica.raft.canServe, !context.lifecycle.isStopping, let best = others.max(by: { $0.count < $1.count }),
            best.count > own
        else {
            peerIsBetterSince = nil
            return
        }
        let since: Instant = peerIsBetterSince ?? now
        peerIsBetterSince = since
        let delay = Nanoseconds(context.options.linkSilenceMax.rawValue * 2)
        if now - since < delay || now - replica.leadsSince < delay { return }
        if case .started = replica.transferLeadership(to: best.id) {
            context.log(
                .notice, "transferring leadership to node \(best.id), which reaches \(best.count) others; this one reaches \(own)"
            )
            peerIsBetterSince = nil
        }
    }
}
