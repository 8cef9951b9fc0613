import Base
import Client
import Glibc
import Health

/// Waits until every serving node has made a log write durable that began after its status was taken. KV.STATUS makes an idle node write.
struct WriteProof {
    /// A node reports a stalled disk itself before this time is over.
    private static let timeout: Nanoseconds = .milliseconds(UInt64(NodeReport.stallSeconds + 2) * 1000)
    private static let pollMillisecondsMax: Int32 = 200

    /// With the newest status of the nodes that have failed.
    private(set) var status: ClusterStatus
    /// By node: why it has failed, if its status does not show that.
    private(set) var failures: [Int: String] = [:]

    init(_ first: ClusterStatus) {
        status = first
        let serving: [Int] = first.assessment.nodes.filter { $0.state == .serving }.map(\.id)
        // An older release, and a node that is low on disk space, report no position.
        var pending: [(index: Int, begun: Int)] = first.nodes.enumerated().compactMap { index, node in
            node.report.flatMap { $0.writesBegun > 0 && serving.contains(node.id) ? (index, $0.writesBegun) : nil }
        }
        let deadline: Instant = monotonicNow() + WriteProof.timeout
        var pause: Int32 = 5
        while !pending.isEmpty {
            poll(nil, 0, pause)
            pause = min(2 * pause, WriteProof.pollMillisecondsMax)
            let isLast: Bool = monotonicNow() >= deadline
            pending = pending.filter { isPending($0.index, after: $0.begun, isLast: isLast) }
        }
    }

    private mutating func isPending(_ index: Int, after begun: Int, isLast: Bool) -> Bool {
        var node: NodeStatus = status.nodes[index]
        node.ask()
        guard let report = node.report, !report.isDiskStalled else {
            if node.state != .running { node.fields = [] }
            status.nodes[index] = node
            return false
        }
        // A node that has restarted has written its log.
        let hasRestarted: Bool = node.text("incarnation") != status.nodes[index].text("incarnation")
        if report.writesFinished > begun || report.writesBegun == 0 || hasRestarted { return false }
        if isLast { failures[node.id] = "it finished no log write within \(WriteProof.timeout.rawValue / 1_000_000) ms" }
        return !isLast
    }
}
