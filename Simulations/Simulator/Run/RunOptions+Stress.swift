import Base
import Consensus
import Node
import Storage

extension RunOptions {
    /// Draws additional faults and clients. Of four runs with faults, one keeps its faults, one gets some of `FaultKind.stress`,
    /// and two are high-churn runs (`drawHighChurn`).
    mutating func drawStress(keepsDuration: Bool) {
        var random = RandomGenerator(seed: seed ^ 0x6861_7273_68)
        let degree = random.index(below: 4)
        sendsPTTL = true
        wakesSpuriously = random.chance(1, in: 2)
        prefersLeader = random.chance(1, in: 3)
        aimedOneIn = random.choice(of: [1, 2, 4])
        var extras = RandomGenerator(seed: seed ^ 0x6775_6573_7473)
        // This draw is kept so that the later ones stay the same for each seed.
        _ = extras.chance(1, in: 5)
        wrapsGenerated = extras.chance(1, in: 2)
        clientsQuit = extras.chance(1, in: 3)
        cachesWrites = extras.chance(1, in: 2)
        changesMembersAtElection = changesMembers && extras.chance(1, in: 2)
        var late = RandomGenerator(seed: seed ^ 0x6C61_7465)
        hasSlowConsumers = late.chance(1, in: 2)
        if faultWeights.isEmpty, late.chance(2, in: 3) { drawTimed(&late) }
        if faultWeights.isEmpty || degree == 0 { return }
        if degree >= 2 {
            drawHighChurn(&random)
            node.absenceTimeout = .milliseconds(extras.choice(of: [50, 200]))
            // In these runs, nodes are declared absent and install state files while client connections stay open.
            if extras.chance(1, in: 4) {
                if extras.chance(1, in: 2) {
                    favouredFeatures.append(BlockingFeature.name)
                } else {
                    favouredFeatures += [PubSubFeature.name, CachingFeature.name]
                }
                node.absenceTimeout = .milliseconds(50)
            }
            // A high-churn run's timeouts are a quarter as long, so the run can be shorter.
            if !keepsDuration { duration = Nanoseconds(duration.rawValue / 2) }
        }
        disk.lateReadsOneIn = extras.choice(of: [0, 0, 40])
        var kinds = FaultKind.stress
        random.permute(&kinds)
        let weight = max(1, faultWeights.reduce(0) { $0 + $1.weight } / 4)
        faultWeights += kinds.prefix(3 + random.index(below: 4)).map { ($0, weight) }
        if changesMembers {
            faultWeights += [(.bareQuorum, weight), (extras.choice(of: [.bareQuorum, .divergeLeader]), weight)]
        }
        if node.stateFiles.logBytesMin <= 1 << 16, extras.chance(1, in: 3) { faultWeights.append((.bareQuorum, weight)) }
        if node.stateFiles.logBytesMin <= 1 << 17 { faultWeights.append((.fallBehind, 2 * weight)) }
        let isSparse = extras.chance(1, in: changesMembers ? 3 : 12)
        if isSparse { drawSparse(&extras) }
        disk.failedReadsOneIn = extras.choice(of: [0, 0, 0, 40])
        // Make logs diverge in the runs that compact them most often.
        if node.stateFiles.logBytesMin <= 1 << 14, random.chance(1, in: 2) { faultWeights.append((.divergeLeader, 4 * weight)) }
        if isSparse
            || degree >= 2 && node.stateFiles.tailBytes == 0 && faultWeights.contains(where: { $0.kind == .divergeLeader })
        {
            // Turn a burst of writes into many entries, with no limit holding it back.
            let usual = NodeLimits()
            (node.limits.batchBytesMax, node.limits.entryBytesMax) = (64, 64)
            (node.limits.clientProposalsMax, node.limits.proposalBytesMax) = (usual.clientProposalsMax, usual.proposalBytesMax)
            (node.limits.proposalWindowBytes, node.limits.unfragmentedBytesMax) = (
                usual.proposalWindowBytes, usual.unfragmentedBytesMax
            )
            node.raft.uncommittedBytesMax = 64 << 20
            // Sent one by one, with a new segment for every third, hundreds of entries would exceed `stallBound` on a slow disk.
            node.raft.appendBytesMax = max(node.raft.appendBytesMax, 4096)
        }
    }

    /// A timed run: no faults, fast machines and slow timers. A reply that waits for a timer or for the one slow disk exceeds the
    /// latency bound.
    private mutating func drawTimed(_ random: inout RandomGenerator) {
        latencyBound = .milliseconds(50)
        hasSlowDisk = random.chance(1, in: 2)
        node = NodeOptions.template
        (node.raft.electionTimeoutMin, node.raft.electionTimeoutMax) = (.milliseconds(1_000), .milliseconds(1_500))
        node.raft.heartbeatInterval = .milliseconds(400)
        node.log.segmentBytes = 256 * 4096
        let quick = Nanoseconds.microseconds(50)...Nanoseconds.microseconds(200)
        (disk, delay) = (SimulatedDisk.Speed(write: quick, create: quick, read: quick), quick)
        (writesInline, lateOneIn, capacity) = (writesInline && !hasSlowDisk, 1 << 60, 1 << 20)
        favouredFeatures += [BlockingFeature.name, PubSubFeature.name]
        // These clients and features can legitimately take longer than the bound.
        (generatorCount, streamerCount, takesSnapshots, hasSlowConsumers) = (0, 0, false, false)
        (clientCount, thinkTime) = (3, .milliseconds(20))
    }

    /// A sparse run has very little traffic, so the next command does not unblock something that is stuck, and logs diverge by
    /// more than they grow.
    private mutating func drawSparse(_ random: inout RandomGenerator) {
        (streamerCount, expiryClientCount, scans) = (0, 0, false)
        (clientCount, thinkTime) = (8, .milliseconds(random.choice(of: [250, 500])))
        if !changesMembers { return }
        faultWeights = [(.changeMembers, 6), (.deposeLeader, 3), (.bareQuorum, 1), (random.choice(of: faultWeights).kind, 1)]
        faultInterval = .milliseconds(60)
    }

    /// A high-churn run has short timeouts and a few kinds of short faults. It produces dozens of leaders, diverging logs, and nodes that
    /// lag behind the compacted log.
    private mutating func drawHighChurn(_ random: inout RandomGenerator) {
        node.raft.electionTimeoutMin = .milliseconds(60)
        node.raft.electionTimeoutMax = .milliseconds(120)
        node.raft.heartbeatInterval = .milliseconds(25)
        node.raft.inFlightMax = random.choice(of: [1, 2, 8, 32])
        // The network must be fast enough for these timeouts once the faults have healed.
        if delay.lowerBound > .milliseconds(1) { delay = .microseconds(500)...Nanoseconds.microseconds(1_500) }
        disk.stallFactor = 4
        clientCount = min(clientCount, 5)
        thinkTime = max(thinkTime, .milliseconds(20))
        replyTimeout = .milliseconds(50)...Nanoseconds.milliseconds(1_000)
        faultInterval = .milliseconds(random.choice(of: [60, 150]))
        faultDuration = .milliseconds(random.choice(of: [30, 100, 200]))
        var kinds: [FaultKind] = [.failEachLeader, .isolateNode, .transferLeadership, .splitGroups, .pauseNode, .crashNode]
        random.permute(&kinds)
        kinds =
            kinds.prefix(2) + [
                random.choice(of: [.resetLink, .resetNode]),
                random.choice(of: FaultKind.usual.filter { $0 != .figure8 && $0 != .doubleVote }),
            ]
        faultWeights = kinds.map { ($0, 1) } + (changesMembers ? [(.changeMembers, 3)] : [])
        if !changesMembers, random.chance(1, in: 4) { faultWeights.append((.emptyDisk, 1)) }
        node.raft.cacheBytesMax = random.choice(of: [1, 2_000, 64 << 20])
        writesInline = writesInline && random.chance(1, in: 2)
        snapshotInterval = max(snapshotInterval, .milliseconds(100))
        streamPause = max(streamPause, .milliseconds(10))
        if node.limits.unfragmentedBytesMax > 64 || random.chance(1, in: 3) {
            largeValueBytes = 12_000
            node.limits.fragmentBytesMax = max(node.limits.fragmentBytesMax, 5_000)
            capacity = max(capacity, 1 << 16)
        }
        node.stateFiles = StateFileOptions(drawnFrom: &random)
        // A state file must be able to complete between two faults.
        node.stateFiles.busyTurnBytes = max(node.stateFiles.busyTurnBytes, 1_000)
        node.stateFiles.idleTurnBytes = max(node.stateFiles.idleTurnBytes, 4_000)
        node.stateFiles.busyBytesPerSecond = 32 << 20
        node.stateFiles.fetchChunkBytes = 4096
        if random.chance(1, in: 2) { return }
        node.stateFiles.logBytesMin = random.choice(of: [1 << 12, 1 << 14, 1 << 16])
        node.stateFiles.tailBytes = 0
        node.log.segmentBytes = random.choice(of: [4, 8]) * 4096
    }
}
