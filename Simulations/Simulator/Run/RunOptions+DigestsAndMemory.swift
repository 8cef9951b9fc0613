import Base
import Consensus
import Node

extension RunOptions {
    /// Half of the runs compare digests often, which must never raise an alarm by itself. Some of those also corrupt replicas.
    mutating func drawCorruption(_ random: inout RandomGenerator) {
        guard let interval = node.digestCheckInterval, interval <= .milliseconds(1_000) else { return }
        // A repair needs a majority for one digest, so all voters must come back in the end, and their number must be odd.
        let losesVoters = corruptsDisks || changesMembers || faultWeights.contains { FaultKind.losses.contains($0.kind) }
        guard nodeCount >= 3, nodeCount % 2 == 1, !losesVoters, !faultWeights.isEmpty, random.chance(1, in: 2) else { return }
        faultWeights.append((.corruptReplica, max(1, faultWeights.reduce(0) { $0 + $1.weight } / 3)))
        // The snapshot checks would reject replicas that differ.
        takesSnapshots = false
    }

    /// About one run in seven has memory limits. It has only clients whose checkers still hold when writes are refused and keys
    /// are evicted.
    ///
    /// The limits move around the size of the data, so that refusals and evictions start and stop all the time. Replica digests
    /// show whether all nodes decide alike, the history shows whether a refused write had an effect, and `Node.leftover` shows
    /// whether eviction finishes. `MemoryWorkload` checks the limits and policies at the end.
    mutating func drawMemoryLimits(_ random: inout RandomGenerator) {
        guard latencyBound == nil, random.chance(1, in: 6) else { return }
        // Eviction could remove the key by which a corrupted replica is recognized.
        if faultWeights.contains(where: { $0.kind == .corruptReplica }) { return }
        (streamerCount, expiryClientCount, scans) = (0, 0, false)
        generatorCount = 2
        // The keys of the workers have no TTL, so only the allkeys policies would evict them.
        evictionPolicies = CachePolicy.all.filter { $0.candidates != .allKeys }
        if random.chance(1, in: 3) { (evictionPolicies, clientCount) = (CachePolicy.all, 0) }
        // The workers of a cluster restored from this run would inherit the limits.
        continuesFromCuts = false
    }

    /// Gives all nodes one small limit, and the options that `kvd` has with it. Megabytes would not pass through tiny windows and
    /// chunks in time.
    mutating func fixMemoryLimit() {
        let (limit, raft): (Int, RaftOptions) = (32 << 20, node.raft)
        memoryLimit = limit
        node = NodeOptions.template
        (node.raft.electionTimeoutMin, node.raft.electionTimeoutMax) = (raft.electionTimeoutMin, raft.electionTimeoutMax)
        node.raft.heartbeatInterval = raft.heartbeatInterval
        node.log.segmentBytes = 256 * 4096
        node.scaleBuffers(toMemoryLimit: limit)
        (capacity, splitsOneIn) = (1 << 20, 100)
        // These would copy the whole state again and again, or need the drawn options.
        (generatorCount, takesSnapshots, changesParameters, inspects) = (0, false, false, false)
        constrainNodeOptions()
    }
}
