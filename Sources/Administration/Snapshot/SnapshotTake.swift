import ArgumentParsing
import Base
import Client
import DistributedSnapshot
import Glibc

/// `kvctl snapshot take DIR`: starts a snapshot, waits for it to finish, and downloads it into a directory.
enum SnapshotTake {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        Remote.warnIfMeant(by: values[Tool.snapshotDirectory], advice: "Copy the snapshot with rclone afterwards")
        if values[Tool.causal] && values[Tool.strict] { throw exclusive }
        let cluster = try ClusterFile.chosen(values)
        let stop = StopSignals()
        let target = try SnapshotTarget(values[Tool.snapshotDirectory])
        var server = try initiator(values, cluster, stop)
        let isQuiet = values[Tool.json]
        let request = Request(
            strict: !values[Tool.causal], whole: values[Tool.whole], milliseconds: values[ifGiven: Tool.snapshotTimeout])
        let (id, info) = try take(&server, request, of: cluster, isQuiet: isQuiet, stop: stop)
        var collector = try SnapshotCollector(cluster, id, isQuiet: isQuiet, stop: stop)
        let collected: SnapshotCollector.Collected
        do throws(Failure) {
            collected = try collector.collect(into: target, allowsAbsent: false, fullCopies: values[SnapshotCollector.fullCopies])
        } catch {
            throw Failure(
                "snapshot \(id) is \(info.state), but fetching it failed: \(error.message)\nTo retry, run 'kvctl snapshot fetch \(id) DIR'"
            )
        }
        SnapshotText.report(collected, target.path).print(values)
        return collected.manifest.outcome == .complete ? 0 : 1
    }

    static let exclusive = Failure.usage(
        "give either --strict or --causal, not both")

    /// The options of KV.SNAPSHOT TAKE.
    struct Request {
        var strict = true
        var whole = false
        /// The timeout; nil lets the node choose one for its data size.
        var milliseconds: UInt64?
    }

    /// Starts a snapshot on a node and waits for it to finish.
    ///
    /// - Parameters:
    ///   - cluster: its nodes are probed if the snapshot is slow, to report those that don't respond.
    ///   - stop: cancels the wait on a signal.
    static func take(
        _ server: inout SnapshotServer, _ request: Request, of cluster: ClusterFile, isQuiet: Bool, stop: StopSignals? = nil
    ) throws(Failure) -> (SnapshotID, SnapshotInfo) {
        let id = try server.take(strict: request.strict, whole: request.whole, milliseconds: request.milliseconds)
        var bar = ProgressBar("recording", isWanted: !isQuiet)
        defer { bar.clear() }
        let info = try wait(for: id, &server, request, cluster, &bar, stop)
        if info.state == "aborted" { throw Failure("snapshot \(id) was aborted; missing: \(SnapshotInfo.text(info.missing))") }
        return (id, info)
    }

    /// The node given by `--node`, or the first that responds.
    private static func initiator(_ values: Values, _ cluster: ClusterFile, _ stop: StopSignals) throws(Failure) -> SnapshotServer
    {
        if let number = values[ifGiven: Tool.from] {
            guard let node = cluster.nodes.first(where: { $0.id == number }) else { throw .usage("there is no node \(number)") }
            return SnapshotServer(node, of: cluster, stop: stop)
        }
        return SnapshotServer(try firstInitiator(cluster, ClusterFile.place(values)), of: cluster, stop: stop)
    }

    /// The first node that responds. In a sharded cluster, only a node of shard 0 can start a snapshot.
    static func firstInitiator(_ cluster: ClusterFile, _ place: String) throws(Failure) -> ClusterFile.Node {
        var candidates: ClusterFile = cluster
        candidates.nodes = cluster.nodes(in: .first)
        do throws(Failure) { return try Servers.firstResponding(candidates, place).node } catch {
            if cluster.shardCount == nil { throw error }
            throw Failure("a snapshot must start on a node of shard 0, and none is usable: \(error.message)")
        }
    }

    private static func wait(
        for id: SnapshotID, _ server: inout SnapshotServer, _ request: Request, _ cluster: ClusterFile, _ bar: inout ProgressBar,
        _ stop: StopSignals?
    ) throws(Failure) -> SnapshotInfo {
        let began = monotonicNow()
        // Without a timeout, the node ends a snapshot that makes no progress.
        let limit: Nanoseconds? = request.milliseconds.map { .milliseconds($0 + 5_000) }
        var finishedAt: Instant?
        var isExplained = false
        while true {
            guard let info = try server.status(id) else {
                throw Failure(
                    "node \(server.node.id) no longer knows snapshot \(id): it restarted, or has taken many snapshots since")
            }
            if info.state != "open" && (info.state == "aborted" || info.manifestBytes > 0) { return info }
            let elapsed = monotonicNow() - began
            if info.state != "open" && finishedAt == nil { finishedAt = monotonicNow() }
            // A disk that was slow for the parts may be slow for the manifest.
            if let finishedAt,
                finishedAt + max(.milliseconds(5_000), Nanoseconds((finishedAt - began).rawValue / 4)) < monotonicNow()
            {
                throw Failure(
                    "node \(server.node.id) can't store the manifest of snapshot \(id); see the node's log for the reason")
            }
            if let limit, elapsed > limit {
                throw Failure("snapshot \(id) did not finish in time; see 'kvctl kv.snapshot status \(id)'")
            }
            try stop?.check()
            if elapsed > .milliseconds(1_000) && !isExplained {
                isExplained = true
                bar.clear()
                for node in Servers.unresponsive(cluster) {
                    let wait: String = cluster.shardCount == nil ? "waiting" : "if it was still connected, waiting"
                    Console.error(
                        "node \(node) is not responding; \(wait) for its part until the snapshot times out (--timeout)\n")
                }
            }
            bar.show(elapsed: elapsed)
            poll(nil, 0, 10)
        }
    }
}
