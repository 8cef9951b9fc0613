import Base

/// What an observer has learned about one node.
package struct NodeObservation: Sendable {
    package let id: Int
    package let shard: Int
    package var report: NodeReport?
    /// Why there is no report or, with a report, why the node failed the observer's own probe.
    package var problem: String
    /// The observer knows that its process is not running.
    package var isStopped: Bool
    /// The observer knows that it is running, whatever its peers report.
    package var isRunning: Bool = false
    /// The machine that the node has stated, to the observer or to a peer; empty if that is unknown.
    package var machine: String = ""
    /// The host of its peer address; empty if that is unknown.
    package var host: String = ""

    package init(id: Int, shard: Int, report: NodeReport?, problem: String = "", isStopped: Bool = false) {
        self.id = id
        self.shard = shard
        self.report = report
        self.problem = problem
        self.isStopped = isStopped
    }
}

/// The observer has tried a read of all shards on these nodes, and none has answered it.
package struct FailedRead: Sendable {
    package let nodes: [Int]
    package let reason: String

    package init(nodes: [Int], reason: String) {
        self.nodes = nodes
        self.reason = reason
    }
}

/// The state of one shard and its nodes. An unsharded cluster has one.
package struct ShardHealth: Sendable {
    package enum State: String, Sendable {
        case available, unavailable, unknown
    }

    package struct Node: Sendable {
        package enum State: String, Sendable {
            case serving
            /// It runs, but refuses commands or can't write.
            case refusing
            case down
            case unknown
        }

        package let id: Int
        package let report: NodeReport?
        package fileprivate(set) var state: State = .unknown
        /// Why it is not serving.
        package fileprivate(set) var reason: String = ""
        /// How long ago its peers lost their links to it, if it is down and they know.
        package fileprivate(set) var downSeconds: Int?

        /// Whether a quorum can't count on it. A long script or CLIENT PAUSE keeps out only its clients.
        var isMissing: Bool {
            guard state == .refusing, let report else { return state == .down }
            let votes: Bool = report.outOfService.isEmpty && !report.isDiskStalled && ShardHealth.hasWorkingLeader(report)
            return !votes || report.busyScriptSeconds == 0 && report.pauseSeconds == 0
        }
    }

    package let id: Int
    /// In order of id, including the members that only the reports mention.
    package private(set) var nodes: [Node] = []
    package private(set) var state: State = .unknown
    package private(set) var leader: Int?
    /// The report of the leader, or else of the node with the highest term. It stands for the replicated state.
    package let best: NodeReport?
    /// Why the other shards refuse this one; nil if they don't.
    let loss: String?
    /// Whether a quorum of its nodes has reported.
    let hasSeenQuorum: Bool

    /// `best`, unless its node has no leader. The replicated state of such a node only looks older and older.
    var current: NodeReport? { best.flatMap { ShardHealth.hasWorkingLeader($0) ? $0 : nil } }

    /// The commands per second that execute in this shard, whichever node received them.
    package var commandsPerSecond: Int { nodes.reduce(best?.writes ?? 0) { $0 + ($1.report?.reads ?? 0) } }

    /// - Parameters:
    ///   - observed: this shard's nodes.
    ///   - witnesses: the reports of the other shards' nodes.
    init(_ id: Int, observed: [NodeObservation], witnesses: [NodeReport], loss: String?) {
        self.id = id
        self.loss = loss
        let reports: [NodeReport] = observed.compactMap(\.report)
        best = reports.max { ($0.isLeader ? 1 : 0, $0.term) < ($1.isLeader ? 1 : 0, $1.term) }
        leader = reports.filter(ShardHealth.hasWorkingLeader).max { $0.term < $1.term }?.leader
        hasSeenQuorum = reports.count > (best?.voters.count ?? 0) / 2
        if loss != nil {
            state = .unavailable
        } else if leader != nil || !hasSeenQuorum && witnesses.contains(where: { !$0.unreachableShards.contains(id) }) {
            state = .available
        } else if !reports.isEmpty || !witnesses.isEmpty || !observed.isEmpty && observed.allSatisfy(\.isStopped) {
            state = .unavailable
        }
        var all: [NodeObservation] = observed
        for member in best?.members ?? [] where !all.contains(where: { $0.id == member }) {
            all.append(NodeObservation(id: member, shard: id, report: nil))
        }
        nodes = all.ordered { $0.id < $1.id }.map { node($0, peers: reports) }
    }

    /// For an observer that knows better than the reports, which take an election timeout to show a lost quorum.
    mutating func markUnavailable() { state = .unavailable }

    /// A node names its leader for a moment after losing the link to it, and a leader after losing its quorum.
    private static func hasWorkingLeader(_ report: NodeReport) -> Bool {
        if report.leader == 0 || report.unlinked.contains(report.leader) { return false }
        if !report.isLeader || report.voters.isEmpty { return true }
        return report.voters.count { !report.unlinked.contains($0) } > report.voters.count / 2
    }

    private func node(_ observed: NodeObservation, peers: [NodeReport]) -> Node {
        var node: Node = Node(id: observed.id, report: observed.report)
        node.reason = observed.problem
        if let report = observed.report {
            if !report.outOfService.isEmpty {
                node.reason = report.outOfService
            } else if report.isDiskStalled {
                node.reason = "its disk has not finished a write for \(report.diskWaitSeconds) s"
            } else if loss != nil {
                node.reason = "the other shards refuse its shard"
            } else if !ShardHealth.hasWorkingLeader(report) {
                node.reason = "it knows no leader"
            }
            node.state = node.reason.isEmpty ? .serving : .refusing
            return node
        }
        let peers: [NodeReport] = peers.filter { $0.members.contains(observed.id) }
        let isLinked: Bool = observed.isRunning || peers.contains { !$0.unlinked.contains(observed.id) }
        if !observed.isStopped && (isLinked || peers.isEmpty && state != .unavailable) { return node }
        node.state = .down
        // A peer that started later only knows a lower bound.
        let outages: [(seconds: Int, uptime: Int)] = peers.compactMap { peer in
            peer.secondsUnlinked(from: observed.id).map { ($0, peer.uptimeSeconds) }
        }
        node.downSeconds = outages.filter { $0.seconds + 1 < $0.uptime }.map(\.seconds).min() ?? outages.map(\.seconds).max()
        return node
    }
}
