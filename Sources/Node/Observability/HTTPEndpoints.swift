import Base
import Consensus
import Database
import HTTP
import Health

/// Identifies an HTTP request within an incarnation.
package struct HTTPRequestID: Hashable, Comparable, Sendable {
    package let rawValue: UInt64
    package init(_ rawValue: UInt64) { self.rawValue = rawValue }
    package static func < (a: HTTPRequestID, b: HTTPRequestID) -> Bool { a.rawValue < b.rawValue }
}

/// Serves the paths of `kvd --http`. All are read-only. The driver owns the sockets and parses the requests.
final class HTTPEndpoints: NodeComponent {
    /// How long a majority may take to confirm a readiness probe.
    private static let readyTimeout: Nanoseconds = .milliseconds(1_000)

    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let reads: ReadIndexQueue
    private let recorder: CommandRecorder
    private let view: NodeView
    private let health: HealthExchange
    private var probes: [(request: HTTPRequestID, until: Instant)] = []
    private var history: DashboardHistory = DashboardHistory()
    private var latencies: LatencyHistory = LatencyHistory()
    /// Never on a node without an HTTP port.
    private var nextSampleAt: Instant = .never

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ view: NodeView,
        _ health: HealthExchange
    ) {
        self.context = context
        disk = replication.disk
        replica = replication.replica
        reads = replication.readIndex
        recorder = clients.recorder
        self.view = view
        self.health = health
        if context.options.server.listeners.http != nil { nextSampleAt = history.nextSampleAt }
    }

    func requested(_ request: HTTPRequestID, path: String) {
        switch path {
        case "/": answer(request, DashboardPage.response(nonce: context.random.next()))
        case "/health": answer(request, HTTPResponse(.ok, "alive\n"))
        case "/ready": probe(request)
        case "/metrics":
            recorder.flush()
            let text: String = PrometheusExporter.text(MetricSource(view, for: nil)) + HealthData(health.assessment, view).metrics
            answer(request, HTTPResponse(.ok, type: PrometheusExporter.type, text))
        case "/cluster.json":
            recorder.flush()
            recorder.rotateRecentTimes()
            recorder.sampleActivity()
            let data: DashboardData = DashboardData(view, history, latencies, HealthData(health.assessment, view))
            answer(request, HTTPResponse(.ok, type: "application/json", data.text))
        default: answer(request, HTTPResponse(.notFound, "not found; try /, /health, /ready, /metrics, /cluster.json\n"))
        }
    }

    private func answer(_ request: HTTPRequestID, _ response: HTTPResponse) {
        context.effects.answers.append((request, response))
    }

    /// A node is ready if its writes make progress and it serves reads, so the probe requests a read index as a client's read would.
    private func probe(_ request: HTTPRequestID) {
        if let reason = reasonNotReady { return answer(request, HTTPResponse(.unavailable, "not ready: \(reason)\n")) }
        probes.append((request, until: context.now.instant + HTTPEndpoints.readyTimeout))
        reads.probe { [unowned self] in
            guard let index = probes.firstIndex(where: { $0.request == request }) else { return }
            probes.remove(at: index)
            answer(request, HTTPResponse(.ok, "ready\n"))
        }
    }

    private var reasonNotReady: String? {
        if context.lifecycle.isStopping { return "it is stopping" }
        let status: ShardRecord.Status = replica.shardState?.record.status ?? (context.options.isNewShard ? .candidate : .member)
        if status == .left { return "its shard was removed" }
        if replica.shardFault != nil { return "its shard is out of service" }
        if !context.lifecycle.isActive || replica.raft.isResyncing || replica.resync != nil {
            return "it is starting or resyncing"
        }
        if replica.knownLeader == nil { return "no leader is known" }
        if status == .candidate { return "its shard has not been added" }
        if replica.isBelowFloor { return "it has not reached cluster version \(ClusterVersion.floor) yet" }
        if view.shardLinks?.isOwnShardRefused == true { return "the other shards refuse its shard" }
        if view.users.awaitsOtherShards { return "its shard has not reached all other shards yet" }
        if view.scripts.isOverdue { return "it is running a long script" }
        if disk.isStuck { return "its disk is full" }
        if view.diskWatch.waitSeconds >= NodeReport.stallSeconds { return "it is stalled: its disk finishes no write" }
        return view.requests.commitWaitSeconds >= NodeReport.stallSeconds ? "it is stalled: its writes don't commit" : nil
    }

    private func sampleHistory() {
        recorder.flush()
        recorder.rotateRecentTimes()
        let peers: [(id: NodeID, health: NodeHealth)] = view.transport.connectedPeers.compactMap { peer in
            peer.health.map { (peer.id, $0) }
        }
        let nodes: [(id: NodeID, health: NodeHealth)] = [(context.id, view.health)] + peers
        let points: [DashboardHistory.Point] = nodes.map { node, health in
            DashboardHistory.Point(
                node: node, commandsPerSecond: health.commandsPerSecond, p99Microseconds: health.p99Microseconds)
        }
        history.record(points, at: context.now.instant)
        latencies.record(nodes, at: context.now.instant)
        nextSampleAt = history.nextSampleAt
    }

    func afterProposing() {
        if nextSampleAt <= context.now.instant { sampleHistory() }
    }

    /// A probe also times out while the node is inactive.
    func finishTurn() {
        while let first = probes.first, first.until <= context.now.instant {
            probes.removeFirst()
            answer(first.request, HTTPResponse(.unavailable, "not ready: no majority has answered in time\n"))
        }
    }

    var deadline: Instant { probes.first?.until ?? .never }
    var activeDeadline: Instant { nextSampleAt }
}
