import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage

/// The configuration of a run, drawn from its seed. Rare code paths are enabled at random, so many seeds cover their
/// combinations.
@dynamicMemberLookup
package struct RunOptions: Sendable {
    package var seed: UInt64
    /// Selects a different sequence of random events with the same options. 0 is the default sequence.
    package var variant: UInt64 = 0
    /// The number of steps that follow the default sequence before `variant` takes over; 0 for none.
    package var fork: UInt64 = 0
    /// The initial number of nodes in each shard.
    package var nodeCount: Int
    /// 1 for an unsharded cluster.
    package var shardCount: Int = 1
    /// Whether the operator adds and removes the last shard, and the mean pause between its commands (`ReshardingApplication`).
    var layoutChanges: (adds: Bool, removes: Bool) = (false, false)
    var movePause: Nanoseconds = .milliseconds(100)
    /// The placement rules that `RuleApplication` sets, unless it is omitted.
    var drawnRules: [PlacementRule] = []
    /// For a sharded run that has only one kind of fault, and checks that clients don't notice it.
    var availabilityCheck: AvailabilityCheck?
    /// How long faults are injected, in simulated time.
    package var duration: Nanoseconds
    /// After healing, the longest time allowed without a reply or an applied entry.
    package var stallBound = Nanoseconds.milliseconds(8_000)
    /// After healing, the longest time allowed for each phase.
    package var phaseBound = Nanoseconds.milliseconds(240_000)

    // The machines.
    /// The options of all nodes (`NodeOptions+Drawn`). Its fields can also be used as fields of the run: `options.raft`.
    package var node: NodeOptions = NodeOptions.template
    /// Whether a client changes parameters with CONFIG SET (`ParameterWorkload`).
    var changesParameters: Bool = false
    /// Whether clients send SAVE and BGSAVE.
    package var asksForSaves = false
    package var disk: SimulatedDisk.Speed
    /// Whether the node's event loop blocks while it writes its log.
    package var writesInline: Bool
    /// Bounds of the time that one turn of a node takes.
    package var turn: ClosedRange<Nanoseconds>
    /// Clocks drift by up to this, in parts per million.
    package var driftMax: UInt64
    /// Wall clocks differ by up to this at the start, in microseconds.
    package var wallOffsetMax: UInt64

    // The network.
    /// Bounds of a connection's normal one-way delay.
    package var delay: ClosedRange<Nanoseconds>
    /// Whether the machines alternate between two zones. Links within a zone take a small part of `delay`.
    var hasZones: Bool = false
    /// One chunk in this many takes up to `lateFactor` times as long.
    package var lateOneIn: UInt64
    package var lateFactor: UInt64
    /// Bytes in flight in one direction of a connection.
    package var capacity: Int
    /// One chunk in this many is split before the node reads it.
    package var splitsOneIn: UInt64

    // The clients.
    package var clientCount: Int
    package var thinkTime: Nanoseconds
    /// Whether clients slow down while the run has many events (`LoadPacer`).
    package var pacesLoad: Bool = false
    package var pipelineMax: Int
    package var registerCount: Int
    /// Keys of other types than strings.
    var collections: [KeySpace.Use]
    /// Clients that send generated commands of all families (`CommandGenerator`).
    package var generatorCount: Int
    /// They also set values of up to this size, which gives frames of several blocks and state files of several chunks.
    var largeValueBytes = 0
    /// Whether one client scans a collection while changing it.
    package var scans: Bool
    /// Whether generated commands also run inside transactions and scripts.
    var wrapsGenerated = false
    /// Clients that combine all features (`ComposedWorkload`), and the names of the features that they leave out.
    package var composedClientCount: Int = 0
    var omittedFeatures: [String] = []
    /// The features that they use most.
    var favouredFeatures: [String] = []
    var hasScripts: Bool { wrapsGenerated || composedClientCount > 0 || isSharded }
    var killsScripts: Bool { composedClientCount > 0 && seed % 5 < 2 && latencyBound == nil }
    /// Whether workers occasionally send QUIT and wait for the connection to close.
    var clientsQuit = false
    /// Whether a crashed process's last write may stay in the page cache until a power loss.
    var cachesWrites = false
    /// Whether new leaders are asked for a membership change immediately.
    var changesMembersAtElection = false
    /// Whether clients mostly connect to the leader, as Sentinel-aware clients do.
    var prefersLeader = false
    /// Whether clients send PTTL.
    var sendsPTTL = false
    /// Clients that set and read keys with a TTL.
    package var expiryClientCount = 1
    /// Clients that send without waiting for replies: their number, their pipeline depth and the pause between sends.
    package var streamerCount = 0
    package var streamDepth = 1
    package var streamPause = Nanoseconds.milliseconds(5)
    /// Clients that use lease reads and local reads (`ReadModeWorkload`).
    var readModeClientCount: Int = 0
    /// One in this many commands of a worker is a transaction; 0 for none.
    package var transactionsOneIn: UInt64 = 0
    /// Whether some composed clients have slow connections with a tiny window.
    var hasSlowConsumers = false
    /// For a timed run: the latency bound for replies and messages, and whether one disk at a time is slower than the bound.
    var latencyBound: Nanoseconds?
    var hasSlowDisk = false
    /// A client's reply timeout, after which it closes the connection. Some clients have none.
    package var replyTimeout: ClosedRange<Nanoseconds>

    // The faults.
    package var faultInterval: Nanoseconds
    package var faultWeights: [(kind: FaultKind, weight: UInt64)]
    /// The maximum number of faults to inject.
    package var faultsMax = Int.max
    /// The mean duration of a fault, such as a machine's downtime or a partition.
    package var faultDuration: Nanoseconds
    /// One fault in this many coincides with another; 0 for none.
    package var coincidesOneIn: UInt64 = 0
    /// With one fault in this many, another one begins to wait for a node to enter a role; 0 for none.
    package var aimedOneIn: UInt64 = 0
    /// The roles that faults may be aimed at.
    package var faultTargets: [FaultTarget] = FaultTarget.allCases
    /// Whether the driver sometimes flushes a client's output unasked, as a real one does after any socket event.
    var wakesSpuriously = false
    /// Whether a minority of disks may suffer bit rot.
    package var corruptsDisks: Bool
    /// One state file or snapshot part in this many is corrupt as soon as it is written; 0 for none.
    package var filesLostOneIn: UInt64 = 0
    /// The policies that clients set along with `maxmemory`; empty in a run without memory limits.
    var evictionPolicies: [CachePolicy] = []
    /// The fixed memory limit of every node, which `BallastWorkload` tries to exceed. Only some runs with memory limits have one.
    var memoryLimit: Int?
    /// Whether nodes are added and removed.
    package var changesMembers = false
    /// Whether nodes start with the previous release (`RollingUpgrade`).
    package var mixesReleases = false
    /// Whether the upgrade is held to the end, and the logs are recorded (`stayAtPreviousVersion`).
    var staysAtPreviousVersion: Bool = false
    /// The branches that the product takes on request.
    var rareBranches: [EnabledBranch] = []
    /// Whether the nodes have machines and zones, and the operator drains some.
    var placesLeaders: Bool { seed % 5 == 3 && latencyBound == nil }
    /// Whether each replica has an `AllocationHistory`.
    var variesAllocations: Bool = false
    /// Whether the applications of a sharded run delay links, so that an aimed command arrives in time.
    var delaysRaces: Bool = false
    /// Whether the checks tolerate restarts and delays besides the faults that the run has drawn.
    var allowsExtraFaults: Bool { !faultWeights.isEmpty && availabilityCheck == nil && latencyBound == nil }
    /// The maximum number of machines over the whole run.
    var machinesMax: Int { shardCount * (nodeCount + (changesMembers ? 5 : 0)) }
    /// Whether the driver also reports the closing of peer links that the node closed itself.
    package var reportsOwnCloses: Bool

    /// Whether snapshots are taken, and their mean interval.
    package var takesSnapshots: Bool
    package var snapshotInterval: Nanoseconds
    /// Whether new clusters are started from some of the snapshots.
    package var continuesFromCuts = true
    /// Whether the log is archived if the run allows it (`ArchiveWorkload`). A recovery starts from a snapshot, and needs one log.
    var wantsArchive: Bool = false
    var archivesLog: Bool { wantsArchive && takesSnapshots && !isSharded }

    var wantsShadowReplica: Bool = true
    /// Whether a run that suits `BoundaryWorkload` has its clients.
    var probesBoundaries: Bool = true
    /// Whether the `Inspector` visits the nodes.
    package var inspects: Bool = false

    /// Whether a `ClusterScenario` controls the run, which then has no clients or phases of its own.
    var isScripted = false
    /// Whether a `Procedure` follows the run, and whether this is the cluster of one.
    var endsWithProcedure: Bool = false
    var belongsToProcedure: Bool = false
    /// The name of a procedure that takes the place of the run.
    package var onlyProcedure: String?

    /// A deliberate bug that a checker must find.
    package var planted: PlantedFault?

    package subscript<Value>(dynamicMember path: WritableKeyPath<NodeOptions, Value>) -> Value {
        get { node[keyPath: path] }
        set { node[keyPath: path] = newValue }
    }

    /// Draws the options of a run. An argument overrides its option without changing the other draws.
    ///
    /// - Parameters:
    /// - statefulClients: forces composed clients, which otherwise most runs have.
    /// - allowsStress: allows high-churn runs and the faults in `FaultKind.stress`.
    package init(
        seed: UInt64, nodeCount: Int? = nil, duration: Nanoseconds? = nil, planted: PlantedFault? = nil,
        statefulClients: Bool = false,
        allowsStress: Bool = true
    ) {
        var random = Randomness(seed: seed).generator(for: .options)
        self.seed = seed
        self.planted = planted
        let drawnCount = random.choice(of: [3, 3, 3, 3, 3, 5, 5, 5, 1])
        self.nodeCount = nodeCount ?? drawnCount
        let drawnDuration = random.duration(in: .milliseconds(4_000)...Nanoseconds.milliseconds(10_000))
        self.duration = duration ?? drawnDuration
        let base = random.choice(of: [30, 100, 100, 500, 4000] as [UInt64])
        delay = .microseconds(base)...Nanoseconds.microseconds(base * 3)
        disk = RunOptions.drawDisk(&random)
        writesInline = random.chance(1, in: 2)
        turn = .microseconds(2)...Nanoseconds.microseconds(random.choice(of: [20, 200]))
        driftMax = random.choice(of: [0, 200, 20_000])
        wallOffsetMax = random.choice(of: [0, 5_000, 400_000])
        lateOneIn = random.choice(of: [20, 200, 1_000_000])
        lateFactor = random.choice(of: [10, 100])
        capacity = random.choice(of: [2_000, 1 << 16, 1 << 20])
        splitsOneIn = random.choice(of: [2, 8, 100])
        clientCount = random.choice(of: [3, 5, 8, 12])
        thinkTime = .milliseconds(random.choice(of: [5, 20, 60]))
        pipelineMax = random.choice(of: [1, 4, 16])
        registerCount = random.choice(of: [1, 3, 6])
        var uses: [KeySpace.Use] = [.queue, .list, .hash, .set, .sortedSet]
        random.permute(&uses)
        collections = Array(uses.prefix(1 + random.index(below: 3)))
        generatorCount = random.choice(of: [1, 1, 2])
        scans = random.chance(1, in: 3)
        replyTimeout = .milliseconds(random.choice(of: [200, 1000]))...Nanoseconds.milliseconds(3_000)
        faultInterval = .milliseconds(random.choice(of: [60, 150, 400, 1_000]))
        faultDuration = .milliseconds(random.choice(of: [100, 400, 1_200]))
        faultWeights = RunOptions.drawWeights(&random)
        corruptsDisks = random.chance(1, in: 10)
        reportsOwnCloses = random.chance(1, in: 2)
        asksForSaves = random.chance(1, in: 4)
        filesLostOneIn = random.choice(of: [0, 0, 3, 20])
        takesSnapshots = random.chance(1, in: 2)
        snapshotInterval = .milliseconds(random.choice(of: [20, 100, 400]))
        // The nodes have a sequence of their own, so that a new option of theirs does not change the rest of a run.
        var nodeRandom: RandomGenerator = Randomness(seed: seed).generator(for: .options, of: 1)
        node.draw(&nodeRandom)
        if faultWeights.contains(where: { $0.kind == .figure8 && $0.weight > 2 }) {
            // The scripted scenarios need leader changes between single entries, and clients that keep the leaders busy.
            let quick = min(base, 500)
            delay = .microseconds(quick)...Nanoseconds.microseconds(quick * 3)
            node.raft.appendBytesMax = random.choice(of: [1, 1, 1, 200])
            self.duration = duration ?? .milliseconds(10_000)
            if self.nodeCount == 1 { self.nodeCount = nodeCount ?? 3 }
            thinkTime = min(thinkTime, .milliseconds(20))
            clientCount = max(clientCount, 5)
            faultInterval = min(faultInterval, .milliseconds(150))
        }
        if !faultWeights.isEmpty, random.chance(1, in: 2) {
            faultWeights += FaultKind.losses.map { ($0, random.choice(of: [0, 1, 1, 2])) }.filter { $0.1 > 0 }
        }
        if let planted { favour(planted, nodeCount: nodeCount, &random) }
        if planted == nil, statefulClients || seed % 3 == 0 { transactionsOneIn = [0, 4, 20][Int(seed / 3 % 3)] }
        if planted == nil {
            if random.chance(1, in: 4), !faultWeights.isEmpty { drawChanges() }
            drawStreams(&random)
            mixesReleases = random.chance(1, in: 4)
        }
        endsWithProcedure = planted == nil && allowsStress && seed % 7 < 3
        inspects = planted == nil && allowsStress && seed % 5 != 0
        if planted == nil, allowsStress { drawStress(keepsDuration: duration != nil) }
        if planted == nil, allowsStress { drawCorruption(&random) }
        if planted == nil, allowsStress, !statefulClients { drawMemoryLimits(&random) }
        if planted == nil, allowsStress, evictionPolicies.isEmpty, statefulClients || latencyBound != nil || seed % 4 != 0 {
            composedClientCount = 4 + Int(seed % 3)
        }
        if planted == nil, allowsStress, latencyBound == nil, nodeRandom.chance(1, in: 2) {
            (changesParameters, node.parameters) = (true, ParameterWorkload.drawInitialValues(&nodeRandom))
        }
        if inspects, !node.parameters.contains(where: { $0.name == "latency-monitor-threshold" }) {
            node.parameters.append(("latency-monitor-threshold", "5"))
        }
        constrainNodeOptions()
        if planted == nil, allowsStress { drawTimeJumps(&random) }
        // In a timed run, lease renewals and refreshes would hide a reply that waits for a timer. Eviction would take the counters.
        if planted == nil, allowsStress, latencyBound == nil, evictionPolicies.isEmpty, random.chance(2, in: 5) {
            readModeClientCount = 3
        }
        pacesLoad = planted == nil && allowsStress && random.chance(9, in: 10)
        // These have a sequence of their own too.
        var extras: RandomGenerator = Randomness(seed: seed).generator(for: .options, of: 3)
        wantsArchive = planted == nil && allowsStress && extras.chance(7, in: 8)
        if !evictionPolicies.isEmpty && extras.chance(1, in: 4) { fixMemoryLimit() }
        hasZones = planted == nil && allowsStress && delay.lowerBound >= .microseconds(500) && extras.chance(1, in: 2)
        variesAllocations = planted == nil && allowsStress && extras.chance(7, in: 8)
        if allowsStress { drawRareBranches() }
    }

    /// Picks the options under which a planted bug does harm, and under which the intended checker finds it first.
    private mutating func favour(_ planted: PlantedFault, nodeCount: Int?, _ random: inout RandomGenerator) {
        filesLostOneIn = planted == .trustUnread ? 2 : 0
        continuesFromCuts = planted.isInRestoring
        if planted.isInSnapshots || planted.isInRestoring { takesSnapshots = true }
        if planted.needsStateFiles { node.stateFiles = StateFileOptions(drawnFrom: &random) }
        if planted.needsMembershipChanges {
            drawChanges()
            faultInterval = .milliseconds(50)
        }
        if !planted.features.isEmpty { (composedClientCount, favouredFeatures) = (6, planted.features) }
        switch planted {
        case .hideScanned: scans = true
        case .trimTooFar: corruptsDisks = true
        case .readWithinScript: (node.scriptSlice, node.scriptQuota) = (50, 250)
        case .trustOwnClock: faultWeights = [(.wallJump, 2), (.crashNode, 1)]
        case .driftBeyondBound:
            (self.nodeCount, faultWeights, faultTargets) = (nodeCount ?? 3, [(.isolateNode, 1)], [.leader])
            (readModeClientCount, faultInterval, faultDuration) = (8, .milliseconds(600), .milliseconds(400))
            (node.raft.electionTimeoutMin, node.raft.electionTimeoutMax) = (.milliseconds(60), .milliseconds(200))
            (node.raft.heartbeatInterval, expiryClientCount) = (.milliseconds(25), 0)
        case .trustForgetful:
            (self.nodeCount, faultWeights) = (nodeCount ?? 3, [(.lostCopy, 4), (.emptyDisk, 1), (.crashNode, 1)])
        default: break
        }
    }

    /// One run in three has a few jumps of time among its faults, and one more when the cluster is quiet.
    private mutating func drawTimeJumps(_ random: inout RandomGenerator) {
        guard random.chance(1, in: 3), latencyBound == nil else { return }
        let faults: UInt64 = max(duration.rawValue / faultInterval.rawValue, 3)
        let total: UInt64 = faultWeights.reduce(0) { $0 + $1.weight }
        // About three per run.
        faultWeights = faultWeights.map { ($0.kind, $0.weight * faults) }
        faultWeights.append((random.choice(of: [.suspendAll, .suspendAll, .wallJumpAll]), max(3 * total, 1)))
    }

    /// Draws the streaming clients, and how often faults coincide.
    private mutating func drawStreams(_ random: inout RandomGenerator) {
        streamerCount = random.choice(of: [0, 2, 3])
        streamDepth = random.choice(of: [4, 16, 64])
        streamPause = .milliseconds(random.choice(of: [2, 5, 20]))
        coincidesOneIn = random.choice(of: [0, 2, 6])
        expiryClientCount = random.choice(of: [1, 3])
    }

    /// Enables membership changes. Removes data loss faults, and the scripted scenarios, which assume a fixed membership.
    private mutating func drawChanges() {
        changesMembers = true
        let scenarios: [FaultKind] = [.figure8, .doubleVote]
        faultWeights.removeAll { FaultKind.losses.contains($0.kind) || scenarios.contains($0.kind) }
        if faultWeights.isEmpty { faultWeights = [(.crashNode, 2)] }
        faultWeights.append((.changeMembers, faultWeights.reduce(0) { $0 + $1.weight }))
        faultInterval = min(faultInterval, .milliseconds(400))
        corruptsDisks = false
        takesSnapshots = false
    }

    private static func drawDisk(_ random: inout RandomGenerator) -> SimulatedDisk.Speed {
        let micros = random.choice(of: [20, 100, 100, 1_000, 6_000] as [UInt64])
        var speed = SimulatedDisk.Speed(
            write: .microseconds(micros / 2)...Nanoseconds.microseconds(micros * 2),
            create: .microseconds(micros)...Nanoseconds.microseconds(micros * 40),
            read: .microseconds(micros / 4)...Nanoseconds.microseconds(micros * 4))
        speed.stallsOneIn = random.choice(of: [0, 50, 500])
        return speed
    }

    /// Some runs have a little of every fault, some have a lot of a few kinds, and some have none.
    private static func drawWeights(_ random: inout RandomGenerator) -> [(kind: FaultKind, weight: UInt64)] {
        switch random.index(below: 12) {
        case 0: return []
        case 1, 2, 3:
            var kinds = FaultKind.usual
            random.permute(&kinds)
            return kinds.prefix(2 + random.index(below: 3)).map { ($0, 1) }
        case 4, 6:
            return [
                (.figure8, 5), (.doubleVote, 4), (.failEachLeader, 2), (.crashNode, 1), (.resetLink, 1), (.isolateNode, 1),
            ]
        case 5:
            return [(.crashAfterReply, 4), (.crashAll, 2), (.crashNode, 1), (.slowDisk, 1)]
        default:
            return FaultKind.usual.map { ($0, random.choice(of: [0, 1, 1, 2])) }.filter { $0.1 > 0 }
        }
    }
}
