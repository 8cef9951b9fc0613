import Base
import Consensus
import Database
import DistributedSnapshot
import Storage

/// State files of this node's own state, and the log that they make superfluous (docs/design.md, 10.2; paper, section 7).
///
/// The state is recorded in one turn and encoded slice by slice at the ends of the turns that follow, each slice small where the turn has
/// had other work; the file thread writes. When the file is durable it is read back the same way (`FileReadBack`). Only when that gave the
/// digest of the record does it count, and the log is trimmed: not beyond the *older* of the two files that are kept, so that a damaged
/// newest one costs nothing but time; and not its newest part, which nodes that are a little behind need.
extension Group {
    // MARK: begin

    /// Goes on with everything that has to do with state files, at the end of a turn.
    func continueStateFiles(slice: Int) {
        freeRetired()
        continueResync()
        continueFetching()
        if files.writing == nil && isStateFileDue { beginStateFile() }
        // What was asked for is there.
        if files.writing == nil && machine.appliedIndex <= files.newest?.index ?? .zero { files.isWanted = false }
        continueWriting(slice: slice)
        mendLog()
        discardUnread()
        files.checkInvariants()
    }

    /// When a turn is needed for them although nothing happens.
    var stateFileDeadline: Instant {
        guard files.retryAt > node.now.instant, files.writing == nil, files.isWanted || isAloneInMemory else {
            return .never
        }
        return files.retryAt
    }

    /// The log does not reach back to any state file, as the one that it did was found damaged: others can't be given the state.
    var lacksFileForLog: Bool { files.newest?.index ?? .zero < raft.log.baseIndex }

    /// The next start would not find all of the state. Files are written until it would, whatever becomes of them.
    var isAloneInMemory: Bool { files.logDamage != nil || lacksFileForLog }

    /// A file begun now would get the name of the one that the log begins behind, and take its place before it is read back. That one may be whole
    /// after all, where a read failed for a moment. A node that stops can't wait for another entry.
    var wouldReplaceOnlyFile: Bool {
        lacksFileForLog && node.shutdown == nil
            && files.unusable.contains(StateFileFormat.fileName(group: id, index: machine.appliedIndex))
    }

    /// How much the log may grow behind the newest state file. Nodes differ a little, so that they do not all write at once.
    var logBytesMax: Int {
        let usual = max(node.options.stateFiles.logBytesMin, files.newest?.byteCount ?? 0)
        return usual + usual / 8 * Int(node.id.rawValue % 4)
    }

    private var isStateFileDue: Bool {
        if (node.shutdown != nil && !isAloneInMemory) || files.fetching?.isWhole == true || node.now.instant < files.retryAt {
            return false
        }
        guard machine.appliedIndex > files.newest?.index ?? .zero, !holdsBackReads else { return false }
        if isGivenUp(from: machine.appliedIndex) || wouldReplaceOnlyFile { return false }
        return files.isWanted || lacksFileForLog || needsFileToMendLog || node.log.writtenBytes - files.logMark > logBytesMax
    }

    /// Whether a file that was given up is still to be removed, though another one may get its name: one that ends with this entry, or a later one.
    func isGivenUp(from index: LogIndex) -> Bool {
        files.toDiscard.contains { name in StateFileFormat.stateFile(name).map { $0.index >= index } ?? false }
    }

    private func beginStateFile() {
        guard let record = machine.beginRecord() else {
            // Distributed snapshots have all the records that there may be.
            files.retryAt = node.now.instant + .milliseconds(100)
            files.isWanted = true
            return
        }
        let header = stateFileHeader(
            index: record.appliedIndex, term: record.appliedTerm, time: record.time,
            configuration: raft.configuration(at: isPlanted("fileWithOpenChange") ? raft.lastIndex : record.appliedIndex))
        let writer = StateFileWriter(
            name: StateFileFormat.fileName(group: id, index: record.appliedIndex), header: header,
            chunkBytes: node.options.stateFiles.chunkBytes)
        check(!files.toDiscard.contains(writer.name), "a file does not get the name of one that is still to be removed")
        files.isWanted = false
        node.pace.begin(stateBytes: machine.usedMemory)
        files.writing = StateFileJob(
            record, writer, logMark: node.log.writtenBytes, changes: machine.changes, began: node.now.instant)
        node.log(.debug, "begins a state file through entry \(record.appliedIndex), \(record.keysTotal) keys")
    }

    /// The header of a file of this node.
    ///
    /// - Parameter snapshot: of which it is a part; nil for a state file.
    func stateFileHeader(
        index: LogIndex, term: Term, time: WallTime, configuration: Configuration, snapshot: SnapshotID? = nil
    ) -> StateFileHeader {
        StateFileHeader(
            kind: snapshot == nil ? .state : .snapshotPart, clusterID: node.options.clusterID, nodeID: node.id, group: id,
            fileID: max(1, node.random.next()), index: index, term: term, time: time, snapshot: snapshot?.rawValue ?? 0,
            configuration: configuration)
    }

    // MARK: write

    private func continueWriting(slice: Int) {
        guard let job = files.writing else { return }
        if let file = job.readBack { return continueReadingBack(file, job, slice: slice) }
        if slice > 0 && canEncode(job) {
            job.scratch.removeAll(keeping: 1 << 20)
            job.isEncoded = job.record.encode(into: job.scratch, budgetBytes: slice)
            job.writer.append(job.scratch.view, to: .database)
            if job.isEncoded { job.writer.finish() }
            job.underWay += emit(job.writer.takeOperations())
        }
        // What it covers has to be in the own log first: then log and state files never contradict each other.
        if job.isEncoded, job.publication == nil, raft.durableIndex >= job.record.appliedIndex {
            let number = node.log.emit(job.writer.publish, into: &node.effects.disk)
            job.publication = number
            job.underWay.append(number)
        }
    }

    private func canEncode(_ job: StateFileJob) -> Bool {
        !job.isEncoded && job.underWay.count < node.options.stateFiles.operationsMax
    }

    /// Whether there is state to be encoded or read back, for a state file, a part of a snapshot or a digest.
    var encodesState: Bool {
        if let job = files.writing, job.readBack?.canAdvance ?? canEncode(job) { return true }
        return digests.isComputing || node.partJobs.contains { node.canAdvance($0) }
    }

    func emit(_ actions: [DiskOperation.Action]) -> [UInt64] { actions.map { node.log.emit($0, into: &node.effects.disk) } }

    /// Takes the end of a disk operation; false when it is not one for a state file.
    func stateFileStepDone(_ number: UInt64) -> Bool {
        if let job = files.writing, let position = job.underWay.firstIndex(of: number) {
            job.underWay.remove(at: position)
            if job.publication == number {
                check(job.record.isComplete && job.writer.isFinished, "a state file that is durable is whole")
                if isPlanted("trustUnread") {
                    stateFileWritten(job)
                } else {
                    job.readBack = readBack(job.writer)
                }
            }
            node.isTurnWanted = true
            return true
        }
        return fetchStepDone(number)
    }

    private func continueReadingBack(_ file: FileReadBack, _ job: StateFileJob, slice: Int) {
        do throws(StorageError) {
            if slice > 0, try file.advance(budgetBytes: slice) == .whole {
                let found = try file.finish()
                guard found.header == job.writer.header, found.digest == job.record.digest else {
                    throw file.wrong("it holds another state than the one that was recorded")
                }
                return stateFileWritten(job)
            }
            readOn(file)
        } catch {
            abandonWriting(wrongFile(file, error), isWrong: true)
        }
    }

    /// The file was read back and holds what was recorded.
    private func stateFileWritten(_ job: StateFileJob) {
        files.writing = nil
        files.wrongInARow = 0
        files.failure = nil
        if !isPlanted("logMarkStays") { files.logMark = job.logMark }
        files.changesAtSave = job.changes
        add(job.file)
        let took = node.now.instant - job.began
        node.log(
            .info,
            "state file through entry \(job.file.index): \(job.file.byteCount >> 10) KiB, \(job.record.keysTotal) keys, \(took.rawValue / 1_000_000) ms"
        )
        node.saved(took)
        trimLog()
        beginSelfCheck()
    }

    /// A new state file of this node counts: it takes the place of the oldest.
    func add(_ file: StateFile) {
        check(files.newest.map { $0.index < file.index } ?? true, "a new state file covers more")
        files.files.append(file)
        while files.files.count > 2 { files.toDiscard.append(files.files.removeFirst().name) }
        files.toDiscard += files.unusable.filter { $0 != file.name }
        files.unusable.removeAll()
    }

    /// Removes files that nobody needs and nobody reads.
    private func discardUnread() {
        if files.toDiscard.isEmpty { return }
        var kept: [FileName] = []
        for name in files.toDiscard {
            if files.serving.contains(where: { $0.file == name }) && !isPlanted("discardUnderRead")
                || files.readsBack.contains(where: { $0.file.name == name })
                || selfCheck?.file?.name == name
            {
                kept.append(name)
            } else {
                _ = node.log.emit(.discard(name: name), into: &node.effects.disk)
            }
        }
        files.toDiscard = kept
    }

    /// A disk operation that may be refused was. False when it was not one for a state file.
    func diskRefused(_ number: UInt64, _ reason: String) {
        node.isTurnWanted = true
        if readRefused(number, reason) { return }
        if let job = files.writing, job.underWay.contains(number) {
            abandonWriting(reason)
        } else if !node.snapshotStepRefused(number, reason) {
            fetchRefused(number, reason)
        }
    }

    /// Gives up the file that is being written.
    ///
    /// - Parameter isWrong: it was written, and is not what it must be. Whatever is the cause may last, and every attempt writes the whole
    ///   state: so the pauses grow.
    func abandonWriting(_ reason: String, isWrong: Bool = false) {
        guard let job = files.writing else { return }
        job.record.cancel()
        files.writing = nil
        files.toDiscard.append(job.writer.name)
        files.wrongInARow = isWrong ? files.wrongInARow + 1 : 0
        let pause = node.options.stateFiles.retryDelay.rawValue << UInt64(min(max(files.wrongInARow - 1, 0), 6))
        files.retryAt = node.now.instant + Nanoseconds(pause)
        files.failure = reason
        // When there is room again, the warning ends by itself. One about a disk that writes other things than it is given lasts longer.
        if !isWrong { files.isWanted = true }
        node.log(
            .error,
            (isWrong ? "a state file is not what was written: " : "a state file could not be written: ")
                + "\(reason); the older one and the log behind it are kept until there is another")
        node.saveFailed(reason)
        if reload != nil { endSelfCheck("ERR Error trying to save the state: \(reason)") }
    }

    /// The log can't go on for lack of room: what the newest state file covers goes, and a newer one is written without a pause.
    func getRoomAtOnce() {
        trimLog()
        if files.writing != nil || files.wrongInARow > 0 { return }
        files.isWanted = machine.appliedIndex > files.newest?.index ?? .zero
        files.retryAt = node.now.instant
    }

    /// The last file did not fit: the older one is given up for the next. Not so where a disk writes other things than it is given.
    func makeRoomForFile() {
        if files.failure == nil || files.wrongInARow > 0 || files.writing != nil || files.files.count < 2 { return }
        files.toDiscard.append(files.files.removeFirst().name)
        files.retryAt = node.now.instant
    }

    // MARK: trim

    /// Lets go of the log that is not needed any more.
    func trimLog() {
        // It reads the log behind its state file.
        if selfCheck != nil { return }
        // Where room is short nothing is kept for others: they get a state file.
        let tail = node.room.standing == .enough ? node.options.stateFiles.tailBytes : 0
        var through = node.log.lastIndex(keeping: tail, of: id)
        // The older file, so that recovery can begin there if the newest is damaged. Where the log has no place left, the newest has to do.
        let kept = isPlanted("trimTooFar") || node.room.standing == .none ? 1 : 2
        through = min(
            through, files.files.count >= kept ? files.files[files.files.count - kept].index : raft.log.baseIndex)
        through = min(through, min(raft.appliedIndex, raft.durableIndex))
        if node.now.instant < files.servedUntil, node.log.bytes(behind: files.servedIndex, of: id) < 4 * logBytesMax {
            through = min(through, files.servedIndex)
        }
        guard through > raft.log.baseIndex, let term = raft.term(at: through) else { return }
        raft.compact(through: through)
        node.log.compact(group: id, through: through, term: term)
        node.log(.debug, "lets go of the log through entry \(through)")
    }

    // MARK: states that were replaced

    /// Frees some of a state that was replaced.
    private func freeRetired() {
        guard let machine = files.retired.first, !isPlanted("replacedStateStays") else { return }
        if machine.hasDropped {
            machine.freeDropped()
            node.isTurnWanted = true
        } else {
            files.retired.removeFirst()
        }
    }
}
