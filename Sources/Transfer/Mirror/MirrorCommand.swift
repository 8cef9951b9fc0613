import Base
import Client
import Database
import Glibc
import RESP

/// Keeps one side equal to the other by copying the keys that change: `kvctl export --follow` (docs/guides/rolling-back.md) and
/// `kvctl import --follow --scan` (docs/guides/migrating.md). `--follow` may also be another Coracle cluster
/// (docs/guides/copying-a-cluster.md).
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
        /// Whether it finishes only once every node of a Coracle target has responded or exited.
        package var awaitsAllNodes: Bool = true
        /// Whether an export may leave out field TTLs and the state of streams that Redis can't store.
        package var dropsNewerData: Bool = false
        package var allowsMissingAliases: Bool = false
        /// Whether JSON numbers that Coracle can't keep may change.
        package var allowsShortenedNumbers: Bool = false
        /// Whether an import may leave out search indexes that Coracle can't take. An export always does.
        package var skipsUnsupported: Bool = false
        package var isJSON: Bool = false
        /// Glob patterns of keys to leave alone.
        package var excludes: [String] = []

        package init() {}
    }

    /// The pause after a round without changes, which is also the lag that it adds.
    private static let idlePause: Nanoseconds = .milliseconds(10)
    /// It doubles with each resync in a row that is interrupted, up to `doublingsMax` times.
    private static let retryPauseMilliseconds: UInt64 = 250
    private static let doublingsMax: Int = 5

    private let direction: Direction
    private let options: Options
    private let coracle: CoracleEnd
    private let redis: RedisEnd
    /// Replaces `redis` if `--follow` leads to a Coracle cluster.
    private let other: CoracleEnd?
    private var claim: MirrorClaim
    private let filter: KeyFilter
    private let failures: KeyFailures = KeyFailures()
    private let progress: MirrorProgress
    private let indexes: IndexCopier
    private let stop: StopSignals = StopSignals()
    /// SIGUSR1 asks the mirror to finish. It is blocked, so it stays pending across reconnections.
    private let finishSignal: StopSignals = StopSignals([SIGUSR1])
    private var hasConnected: Bool = false
    private var unfinishedResyncs: Int = 0
    /// With two clusters, the one whose step of `connect` is running or has failed.
    private var connecting: CoracleEnd?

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
        progress = MirrorProgress(
            direction.rawValue, isJSON: options.isJSON, finishes: options.finishes,
            numbers: ChangedNumbers(allowsShortened: options.allowsShortenedNumbers, isExport: direction != .import))
        indexes = IndexCopier(
            isStrict: direction == .import && !options.skipsUnsupported, allowsMissingAliases: options.allowsMissingAliases,
            progress)
        other = redis.asCoracle()
        // Every writer to a cluster has the name of an import.
        claim = MirrorClaim(other == nil ? direction : .import, progress, stop: stop)
        filter = KeyFilter(excluding: options.excludes)
    }

    /// Runs until it is finished or stopped, and returns the exit code.
    package mutating func run() throws(Failure) -> Int32 {
        defer { progress.clear() }
        while true {
            var leavesWrites: Bool = false
            do throws(MirrorError) {
                let session: MirrorSession = try connect()
                hasConnected = true
                unfinishedResyncs += 1
                defer { leavesWrites = session.isWriting }
                let outcome: MirrorSession.Outcome = try follow(session)
                return try report(outcome, session)
            } catch {
                switch error {
                case .fatal(let failure): throw failure == .stopped ? stopped : failure
                case .interrupted(let failure):
                    // At the start, a wrong address is more likely than an outage.
                    if !hasConnected { throw failure }
                    progress.interrupted(failure.message)
                }
            }
            let pause: UInt64 = MirrorCommand.retryPauseMilliseconds << min(unfinishedResyncs, MirrorCommand.doublingsMax)
            if stop.wait(until: monotonicNow() + .milliseconds(pause)) { throw stopped }
            // If both sides always moved on together, each attempt could meet a failed node on one of them.
            if connecting == nil || connecting === sourceCluster { sourceCluster?.advance(leavesWrites: false) }
            if connecting == nil || connecting === targetCluster { targetCluster?.advance(leavesWrites: leavesWrites) }
        }
    }

    private var sourceCluster: CoracleEnd? { direction == .export ? coracle : other }
    private var targetCluster: CoracleEnd? { direction == .export ? other : coracle }
    private var sourceName: String { other != nil ? "the source" : direction == .export ? "Coracle" : "Redis" }
    private var targetName: String { other != nil ? "the target" : direction == .export ? "Redis" : "Coracle" }
    private var mustBeEmpty: Bool { !hasConnected && !options.replaces }

    private var stopped: Failure {
        if !hasConnected { return Failure("stopped by a signal before both sides had responded; nothing was copied") }
        return Failure("stopped by a signal; \(targetName) may lack the latest writes. To continue, add --replace")
    }

    private mutating func connect() throws(MirrorError) -> MirrorSession {
        guard let from = sourceCluster else { return try connectImport() }
        guard let to = targetCluster else { return try connectExport() }
        connecting = from
        let source: MirrorSide = try from.connect(ifImporting: "complete it first with kvctl import --follow --cut-over")
        connecting = to
        let target: MirrorSide = try to.connect(ifImporting: "end it on the target with kvctl kv.import end")
        if from.clusterID == to.clusterID {
            throw .fatal(
                "\(to.node) is a Coracle node of the same cluster as \(from.node); the two sides need different cluster ids")
        }
        claim.sourceCluster = from.clusterID
        try claim.share(source.first, withCluster: to.clusterID ?? "")
        try take(target, of: to, source: source)
        connecting = nil
        let copier: KeyCopier = try copier(from: source, to: target)
        return MirrorSession(try from.feed(of: source, filter), copier, indexes, progress, targetCluster: to)
    }

    private func connectExport() throws(MirrorError) -> MirrorSession {
        let source: MirrorSide = try coracle.connect(ifImporting: "complete it first with kvctl import --follow --cut-over")
        let target: MirrorSide = try redis.connect()
        try MirrorTarget.checkRedis(target, mustBeEmpty: mustBeEmpty, progress)
        let copier: KeyCopier = try copier(from: source, to: target)
        for link in target.links { try claim.take(link) }
        return MirrorSession(try coracle.feed(of: source, filter), copier, indexes, progress, targetCluster: nil)
    }

    private func connectImport() throws(MirrorError) -> MirrorSession {
        let target: MirrorSide = try coracle.connect(ifImporting: "--scan can't continue it, so end it with kvctl kv.import end")
        let source: MirrorSide = try redis.connect()
        if source.kind == .redis, try source.first.info("replication")["role"] == "slave" {
            throw .interrupted("\(source.name) is a replica; give the address of the master")
        }
        try take(target, of: coracle, source: source)
        for link in source.links { try claim.share(link) }
        let copier: KeyCopier = try copier(from: source, to: target)
        return MirrorSession(try redis.feed(of: source, filter, progress), copier, indexes, progress, targetCluster: coracle)
    }

    private func take(_ target: MirrorSide, of cluster: CoracleEnd, source: MirrorSide) throws(MirrorError) {
        // The copies would be captured as changes, beside the entries that arrive with the source's streams.
        if try target.first.info("coracle").number("change_streams") > 0 {
            throw .fatal(
                "the target has change streams; remove their rules with KV.CHANGES DELETE. The copy creates those of the source when it finishes"
            )
        }
        // This comes first, so that a running import is not mistaken for one that --replace could continue.
        let problems: [String] = try cluster.claim(target, by: claim)
        for problem in problems where options.awaitsAllNodes {
            progress.warnOnce("\(problem). The cut-over will wait for that node, unless you add --allow-unreachable-nodes")
        }
        try MirrorTarget.checkCoracle(target, source: source, mustBeEmpty: mustBeEmpty, progress)
    }

    private func copier(from source: MirrorSide, to target: MirrorSide) throws(MirrorError) -> KeyCopier {
        if !hasConnected {
            let sizes: DatabaseSizes = try source.probedSizes()
            if sizes.isEmpty { try MirrorTarget.requireNoKeys(target, source: source, direction) }
            if source.isCoracle && options.excludes.isEmpty {
                try MirrorTarget.requireMostKeysToStay(target, sourceKeys: sizes.keyCount)
            }
        }
        try MirrorTarget.checkWrites(target, unusedKey: claim.name)
        if !hasConnected { try indexes.check(source, target, mayReplace: options.replaces) }
        if source.isCoracle, try !ChangeRuleCopy.commands(of: source).isEmpty, !target.isCoracle {
            progress.warnOnce("Redis has no change streams, so their copies get no entries after the switch")
        }
        return try KeyCopier(
            source: source, target: target, unusedKey: claim.name, dropsNewerData: options.dropsNewerData, failures: failures,
            progress: progress)
    }

    private mutating func follow(_ session: MirrorSession) throws(MirrorError) -> MirrorSession.Outcome {
        while !options.finishes && !finishSignal.isPending {
            let pause: Nanoseconds = try session.round() ? .milliseconds(1) : MirrorCommand.idlePause
            if unfinishedResyncs > 0 && !session.isResyncing {
                unfinishedResyncs = 0
                failures.removeAll()
            }
            progress.show()
            if stop.wait(until: monotonicNow() + pause) { throw .fatal(.stopped) }
        }
        try targetCluster?.requireNoWritesInFlight(session.copier.target, claim, asksAll: options.awaitsAllNodes)
        if sourceCluster != nil { return try session.finish(compares: options.compares) }
        return try session.cutOver(checksCounter: options.checksCounter)
    }

    private var indexException: String {
        indexes.leftOut.isEmpty
            ? "" : ", but these search indexes were not copied: \(indexes.leftOut.ordered().joined(separator: ", "))"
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
        if outcome.differences > 0 && !outcome.hasWriters && session.targetEvictions.total > 0 {
            text =
                "not finished: \(targetName) has evicted \(counted(session.targetEvictions.total, "key")). "
                + "Raise its maxmemory, and \(again)"
        } else if let first = outcome.first {
            text =
                outcome.hasWriters
                ? "not finished: clients still write to \(sourceName) (\(first)). Stop them, and \(again)"
                : "not finished: repaired \(counted(outcome.differences, "difference")), starting with \(first). "
                    + "Check that nothing else writes to \(sourceCluster != nil ? targetName : "either side"), and \(again)"
            if first == MirrorSession.counterHasGrown && !options.excludes.isEmpty {
                text += ". Redis counts writes to excluded keys too; if those continue, add --ignore-change-count"
            }
        } else if options.compares {
            text = "finished: \(other == nil ? "Redis and Coracle" : "the clusters") are equal (\(counted(progress.keys, "key")))"
            if !options.excludes.isEmpty { text += ", apart from the excluded keys" }
            if progress.evicted > 0 { text += ", although Redis evicted \(counted(progress.evicted, "key")) meanwhile" }
            if progress.dropsFieldTTLs { text += ", except for the TTLs of hash fields" }
            text += progress.numbers.exception
            if !session.copier.copiesLibraries { text += ", but function libraries were not copied" }
            text += indexException
            if direction == .import { text += "; point the applications at \(targetName) now" }
        } else {
            text = "finished: \(targetName) has every write; the keys were not compared" + indexException
        }
        if other != nil && outcome.differences == 0,
            case let rules = try ChangeRuleCopy.run(from: session.copier.source, to: session.copier.target), rules > 0
        {
            text += "; the target has the source's \(counted(rules, "change rule"))"
        }
        progress.finished(text, session.account, differences: outcome.differences, compared: options.compares)
        return outcome.differences == 0 ? 0 : 1
    }
}
