import Base
import Consensus
import Storage

/// Drops the part of the log that state files cover, and removes the files that are no longer needed.
final class LogCompactor: NodeComponent {
    private let context: NodeContext
    private let disk: Disk
    private let replica: Replica
    private let store: StateFileStore
    private let space: DiskSpace
    private let sender: StateFileSender
    private let verifier: ReloadVerifier

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ sender: StateFileSender, _ verifier: ReloadVerifier) {
        self.context = context
        disk = replication.disk
        replica = replication.replica
        store = replication.store
        space = replication.space
        self.sender = sender
        self.verifier = verifier
    }

    func afterProposing() {
        if store.logDamage != nil { repairLog() }
        if store.toDiscard.isEmpty { return }
        store.removeDiscarded { name in
            sender.isReading(name) || disk.isReadingBack(name) || verifier.isReading(name)
        }
    }

    func diskCompleted(_ operation: UInt64) -> Bool {
        store.noteCompleted(operation)
        return false
    }

    func trim(throughNewestFile: Bool = false) {
        // DEBUG RELOAD reads the log after its state file.
        if verifier.isRunning { return }
        // Keep the newest entries for peers that lag slightly, unless disk space is low.
        let tail: Int = space.own.level == .sufficient ? context.options.stateFiles.tailBytes : 0
        var through: LogIndex = disk.log.lastIndex(keeping: tail, of: replica.id)
        // Trim only through the older file, so that recovery can begin there if the newest is damaged. On a full disk, trim
        // through the newest.
        let kept: Int = space.own.level == .exhausted || throughNewestFile ? 1 : 2
        let (files, raft) = (store.files, replica.raft)
        through = min(through, files.count >= kept ? files[files.count - kept].index : raft.log.baseIndex)
        through = min(through, min(raft.appliedIndex, raft.durableIndex))
        // A peer that is fetching a file needs the entries after it next.
        if let sent = sender.recentlySentIndex,
            space.hasRoomForTransfers || disk.log.bytes(after: sent, of: replica.id) < 4 * store.logBytesMax
        {
            through = min(through, sent)
        }
        guard through > raft.log.baseIndex, let term = raft.term(at: through) else { return }
        replica.compact(through: through, term: term)
        context.log(.debug, "compacting the log through entry \(through)")
    }

    // MARK: a damaged log

    /// Whether a new state file is needed to cover the abandoned segments, and one begun now would cover them.
    var needsFileForRepair: Bool {
        guard store.logDamage != nil, let last = disk.log.lastAbandonedIndex(of: replica.id) else { return false }
        return last > store.newestIndex && last <= replica.appliedIndex
    }

    /// Drops the abandoned segments once a state file covers them.
    private func repairLog() {
        guard !verifier.isRunning, let last = disk.log.lastAbandonedIndex(of: replica.id), last <= store.newestIndex else {
            return
        }
        if last > replica.raft.log.baseIndex, let term = replica.raft.term(at: last) {
            replica.compact(through: last, term: term)
        }
        // The log counts as repaired only when those segments are removed, because a restart would fail on them.
        if disk.log.trimAbandoned() { store.noteLogRepaired() }
    }
}
