import ArgumentParsing
import Base
import Client
import DistributedSnapshot
import Glibc

/// `kvctl snapshot take DIR`: has a node begin a snapshot, waits for its end, and collects the parts and the manifest into one directory.
enum SnapshotTake {
    static func run(_ values: Values) throws(Failure) -> Int32 {
        if values[Tool.causal] && values[Tool.strict] { throw exclusive }
        let cluster = try ClusterFile.chosen(values)
        let stop = StopSignals()
        let target = try SnapshotTarget(values[Tool.snapshotDirectory])
        var server = try initiator(values, cluster, stop)
        let isQuiet = values[Tool.json]
        let request = Request(
            strict: !values[Tool.causal], whole: values[Tool.whole], milliseconds: values[ifGiven: Tool.snapshotTimeout])
        let (id, facts) = try take(&server, request, of: cluster, isQuiet: isQuiet, stop: stop)
        var collector = try SnapshotCollector(cluster, id, isQuiet: isQuiet, stop: stop)
        let collected: SnapshotCollector.Collected
        do throws(Failure) { collected = try collector.collect(into: target, allowsAbsent: false) } catch {
            throw Failure(
                "snapshot \(id) is \(facts.state), but fetching it failed: \(error.message)\nTo retry, run 'kvctl snapshot fetch \(id) DIR'"
            )
        }
        Console.output(
            isQuiet
                ? SnapshotText.json(collected, target.path) + "\n" : SnapshotText.text(collected, target.path))
        return collected.manifest.outcome == .complete ? 0 : 1
    }

    static let exclusive = Failure.usage(
        "give either --strict or --causal, not both")

    /// What is asked of a node.
    struct Request {
        var strict = true
        var whole = false
        /// Nil for what the node thinks right for its state.
        var milliseconds: UInt64?
    }

    /// Has a node take a snapshot, and waits for its end.
    ///
    /// - Parameters:
    ///   - cluster: whose nodes are asked whether they live when it takes long.
    ///   - stop: ends the waiting when a signal comes.
    static func take(
        _ server: inout SnapshotServer, _ request: Request, of cluster: ClusterFile, isQuiet: Bool, stop: StopSignals? = nil
    ) throws(Failure) -> (SnapshotID, SnapshotFacts) {
        let id = try server.take(strict: request.strict, whole: request.whole, milliseconds: request.milliseconds)
        var bar = ProgressBar("recording", isWanted: !isQuiet)
        defer { bar.clear() }
        let facts = try wait(for: id, &server, request, cluster, &bar, stop)
        if facts.state == "aborted" { throw Failure("snapshot \(id) was aborted; missing: \(SnapshotFacts.text(facts.missing))") }
        return (id, facts)
    }

    /// The node that begins it: the one asked for, or the first that answers.
    private static func initiator(_ values: Values, _ cluster: ClusterFile, _ stop: StopSignals) throws(Failure) -> SnapshotServer
    {
        if let number = values[ifGiven: Tool.from] {
            guard let node = cluster.nodes.first(where: { $0.id == number }) else { throw .usage("there is no node \(number)") }
            return SnapshotServer(node, of: cluster, stop: stop)
        }
        return SnapshotServer(try Servers.firstAnswering(cluster, ClusterFile.place(values)).node, of: cluster, stop: stop)
    }

    private static func wait(
        for id: SnapshotID, _ server: inout SnapshotServer, _ request: Request, _ cluster: ClusterFile, _ bar: inout ProgressBar,
        _ stop: StopSignals?
    ) throws(Failure) -> SnapshotFacts {
        let began = monotonicNow()
        // A node ends every snapshot within an hour.
        let limit = Nanoseconds.milliseconds((request.milliseconds ?? 3_600_000) + 5_000)
        var over: Instant?
        var isExplained = false
        while true {
            guard let facts = try server.status(id) else {
                throw Failure(
                    "node \(server.node.id) no longer knows snapshot \(id): it restarted, or has taken many snapshots since")
            }
            if facts.state != "open" && (facts.state == "aborted" || facts.manifestBytes > 0) { return facts }
            let elapsed = monotonicNow() - began
            if facts.state != "open" && over == nil { over = monotonicNow() }
            if let over, over + .milliseconds(5_000) < monotonicNow() {
                throw Failure(
                    "node \(server.node.id) can't store the manifest of snapshot \(id); see the node's log for the reason")
            }
            if elapsed > limit { throw Failure("snapshot \(id) did not finish in time; see 'kvctl kv.snapshot status \(id)'") }
            try stop?.check()
            if elapsed > .milliseconds(1_000) && !isExplained {
                isExplained = true
                bar.clear()
                for node in Servers.silent(cluster) {
                    Console.error(
                        "node \(node) is not responding; waiting for its part until the snapshot times out (--timeout)\n")
                }
            }
            bar.show(elapsed: elapsed)
            poll(nil, 0, 10)
        }
    }
}
