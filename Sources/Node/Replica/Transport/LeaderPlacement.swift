import Base
import Consensus

/// Moves the leadership to the node with the best connectivity. With one broken link, a follower can't reach the leader although a third node
/// reaches both, and its clients would be refused for as long as that lasts (docs/decisions/0051-one-broken-link.md).
/// The same holds for the nodes of other shards, and for the messages of their leaders (`ShardConnectivity`). It also moves the
/// leadership away from a node that holds up all writes for a reason of its own.
final class LeaderPlacement {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let shardLinks: ShardLinks
    /// `ShardLinks.changes` when all nodes of other shards were last counted.
    private var counted: (changes: UInt64, connectivity: ShardConnectivity)?
    private var peerIsBetterSince: Instant?
    /// While this leader holds proposals back: the last entry that is durable and applied, and when it was first seen.
    private var stall: (index: LogIndex, since: Instant)?

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ shardLinks: ShardLinks) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.shardLinks = shardLinks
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

    /// Nil also while this node should not take over for it.
    var shardConnectivity: ShardConnectivity? {
        if replica.resync != nil || replica.isRefusingCommands { return nil }
        if let counted, counted.changes == shardLinks.changes { return counted.connectivity }
        let connectivity: ShardConnectivity? = ShardConnectivity(shardLinks, replica.shardState)
        counted = connectivity.map { (shardLinks.changes, $0) }
        return connectivity
    }

    /// Transfers leadership if a hung disk or a read-only script has held up the writes for two election timeouts.
    func transferIfStalled() {
        let (raft, now): (Raft, Instant) = (replica.raft, context.now.instant)
        let isDiskLate: Bool = raft.waitsForOwnDisk && raft.durableIndex < raft.commitIndex
        guard raft.role == .leader, isDiskLate || replica.isBacklogFull && replica.machine.loggedScript == nil else {
            stall = nil
            return
        }
        let index: LogIndex = min(raft.durableIndex, replica.appliedIndex)
        if stall?.index != index { stall = (index, now) }
        guard let stall, (now - stall.since).rawValue >= 2 * context.options.raft.electionTimeoutMax.rawValue,
            case .started(let target) = replica.transferLeadership(to: nil)
        else { return }
        let cause: String = isDiskLate ? "this node's disk" : "a read-only script on this node"
        context.log(.warning, "transferring leadership to node \(target), because all writes wait for \(cause)")
    }

    /// Whether the peer, as a leader, would not hand over to this node for its links.
    func isAsWellConnected(_ peer: Peer) -> Bool {
        let own: Int = voterCount(transport.connectedPeers.map(\.id), except: context.id)
        let count: Int = voterCount(peer.connectedTo, except: peer.id)
        let (ownShards, shards) = (shardConnectivity ?? ShardConnectivity(), peer.shardConnectivity ?? ShardConnectivity())
        return count > own || count == own && shards >= ownShards
    }

    private func voterCount(_ nodes: [NodeID], except node: NodeID) -> Int {
        nodes.count { $0 != node && replica.raft.configuration.isVoter($0) }
    }

    /// Transfers leadership if a peer has been connected to more voters than this node, or to as many and better to the other
    /// shards, for long enough that all nodes have noticed any broken link.
    func transferIfPeerIsBetterConnected() {
        let (configuration, connected, now) = (replica.raft.configuration, transport.connectedPeers, context.now.instant)
        let own: Int = voterCount(connected.map(\.id), except: context.id)
        let ownShards: ShardConnectivity? = replica.raft.canServe ? shardConnectivity : nil
        var better: [(id: NodeID, count: Int, shards: ShardConnectivity)] = []
        // A leader without disk space would hand the leadership back.
        for peer in connected where configuration.isVoter(peer.id) && peer.diskSpace.level < .exhausted {
            let count: Int = voterCount(peer.connectedTo, except: peer.id)
            let shards: ShardConnectivity = peer.shardConnectivity ?? ShardConnectivity()
            if count > own || count == own && shards > ownShards ?? shards { better.append((peer.id, count, shards)) }
        }
        guard replica.raft.canServe, !context.lifecycle.isStopping, !better.isEmpty else {
            peerIsBetterSince = nil
            return
        }
        let since: Instant = peerIsBetterSince ?? now
        peerIsBetterSince = since
        for best in better.ordered(by: { ($1.count, $1.shards, $0.id) < ($0.count, $0.shards, $1.id) }) {
            // The nodes look at their links to other shards less often, each at its own time.
            let added: UInt64 = best.count > own ? 0 : ShardLinks.keepaliveInterval.rawValue
            let delay: Nanoseconds = Nanoseconds(context.options.linkSilenceMax.rawValue * 2 + added)
            if now - since < delay || now - replica.leadsSince < delay { return }
            guard case .started = replica.transferLeadership(to: best.id) else { continue }
            let reason: String =
                best.count > own
                ? "reaches \(best.count) others; this one reaches \(own)" : "has better links to the other shards"
            context.log(.notice, "transferring leadership to node \(best.id), which \(reason)")
            peerIsBetterSince = nil
            return
        }
    }
}
