import Base
import Database
import RESP

/// Routes each command that the node answers itself to its family.
final class LocalCommands: ScriptNode {
    private let view: NodeView
    private let clients: ClientComponents
    private let snapshots: SnapshotComponents
    private let files: FileComponents
    private let archive: SnapshotArchive
    private let replica: Replica
    private let upgrader: ClusterUpgrader
    private let busy: BusyKeepalive
    private let raft: RaftDriver
    private let store: StateFileStore
    private let budget: BackgroundBudget
    private let diskWatch: DiskWatch
    private let spreader: LeaderSpreader
    private let shutdown: Shutdown
    private let rdbDownloads: RDBDownloads
    private let settings: ClusterWideCommands
    private let watches: ShardWatches
    private var clusterWide: ClusterWideCommands? { view.context.topology.isSharded ? settings : nil }
    /// The address at which the client of the running read-only script reached this node.
    private var scriptAddress: String = ""
    private var scriptListener: ClientListener = .ordinary
    private let passwords: PasswordGenerator = PasswordGenerator()
    private let scratch: Arguments = Arguments()

    init(
        _ replication: ReplicaComponents, _ clients: ClientComponents, _ snapshots: SnapshotComponents, _ files: FileComponents,
        _ sharding: ShardComponents, view: NodeView, raft: RaftDriver, shutdown: Shutdown, rdbDownloads: RDBDownloads
    ) {
        self.view = view
        archive = replication.archive
        replica = replication.replica
        upgrader = replication.upgrader
        busy = replication.busyKeepalive
        self.raft = raft
        store = replication.store
        budget = replication.budget
        diskWatch = replication.diskWatch
        spreader = replication.spreader
        self.shutdown = shutdown
        self.rdbDownloads = rdbDownloads
        settings = sharding.clusterWide
        watches = sharding.watches
        self.clients = clients
        self.snapshots = snapshots
        self.files = files
    }

    func run(_ command: Command, _ arguments: Arguments, for connection: ClientConnection, inTransaction: Bool = false) {
        guard let local = view.context.traits.local(command) else {
            check(command.isContainer, "the node answers every local command of the table")
            return clients.table.replyError(connection, "ERR wrong number of arguments for '\(command.fullName)' command")
        }
        let call = LocalCall(arguments: arguments, connection: connection, node: view)
        let mayBeSlow: Bool = !command.flags.contains(.fast)
        if mayBeSlow { busy.enter() }
        defer { if mayBeSlow { busy.leave() } }
        switch local {
        case .multi, .exec, .discard: clients.table.replyError(connection, "ERR \(command.fullName.uppercased()) without MULTI")
        case .command, .commandCount, .commandInfo, .commandDocs, .commandList, .commandGetKeys, .commandGetKeysAndFlags,
            .commandHelp:
            check(
                CommandIntrospection.reply(command, arguments, table: replica.table, connection.writer),
                "the table answers COMMAND")
        case .ping, .echo, .select, .auth, .hello, .reset, .quit, .monitor, .asking, .readonly, .readwrite:
            ConnectionCommands(
                call: call, clients: clients.table, monitors: clients.monitors, subscribers: clients.subscribers,
                tracker: clients.tracker,
                authenticator: clients.authenticator,
                watches: watches
            ).run(local)
        case .aclCategories, .aclGeneratePassword, .aclHelp, .aclLoad, .aclLog, .aclSave, .aclWhoAmI:
            accessCommands(call).run(local)
        case .clientID, .clientGetName, .clientSetName, .clientSetInfo, .clientInfo, .clientList, .clientKill, .clientReply,
            .clientNoEvict, .clientNoTouch, .clientPause, .clientUnpause, .clientCapabilities, .clientHelp:
            ClientCommands(
                call: call, clients: clients.table, subscribers: clients.subscribers, pause: clients.pause,
                orders: clients.orders, inTransaction: inTransaction
            ).run(local)
        case .clientGetRedirection, .clientTracking, .clientTrackingInfo, .clientCaching:
            TrackingCommands(call: call, tracker: clients.tracker).run(local)
        case .configGet, .configSet, .configResetStat, .configHelp, .configRewrite:
            ConfigurationCommands(
                call: call, recorder: clients.recorder, profiler: clients.profiler, own: clients.own, clusterWide: settings,
                upgrader: upgrader
            ).run(local)
        case .kvConsistency: ConsistencyCommand(call: call).run()
        case .kvPipeline: PipelineCommand(call: call).run()
        case .kvShards: ShardCommands(call: call).run()
        case .shardAbort, .shardAdd, .shardDescribe, .shardDrop, .shardReplace, .shardEnable, .shardHelp, .shardMove,
            .shardRemove, .shardSizes, .shardStatus:
            ReshardingCommands(call: call, own: clients.own).run(local)
        case .shardPlace, .shardRules: PlacementCommands(call: call, own: clients.own).run(local)
        case .shardLinks: ShardLinkCommand(call: call).run()
        case .shardPrefixes: WorkloadCommands(call: call).prefixes()
        case .shardWorkload: WorkloadCommands(call: call).workload()
        case .info: InfoCommand(call: call, recorder: clients.recorder).info()
        case .replconf where rdbDownloads.configure(arguments, connection): break
        case .sync where rdbDownloads.begin(connection, inTransaction: inTransaction): break
        case .role, .wait, .waitaof, .failover, .psync, .replconf, .replicaof, .slaveof, .sync:
            ReplicationCommands(call: call, waits: clients.replicaWaits, mayBlock: !inTransaction).run(local)
        case .slowLogGet, .slowLogLength, .slowLogReset, .slowLogHelp, .commandLogGet, .commandLogLength, .commandLogReset,
            .commandLogHelp:
            CommandLogCommands(call: call, log: clients.profiler.log).run(local)
        case .hotKeysStart, .hotKeysStop, .hotKeysGet, .hotKeysReset, .hotKeysHelp:
            HotKeyCommands(call: call, profiler: clients.profiler).run(local)
        case .clusterSlotStats: SlotStatisticsCommand(call: call, profiler: clients.profiler).run()
        case .kvTop: LoadReportCommand(call: call, recorder: clients.recorder, profiler: clients.profiler).run()
        case .latencyDoctor, .latencyGraph, .latencyHelp, .latencyHistogram, .latencyHistory, .latencyLatest, .latencyReset:
            DiagnosisCommands(call: call, recorder: clients.recorder).run(local)
        case .memoryDoctor, .memoryHelp, .memoryAllocator, .memoryPurge, .memoryStats, .lolwut, .shutdown, .migrate, .moduleLoad,
            .moduleLoadWithParameters, .moduleUnload, .moduleList, .moduleHelp:
            ServerCommands(call: call, shutdown: shutdown).run(local)
        case .save, .bgsave, .lastsave, .bgrewriteaof:
            PersistenceCommands(call: call, store: store, saver: files.saver).run(local)
        case .debugSleep, .debugReload, .debugHelp, .debugError, .debugLoadAOF, .debugLog, .debugChangeReplicationID,
            .debugDictResizing, .debugPackedThreshold, .debugReplyBuffer, .debugDenyScripts, .kvStatus,
            .kvTransferLeader:
            AdministrationCommands(
                call: call, replica: replica, pause: clients.pause, verifier: files.verifier, disk: diskWatch, spreader: spreader
            )
            .run(local)
        case .clusterFailureReports, .clusterHelp, .clusterInfo, .clusterKeySlot, .clusterLinks, .clusterMyID, .clusterMyShardID,
            .clusterNodes, .clusterReplicas, .clusterShards, .clusterSlaves, .clusterSlots:
            RedisClusterCommands(call: call).run(local)
        case .sentinelQuorum, .sentinelAddress, .sentinelHelp, .sentinelMaster, .sentinelMasters, .sentinelMyID,
            .sentinelReplicas,
            .sentinelPeers, .sentinelSlaves:
            SentinelCommands(call: call).run(local)
        case .memberAdd, .memberHelp, .memberList, .memberRemove: MemberCommands(call: call, replica: replica).run(local)
        case _ where local.needsAllKeys && replica.users[id: connection.login.user]?.readsAllKeys != true:
            clients.table.replyError(connection, "NOPERM '\(command.fullName)' needs permission to read all keys (%R~*)")
        case .snapshotLog: snapshots.logExporter.serve(from: arguments[2], to: connection)
        case .snapshotRemote, .snapshotReport, .snapshotRetire: BackupReportCommands(call: call, own: clients.own).run(local)
        case .snapshotTake, .snapshotStatus, .snapshotList, .snapshotAbort, .snapshotFetch, .snapshotRemove, .snapshotHelp:
            SnapshotCommands(
                call: call, driver: raft, budget: budget, snapshots: snapshots.coordinator, archive: archive,
                parts: snapshots.parts,
                downloads: snapshots.downloads
            ).run(local)
        }
    }

    private func accessCommands(_ call: LocalCall) -> AccessCommands {
        AccessCommands(
            call: call, users: clients.users, denials: clients.denials, passwords: passwords, own: clients.own,
            clusterWide: clusterWide)
    }

    /// The driver has finished the file access of ACL LOAD or ACL SAVE.
    @inline(never)
    func usersFileDone(_ id: ConnectionID?, _ outcome: UsersFileJob.Outcome) {
        guard let id else { return clients.users.fileDone(outcome) }
        if clients.table.open(id.rawValue) == nil { return }
        clients.responder.endWait(of: id) {
            accessCommands(LocalCall(arguments: scratch, connection: $0, node: view)).fileDone(outcome)
        }
    }

    // MARK: read-only scripts

    /// Lets the next read-only script call the local commands that change nothing, such as INFO.
    func serveScripts(of machine: StateMachine, for connection: ClientConnection) {
        machine.setScriptNode(self)
        scriptAddress = connection.localAddress
        scriptListener = connection.listener
    }

    func answerScript(_ command: Command, _ commandArguments: Arguments, _ version: RESPVersion, into reply: ByteBuffer) -> Bool {
        switch view.context.traits.local(command) {
        case .info, .lastsave, .kvStatus, .command, .commandCount, .commandInfo, .commandDocs, .commandList, .commandGetKeys,
            .commandGetKeysAndFlags, .slowLogGet, .slowLogLength, .memoryDoctor, .memoryAllocator, .memoryStats:
            break
        default: if command.definition.group != .cluster && command.kind != .help { return false }
        }
        let caller = ClientConnection(
            id: ConnectionID(0), address: "", localAddress: scriptAddress, openedAt: view.now.instant, parser: RequestParser())
        caller.version = version
        caller.listener = scriptListener
        caller.mode = ConnectionMode(of: scriptListener, view.options.server)
        scratch.take(commandArguments.views, from: 0, count: commandArguments.count)
        run(command, scratch, for: caller)
        reply.append(caller.output.view)
        return true
    }
}
