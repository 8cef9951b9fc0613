import Base
import Consensus
import Database
import DistributedSnapshot
import HTTP
import RESP
import Storage

// Node: one server without its I/O.
//
// Owns everything between the bytes: clients and their replies, links to the other nodes, the group (Raft, state machine,
// proposals, reads) and the write-ahead log. A driver (`Server`, or the simulator) tells it what happened
// (`handle(_:now:into:)`) and carries out what it asks for (`NodeEffects`).
//
// It never holds a file descriptor, reads a clock, draws randomness that it was not given, calls back or blocks. The same
// events in the same order give the same effects, byte for byte: that is what the simulator lives on. (Long scripts have two
// exceptions, on which no result depends: `NodeOptions.scriptClock` and `beginPulses`.)
//
// Where to start reading: `NodeEvent` and `NodeEffects` (the contract), then the way of a command: `Node+Clients` (input,
// order of replies), then the group's part (`Group`); `Node+Turn` puts a turn together; `Node+Peers` and `PeerFrame` are the links.
// A node starts in `Node.init`: `StateRecovery` loads the newest state file that is whole, `GroupRecovery` takes the log behind it.

/// One server, sans I/O. See the head of this file.
package final class Node {
    package let options: NodeOptions
    package let id: NodeID
    /// This run of the node (docs/design.md, 5.1).
    package let incarnation: Incarnation
    let log: WriteAheadLog
    let group: Group

    // Clients.
    var clients = NumberMap<ClientConnection>()
    /// Connections that wait for their earlier commands, or for room, in the order in which they began to wait.
    var resumable: [ConnectionID] = []
    var waitingForRoom: [ConnectionID] = []
    var sleeping: [ConnectionID] = []
    /// Connections whose output the driver is to be asked about.
    var awaitedOutput: [ConnectionID] = []
    /// When a web page's request was last logged.
    var foreignLoggedAt: Instant?
    /// CLIENT PAUSE: until when, and whether reads wait too; nil when nothing is paused.
    var pause: (until: Instant, holdsReads: Bool)?
    /// Connections whose next command waits for its end.
    var paused: [ConnectionID] = []
    /// Connections in MONITOR, in the order in which they came.
    var monitors: OrderedSet<ConnectionID> = OrderedSet() {
        didSet {
            hasMonitors = !monitors.isEmpty
            group.machine.execution.deliveries.showsCalls = hasMonitors
        }
    }
    /// Every command asks, and asking the set costs some 90 instructions.
    private(set) var hasMonitors: Bool = false
    /// Bytes of all commands that wait for EXEC.
    var queuedBytes = 0
    /// The transaction of a client of this node that is being carried out.
    var ownTransaction: OwnTransaction?
    var caches = ClientCaches()
    /// What this node's clients were sent by when, and by the end of the turn before.
    var marks: ChangeMarks
    var changesBefore: UInt64
    var reached = ReachedMessages()
    var slowLog = SlowLog()
    var access = NodeAccess()
    var activity = ActivityMonitor()
    var answered = AnsweredCommands()
    var latencies = LatencyMonitor()
    /// The log write that is under way, and since when.
    var logWrite: (operation: UInt64, since: Instant)?
    /// Connections whose client sends nothing more, until what it sent is answered.
    var halfClosed: [ConnectionID] = []
    /// Connections whose commands wait for data.
    var blockedClients = 0
    /// Who wants to know with HTTP whether this node serves reads, and until when they wait.
    var readyRequests: [(request: WebRequestID, until: Instant)] = []
    /// Answers to requests of HTTP that wait with the replies (`Node+ReplyHold`).
    var heldAnswers: [(request: WebRequestID, response: HTTPResponse)] = []
    var recentTimes = RecentTimes()
    /// Who led when clients were last told (`tellNewLeader`).
    var toldLeader: NodeID?
    /// The number of the last notice that this node is back.
    var toldBack: UInt64 = 0
    /// Why peers were refused lately, and when that was logged.
    var refusals: [String: Instant] = [:]
    /// The command that is being taken from a client.
    let arguments = Arguments()
    /// The read that is being served or turned into a proposal.
    let readArguments = Arguments()
    /// Takes the replies that nobody waits for.
    let discardingWriter = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)
    var configuration = ServerConfiguration()
    var table: CommandTable
    /// By `Command.index`.
    let localCommands: [LocalCommand?]
    let dataReplies: [DataReply]
    let mayHoldSecrets: [Bool]

    // Peers.
    var peers: [PeerState] = []
    /// Nodes that were removed, and may have clients in the state still.
    var departed: [PeerState] = []
    var links = NumberMap<PeerLink>()

    // Distributed snapshots (`Node+Snapshots`).
    var participant: SnapshotParticipant
    var isCarryingOutSnapshotEffects = false
    var archive = SnapshotArchive()
    /// Parts and manifests on their way to the disk, and files that clients read: disk operation, connection, size.
    var partJobs: [SnapshotPartJob] = []
    var manifestsUnderWay: [ManifestUnderWay] = []
    var snapshotReads: [(number: UInt64, connection: ConnectionID, size: Int)] = []
    /// For checkers: what happens on the channels is noted here, when they ask for it.
    package var channelEvents: [ChannelEvent]?
    /// For checkers, where it is not nil: when each batch of reads was taken, and the state that it was served from.
    package var readsServed: [(since: Instant, from: LogIndex)]?
    /// For simulations that go on from a cut: what was in flight in it, to be sent before anything else on the first link to each node.
    package var framesToSendFirst: [(to: NodeID, type: PeerFrameType, payload: [UInt8])] = []
    /// Replies wait for the markers of a strict snapshot (`Node+ReplyHold`): whose, and which connections are to be closed behind them.
    var holdsReplies = false
    /// Since when they are.
    var holdBegan = Instant(nanoseconds: 0)
    var heldOutput: [ConnectionID] = []
    var heldCloses: [ConnectionID] = []
    let noOutput = ByteBuffer(capacity: 16)

    // The turn.
    /// Where the handlers of the event in hand leave what is to be done.
    var effects = NodeEffects()
    var now: Now
    var random: RandomGenerator
    var isTurnWanted = false
    /// The driver's, where it can send pulses (`Node+Pulses`). Called within `turnEnded`, once at most.
    package var beginPulses: ((Pulse) -> Void)?
    var mayAskForPulses = false
    /// The last turn did, and may have been long.
    var hasAskedForPulses = false
    /// When a command was last taken that does not go through the log.
    var servedDirectlyAt = Instant(nanoseconds: 0)
    /// Work counted by the end of the last turn, and how fast what is behind it goes.
    var workBefore: UInt64 = 0
    var pace: BackgroundPace
    var clock: ClusterClock
    /// What the log said last of the clock, and when it may say more.
    var clockReport = (isWrong: false, notBefore: Instant(nanoseconds: 0))
    /// The incarnation is on disk: only then does the node speak.
    var isIncarnationDurable = false
    /// What has to be on disk before the node speaks again and is not there yet (`Node+Standing`).
    var awaitedStandings = 0
    /// Whether the node may send anything, and take commands.
    package var maySpeak: Bool { isIncarnationDurable && awaitedStandings == 0 }
    /// What this node's disk held at the start of the run, or when the others had given it back its state.
    var recollection: Recollection
    /// How far the disk knew entries to be committed when this run began.
    let committedAtStart: LogIndex
    /// Why the node came back with less than it had, for the operator.
    var standingReason = ""
    /// Another run had a number as high as this one's: the node ends and begins a new one.
    package internal(set) var endsForNewRun = false
    /// When it says next that it is there (`Node+Presence`).
    var presenceAt = Instant.never
    /// When it dials the nodes that only its start names (`Node.inquire`).
    var inquiryAt = Instant.never
    /// Since when nothing was appended to the log; nil when it is sealed.
    var restsSince: Instant?
    /// Set once the process was asked to end.
    var shutdown: ShutdownState?
    /// Since when another node reaches more of the others than this one, which leads (`Node+Reach`).
    var betterPlacedSince: Instant?
    var memory: NodeMemory = NodeMemory()
    /// Room on the disk (`Node+DiskRoom`), and what clients are refused for lack of it on too many nodes.
    var room = DiskRoom()
    var refusedForRoom = RoomRefusal.nothing
    /// There was no room for the log's next segment.
    var lacksSegment = false
    var lookForRoomAt: Instant?
    /// What the log had written when the driver last said how much room there is.
    var writtenAtLook = 0
    /// Since when the log has had no place for what was appended.
    var withoutPlaceSince: Instant?
    /// The operator was told of it.
    var hasSaidWithoutPlace = false
    /// When a state file was last wanted to get room back.
    var savedForRoomAt = Instant(nanoseconds: 0)
    let startedAt: Instant
    /// When idle clients were last looked for.
    var idleCheckedAt = Instant(nanoseconds: 0)

    var statistics: NodeStatistics
    /// Counters that the driver keeps for `INFO`.
    package let driverStatistics = DriverStatistics()

    /// Recovers a node from its data directory.
    ///
    /// - Parameters:
    ///   - source: the files to recover from; read only during this call.
    ///   - entropy: 64 random bits: the seed of everything random in this run (timeouts, seeds of entries).
    ///   - effects: receives the first disk operations, dials and log lines.
    ///   - progress: called about once per MiB with bytes done and bytes in all: of the state file, then of the log.
    /// - Throws: `StorageError` when the log is damaged, or begins behind all state files that can be used, or is of another node
    ///   or cluster, or can't be read.
    package init(
        options: NodeOptions, identity: NodeIdentity, recovering source: any RecoverySource, now: Now, entropy: UInt64,
        into effects: inout NodeEffects, applyMarker: ApplyMarker? = nil, progress: @escaping (Int, Int) -> Void = { _, _ in }
    ) throws(StorageError) {
        check(identity.nodeID == options.id && identity.clusterID == options.clusterID, "a node recovers its own files")
        check(options.members.contains { $0.id == options.id }, "a node is a member of its cluster")
        var random = RandomGenerator(seed: entropy)
        options.stateFiles.checkInvariants()
        var states = StateRecovery(source, identity: identity, group: .first, commands: options.commands, progress: progress)
        try states.run()
        // Of the database's hash: the same on every node, and drawn with the cluster, so that nobody outside can choose keys that collide.
        let seed = options.clusterID.high ^ options.clusterID.low
        var recovery = GroupRecovery(
            machine: states.machine ?? StateMachine(seed: seed, table: options.commands, version: .first),
            scriptStretch: options.scriptStretch,
            cacheBytesMax: min(options.raft.cacheBytesMax, options.raft.spareCacheBytesMax), progress: progress)
        recovery.applyMarker = applyMarker
        let recovered = try WriteAheadLog.recover(
            from: source, identity: identity, options: options.log, visitor: &recovery)
        try states.requireReach(base: recovered.log.base(of: .first).index)
        var state = recovery.recoveredState()
        state.isReturning = recovered.log.isReturning
        recollection = Recollection(hardState: state.hardState, lastIndex: state.lastIndex)
        self.options = options
        table = options.commands
        localCommands = LocalCommand.map(table)
        dataReplies = DataReply.map(table)
        mayHoldSecrets = Node.secretHolders(table)
        statistics = NodeStatistics(table)
        clock = ClusterClock(tolerance: options.clockTolerance)
        pace = BackgroundPace(options.stateFiles)
        id = options.id
        log = recovered.log
        incarnation = Node.newRun(after: recovery.incarnation, wall: now.wall)
        let configuration = states.configuration ?? Configuration(voters: options.members.map(\.id))
        let raft = Raft(
            options: options.raft, configuration: configuration, recovered: state, now: now,
            random: random.next())
        committedAtStart = raft.commitIndex
        group = Group(
            id: .first, raft: raft, machine: recovery.machine,
            proposals: ProposalQueue(owner: options.id, incarnation: incarnation),
            digests: DigestCheck(id: options.id, interval: options.digestCheckInterval, now: now.instant))
        var snapshotOptions = options.snapshots
        snapshotOptions.node = options.id
        snapshotOptions.incarnation = incarnation
        participant = SnapshotParticipant(options: snapshotOptions, now: now.instant)
        marks = ChangeMarks(now.instant, changes: recovery.machine.changes)
        changesBefore = recovery.machine.changes
        self.now = now
        self.random = random
        startedAt = now.instant
        group.node = self
        group.applyMarker = applyMarker
        self.configuration.start(clientsMax: options.limits.clientsMax)
        log.append(incarnation: incarnation)
        peers = group.raft.peerIDs.map { newPeer($0) }
        for index in peers.indices where !log.remembers(peers[index].id) {
            // Of a directory of an earlier release the last run counts as known to all.
            peers[index].memory.knownIn = recovery.incarnation
            log.append(memory: peers[index].memory)
        }
        if let restart = recovery.restart { log.restart(group: .first, behind: restart.index, term: restart.term) }
        swap(&self.effects, &effects)
        describeRecovery(recovered.report)
        adoptStateMachine()
        learnAddresses()
        reserveVote()
        if group.raft.isReturning { standingReason = "it came back with less than it had in an earlier run" }
        if recovery.incarnation == Incarnation(0) { requireNewState() }
        take(states)
        if log.isDiverged { group.markDiverged("its digest differed from the majority's before the restart") }
        try recoverSnapshots(from: source)
        endTurn()
        swap(&self.effects, &effects)
    }

    /// Takes one event. What it leads to is appended to `effects`, at the latest by the next `turnEnded`.
    package func handle(_ event: NodeEvent, now: Now, into effects: inout NodeEffects) {
        check(now.instant >= self.now.instant, "monotonic time does not go back")
        setTime(now)
        swap(&self.effects, &effects)
        defer { swap(&self.effects, &effects) }
        switch event {
        case .clientOpened(let connection, let address, let local): clientOpened(connection, address: address, local: local)
        case .clientBytes(let connection, let bytes): clientBytes(connection, bytes)
        case .clientInputEnded(let connection): clientInputEnded(connection)
        case .clientAcknowledged(let connection, let unacknowledged): clientAcknowledged(connection, except: unacknowledged)
        case .clientOutputLeft(let connection): clientOutputLeft(connection)
        case .clientOutputLost(let connection): clientOutputLost(connection)
        case .clientClosed(let connection): clientClosed(connection)
        case .peerDialled(let link, let peer): peerDialled(link, to: peer)
        case .peerDialFailed(let peer, let reason): peerDialFailed(to: peer, reason: reason)
        case .peerAccepted(let link, let address): peerAccepted(link, address: address)
        case .peerProven(let link, let node, let proof): links[link.rawValue]?.proven = (node, proof)
        case .peerBytes(let link, let bytes): peerBytes(link, bytes)
        case .peerClosed(let link): peerClosed(link)
        case .diskCompleted(let number): diskCompleted(number)
        case .diskRefused(let number, let reason):
            if !segmentRefused(number, reason) { group.diskRefused(number, reason) }
        case .diskRoom(let free, let fileSystem): noteRoom(free: free, fileSystem: fileSystem)
        case .memory(let sample): noteMemory(sample)
        case .diskRead(let number, let bytes): diskRead(number, bytes)
        case .asked(let request, let path): asked(request, path)
        case .usersFile(let connection, let outcome): usersFileDone(connection, outcome)
        case .turnEnded: endTurn()
        case .shutdownRequested: shutdownRequested()
        }
    }

    /// When the driver must end a turn at the latest, whether or not anything happened.
    package var nextDeadline: Instant {
        if isTurnWanted { return now.instant }
        var deadline = Instant.never
        // Before that the node neither campaigns nor dials nor answers; the disk's completion wakes it.
        if maySpeak { deadline = nextDeadlineOfSpeaking }
        for link in links.values where !link.isOpen && !link.isClosing {
            deadline = min(deadline, link.openedAt + Node.helloTimeout)
        }
        if let pause, !paused.isEmpty { deadline = min(deadline, pause.until) }
        if let first = readyRequests.first { deadline = min(deadline, first.until) }
        if let lookForRoomAt { deadline = min(deadline, lookForRoomAt) }
        for connection in sleeping {
            if case .time(let until) = clients[connection.rawValue]?.waiting { deadline = min(deadline, until) }
        }
        return deadline
    }

    /// The deadlines of what the node does only once its incarnation is on disk.
    private var nextDeadlineOfSpeaking: Instant {
        var deadline = min(min(group.raftDeadline, snapshotDeadline), presenceAt)
        if let shutdown {
            deadline = min(deadline, shutdown.deadline)
        } else {
            deadline = min(deadline, inquiryAt)
            for index in peers.indices where peers[index].link == nil && !peers[index].isDialling {
                deadline = min(deadline, dialDue(peers[index]))
            }
        }
        if configuration.timeoutSeconds > 0 && !clients.isEmpty {
            deadline = min(deadline, idleCheckedAt + .milliseconds(1000))
        }
        deadline = min(deadline, access.lookAt)
        if let expiry = group.expiryProposalAt { deadline = min(deadline, expiry) }
        deadline = min(min(deadline, group.stateFileDeadline), group.absenceDeadline)
        if shutdown?.hasEndedRun != true { deadline = min(deadline, reached.nextNotice) }
        if group.encodesState { deadline = min(deadline, pace.nextSlice) }
        if let refusal = group.refusalOfWaitingReadsAt { deadline = min(deadline, refusal) }
        return deadline
    }

    /// Whether the driver may leave clients' input unread for a moment, until a peer or the disk has something: what they have sent lately were
    /// writes, and those can't leave before an answer has come (docs/internals/write-path.md).
    package var clientsCanWait: Bool { group.isHeldBack && now.instant - servedDirectlyAt > .milliseconds(10) }

    /// Frames for a peer that have not left yet; nil when the link is gone.
    package func output(of link: PeerLinkID) -> ByteBuffer? { links[link.rawValue]?.output }

    // MARK: for checkers

    /// Distributed snapshots that are not over for this node.
    package var openSnapshots: [SnapshotID] { participant.openIDs }
    /// The newest run of another node that snapshots know of here.
    package func newestRun(of peer: NodeID) -> Incarnation { inPlace(&participant) { $0.newestRun(of: peer) } }

    /// Consensus as it is now (a copy), for checkers and status.
    package var raft: Raft { group.raft }
    /// Whether the cluster has the members that it began with, as far as this node knows.
    package var hasFirstMembers: Bool { group.raft.configuration.newestID == NodeID(0) }
    /// The state machine, to be looked at between events only.
    package var machine: StateMachine { group.machine }
    /// Whether the state machine is unusable until a state file replaces it, and whether that is because it has diverged.
    package var isResyncing: Bool { group.resync != nil }
    package var isDiverged: Bool { group.isDiverged }
    /// Whether this run has seen replicas report different digests.
    package var hasSeenDigestsDiffer: Bool { group.digests.mismatchCount > 0 || group.digests.conflict != nil }
    /// Clients that were closed because their commands were executed where this node did not see it.
    package var clientsClosedForUnknown: UInt64 { statistics.clientsClosedForUnknown }
    /// Whether this node would notice that `peer` came back without the run that it is in, or as it was in an earlier one.
    package func knowsRun(of peer: NodeID, after earlier: Incarnation = Incarnation(0)) -> Bool {
        guard let index = peerPosition(peer) else { return false }
        return peers[index].memory.run == peers[index].incarnation && peers[index].memory.run > earlier
    }
    /// State files written by this run, and those of other nodes that it installed.
    package var stateFilesWritten: UInt64 { group.files.saves }
    package var stateFilesInstalled: UInt64 { statistics.stateFilesInstalled }
    /// Files that this run has written wrong: its disk has them as they were written, and they can't be loaded.
    package var filesWrittenWrong: UInt64 { statistics.filesWrittenWrong }
}
