import Base
import Consensus
import Database
import Storage

/// For checkers: what a node holds. A leak harms nobody in the seconds of a simulated run, but at rest it can be counted.
extension Node {
    /// What it still holds or counts, when all is applied and no client waits for anything; nil for nothing.
    package var leftover: String? {
        let (files, raft, connections) = (group.files, group.raft, clients.values)
        let hasOwnRun = group.machine.lastApplied(of: id)?.incarnation == incarnation
        let cacheBytesMax = raft.role == .leader ? raft.options.cacheBytesMax : raft.options.spareCacheBytesMax
        let held: [(Bool, String)] = [
            (
                group.machine.dataBytes > group.machine.execution.memory.limit && raft.role == .leader
                    && EvictionPool.evictableCount(in: group.machine.execution) > 0, "data over maxmemory that it could evict"
            ),
            (!log.isIdle, "writes of its log"),
            (!group.proposals.isEmpty || group.proposals.bytes != 0 || group.largeCommand != nil, "commands on their way"),
            (!group.waitingBatches.isEmpty || !group.committed.isEmpty, "batches or entries that wait"),
            (!group.proposedAt.isEmpty || !group.proposedFor.isEmpty, "notes of entries that it has proposed"),
            (hasOwnRun && group.machine.hasPieces(of: id), "the front of a command that nobody sends"),
            (!group.reads.requested.isEmpty || !group.reads.granted.isEmpty || !group.reads.failed.isEmpty, "reads"),
            (!group.loading.isEmpty || !files.serving.isEmpty || !files.readsBack.isEmpty, "reads of its disk"),
            (raft.log.cachedBytes > cacheBytesMax, "more entries in memory than its limit"),
            (files.writing != nil || files.fetching != nil || !files.toDiscard.isEmpty, "work on state files"),
            (group.isAloneInMemory, "a state that its next start would not find"),
            (!files.retired.isEmpty || group.machine.hasDropped, "what was dropped, and is not freed"),
            (participant.recordedBytes != 0 || !partJobs.isEmpty || !manifestsUnderWay.isEmpty, "recordings of snapshots"),
            (holdsReplies || !heldOutput.isEmpty || !heldCloses.isEmpty, "replies that are held"),
            (!waitingForRoom.isEmpty || !resumable.isEmpty || !group.awaitingScript.isEmpty, "clients that wait to go on"),
            (connections.contains { !$0.isIdle || !$0.handovers.isEmpty }, "a client that is owed something"),
            (blockedClients != connections.count(where: \.isBlocked), "a wrong count of blocked clients"),
            (queuedBytes != connections.reduce(0) { $0 + ($1.transaction?.bytes.count ?? 0) }, "a wrong count of queued bytes"),
            (caches.clientCount != connections.count { $0.tracking != nil }, "a wrong count of clients that cache"),
            (
                log.bytes(behind: files.newest?.index ?? .zero, of: group.id) > 2 * group.logBytesMax + options.log.segmentBytes,
                "a long log without a state file"
            ),
        ]
        return held.first { $0.0 }?.1
    }

    /// The files that it knows of then, but for its identity. Any other takes room for good.
    package var fileNames: [FileName] {
        log.fileNames + group.files.files.map(\.name) + group.files.unusable + archive.items.flatMap(\.files)
    }

    /// What it remembers of another node.
    package func memory(of peer: NodeID) -> PeerMemory { log.memory(of: peer) }

    /// Keys that its clients keep, and are to be told of.
    package var trackedKeyCount: Int { caches.keys.keyCount }
}
