import ArgumentParsing
import Client
import Database
import Node
import Transfer

/// The declaration of every command.
package enum Tool {
    /// The action that a parsed command line selects.
    package enum Action: Sendable {
        case up, status, down, kill, pause, resume, start, addNode, removeNode
        case listMembers, addMember, removeMember, replaceMember
        case listMachines, drainMachine, undrainMachine, replaceMachine, showMachines, configureMachine
        case listShards, checkShards, addShard, removeShard, moveSlots, rebalance, abortMoves, addLocalShard, removeLocalShard
        case replaceShard
        case pinKeys, spreadKeys, unpinKeys, listRules
        case transferLeader, finalizeUpgrade
        case health
        case bench
        case importFile, exportFile, exportSnapshot, checkRedis
        case inspectLog, recover
        case takeSnapshot, fetchSnapshot, listSnapshots, showSnapshot, verifySnapshot
        case diffSnapshots, drawSnapshot, scheduleSnapshots, restoreSnapshot
        case stop, top, removeSnapshot, retireSchedule
        case redisCommand

        /// Whether the command supports `--json`.
        var hasJSONOutput: Bool {
            switch self {
            case .down, .stop, .kill, .pause, .resume, .start, .transferLeader, .drawSnapshot, .retireSchedule: false
            default: true
            }
        }

        /// Runs the command and returns the exit code.
        func run(_ values: Values) throws(Failure) -> Int32 {
            switch self {
            case .up: try ClusterUp.run(values)
            case .status: try StatusCommand.run(values)
            case .health: try HealthCommand.run(values)
            case .down: try ClusterCommands.down(values)
            case .kill: try ClusterCommands.kill(values)
            case .pause: try ClusterCommands.pause(values)
            case .resume: try ClusterCommands.resume(values)
            case .start: try ClusterCommands.start(values)
            case .addNode: try ClusterResize.add(values)
            case .removeNode: try ClusterResize.remove(values)
            case .listMembers: try MemberCommands.list(values)
            case .addMember: try MemberCommands.add(values)
            case .removeMember: try MemberCommands.remove(values)
            case .replaceMember: try MemberCommands.replace(values)
            case .listMachines: try MachineCommands.list(values)
            case .drainMachine: try MachineDrain.drain(values)
            case .undrainMachine: try MachineDrain.undrain(values)
            case .replaceMachine: try MachineReplacement.run(values)
            case .showMachines: try DescriptionCommands.show(values)
            case .configureMachine: try DescriptionCommands.configure(values)
            case .listShards: try ShardTable.run(values)
            case .checkShards: try ShardCommands.check(values)
            case .addShard: try ShardCommands.add(values)
            case .removeShard: try ShardCommands.remove(values)
            case .replaceShard: try ReplaceCommand.run(values)
            case .moveSlots: try ShardCommands.move(values)
            case .rebalance: try ShardCommands.rebalance(values)
            case .abortMoves: try ShardCommands.abort(values)
            case .pinKeys: try RuleCommands.pin(values)
            case .spreadKeys: try RuleCommands.spread(values)
            case .unpinKeys: try RuleCommands.unpin(values)
            case .listRules: try RuleCommands.list(values)
            case .addLocalShard: try ClusterShardResize.add(values)
            case .removeLocalShard: try ClusterShardResize.remove(values)
            case .transferLeader: try TransferCommand.run(values)
            case .finalizeUpgrade: try UpgradeCommand.finalize(values)
            case .bench: try BenchCommand.run(values)
            case .importFile: try ImportOptions.run(values)
            case .exportFile: try ExportOptions.run(values)
            case .exportSnapshot: try SnapshotExport.run(values)
            case .checkRedis: try RedisCheckCommand.run(values)
            case .inspectLog: try LogCommand.run(values)
            case .recover: try RecoverCommand.run(values)
            case .takeSnapshot: try SnapshotTake.run(values)
            case .fetchSnapshot: try SnapshotFetch.run(values)
            case .listSnapshots: try SnapshotList.run(values)
            case .showSnapshot: try SnapshotShow.run(values)
            case .verifySnapshot: try SnapshotVerify.verify(values)
            case .diffSnapshots: try SnapshotDiff.run(values)
            case .scheduleSnapshots: try SnapshotSchedule.run(values)
            case .restoreSnapshot: try SnapshotRestore.run(values)
            case .drawSnapshot: try SnapshotDiagram.run(values)
            case .stop: try ClusterCommands.stopOne(values)
            case .top: try TopCommand.run(values)
            case .removeSnapshot: try SnapshotRemove.run(values)
            case .retireSchedule: try BackupReporter.retire(values)
            case .redisCommand: try RedisCommand.run(values)
            }
        }
    }

    private static let unusedForce = Flag("force", help: "Has no effect. It is accepted so that existing scripts keep working.")
    static let version: String = Version.line(program: "kvctl")
    static let dataDefault = "./data"

    // Options for all commands.
    static let data = Option("data", default: dataDefault, placeholder: "directory", help: "Data directory of the local cluster.")
    static let server = Option<ServerList>(
        "server", short: "s", placeholder: "host:port",
        help: "Connect to this server instead of the local cluster. With a comma-separated list, use the first that responds, "
            + "and reach each listed node at its listed address.")
    static let json = Flag("json", help: "Print the output as JSON.")

    // Options for single Redis commands.
    static let raw = Flag("raw", help: "Print replies without types or quotes (the default in a pipe).")
    static let formatted = Flag("no-raw", help: "Print replies with their types (the default on a terminal).")
    static let resp3 = Flag("resp3", short: "3", help: "Use the RESP3 protocol.")
    static let line = RestOfLine("command", help: "A Redis command and its arguments.")

    // Options for the cluster commands.
    static let nodes = Option(
        "nodes", default: ClusterFile.defaults.nodes, help: "Number of nodes in each shard of a new cluster.",
        problem: between(1, 9))
    static let shards: Option<Int> = Option(
        "shards", default: 1, help: "Number of shards of a new cluster.",
        problem: between(1, ShardID.countMax))
    static let restoredNodes = Option<Int>(
        "nodes",
        help: "Number of nodes in each shard. Defaults to the number of voters in the original cluster, or in its shard 0.",
        problem: between(1, 9))
    static let clientPort = Option(
        "client-port", default: ClusterFile.defaults.clientPort, placeholder: "port",
        help: "Client port of node 1; the other nodes use the following ports.", problem: portProblem)
    static let peerPort = Option(
        "peer-port", default: ClusterFile.defaults.peerPort, placeholder: "port",
        help: "Peer (Raft) port of node 1; the other nodes use the following ports.", problem: portProblem)
    static let clusterPort: Option<Int> = Option(
        "cluster-port", placeholder: "port",
        help: "Port of node 1 for Redis Cluster clients; the other nodes use the following ports.", problem: portProblem)
    static let sentinelPort: Option<Int> = Option(
        "sentinel-port", placeholder: "port",
        help: "Port of node 1 for Sentinel clients; the other nodes use the following ports.", problem: portProblem)
    static let httpPort = Option<Int>(
        "http-port", placeholder: "port",
        help:
            "HTTP port of node 1, for the dashboard and metrics; the other nodes use the following ports.",
        problem: portProblem)
    static let detach = Flag("detach", short: "d", help: "Run the cluster in the background.")
    static let logLevel = Option(
        "log-level", default: LogLevel.info, placeholder: "level",
        help: "Log level of the nodes. An existing cluster keeps its stored level, or uses this one for this start only.")
    static let wait = Option(
        "wait", default: 60, placeholder: "seconds",
        help: "Time limit for each wait, such as for a leader, a node or a change of rules. It starts again while nodes "
            + "advance in loading or checking their data, and does not limit a slot move.",
        problem: { (seconds: Int) in seconds < 1 || seconds > 86_400 ? "1 to 86400 seconds" : nil })
    static let serverOptions = RestOfLine(
        "kvd-options",
        help: "Extra options for every kvd, after '--'. A new cluster stores them in cluster.json. For an existing cluster they "
            + "replace the stored ones for this start only.")
    static let node = Argument<Int>("node", help: "Node ID, starting at 1.")
    static let to = Option<Int>(
        "to", placeholder: "node", help: "ID of the new leader. (default: the most up-to-date node)")

    static let shard: Option<Int> = Option(
        "shard", help: "In a sharded cluster: the shard, counted from 0.", problem: between(0, ShardID.countMax - 1))

    // Options for the member commands.
    static let memberAddress = Argument<Address>("address", help: "Peer address of the new node, as host:port.")
    static let voterWait = Option<Int>(
        "wait", placeholder: "seconds", help: "Wait until the new node is a voter, or has not advanced for this long.",
        problem: { (seconds: Int) in seconds < 0 || seconds > 86_400 ? "0 to 86400 seconds" : nil })

    // Options for `log inspect`.
    static let directory = Argument<String>(
        "directory", help: "A node's data directory, such as ./data/node-1, or a backup directory with a log archive.")
    static let brief = Flag("brief", help: "Print only segments and damaged or unused records.")
    static let commandsOnly = Flag("commands", help: "Print only the commands, one per line, with their log index and time.")
    static let fromIndex = Option<UInt64>("from-index", placeholder: "index", help: "Skip the entries before this index.")
    static let full = Flag("full", help: "Don't shorten long arguments and argument lists.")

    // Options for the snapshot commands.
    static let snapshotDirectory = Argument<String>("directory", help: "The snapshot directory.")
    static let from = Option<Int>(
        "node", help: "ID of the node that starts the snapshot; it must be in shard 0. (default: the first that responds)")
    static let strict = Flag(
        "strict",
        help: "Briefly hold back replies so that the snapshot is a single point in time (the default). If a node is late or "
            + "down, it may be only consistent.")
    static let causal = Flag(
        "causal", help: "Don't hold back replies. The snapshot is consistent, but not a single point in time.")
    static let whole = Flag("whole", help: "Abort the snapshot if any node's part would be missing.")
    static let snapshotID = Argument<UInt64>(
        "id", help: "Snapshot ID, as shown by 'kvctl snapshot list'.", problem: { $0 == 0 ? "a number above 0" : nil })
    static let allowPartial = Flag(
        "allow-partial",
        help: "Accept a snapshot with missing parts, although writes may be lost. With shards, each needs a quorum "
            + "of its parts.")
    static let every = Option<Interval>(
        "every", isRequired: true, placeholder: "interval", help: "Time between snapshots, such as 30s, 15m, 1h or 1d.")
    static let keep = Option(
        "keep", default: 24, placeholder: "count", help: "Number of snapshots to keep.", problem: between(1, 1_000_000))
    static let backups = Argument<String>("directory", help: "Backup directory; each snapshot gets its own subdirectory.")
    static let firstSnapshot = Argument<String>("before", help: "Directory of the first snapshot.")
    static let secondSnapshot = Argument<String>("after", help: "Directory of the second snapshot.")
    static let diffKeys = Option(
        "keys", default: 10, help: "Maximum number of added, removed and changed keys to list, each.",
        problem: between(0, 1_000_000))
    static let diagram = Option<String>(
        "output", short: "o", placeholder: "file", help: "File to write the SVG to. (default: standard output)")
    static let allowMissing = Flag("allow-missing", help: "Fetch the remaining parts even if some are no longer available.")
    static let snapshotTimeout = Option<UInt64>(
        "timeout", placeholder: "ms",
        help:
            "Finish with the parts received so far after this time. (default: wait while the parts make progress)",
        problem: { $0 < 1 || $0 > 3_600_000 ? "1 to 3600000 milliseconds" : nil })

    // Options for importing and exporting RDB files.
    static let replace = Flag("replace", help: "Overwrite existing keys. With --scan: also delete the keys that Redis lacks.")
    static let replaceDiagram: Flag = Flag("replace", help: "Overwrite an existing output file.")
    static let skipUnsupported = Flag(
        "skip-unsupported",
        help: "Leave out and report unsupported data, such as vector sets and time series, instead of failing. "
            + "With --scan: only search indexes.")
    static let database = Option<Int>("database", help: "Transfer only the keys of this database.", problem: between(0, 1 << 30))

    // Options for benchmarks.
    static let workload = Option(
        "workload", default: Workload.set, placeholder: "name",
        help: "Requests to send: set, get, incr, mixed, or transaction (MULTI, five SETs, EXEC).")
    static let clients = Option("clients", short: "c", default: 50, help: "Number of connections.", problem: between(1, 10_000))
    static let pipeline = Option(
        "pipeline", short: "P", default: 1, help: "Pipeline depth: requests in flight per connection.",
        problem: between(1, 10_000))
    static let valueSize = Option(
        "value-size", default: 64, placeholder: "bytes", help: "Size of each value.", problem: between(0, 64 << 20))
    static let keys = Option(
        "keys", short: "r", default: 100_000, help: "Number of distinct 16-byte keys.",
        problem: between(1, 1_000_000_000))
    static let seconds = Option(
        "seconds", default: 5.0, help: "Duration of each round.",
        problem: { (seconds: Double) in seconds < 0.1 || seconds > 86_400 ? "0.1 to 86400 seconds" : nil })
    static let requests = Option<Int>(
        "requests", short: "n", help: "End each round after this many requests, instead of after --seconds.",
        problem: between(1, 1_000_000_000_000))
    static let rate = Option<Double>(
        "rate", placeholder: "requests",
        help: "Send this many requests per second (open loop) instead of as many as possible.",
        problem: { (rate: Double) in rate < 1 || rate > 1e9 ? "1 to 1000000000 requests per second" : nil })
    static let readRatio = Option(
        "read-ratio", default: 0.5, placeholder: "fraction", help: "Fraction of reads in the 'mixed' workload, from 0 to 1.",
        problem: { (share: Double) in share < 0 || share > 1 ? "a fraction from 0 to 1" : nil })
    static let rounds = Option<Int>(
        "rounds", help: "Number of rounds. (default: 1, or 5 with --against)", problem: between(1, 1000))
    static let against = Option<Address>(
        "against", placeholder: "host:port",
        help: "Run the same load on a second server in alternating rounds, and print the ratio.")
    static let allNodes = Flag(
        "all-nodes", help: "Spread the connections over all nodes of the cluster.")
    static let noFill = Flag("no-fill", help: "Don't populate the keys before a read workload.")
    static let seed = Option<UInt64>("seed", default: 1, help: "Random seed for keys and values.")

    static func between(_ least: Int, _ most: Int) -> @Sendable (Int) -> String? {
        { $0 < least || $0 > most ? "a number from \(least) to \(most)" : nil }
    }

    enum LogLevel: String, CaseIterable, ArgumentValue { case debug, info, notice, warning, error }

    private static let portProblem: @Sendable (Int) -> String? = { $0 < 1 || $0 > 65535 ? "a port from 1 to 65535" : nil }

    package static let command = ToolCommand<Action>(
        "kvctl", abstract: "Manages, monitors, backs up and benchmarks Coracle clusters.",
        discussion: """
            Anything that is not a subcommand is sent as a Redis command, and the reply is printed as redis-cli would print it. \
            The command goes to --server, or to the first responding node of the local cluster in --data. Put options before \
            the command. Put '--' before a Redis command that has the same name as a subcommand, or an argument that looks \
            like an option.

                kvctl cluster up --detach
                kvctl set greeting hello
                kvctl get greeting
                kvctl --server 127.0.0.1:6379 info server
                kvctl -- cluster info
            """,
        version: version, declares: [data, server, json, raw, formatted, resp3] + Access.options,
        subcommands: [
            ToolCommand(
                "cluster", abstract: "Runs a local cluster of kvd processes on this machine.",
                subcommands: [
                    ToolCommand(
                        "up", on: .machine,
                        abstract: "Creates a cluster or restarts an existing one, and waits for a leader.",
                        discussion: """
                            The first start generates a cluster ID and writes cluster.json to --data; later starts reuse it. \
                            Use --client-port and --peer-port to move a stopped cluster to other ports. In the foreground, \
                            Ctrl-C stops all nodes, and a node that exits is reported but not restarted. If an existing \
                            cluster keeps a quorum in every shard although nodes fail to start, kvctl reports them and the \
                            other nodes continue.

                            With --shards, shard 0 has the node IDs from 1, shard 1 those from 10001, and so on. The nodes use \
                            consecutive ports, and each also gets a cluster port, by default 100 above its peer port. With more \
                            than 90 nodes, the default port ranges lie further apart.
                            """,
                        declares: [
                            nodes, shards, clientPort, peerPort, clusterPort, sentinelPort, httpPort, detach, logLevel, wait,
                            UpgradeCommand.holdVersion, RuleOptions.pins, RuleOptions.spreads, unusedForce, serverOptions,
                        ], action: .up),
                    ToolCommand(
                        "status", on: .server, abstract: "Shows the status of every node.",
                        action: .status),
                    ToolCommand(
                        "down", on: .machine, abstract: "Stops all nodes gracefully and keeps their data.", action: .down),
                    ToolCommand(
                        "stop", on: .machine, abstract: "Stops one node gracefully; a leader transfers leadership first.",
                        declares: [node],
                        action: .stop),
                    ToolCommand(
                        "kill", on: .machine, abstract: "Kills a node with SIGKILL to simulate a crash.", declares: [node],
                        action: .kill),
                    ToolCommand(
                        "pause", on: .machine, abstract: "Pauses a node with SIGSTOP to simulate a hang.", declares: [node],
                        action: .pause),
                    ToolCommand(
                        "resume", on: .machine, abstract: "Resumes a paused node.", declares: [node], action: .resume),
                    ToolCommand(
                        "start", on: .machine, abstract: "Starts a node that was stopped or killed.", declares: [node, wait],
                        action: .start),
                    ToolCommand(
                        "add", on: .machine,
                        abstract: "Adds a node to the running, unsharded cluster and waits until it is a voter.",
                        declares: [wait], action: .addNode),
                    ToolCommand(
                        "remove", on: .machine, abstract: "Permanently removes a node from the running, unsharded cluster.",
                        declares: [node],
                        action: .removeNode),
                    ShardOptions.addLocal,
                    ShardOptions.removeLocal,
                ]),
            ToolCommand(
                "member", abstract: "Lists and changes the members of a local or remote cluster.",
                subcommands: [
                    ToolCommand(
                        "list", on: .server, abstract: "Lists the members with their state and addresses.",
                        declares: [shard], action: .listMembers),
                    ToolCommand(
                        "add", on: .server, abstract: "Adds a node and prints the command that starts it.",
                        discussion: """
                            The new node gets an ID that was never used before. It joins as a learner and becomes a voter once \
                            it has caught up. The cluster stays available throughout.

                                kvctl --server 10.0.0.1:7001 member add 10.0.0.4:7101
                            """,
                        declares: [shard, voterWait, unusedForce, memberAddress], action: .addMember),
                    ToolCommand(
                        "remove", on: .server, abstract: "Permanently removes a node.",
                        discussion:
                            "The node may be running or down. Its ID is never reused, but the machine can rejoin as a new node.",
                        declares: [node], action: .removeMember),
                    ToolCommand(
                        "replace", on: .server, abstract: "Adds a node, waits until it is a voter, then removes the old node.",
                        discussion:
                            "Use it to replace a failed or retired machine. Start the new node while this command waits (600 s by default; see --wait).",
                        declares: [voterWait, node, memberAddress], action: .replaceMember),
                ]),
            MachineCommands.command,
            ShardOptions.command,
            ToolCommand(
                "status", on: .server,
                abstract: "Shows each node's role, term, commit index and lag, and the cluster's problems.",
                action: .status),
            HealthCommand.command,
            TopCommand.command,
            ToolCommand(
                "bench", on: .server, abstract: "Benchmarks a server, or compares two, and prints throughput and latency.",
                discussion: """
                    Works with any Redis server; the default target is the local cluster's leader (of shard 0). \
                    Each connection sends a batch of --pipeline requests and waits for the replies before sending the next. \
                    Latency is measured from when the batch was sent. With --rate, requests are scheduled every millisecond \
                    and latency is measured from the scheduled time, so it includes waiting for a free connection. 'server us' \
                    is the server CPU time per request in microseconds, taken from INFO.

                        kvctl bench --workload get --clients 200
                        kvctl bench --pipeline 16 --against 127.0.0.1:6379
                    """,
                declares: [
                    workload, clients, pipeline, valueSize, keys, seconds, requests, rate, readRatio, rounds, against, allNodes,
                    noFill,
                    seed,
                ], action: .bench),
            ImportOptions.command,
            ExportOptions.command,
            RedisCheckCommand.command,
            ToolCommand(
                "transfer-leader", on: .server,
                abstract: "Transfers leadership to another node without waiting for an election timeout.", declares: [to, shard],
                action: .transferLeader),
            UpgradeCommand.command,
            ToolCommand(
                "snapshot", abstract: "Takes, verifies and restores cluster-wide snapshots (backups).",
                subcommands: [
                    ToolCommand(
                        "take", on: .server, abstract: "Takes a snapshot of the cluster and saves it in a directory.",
                        discussion: """
                            The cluster keeps running, and no leader is needed. The exit code is 0 if the snapshot is complete \
                            and 1 if a node's part is missing; a partial snapshot is still consistent. The directory must be \
                            empty or missing. The manifest is written last, so an interrupted download is never mistaken for a \
                            snapshot.
                            """,
                        declares: [
                            from, strict, causal, whole, snapshotTimeout, SnapshotCollector.fullCopies, snapshotDirectory,
                        ], action: .takeSnapshot),
                    ToolCommand(
                        "fetch", on: .server, abstract: "Downloads an earlier snapshot from the nodes into a directory.",
                        discussion: """
                            Each node keeps its parts of the last 8 snapshots while disk space allows, except those that \
                            'snapshot schedule' has already saved. The node that started a snapshot keeps its manifest. The \
                            exit code is 0 if the snapshot is complete and every part was fetched.
                            """,
                        declares: [allowMissing, SnapshotCollector.fullCopies, snapshotID, snapshotDirectory],
                        action: .fetchSnapshot),
                    ToolCommand(
                        "list", on: .server, abstract: "Lists the snapshots stored on the nodes.",
                        action: .listSnapshots),
                    ToolCommand(
                        "remove", on: .server, abstract: "Deletes a snapshot from the nodes.",
                        discussion:
                            "Downloaded copies are not affected. The exit code is 1 if a node may still have its part.",
                        declares: [snapshotID], action: .removeSnapshot),
                    ToolCommand(
                        "schedule", on: .server,
                        abstract: "Takes snapshots at a fixed interval, archives the log between them, and deletes old ones.",
                        discussion: """
                            Runs in the foreground until SIGTERM, so it suits a service manager. The first snapshot is taken \
                            immediately. The leader (of shard 0) starts each snapshot, or any node if there is no leader. \
                            The nodes' copies and snapshots beyond --keep are deleted only after the new snapshot is verified; \
                            nothing is deleted after a failure. Snapshots with missing parts get the suffix '-partial' and are \
                            counted separately. If kvctl detects that the cluster started again without its data, the earlier \
                            snapshots move into .replaced-<time>.

                            The committed log is copied continuously into the subdirectories 0-log-*, one for each shard, for \
                            'snapshot restore --until'. It is kept back to the oldest of the last --keep snapshots.

                            With --remote, rclone copies the snapshots and the log off-site, where the same retention applies. \
                            Changed certificates and password files are reloaded. If another program deletes backups, the \
                            schedule reports that and takes a snapshot.

                                kvctl snapshot schedule --every 15m --keep 96 /backups
                            """,
                        declares: SnapshotSchedule.options,
                        action: .scheduleSnapshots),
                    BackupReporter.retireCommand,
                    ToolCommand(
                        "restore", on: .machine, abstract: "Restores a snapshot into the data directory of a new cluster.",
                        discussion: """
                            The new cluster gets a new cluster ID and, unless you pass --nodes, as many nodes in each shard as \
                            the old shard 0 had voters. It is written to --data, which must be empty or missing. The snapshot \
                            is verified first and is not modified.

                                kvctl --data ./new snapshot restore backup && kvctl --data ./new cluster up --detach

                            With --until or --until-index, pass the directory of 'snapshot schedule'. The restore loads the \
                            newest snapshot before that point and replays the log archive. 'kvctl log inspect' finds the point. \
                            All shards are restored to one time; --shard names the shard whose entry --until-index means.

                                kvctl --data ./new snapshot restore --until-index 4710 /backups
                                kvctl --data ./new snapshot restore --until latest --from-remote s3:bucket/coracle

                            --skip-index leaves out one mistake and keeps the writes after it. It replays to the end of the \
                            archive, unless you also name a point, and lists the later commands whose replies have changed.
                            """,
                        declares: [
                            restoredNodes, clientPort, peerPort, allowPartial, ArchiveRestore.until, ArchiveRestore.untilIndex,
                            SkippedEntries.index, SkippedEntries.command, shard, RemoteRestore.flag, snapshotDirectory,
                        ], action: .restoreSnapshot),
                    ToolCommand(
                        "show", on: .files, abstract: "Shows the contents of a snapshot.", declares: [snapshotDirectory],
                        action: .showSnapshot),
                    ToolCommand(
                        "verify", on: .files,
                        abstract: "Verifies a snapshot's checksums and consistency.",
                        discussion: """
                            Given the directory of 'snapshot schedule', it verifies the log archive instead, names its gaps and \
                            damaged files, and prints the points that can be restored. The exit code is 1 if it finds a problem.
                            """,
                        declares: [SnapshotVerify.deep, snapshotDirectory], action: .verifySnapshot),
                    ToolCommand(
                        "diff", on: .files, abstract: "Compares the nodes and keys of two snapshots.",
                        discussion: """
                            Compares, key by key, the data that restoring each snapshot would produce. The snapshots may come \
                            from different clusters, such as a restored cluster and its original.
                            """,
                        declares: [diffKeys, firstSnapshot, secondSnapshot],
                        action: .diffSnapshots),
                    SnapshotExport.command,
                    ToolCommand(
                        "diagram", on: .files, abstract: "Draws a snapshot as a space-time diagram (SVG).",
                        discussion: """
                            Shows one line per node with the time it recorded its state, plus the markers, the frames in flight \
                            and the cut. Times come from each node's own clock. If the clocks disagree, nodes are shifted until \
                            no marker arrives before it was sent, and the diagram notes this.
                            """,
                        declares: [diagram, replaceDiagram, snapshotDirectory],
                        action: .drawSnapshot),
                ]),
            RecoverCommand.command,
            ToolCommand(
                "log", abstract: "Inspects the write-ahead log of a stopped node, or the log archive of a backup.",
                subcommands: [
                    ToolCommand(
                        "inspect", on: .files, abstract: "Prints the records and commands of a log and verifies all checksums.",
                        discussion: """
                            The log is not modified. The exit code is 0 if a node could recover from this log, and 1 otherwise. \
                            An incomplete last frame is not damage: the node truncates it at startup. Times are in UTC. \
                            Passwords and their hashes are not shown.

                            Given the directory of 'snapshot schedule', it prints the commands in the log archive, and exits \
                            with 1 if entries are missing. A search also looks inside transactions and KV.ONCE, and at the KEYS \
                            of scripts. The commands that a script calls are not in the log. All shards are listed, or the one that --shard names.

                                kvctl log inspect --find-command flushall /backups
                            """,
                        declares: [directory, brief, commandsOnly, LogSearch.command, LogSearch.key, shard, fromIndex, full],
                        action: .inspectLog)
                ]),
        ],
        otherwise: (line, .redisCommand))
}
