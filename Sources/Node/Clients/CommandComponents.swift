/// The way from a client's bytes to a request, and the execution of that request on this node.
struct CommandComponents {
    let transactions: Transactions
    let rdbDownloads: RDBDownloads
    let local: LocalCommands
    let readServer: ReadServer
    let runningTransaction: RunningTransaction
    let replies: ClientReplies
    let busyScript: BusyScriptCommands
    let clusterPort: ClusterPort
    let sentinelPort: SentinelPort
    let admission: CommandAdmission
    let httpFilter: HTTPRequestFilter
    let shortPath: ShortPath
    let dispatcher: Dispatcher
    let connections: ConnectionEvents

    init(
        _ context: NodeContext, _ replication: ReplicaComponents, _ clients: ClientComponents, _ snapshots: SnapshotComponents,
        _ files: FileComponents, _ sharding: ShardComponents, raft: RaftDriver, memory: MemoryManager, view: NodeView,
        shutdown: Shutdown
    ) {
        transactions = Transactions(context, replication, clients, sharding)
        rdbDownloads = RDBDownloads(context, replication.replica, clients.table, memory, clients.responder)
        local = LocalCommands(
            replication, clients, snapshots, files, sharding, view: view, raft: raft, shutdown: shutdown,
            rdbDownloads: rdbDownloads)
        readServer = ReadServer(context, replication, clients, snapshots, local)
        runningTransaction = RunningTransaction(context, replication, clients, local)
        replies = ClientReplies(context, replication, clients, readServer, runningTransaction)
        busyScript = BusyScriptCommands(context, replication, clients, sharding, transactions: transactions, reads: readServer)
        clusterPort = ClusterPort(
            context: context, replica: replication.replica, responder: clients.responder, recorder: clients.recorder,
            pause: clients.pause, subscribers: clients.subscribers, authenticator: clients.authenticator,
            shards: clients.endpoints)
        sentinelPort = SentinelPort(context: context, responder: clients.responder, recorder: clients.recorder)
        admission = CommandAdmission(
            context, replication, clients, transactions: transactions, busyScript: busyScript, clusterPort: clusterPort,
            sentinelPort: sentinelPort)
        httpFilter = HTTPRequestFilter(context, clients.table)
        shortPath = ShortPath(context, replication, clients)
        dispatcher = Dispatcher(
            context, replication, clients, sharding, admission: admission, busyScript: busyScript, httpFilter: httpFilter,
            transactions: transactions, local: local, shortPath: shortPath)
        connections = ConnectionEvents(context, clients, transactions, readServer)
    }
}
