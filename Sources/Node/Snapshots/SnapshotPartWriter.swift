import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// Writes this node's parts of distributed snapshots, and the manifests of those that it began (docs/design.md, 7.5 and 7.6).
///
/// Like a state file, a part is encoded in slices from a point-in-time view, and counts only after it has been read back.
final class SnapshotPartWriter {
    enum Progress {
        case advanced
        case stateWritten(digest: UInt64, bytes: UInt64)
        case stored
        case failed
    }
    typealias Report = (Progress, SnapshotID) -> Void

    static let viewsMax: Int = StateMachine.viewsMax
    private static let reportInterval: Nanoseconds = .milliseconds(1_000)

    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let store: StateFileStore
    private let archive: SnapshotArchive
    private let space: DiskSpace
    private let budget: BackgroundBudget
    private let downloads: SnapshotDownloads
    private(set) var manifests: [PendingManifest] = []

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ downloads: SnapshotDownloads) {
        self.context = context
        disk = replication.disk
        replica = replication.replica
        store = replication.store
        archive = replication.archive
        space = replication.space
        budget = replication.budget
        self.downloads = downloads
    }

    /// Lists the files of earlier incarnations.
    func recover(from source: any RecoverySource) throws(StorageError) {
        archive.recover(
            try source.list(), size: { try? source.size(of: $0) }, manifest: { manifest(in: $0, of: source) }, now: context.now)
    }

    /// Nil if the file is damaged or belongs to another node.
    private func manifest(in name: FileName, of source: any RecoverySource) -> SnapshotManifest? {
        do throws(StorageError) {
            let buffer = ByteBuffer()
            try source.read(name, offset: 0, count: try source.size(of: name), into: buffer)
            return try SnapshotManifestFile.read(
                buffer.view, file: name.text, cluster: context.options.clusterID, node: context.id
            )
            .manifest
        } catch {
            context.log(.warning, "skipped a snapshot manifest: \(error)")
            return nil
        }
    }

    func isWriting(_ id: SnapshotID) -> Bool {
        archive.jobs.contains { $0.id == id } || manifests.contains { $0.manifest.id == id }
    }
    var isIdle: Bool { archive.jobs.isEmpty && manifests.isEmpty }
    var canAdvance: Bool { !archive.jobs.isEmpty && archive.jobs.contains { canAdvance($0) } }

    /// Whether a part is starting and needs a fresh disk measurement. An older one may predate the operator freeing space, and
    /// refuse the part.
    var wantsDiskMeasurement: Bool { archive.jobs.contains { $0.step == .state } }

    // MARK: parts

    /// Returns false if no further point-in-time view can be opened.
    ///
    /// - Parameter members: the latest configuration in the log of `state`.
    func begin(_ id: SnapshotID, _ state: LocalState, members: Configuration) -> Bool {
        guard let record = replica.machine.openView() else { return false }
        let header: StateFileHeader = store.header(
            index: record.appliedIndex, term: record.appliedTerm, time: record.time, configuration: members,
            snapshot: id.rawValue)
        let writer = StateFileWriter(
            name: SnapshotFile.part(id).name, header: header, chunkBytes: context.options.stateFiles.chunkBytes)
        budget.begin(stateBytes: replica.usedMemory)
        archive.addJob(SnapshotPartJob(id, record, of: replica.machine, state, writer))
        return true
    }

    func cancel(_ id: SnapshotID) {
        guard let job = archive.jobs.first(where: { $0.id == id }) else { return }
        archive.removeJob(job)
        job.record.cancel()
        store.discard(job.writer.name)
        context.isTurnWanted = true
    }

    /// Does this turn's share of the work.
    func advance(report: Report) {
        if downloads.isIdle, !archive.toDiscard.isEmpty,
            let last = archive.takeDiscarded().map({ disk.emit(.discard(name: $0)) }).last
        {
            archive.noteRemovalRequested(through: last)
        }
        if isIdle { return }
        verifyManifests()
        for job in archive.jobs where job.record.isAbandoned { fail(job, StateView.abandonedReason, report) }
        if canAdvance {
            budget.run { bytes in
                let share: Int = bytes / archive.jobs.count + 1
                for job in archive.jobs where canAdvance(job) { advance(job, share, report) }
                return canAdvance
            }
        }
        for job in archive.jobs { if let file = job.readBack { disk.readMore(file) } }
    }

    private func advance(_ job: SnapshotPartJob, _ budgetBytes: Int, _ report: Report) {
        let now: Instant = context.now.instant
        if job.reportAt ?? now <= now {
            if job.reportAt != nil { report(.advanced, job.id) }
            job.reportAt = now + SnapshotPartWriter.reportInterval
        }
        if let file = job.readBack { verify(file, of: job, budgetBytes, report) } else { encode(job, budgetBytes, report) }
    }

    private func canAdvance(_ job: SnapshotPartJob) -> Bool {
        job.canAdvance && job.operationsInFlight.count < context.options.stateFiles.operationsMax
    }

    private func encode(_ job: SnapshotPartJob, _ budgetBytes: Int, _ report: Report) {
        let (stepBefore, bytesBefore) = (job.step, job.writer.byteCount)
        job.advance(budgetBytes: budgetBytes)
        archive.noteWritten(bytes: job.writer.byteCount - bytesBefore)
        if !space.dropSnapshotPartsForReserve() { return failForLackOfSpace(job, report) }
        job.operationsInFlight += disk.emit(job.writer.takeOperations())
        if job.step == .written {
            let operation: UInt64 = disk.emit(job.writer.publish)
            job.publication = operation
            job.operationsInFlight.append(operation)
        }
        if stepBefore == .database, job.step == .channels, let digest = job.record.digest {
            report(.stateWritten(digest: digest.high ^ digest.low, bytes: job.writer.payloadBytes), job.id)
        }
    }

    private func verify(_ file: FileReadBack, of job: SnapshotPartJob, _ budgetBytes: Int, _ report: Report) {
        // The log grows meanwhile, and writes take priority.
        if !space.dropSnapshotPartsForReserve() { return failForLackOfSpace(job, report) }
        do throws(StorageError) {
            guard try file.advance(budgetBytes: budgetBytes) == .complete else { return }
            let found = try file.finish()
            let part = try SnapshotPartFile(
                file: file.name.text, found.header, state: file.section(.group), found.machine, digest: found.digest,
                channels: file.section(.channels))
            guard found.header == job.writer.header, found.digest == job.record.digest, part.part.id == job.id else {
                throw file.invalidContent("its contents differ from the recorded state")
            }
            succeed(job, report)
        } catch {
            fail(job, "the part failed verification: \(disk.noteFailure(of: file, error))", report)
        }
    }

    private func succeed(_ job: SnapshotPartJob, _ report: Report) {
        archive.removeJob(job)
        archive.stored(part: job.id, bytes: job.writer.byteCount, outline: job.outline)
        context.channelEvents?.append(.partStored(job.id))
        report(.stored, job.id)
    }

    private func failForLackOfSpace(_ job: SnapshotPartJob, _ report: Report) {
        let reason: String =
            "the part does not fit: snapshots must leave \((space.deniedToSnapshots >> 20) + 1) MiB of the disk free, and "
            + "\(space.usageText). Free disk space or delete data. "
            + "Snapshots must leave more space during a burst of writes, so a later retry may succeed"
        fail(job, reason, report)
    }

    private func fail(_ job: SnapshotPartJob, _ reason: String, _ report: Report) {
        context.log(.error, "snapshot \(job.id): \(reason)")
        cancel(job.id)
        report(.failed, job.id)
    }

    // MARK: manifests

    func write(_ manifest: SnapshotManifest) {
        archive.conclude(manifest, now: context.now)
        if manifest.outcome == .aborted { return }
        let machine: StateMachine = replica.machine
        let header: StateFileHeader = store.header(
            index: machine.appliedIndex, term: machine.appliedTerm, time: machine.time, configuration: replica.raft.configuration,
            snapshot: manifest.id.rawValue)
        var writer = StateFileWriter(name: SnapshotFile.manifest(manifest.id).name, header: header)
        let buffer = ByteBuffer()
        manifest.encode(into: buffer)
        writer.append(buffer.view, to: .manifest)
        writer.finish()
        let steps: [UInt64] = disk.emit(writer.takeOperations())
        manifests.append(
            PendingManifest(steps: steps, number: disk.emit(writer.publish), manifest: manifest, file: disk.readBack(writer)))
    }

    /// Manifests are small, so each is read back at once.
    private func verifyManifests() {
        for stored in manifests where stored.isPublished {
            do throws(StorageError) {
                guard stored.file.canAdvance, try stored.file.advance(budgetBytes: .max) == .complete else {
                    disk.readMore(stored.file)
                    continue
                }
                guard SnapshotManifest(decoding: stored.file.section(.manifest)) == stored.manifest else {
                    throw stored.file.invalidContent("it contains a different manifest")
                }
                archive.stored(manifest: stored.manifest.id, bytes: stored.file.byteCount)
            } catch {
                let reason: String = disk.noteFailure(of: stored.file, error)
                context.log(.error, "snapshot \(stored.manifest.id): the manifest failed verification: \(reason)")
                store.discard(stored.file.name)
            }
            manifests.removeAll { $0.number == stored.number }
        }
    }

    // MARK: disk operations

    func diskCompleted(_ operation: UInt64, report: Report) -> Bool {
        archive.noteCompleted(operation)
        if let index = manifests.firstIndex(where: { $0.number == operation }) {
            manifests[index].isPublished = true
            context.isTurnWanted = true
            return true
        }
        guard let job = archive.jobs.first(where: { $0.operationsInFlight.contains(operation) }) else { return false }
        job.operationsInFlight.removeAll { $0 == operation }
        context.isTurnWanted = true
        if job.publication == operation {
            check(job.step == .written && job.record.isComplete, "a durable part is complete")
            job.readBack = disk.readBack(job.writer, survey: job.survey)
        }
        return true
    }

    func diskRefused(_ operation: UInt64, _ reason: String, report: Report) -> Bool {
        if let index = manifests.firstIndex(where: { $0.number == operation || $0.steps.contains(operation) }) {
            context.log(
                .error, "snapshot \(manifests.remove(at: index).manifest.id): the manifest could not be written: \(reason)")
            return true
        }
        guard let job = archive.jobs.first(where: { $0.operationsInFlight.contains(operation) }) else { return false }
        fail(job, "the part could not be written: \(reason)", report)
        return true
    }
}
