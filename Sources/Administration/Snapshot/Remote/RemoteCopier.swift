import ArgumentParsing
import Base
import Client
import Database
import Glibc
import Posix
import Synchronization

/// Keeps the schedule's off-site copy up to date. Snapshots and the log have a thread each, so that a large snapshot does not delay the
/// log. A failure is reported and retried; it never stops the local backups.
final class RemoteCopier {
    static let option: Option<String> = Option(
        "remote", placeholder: "remote:path", help: "Also copy the backups to this rclone remote, such as s3:bucket/coracle.",
        problem: { (path: String) in path.contains(":") || path.hasPrefix("/") ? nil : "REMOTE:PATH, or an absolute path" })

    struct Status {
        /// The remote has the backups up to this time.
        var completeAt: Instant?
        var failure: String = ""
        /// Why retention can't delete from the remote.
        var deletionFailure: String = ""
    }

    private enum Lane: CaseIterable { case snapshots, log }

    private struct State {
        var plan: UploadPlan?
        var archivers: [BackupReporter.ArchiveStatus] = []
        /// The schedule has yet to take the snapshot from which the archives continue.
        var awaitsSnapshot: Bool = false
        /// The remote needs this snapshot or a later one, or its newest entries can't be restored.
        var required: BackupName?
        /// The snapshots on the remote.
        var copied: [BackupName] = []
        var completeAt: Instant?
        var uploading: BackupName?
        var failures: [Lane: String] = [:]
        var deletionFailures: [Lane: String] = [:]
        var stopDeadline: Instant = .never

        var hasRequiredSnapshot: Bool { !awaitsSnapshot && copied.contains { $0 >= required ?? $0 } }
    }

    private final class Shared: Sendable {
        let state: Mutex<State> = Mutex(State())
    }

    private static let interval: Nanoseconds = .milliseconds(3_000)
    /// A shorter failure is not reported.
    private static let grace: Nanoseconds = .milliseconds(10_000)
    /// Less than the 30 s after which Kubernetes kills a pod.
    private static let stopTimeMax: Nanoseconds = .milliseconds(20_000)

    private let shared: Shared = Shared()
    private var threads: [WorkerThread<Void>] = []
    private let remote: Remote
    private let isJSON: Bool

    init(_ path: String, isJSON: Bool) throws(Failure) {
        remote = Remote(path: path) { [shared] in shared.state.withLock { $0.stopDeadline } < monotonicNow() }
        self.isJSON = isJSON
        // rclone does not copy permissions, and the remote may be a mounted disk.
        umask(0o077)
        try start()
    }

    /// Copies what the remote lacks, for a limited time. Call it before the backups leave their directory.
    func flush() throws(Failure) {
        stop()
        shared.state.withLock { $0.stopDeadline = .never }
        try start()
    }

    private func start() throws(Failure) {
        for lane in Lane.allCases {
            do throws(PosixError) {
                threads.append(
                    try WorkerThread(name: "kvctl remote", capacity: 1) { [remote, shared, isJSON] in
                        Self.run(lane, remote, shared, isJSON: isJSON)
                    })
            } catch { throw Failure("can't start copying to the remote: \(error)") }
        }
        for thread in threads { _ = thread.post(()) }
    }

    /// Reads the status from another thread.
    var statusReader: @Sendable () -> Status {
        { [shared] in
            shared.state.withLock {
                Status(
                    completeAt: $0.completeAt, failure: $0.failures[.log] ?? $0.failures[.snapshots] ?? "",
                    deletionFailure: $0.deletionFailures[.snapshots] ?? $0.deletionFailures[.log] ?? "")
            }
        }
    }

    /// Retention must spare this snapshot, or a slow remote would never get a whole one.
    var uploading: BackupName? { shared.state.withLock { $0.uploading } }

    /// Call when the archives have a gap. The copy then ages until the next snapshot has arrived.
    func awaitSnapshot() { shared.state.withLock { $0.awaitsSnapshot = true } }

    func follow(_ plan: UploadPlan, archivers: [BackupReporter.ArchiveStatus]) {
        shared.state.withLock { state in
            if state.plan?.series != plan.series { state.copied = [] }
            if state.awaitsSnapshot || state.copied.isEmpty || archivers.isEmpty { state.required = plan.snapshots.last?.name }
            state.awaitsSnapshot = false
            state.plan = plan
            state.archivers = archivers
        }
    }

    /// Copies what is left, for a limited time. Returns whether that succeeded.
    @discardableResult func stop() -> Bool {
        shared.state.withLock { $0.stopDeadline = monotonicNow() + Self.stopTimeMax }
        for thread in exchange(&threads, with: []) { thread.stop() }
        return shared.state.withLock { $0.failures.isEmpty }
    }

    // MARK: the threads

    private static func run(_ lane: Lane, _ remote: Remote, _ shared: Shared, isJSON: Bool) {
        var uploader: SeriesUploader?
        var failingSince: Instant?
        while true {
            let state: State = shared.state.withLock { $0 }
            let began: Instant = monotonicNow()
            let isLast: Bool = state.stopDeadline != .never
            do throws(Failure) {
                if let plan = state.plan, try plan.isCurrent() {
                    let own: SeriesUploader =
                        uploader.flatMap { $0.series == plan.series ? $0 : nil } ?? .init(plan.series, on: remote)
                    uploader = own
                    if lane == .log {
                        try copyLog(plan, state, own, shared)
                    } else if try copySnapshot(plan, own, shared, isJSON: isJSON) {
                        continue
                    }
                    failingSince = nil
                    // An outage is over only when the newest entries can be restored again.
                    if isLast || state.hasRequiredSnapshot,
                        shared.state.withLock({ $0.failures.removeValue(forKey: lane) }) != nil
                    {
                        SnapshotSchedule.log("copying the \(lane) to the remote again", isJSON: isJSON)
                    }
                }
            } catch {
                // Nothing is known about the remote's files now, and retention may delete entries before they are copied.
                uploader = nil
                if lane == .log { shared.state.withLock { $0.required = $0.plan?.snapshots.last?.name } }
                failingSince = failingSince ?? began
                if isLast || state.copied.isEmpty || monotonicNow() - (failingSince ?? began) >= grace,
                    shared.state.withLock({ $0.failures.updateValue(error.message, forKey: lane) }) == nil || isLast
                {
                    SnapshotSchedule.warn("can't copy the \(lane) to the remote: \(error.message)")
                }
            }
            if isLast { return }
            let next: Instant = monotonicNow() + (state.plan == nil ? .milliseconds(100) : interval)
            while monotonicNow() < next && shared.state.withLock({ $0.stopDeadline == .never }) { poll(nil, 0, 100) }
        }
    }

    private static func copyLog(_ plan: UploadPlan, _ state: State, _ uploader: SeriesUploader, _ shared: Shared) throws(Failure)
    {
        // Read before the files are listed, so that those include everything up to this time.
        let now: Instant = monotonicNow()
        let sealed: [Instant] = state.archivers.map { $0() }.compactMap { $0.needsSnapshot ? nil : $0.sealedAt }
        try uploader.copyLog(plan)
        shared.state.withLock { current in
            guard current.hasRequiredSnapshot, current.plan?.series == plan.series, current.plan?.archives == plan.archives,
                sealed.count == current.archivers.count
            else { return }
            current.completeAt = sealed.min() ?? now
        }
        uploader.trimLog(plan, copied: state.copied)
        shared.state.withLock { $0.deletionFailures[.log] = uploader.deletionFailure }
    }

    /// Returns whether it has copied one.
    private static func copySnapshot(_ plan: UploadPlan, _ uploader: SeriesUploader, _ shared: Shared, isJSON: Bool)
        throws(Failure) -> Bool
    {
        defer { shared.state.withLock { $0.uploading = nil } }
        let name: BackupName? = try uploader.copySnapshot(plan) { name in shared.state.withLock { $0.uploading = name } }
        let copied: [BackupName] = uploader.snapshots
        shared.state.withLock { if $0.plan?.series == plan.series { $0.copied = copied } }
        if let name { SnapshotSchedule.log("copied '\(name.text)' to '\(plan.series)' on the remote", isJSON: isJSON) }
        uploader.trimSnapshots(plan)
        shared.state.withLock { $0.deletionFailures[.snapshots] = uploader.deletionFailure }
        return name != nil
    }
}
