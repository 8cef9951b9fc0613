/// The way from a client's bytes to a request, and the execution of that request on this node.
struct CommandComponents {
    let transactions: Transactions
    let rdbDownloads: RDBDownloads
    let local: LocalCommands
    let readServer: ReadServer
    let runningTransaction: RunningTransaction
    let replies: ClientReplies
    let admission: CommandAdmission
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
        clients.deferred.run = { [unowned runningTransaction] in runningTransaction.run($0, $1, for: $2) }
        replies = ClientReplies(context, replication, clients, readServer, runningTransaction)
        let busyScript: BusyScriptCommands = BusyScriptCommands(
            context, replication, clients, sharding, transactions: transactions, reads: readServer)
        let clusterPort: ClusterPort = ClusterPort(
            context: context, replica: replication.replica, responder: clients.responder, recorder: clients.recorder,
            pause: clients.pause, subscribers: clients.subscribers, authenticator: clients.authenticator,
            shards: clients.endpoints)
        let sentinelPort: SentinelPort = SentinelPort(context: context, responder: clients.responder, recorder: clients.recorder)
        admission = CommandAdmission(
            context, replication, clients, transactions: transactions, busyScript: busyScript, clusterPort: clusterPort,
            sentinelPort: sentinelPort)
        let httpFilter: HTTPRequestFilter = HTTPRequestFilter(context, clients.table)
        let shortPath: ShortPath = ShortPath(context, replication, clients)
        dispatcher = Dispatcher(
            context, replication, clients, sharding, admission: admission, busyScript: busyScript, httpFilter: httpFilter,
            transactions: transactions, local: local, shortPath: shortPath)
        connections = ConnectionEvents(context, clients, transactions, readServer)
    }
}
