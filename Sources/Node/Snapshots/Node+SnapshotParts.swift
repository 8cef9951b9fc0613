import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// Writing a node's part of a distributed snapshot (docs/design.md, 7.5 and 7.6): the state is recorded in one turn, encoded slice by slice at the ends of the
/// turns that follow, and written by the file thread into a file in the format of the state files (docs/internals/state-files.md). It is reported
/// when it was read back.
extension Node {
    /// The local state of this moment. The part fails, not the node, where there can be no further record.
    func recordPart(_ id: SnapshotID) {
        archive.record(id, now: now)
        if group.raft.isReturning {
            // A restoration counts on the log of a part: this one lacks what the node had promised to keep.
            log(.warning, "snapshot \(id): this node came back with less than it had, its part would not be whole")
            participant.recordFailed(id, now: now.instant)
            return
        }
        if group.resync != nil {
            log(.warning, "snapshot \(id): this node is replacing its state and can't record a part")
            participant.recordFailed(id, now: now.instant)
            return
        }
        // What the entry at work does hangs on nothing that comes from now on, but for orders to its script: the database is recorded when it is applied.
        if group.machine.isSuspended { return group.partsToRecord.append((id, LocalState(of: self), nil)) }
        beginPart(id, LocalState(of: self))
    }

    /// An entry is applied in whose middle parts were to be recorded.
    func recordWaitingParts() {
        let parts = group.partsToRecord
        group.partsToRecord.removeAll()
        for (id, state, part) in parts {
            var state = state
            state.moveOn(to: self)
            beginPart(id, state)
            if let part { takePart(part) }
        }
    }

    private func beginPart(_ id: SnapshotID, _ state: LocalState) {
        guard let record = group.machine.beginRecord() else {
            log(.warning, "snapshot \(id): \(StateMachine.recordsMax) records of the state are open, which is the limit")
            participant.recordFailed(id, now: now.instant)
            return
        }
        let header = group.stateFileHeader(
            index: record.appliedIndex, term: record.appliedTerm, time: record.time, configuration: group.raft.configuration,
            snapshot: id)
        let writer = StateFileWriter(
            name: SnapshotFile.part(id).name, header: header, chunkBytes: options.stateFiles.chunkBytes)
        pace.begin(stateBytes: group.machine.usedMemory)
        partJobs.append(SnapshotPartJob(id, record, state, writer))
    }

    /// The channels have ended.
    func takePart(_ part: SnapshotPart) {
        archive.made(part)
        for job in partJobs where job.id == part.id { job.part = part }
        for index in group.partsToRecord.indices where group.partsToRecord[index].id == part.id {
            group.partsToRecord[index].part = part
        }
    }

    /// The initiator's word, beside its part.
    func storeManifest(_ manifest: SnapshotManifest) {
        archive.conclude(manifest, now: now)
        if manifest.outcome == .aborted { return }
        let header = group.stateFileHeader(
            index: group.machine.appliedIndex, term: group.machine.appliedTerm, time: group.machine.time,
            configuration: group.raft.configuration, snapshot: manifest.id)
        var writer = StateFileWriter(name: SnapshotFile.manifest(manifest.id).name, header: header)
        let buffer = ByteBuffer()
        manifest.encode(into: buffer)
        writer.append(buffer.view, to: .manifest)
        writer.finish()
        let steps = group.emit(writer.takeOperations())
        let number = log.emit(writer.publish, into: &effects.disk)
        manifestsUnderWay.append(ManifestUnderWay(steps: steps, number: number, manifest: manifest, file: group.readBack(writer)))
    }

    /// Nobody wants the part any more.
    func dropPart(_ id: SnapshotID) {
        group.partsToRecord.removeAll { $0.id == id }
        guard let index = partJobs.firstIndex(where: { $0.id == id }) else { return }
        let job = partJobs.remove(at: index)
        job.record.cancel()
        group.files.toDiscard.append(job.writer.name)
        isTurnWanted = true
    }

    // MARK: slices

    /// At the end of a turn: the next `slice` bytes of each part.
    func continueParts(slice: Int) {
        // Not while somebody reads.
        if snapshotReads.isEmpty {
            let removals = archive.takeDiscarded().map { log.emit(.discard(name: $0), into: &effects.disk) }
            if let last = removals.last { archive.space.requestedRemoval(through: last) }
        }
        continueManifests()
        for job in partJobs { if let file = job.readBack { group.readOn(file) } }
        if slice == 0 { return }
        for job in partJobs where canAdvance(job) { advance(job, slice / partJobs.count + 1) }
    }

    func canAdvance(_ job: SnapshotPartJob) -> Bool {
        job.canAdvance && job.underWay.count < options.stateFiles.operationsMax
    }

    private func advance(_ job: SnapshotPartJob, _ budget: Int) {
        if let file = job.readBack { return advance(file, of: job, budget) }
        let before = job.step
        let bytesBefore = job.writer.byteCount
        job.advance(budgetBytes: budget)
        archive.space.wrote(job.writer.byteCount - bytesBefore)
        if !keepReserveFromSnapshots() { return partFailed(job, noSpaceForPart) }
        job.underWay += group.emit(job.writer.takeOperations())
        if job.step == .written {
            let number = log.emit(job.writer.publish, into: &effects.disk)
            job.publication = number
            job.underWay.append(number)
        }
        if before == .database, job.step == .channels, let digest = job.record.digest {
            let bytes = job.writer.payloadBytes
            tellParticipant {
                $0.recordWritten(job.id, digest: digest.high ^ digest.low, bytes: bytes, now: now.instant)
            }
        }
    }

    /// Takes the end of a disk operation; false when it is not one for a snapshot.
    func snapshotStepDone(_ number: UInt64) -> Bool {
        archive.space.completed(number)
        if let index = manifestsUnderWay.firstIndex(where: { $0.number == number }) {
            manifestsUnderWay[index].isPublished = true
            isTurnWanted = true
            return true
        }
        guard let index = partJobs.firstIndex(where: { $0.underWay.contains(number) }) else { return false }
        let job = partJobs[index]
        job.underWay.removeAll { $0 == number }
        isTurnWanted = true
        if job.publication == number {
            check(job.step == .written && job.record.isComplete, "a part that is durable is whole")
            if isPlanted("trustUnread") {
                partStored(job)
            } else {
                job.readBack = group.readBack(job.writer)
            }
        }
        return true
    }

    // MARK: disk space

    /// A part is starting. It must not be refused by a measurement from before the operator freed space.
    package var wantsDiskMeasurement: Bool { partJobs.contains { $0.step == .state } }

    /// Drops stored parts, oldest first, until the disk has the space that snapshots must leave free. False if that is not enough.
    @discardableResult func keepReserveFromSnapshots() -> Bool {
        if room.fileSystem == 0 { return true }
        // Nodes that share a disk write their parts at the same time.
        let writers = 1 + peers.count { $0.room.fileSystem == room.fileSystem }
        while room.free < spaceDeniedToSnapshots + UInt64(archive.space.writtenBytes * writers) {
            guard let (id, bytes) = archive.dropOldestPart() else { return false }
            room.free += UInt64(bytes)
            isTurnWanted = true
            channelEvents?.append(.partDropped(id))
            log(.notice, "snapshot \(id): dropped this node's part of \(bytes >> 10) KiB to keep the disk reserve free")
        }
        return true
    }

    private var noSpaceForPart: String {
        "the part does not fit: snapshots must leave \((spaceDeniedToSnapshots >> 20) + 1) MiB of the disk free, and \(diskUsageInWords). "
            + "Free disk space or delete data"
    }

    // MARK: reading back

    private func advance(_ file: FileReadBack, of job: SnapshotPartJob, _ budget: Int) {
        do throws(StorageError) {
            guard try file.advance(budgetBytes: budget) == .whole else { return group.readOn(file) }
            let found = try file.finish()
            let part = try SnapshotPartFile(
                file: file.name.text, found.header, state: file.section(.group), found.machine, digest: found.digest,
                channels: file.section(.channels))
            guard found.header == job.writer.header, found.digest == job.record.digest, part.part.id == job.id else {
                throw file.wrong("it holds another state than the one that was recorded")
            }
            partStored(job)
        } catch {
            partFailed(job, "the part is not what was written: \(group.wrongFile(file, error))")
        }
    }

    /// A part is on the disk, and can be read.
    private func partStored(_ job: SnapshotPartJob) {
        partJobs.removeAll { $0 === job }
        archive.stored(part: job.id, bytes: job.writer.byteCount)
        channelEvents?.append(.partStored(job.id))
        tellParticipant { $0.partStored(job.id, now: now.instant) }
    }

    private func partFailed(_ job: SnapshotPartJob, _ reason: String) {
        log(.error, "snapshot \(job.id): \(reason)")
        dropPart(job.id)
        tellParticipant { $0.recordFailed(job.id, now: now.instant) }
    }

    /// Reads back the manifests that have their names. They are small.
    private func continueManifests() {
        for stored in manifestsUnderWay where stored.isPublished {
            do throws(StorageError) {
                group.readOn(stored.file)
                guard stored.file.canAdvance, try stored.file.advance(budgetBytes: .max) == .whole else { continue }
                guard SnapshotManifest(decoding: stored.file.section(.manifest)) == stored.manifest else {
                    throw stored.file.wrong("it holds another manifest")
                }
                archive.stored(manifest: stored.manifest.id, bytes: stored.file.byteCount)
            } catch {
                let reason = group.wrongFile(stored.file, error)
                log(.error, "snapshot \(stored.manifest.id): the manifest is not what was written: \(reason)")
                group.files.toDiscard.append(stored.file.name)
            }
            manifestsUnderWay.removeAll { $0.number == stored.number }
        }
    }

    /// A disk operation that may be refused was. False when it was not one for a snapshot.
    func snapshotStepRefused(_ number: UInt64, _ reason: String) -> Bool {
        if let index = manifestsUnderWay.firstIndex(where: { $0.number == number || $0.steps.contains(number) }) {
            log(.error, "snapshot \(manifestsUnderWay[index].manifest.id): the manifest could not be written: \(reason)")
            manifestsUnderWay.remove(at: index)
            return true
        }
        guard let job = partJobs.first(where: { $0.underWay.contains(number) }) else { return false }
        partFailed(job, "the part could not be written: \(reason)")
        return true
    }

    // MARK: start

    /// Takes note of the files of earlier runs.
    func recoverSnapshots(from source: any RecoverySource) throws(StorageError) {
        let names = try source.list()
        archive.recover(
            names, size: { try? source.size(of: $0) }, manifest: { manifest(in: $0, of: source) }, now: now)
    }

    /// The manifest in a file; nil where it is damaged, or somebody else's.
    private func manifest(in name: FileName, of source: any RecoverySource) -> SnapshotManifest? {
        do throws(StorageError) {
            let buffer = ByteBuffer()
            try source.read(name, offset: 0, count: try source.size(of: name), into: buffer)
            return try SnapshotManifestFile.read(buffer.view, file: name.text, cluster: options.clusterID, node: id).manifest
        } catch {
            log(.warning, "a snapshot's manifest is passed over: \(error)")
            return nil
        }
    }
}
