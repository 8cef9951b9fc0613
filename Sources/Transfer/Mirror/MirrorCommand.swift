import Base
import Client
import Glibc
import RESP

/// `kvctl export --follow HOST:PORT`: keeps a Redis server equal to the cluster (docs/guides/rolling-back.md).
///
/// It stores nothing. After any interruption it reconnects, and a new `MirrorSession` compares all keys.
package struct MirrorCommand {
    package struct Options {
        /// Whether Redis may have data at the start.
        package var replaces: Bool = false
        /// Whether to finish without waiting for SIGUSR1.
        package var finishes: Bool = false
        package var compares: Bool = true
        package var isJSON: Bool = false

        package init() {}
    }

    /// The pause after a round without changes, which is also the lag that it adds.
    private static let idlePause: Nanoseconds = .milliseconds(10)
    private static let retryPause: Nanoseconds = .milliseconds(250)
    /// Longer than an election. A node that hangs for longer is replaced by another.
    private static let feedTimeout: Nanoseconds = .milliseconds(10_000)
    /// Long enough for the largest key.
    private static let dataTimeout: Nanoseconds = .milliseconds(60_000)

    private let options: Options
    private let nodes: () -> [Address]
    private let connectTarget: () throws(Failure) -> Connection
    private let progress: MirrorProgress
    private let stop: StopSignals = StopSignals()
    private let finishSignal: FinishSignal = FinishSignal()
    private let identity: String = String(UInt64.random(in: 0...UInt64.max), radix: 16)
    /// Set by the first session. Later ones accept no other cluster.
    private var clusterID: String?
    private var node: Address

    /// - Parameters:
    ///   - first: the node to start with.
    ///   - nodes: the nodes to try after an interruption.
    package init(
        _ options: Options, first: Address, nodes: @escaping () -> [Address],
        connectTarget: @escaping () throws(Failure) -> Connection
    ) {
        (self.options, node, self.nodes) = (options, first, nodes)
        self.connectTarget = connectTarget
        progress = MirrorProgress(isJSON: options.isJSON, finishes: options.finishes)
    }

    /// Runs until the export is finished or stopped, and returns the exit code.
    package mutating func run() throws(Failure) -> Int32 {
        defer { progress.clear() }
        while true {
            do throws(MirrorError) {
                return report(try follow(try connect()))
            } catch {
                switch error {
                case .fatal(let failure): throw failure == .stopped ? MirrorCommand.stopped : failure
                case .interrupted(let reason):
                    // At the start, a wrong address is more likely than an outage.
                    if clusterID == nil { throw Failure(reason) }
                    progress.interrupted(reason)
                }
            }
            if stop.wait(until: monotonicNow() + MirrorCommand.retryPause) { throw MirrorCommand.stopped }
            let known: [Address] = nodes()
            if !known.isEmpty { node = known[known.firstIndex(of: node).map { ($0 + 1) % known.count } ?? 0] }
        }
    }

    private static let stopped = Failure("stopped by a signal; Redis may lack the latest writes. To continue, add --replace")

    private func link(_ kind: String, timeout: Nanoseconds, _ open: () throws(Failure) -> Connection) throws(MirrorError)
        -> MirrorLink
    {
        do throws(Failure) { return MirrorLink(kind, try open(), timeout: timeout, stop: stop) } catch {
            throw MirrorError(error)
        }
    }

    private mutating func connect() throws(MirrorError) -> MirrorSession {
        let watched: MirrorLink = try link("Coracle", timeout: MirrorCommand.feedTimeout) { () throws(Failure) in
            try Connection(to: node).withLinearizableReads()
        }
        guard let cluster = try watched.info("coracle")["cluster_id"] else {
            throw .interrupted("\(node) is not a Coracle node; --server takes the address of Coracle")
        }
        if let clusterID, cluster != clusterID { throw .interrupted("\(node) now belongs to another cluster") }
        // The two would overwrite each other's keys. A user who may not ask gets no protection.
        let status: Reply = try watched.attempt("KV.IMPORT", "STATUS")
        // ERR means that the cluster has no KV.IMPORT yet. After any other error, such as CLUSTERDOWN, the state is unknown.
        if status.isError, let text = status.text, !text.hasPrefix("NOPERM"), !text.hasPrefix("ERR") {
            throw watched.refusal(of: "KV.IMPORT STATUS", status)
        }
        if let state = status.elements?.dropFirst().first?.text, state != "inactive" {
            throw .fatal("the cluster has an unfinished import; complete it first with kvctl import --follow --cut-over")
        }
        let target: MirrorLink = try link("Redis", timeout: MirrorCommand.dataTimeout, connectTarget)
        try MirrorTarget.check(target, mustBeEmpty: clusterID == nil && !options.replaces, progress)
        if clusterID == nil, try watched.info("keyspace").keyCount == 0 { try MirrorTarget.requireNoKeys(target) }
        try MirrorTarget.checkWrites(target, identity: identity)
        try MirrorTarget.claim(target, identity: identity, progress, stop: stop)
        // Values need a connection of their own, because a tracking connection has the output limit of a subscriber.
        let source: MirrorLink = try link("Coracle", timeout: MirrorCommand.dataTimeout) { () throws(Failure) in
            try Connection(to: node).withLinearizableReads()
        }
        // SCAN hides the keys that a user may not read, so the comparison would not miss them.
        source.writer.command(["EXISTS", identity])
        try source.result(of: "a read, but the export must be able to read all keys")
        let session = MirrorSession(
            try ChangeFeed(watched), try KeyCopier(source: source, target: target, progress: progress), progress)
        clusterID = cluster
        return session
    }

    private func follow(_ session: MirrorSession) throws(MirrorError) -> MirrorSession.Outcome {
        while !options.finishes && !finishSignal.isPending {
            let pause: Nanoseconds = try session.round() ? .milliseconds(1) : MirrorCommand.idlePause
            progress.show()
            if stop.wait(until: monotonicNow() + pause) { throw .fatal(.stopped) }
        }
        return try session.finish(compares: options.compares)
    }

    private func report(_ outcome: MirrorSession.Outcome) -> Int32 {
        let again: String = "run the export again with --replace --finish"
        let text: String
        if let first = outcome.first {
            text =
                outcome.hasWriters
                ? "not finished: clients still write to Coracle (\(first)). Stop them, and \(again)"
                : "not finished: repaired \(counted(outcome.differences, "difference")), starting with \(first). "
                    + "Check that nothing else writes to Redis, and \(again)"
        } else {
            text =
                options.compares
                ? "finished: Redis and Coracle are equal (\(counted(progress.keys, "key")))"
                    + (progress.dropsFieldTTLs ? ", except for the TTLs of hash fields" : "")
                : "finished: Redis has every write; the keys were not compared"
        }
        progress.finished(text, differences: outcome.differences, compared: options.compares)
        return outcome.differences == 0 ? 0 : 1
    }
}

/// SIGUSR1, which asks the export to finish. It is blocked, so it stays pending across reconnections.
private struct FinishSignal {
    init() {
        var signals = sigset_t()
        sigemptyset(&signals)
        sigaddset(&signals, SIGUSR1)
        sigprocmask(SIG_BLOCK, &signals, nil)
    }

    var isPending: Bool {
        var pending = sigset_t()
        sigpending(&pending)
        return sigismember(&pending, SIGUSR1) == 1
    }
}
