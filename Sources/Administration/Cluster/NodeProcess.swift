import Base
import CLinux
import Client
import Glibc
import Posix

/// A local `kvd` process. The kernel reuses pids, so the process is identified by its pid together with its start time.
package struct NodeProcess: Equatable, Sendable {
    package var id: pid_t
    /// The start time in clock ticks since boot: field 22 of /proc/ID/stat.
    package var startTicks: UInt64

    /// The state of a process.
    package enum State: String, Sendable {
        case running
        /// Stopped by SIGSTOP.
        case paused
        /// Killed or exiting, but still holding its ports and files. This can take a while for a process with much memory.
        case ending
        /// The process no longer exists.
        case stopped
    }

    /// Nil if no process with this pid is running.
    package init?(id: pid_t) {
        guard let procStat = NodeProcess.procStat(of: id), procStat.state != .stopped else { return nil }
        self.id = id
        startTicks = procStat.startTicks
    }

    /// Parses the format of `text`.
    package init?(text: String) {
        let words = text.split { $0 == " " || $0 == "\n" }
        guard words.count == 2, let id = pid_t(words[0]), id > 1, let ticks = UInt64(words[1]) else { return nil }
        self.id = id
        startTicks = ticks
    }

    /// The content of the node's `.pid` file.
    package var text: String { "\(id) \(startTicks)\n" }

    package var state: State {
        guard let procStat = NodeProcess.procStat(of: id) else {
            // /proc may hide other users' processes (hidepid). EPERM from a null signal shows that the process exists.
            return kill(id, 0) != 0 && errno == EPERM ? .running : .stopped
        }
        return procStat.startTicks == startTicks ? procStat.state : .stopped
    }

    /// Whether the process uses a different data directory. If so, `directory` is a copy whose pid file points to the original's
    /// process. False if that can't be determined.
    fileprivate func runs(elsewhereThan directory: String) -> Bool {
        guard let bytes = try? readFile("/proc/\(id)/cmdline") else { return false }
        let words = bytes.split(separator: 0, omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
        guard let option = words.firstIndex(of: "--data"), option + 1 < words.count else { return false }
        let path = words[option + 1]
        var (actual, expected) = (Glibc.stat(), Glibc.stat())
        guard stat(path.hasPrefix("/") ? path : "/proc/\(id)/cwd/\(path)", &actual) == 0, stat(directory, &expected) == 0 else {
            return false
        }
        return actual.st_ino != expected.st_ino || actual.st_dev != expected.st_dev
    }

    /// Its I/O counters, which change while it reads or writes. Empty if the kernel doesn't show them.
    var ioCounters: [String] {
        guard let bytes = try? readFile("/proc/\(id)/io") else { return [] }
        return [String(decoding: bytes, as: UTF8.self)]
    }

    /// Sends a signal; false when the process is gone.
    @discardableResult
    package func signal(_ number: Int32) -> Bool { state != .stopped && kill(id, number) == 0 }

    private static func procStat(of id: pid_t) -> Stat? {
        guard let bytes = try? readFile("/proc/\(id)/stat") else { return nil }
        return Stat(line: String(decoding: bytes, as: UTF8.self))
    }

    /// The fields of /proc/ID/stat that kvctl needs.
    package struct Stat: Equatable, Sendable {
        package var state: State
        package var startTicks: UInt64
        /// PF_EXITING: the thread is exiting.
        private static let exiting: UInt64 = 4

        /// Parses the line. Its second field is the process name, which may contain any character.
        package init?(line text: String) {
            guard let close = text.lastIndex(of: ")") else { return nil }
            let fields = text[text.index(after: close)...].split(separator: " ")
            guard fields.count > 28, let letter = fields[0].first, let flags = UInt64(fields[6]), let threads = Int(fields[17]),
                let ticks = UInt64(fields[19]), let pending = UInt64(fields[28])
            else { return nil }
            startTicks = ticks
            // The state letter, flags and signals describe only the main thread. Ports and files stay open until the last thread
            // exits, and that thread may still be waiting for the disk.
            let isKilled = pending & 1 << (UInt64(SIGKILL) - 1) != 0 || flags & Stat.exiting != 0
            switch letter {
            case "Z", "X": state = threads > 1 ? .ending : .stopped
            case _ where isKilled: state = .ending
            case "T", "t": state = .paused
            default: state = .running
            }
        }
    }
}

extension ClusterDirectory {
    /// The nodes that are running. Waits for exiting processes first, so that the caller can reuse their ports and files.
    ///
    /// - Throws: if a pid file can't be read, because that node may be running.
    func running(_ nodes: [ClusterFile.Node]) throws(Failure) -> [(node: ClusterFile.Node, process: NodeProcess)] {
        // Allow a grace period: the kernel marks a killed process with a delay, and a node exits shortly after its last reply.
        let graceEnd = monotonicNow() + .milliseconds(250)
        let limit = monotonicNow() + ClusterCommands.teardownTimeout
        while true {
            var found: [(node: ClusterFile.Node, process: NodeProcess)] = []
            for node in nodes { if let process = try pidFileProcess(of: node) { found.append((node, process)) } }
            let isEnding = found.contains { $0.process.state == .ending }
            if found.isEmpty || monotonicNow() > (isEnding ? limit : graceEnd) { return found }
            poll(nil, 0, 5)
        }
    }

    /// The process in the node's pid file, if it is still alive.
    func process(of node: ClusterFile.Node) -> NodeProcess? { (try? pidFileProcess(of: node)) ?? nil }

    private func pidFileProcess(of node: ClusterFile.Node) throws(Failure) -> NodeProcess? {
        guard let bytes = try readFile(processPath(of: node)),
            let process = NodeProcess(text: String(decoding: bytes, as: UTF8.self)), process.state != .stopped,
            !process.runs(elsewhereThan: directory(of: node))
        else { return nil }
        return process
    }

    /// The path of the `kvd` binary next to this one.
    static func serverPath() throws(Failure) -> String {
        var buffer = [CChar](repeating: 0, count: 4096)
        let count = readlink("/proc/self/exe", &buffer, buffer.count - 1)
        if count <= 0 { throw .system("can't find the path of the kvctl binary") }
        let own = String(decoding: buffer[..<count].map { UInt8(bitPattern: $0) }, as: UTF8.self)
        let path = own[..<(own.lastIndex(of: "/") ?? own.startIndex)] + "/kvd"
        if access(String(path), X_OK) != 0 {
            throw Failure("kvd was not found next to kvctl ('\(path)'); build it with 'swift build -c release --product kvd'")
        }
        return String(path)
    }

    /// The `kvd` arguments for a node.
    func arguments(of node: ClusterFile.Node, in cluster: ClusterFile) -> [String] {
        let listeners: [String] = cluster.listeners(of: node).flatMap { ["--\($0.name)-listen", "\($0.address)"] }
        let http: [String] = cluster.http(of: node).map { ["--http", "\($0)"] } ?? []
        let hold: [String] = cluster.holdVersion.map { ["--hold-version", "\($0)"] } ?? []
        return [
            "--id", "\(node.id)", "--cluster-id", cluster.clusterID, "--data", directory(of: node), "--listen",
            "\(node.client)", "--peer-listen", "\(node.peer)", "--log-level", cluster.logLevel,
        ] + cluster.peerOptions(of: node) + http + listeners + hold + cluster.options
    }

    /// Starts a node. The caller holds the directory's lock, and has checked under it that the node is stopped.
    func start(_ node: ClusterFile.Node, in cluster: ClusterFile, server: String) throws(Failure) -> NodeProcess {
        // KVD_ variables configure one node. Here they would give all nodes the same ports, or another cluster's settings.
        var child: GatedChild = try GatedChild(
            "node \(node.id)", arguments: [server] + arguments(of: node, in: cluster),
            environment: processEnvironment().filter { !$0.hasPrefix("KVD_") }, log: logPath(of: node))
        guard let process = NodeProcess(id: child.id) else {
            throw Failure("the new process of node \(node.id) was killed, or /proc is not mounted; check that and try again")
        }
        // The pid file comes first, because kvctl can neither see nor stop a node without one.
        try writeFile(processPath(of: node), Array(process.text.utf8))
        try child.release()
        return process
    }

    /// The last lines of a node's log, to explain why it exited.
    func logTail(of node: ClusterFile.Node, lines: Int = 5) -> String {
        let path = logPath(of: node)
        guard let bytes = try? readFile(path), !bytes.isEmpty else { return "its log '\(path)' is empty" }
        let text = String(decoding: bytes.suffix(16 << 10), as: UTF8.self)
        let last = text.split(separator: "\n").suffix(lines).map { "    " + $0 }
        return "last lines of its log '\(path)':\n" + last.joined(separator: "\n")
    }

    /// Checks that a local port is free.
    ///
    /// - Throws: a failure that names the port and its purpose, followed by `advice`.
    static func requireFree(_ address: Address, purpose: String, advice: String) throws(Failure) {
        for each in try address.resolved() {
            do throws(PosixError) { try BoundSocket(each).tryListening() } catch {
                switch error {
                // A node skips resolved addresses that this machine does not have, and reports an error itself if none is left.
                case .listen(_, let code) where BoundSocket.isAddressUnavailable(code): continue
                case .listen(_, EADDRINUSE):
                    throw Failure("\(address) (\(purpose)) is already in use; \(advice)")
                case .listen(_, let code): throw .system("can't listen on \(address) (\(purpose))", code)
                default: throw Failure("\(error)")
                }
            }
        }
    }
}
