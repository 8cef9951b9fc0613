import Base

/// Creates and owns a node's components. A few owners group most of them, and the rest drive a turn or watch the whole node.
///
/// Each one is given only what was created before it, so calls go one way: from the bottom of this list to the top.
/// docs/ARCHITECTURE.md lists the exceptions, such as the `ReplySink` and the `PeerTransportDelegate`, which are connected last.
final class NodeComponents {
    let replication: ReplicaComponents
    let clients: ClientComponents
    let snapshots: SnapshotComponents
    let applier: Applier
    let files: FileComponents
    let raft: RaftDriver
    let sharding: ShardComponents
    let memory: MemoryManager
    let scheduler: BackgroundScheduler
    let view: NodeView
    let health: HealthExchange
    let http: HTTPEndpoints
    let shutdown: Shutdown
    let commands: CommandComponents
    let peers: PeerComponents
    let logWriter: LogWriter
    let rounds: ProposalRounds
    let idleFreeing: IdleFreeing

    init(_ context: NodeContext, _ recovered: RecoveredNode, marker: ApplyMarker?) {
        replication = ReplicaComponents(context, recovered)
        clients = ClientComponents(context, replication)
        snapshots = SnapshotComponents(context, replication, clients)
        applier = Applier(context, replication, snapshots, marker: marker)
        files = FileComponents(context, replication, snapshots, applier: applier)
        raft = RaftDriver(context, replication, files, applier)
        sharding = ShardComponents(context, replication, clients, snapshots, raft: raft)
        memory = MemoryManager(context, replication, clients, sharding)
        scheduler = BackgroundScheduler(context, replication, snapshots, files, memory)
        view = NodeView(context, replication, clients, files, memory)
        health = HealthExchange(context, replication, clients, sharding.directory, view)
        http = HTTPEndpoints(context, replication, clients, view, health)
        shutdown = Shutdown(context, replication, clients, sharding, view)
        commands = CommandComponents(
            context, replication, clients, snapshots, files, sharding, raft: raft, memory: memory, view: view, shutdown: shutdown)
        peers = PeerComponents(
            context, replication, clients, snapshots, files, sharding, raft: raft, memory: memory, view: view, health: health,
            shutdown: shutdown)
        logWriter = LogWriter(context, replication, clients, peers)
        rounds = ProposalRounds(context, replication, clients, commands, applier: applier, raft: raft)
        idleFreeing = IdleFreeing(replication)
        replication.replica.sink = commands.replies
        replication.transport.delegate = peers.router
        sharding.frames.health = health
    }

    /// Every `NodeComponent`, in the order in which each phase of a turn runs them.
    ///
    /// Entries are applied before any component reads the state. The budget for background work is set before the jobs that use
    /// it. The log is written after every component that appends to it, and `logWriter` takes the remaining disk completions.
    /// Output is finished last.
    @inline(__always)
    func forEach(_ visitor: inout some ComponentVisitor) {
        visitor.visit(replication.busyKeepalive)
        visitor.visit(replication.transport)
        visitor.visit(replication.membership)
        visitor.visit(peers.keepalives)
        visitor.visit(clients.pause)
        visitor.visit(replication.entries)
        visitor.visit(replication.proposer)
        visitor.visit(replication.replica)
        visitor.visit(rounds)
        visitor.visit(applier)
        visitor.visit(files.installer)
        visitor.visit(replication.absentNodes)
        visitor.visit(commands.readServer)
        visitor.visit(replication.readIndex)
        sharding.forEach(&visitor)
        visitor.visit(clients.outage)
        visitor.visit(clients.announcer)
        visitor.visit(health)
        visitor.visit(http)
        visitor.visit(files.verifier)
        visitor.visit(replication.scripts)
        visitor.visit(clients.subscribers)
        visitor.visit(clients.replicaWaits)
        visitor.visit(clients.orders)
        visitor.visit(clients.users)
        visitor.visit(clients.authenticator)
        visitor.visit(scheduler)
        visitor.visit(files.digestRounds)
        visitor.visit(files.fetcher)
        visitor.visit(files.saver)
        visitor.visit(files.sender)
        visitor.visit(files.compactor)
        visitor.visit(commands.connections)
        visitor.visit(snapshots.coordinator)
        visitor.visit(snapshots.downloads)
        visitor.visit(snapshots.logExporter)
        visitor.visit(commands.rdbDownloads)
        visitor.visit(shutdown)
        visitor.visit(idleFreeing)
        visitor.visit(clients.tracker)
        visitor.visit(memory)
        visitor.visit(replication.expiry)
        visitor.visit(raft)
        visitor.visit(replication.disk)
        visitor.visit(replication.space)
        visitor.visit(files.reclaimer)
        visitor.visit(logWriter)
        visitor.visit(clients.messageBatches)
        visitor.visit(clients.gate)
        visitor.visit(clients.table)
        visitor.visit(clients.large)
        visitor.visit(commands.transactions)
        visitor.visit(clients.recorder)
    }
}
