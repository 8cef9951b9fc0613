import Base
import Client
import Database
import Glibc
import RESP

/// Keeps one side equal to the other by copying whole keys: `kvctl export --follow` (docs/guides/rolling-back.md) and
/// `kvctl import --follow --scan` (docs/guides/migrating.md).
///
/// It stores nothing. After any interruption it reconnects, and a new `MirrorSession` compares all keys.
package struct MirrorCommand {
    package enum Direction: String, CaseIterable { case export, `import` }

    package struct Options {
        /// Whether the target may have data at the start.
        package var replaces: Bool = false
        /// Whether to finish without waiting for SIGUSR1.
        package var finishes: Bool = false
        /// An import always compares.
        package var compares: Bool = true
        /// Whether an import finishes only while Redis's count of changes stands still.
        package var checksCounter: Bool = true
        /// Whether an import finishes only once every node of Coracle has responded or exited.
        package var awaitsAllNodes: Bool = true
        package var isJSON: Bool = false

        package init() {}
    }

    /// The pause after a round without changes, which is also the lag that it adds.
    private static let idlePause: Nanoseconds = .milliseconds(10)
    private static let retryPause: Nanoseconds = .milliseconds(250)

    private let direction: Direction
    private let options: Options
    private let coracle: CoracleEnd
    private let redis: RedisEnd
    private let claim: MirrorClaim
    private let progress: MirrorProgress
    private let stop: StopSignals = StopSignals()
    private let finishSignal: FinishSignal = FinishSignal()
    private var hasConnected: Bool = false

    /// - Parameters:
    ///   - first: the node to start with.
    ///   - nodes: the nodes to try after an interruption.
    package init(
        _ direction: Direction, _ options: Options, redis addresses: [Address], access: Access, first: Address,
        nodes: @escaping () -> [Address]
    ) {
        (self.direction, self.options) = (direction, options)
        coracle = CoracleEnd(first: first, nodes: nodes, stop: stop)
        redis = RedisEnd(addresses, access: access, stop: stop)
        progress = MirrorProgress(direction.rawValue, isJSON: options.isJSON, finishes: options.finishes)
        claim = MirrorClaim(direction, progress, stop: stop)
    }

    /// Runs until it is finished or stopped, and returns the exit code.
    package mutating func run() throws(Failure) -> Int32 {
        defer { progress.clear() }
        while true {
            var leavesWrites: Bool = false
            do throws(MirrorError) {
                let session: MirrorSession = direction == .export ? try connectExport() : try connectImport()
                hasConnected = true
                defer { leavesWrites = direction == .import && session.copier.isWriting }
                return try report(follow(session), session)
            } catch {
                switch error {
                case .fatal(let failure): throw failure == .stopped ? stopped : failure
                case .interrupted(let reason):
                    // At the start, a wrong address is more likely than an outage.
                    if !hasConnected { throw Failure(reason) }
                    progress.interrupted(reason)
                }
            }
            if stop.wait(until: monotonicNow() + MirrorCommand.retryPause) { throw stopped }
            coracle.advance(leavesWrites: leavesWrites)
        }
    }

    private var sourceName: String { direction == .export ? "Coracle" : "Redis" }
    private var targetName: String { direction == .export ? "Redis" : "Coracle" }
    private var mustBeEmpty: Bool { !hasConnected && !options.replaces }

    private var stopped: Failure {
        Failure("stopped by a signal; \(targetName) may lack the latest writes. To continue, add --replace")
    }

    private func connectExport() throws(MirrorError) -> MirrorSession {
        let source: MirrorSide = try coracle.connect(ifImporting: "complete it first with kvctl import --follow --cut-over")
        let target: MirrorSide = try redis.connect()
        try MirrorTarget.checkRedis(target, mustBeEmpty: mustBeEmpty, progress)
        let copier: KeyCopier = try copier(from: source, to: target)
        for link in target.links { try claim.take(link) }
        return MirrorSession(try coracle.feed(of: source), copier, progress)
    }

    private func connectImport() throws(MirrorError) -> MirrorSession {
        let target: MirrorSide = try coracle.connect(ifImporting: "--scan can't continue it, so end it with kvctl kv.import end")
        let source: MirrorSide = try redis.connect()
        if source.kind == .redis, try source.first.info("replication")["role"] == "slave" {
            throw .interrupted("\(source.name) is a replica; give the address of the master")
        }
        // This comes first, so that a running import is not mistaken for one that --replace could continue.
        let problems: [String] = try coracle.claim(target, by: claim)
        for problem in problems where options.awaitsAllNodes {
            progress.warnOnce("\(problem). The cut-over will wait for that node, unless you add --allow-unreachable-nodes")
        }
        try MirrorTarget.checkCoracle(target, mustBeEmpty: mustBeEmpty, progress)
        for link in source.links { try claim.share(link) }
        let copier: KeyCopier = try copier(from: source, to: target)
        return MirrorSession(try redis.feed(of: source, progress), copier, progress)
    }

    private func copier(from source: MirrorSide, to target: MirrorSide) throws(MirrorError) -> KeyCopier {
        if !hasConnected, try source.probedSizes().isEmpty { try MirrorTarget.requireNoKeys(target) }
        try MirrorTarget.checkWrites(target, unusedKey: claim.name)
        return try KeyCopier(source: source, target: target, unusedKey: claim.name, progress: progress)
    }

    private func follow(_ session: MirrorSession) throws(MirrorError) -> MirrorSession.Outcome {
        while !options.finishes && !finishSignal.isPending {
            let pause: Nanoseconds = try session.round() ? .milliseconds(1) : MirrorCommand.idlePause
            progress.show()
            if stop.wait(until: monotonicNow() + pause) { throw .fatal(.stopped) }
        }
        if direction == .export { return try session.finish(compares: options.compares) }
        try coracle.requireNoWritesInFlight(session.copier.target, claim, asksAll: options.awaitsAllNodes)
        return try session.cutOver(checksCounter: options.checksCounter)
    }

    private func report(_ outcome: MirrorSession.Outcome, _ session: MirrorSession) throws(MirrorError) -> Int32 {
        let again: String =
            "run the \(direction.rawValue) again with --replace \(direction == .export ? "--finish" : "--cut-over")"
        do throws(Failure) {
            let advice: String =
                "\(sourceName) counts more keys than were copied. Check that no client writes, that its count is up to date, and that "
                + "its SCAN and DUMP return every key. Then \(again)"
            if outcome.differences == 0 { try session.account.requireBalance(advice) }
        } catch { throw .fatal(error) }
        var text: String
        if let first = outcome.first {
            text =
                outcome.hasWriters
                ? "not finished: clients still write to \(sourceName) (\(first)). Stop them, and \(again)"
                : "not finished: repaired \(counted(outcome.differences, "difference")), starting with \(first). "
                    + "Check that nothing else writes to \(direction == .export ? "Redis" : "either side"), and \(again)"
        } else if options.compares {
            text = "finished: Redis and Coracle are equal (\(counted(progress.keys, "key")))"
            if progress.dropsFieldTTLs { text += ", except for the TTLs of hash fields" }
            if !session.copier.copiesLibraries { text += ", but function libraries were not copied" }
            if direction == .import { text += "; point the applications at Coracle now" }
        } else {
            text = "finished: Redis has every write; the keys were not compared"
        }
        progress.finished(text, session.account, differences: outcome.differences, compared: options.compares)
        return outcome.differences == 0 ? 0 : 1
    }
}

/// SIGUSR1, which asks the mirror to finish. It is blocked, so it stays pending across reconnections.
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
