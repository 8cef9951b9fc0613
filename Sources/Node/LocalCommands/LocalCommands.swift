import Base
import Database
import RESP

/// Routes each command that the node answers itself to its family.
final class LocalCommands: ScriptNode {
    private let view: NodeView
    private let archive: SnapshotArchive
    private let replica: Replica
    private let raft: RaftDriver
    private let store: StateFileStore
    private let saver: StateFileSaver
    private let verifier: ReloadVerifier
    private let budget: BackgroundBudget
    private let snapshots: SnapshotCoordinator
    private let parts: SnapshotPartWriter
    private let downloads: SnapshotDownloads
    private let logExporter: LogExporter
    private let clients: ClientTable
    private let monitors: MonitorFeed
    private let recorder: CommandRecorder
    private let pause: ClientPause
    private let pauseBarrier: PauseBarrier
    private let subscribers: Subscribers
    private let tracker: KeyTracker
    private let denials: DenialRecorder
    private let authenticator: Authenticator
    private let transactions: Transactions
    private let writes: WriteSubmitter
    private let replicaWaits: ReplicaWaits
    private let shutdown: Shutdown
    private let rdbDownloads: RDBDownloads
    private let settings: ClusterWideCommands
    private var clusterWide: ClusterWideCommands? { view.context.topology.isSharded ? settings : nil }
    /// The address at which the client of the running read-only script reached this node.
    private var scriptAddress: String = ""
    private var scriptListener: ClientListener = .ordinary
    private let passwords: PasswordGenerator = PasswordGenerator()
    private let scratch: Arguments = Arguments()

    init(
        _ view: NodeView, _ archive: SnapshotArchive, _ replica: Replica, _ raft: RaftDriver, _ store: StateFileStore,
        _ saver: StateFileSaver,
        _ verifier: ReloadVerifier, _ budget: BackgroundBudget, _ snapshots: SnapshotCoordinator, _ parts: SnapshotPartWriter,
        _ downloads: SnapshotDownloads, _ clients: ClientTable, _ monitors: MonitorFeed, _ recorder: CommandRecorder,
        _ pause: ClientPause, _ subscribers: Subscribers, _ tracker: KeyTracker, _ denials: DenialRecorder,
        _ authenticator: Authenticator, _ transactions: Transactions, _ writes: WriteSubmitter, _ replicaWaits: ReplicaWaits,
        _ shutdown: Shutdown, _ logExporter: LogExporter, _ rdbDownloads: RDBDownloads, _ clusterWide: ClusterWideCommands,
        _ pauseBarrier: PauseBarrier
    ) {
        self.view = view
        self.archive = archive
        self.replica = replica
        self.raft = raft
        self.store = store
        self.saver = saver
        self.verifier = verifier
        self.budget = budget
        self.snapshots = snapshots
        self.parts = parts
        self.downloads = downloads
        self.logExporter = logExporter
        self.clients = clients
        self.monitors = monitors
        self.recorder = recorder
        self.pause = pause
        self.pauseBarrier = pauseBarrier
        self.subscribers = subscribers
        self.tracker = tracker
        self.denials = denials
        self.authenticator = authenticator
        self.transactions = transactions
        self.writes = writes
        self.replicaWaits = replicaWaits
        self.shutdown = shutdown
        self.rdbDownloads = rdbDownloads
        settings = clusterWide
    }

    func run(_ command: Command, _ arguments: Arguments, for connection: ClientConnection, inTransaction: Bool = false) {
        guard let local = view.context.traits.local(command) else {
            check(command.isContainer, "the node answers every local command of the table")
            return clients.replyError(connection, "ERR wrong number of arguments for '\(command.fullName)' command")
        }
        let call = LocalCall(arguments: arguments, connection: connection, node: view)
        switch local {
        case .multi, .exec, .discard: clients.replyError(connection, "ERR \(command.fullName.uppercased()) without MULTI")
        case .command, .commandCount, .commandInfo, .commandDocs, .commandList, .commandGetKeys, .commandGetKeysAndFlags,
            .commandHelp:
            check(
                CommandIntrospection.reply(command, arguments, table: replica.table, connection.writer),
                "the table answers COMMAND")
        case .ping, .echo, .select, .auth, .hello, .reset, .quit, .monitor, .asking, .readonly, .readwrite:
            ConnectionCommands(
                call: call, clients: clients, monitors: monitors, subscribers: subscribers, tracker: tracker,
                authenticator: authenticator,
                transactions: transactions
            ).run(local)
        case .aclCategories, .aclGeneratePassword, .aclHelp, .aclLoad, .aclLog, .aclSave, .aclWhoAmI:
            accessCommands(call).run(local)
        case .clientID, .clientGetName, .clientSetName, .clientSetInfo, .clientInfo, .clientList, .clientKill, .clientReply,
            .clientNoEvict, .clientNoTouch, .clientPause, .clientUnpause, .clientCapabilities, .clientHelp:
            ClientCommands(
                call: call, clients: clients, subscribers: subscribers, pause: pause, barrier: inTransaction ? nil : pauseBarrier
            ).run(local)
        case .clientGetRedirection, .clientTracking, .clientTrackingInfo, .clientCaching:
            TrackingCommands(call: call, tracker: tracker).run(local)
        case .configGet, .configSet, .configResetStat, .configHelp, .configRewrite:
            ConfigurationCommands(call: call, recorder: recorder, writes: writes, clusterWide: settings).run(local)
        case .kvConsistency: ConsistencyCommand(call: call).run()
        case .kvShards: ShardCommands(call: call).run()
        case .shardAbort, .shardAdd, .shardEnable, .shardHelp, .shardMove, .shardRemove, .shardSizes, .shardStatus:
            ReshardingCommands(call: call, writes: writes).run(local)
        case .info: InfoCommand(call: call, recorder: recorder).info()
        case .replconf where rdbDownloads.configure(arguments, connection): break
        case .sync where rdbDownloads.begin(connection, inTransaction: inTransaction): break
        case .role, .wait, .waitaof, .failover, .psync, .replconf, .replicaof, .slaveof, .sync:
            ReplicationCommands(call: call, waits: replicaWaits, mayBlock: !inTransaction).run(local)
        case .slowLogGet, .slowLogLength, .slowLogReset, .slowLogHelp, .latencyDoctor, .latencyGraph, .latencyHelp,
            .latencyHistogram,
            .latencyHistory, .latencyLatest, .latencyReset:
            DiagnosisCommands(call: call, recorder: recorder).run(local)
        case .memoryDoctor, .memoryHelp, .memoryAllocator, .memoryPurge, .memoryStats, .lolwut, .shutdown, .migrate, .moduleLoad,
            .moduleLoadWithParameters, .moduleUnload, .moduleList, .moduleHelp:
            ServerCommands(call: call, shutdown: shutdown).run(local)
        case .save, .bgsave, .lastsave, .bgrewriteaof: PersistenceCommands(call: call, store: store, saver: saver).run(local)
        case .debugSleep, .debugReload, .debugHelp, .debugError, .debugLoadAOF, .debugLog, .debugChangeReplicationID,
            .debugDictResizing, .debugPackedThreshold, .debugReplyBuffer, .debugDenyScripts, .kvStatus,
            .kvTransferLeader:
            AdministrationCommands(call: call, replica: replica, pause: pause, verifier: verifier).run(local)
        case .clusterFailureReports, .clusterHelp, .clusterInfo, .clusterKeySlot, .clusterLinks, .clusterMyID, .clusterMyShardID,
            .clusterNodes, .clusterReplicas, .clusterShards, .clusterSlaves, .clusterSlots:
            RedisClusterCommands(call: call).run(local)
        case .sentinelQuorum, .sentinelAddress, .sentinelHelp, .sentinelMaster, .sentinelMasters, .sentinelMyID,
            .sentinelReplicas,
            .sentinelPeers, .sentinelSlaves:
            SentinelCommands(call: call).run(local)
        case .memberAdd, .memberHelp, .memberList, .memberRemove: MemberCommands(call: call, replica: replica).run(local)
        case .snapshotLog: logExporter.serve(from: arguments[2], to: connection)
        case .snapshotTake, .snapshotStatus, .snapshotList, .snapshotAbort, .snapshotFetch, .snapshotRemove, .snapshotHelp:
            SnapshotCommands(
                call: call, driver: raft, budget: budget, snapshots: snapshots, archive: archive, parts: parts,
                downloads: downloads
            ).run(local)
        }
    }

    private func accessCommands(_ call: LocalCall) -> AccessCommands {
        AccessCommands(call: call, denials: denials, passwords: passwords, writes: writes, clusterWide: clusterWide)
    }

    /// The driver has finished the file access of ACL LOAD or ACL SAVE.
    func usersFileDone(_ id: ConnectionID, _ outcome: UsersFileJob.Outcome) {
        guard let connection = clients.open(id.rawValue) else { return }
        connection.waiting = nil
        let start: Int = connection.output.count
        accessCommands(LocalCall(arguments: scratch, connection: connection, node: view)).fileDone(outcome)
        if connection.hasDeferredReply { return }
        recorder.noteDeferredReply(connection, from: start)
        clients.endWait(connection)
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
        // This temporary connection must not appear in `NodeEffects.clientOutput`.
        caller.isListedForOutput = true
        scratch.take(commandArguments.views, from: 0, count: commandArguments.count)
        run(command, scratch, for: caller)
        reply.append(caller.output.view)
        return true
    }
}
