import ArgumentParsing
import Base
import CLinux
import Client
import Database
import Glibc
import Health
import Posix

/// `kvctl cluster up`: creates or restarts a local cluster and waits for a leader. Without `--detach` it runs until Ctrl-C.
struct ClusterUp {
    private let directory: ClusterDirectory
    private let cluster: ClusterFile
    /// What to store in `cluster.json`: `cluster` without the options that apply only to this start.
    private var stored: ClusterFile
    /// `cluster.json` as this command first read it.
    private let found: ClusterFile?
    private var isNew: Bool { found == nil }
    private var processes: [Int: NodeProcess] = [:]
    /// The nodes that this command starts.
    private var starting: [ClusterFile.Node] = []
    /// Nodes that exited before the cluster was up, in order, with the end of their logs.
    private var exited: [(node: Int, message: String)] = []
    /// Set just before the first node starts.
    private var stop: StopSignals?

    static func run(_ values: Values) throws(Failure) -> Int32 {
        var up = try ClusterUp(values)
        return try up.run(values)
    }

    private init(_ values: Values) throws(Failure) {
        directory = ClusterDirectory(values[Tool.data])
        let options = values[Tool.serverOptions]
        let request = ClusterFile.Request(
            nodes: values[ifGiven: Tool.nodes], shards: values[ifGiven: Tool.shards],
            clientPort: values[ifGiven: Tool.clientPort],
            peerPort: values[ifGiven: Tool.peerPort], httpPort: values[ifGiven: Tool.httpPort],
            clusterPort: values[ifGiven: Tool.clusterPort], sentinelPort: values[ifGiven: Tool.sentinelPort],
            logLevel: values[ifGiven: Tool.logLevel]?.rawValue, options: options.isEmpty ? nil : options)
        found = try directory.fileIfPresent()
        if var present = found {
            try present.requireSize(of: request, in: directory.path)
            try present.move(to: request)
            present.raiseHold(to: try UpgradeCommand.requestedHold(values))
            stored = present
            // These options apply only to this start and are not stored.
            present.logLevel = request.logLevel ?? present.logLevel
            present.options = request.options ?? present.options
            cluster = present
        } else {
            stored = try ClusterFile(request, clusterID: ClusterUp.generateClusterID())
            stored.holdVersion = try UpgradeCommand.requestedHold(values)
            cluster = stored
            if let node = cluster.nodes.first(where: { !isAbsent(directory.directory(of: $0)) }) {
                throw Failure(
                    "'\(directory.directory(of: node))' exists but there is no cluster.json: a restore was interrupted or the file was lost. "
                        + "kvctl won't create a cluster over existing data. Put the file back (any earlier copy works), or pass another --data directory"
                )
            }
        }
    }

    static func generateClusterID() -> ClusterID { ClusterID(high: SystemClock.entropy(), low: SystemClock.entropy()) }

    private mutating func run(_ values: Values) throws(Failure) -> Int32 {
        let server = try ClusterDirectory.serverPath()
        let running = try directory.running(cluster.nodes)
        if running.count == cluster.nodes.count {
            let names = running.map { "node \($0.0.id)" }.joined(separator: ", ")
            throw Failure(
                "the cluster in '\(directory.path)' is already running (\(names)); see '\(directory.tool) cluster status', or stop it with "
                    + "'\(directory.tool) cluster down'")
        }
        for (node, process) in running { processes[node.id] = process }
        starting = cluster.nodes.filter { processes[$0.id] == nil }
        if running.isEmpty && stored.hasData && !cluster.nodes.contains(where: { directory.hasData($0) }) {
            throw Failure(
                "the cluster in '\(directory.path)' had data, but all its node directories are missing or empty, so it would start "
                    + "with no data. Put the directories back, or restore a snapshot into a new directory. To start from scratch, remove '\(directory.path)' first"
            )
        }
        if cluster.shardCount != nil && stored.hasData { try requireDataInEveryShard() }
        try cluster.requireDistinctListeners()
        try ClusterUp.requireFreePorts(of: starting) { _ in "choose other ports with --client-port and --peer-port" }
        for node in starting { try cluster.requireFreeListeners(of: node) }
        try makeDirectory(directory.path)
        let lock = try directory.lock()
        try requireNoChange()
        if found != stored { try directory.write(stored) }
        stop = StopSignals()
        do throws(Failure) {
            for node in starting { processes[node.id] = try directory.start(node, in: cluster, server: server) }
            close(lock)
            let isQuiet = values[Tool.json]
            if !isQuiet {
                let awaited: String = cluster.shardCount.map { "its \($0) shards" } ?? "a leader"
                Console.output("\(isNew ? "created" : "found") the cluster in '\(directory.path)', waiting for \(awaited)…\n")
            }
            guard let status = try waitForLeader(seconds: values[Tool.wait])?.withSlots() else {
                stopStarted()
                return 1
            }
            if !stored.hasData {
                stored.hasData = true
                try directory.write(stored)
            }
            if let stop, case let edits = RuleOptions.edits(ofClusterUp: values), !edits.isEmpty {
                _ = try RuleUpdate(service: try ShardService(values), stop: stop, isShown: !isQuiet).apply(edits)
            }
            // Only the nodes' own warnings are final: links are still opening, and a new cluster has no backup.
            let kinds: [FindingKind] = [
                .outOfMemory, .replicasDisagree, .memoryLow, .diskLow, .storageProblem, .upgradeHeld, .openAccess,
            ]
            let warnings: String = FindingText.text(status.assessment.findings.filter { kinds.contains($0.kind) }, status)
            Report(StatusText.fields(status), text: StatusText.table(status) + warnings + hints(status, values)).print(values)
            if let hold = try UpgradeCommand.requestedHold(values), !isNew,
                !status.assessment.findings.contains(where: { $0.kind == .upgradeHeld })
            {
                Console.error(
                    "warning: the cluster is not held, so --hold-version \(hold) keeps no way back to an older release\n")
            }
            if cluster.options != stored.options {
                Console.error(
                    "the options after '--' apply only to this start, not to 'cluster start' or a later 'cluster up'; to keep them, "
                        + "edit \"options\" in '\(directory.path)/cluster.json'\n")
            }
            if cluster.isLastShardPending {
                Console.error(
                    "shard \(cluster.shards.count - 1) was being added or removed; to finish that, run '\(directory.tool) cluster "
                        + "add-shard' or 'remove-shard'\n")
            }
            for (node, message) in exited {
                Console.error(
                    Colour.red.paint("node \(node) failed to start; the other nodes continue without it. ") + message
                        + "\nAfter fixing the problem, run: \(directory.tool) cluster start \(node)\n")
            }
        } catch {
            // Don't leave a half-started cluster behind.
            stopStarted()
            if isNew { directory.removeIfEmpty(cluster) }
            throw error
        }
        return values[Tool.detach] ? 0 : supervise()
    }

    /// Repeats the checks under the lock. Overwriting a newer `cluster.json` or pid file would hide running nodes from kvctl.
    private func requireNoChange() throws(Failure) {
        if try directory.fileIfPresent() != found || starting.contains(where: { directory.process(of: $0) != nil }) {
            throw Failure("another kvctl has changed the cluster meanwhile; see '\(directory.tool) cluster status'")
        }
    }

    /// A shard that starts empty gets another identity, and the other shards never accept it.
    private func requireDataInEveryShard() throws(Failure) {
        for shard in cluster.settledShards where !cluster.nodes(in: shard).contains(where: directory.hasData) {
            throw Failure(
                "shard \(shard) of the cluster in '\(directory.path)' had data, but all its node directories are missing or empty. "
                    + "Put them back. To run the other shards without it, start each of their nodes with '\(directory.tool) cluster start NODE'"
            )
        }
    }

    /// Checks that the nodes' ports are free.
    ///
    /// - Parameter advice: returns the hint for the error message, given the option that sets the port.
    static func requireFreePorts(of nodes: [ClusterFile.Node], _ advice: (String) -> String) throws(Failure) {
        for node in nodes {
            try ClusterDirectory.requireFree(
                node.client, purpose: "client port of node \(node.id)", advice: advice("--client-port"))
            try ClusterDirectory.requireFree(node.peer, purpose: "peer port of node \(node.id)", advice: advice("--peer-port"))
        }
    }

    private func hints(_ status: ClusterStatus, _ values: Values) -> String {
        // A binary under .build is not installed. `swift run` would rebuild it if its traits differ.
        let isBuilt = CommandLine.arguments.first.map { $0.contains("/.build/") || $0.hasPrefix(".build/") } ?? false
        var tool = isBuilt ? ".build/release/kvctl" : "kvctl"
        if values[Tool.data] != Tool.dataDefault { tool += " --data \(shellWord(values[Tool.data]))" }
        let leader = status.leader ?? status.nodes[0]
        var lines = [
            ("redis-cli -p \(leader.client.port)", "connect any Redis client to any node"),
            ("\(tool) set greeting hello", "send a command without redis-cli"),
        ]
        // A smaller cluster has no quorum without its leader.
        let offset: Int = cluster.nodes.first { $0.id == leader.id }?.portOffset ?? 0
        if cluster.nodes(in: .first).count >= 3 {
            lines.append(("\(tool) cluster kill \(leader.id)", "crash the leader to see a failover"))
            lines.append(("\(tool) cluster status", "show the new leader"))
        }
        if let port = cluster.clusterPort {
            lines.append(("redis-cli -c -p \(port + offset)", "connect a Redis Cluster client"))
        }
        if let port = cluster.sentinelPort {
            lines.append(("redis-cli -p \(port + offset) sentinel masters", "ask a Sentinel"))
        }
        if let page = cluster.nodes.first.flatMap(cluster.http) {
            lines.append(("http://\(page)/", "open the live dashboard"))
        }
        if values[Tool.detach] { lines.append(("\(tool) cluster down", "stop the cluster and keep its data")) }
        let width = lines.map { $0.0.count }.max() ?? 0
        var text = "\nTry next:\n"
        for (command, meaning) in lines {
            text +=
                "    " + command + String(repeating: " ", count: width - command.count + 3) + Colour.faint.paint(meaning) + "\n"
        }
        return values[Tool.detach] ? text : text + "Ctrl-C stops the cluster. Its data is kept in '\(values[Tool.data])'.\n"
    }

    /// Waits until there is a leader of each shard that all running nodes know. Returns nil if a stop signal arrives first.
    ///
    /// An existing cluster tolerates a minority of nodes that fail to start. A new cluster needs all of them.
    private mutating func waitForLeader(seconds: Int) throws(Failure) -> ClusterStatus? {
        var patience: Patience = Patience(seconds: seconds)
        var bar: ProgressBar = ProgressBar("node", isWanted: true)
        defer { bar.clear() }
        while true {
            if takesStopSignal(within: .milliseconds(30)) { return nil }
            for node in cluster.nodes {
                guard let process = processes[node.id] else { continue }
                if let ending = ProcessExit.reap(process.id) {
                    processes[node.id] = nil
                    let message = directory.logTail(of: node, lines: exited.isEmpty ? 5 : 1)
                    exited.append((node.id, "node \(node.id) \(ending.text); \(message)"))
                }
            }
            if !exited.isEmpty && (isNew || !cluster.settledShards.allSatisfy { isMajority(runningCount(in: $0), of: $0) }) {
                throw Failure(exited.map(\.message).joined(separator: "\n"))
            }
            let status = ClusterStatus.query(directory, cluster, timeout: .milliseconds(300))
            // Without access to the status, kvctl can't see whether there is a leader, but that is no reason to stop the nodes.
            let advice = status.nodes.compactMap { $0.failure?.accessAdvice }
            if let first = advice.first, advice.count >= processes.count {
                Console.error("the nodes are running but denied access to their status. \(first)\n")
                if cluster.options.contains(where: { $0.hasPrefix("--reset-user") }) {
                    Console.error("a reset takes effect only if the cluster has run without the option since the last one\n")
                }
                return status
            }
            let loading: [String] = status.nodes.compactMap { node in node.loadingProgress.map { "\(node.id) \($0)" } }
            if let first = loading.first { bar.show(status: first) }
            let isPastDeadline: Bool = patience.isExhausted { loading }
            let leaderless: ShardID? = cluster.settledShards.first { !hasLeader($0, status, needsAllNodes: !isPastDeadline) }
            let problem: String? = leaderless == nil ? routingProblem(status, needsAllNodes: !isPastDeadline) : nil
            if leaderless == nil && problem == nil { return status }
            if isPastDeadline {
                let shard: ShardID = leaderless ?? .first
                let summary: String =
                    problem.map { "the shards did not serve within \(seconds) s: \($0)" }
                    ?? "no leader was elected \(cluster.shardCount == nil ? "" : "in shard \(shard) ")within \(seconds) s"
                let logs: [String] =
                    exited.isEmpty ? cluster.nodes(in: shard).prefix(1).map { directory.logTail(of: $0) } : exited.map(\.message)
                throw Failure(
                    summary + "\n" + StatusText.table(status) + ClusterUp.dataLossAdvice(status.group(shard))
                        + logs.joined(separator: "\n"))
            }
        }
    }

    private func hasLeader(_ shard: ShardID, _ status: ClusterStatus, needsAllNodes: Bool) -> Bool {
        let group: ClusterStatus = status.group(shard)
        guard let leader = group.leader, (leader.number("commit-index") ?? 0) > 0 else { return false }
        let following: Int = group.nodes.count { $0.number("leader") == Int64(leader.id) }
        return needsAllNodes ? following == runningCount(in: shard) : isMajority(following, of: shard)
    }

    /// Why a node can't yet serve the keys of all shards; nil if the running nodes can.
    private func routingProblem(_ status: ClusterStatus, needsAllNodes: Bool) -> String? {
        if cluster.shardCount == nil { return nil }
        for node in status.nodes where node.state == .running && (needsAllNodes || node.isLeader) {
            if !cluster.settledShards.contains(status.shard(of: node)) { continue }
            if let shard = (try? ShardListing.all(at: node.client))?.first(where: { $0.leader == nil }) {
                return "node \(node.id) knows no leader of shard \(shard.shard)"
            }
            // A shard serves only once it has stored the members of all others, and DBSIZE asks every shard.
            guard let reply = try? Connection(to: node.client).ask(["DBSIZE"], deadline: monotonicNow() + .milliseconds(1000))
            else { return "node \(node.id) did not answer DBSIZE" }
            if reply.isError, let text = reply.text, !reply.hasCode(.noAuthentication, .noPermission) {
                return "node \(node.id): \(text)"
            }
        }
        return nil
    }

    private func runningCount(in shard: ShardID) -> Int { cluster.nodes(in: shard).count { processes[$0.id] != nil } }

    /// Advice for when most nodes have lost data, because waiting longer won't elect a leader.
    private static func dataLossAdvice(_ status: ClusterStatus) -> String {
        let returning = status.nodes.count { $0.text("standing") == "returning" }
        if returning <= status.nodes.count / 2 { return "" }
        return
            "most nodes lost data and can't resync without a healthy quorum. Put their data directories back, or create a new "
            + "cluster from the node that still has its data: see \"Most disks are lost\" in docs/guides/troubleshooting.md\n"
    }

    private func isMajority(_ count: Int, of shard: ShardID) -> Bool { count > cluster.nodes(in: shard).count / 2 }

    private func takesStopSignal(within time: Nanoseconds) -> Bool { stop?.wait(until: monotonicNow() + time) == true }

    /// Foreground mode: reports nodes that exit or restart, until a stop signal arrives.
    private mutating func supervise() -> Int32 {
        while true {
            if takesStopSignal(within: .milliseconds(200)) {
                Console.output("\nstopping…\n")
                stopAll()
                return 0
            }
            let endings: [pid_t: ProcessExit] = ProcessExit.reapAll()
            for node in cluster.nodes { report(node, endings) }
            if processes.isEmpty {
                Console.output("all nodes have exited; restart them with '\(directory.tool) cluster up'\n")
                return 1
            }
        }
    }

    /// Reports whether a node exited or restarted since the last check.
    private mutating func report(_ node: ClusterFile.Node, _ endings: [pid_t: ProcessExit]) {
        if let process = processes[node.id], process.state == .stopped {
            processes[node.id] = nil
            let how = endings[process.id]?.text ?? "exited"
            Console.error(
                Colour.red.paint("node \(node.id) (pid \(process.id)) \(how)")
                    + "; start it with '\(directory.tool) cluster start \(node.id)'\n")
        }
        if processes[node.id] == nil, let process = directory.process(of: node) {
            processes[node.id] = process
            Console.output("node \(node.id) is running again (pid \(process.id))\n")
        }
    }

    private func stopStarted() { _ = ClusterCommands.stop(directory, starting) }

    /// Nodes may have been added since the start.
    private func stopAll() { _ = ClusterCommands.stop(directory, ((try? directory.file()) ?? cluster).nodes) }
}
