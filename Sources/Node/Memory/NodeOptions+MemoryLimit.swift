import Consensus

extension NodeOptions {
    /// Shrinks the caches and queues whose default sizes would fill a small node. None of them affects results: a lagging follower is
    /// served from disk, writers wait, and client-side caches are invalidated earlier.
    package mutating func scaleBuffers(toMemoryLimit limitBytes: Int) {
        let share: Int = max(raft.spareCacheBytesMax, limitBytes / 32)
        raft.cacheBytesMax = min(raft.cacheBytesMax, share)
        raft.uncommittedBytesMax = min(raft.uncommittedBytesMax, share)
        limits.proposalBytesMax = min(limits.proposalBytesMax, share)
        limits.trackedKeyBytesMax = min(limits.trackedKeyBytesMax, 2 * share)
        limits.proposalWindowBytes = min(limits.proposalWindowBytes, share / 2)
        limits.replayBufferBytesMax = 4 * share
        limits.feedBytesMax = min(limits.feedBytesMax, 2 * share)
    }
}
