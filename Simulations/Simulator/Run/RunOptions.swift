import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Storage

/// Clients that wait for elements, move amounts between accounts, listen to channels, and keep what they have read.
struct Crowd: OptionSet {
    let rawValue: UInt8
    static let workers = Crowd(rawValue: 1)
    static let bankers = Crowd(rawValue: 2)
    static let listeners = Crowd(rawValue: 4)
    static let keepers = Crowd(rawValue: 8)
}

/// Everything that characterises a run, drawn from its seed: rare paths are armed at random, so that over many seeds every
/// combination has its turn.
package struct RunOptions: Sendable {
    package var seed: UInt64
    /// What happens in a run of this kind: another number is another course of events with the same options. 0 for the usual one.
    package var variant: UInt64 = 0
    /// So many steps are those of the usual course before the variant's begins; 0 for none.
    package var fork: UInt64 = 0
    package var nodeCount: Int
    /// How long things may fail, in the simulation's time.
    package var duration: Nanoseconds
    /// After everything has healed, something must be answered or applied in any such time until all is.
    package var stallBound = Nanoseconds.milliseconds(8_000)
    /// After everything has healed, each step to the end takes no longer than this.
    package var phaseBound = Nanoseconds.milliseconds(240_000)

    // The machines.
    package var raft: RaftOptions
    package var log: LogOptions
    package var limits = NodeLimits()
    package var stateFiles = StateFileOptions()
    /// How often replicas compare digests; nil for never.
    package var digestCheckInterval: Nanoseconds?
    /// Clients ask for state files.
    package var asksForSaves = false
    package var disk: SimulatedDisk.Speed
    /// The node's loop stands still while its log is written.
    package var writesInline: Bool
    /// Bounds of the time that one turn of a node takes.
    package var turn: ClosedRange<Nanoseconds>
    /// Clocks drift by up to this, in parts per million.
    package var driftMax: UInt64
    /// Wall clocks differ by up to this at the start, in microseconds.
    package var wallOffsetMax: UInt64

    // The network.
    /// Bounds of a connection's usual delay, one way.
    package var delay: ClosedRange<Nanoseconds>
    /// One chunk in so many takes up to `lateFactor` times as long.
    package var lateOneIn: UInt64
    package var lateFactor: UInt64
    /// Bytes in flight in one direction of a connection.
    package var capacity: Int
    /// One chunk in so many arrives in pieces.
    package var piecesOneIn: UInt64

    // The clients.
    package var clientCount: Int
    package var thinkTime: Nanoseconds
    package var pipelineMax: Int
    package var registerCount: Int
    /// Keys of other types than strings.
    var collections: [KeySpace.Use]
    /// Clients that send commands of all families.
    package var generatorCount: Int
    /// They also set values of up to so many bytes: frames of several blocks, and state files of several pieces.
    var ballastBytes = 0
    /// Whether there is a client that scans what it changes.
    package var scans: Bool
    /// Clients that put elements in, those that wait for them, and the keys between them.
    package var producerCount = 0
    package var consumerCount = 0
    package var workPlaces = 2
    /// Clients that move amounts between accounts.
    package var bankerCount = 0
    /// They send further WATCHes before their transaction.
    var watchesInSteps = false
    /// Clients that listen to channels.
    package var listenerCount = 0
    /// Clients that keep what they have read.
    package var keeperCount = 0
    /// More of those, which write nothing: their connections outlive what ends those of writers.
    package var readingKeeperCount = 0
    /// Clients that log in as users who come and go.
    var guestCount = 0
    /// Commands of all families also stand in transactions and scripts.
    var wrapsDrawn = false
    /// Clients that use several features together.
    var jugglerCount = 0
    var hasScripts: Bool { bankerCount > 0 || wrapsDrawn || jugglerCount > 0 }
    /// Workers send QUIT now and then, and wait for the end of their connection.
    var clientsQuit = false
    /// The last write of a process may stay in the page cache, until the power goes.
    var cachesWrites = false
    /// New leaders are asked for a change of the members at once.
    var rushesChanges = false
    /// Clients mostly connect to the leader, as those do that know Sentinel.
    var seeksLeader = false
    /// Clients ask how long keys still live.
    var asksLifetimes = false
    /// Clients that set and read keys with a time to live.
    package var expiryClientCount = 1
    /// Clients that send on without waiting for replies: how many, how many commands ahead, and how long apart.
    package var streamerCount = 0
    package var streamAhead = 1
    package var streamPause = Nanoseconds.milliseconds(5)
    /// One command of a worker in so many is a transaction; 0 for none.
    package var transactionsOneIn: UInt64 = 0
    /// Instructions that a script goes on for in one turn.
    package var scriptSlice = NodeOptions.defaultScriptSlice
    /// Instructions after which it waits for an order.
    package var scriptQuota = NodeOptions.defaultScriptQuota
    /// When the clients of a silent node are passed over.
    package var absentAfter = Nanoseconds.milliseconds(2_000)
    /// When clients that keep what they have read are told that their node has no leader.
    var cachesWithoutLeader = Nanoseconds.milliseconds(1_000)
    /// Some of those who wait for elements have narrow and slow connections.
    var hasSlowConsumers = false
    /// In a run that is timed: how long a reply or a message may take, and whether one disk at a time takes longer than that.
    var promptness: Nanoseconds?
    var hasSlowDisk = false
    /// How long a client waits for a reply before it gives the connection up; some never do.
    package var patience: ClosedRange<Nanoseconds>

    // The faults.
    package var faultInterval: Nanoseconds
    package var faultWeights: [(kind: FaultKind, weight: UInt64)]
    /// Faults that strike at most.
    package var faultsMax = Int.max
    /// How long a machine stays down, a partition lasts and so on, about.
    package var faultDuration: Nanoseconds
    /// One fault in so many comes together with another one; 0 for none.
    package var coincidesOneIn: UInt64 = 0
    /// One fault in so many waits until a node tells its operator of something, and strikes then: in the middle of what is rare and short. 0 for none.
    package var lurksOneIn: UInt64 = 0
    /// Now and then a driver tries to send to a client without being asked to, as after any event of its socket.
    var wakesSpuriously = false
    /// A minority of disks may rot.
    package var disksRot: Bool
    /// One state file or part of a snapshot in so many is not what was written, from the first moment; 0 for none.
    package var filesLostOneIn: UInt64 = 0
    /// The policies that clients set along with `maxmemory`; empty in a run without memory limits.
    var evictionPolicies: [EvictionPolicy] = []
    /// Members come and go.
    package var changesMembers = false
    /// Nodes are upgraded one by one, and sometimes once back, to a release that knows a newer version of the cluster.
    package var mixesReleases = false
    /// Machines that there may be in the whole run.
    var machinesMax: Int { nodeCount + (changesMembers ? 5 : 0) }
    /// Nodes accept or drop a late notice of what they closed themselves.
    package var reportsOwnCloses: Bool

    /// Whether snapshots are taken, one in about `snapshotInterval`, and how a node holds replies and limits recordings for them.
    package var takesSnapshots: Bool
    package var snapshotInterval: Nanoseconds
    package var snapshots: SnapshotOptions
    /// Whether other clusters go on from some of them.
    package var continuesFromCuts = true

    /// A scenario says what happens: there are no clients and phases of its own.
    var isScripted = false

    /// A bug planted on purpose.
    package var planted: PlantedFault?

    /// Draws a run. What is given is not drawn (but the draws of everything else stay the same).
    ///
    /// - Parameters:
    ///   - crowd: has clients that wait, move amounts, listen or keep what they read, which else one run in three has.
    ///   - isHarsh: may be a storm, or have the harsh kinds of faults.
    package init(
        seed: UInt64, nodeCount: Int? = nil, duration: Nanoseconds? = nil, planted: PlantedFault? = nil, crowd: Bool = false,
        isHarsh: Bool = true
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
        raft = RunOptions.drawRaft(&random)
        // One entry at a time over a slow network: no follower could keep up.
        if base > 500 { raft.appendBytesMax = max(raft.appendBytesMax, 1 << 16) }
        log = LogOptions(
            segmentBytes: random.choice(of: [4, 8, 16, 64, 256]) * 4096, spareSegments: 1 + random.index(below: 2),
            recycledSegmentsMax: 2 + random.index(below: 3),
            frameBytesMax: random.choice(of: [4096, 8192, 1 << 16, 4 << 20]))
        limits.batchBytesMax = random.choice(of: [64, 1024, 1 << 20, 1 << 20])
        limits.clientProposalsMax = random.choice(of: [2, 10_000, 10_000])
        limits.proposalBytesMax = random.choice(of: [512, 64 << 20, 64 << 20])
        // A generator of its own: the draws of everything else stay what they were.
        var pieces = RandomGenerator(seed: seed ^ 0x7069_6563_6573)
        limits.unfragmentedBytesMax = pieces.choice(of: [16, 64, 1 << 20])
        limits.proposalWindowBytes = pieces.choice(of: [200, 1000, 16 << 20])
        limits.pieceBytesMax = pieces.choice(of: [16, 100, 256 << 10])
        limits.pieceWindowBytes = pieces.choice(of: [2_000, 20_000, 512 << 10])
        // And another one: clients that are behind, whose input or replies wait.
        var flow = RandomGenerator(seed: seed ^ 0x666C_6F77)
        limits.clientAheadBytesMax = flow.choice(of: [10, 200, 1 << 20])
        limits.clientWaitingBytesMax = flow.choice(of: [0, 100, 1 << 20])
        limits.clientOutputBytesMax = flow.choice(of: [100, 256 << 20, 256 << 20])
        disk = RunOptions.drawDisk(&random)
        // Nor could one that gets them one by one from a slow disk.
        if disk.read.lowerBound > .milliseconds(1) { raft.appendBytesMax = max(raft.appendBytesMax, 1 << 16) }
        writesInline = random.chance(1, in: 2)
        turn = .microseconds(2)...Nanoseconds.microseconds(random.choice(of: [20, 200]))
        driftMax = random.choice(of: [0, 200, 20_000])
        wallOffsetMax = random.choice(of: [0, 5_000, 400_000])
        lateOneIn = random.choice(of: [20, 200, 1_000_000])
        lateFactor = random.choice(of: [10, 100])
        capacity = random.choice(of: [2_000, 1 << 16, 1 << 20])
        piecesOneIn = random.choice(of: [2, 8, 100])
        clientCount = random.choice(of: [3, 5, 8, 12])
        thinkTime = .milliseconds(random.choice(of: [5, 20, 60]))
        pipelineMax = random.choice(of: [1, 4, 16])
        registerCount = random.choice(of: [1, 3, 6])
        var uses: [KeySpace.Use] = [.queue, .list, .hash, .set, .sortedSet]
        random.permute(&uses)
        collections = Array(uses.prefix(1 + random.index(below: 3)))
        generatorCount = random.choice(of: [1, 1, 2])
        // A generator of its own, too.
        var scanning = RandomGenerator(seed: seed ^ 0x7363_616E_7321)
        scans = scanning.chance(1, in: 3) || planted == .hideScanned
        patience = .milliseconds(random.choice(of: [200, 1000]))...Nanoseconds.milliseconds(3_000)
        faultInterval = .milliseconds(random.choice(of: [60, 150, 400, 1_000]))
        faultDuration = .milliseconds(random.choice(of: [100, 400, 1_200]))
        faultWeights = RunOptions.drawWeights(&random)
        if faultWeights.contains(where: { $0.kind == .figure8 && $0.weight > 2 }) {
            // The plots need leaders that come and go between single entries, and clients that keep them busy.
            let quick = min(base, 500)
            delay = .microseconds(quick)...Nanoseconds.microseconds(quick * 3)
            raft.appendBytesMax = random.choice(of: [1, 1, 1, 200])
            self.duration = duration ?? .milliseconds(10_000)
            if self.nodeCount == 1 { self.nodeCount = nodeCount ?? 3 }
            thinkTime = min(thinkTime, .milliseconds(20))
            clientCount = max(clientCount, 5)
            faultInterval = min(faultInterval, .milliseconds(150))
        }
        // A generator of its own.
        var losing = RandomGenerator(seed: seed ^ 0x6C6F_7373_6573)
        if !faultWeights.isEmpty, losing.chance(1, in: 2) {
            faultWeights += FaultKind.losses.map { ($0, losing.choice(of: [0, 1, 1, 2])) }.filter { $0.1 > 0 }
        }
        if planted == .trustForgetful {
            self.nodeCount = nodeCount ?? 3
            faultWeights = [(.forgottenCopy, 4), (.emptyDisk, 1), (.crashNode, 1)]
        }
        if planted == .trustOwnClock { faultWeights = [(.wallJump, 2), (.crashNode, 1)] }
        disksRot = random.chance(1, in: 10) || planted == .trimTooFar
        reportsOwnCloses = random.chance(1, in: 2)
        // A generator of its own.
        var scripting = RandomGenerator(seed: seed ^ 0x7363_7269_7074)
        scriptSlice = planted == .readWithinScript ? 50 : scripting.choice(of: [50, 50, 1_000, 100_000])
        scriptQuota = scriptSlice * 5
        if random.chance(2, in: 3) || planted?.needsStateFiles == true { stateFiles = RunOptions.drawStateFiles(&random) }
        asksForSaves = random.chance(1, in: 4)
        // A generator of its own, too.
        var losingFiles = RandomGenerator(seed: seed ^ 0x6C6F_7369_6E67)
        filesLostOneIn = planted == .trustUnread ? 2 : planted == nil ? losingFiles.choice(of: [0, 0, 3, 20]) : 0
        // Who has to wait longer than a run may stand still for the next try is not to need one.
        if stateFiles.retryDelay >= stallBound { filesLostOneIn = 0 }
        var snapshotRandom = Randomness(seed: seed).generator(for: .snapshots)
        let drawsSnapshots = snapshotRandom.chance(1, in: 2)
        let plantsInCuts = planted?.isOfSnapshots == true || planted?.isOfRestoring == true
        takesSnapshots = drawsSnapshots || plantsInCuts
        // Another bug is to be found where it is, and not by what follows from it elsewhere.
        continuesFromCuts = planted?.isOfRestoring ?? true
        snapshotInterval = .milliseconds(snapshotRandom.choice(of: [20, 100, 400]))
        snapshots = RunOptions.drawSnapshots(&snapshotRandom)
        // Another bug is to be found where it is.
        let needed = planted?.crowd ?? []
        if planted == nil ? crowd || seed % 3 == 0 : !needed.isEmpty { drawCrowd(needed) }
        // A generator of its own.
        var joining = RandomGenerator(seed: seed ^ 0x6A6F_696E_696E_67)
        let changes = !faultWeights.isEmpty && joining.chance(1, in: 4)
        if planted == nil ? changes : planted?.isOfMembers == true { drawChanges() }
        // The moment in which such a bug does harm is short.
        if planted?.isOfMembers == true { faultInterval = .milliseconds(50) }
        // Another bug is to be found where it is.
        if planted == nil { drawStreams() }
        mixesReleases = planted == nil && joining.chance(1, in: 4)
        if planted == nil, isHarsh { drawHarshness(keepsDuration: duration != nil) }
        if planted == nil, isHarsh { drawDigestChecks() }
        if planted == nil, isHarsh, !crowd { drawMemoryLimits() }
    }

    /// Clients that stream, and faults that coincide.
    private mutating func drawStreams() {
        var random = RandomGenerator(seed: seed ^ 0x7374_7265_616D)
        streamerCount = random.choice(of: [0, 2, 3])
        streamAhead = random.choice(of: [4, 16, 64])
        streamPause = .milliseconds(random.choice(of: [2, 5, 20]))
        coincidesOneIn = random.choice(of: [0, 2, 6])
        expiryClientCount = random.choice(of: [1, 3])
    }

    /// Members come and go. Disks forget nothing meanwhile, and plots count on who is there.
    private mutating func drawChanges() {
        changesMembers = true
        let plots: [FaultKind] = [.figure8, .doubleVote]
        faultWeights.removeAll { FaultKind.losses.contains($0.kind) || plots.contains($0.kind) }
        if faultWeights.isEmpty { faultWeights = [(.crashNode, 1), (.crashLeader, 1)] }
        faultWeights.append((.changeMembers, faultWeights.reduce(0) { $0 + $1.weight }))
        faultInterval = min(faultInterval, .milliseconds(400))
        disksRot = false
        takesSnapshots = false
    }

    /// Clients that wait for data, move amounts or listen.
    mutating func drawCrowd(_ needed: Crowd) {
        var random = RandomGenerator(seed: seed ^ 0x7761_6974_696E_67)
        if random.chance(1, in: 2) || needed.contains(.workers) {
            producerCount = random.choice(of: [1, 2])
            consumerCount = random.choice(of: [2, 4, 6])
        }
        workPlaces = random.choice(of: [2, 3, 4])
        if random.chance(1, in: 2) || needed.contains(.bankers) { bankerCount = random.choice(of: [1, 3]) }
        if planted == .readWithinScript {
            // Somebody has to look just while another one's script stands still.
            bankerCount = 8
            thinkTime = .milliseconds(5)
        }
        if random.chance(1, in: 3) || needed.contains(.listeners) { listenerCount = random.choice(of: [1, 3]) }
        transactionsOneIn = random.choice(of: [0, 4, 20])
        absentAfter = .milliseconds(random.choice(of: [500, 2_000]))
        if random.chance(1, in: 3) || needed.contains(.keepers) { keeperCount = random.choice(of: [1, 3]) }
    }

    private static func drawSnapshots(_ random: inout RandomGenerator) -> SnapshotOptions {
        var options = SnapshotOptions(node: NodeID(1), incarnation: Incarnation(1))
        options.holdMax = .milliseconds(random.choice(of: [5, 200, 200]))
        options.channelBytesMax = random.choice(of: [2_000, 64 << 20, 64 << 20])
        options.endedMax = random.choice(of: [1, 3, 64])
        return options
    }

    /// Logs that are trimmed all the time, by files of a few chunks, encoded in the smallest steps or at once.
    static func drawStateFiles(_ random: inout RandomGenerator) -> StateFileOptions {
        var result = StateFileOptions()
        result.logBytesMin = random.choice(of: [1 << 15, 1 << 17, 1 << 19, 1 << 20])
        result.tailBytes = random.choice(of: [0, 1 << 14, 1 << 17])
        result.busyTurnBytes = random.choice(of: [64, 1000, 16 << 10])
        result.idleTurnBytes = random.choice(of: [200, 4000, 128 << 10])
        result.busyBytesPerSecond = random.choice(of: [100_000, 1 << 20, 32 << 20])
        result.chunkBytes = random.choice(of: [4096, 8192, 1 << 16])
        result.operationsMax = random.choice(of: [1, 4])
        result.pieceBytes = random.choice(of: [4096, 16384, 1 << 18])
        result.piecesMax = random.choice(of: [1, 4])
        result.retryDelay = .milliseconds(random.choice(of: [50, 500]))
        return result
    }

    private static func drawRaft(_ random: inout RandomGenerator) -> RaftOptions {
        var raft = RaftOptions(id: NodeID(1))
        if random.chance(1, in: 3) {
            raft.electionTimeoutMin = .milliseconds(random.choice(of: [60, 120, 400]))
            raft.electionTimeoutMax = Nanoseconds(raft.electionTimeoutMin.rawValue * random.choice(of: [2, 3]))
            raft.heartbeatInterval = Nanoseconds(raft.electionTimeoutMin.rawValue / 5)
        }
        raft.inFlightMax = random.choice(of: [1, 1, 2, 8])
        raft.appendBytesMax = random.choice(of: [1, 1, 200, 4096, 1 << 20])
        raft.thrifty = random.chance(1, in: 2)
        raft.thriftyGather = random.choice(of: [2, 4, 10])
        raft.cacheBytesMax = random.choice(of: [1, 2000, 64 << 20, 64 << 20])
        raft.uncommittedBytesMax = random.choice(of: [300, 64 << 20, 64 << 20])
        return raft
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

    /// Some runs see a little of everything, others much of one thing, and some nothing at all.
    private static func drawWeights(_ random: inout RandomGenerator) -> [(kind: FaultKind, weight: UInt64)] {
        switch random.index(below: 12) {
        case 0: return []
        case 1, 2, 3:
            var kinds = FaultKind.usual
            random.permute(&kinds)
            return kinds.prefix(2 + random.index(below: 3)).map { ($0, 1) }
        case 4, 6:
            return [(.figure8, 5), (.doubleVote, 4), (.huntLeaders, 2), (.crashLeader, 1), (.resetLink, 1), (.isolateLeader, 1)]
        case 5:
            return [(.crashAfterReply, 4), (.crashAll, 2), (.crashNode, 1), (.slowDisk, 1)]
        default:
            return FaultKind.usual.map { ($0, random.choice(of: [0, 1, 1, 2])) }.filter { $0.1 > 0 }
        }
    }
}
