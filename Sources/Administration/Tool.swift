import ArgumentParsing
import Client
import Node
import Transfer

/// The declaration of every command.
package enum Tool {
    /// What a command does.
    package enum Action: Sendable {
        case up, status, down, kill, pause, resume, start, addNode, removeNode
        case listMembers, addMember, removeMember, replaceMember
        case transferLeader
        case bench
        case importFile, exportFile
        case inspectLog, recover
        case takeSnapshot, fetchSnapshot, listSnapshots, showSnapshot, verifySnapshot
        case diffSnapshots, drawSnapshot, scheduleSnapshots, restoreSnapshot
        case stop, top, removeSnapshot
        case redisCommand

        /// Whether there is something to print as JSON.
        var hasFigures: Bool {
            switch self {
            case .down, .stop, .kill, .pause, .resume, .start, .transferLeader, .drawSnapshot: false
            default: true
            }
        }

        /// Does it; returns the exit code.
        func run(_ values: Values) throws(Failure) -> Int32 {
            switch self {
            case .up: try ClusterUp.run(values)
            case .status: try StatusCommand.run(values)
            case .down: try ClusterCommands.down(values)
            case .kill: try ClusterCommands.kill(values)
            case .pause: try ClusterCommands.pause(values)
            case .resume: try ClusterCommands.resume(values)
            case .start: try ClusterCommands.start(values)
            case .addNode: try ClusterGrowth.add(values)
            case .removeNode: try ClusterGrowth.remove(values)
            case .listMembers: try MemberCommands.list(values)
            case .addMember: try MemberCommands.add(values)
            case .removeMember: try MemberCommands.remove(values)
            case .replaceMember: try MemberCommands.replace(values)
            case .transferLeader: try TransferCommand.run(values)
            case .bench: try BenchCommand.run(values)
            case .importFile: try ImportCommand.run(TransferRequest(values), skipsUnsupported: values[Tool.skipUnsupported])
            case .exportFile: try ExportCommand.run(TransferRequest(values), version: "kvctl \(Version.coracle)")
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
            case .redisCommand: try RedisCommand.run(values)
            }
        }
    }

    static let version: String = Version.line(program: "kvctl")
    static let dataDefault = "./data"

    // For all commands.
    static let data = Option("data", default: dataDefault, placeholder: "directory", help: "The local cluster's data directory.")
    static let server = Option<ServerList>(
        "server", short: "s", placeholder: "host:port",
        help: "A server to ask instead of the local cluster; of several with commas between them the first that answers.")
    static let json = Flag("json", help: "Print JSON, for programs.")

    // For single Redis commands.
    static let raw = Flag("raw", help: "Print replies bare, as into a pipe.")
    static let formatted = Flag("no-raw", help: "Print replies with their types, as on a terminal.")
    static let three = Flag("resp3", short: "3", help: "Speak RESP3.")
    static let line = RestOfLine("command", help: "A Redis command and its arguments.")

    // For clusters.
    static let nodes = Option(
        "nodes", default: ClusterFile.defaults.nodes, help: "How many nodes.",
        problem: { (count: Int) in count < 1 || count > 9 ? "a number from 1 to 9" : nil })
    static let clientPort = Option(
        "client-port", default: ClusterFile.defaults.clientPort, placeholder: "port",
        help: "Port for clients of node 1; the other nodes take the ports after it.", problem: portProblem)
    static let peerPort = Option(
        "peer-port", default: ClusterFile.defaults.peerPort, placeholder: "port",
        help: "Port for the other nodes of node 1; the other nodes take the ports after it.", problem: portProblem)
    static let httpPort = Option<Int>(
        "http-port", placeholder: "port",
        help:
            "Have node 1 answer HTTP at this port, with a page that shows the cluster; the other nodes take the ports after it.",
        problem: portProblem)
    static let detach = Flag("detach", short: "d", help: "Leave the cluster running and return.")
    static let logLevel = Option("log-level", default: LogLevel.info, placeholder: "level", help: "What the nodes log.")
    static let wait = Option(
        "wait", default: 60, placeholder: "seconds", help: "How long to wait for a leader.",
        problem: { (seconds: Int) in seconds < 1 || seconds > 86_400 ? "1 to 86400 seconds" : nil })
    static let serverOptions = RestOfLine("kvd-options", help: "More options for every kvd, behind '--'.")
    static let node = Argument<Int>("node", help: "The node's number, 1 and up.")
    static let to = Option<Int>(
        "to", placeholder: "node", help: "The node that shall lead; the most up-to-date one unless given.")

    // For members.
    static let memberAddress = Argument<Address>("address", help: "Where the other nodes shall reach the new one, as host:port.")
    static let memberWait = Option<Int>(
        "wait", placeholder: "seconds", help: "How long to wait until the new node votes, showing how far it is.",
        problem: { (seconds: Int) in seconds < 0 || seconds > 86_400 ? "0 to 86400 seconds" : nil })

    // For logs.
    static let directory = Argument<String>("directory", help: "A node's data directory, as in ./data/node-1.")
    static let brief = Flag("brief", help: "Print only segments and what is not as it should be.")
    static let commandsOnly = Flag("commands", help: "Print only the commands, one per line, with their entries and times.")
    static let fromIndex = Option<UInt64>("from-index", placeholder: "index", help: "Leave out the entries before this one.")
    static let full = Flag("full", help: "Don't shorten long arguments and argument lists.")

    // For snapshots.
    static let snapshotDirectory = Argument<String>("directory", help: "Where the snapshot is, or shall be.")
    static let from = Option<Int>("node", help: "The node that begins it; the first that answers unless given.")
    static let strict = Flag(
        "strict", help: "Hold replies until the cut is made, so that it is a point in real time (the default).")
    static let causal = Flag("causal", help: "Don't hold replies: the cut is consistent, but not a point in real time.")
    static let whole = Flag("whole", help: "Abort the snapshot where a part would be missing.")
    static let snapshotID = Argument<UInt64>(
        "id", help: "The snapshot's number, as 'kvctl snapshot list' shows it.", problem: { $0 == 0 ? "a number above 0" : nil })
    static let allowPartial = Flag(
        "allow-partial", help: "Restore although parts are missing; what may be missing is said.")
    static let every = Option<Interval>("every", isRequired: true, placeholder: "interval", help: "How often: 30s, 15m, 1h, 1d.")
    static let keep = Option(
        "keep", default: 24, placeholder: "count", help: "How many are kept.", problem: between(1, 1_000_000))
    static let shelf = Argument<String>("directory", help: "Where the snapshots go, each into a directory of its own.")
    static let firstSnapshot = Argument<String>("before", help: "The directory of a snapshot.")
    static let secondSnapshot = Argument<String>("after", help: "The directory of another one.")
    static let diffKeys = Option(
        "keys", default: 10, help: "How many keys of each kind are named.", problem: between(0, 1_000_000))
    static let picture = Option<String>(
        "output", short: "o", placeholder: "file", help: "Where the picture goes; printed unless given.")
    static let allowMissing = Flag("allow-missing", help: "Collect what there is though parts are gone.")
    static let snapshotTimeout = Option<UInt64>(
        "timeout", placeholder: "ms",
        help: "After this the snapshot ends with what there is. (default: 10 s, and twice what the state takes)",
        problem: { $0 < 1 || $0 > 3_600_000 ? "1 to 3600000 milliseconds" : nil })

    // For RDB files.
    static let rdbFile = Argument<String>("file", help: "An RDB file, as redis-server writes it.")
    static let replace = Flag("replace", help: "Overwrite what is there: keys at an import, the file at an export.")
    static let skipUnsupported = Flag(
        "skip-unsupported", help: "Exit with 0 even though the file has values of modules or other things that can't be taken.")
    static let database = Option<Int>("database", help: "Only the keys of this database.", problem: between(0, 1 << 30))

    // For load.
    static let workload = Option(
        "workload", default: Workload.set, placeholder: "name",
        help: "What is asked: set, get, incr, mixed, or transaction (MULTI, five SETs, EXEC).")
    static let clients = Option("clients", short: "c", default: 50, help: "Connections.", problem: between(1, 10_000))
    static let pipeline = Option(
        "pipeline", short: "P", default: 1, help: "Requests on their way on each connection.", problem: between(1, 10_000))
    static let valueSize = Option(
        "value-size", default: 64, placeholder: "bytes", help: "Size of a value.", problem: between(0, 64 << 20))
    static let keys = Option(
        "keys", short: "r", default: 100_000, help: "How many different keys of 16 bytes are used.",
        problem: between(1, 1_000_000_000))
    static let seconds = Option(
        "seconds", default: 5.0, help: "How long a round lasts.",
        problem: { (seconds: Double) in seconds < 0.1 || seconds > 86_400 ? "0.1 to 86400 seconds" : nil })
    static let requests = Option<Int>(
        "requests", short: "n", help: "How many requests a round has, instead of a time.", problem: between(1, 1_000_000_000_000))
    static let rate = Option<Double>(
        "rate", placeholder: "requests",
        help: "Requests a second, whether earlier ones are answered or not, instead of as many as are answered.",
        problem: { (rate: Double) in rate < 1 || rate > 1e9 ? "1 to 1000000000 requests a second" : nil })
    static let readRatio = Option(
        "read-ratio", default: 0.5, placeholder: "share", help: "Share of reads in 'mixed', 0 to 1.",
        problem: { (share: Double) in share < 0 || share > 1 ? "a share from 0 to 1" : nil })
    static let rounds = Option<Int>("rounds", help: "How many rounds: 1, or 5 with --against.", problem: between(1, 1000))
    static let against = Option<Address>(
        "against", placeholder: "host:port", help: "A second server, loaded alike in rounds in between; the ratio is printed.")
    static let allNodes = Flag(
        "all-nodes", help: "Spread the connections over all nodes of the cluster.")
    static let noFill = Flag("no-fill", help: "Don't set all keys before reading them.")
    static let seed = Option<UInt64>("seed", default: 1, help: "What keys and values are made from.")

    private static func between(_ least: Int, _ most: Int) -> @Sendable (Int) -> String? {
        { $0 < least || $0 > most ? "a number from \(least) to \(most)" : nil }
    }

    enum LogLevel: String, CaseIterable, ArgumentValue { case debug, info, notice, warning, error }

    private static let portProblem: @Sendable (Int) -> String? = { $0 < 1 || $0 > 65535 ? "a port from 1 to 65535" : nil }

    package static let command = ToolCommand<Action>(
        "kvctl", abstract: "Starts, shows, measures and talks to Coracle clusters.",
        discussion: """
            Any other word is sent as a Redis command, to the first node of the cluster in --data that answers or to \
            --server; its reply is printed as redis-cli prints it. A command that is named as a subcommand here goes \
            behind '--'. Options go before the command.

                kvctl cluster up --detach
                kvctl set greeting hello
                kvctl get greeting
                kvctl --server 127.0.0.1:6379 info server
                kvctl -- cluster info
            """,
        version: version, declares: [data, server, json, raw, formatted, three] + Access.options,
        subcommands: [
            ToolCommand(
                "cluster", abstract: "Runs a cluster of kvd processes on this machine.",
                subcommands: [
                    ToolCommand(
                        "up", on: .machine,
                        abstract: "Makes a cluster, or starts it again with its data, and waits for a leader.",
                        discussion: """
                            The first start draws a cluster id and writes cluster.json into --data; later starts find it there. --client-port and \
                            --peer-port give a stopped cluster other ports. In the foreground Ctrl-C stops all nodes; a node that ends by itself is \
                            reported, not restarted. A minority of nodes that can't start is reported, and the others go on.
                            """,
                        declares: [nodes, clientPort, peerPort, httpPort, detach, logLevel, wait, serverOptions], action: .up),
                    ToolCommand(
                        "status", on: .server, abstract: "Shows what every node says of itself.",
                        action: .status),
                    ToolCommand(
                        "down", on: .machine, abstract: "Stops all nodes in order. The data stays.", action: .down),
                    ToolCommand(
                        "stop", on: .machine, abstract: "Stops one node in order; a leader hands over first.", declares: [node],
                        action: .stop),
                    ToolCommand(
                        "kill", on: .machine, abstract: "Ends a node with SIGKILL, as a crash would.", declares: [node],
                        action: .kill),
                    ToolCommand(
                        "pause", on: .machine, abstract: "Stops a node's process with SIGSTOP, as if it hung.", declares: [node],
                        action: .pause),
                    ToolCommand(
                        "resume", on: .machine, abstract: "Lets a paused node go on.", declares: [node], action: .resume),
                    ToolCommand(
                        "start", on: .machine, abstract: "Starts a node that was stopped or killed.", declares: [node, wait],
                        action: .start),
                    ToolCommand(
                        "add", on: .machine, abstract: "Adds a node while the cluster works, and waits until it votes.",
                        declares: [wait], action: .addNode),
                    ToolCommand(
                        "remove", on: .machine, abstract: "Removes a node for good while the cluster works.", declares: [node],
                        action: .removeNode),
                ]),
            ToolCommand(
                "member", abstract: "Shows and changes which nodes a cluster has, wherever they are.",
                subcommands: [
                    ToolCommand(
                        "list", on: .server, abstract: "Lists the members, with what each is and where it is reached.",
                        action: .listMembers),
                    ToolCommand(
                        "add", on: .server, abstract: "Adds a node, and says how it is started.",
                        discussion: """
                            The new node gets an id that no node had before. It gets the data when it runs, and a vote when it is near. The cluster works on \
                            meanwhile.

                                kvctl --server 10.0.0.1:7001 member add 10.0.0.4:7101
                            """,
                        declares: [memberWait, memberAddress], action: .addMember),
                    ToolCommand(
                        "remove", on: .server, abstract: "Removes a node for good.",
                        discussion: "It may run or be lost. Its id never comes back: the machine can come back as a new node.",
                        declares: [node], action: .removeMember),
                    ToolCommand(
                        "replace", on: .server, abstract: "Adds a node, waits until it votes, and removes another one.",
                        discussion:
                            "For a machine that is lost, or is to be given up. Start the new node while this command waits (600 s unless --wait says otherwise).",
                        declares: [memberWait, node, memberAddress], action: .replaceMember),
                ]),
            ToolCommand(
                "status", on: .server, abstract: "Shows role, term, leader, commit, applied, lag and log size of every node.",
                action: .status),
            TopCommand.command,
            ToolCommand(
                "bench", on: .server, abstract: "Loads a server, or two in turn, and prints throughput and latencies.",
                discussion: """
                    Works against any Redis server. Every connection sends a batch of --pipeline requests, waits for its replies and \
                    sends the next; the time of a reply counts from its batch. With --rate, requests come in groups every millisecond, and the time of \
                    a reply counts from when its request was due, though it waited for a connection. 'server us' is the processor time of the loaded servers for one \
                    request, as their INFO tells it. Without --server the local cluster's leader is loaded.

                        kvctl bench --workload get --clients 200
                        kvctl bench --pipeline 16 --against 127.0.0.1:6379
                    """,
                declares: [
                    workload, clients, pipeline, valueSize, keys, seconds, requests, rate, readRatio, rounds, against, allNodes,
                    noFill,
                    seed,
                ], action: .bench),
            ToolCommand(
                "import", on: .server, abstract: "Brings the keys of a Redis RDB file into a cluster.",
                discussion: """
                    Files of all versions of Redis up to 8.12 and of Valkey up to 9 are read. The whole file is checked before the first key is \
                    sent. Libraries of functions come with the keys. Values of modules can't be taken: they are counted, the rest is imported, and \
                    the exit code is 1 unless --skip-unsupported is given. What is there already stays as it is unless --replace is given.

                        redis-cli --rdb dump.rdb && kvctl import dump.rdb
                    """,
                declares: [rdbFile, replace, skipUnsupported, database], action: .importFile),
            ToolCommand(
                "export", on: .server,
                abstract: "Writes the keys and functions of a cluster to an RDB file that redis-server 7.0 and later loads.",
                discussion: """
                    The cluster goes on working meanwhile, so the file is not a picture of one moment: each key has a value that it had at some time \
                    during the export. The file appears when it is complete.
                    """,
                declares: [rdbFile, replace, database], action: .exportFile),
            ToolCommand(
                "transfer-leader", on: .server, abstract: "Hands leadership to another node without a pause.", declares: [to],
                action: .transferLeader),
            ToolCommand(
                "snapshot", abstract: "Takes and checks distributed snapshots.",
                subcommands: [
                    ToolCommand(
                        "take", on: .server, abstract: "Takes a snapshot of a cluster into a directory.",
                        discussion: """
                            Nothing stops, and no leader is needed. The exit code is 0 when the snapshot is complete, and 1 when a part is \
                            missing; what is there is consistent all the same. The directory is made, or is empty; the manifest comes into it \
                            last, so that what was not finished is never taken for a snapshot.
                            """,
                        declares: [from, strict, causal, whole, snapshotTimeout, snapshotDirectory], action: .takeSnapshot),
                    ToolCommand(
                        "fetch", on: .server, abstract: "Collects a snapshot that the nodes still have into a directory.",
                        discussion: """
                            Each node keeps its parts of the last 8 snapshots while it has the disk space, except those that a schedule has stored. \
                            The node that began a snapshot keeps its manifest. The exit code is 0 when \
                            the snapshot is complete and all of it was fetched.
                            """,
                        declares: [allowMissing, snapshotID, snapshotDirectory],
                        action: .fetchSnapshot),
                    ToolCommand(
                        "list", on: .server, abstract: "Lists the snapshots whose parts the nodes still have.",
                        action: .listSnapshots),
                    ToolCommand(
                        "remove", on: .server, abstract: "Removes the nodes' files of a snapshot.",
                        discussion:
                            "Directories that it was fetched into stay. The exit code is 1 when a node may still have its part.",
                        declares: [snapshotID], action: .removeSnapshot),
                    ToolCommand(
                        "schedule", on: .server,
                        abstract: "Takes a snapshot at every interval until it is stopped, and removes old ones.",
                        discussion: """
                            For a service manager: stays in the foreground, ends at SIGTERM. The first one is taken at once. The leader's node begins it, any \
                            other where there is no leader. Each is verified; only then are the nodes' copies and older ones beyond --keep \
                            removed. One that failed removes \
                            nothing. Those with missing parts have '-partial' behind their names and are counted by themselves.

                                kvctl snapshot schedule --every 15m --keep 96 /backups
                            """,
                        declares: [every, keep, strict, causal, snapshotTimeout, shelf],
                        action: .scheduleSnapshots),
                    ToolCommand(
                        "restore", on: .machine, abstract: "Makes the data directory of a new cluster from a snapshot.",
                        discussion: """
                            The new cluster has a cluster id of its own and as many nodes as the old one had, unless --nodes says otherwise. Its \
                            directory is --data, which is made, or is empty. The snapshot is verified first; it stays as it is.

                                kvctl --data ./new snapshot restore backup && kvctl --data ./new cluster up --detach
                            """,
                        declares: [nodes, clientPort, peerPort, allowPartial, snapshotDirectory], action: .restoreSnapshot),
                    ToolCommand(
                        "show", on: .files, abstract: "Shows what is in a snapshot.", declares: [snapshotDirectory],
                        action: .showSnapshot),
                    ToolCommand(
                        "verify", on: .files,
                        abstract: "Checks every file of a snapshot, and what must hold of a consistent cut.",
                        declares: [snapshotDirectory], action: .verifySnapshot),
                    ToolCommand(
                        "diff", on: .files, abstract: "Shows what differs between two snapshots: nodes, and keys.",
                        discussion: """
                            Compared is the data that a restoration of each gives, key by key. The two may be of different clusters: a restored \
                            one and the one that it was restored from.
                            """,
                        declares: [diffKeys, firstSnapshot, secondSnapshot],
                        action: .diffSnapshots),
                    ToolCommand(
                        "diagram", on: .files, abstract: "Draws a snapshot as a space-time picture (SVG).",
                        discussion: """
                            A line for each node with the moment of its record, the markers, what was in flight, and the cut. Times are by the \
                            nodes' own clocks; where those disagree, nodes are moved until no marker arrives before it was sent, and the picture says so.
                            """,
                        declares: [picture, replace, snapshotDirectory],
                        action: .drawSnapshot),
                ]),
            RecoverCommand.command,
            ToolCommand(
                "log", abstract: "Looks at the write-ahead log of a stopped node.",
                subcommands: [
                    ToolCommand(
                        "inspect", on: .files, abstract: "Prints the records and commands of a log and checks all checksums.",
                        discussion: """
                            Nothing is changed. The exit code is 0 when a node would start with this log (an unfinished last frame is cut off \
                            at a start and is no damage), 1 when it would refuse. Times are in UTC. Passwords and their hashes are not shown.
                            """,
                        declares: [directory, brief, commandsOnly, fromIndex, full], action: .inspectLog)
                ]),
        ],
        otherwise: (line, .redisCommand))
}
