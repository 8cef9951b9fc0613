import Base
import Database
import DistributedSnapshot
import Node

/// What a sharded run with only one kind of fault requires.
enum AvailabilityCheck {
    /// One leader fails at a time. No other node may refuse a command or close a connection.
    case failovers
    /// One shard is away at a time. Commands that don't involve it must succeed.
    case outages
}

extension RunOptions {
    var isSharded: Bool { shardCount > 1 }
    var movesSlots: Bool {
        isSharded && availabilityCheck != .outages && !corruptsReplicas && !omittedFeatures.contains(ReshardingApplication.name)
    }
    /// The checks assume that a corrupted replica differs only in one key. In a move that key would also change its progress.
    var corruptsReplicas: Bool { faultWeights.contains { $0.kind == .corruptReplica } }
    var cutsLeaderLink: Bool { faultWeights.contains { $0.kind == .cutLeaderLink } }
    /// The last shard starts as a candidate, and the first starts unsharded if there are two.
    var addsShard: Bool { movesSlots && layoutChanges.adds }
    var startsUnsharded: Bool { addsShard && shardCount == 2 }
    var removesShard: Bool { movesSlots && layoutChanges.removes }
    /// Whether the run's procedure is `InterleavingProcedure`. These seeds draw no other.
    var endsWithInterleavings: Bool { isSharded && seed % 7 == 3 }
    var shards: [ShardID] { (0..<shardCount).map(ShardID.init) }

    /// Draws the options of a sharded run: those of the unsharded seed, without the features that assume a single log.
    package static func sharded(seed: UInt64, shardCount: Int? = nil, nodeCount: Int? = nil, duration: Nanoseconds? = nil)
        -> RunOptions
    {
        var random: RandomGenerator = Randomness(seed: seed).generator(for: .options, of: 2)
        let drawnCount: Int = random.choice(of: [3, 3, 3, 1])
        var options: RunOptions = RunOptions(seed: seed, nodeCount: nodeCount ?? drawnCount)
        let drawnShards: Int = random.choice(of: [2, 2, 3, 3, 4])
        options.shardCount = shardCount ?? drawnShards
        options.duration = Nanoseconds(options.duration.rawValue / 2)
        // The event budget is sized for one shard.
        options.pacesLoad = false
        options.omitUnshardedFeatures()
        options.drawShardedClients(&random)
        switch random.index(below: 8) {
        case 0 where options.nodeCount >= 3: options.draw(.failovers, &random)
        case 1: options.draw(.outages, &random)
        default: options.drawShardFaults(&random)
        }
        if options.corruptsReplicas && random.chance(1, in: 2) { options.faultWeights.removeAll { $0.kind == .corruptReplica } }
        // The snapshot checks would reject replicas that differ.
        options.takesSnapshots = random.chance(1, in: 2) && !options.corruptsReplicas && !options.cutsLeaderLink
        // `CutOracle` checks the channels that a manifest lists, and an abridged one has none.
        if options.machinesMax > SnapshotOptions.unabridgedParticipantsMax { options.takesSnapshots = false }
        options.drawMoves(&random)
        options.adaptEviction()
        options.drawRules(&random)
        // Few simulated pipelines are long enough for the default.
        if random.chance(3, in: 4) { options.node.limits.writeRunChangesMin = random.choice(of: [1, 2, 4]) }
        // Nor does a node have that many writes in flight. With 0, every write waits for others.
        if random.chance(3, in: 4) { options.node.limits.ungroupedWritesMax = random.choice(of: [0, 0, 1, 2]) }
        options.delaysRaces = random.chance(3, in: 4)
        if random.chance(2, in: 5) { options.favourMoves(&random) }
        options.chooseObservers()
        if options.endsWithInterleavings { options.endsWithProcedure = true }
        options.duration = duration ?? options.duration
        options.drawRareBranches()
        options.constrainMoveBranches()
        options.constrainNodeOptions()
        return options
    }

    /// The options of a run that starts from a restored snapshot. It omits the applications that need empty keys.
    static func continuing(shards: Int, seed: UInt64, nodeCount: Int, duration: Nanoseconds) -> RunOptions {
        var options: RunOptions = sharded(seed: seed, nodeCount: nodeCount, duration: duration)
        (options.shardCount, options.layoutChanges) = (shards, (false, false))
        // Those checks need default parameters, and slots that have never moved.
        options.availabilityCheck = nil
        options.evictionPolicies = []
        options.memoryLimit = nil
        // The snapshot may hold a move.
        options.faultWeights.removeAll { $0.kind == .corruptReplica || $0.kind == .cutLeaderLink }
        options.omittedFeatures = [
            ListApplication.name, QueueApplication.name, ChannelApplication.name, CensusApplication.name, WorkerApplication.name,
            CacheApplication.name, ModelApplication.name, EventApplication.name, RuleChangeApplication.name, JobApplication.name,
            GroupApplication.name, OnceApplication.name, ChangeApplication.name, SearchApplication.name,
        ]
        return options
    }

    /// A change stream or an index makes all writes take a slower path, so most seeds have neither.
    private mutating func chooseObservers() {
        if ![5, 6, 7].contains(seed % 10) { omittedFeatures.append(ChangeApplication.name) }
        if ![7, 8, 9].contains(seed % 10) { omittedFeatures.append(SearchApplication.name) }
    }

    private mutating func drawMoves(_ random: inout RandomGenerator) {
        movePause = .milliseconds(random.choice(of: [10, 60, 300]))
        node.moveStep.visits = random.choice(of: [4, 30, 2048, 2048])
        node.moveStep.bytes = random.choice(of: [1, 150, 150, 600, 2_000, node.moveStep.bytes])
        node.moveStep.wholeBytesMax = random.choice(of: [1, 1, 40, 40, 150, 1_000, node.moveStep.wholeBytesMax])
        // A flush aborts every move.
        if random.chance(1, in: 2) { omittedFeatures.append(FlushApplication.name) }
        guard availabilityCheck == nil, random.chance(1, in: 3) else { return }
        layoutChanges = random.choice(of: [(true, false), (false, true), (true, true)])
        // The snapshot checks expect every shard in every cut.
        takesSnapshots = false
    }

    /// Under the usual faults, most runs complete at most a few moves and changes of the rules. These runs are short and fast, and
    /// have few faults.
    private mutating func favourMoves(_ random: inout RandomGenerator) {
        guard movesSlots, availabilityCheck == nil, evictionPolicies.isEmpty else { return }
        duration = min(duration, .milliseconds(2_000))
        faultInterval = max(faultInterval, .milliseconds(800))
        faultDuration = min(faultDuration, .milliseconds(100))
        let quick: ClosedRange<Nanoseconds> = .microseconds(100)...Nanoseconds.microseconds(500)
        disk = SimulatedDisk.Speed(write: quick, create: quick, read: quick)
        if delay.upperBound > quick.upperBound { delay = quick }
        movePause = min(movePause, .milliseconds(30))
        thinkTime = max(thinkTime, .milliseconds(60))
        if random.chance(1, in: 2) { omittedFeatures.append(FlushApplication.name) }
        if random.chance(1, in: 2) { omittedFeatures.removeAll { $0 == RuleApplication.name } }
    }

    /// The generators set the limit and write keys with a TTL. The other clients' keys have none, so under an allkeys policy only
    /// the applications remain whose checks hold if any key may disappear.
    private mutating func adaptEviction() {
        if availabilityCheck != nil { (evictionPolicies, memoryLimit) = ([], nil) }
        if evictionPolicies.isEmpty { return }
        (generatorCount, expiryClientCount) = (2, 0)
        // It would replace the limit.
        omittedFeatures.append(SettingsApplication.name)
        if memoryLimit != nil { fixMemoryLimit() }
        guard evictionPolicies.contains(where: { $0.candidates == .allKeys }) else { return }
        let remaining: [String] = [
            LeaseApplication.name, CacheApplication.name, EventApplication.name, LimitsApplication.name,
            ReshardingApplication.name, MovingKeyApplication.name, ChangeApplication.name, SearchApplication.name,
        ]
        let hasRules: Bool = !omittedFeatures.contains(RuleApplication.name)
        clientCount = 0
        omittedFeatures = ShardedWorkload.applicationTypes.map { $0.name }.filter { !remaining.contains($0) }
        if hasRules { omittedFeatures.removeAll { $0 == RuleApplication.name } }
    }

    private mutating func omitUnshardedFeatures() {
        (composedClientCount, favouredFeatures) = (0, [])
        inspects = false
        // A snapshot sends a marker on every link, and the nodes store many more parts.
        snapshotInterval = max(snapshotInterval, .milliseconds(100))
        (changesParameters, node.parameters, latencyBound, hasSlowDisk) = (false, [], nil, false)
        let ofOneGroup: [FaultKind] = [.figure8, .doubleVote, .lostCopy, .bareQuorum, .deposeLeader]
        faultWeights.removeAll { ofOneGroup.contains($0.kind) }
    }

    /// There are fewer clients of each kind than in other runs, because the applications have their own.
    private mutating func drawShardedClients(_ random: inout RandomGenerator) {
        (clientCount, registerCount) = (random.choice(of: [2, 4]), random.choice(of: [3, 6]))
        (generatorCount, expiryClientCount) = (random.choice(of: [0, 1]), random.choice(of: [0, 1]))
        (streamerCount, streamPause) = (min(streamerCount, 2), max(streamPause, .milliseconds(20)))
        thinkTime = random.choice(of: [.milliseconds(35), .milliseconds(100), max(thinkTime, .milliseconds(40))])
        let kept: [String] = [
            ProbeApplication.name, ReshardingApplication.name, MovingKeyApplication.name, RuleChangeApplication.name,
            ChangeApplication.name, SearchApplication.name,
        ]
        for type in ShardedWorkload.applicationTypes where !kept.contains(type.name) && random.chance(1, in: 3) {
            omittedFeatures.append(type.name)
        }
    }

    private mutating func drawShardFaults(_ random: inout RandomGenerator) {
        node.limits.feedBytesMax = random.choice(of: [500, 5_000, 50_000, node.limits.feedBytesMax, node.limits.feedBytesMax])
        if random.chance(1, in: 2) { node.noLeaderGrace = .milliseconds(random.choice(of: [200, 600])) }
        if faultWeights.isEmpty && random.chance(1, in: 2) { return }
        let weight: UInt64 = max(1, faultWeights.reduce(0) { $0 + $1.weight } / 6)
        for kind in FaultKind.betweenShards where kind != .failover && random.chance(2, in: 3) {
            faultWeights.append((kind, weight))
        }
    }

    /// A healthy cluster with default options, in which faults come one at a time.
    private mutating func draw(_ check: AvailabilityCheck, _ random: inout RandomGenerator) {
        availabilityCheck = check
        node = NodeOptions.template
        node.log.segmentBytes = 256 * 4096
        if check == .outages { node.noLeaderGrace = .milliseconds(random.choice(of: [600, 1_500])) }
        let quick: ClosedRange<Nanoseconds> = .microseconds(50)...Nanoseconds.microseconds(500)
        (disk, delay) = (SimulatedDisk.Speed(write: quick, create: quick, read: quick), quick)
        (lateOneIn, capacity, corruptsDisks, filesLostOneIn) = (1 << 60, 1 << 20, false, 0)
        (changesMembers, changesMembersAtElection, coincidesOneIn, aimedOneIn) = (false, false, 0, 0)
        faultWeights = check == .failovers ? [(.failover, 1)] : [(.crashShard, 1), (.isolateShard, 1)]
        (duration, faultInterval, faultDuration) = (.milliseconds(5_000), .milliseconds(100), .milliseconds(300))
        thinkTime = max(thinkTime, .milliseconds(80))
        guard check == .outages, nodeCount >= 3, seed % 3 == 0 else { return }
        // A silent link is closed after seconds, and the leaders then wait seconds more.
        faultWeights = [(.cutLeaderLink, 1)]
        duration = .milliseconds(14_000)
        thinkTime = max(thinkTime, .milliseconds(350))
    }
}
