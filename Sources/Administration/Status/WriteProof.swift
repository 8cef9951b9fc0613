import Base
import Client
import Glibc
import Health

/// Waits until every serving node has made a log write durable that began after its status was taken. KV.STATUS makes an idle node write.
struct WriteProof {
    /// A node reports a stalled disk itself before this time is over.
    private static let timeout: Nanoseconds = .milliseconds(UInt64(NodeReport.stallSeconds + 2) * 1000)

    private enum Outcome {
        case written, timedOut
        /// This status shows why.
        case failed(NodeStatus)
    }

    /// With the newest status of the nodes that have failed.
    private(set) var status: ClusterStatus
    /// By node: why it has failed, if its status does not show that.
    private(set) var failures: [Int: String] = [:]

    init(_ first: ClusterStatus) {
        status = first
        let serving: Set<Int> = Set(first.assessment.nodes.filter { $0.state == .serving }.map(\.id))
        // A node that is low on disk space reports no position.
        let pending: [(index: Int, begun: Int)] = first.nodes.enumerated().compactMap { index, node in
            node.report.flatMap { $0.writesBegun > 0 && serving.contains(node.id) ? (index, $0.writesBegun) : nil }
        }
        for ((index, _), outcome) in zip(pending, Fanout.map(pending) { Self.wait(for: first.nodes[$0.index], after: $0.begun) })
        {
            switch outcome {
            case .written: break
            case .failed(let node): status.nodes[index] = node
            case .timedOut:
                failures[first.nodes[index].id] = "it finished no log write within \(Self.timeout.rawValue / 1_000_000) ms"
            }
        }
    }

    private static func wait(for first: NodeStatus, after begun: Int) -> Outcome {
        first.watch(for: timeout) { node in
            guard let report = node.report, !report.isDiskStalled else { return .failed(node) }
            // A node that has restarted has written its log.
            let hasRestarted: Bool = node.text("incarnation") != first.text("incarnation")
            return report.writesFinished > begun || report.writesBegun == 0 || hasRestarted ? .written : nil
        } ?? .timedOut
    }
}

extension NodeStatus {
    private static let pollMillisecondsMax: Int32 = 200

    /// Asks the node again and again, until `verdict` returns a value for its new status. Nil if none has by the timeout.
    func watch<Verdict>(for timeout: Nanoseconds, _ verdict: (NodeStatus) -> Verdict?) -> Verdict? {
        let deadline: Instant = monotonicNow() + timeout
        var pause: Int32 = 5
        while true {
            poll(nil, 0, pause)
            pause = min(2 * pause, Self.pollMillisecondsMax)
            let isLast: Bool = monotonicNow() >= deadline
            var node: NodeStatus = self
            node.ask()
            if node.state != .running { node.fields = [] }
            if let found = verdict(node) { return found }
            if isLast { return nil }
        }
    }
}
