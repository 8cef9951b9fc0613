import ArgumentParsing
import Base
import CLinux
import Client
import Glibc

/// `kvctl cluster …`: a cluster of `kvd` processes on this machine.
enum ClusterCommands {
    /// How long a node may do no I/O after SIGTERM: more than its own limit for a graceful shutdown. A node with damaged files
    /// writes a state file first, which may take minutes.
    static let stopTimeout = Nanoseconds.milliseconds(15_000)
    /// How much longer the kernel may take to free the memory of a process that has exited or was killed.
    static let teardownTimeout: Nanoseconds = .milliseconds(60_000)

    /// The node selected by the `<node>` argument.
    static func node(_ values: Values, _ cluster: ClusterFile) throws(Failure) -> ClusterFile.Node {
        let id = values[Tool.node]
        guard let node = cluster.nodes.first(where: { $0.id == id }) else {
            throw .usage("there is no node \(id): this cluster has \(cluster.nodeNames)")
        }
        return node
    }

    /// `down`: stops every node, with SIGKILL if it does not exit in time.
    static func down(_ values: Values) throws(Failure) -> Int32 {
        let directory = ClusterDirectory(values[Tool.data])
        let cluster = try directory.file()
        let running = cluster.nodes.filter { directory.process(of: $0) != nil }
        if running.isEmpty {
            Console.output("no node is running\n")
            return 0
        }
        return stop(directory, running) ? 0 : 1
    }

    /// `stop N`: like `down`, for one node.
    static func stopOne(_ values: Values) throws(Failure) -> Int32 {
        let directory = ClusterDirectory(values[Tool.data])
        let node = try node(values, try directory.file())
        if directory.process(of: node) == nil { Console.output("node \(node.id) is not running\n") }
        return stop(directory, [node]) ? 0 : 1
    }

    /// Sends SIGTERM to the nodes, waits, and reports how each exited. Returns true if all exited cleanly.
    static func stop(_ directory: ClusterDirectory, _ nodes: [ClusterFile.Node], isShown: Bool = true) -> Bool {
        var left: [(node: ClusterFile.Node, process: NodeProcess)] = []
        for node in nodes {
            guard let process = directory.process(of: node) else { continue }
            process.signal(SIGTERM)
            // A paused process handles the signal only after it resumes.
            if process.state == .paused { process.signal(SIGCONT) }
            left.append((node, process))
        }
        var running: Patience = Patience(stopTimeout)
        var deadline: Instant = .never
        var allGood = true
        while !left.isEmpty {
            let endings: [pid_t: ProcessExit] = ProcessExit.reapAll()
            if deadline == .never, running.isExhausted(progress: { left.flatMap { $0.process.ioCounters } }) {
                deadline = monotonicNow()
            }
            left = left.filter { node, process in
                if process.state == .stopped {
                    let ending = endings[process.id]
                    if let ending, !ending.isGood { allGood = false }
                    let how: String = ending.map { $0.isGood ? "stopped" : $0.text } ?? "stopped"
                    if isShown { Console.output("node \(node.id) (pid \(process.id)) \(how)\n") }
                    return false
                }
                let late: Bool =
                    deadline != .never
                    && monotonicNow()
                        >= (process.state == .running || process.state == .paused ? deadline : deadline + teardownTimeout)
                if late {
                    process.signal(SIGKILL)
                    allGood = false
                    Console.error(
                        "node \(node.id) (pid \(process.id)) did not exit within \(stopTimeout.rawValue / 1_000_000_000) s and was killed\n"
                    )
                }
                return !late
            }
            if !left.isEmpty { poll(nil, 0, 10) }
        }
        return allGood
    }

    /// `kill N`: simulates a crash with SIGKILL.
    static func kill(_ values: Values) throws(Failure) -> Int32 {
        try signal(values, SIGKILL, "killed") { $0 == .stopped }
    }

    /// `pause N`: simulates a hung machine with SIGSTOP.
    static func pause(_ values: Values) throws(Failure) -> Int32 {
        try signal(values, SIGSTOP, "paused") { $0 != .running }
    }

    /// `resume N`: resumes a paused node with SIGCONT.
    static func resume(_ values: Values) throws(Failure) -> Int32 {
        try signal(values, SIGCONT, "resumed") { $0 != .paused }
    }

    private static func signal(
        _ values: Values, _ number: Int32, _ done: String, until reached: (NodeProcess.State) -> Bool
    ) throws(Failure) -> Int32 {
        let directory = ClusterDirectory(values[Tool.data])
        let cluster = try directory.file()
        let node = try node(values, cluster)
        guard let process = directory.process(of: node) else {
            throw Failure("node \(node.id) is not running; start it with '\(directory.tool) cluster start \(node.id)'")
        }
        process.signal(number)
        let deadline = monotonicNow() + .milliseconds(5000)
        while !reached(process.state) {
            if deadline + (number == SIGKILL ? teardownTimeout : Nanoseconds(0)) < monotonicNow() {
                throw Failure("node \(node.id) (pid \(process.id)) is still \(process.state.rawValue)")
            }
            poll(nil, 0, 5)
        }
        Console.output("node \(node.id) (pid \(process.id)) \(done)\n")
        return 0
    }

    /// `start N`: restarts a node and waits until it responds.
    static func start(_ values: Values) throws(Failure) -> Int32 {
        let directory = ClusterDirectory(values[Tool.data])
        // Report a missing cluster before the lock file is created.
        _ = try directory.file()
        let lock = try directory.lock()
        defer { close(lock) }
        let found: ClusterFile = try directory.file()
        let cluster: ClusterFile = try found.withHoldOfEnvironment()
        let node = try node(values, cluster)
        if let (_, process) = try directory.running([node]).first {
            throw Failure("node \(node.id) is already \(process.state.rawValue) (pid \(process.id))")
        }
        try ClusterUp.requireFreePorts(of: [node]) {
            "stop the program that uses it, or move the cluster to other ports: '\(directory.tool) cluster down', then '\(directory.tool) cluster up \($0) PORT'"
        }
        try cluster.requireFreeListeners(of: node)
        if cluster != found { try directory.write(cluster) }
        let process = try directory.start(node, in: cluster, server: try ClusterDirectory.serverPath())
        var patience: Patience = Patience(seconds: values[Tool.wait])
        var bar: ProgressBar = ProgressBar("node \(node.id)", isWanted: true)
        defer { bar.clear() }
        while true {
            var status = NodeStatus(id: node.id, client: node.client, peer: node.peer, process: process.id, state: .running)
            status.ask(timeout: .milliseconds(500))
            if status.state == .running { break }
            if let ending = ProcessExit.reap(process.id) {
                throw Failure("node \(node.id) \(ending.text); \(directory.logTail(of: node))")
            }
            if let progress = status.loadingProgress { bar.show(status: progress) }
            if patience.isExhausted(progress: { [status].compactMap(\.loadingProgress) }) {
                throw Failure(
                    "node \(node.id) (pid \(process.id)) is running but not responding yet; \(directory.logTail(of: node))")
            }
            poll(nil, 0, 20)
        }
        bar.clear()
        Console.output("node \(node.id) started (pid \(process.id))\n")
        return 0
    }
}

/// How a process exited, decoded from its wait status.
struct ProcessExit: Equatable {
    let isGood: Bool
    let text: String

    init(status: Int32) {
        let signal = status & 0x7F
        let code = (status >> 8) & 0xFF
        isGood = status == 0
        if signal != 0 {
            text = "was killed by signal \(signal) (\(String(cString: strsignal(signal))))"
        } else {
            text = "exited with code \(code)"
        }
    }

    /// Nil if the child has not exited.
    static func reap(_ child: pid_t) -> ProcessExit? {
        var status: Int32 = 0
        return waitpid(child, &status, WNOHANG) == child ? ProcessExit(status: status) : nil
    }

    /// The children that have exited, which otherwise stay zombies.
    static func reapAll() -> [pid_t: ProcessExit] {
        var status: Int32 = 0
        var endings: [pid_t: ProcessExit] = [:]
        while case let id = waitpid(-1, &status, WNOHANG), id > 0 { endings[id] = ProcessExit(status: status) }
        return endings
    }
}
