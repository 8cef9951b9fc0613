import ArgumentParsing
import Base
import Client
import Database
import DistributedSnapshot
import Glibc
import Health
import Posix
import RESP
import Synchronization

/// Tells the cluster what the schedule has verified, and how far the archive is. Only the schedule knows either.
///
/// Every shard gets the result of each snapshot. Shard 0 also gets the archive's state regularly, from a thread, because a large
/// snapshot keeps the schedule busy for long. A failed report never stops a backup.
final class BackupReporter {
    typealias ArchiveStatus = @Sendable () -> LogArchiver.Status
    typealias RemoteStatus = @Sendable () -> RemoteCopier.Status
    private typealias Problem = (text: String, isRefusal: Bool)

    private struct State {
        var cluster: ClusterFile
        let interval: Interval
        var snapshot: SnapshotID = .none
        var failure: String = ""
        var hasReplacedHistory: Bool?
        var archives: [ArchiveStatus] = []
        let remote: RemoteStatus?
        var sentRemote: RemoteCopier.Status?
        var sentArchiveFailure: String = ""
        var nextReportAt: Instant = .never
        var isStopping: Bool = false
        /// By subcommand.
        var lastRefusals: [String: String] = [:]

        /// How far the slowest archive is behind, in milliseconds, and why; -1 without an archive.
        var archive: (lag: Int64, failure: String) {
            guard let slowest = archives.map({ $0() }).min(by: { $0.completeAt < $1.completeAt }) else { return (-1, "") }
            let lag: Nanoseconds = monotonicNow() - slowest.completeAt
            return (Int64(lag.rawValue / 1_000_000), lag > BackupReporter.archiveGrace ? slowest.problem ?? "" : "")
        }

        mutating func send(to shards: [ShardID]) {
            let (lag, archiveFailure): (Int64, String) = archive
            let id: String = "\(snapshot.rawValue)" + (hasReplacedHistory.map { $0 ? ":1" : ":0" } ?? "")
            let words: [String] = ["REPORT", "\(interval.seconds)", id, failure, "\(lag)", archiveFailure]
            sentArchiveFailure = archiveFailure
            nextReportAt = monotonicNow() + BackupReporter.reportInterval
            let problems: [Problem?] = Fanout.map(shards) { [cluster] in BackupReporter.send(words, to: $0, of: cluster) }
            if let first = shards.firstIndex(of: .first) { note(problems[first], of: words) }
            sendRemote()
        }

        /// Whether the off-site copy has advanced by much, or has begun or stopped to fail.
        var hasRemoteNews: Bool {
            guard let status = remote?(), let sent = sentRemote else { return false }
            let earliest: Instant = sent.completeAt.map { $0 + BackupReporter.remoteStep } ?? Instant(nanoseconds: 0)
            return status.failure.isEmpty != sent.failure.isEmpty
                || status.deletionFailure.isEmpty != sent.deletionFailure.isEmpty
                || status.completeAt.map { $0 >= earliest } == true
        }

        mutating func sendRemote() {
            guard let status = remote?() else {
                // An earlier schedule may have had a remote. A cluster that refuses the command knows of none.
                if sentRemote == nil && BackupReporter.send(["REMOTE", "-1", ""], to: .first, of: cluster)?.isRefusal != false {
                    sentRemote = RemoteCopier.Status()
                }
                return
            }
            sentRemote = status
            let lag: String = status.completeAt.map { "\((monotonicNow() - $0).rawValue / 1_000_000)" } ?? "-2"
            let onlyDeletionsFail: Bool = status.failure.isEmpty && !status.deletionFailure.isEmpty
            let failure: String = onlyDeletionsFail ? NodeReport.Backup.deletionPrefix + status.deletionFailure : status.failure
            let words: [String] = ["REMOTE", lag, failure]
            note(BackupReporter.send(words, to: .first, of: cluster), of: words)
        }

        /// Takes the result of a report to shard 0.
        private mutating func note(_ problem: Problem?, of words: [String]) {
            guard let problem else { return }
            nextReportAt = monotonicNow() + BackupReporter.retryInterval
            if !problem.isRefusal || lastRefusals.updateValue(problem.text, forKey: words[0]) == problem.text { return }
            Console.error(
                "the cluster can't monitor \(words[0] == "REMOTE" ? "the off-site copy" : "these backups"): \(problem.text)\n")
        }
    }

    private final class Shared: Sendable {
        /// It is held while a report is sent, so that reports arrive in order.
        let state: Mutex<State>

        init(_ cluster: ClusterFile, _ interval: Interval, _ remote: RemoteStatus?) {
            state = Mutex(State(cluster: cluster, interval: interval, remote: remote))
        }
    }

    private static let reportInterval: Nanoseconds = .milliseconds(30_000)
    private static let remoteStep: Nanoseconds = .milliseconds(10_000)
    private static let retryInterval: Nanoseconds = .milliseconds(5_000)
    /// A shorter failure of the archive, such as an election, is not reported.
    private static let archiveGrace: Nanoseconds = .milliseconds(5_000)

    private let shared: Shared
    private let thread: WorkerThread<Void>

    init(_ cluster: ClusterFile, every interval: Interval, remote: RemoteStatus?) throws(Failure) {
        let shared: Shared = Shared(cluster, interval, remote)
        self.shared = shared
        do throws(PosixError) {
            thread = try WorkerThread(name: "kvctl report", capacity: 1) {
                while BackupReporter.reportIfDue(shared) { poll(nil, 0, 100) }
            }
        } catch { throw Failure("can't start reporting to the cluster: \(error)") }
        _ = thread.post(())
    }

    /// Returns false once the schedule stops.
    private static func reportIfDue(_ shared: Shared) -> Bool {
        shared.state.withLock { state in
            if state.isStopping { return false }
            if state.nextReportAt <= monotonicNow() || state.archive.failure.isEmpty != state.sentArchiveFailure.isEmpty {
                state.send(to: [.first])
            }
            if state.hasRemoteNews { state.sendRemote() }
            return true
        }
    }

    /// Sets the archives whose progress is reported. The first call also announces the schedule, so that the nodes stop counting
    /// downloads as backups.
    func watch(_ cluster: ClusterFile, archives: [ArchiveStatus]) {
        shared.state.withLock { state in
            state.cluster = cluster
            state.archives = archives
            if state.nextReportAt == .never { state.send(to: cluster.shards) }
        }
    }

    /// Sets what the next reports say. Nil leaves the cluster's record as it is.
    func noteReplacement(_ isReplaced: Bool?) { shared.state.withLock { $0.hasReplacedHistory = isReplaced } }

    /// Reports the result of an attempt to every shard.
    func report(to cluster: ClusterFile, verified snapshot: SnapshotID? = nil, failure: String = "") {
        shared.state.withLock { state in
            state.cluster = cluster
            state.snapshot = snapshot ?? state.snapshot
            state.failure = String(failure.prefix(400))
            state.send(to: cluster.shards)
        }
    }

    func stop() {
        shared.state.withLock { $0.isStopping = true }
        thread.stop()
    }

    /// Sends KV.SNAPSHOT to a shard's nodes until one accepts. Returns why none did.
    private static func send(_ words: [String], to shard: ShardID, of cluster: ClusterFile) -> Problem? {
        var problem: String = "no address of its nodes is known"
        for node in cluster.candidates(in: shard) where node.client != NodeStatus.unknownAddress {
            do throws(Failure) {
                let connection: Connection = try Connection(to: node.client)
                let deadline: Instant = monotonicNow() + .milliseconds(2000)
                try Servers.requireNode(of: cluster.clusterID, connection, deadline: deadline)
                let reply: Reply = try connection.ask(["KV.SNAPSHOT"] + words, deadline: deadline)
                guard reply.isError, let text = reply.text else { return nil }
                if reply.hasCode(.generic, .noPermission) { return (text, true) }
                problem = text
            } catch { problem = error.message }
        }
        return (problem, false)
    }

    // MARK: kvctl snapshot retire

    static let retireCommand: ToolCommand<Tool.Action> = ToolCommand(
        "retire", on: .server, abstract: "Tells the cluster that its backup schedule was stopped for good.",
        discussion: """
            The cluster forgets the schedule's reports, so that it no longer warns about overdue backups. No file is deleted. Stop \
            the schedule first, or it reports again.
            """,
        action: .retireSchedule)

    static func retire(_ values: Values) throws(Failure) -> Int32 {
        let cluster: ClusterFile = try ClusterFile.chosen(values)
        for (shard, problem) in zip(cluster.shards, Fanout.map(cluster.shards) { send(["RETIRE"], to: $0, of: cluster) }) {
            guard let problem else { continue }
            throw Failure("can't retire the schedule\(cluster.shardCount == nil ? "" : " in shard \(shard)"): \(problem.text)")
        }
        Console.output("the cluster no longer expects scheduled backups\n")
        return 0
    }
}
