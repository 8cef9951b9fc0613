import ArgumentParsing
import Base
import CLinux
import Client
import Glibc

/// `kvctl cluster up`: makes a cluster or starts it again, waits for a leader, and in the foreground stays until Ctrl-C.
struct ClusterUp {
    private let directory: ClusterDirectory
    private let cluster: ClusterFile
    /// The cluster as its file says it, and is to say it.
    private var noted: ClusterFile
    private let isNew: Bool
    private var processes: [Int: NodeProcess] = [:]
    /// Those that don't run yet.
    private var starting: [ClusterFile.Node] = []
    /// Nodes that have ended before the cluster was up, in order, each with what it said.
    private var lost: [(node: Int, words: String)] = []
    /// From when the first node starts.
    private var stop: StopSignals?

    /// The command.
    static func run(_ values: Values) throws(Failure) -> Int32 {
        var up = try ClusterUp(values)
        return try up.run(values)
    }

    private init(_ values: Values) throws(Failure) {
        directory = ClusterDirectory(values[Tool.data])
        let options = values[Tool.serverOptions]
        let request = ClusterFile.Request(
            nodes: values[ifGiven: Tool.nodes], clientPort: values[ifGiven: Tool.clientPort],
            peerPort: values[ifGiven: Tool.peerPort], httpPort: values[ifGiven: Tool.httpPort],
            logLevel: values[ifGiven: Tool.logLevel]?.rawValue, options: options.isEmpty ? nil : options)
        if var present = try directory.fileIfPresent() {
            if let nodes = request.nodes, nodes != present.nodes.count {
                throw .usage(
                    "the cluster in '\(directory.path)' has \(counted(present.nodes.count, "node")), not \(nodes). Omit --nodes to start it. "
                        + "For a cluster of another size, pass a new --data directory, or run 'kvctl snapshot restore --nodes \(nodes)'"
                )
            }
            try present.move(to: request)
            noted = present
            // These do not shape the cluster: they hold for this run.
            present.logLevel = request.logLevel ?? present.logLevel
            present.options = request.options ?? present.options
            cluster = present
            isNew = false
        } else {
            cluster = try ClusterFile(request, clusterID: try ClusterUp.drawClusterID())
            noted = cluster
            isNew = true
            if let node = cluster.nodes.first(where: { !isAbsent(directory.directory(of: $0)) }) {
                throw Failure(
                    "'\(directory.directory(of: node))' exists but cluster.json is missing: a restore was interrupted or the file was lost. "
                        + "kvctl won't create a cluster over existing data. Put the file back (any earlier copy works), or pass another --data directory"
                )
            }
        }
    }

    /// A cluster id that nobody has.
    static func drawClusterID() throws(Failure) -> ClusterID {
        ClusterID(high: try drawNumber(), low: try drawNumber())
    }

    /// A random number.
    static func drawNumber() throws(Failure) -> UInt64 {
        var word: UInt64 = 0
        let count = withUnsafeMutableBytes(of: &word) { getrandom($0.baseAddress, $0.count, 0) }
        if count != 8 { throw .system("can't generate a random number") }
        return word
    }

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
        if running.isEmpty && noted.hasData && !cluster.nodes.contains(where: { directory.hasData($0) }) {
            throw Failure(
                "the cluster in '\(directory.path)' had data, but all its node directories are missing or empty, so it would start "
                    + "with no data. Put the directories back, or restore a snapshot into a new directory. To start from scratch, remove '\(directory.path)' first"
            )
        }
        try ClusterUp.requireFreePorts(of: starting) { _ in "choose other ports with --client-port and --peer-port" }
        try makeDirectory(directory.path)
        let lock = try directory.lock()
        if try directory.fileIfPresent() != noted { try directory.write(noted) }
        stop = StopSignals()
        do throws(Failure) {
            for node in starting { processes[node.id] = try directory.start(node, in: cluster, server: server) }
            close(lock)
            let isQuiet = values[Tool.json]
            if !isQuiet {
                Console.output("\(isNew ? "created" : "found") the cluster in '\(directory.path)', waiting for a leader…\n")
            }
            guard let status = try waitForLeader(seconds: values[Tool.wait]) else {
                stopStarted()
                return 1
            }
            if !noted.hasData {
                noted.hasData = true
                try directory.write(noted)
            }
            Console.output(isQuiet ? StatusText.json(status) : StatusText.table(status) + hints(status, values))
            for (node, words) in lost {
                Console.error(
                    Colour.red.paint("node \(node) failed to start; the other nodes continue without it. ") + words
                        + "\nAfter fixing the problem, run: \(directory.tool) cluster start \(node)\n")
            }
        } catch {
            // What was started here is not left behind half up.
            stopStarted()
            if isNew { directory.removeIfEmpty(cluster) }
            throw error
        }
        return values[Tool.detach] ? 0 : attend()
    }

    /// Checks that nobody listens where nodes are to listen.
    ///
    /// - Parameter advice: what to do, given the option that is about the port.
    static func requireFreePorts(of nodes: [ClusterFile.Node], _ advice: (String) -> String) throws(Failure) {
        for node in nodes {
            try ClusterDirectory.requireFree(
                node.client, purpose: "client port of node \(node.id)", advice: advice("--client-port"))
            try ClusterDirectory.requireFree(node.peer, purpose: "peer port of node \(node.id)", advice: advice("--peer-port"))
        }
    }

    private func hints(_ status: ClusterStatus, _ values: Values) -> String {
        // `swift run` is the way to call it until it is installed.
        let isBuilt = CommandLine.arguments.first.map { $0.contains("/.build/") || $0.hasPrefix(".build/") } ?? false
        var tool = isBuilt ? "swift run -c release kvctl" : "kvctl"
        if values[Tool.data] != Tool.dataDefault { tool += " --data \(shellWord(values[Tool.data]))" }
        let leader = status.leader ?? status.nodes[0]
        var lines = [
            ("redis-cli -p \(leader.client.port)", "connect any Redis client to any node"),
            ("\(tool) set greeting hello", "send a command without redis-cli"),
            ("\(tool) cluster kill \(leader.id)", "crash the leader to see a failover"),
            ("\(tool) cluster status", "show the new leader"),
        ]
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

    /// Waits until a node leads and all that live know it; nil when a stop signal came first. A minority that can't run is no reason to stop
    /// the others; in a new cluster it is, for that begins with all of its nodes.
    private mutating func waitForLeader(seconds: Int) throws(Failure) -> ClusterStatus? {
        let deadline = monotonicNow() + .milliseconds(UInt64(seconds) * 1000)
        while true {
            if takesStopSignal(within: .milliseconds(30)) { return nil }
            for node in cluster.nodes {
                guard let process = processes[node.id] else { continue }
                var code: Int32 = 0
                if waitpid(process.id, &code, WNOHANG) == process.id {
                    processes[node.id] = nil
                    let words = directory.lastWords(of: node, lines: lost.isEmpty ? 5 : 1)
                    lost.append((node.id, "node \(node.id) \(ProcessEnding(status: code).text); \(words)"))
                }
            }
            if !lost.isEmpty && (isNew || !isMajority(processes.count)) {
                throw Failure(lost.map(\.words).joined(separator: "\n"))
            }
            let status = ClusterStatus.gather(directory, cluster, timeout: .milliseconds(300))
            // Whether they have a leader can't be seen, and is no reason to stop them.
            let advice = status.nodes.compactMap { NodeStatus.accessAdvice($0.reason) }
            if let first = advice.first, advice.count >= processes.count {
                Console.error("the nodes are running but denied access to their status. \(first)\n")
                return status
            }
            let isLate = deadline < monotonicNow()
            if let leader = status.leader, (leader.number("commit-index") ?? 0) > 0 {
                let following = status.nodes.count { $0.number("leader") == Int64(leader.id) }
                if following == processes.count || isLate && isMajority(following) { return status }
            }
            if isLate {
                throw Failure(
                    "no leader was elected within \(seconds) s\n" + StatusText.table(status) + ClusterUp.rescue(status)
                        + (lost.isEmpty ? directory.lastWords(of: cluster.nodes[0]) : lost.map(\.words).joined(separator: "\n")))
            }
        }
    }

    /// What is to be done when most nodes have lost their state: waiting does not help.
    private static func rescue(_ status: ClusterStatus) -> String {
        let returning = status.nodes.count { $0.text("standing") == "returning" }
        if returning <= status.nodes.count / 2 { return "" }
        return
            "most nodes lost data and can't resync without a healthy quorum. Put their data directories back, or create a new "
            + "cluster from the node that still has its data: see docs/guides/backup.md\n"
    }

    private func isMajority(_ count: Int) -> Bool { count > cluster.nodes.count / 2 }

    private func takesStopSignal(within time: Nanoseconds) -> Bool { stop?.wait(until: monotonicNow() + time) == true }

    /// The foreground: reports what happens to the nodes until it is told to stop them.
    private mutating func attend() -> Int32 {
        while true {
            if takesStopSignal(within: .milliseconds(200)) {
                Console.output("\nstopping…\n")
                stopAll()
                return 0
            }
            var status: Int32 = 0
            var endings: [pid_t: ProcessEnding] = [:]
            while true {
                let id = waitpid(-1, &status, WNOHANG)
                if id <= 0 { break }
                endings[id] = ProcessEnding(status: status)
            }
            for node in cluster.nodes { report(node, endings) }
            if processes.isEmpty {
                Console.output("all nodes have exited; restart them with '\(directory.tool) cluster up'\n")
                return 1
            }
        }
    }

    /// Says what changed about a node since the last look.
    private mutating func report(_ node: ClusterFile.Node, _ endings: [pid_t: ProcessEnding]) {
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

    private func stopAll() { _ = ClusterCommands.stop(directory, cluster.nodes) }
}
