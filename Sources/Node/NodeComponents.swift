import Base
import Consensus

/// Creates and owns a node's components.
///
/// Each one is given only components that were created before it, so calls go one way. The two exceptions are the `ReplySink` and the
/// `PeerTransportDelegate`, which are connected last.
final class NodeComponents {
    let disk: Disk
    let transport: PeerTransport
    let replica: Replica
    let digests: DigestCheck
    let archive: SnapshotArchive
    let entries: EntryBuilder
    let proposer: Proposer
    let busyKeepalive: BusyKeepalive
    let time: ClusterTime
    let rejoin: RejoinGuard
    let scripts: ScriptSupervisor
    let readIndex: ReadIndexQueue
    let absentNodes: AbsentNodeTracker
    let membership: Membership
    let store: StateFileStore
    let space: DiskSpace
    let clients: ClientTable
    let gate: ReplyGate
    let recorder: CommandRecorder
    let downloads: SnapshotDownloads
    let logExporter: LogExporter
    let parts: SnapshotPartWriter
    let snapshots: SnapshotCoordinator
    let applier: Applier
    let verifier: ReloadVerifier
    let sender: StateFileSender
    let compactor: LogCompactor
    let saver: StateFileSaver
    let installer: StateInstaller
    let fetcher: StateFileFetcher
    let digestRounds: DigestRounds
    let raft: RaftDriver
    let scheduler: BackgroundScheduler
    let reclaimer: SpaceReclaimer
    let pause: ClientPause
    let pauseBarrier: PauseBarrier
    let replicaWaits: ReplicaWaits
    let subscribers: Subscribers
    let blocked: BlockedClients
    let tracker: KeyTracker
    let users: UserDirectory
    let authenticator: Authenticator
    let announcer: LeaderAnnouncer
    let outage: OutageDisconnects
    let writes: WriteSubmitter
    let transactions: Transactions
    let memory: MemoryManager
    let rdbDownloads: RDBDownloads
    let http: HTTPEndpoints
    let shutdown: Shutdown
    let local: LocalCommands
    let readServer: ReadServer
    let replies: ClientReplies
    let admission: CommandAdmission
    let dispatcher: Dispatcher
    let connections: ConnectionEvents
    let keepalives: Keepalives
    let handshake: Handshake
    let peerRouter: PeerRouter
    let logWriter: LogWriter
    let rounds: ProposalRounds
    let idleFreeing: IdleFreeing
    /// Idle in an unsharded cluster.
    let sharding: ShardComponents

    init(_ context: NodeContext, _ recovered: RecoveredNode, marker: ApplyMarker?) {
        let options: NodeOptions = context.options
        let consensus = Raft(
            options: options.raft,
            configuration: recovered.states.configuration ?? Configuration(voters: options.members.map(\.id)),
            recovered: recovered.raftState, now: context.now, random: context.random.next())
        disk = Disk(context, log: recovered.log)
        transport = PeerTransport(context)
        replica = Replica(context, disk, raft: consensus, machine: recovered.machine)
        digests = DigestCheck(id: context.id, interval: options.digestCheckInterval, now: context.now.instant)
        let budget = BackgroundBudget(options.stateFiles)
        archive = SnapshotArchive()
        entries = EntryBuilder(context, transport, replica)
        proposer = Proposer(context, transport, replica, entries)
        busyKeepalive = BusyKeepalive(context, transport, replica)
        time = ClusterTime(context, transport, replica, entries)
        rejoin = RejoinGuard(context, disk, transport, replica, recovered: recovered.raftState)
        let placement = LeaderPlacement(context, transport, replica)
        scripts = ScriptSupervisor(context, replica, proposer, busyKeepalive)
        readIndex = ReadIndexQueue(context, disk, replica, proposer, scripts)
        let upgrader = ClusterUpgrader(context, transport, replica, proposer)
        let shardLinks: ShardLinks = ShardLinks(context, replica)
        absentNodes = AbsentNodeTracker(context, transport, replica, proposer, readIndex, guests: shardLinks)
        membership = Membership(context, disk, transport, replica, absentNodes)
        store = StateFileStore(context, disk, replica, proposer)
        space = DiskSpace(context, disk, transport, replica, store, archive, otherShards: shardLinks)
        clients = ClientTable(context)
        gate = ReplyGate(context, clients)
        let monitors = MonitorFeed(context, replica, clients, gate)
        recorder = CommandRecorder(context, replica, monitors)
        downloads = SnapshotDownloads(disk, clients, recorder, archive)
        logExporter = LogExporter(disk, replica, store, clients, recorder)
        parts = SnapshotPartWriter(context, disk, replica, store, archive, space, budget, downloads)
        snapshots = SnapshotCoordinator(context, transport, replica, proposer, gate, archive, parts, otherShards: shardLinks)
        applier = Applier(context, replica, entries, proposer, scripts, digests, budget, upgrader, absentNodes, snapshots, marker)
        verifier = ReloadVerifier(context, disk, replica, scripts, store)
        sender = StateFileSender(context, disk, transport, replica, entries, store)
        compactor = LogCompactor(context, disk, replica, store, space, sender, verifier)
        saver = StateFileSaver(context, disk, replica, store, budget, verifier, compactor)
        installer = StateInstaller(
            context, disk, replica, entries, proposer, scripts, digests, absentNodes, snapshots, applier, store, verifier, saver)
        fetcher = StateFileFetcher(context, disk, transport, replica, store, saver, installer)
        digestRounds = DigestRounds(context, transport, replica, proposer, digests, budget, installer)
        raft = RaftDriver(context, disk, transport, replica, entries, readIndex, applier, store, fetcher, membership, rejoin)
        reclaimer = SpaceReclaimer(context, transport, replica, entries, readIndex, store, saver, space)
        pause = ClientPause(context, replica, clients, recorder)
        pauseBarrier = PauseBarrier(context, replica, proposer, clients, recorder, pause)
        replicaWaits = ReplicaWaits(context, transport, replica, clients, recorder)
        subscribers = Subscribers(context, replica, proposer, clients, gate)
        let describer = ClientDescriber(context, replica, subscribers)
        blocked = BlockedClients(context, replica, proposer, clients, recorder)
        tracker = KeyTracker(context, replica, proposer, clients, subscribers)
        users = UserDirectory(context, replica, proposer)
        let denials = DenialRecorder(context, replica, clients, describer)
        authenticator = Authenticator(context, replica, readIndex, clients, subscribers, users, denials)
        let bounced: BouncedCommands = BouncedCommands(context, proposer, clients, blocked)
        let channels: SubscriptionEvents = SubscriptionEvents(context, clients, subscribers)
        let deliveries = DeliveryRouter(
            context, replica, clients, recorder, subscribers, blocked, tracker, denials, authenticator, bounced, channels)
        let volatileChannels = VolatileChannels(context, transport, replica, clients, recorder, deliveries)
        announcer = LeaderAnnouncer(context, transport, replica, clients, subscribers, deliveries)
        outage = OutageDisconnects(context, replica, clients, subscribers)
        writes = WriteSubmitter(context, replica, proposer, readIndex, space, clients, recorder, subscribers, blocked)
        let misses = MissedKeys(context: context, replica: replica, proposer: proposer)
        sharding = ShardComponents(
            context, shardLinks, replica, entries, proposer, readIndex, absentNodes, membership, space, clients, recorder,
            subscribers, blocked, bounced, channels, deliveries, misses, writes, scripts, raft, snapshots, tracker)
        transactions = Transactions(
            context, replica, proposer, readIndex, space, clients, recorder, pause, subscribers, writes, sharding.router)
        memory = MemoryManager(context, transport, replica, proposer, clients, sharding)
        rdbDownloads = RDBDownloads(context, replica, clients, recorder, memory)
        scheduler = BackgroundScheduler(context, budget, digests, saver, parts, memory)
        let view = NodeView(
            context, disk, transport, replica, proposer, digests, store, saver, space, archive, time, rejoin, membership, memory,
            clients, pause, subscribers, blocked, replicaWaits, tracker, describer, users, recorder, sharding)
        http = HTTPEndpoints(context, disk, replica, readIndex, recorder, view)
        shutdown = Shutdown(
            context, disk, transport, replica, proposer, readIndex, store, clients, gate, subscribers, writes, view, sharding)
        local = LocalCommands(
            view, archive, replica, raft, store, saver, verifier, budget, snapshots, parts, downloads, clients, monitors,
            recorder, pause, subscribers, tracker, denials, authenticator, transactions, writes, replicaWaits, shutdown,
            logExporter, rdbDownloads, sharding.clusterWide, pauseBarrier)
        readServer = ReadServer(
            context, replica, proposer, readIndex, scripts, space, snapshots, clients, recorder, tracker, deliveries, writes,
            local, misses)
        let runningTransaction = RunningTransaction(context, replica, clients, recorder, tracker, local)
        replies = ClientReplies(
            context, replica, proposer, clients, recorder, subscribers, blocked, tracker, authenticator, deliveries,
            readServer, runningTransaction, sharding.requests)
        let busyScript = BusyScriptCommands(
            context, replica, scripts, clients, recorder, transactions, readServer, sharding.router)
        let clusterPort = ClusterPort(
            context: context, replica: replica, proposer: proposer, clients: clients, recorder: recorder, pause: pause,
            subscribers: subscribers, authenticator: authenticator, forwarder: sharding.forwarder)
        admission = CommandAdmission(
            context, disk, replica, clients, recorder, users, denials, authenticator, transactions, busyScript, clusterPort)
        let httpFilter = HTTPRequestFilter(context, clients)
        dispatcher = Dispatcher(
            context, replica, scripts, clients, monitors, recorder, pause, subscribers, volatileChannels, describer,
            authenticator, admission, busyScript, httpFilter, transactions, writes, readServer, local,
            ShortPath(context, replica, readIndex, scripts, space, monitors, pause, writes, readServer), sharding.router)
        connections = ConnectionEvents(
            context, clients, gate, monitors, subscribers, blocked, tracker, authenticator, transactions, writes, readServer)
        keepalives = Keepalives(
            context, transport, replica, time, rejoin, space, placement, upgrader, digestRounds, absentNodes, recorder, view)
        handshake = Handshake(context, disk, transport, replica, proposer, rejoin, membership, keepalives, snapshots)
        peerRouter = PeerRouter(
            context, transport, replica, entries, proposer, busyKeepalive, rejoin, membership, keepalives, handshake, sender,
            fetcher, installer, raft, snapshots, subscribers, volatileChannels, replicaWaits, memory, shutdown,
            otherShards: sharding.frames)
        logWriter = LogWriter(context, disk, replica, rejoin, peerRouter, clients, recorder, gate)
        rounds = ProposalRounds(context, replica, proposer, entries, readIndex, applier, raft, writes, dispatcher)
        idleFreeing = IdleFreeing(context, replica, rounds)
        replica.sink = replies
        transport.delegate = peerRouter
    }

    /// Every `NodeComponent`, in the order in which each phase of a turn runs them.
    ///
    /// Entries are applied before any component reads the state. The budget for background work is set before the jobs that use
    /// it. The log is written after every component that appends to it, and `logWriter` takes the remaining disk completions.
    /// Output is finished last.
    @inline(__always)
    func forEach(_ visitor: inout some ComponentVisitor) {
        visitor.visit(busyKeepalive)
        visitor.visit(transport)
        visitor.visit(membership)
        visitor.visit(keepalives)
        visitor.visit(pause)
        visitor.visit(entries)
        visitor.visit(proposer)
        visitor.visit(replica)
        visitor.visit(rounds)
        visitor.visit(applier)
        visitor.visit(installer)
        visitor.visit(absentNodes)
        visitor.visit(readServer)
        visitor.visit(readIndex)
        sharding.forEach(&visitor)
        visitor.visit(outage)
        visitor.visit(announcer)
        visitor.visit(http)
        visitor.visit(verifier)
        visitor.visit(scripts)
        visitor.visit(subscribers)
        visitor.visit(replicaWaits)
        visitor.visit(pauseBarrier)
        visitor.visit(users)
        visitor.visit(authenticator)
        visitor.visit(scheduler)
        visitor.visit(digestRounds)
        visitor.visit(fetcher)
        visitor.visit(saver)
        visitor.visit(sender)
        visitor.visit(compactor)
        visitor.visit(connections)
        visitor.visit(snapshots)
        visitor.visit(downloads)
        visitor.visit(logExporter)
        visitor.visit(rdbDownloads)
        visitor.visit(shutdown)
        visitor.visit(idleFreeing)
        visitor.visit(tracker)
        visitor.visit(memory)
        visitor.visit(raft)
        visitor.visit(disk)
        visitor.visit(space)
        visitor.visit(reclaimer)
        visitor.visit(logWriter)
        visitor.visit(gate)
        visitor.visit(clients)
        visitor.visit(writes)
        visitor.visit(transactions)
        visitor.visit(blocked)
        visitor.visit(recorder)
    }
}
