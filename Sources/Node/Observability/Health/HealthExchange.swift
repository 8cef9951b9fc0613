import Base
import Consensus
import Database
import Health

/// Answers other nodes' requests for this node's report. A node with an HTTP port also asks all nodes of all shards for theirs.
/// Its tick also drives the watches whose measurements go into the report.
///
/// It has no deadline, because Raft's timers cause a turn often enough.
final class HealthExchange: NodeComponent {
    private static let tickInterval: Nanoseconds = .milliseconds(900)
    /// The requests per second. A larger cluster is polled less often.
    private static let requestRateMax: Int = 50
    /// A report is ignored once its node has missed this many rounds.
    private static let missedRoundsMax: UInt64 = 3

    private let context: NodeContext
    private let transport: PeerTransport
    private let links: ShardLinks
    private let recorder: CommandRecorder
    private let requests: RequestWatch
    private let reserve: ClientReserve
    private let disk: DiskWatch
    private let view: NodeView
    private var nextTickAt: Instant = Instant(nanoseconds: 0)
    private var ticksUntilRound: Int = 0
    private var round: UInt64 = 0
    /// Many nodes may ask in one turn.
    private var answer: (at: Instant, text: String)?

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ view: NodeView) {
        self.context = context
        transport = replication.transport
        links = replication.shardLinks
        recorder = clients.recorder
        requests = clients.watch
        reserve = clients.reserve
        disk = replication.diskWatch
        self.view = view
    }

    func afterProposing() {
        if nextTickAt <= context.now.instant { tick() }
    }

    @inline(never)
    private func tick() {
        nextTickAt = context.now.instant + HealthExchange.tickInterval
        view.moveWatch.stalledSeconds(of: view.replica.machine, at: context.now.instant)
        disk.sample()
        requests.sample()
        requests.closeOverdue()
        reserve.closeIdle()
        if context.options.server.listeners.http == nil || !hasReports(context.options.release) { return }
        disk.probeIfQuiet()
        ticksUntilRound -= 1
        if ticksUntilRound > 0 { return }
        let others: [RemoteNode] = context.topology.hasLinks ? links.all : []
        ticksUntilRound = 1 + (transport.peers.count + others.count) / HealthExchange.requestRateMax
        round += 1
        for peer in transport.peers where hasReports(peer.release) {
            if let link = transport.openLink(to: peer.id) { transport.send(.healthRequest, on: link) { _ in } }
        }
        for node in others where hasReports(node.peer.release) {
            if let link = node.link { links.transport.send(.healthRequest, on: link) { _ in } }
        }
    }

    private func hasReports(_ release: Release?) -> Bool { release.map { $0.newest >= .healthReports } ?? false }

    /// Takes a `healthRequest` or a `healthReport`. A malformed report leaves its node unknown.
    func take(_ frame: PeerFrame, from peer: Peer?, on link: PeerLink, of carrier: PeerTransport) {
        if frame.type == .healthReport {
            let report: NodeReport? = frame.payload.count <= NodeReport.bytesMax ? NodeReport(text: frame.payload.text) : nil
            peer?.report = report.map { (link.id, round, $0) }
            return
        }
        disk.probeIfQuiet()
        if answer?.at != context.now.instant { answer = (context.now.instant, ownReport.text) }
        let text: String = answer?.text ?? ""
        carrier.send(.healthReport, on: link) { $0.append(text: text) }
    }

    private var ownReport: NodeReport {
        recorder.flush()
        recorder.rotateRecentTimes()
        return view.report
    }

    /// The cluster as this node sees it.
    var assessment: HealthAssessment {
        var observations: [NodeObservation] = []
        for shard in view.shards {
            let carrier: PeerTransport = shard.shard == view.ownShard ? transport : links.transport
            for member in shard.members where member.id != context.id {
                observations.append(observe(member.id, in: shard.shard, carrier))
            }
        }
        return HealthAssessment(
            observations + [NodeObservation(id: Int(context.id.rawValue), shard: view.ownShard.rawValue, report: ownReport)])
    }

    private func observe(_ id: NodeID, in shard: ShardID, _ carrier: PeerTransport) -> NodeObservation {
        var observation: NodeObservation = NodeObservation(id: Int(id.rawValue), shard: shard.rawValue, report: nil)
        guard let peer = carrier[id], let link = carrier.openLink(to: id) else {
            observation.problem = "node \(context.id) is not connected to it"
            return observation
        }
        if let stored = peer.report, stored.link == link.id, round - stored.round <= HealthExchange.missedRoundsMax {
            observation.report = stored.value
        } else {
            observation.problem = hasReports(peer.release) ? "it has not reported yet" : "it runs an older release"
        }
        observation.isRunning = true
        return observation
    }
}
