import Base
import Consensus
import Database
import RESP

/// WAIT and WAITAOF: waits until enough nodes have the committed entries on disk.
///
/// Only the leader tracks the other logs, and a client may be connected to any node. So the node asks its peers with a `logProbe` frame, and each
/// peer confirms once the entry is durable there. One probe per peer is in flight, shared by all waiting clients.
final class ReplicaWaits: NodeComponent {
    /// A client that waits for the entries through `index`.
    private struct Wait {
        let client: ConnectionID
        let index: LogIndex
        let replicas: Int
        let until: Instant
        /// WAITAOF also reports the local disk.
        let reportsLocalDisk: Bool
    }

    private struct PeerState {
        let id: NodeID
        /// The peer has confirmed the entries through this index.
        var confirmed: LogIndex = .zero
        /// When this node may send its next probe.
        var probeAt: Instant = Instant(nanoseconds: 0)
        /// The peer's probe that this node has yet to confirm.
        var asked: LogProbe?
    }

    /// A probe or its confirmation is lost when a link closes.
    private static let retryInterval: Nanoseconds = .milliseconds(100)

    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let clients: ClientTable
    private let responder: Responder
    private var waits: [Wait] = []
    /// Empty while no client waits and no probe is unconfirmed.
    private var peers: [PeerState] = []
    private(set) var activeDeadline: Instant = .never

    init(_ context: NodeContext, _ transport: PeerTransport, _ replica: Replica, _ clients: ClientTable, _ responder: Responder) {
        self.context = context
        self.transport = transport
        self.replica = replica
        self.clients = clients
        self.responder = responder
    }

    var countWithTimeout: Int { waits.count { $0.until != .never } }

    /// Replies now if that is possible, and otherwise later.
    ///
    /// - Parameter timeout: nil for a call that must not block; 0 waits without a limit.
    func wait(_ connection: ClientConnection, replicas: Int, timeout: Nanoseconds?, reportsLocalDisk: Bool) {
        // In a pipeline, the earlier writes are not committed yet. Only the quorum that will have them is known.
        if timeout != nil && !connection.isIdle { return reply(quorumReplicas, reportsLocalDisk: reportsLocalDisk, connection) }
        let until: Instant = timeout.map { $0.rawValue == 0 ? .never : context.now.instant + $0 } ?? context.now.instant
        let wait = Wait(
            client: connection.id, index: replica.raft.commitIndex, replicas: replicas, until: until,
            reportsLocalDisk: reportsLocalDisk)
        if isOver(wait, connection) { return reply(wait, connection) }
        connection.requests.beginWait(for: .replicas)
        waits.append(wait)
        context.isTurnWanted = true
    }

    /// The number of nodes known to have the entries through `index` on disk, not counting one as the master.
    private func replicaCount(through index: LogIndex) -> Int {
        let raft: Raft = replica.raft
        let holders: Int = raft.configuration.members.count { member in
            if member == context.id { return raft.durableIndex >= index }
            return peers.contains { $0.id == member && $0.confirmed >= index }
                || raft.role == .leader && raft.peers.contains { $0.peer == member && $0.matchIndex >= index }
        }
        return max(holders - 1, quorumReplicas)
    }

    /// A committed entry is on a quorum, so on at least this many replicas.
    private var quorumReplicas: Int { replica.raft.configuration.voters.count / 2 }

    private func isOver(_ wait: Wait, _ connection: ClientConnection) -> Bool {
        // A client that has closed its sending side may be gone, and would hold its connection for the whole timeout.
        wait.until <= context.now.instant || connection.flow.hasInputEnded || context.lifecycle.isStopping
            || replicaCount(through: wait.index) >= min(wait.replicas, connection.routing?.replicasMax ?? .max)
    }

    private func reply(_ wait: Wait, _ connection: ClientConnection) {
        reply(replicaCount(through: wait.index), reportsLocalDisk: wait.reportsLocalDisk, connection)
    }

    private func reply(_ replicas: Int, reportsLocalDisk: Bool, _ connection: ClientConnection) {
        if reportsLocalDisk {
            connection.writer.array(2)
            connection.writer.integer(1)
        }
        connection.writer.integer(min(replicas, connection.routing?.replicasMax ?? .max))
    }

    @inline(__always)
    func beforeProposing() {
        if !waits.isEmpty || !peers.isEmpty { advance() }
    }

    private func advance() {
        confirmProbes()
        waits = waits.filter { wait in
            guard let connection = clients[wait.client] else { return false }
            if !isOver(wait, connection) { return true }
            responder.endWait(of: wait.client) { reply(wait, $0) }
            return false
        }
        activeDeadline = waits.reduce(Instant.never) { min($0, $1.until) }
        if let newest = waits.last?.index { probePeers(newest) } else { peers.removeAll { $0.asked == nil } }
    }

    // MARK: probes

    private func probePeers(_ index: LogIndex) {
        let now: Instant = context.now.instant
        activeDeadline = min(activeDeadline, now + ReplicaWaits.retryInterval)
        // A trimmed entry has no term. The commit index is later and always has one.
        let target: LogIndex = replica.raft.term(at: index) == nil ? replica.raft.commitIndex : index
        guard let term = replica.raft.term(at: target) else { return }
        for member in replica.raft.configuration.members where member != context.id {
            let place: Int = position(of: member)
            guard peers[place].confirmed < index, peers[place].probeAt <= now else { continue }
            peers[place].probeAt = now + ReplicaWaits.retryInterval
            send(LogProbe(isConfirmation: false, index: target, term: term), to: member)
            // The leader would otherwise keep batching the entries for a peer outside its preferred quorum.
            replica.announceCommit(to: member)
        }
    }

    private func confirmProbes() {
        let raft: Raft = replica.raft
        for place in peers.indices {
            // The same index and term imply the same entries before it (Raft paper, section 5.3).
            guard var probe = peers[place].asked, raft.durableIndex >= probe.index,
                raft.commitIndex >= probe.index || raft.term(at: probe.index) == probe.term
            else { continue }
            peers[place].asked = nil
            probe.isConfirmation = true
            send(probe, to: peers[place].id)
        }
    }

    func takeProbe(_ payload: ByteView, from peer: NodeID, on link: PeerLink) {
        guard let probe = LogProbe(payload) else { return transport.close(link, malformed: "log probe") }
        let place: Int = position(of: peer)
        if probe.isConfirmation {
            peers[place].confirmed = max(peers[place].confirmed, probe.index)
            peers[place].probeAt = context.now.instant
        } else {
            peers[place].asked = probe
            for other in transport.peers { replica.announceCommit(to: other.id) }
        }
    }

    /// The peer may restart with an empty disk, so its confirmation no longer counts.
    func linkEnded(to peer: NodeID) { peers.removeAll { $0.id == peer } }

    private func send(_ probe: LogProbe, to peer: NodeID) {
        guard let link = transport.openLink(to: peer) else { return }
        transport.send(.logProbe, on: link) { probe.encode(into: $0) }
    }

    private func position(of peer: NodeID) -> Int {
        if let place = peers.firstIndex(where: { $0.id == peer }) { return place }
        peers.append(PeerState(id: peer))
        return peers.count - 1
    }
}
