import Base
import Consensus
import Node
import Storage

extension RunOptions {
    /// Draws additional faults and clients. Of four runs with faults, one keeps its faults, one gets some of `FaultKind.harsh`,
    /// and two are storms (`drawStorm`).
    mutating func drawHarshness(keepsDuration: Bool) {
        var random = RandomGenerator(seed: seed ^ 0x6861_7273_68)
        let degree = random.index(below: 4)
        if seed % 5 == 0 { raft.spareCacheBytesMax = 500 }
        asksLifetimes = true
        watchesInSteps = seed % 4 != 0
        wakesSpuriously = random.chance(1, in: 2)
        seeksLeader = random.chance(1, in: 3)
        lurksOneIn = random.choice(of: [0, 2, 4])
        if keeperCount == 0, random.chance(1, in: 8) { keeperCount = 1 }
        if keeperCount > 0 { readingKeeperCount = 4 }
        var company = RandomGenerator(seed: seed ^ 0x6775_6573_7473)
        guestCount = company.chance(1, in: 5) ? 3 : 0
        wrapsDrawn = company.chance(1, in: 4)
        jugglerCount = company.chance(1, in: 6) ? 3 : 0
        clientsQuit = company.chance(1, in: 3)
        cachesWrites = company.chance(1, in: 2)
        rushesChanges = changesMembers && company.chance(1, in: 2)
        var late = RandomGenerator(seed: seed ^ 0x6C61_7465)
        hasSlowConsumers = late.chance(1, in: 2)
        cachesWithoutLeader = .milliseconds(late.choice(of: [20, 20, 1_000]))
        if faultWeights.isEmpty, late.chance(2, in: 3) { drawTimed(&late) }
        if faultWeights.isEmpty || degree == 0 { return }
        if degree >= 2 {
            drawStorm(&random)
            absentAfter = .milliseconds(company.choice(of: [50, 200]))
            // In these runs, nodes are declared absent and install state files while client connections stay open.
            if company.chance(1, in: 4) {
                drawCrowd(company.choice(of: [.workers, [.listeners, .keepers]]))
                (absentAfter, readingKeeperCount) = (.milliseconds(50), 4)
            }
            // A storm's timeouts are a quarter as long, so the run can be shorter.
            if !keepsDuration { duration = Nanoseconds(duration.rawValue / 2) }
        }
        disk.lateReadsOneIn = company.choice(of: [0, 0, 40])
        var kinds = FaultKind.harsh
        random.permute(&kinds)
        let weight = max(1, faultWeights.reduce(0) { $0 + $1.weight } / 4)
        faultWeights += kinds.prefix(3 + random.index(below: 4)).map { ($0, weight) }
        if changesMembers {
            faultWeights += [(.bareMajority, weight), (company.choice(of: [.bareMajority, .strandLeader]), weight)]
        }
        if stateFiles.logBytesMin <= 1 << 16, company.chance(1, in: 3) { faultWeights.append((.bareMajority, weight)) }
        let isSparse = company.chance(1, in: changesMembers ? 3 : 12)
        if isSparse { drawSparse(&company) }
        disk.failedReadsOneIn = company.choice(of: [0, 0, 0, 40])
        // The retry must come before the run counts as stuck.
        if disk.failedReadsOneIn > 0 { stateFiles.retryDelay = min(stateFiles.retryDelay, .milliseconds(500)) }
        // Make logs diverge in the runs that compact them most often.
        if stateFiles.logBytesMin <= 1 << 14, random.chance(1, in: 2) { faultWeights.append((.strandLeader, 4 * weight)) }
        if isSparse || degree >= 2 && stateFiles.tailBytes == 0 && faultWeights.contains(where: { $0.kind == .strandLeader }) {
            // Turn a burst of writes into many entries, with no limit holding it back.
            let usual = NodeLimits()
            (limits.batchBytesMax, limits.entryBytesMax) = (64, 64)
            (limits.clientProposalsMax, limits.proposalBytesMax) = (usual.clientProposalsMax, usual.proposalBytesMax)
            (limits.proposalWindowBytes, limits.unfragmentedBytesMax) = (usual.proposalWindowBytes, usual.unfragmentedBytesMax)
            raft.uncommittedBytesMax = 64 << 20
            // Sent one by one, with a new segment for every third, hundreds of entries would exceed `stallBound` on a slow disk.
            raft.appendBytesMax = max(raft.appendBytesMax, 4096)
        }
    }

    /// A timed run: no faults, fast machines and slow timers. A reply that waits for a timer or for the one slow disk exceeds the
    /// latency bound.
    private mutating func drawTimed(_ random: inout RandomGenerator) {
        promptness = .milliseconds(50)
        hasSlowDisk = random.chance(1, in: 2)
        raft = RaftOptions(id: raft.id)
        (raft.electionTimeoutMin, raft.electionTimeoutMax) = (.milliseconds(1_000), .milliseconds(1_500))
        raft.heartbeatInterval = .milliseconds(400)
        (limits, stateFiles, log) = (NodeLimits(), StateFileOptions(), LogOptions(segmentBytes: 256 * 4096))
        let quick = Nanoseconds.microseconds(50)...Nanoseconds.microseconds(200)
        (disk, delay) = (SimulatedDisk.Speed(write: quick, create: quick, read: quick), quick)
        (writesInline, lateOneIn, capacity) = (writesInline && !hasSlowDisk, 1 << 60, 1 << 20)
        drawCrowd([.workers, .listeners])
        // These clients and features can legitimately take longer than the bound.
        (generatorCount, streamerCount, bankerCount, jugglerCount, takesSnapshots, hasSlowConsumers) = (0, 0, 0, 0, false, false)
        (clientCount, thinkTime) = (3, .milliseconds(20))
    }

    /// A sparse run has very little traffic, so the next command does not unblock something that is stuck, and logs diverge by
    /// more than they grow.
    private mutating func drawSparse(_ random: inout RandomGenerator) {
        (streamerCount, expiryClientCount, guestCount, jugglerCount, scans) = (0, 0, 0, 0, false)
        (producerCount, consumerCount, bankerCount, listenerCount, keeperCount) = (0, 0, 0, 0, 0)
        (clientCount, thinkTime) = (8, .milliseconds(random.choice(of: [250, 500])))
        if !changesMembers { return }
        faultWeights = [(.changeMembers, 6), (.exileLeader, 3), (.bareMajority, 1), (random.choice(of: faultWeights).kind, 1)]
        faultInterval = .milliseconds(60)
    }

    /// A storm has short timeouts and a few kinds of short faults. It produces dozens of leaders, diverging logs, and nodes that
    /// lag behind the compacted log.
    private mutating func drawStorm(_ random: inout RandomGenerator) {
        raft.electionTimeoutMin = .milliseconds(60)
        raft.electionTimeoutMax = .milliseconds(120)
        raft.heartbeatInterval = .milliseconds(25)
        raft.inFlightMax = random.choice(of: [1, 2, 8, 32])
        // The network must be fast enough for these timeouts once the faults have healed.
        if delay.lowerBound > .milliseconds(1) { delay = .microseconds(500)...Nanoseconds.microseconds(1_500) }
        disk.stallFactor = 4
        clientCount = min(clientCount, 5)
        thinkTime = max(thinkTime, .milliseconds(20))
        patience = .milliseconds(50)...Nanoseconds.milliseconds(1_000)
        faultInterval = .milliseconds(random.choice(of: [60, 150]))
        faultDuration = .milliseconds(random.choice(of: [30, 100, 200]))
        var kinds: [FaultKind] = [.huntLeaders, .isolateLeader, .transferLeadership, .splitGroups, .pauseLeader, .crashLeader]
        random.permute(&kinds)
        kinds =
            kinds.prefix(2) + [
                random.choice(of: [.resetLink, .resetNode]),
                random.choice(of: FaultKind.usual.filter { $0 != .figure8 && $0 != .doubleVote }),
            ]
        faultWeights = kinds.map { ($0, 1) } + (changesMembers ? [(.changeMembers, 3)] : [])
        if !changesMembers, random.chance(1, in: 4) { faultWeights.append((.emptyDisk, 1)) }
        raft.cacheBytesMax = random.choice(of: [1, 2_000, 64 << 20])
        writesInline = writesInline && random.chance(1, in: 2)
        snapshotInterval = max(snapshotInterval, .milliseconds(100))
        streamPause = max(streamPause, .milliseconds(10))
        if limits.unfragmentedBytesMax > 64 || random.chance(1, in: 3) {
            ballastBytes = 12_000
            limits.pieceBytesMax = max(limits.pieceBytesMax, 5_000)
            capacity = max(capacity, 1 << 16)
        }
        stateFiles = RunOptions.drawStateFiles(&random)
        // A state file must be able to complete between two faults.
        stateFiles.busyTurnBytes = max(stateFiles.busyTurnBytes, 1_000)
        stateFiles.idleTurnBytes = max(stateFiles.idleTurnBytes, 4_000)
        stateFiles.busyBytesPerSecond = 32 << 20
        stateFiles.pieceBytes = 4096
        if random.chance(1, in: 2) { return }
        stateFiles.logBytesMin = random.choice(of: [1 << 12, 1 << 14, 1 << 16])
        stateFiles.tailBytes = 0
        log.segmentBytes = random.choice(of: [4, 8]) * 4096
    }
}
