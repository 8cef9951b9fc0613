import Base
import Consensus

/// Reclaims disk space while it is low, by writing state files so that the log can be compacted.
final class SpaceReclaimer: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let entries: EntryBuilder
    private let reads: ReadIndexQueue
    private let store: StateFileStore
    private let saver: StateFileSaver
    private let space: DiskSpace
    private var lastSaveRequestAt: Instant = Instant(nanoseconds: 0)

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ saver: StateFileSaver) {
        self.context = context
        transport = replication.transport
        replica = replication.replica
        entries = replication.entries
        reads = replication.readIndex
        store = replication.store
        self.saver = saver
        space = replication.space
    }

    func finishTurn() {
        if space.runDueCheck() { reclaim() }
    }

    private func reclaim() {
        let now: Instant = context.now.instant
        saver.dropOlderFileIfSaveFailed()
        if space.own.level == .exhausted { saver.saveWithoutDelay() }
        if store.writing == nil, !store.isPaused, space.gainsFromStateFile,
            now - lastSaveRequestAt > Nanoseconds(context.options.stateFiles.retryDelay.rawValue / 5)
        {
            lastSaveRequestAt = now
            store.scheduleFile()
            // Both kept files should hold the current, smaller state, and each needs an index of its own.
            if store.hasUnsavedEntries { entries.dropEmptyEntryRequest() } else { entries.requestEmptyEntry() }
        }
        reads.refuseOverdueIfDiskIsStuck()
        if space.own.level == .exhausted, replica.raft.role == .leader,
            transport.connectedPeers.contains(where: { $0.diskSpace.level <= .low })
        {
            _ = replica.transferLeadership(to: nil)
        }
    }
}
