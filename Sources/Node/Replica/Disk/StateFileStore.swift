import Base
import Consensus
import Database
import Storage

/// The state files on this node's disk, and any known damage to the log. The saver, sender, fetcher, verifier and compactor share
/// this state.
final class StateFileStore {
    /// The most that `roomyLogBytes` can be. Two such intervals and the growth during a save fit into the GiB of docs/guides/sizing.md.
    private static let roomyLogBytesMax: Int = 256 << 20

    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let proposer: Proposer
    /// Verified files in ascending order of index; at most two.
    private(set) var files: [StateFile] = []
    /// Damaged files. They are removed when there is a newer one.
    private(set) var unusable: [FileName] = []
    /// The file that was last marked as damaged, if a read error was the only reason, and when it may be read again.
    private var unreadable: (file: StateFile, retryAt: Instant)?
    /// Files to be removed as soon as nothing reads them.
    private(set) var toDiscard: [FileName] = []
    /// `WriteAheadLog.writtenBytes` when the newest file was begun; negative for a file of an earlier incarnation.
    private(set) var logMark: Int = 0
    /// `StateMachine.changes` in the newest file.
    private(set) var changesAtSave: UInt64 = 0
    /// Why a durable part of the log can't be read; nil if no damage is known (`LogCompactor`).
    private(set) var logDamage: String?
    /// The file of this node's own state that is being written or verified (`StateFileSaver`).
    private(set) var writing: StateFileJob?
    /// The file that is arriving from another node (`StateFileFetcher`).
    private(set) var fetching: IncomingStateFile?
    /// A file should be written even though the log is short.
    private(set) var isWanted: Bool = false
    /// No file of this node's own state is begun before this instant.
    private(set) var retryAt: Instant = Instant(nanoseconds: 0)
    private(set) var replay: ReplayCost
    /// The log that one file's interval may take on top of a fixed amount. `DiskSpace` sets it with each measurement.
    var logAllowance: Int?
    /// The disk space that the log has, or could take without touching any reserve; set with `logAllowance`.
    var logSpaceBytes: Int = 0
    /// The size of the data in the last two files that this incarnation has written.
    private var savedDataBytes: [Int] = []
    /// The file that the newest one has displaced, until its removal has completed.
    private var displaced: (file: StateFile, removal: UInt64?)?

    init(_ context: NodeContext, _ disk: Disk, _ replica: Replica, _ proposer: Proposer) {
        self.context = context
        self.disk = disk
        self.replica = replica
        self.proposer = proposer
        replay = ReplayCost(context.options.stateFiles)
    }

    /// Takes over the files that recovery found.
    func adopt(_ recovery: StateRecovery) {
        files = recovery.files
        changesAtSave = recovery.changes
        for (name, error) in recovery.unusable {
            context.log(.error, "\(error); skipped it and recovered from an older state file and the log")
            markCoverage("stateFilePassedOver")
            unusable.append(name)
        }
        while files.count > 2 { discardOldest() }
        for name in recovery.unfinished { disk.emit(.remove(name: name)) }
        if let newest { context.log(.notice, "state file through entry \(newest.index), \(newest.byteCount >> 10) KiB") }
        logMark = -disk.log.bytes(after: newestIndex, of: replica.id)
    }

    // MARK: status

    var newest: StateFile? { files.last }
    var newestIndex: LogIndex { files.last?.index ?? .zero }
    var hasUnsavedEntries: Bool { replica.appliedIndex > newestIndex }
    var isPaused: Bool { context.now.instant < retryAt }
    /// Whether a file is being written, or is about to be. A retry that waits for the end of a pause does not count.
    var isSaving: Bool { writing != nil || isWanted && !isPaused }
    /// The same without a file that fell due by itself. A client can't foresee that one, so its request follows it.
    var isSavingOnRequest: Bool { writing?.isRequested == true || isWanted && !isPaused }
    var writingBytes: Int { writing?.writer.byteCount ?? 0 }
    var processedBytes: Int { writing?.processedBytes ?? 0 }

    /// The state file that precedes the log was found damaged, so this node can't send its state to a peer.
    var lacksFileForLog: Bool { newestIndex < replica.raft.log.baseIndex }

    /// A restart would not recover the whole state. The node keeps writing state files until that is repaired.
    var isStateOnlyInMemory: Bool { logDamage != nil || lacksFileForLog }

    /// Whether a file begun now would get the name of the damaged file that precedes the log, and overwrite it before being
    /// verified. That file may be intact if the read error was transient. False while the node is stopping, because it can't wait
    /// for another entry.
    var wouldReplaceOnlyFile: Bool {
        lacksFileForLog && !context.lifecycle.isStopping
            && unusable.contains(StateFileFormat.fileName(group: replica.id, index: replica.appliedIndex))
    }

    /// How much the log may grow after the newest file. It differs a little between nodes, so that they don't all write at once.
    var logBytesMax: Int {
        let scaled: Int = min(newest?.byteCount ?? 0, (logAllowance ?? .max) / 11 * 8)
        let usual: Int = max(context.options.stateFiles.logBytesMin, scaled)
        return max(usual, roomyLogBytes) + usual / 8 * Int(context.id.rawValue % 4)
    }

    /// Every turn asks, and the first test is much cheaper.
    @inline(never)
    func isTooLong(logBytes: Int) -> Bool { logBytes > context.options.stateFiles.logBytesMin && logBytes > logBytesMax }

    /// Saving a small state after each `logBytesMin` takes up to a quarter of the CPU time under large writes. So the log may grow to
    /// 16 times the file where the disk has much room, unless the operator has asked for a short log.
    private var roomyLogBytes: Int {
        if context.options.stateFiles.logBytesMin < StateFileOptions().logBytesMin { return 0 }
        return min(16 * (newest?.byteCount ?? 0), logSpaceBytes / 8, StateFileStore.roomyLogBytesMax)
    }

    /// How much the log may grow while a file is written and verified.
    var logGrowthMax: Int { 2 * context.options.stateFiles.logBytesMin + (logAllowance ?? replica.usedMemory / 2) }

    /// How far the file that is being written lags behind the log. Above 1, writers are slowed down.
    var logDebt: Double {
        guard let writing else { return 0 }
        return writing.debt(used: Double(disk.log.writtenBytes - writing.logMark) / Double(logGrowthMax))
    }

    /// The same for the time that the new entries would take to replay.
    var replayDebt: Double {
        guard let writing else { return 0 }
        let limit: Nanoseconds = replay.limit(dataBytes: writing.cost.dataBytes)
        return writing.debt(used: Double(replay.time.rawValue - writing.replayMark.rawValue) / Double(limit.rawValue))
    }

    /// Whether a stopping node should write a file to spare its next start the replay.
    var savesBeforeExit: Bool {
        hasUnsavedEntries && !isPaused && !replica.holdsBackReads
            && replay.isWorthSavingAtExit(dataBytes: replica.machine.dataBytes)
    }

    /// False if it is known that two new files would not be notably smaller than the kept ones.
    var mayShrink: Bool {
        let data: Int = replica.machine.dataBytes
        return savedDataBytes.count < 2 || savedDataBytes.contains { $0 > data + data / 16 }
    }

    /// The space that is about to be free, because the file in it was displaced.
    var displacedBytes: Int { displaced?.file.byteCount ?? 0 }

    /// Whether a file that ends at `index` or later is still to be removed. A new file could get its name.
    func isDiscardPending(from index: LogIndex) -> Bool {
        toDiscard.contains { name in StateFileFormat.stateFile(name).map { $0.index >= index } ?? false }
    }

    // MARK: requests

    /// Asks for a file at once, even during the pause after a failure.
    func requestFile() {
        scheduleFile()
        endPause()
        context.isTurnWanted = true
    }

    /// Asks for a file as soon as the current one and the current pause have ended.
    func scheduleFile() { isWanted = true }
    func dropRequest() { isWanted = false }

    func pause(for duration: Nanoseconds) { retryAt = context.now.instant + duration }
    func endPause() { retryAt = context.now.instant }

    // MARK: changes

    func noteApplying(_ time: Nanoseconds) { replay.add(time) }

    /// A header for a new file: a state file, or the part or manifest of a snapshot.
    func header(index: LogIndex, term: Term, time: WallTime, configuration: Configuration, snapshot: UInt64? = nil)
        -> StateFileHeader
    {
        var header = StateFileHeader(
            kind: snapshot == nil ? .state : .snapshotPart, clusterID: context.options.clusterID, nodeID: context.id,
            group: replica.id, fileID: max(1, context.random.next()), index: index, term: term, time: time,
            snapshot: snapshot ?? 0, configuration: configuration)
        if snapshot != nil { header.history = replica.machine.historyID }
        return header
    }

    /// Starts a file, which satisfies all requests so far.
    func beginWriting(_ job: StateFileJob) {
        check(writing == nil, "one state file is written at a time")
        writing = job
        job.isRequested = isWanted
        job.replayMark = replay.time
        job.cost.dataBytes = replica.machine.dataBytes
        isWanted = false
    }

    func cancelWriting() {
        guard let job = writing.take() else { return }
        job.record.cancel()
        discard(job.writer.name)
    }

    func beginFetching(_ file: IncomingStateFile) {
        check(fetching == nil, "one state file is fetched at a time")
        fetching = file
    }

    func cancelFetching() {
        if let writer = fetching.take()?.writer { discard(writer.name) }
    }

    /// Adds the file that was being written, now that it is verified. It replaces the oldest.
    func add(_ job: StateFileJob) {
        writing = nil
        check(newest.map { $0.index < job.file.index } ?? true, "a new state file has a higher index than the last")
        logMark = job.logMark
        changesAtSave = job.changes
        replay.saved(through: job.replayMark, cost: job.cost)
        savedDataBytes = savedDataBytes.suffix(1) + [job.cost.dataBytes]
        if files.count == 2 { displaced = (files[0], nil) }
        files.append(job.file)
        while files.count > 2 { discardOldest() }
        discardUnusable(except: job.file.name)
    }

    /// Replaces all files with the fetched one, which was installed. The log no longer continues the earlier ones.
    func replaceAll(with file: StateFile) {
        fetching = nil
        toDiscard += files.map(\.name)
        files = [file]
        discardUnusable(except: file.name)
        // A resyncing node may have much log after the file already.
        logMark = disk.log.writtenBytes - disk.log.bytes(after: file.index, of: replica.id)
        changesAtSave = replica.changes
        replay.saved(through: replay.time, cost: nil)
        savedDataBytes = []
    }

    private func discardUnusable(except name: FileName) {
        toDiscard += unusable.filter { $0 != name }
        unusable.removeAll()
    }

    func discard(_ name: FileName) { toDiscard.append(name) }
    func discardOldest() { toDiscard.append(files.removeFirst().name) }

    /// Removes the discarded files that are not being read.
    func removeDiscarded(unless isRead: (FileName) -> Bool) {
        toDiscard.removeAll { name in
            if isRead(name) { return false }
            let operation: UInt64 = disk.emit(.discard(name: name))
            if displaced?.file.name == name { displaced?.removal = operation }
            return true
        }
    }

    func noteCompleted(_ operation: UInt64) {
        if displaced?.removal == operation { displaced = nil }
    }

    // MARK: damage

    /// Marks a file as damaged. A new file replaces it as soon as there is a new entry.
    func noteDamage(to file: StateFile, isReadError: Bool = false) {
        let isRepeated: Bool = unreadable?.file == file
        unreadable = isReadError ? (file, context.now.instant + context.options.stateFiles.retryDelay) : nil
        markCoverage("stateFileGivenUp")
        files.removeAll { $0 == file }
        unusable.append(file.name)
        isWanted = true
        // Propose a harmless command: the new entry gives the next file a different name.
        if wouldReplaceOnlyFile && !isRepeated { proposer.propose(.nodeReturned) }
        context.isTurnWanted = true
    }

    /// Offers an unreadable file again if the entry that its replacement needs has not been applied in time. The quorum for that
    /// entry may depend on a peer that needs the file first.
    func retryUnreadableFile() {
        guard let (file, retryAt) = unreadable, context.now.instant >= retryAt, wouldReplaceOnlyFile, writing == nil,
            file.index >= replica.raft.log.baseIndex, unusable.contains(file.name)
        else { return }
        unusable.removeAll { $0 == file.name }
        files.append(file)
    }

    /// Call when a log read has failed. Only applied entries are read from disk, so their effects are in memory and the node can
    /// continue. It abandons the existing segments and writes a state file that covers them. Peers that need those entries get
    /// the file.
    func noteLogDamage(_ reason: String) {
        if logDamage != nil { return }
        logDamage = reason
        endPause()
        context.log(
            .error,
            "\(reason). The node continues from its in-memory state and writes a state file to replace this part of the log; don't "
                + "stop it until 'kvctl status' shows no warning")
        disk.log.abandonSegments()
        disk.noteAppend()
        context.isTurnWanted = true
    }

    func noteLogRepaired() {
        logDamage = nil
        context.log(.notice, "a state file has replaced the unreadable part of the log")
    }
}
