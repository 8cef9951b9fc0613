import Base
import CLinux
import Client
import Glibc
import Posix

/// A `kvd` process of this machine. A process id alone may have been given to another program since, so the start time goes
/// with it: the two together name one process for ever.
package struct NodeProcess: Equatable, Sendable {
    package var id: pid_t
    /// Ticks since the machine started, field 22 of /proc/ID/stat.
    package var startTicks: UInt64

    /// What a process is doing.
    package enum State: String, Sendable {
        case running
        /// Stopped by SIGSTOP.
        case paused
        /// Killed, or at its end, and not gone: until then it has its ports and files. That takes a while when it has much memory.
        case ending
        /// There is no such process (any more).
        case stopped
    }

    /// A process that runs now; nil when there is none with this id.
    package init?(id: pid_t) {
        guard let facts = NodeProcess.facts(of: id), facts.state != .stopped else { return nil }
        self.id = id
        startTicks = facts.startTicks
    }

    /// Reads what `text` gives.
    package init?(text: String) {
        let words = text.split { $0 == " " || $0 == "\n" }
        guard words.count == 2, let id = pid_t(words[0]), id > 1, let ticks = UInt64(words[1]) else { return nil }
        self.id = id
        startTicks = ticks
    }

    /// As it stands in the node's `.pid` file.
    package var text: String { "\(id) \(startTicks)\n" }

    /// What it is doing now.
    package var state: State {
        guard let facts = NodeProcess.facts(of: id) else {
            // /proc may hide the processes of others (hidepid); there is one all the same when we may not send it a signal.
            return kill(id, 0) != 0 && errno == EPERM ? .running : .stopped
        }
        return facts.startTicks == startTicks ? facts.state : .stopped
    }

    /// Whether it has another data directory than this: then the directory is a copy, and the process belongs to the original. False where that is
    /// not to be seen.
    fileprivate func runs(elsewhereThan directory: String) -> Bool {
        guard let bytes = try? readFile("/proc/\(id)/cmdline") else { return false }
        let words = bytes.split(separator: 0, omittingEmptySubsequences: false).map { String(decoding: $0, as: UTF8.self) }
        guard let option = words.firstIndex(of: "--data"), option + 1 < words.count else { return false }
        let path = words[option + 1]
        var (its, this) = (Glibc.stat(), Glibc.stat())
        guard stat(path.hasPrefix("/") ? path : "/proc/\(id)/cwd/\(path)", &its) == 0, stat(directory, &this) == 0 else {
            return false
        }
        return its.st_ino != this.st_ino || its.st_dev != this.st_dev
    }

    /// Sends a signal; false when the process is gone.
    @discardableResult
    package func signal(_ number: Int32) -> Bool { state != .stopped && kill(id, number) == 0 }

    private static func facts(of id: pid_t) -> Facts? {
        guard let bytes = try? readFile("/proc/\(id)/stat") else { return nil }
        return Facts(stat: String(decoding: bytes, as: UTF8.self))
    }

    /// What /proc/ID/stat says of a process.
    package struct Facts: Equatable, Sendable {
        package var state: State
        package var startTicks: UInt64
        /// PF_EXITING: the thread is on its way out.
        private static let exiting: UInt64 = 4

        /// Reads the line, whose second field is a name that may hold anything.
        package init?(stat text: String) {
            guard let close = text.lastIndex(of: ")") else { return nil }
            let fields = text[text.index(after: close)...].split(separator: " ")
            guard fields.count > 28, let letter = fields[0].first, let flags = UInt64(fields[6]), let threads = Int(fields[17]),
                let ticks = UInt64(fields[19]), let pending = UInt64(fields[28])
            else { return nil }
            startTicks = ticks
            // Letter, flags and signals are the first thread's. Ports and files stay open until the last one is gone, which may still wait
            // for the disk.
            let isKilled = pending & 1 << (UInt64(SIGKILL) - 1) != 0 || flags & Facts.exiting != 0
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
    /// Those of the nodes that run, and go on running: what is on its way out is waited for, so that its place can be taken.
    ///
    /// - Throws: when a node's process can't be looked up: it may run.
    func running(_ nodes: [ClusterFile.Node]) throws(Failure) -> [(node: ClusterFile.Node, process: NodeProcess)] {
        // There is a moment between the signal and the mark that the kernel makes, and one between a node's last answer and its end.
        let moment = monotonicNow() + .milliseconds(250)
        let limit = monotonicNow() + .milliseconds(30_000)
        while true {
            var found: [(node: ClusterFile.Node, process: NodeProcess)] = []
            for node in nodes { if let process = try notedProcess(of: node) { found.append((node, process)) } }
            let isEnding = found.contains { $0.process.state == .ending }
            if found.isEmpty || monotonicNow() > (isEnding ? limit : moment) { return found }
            poll(nil, 0, 5)
        }
    }

    /// The process that was noted for a node, if it still lives.
    func process(of node: ClusterFile.Node) -> NodeProcess? { (try? notedProcess(of: node)) ?? nil }

    private func notedProcess(of node: ClusterFile.Node) throws(Failure) -> NodeProcess? {
        guard let bytes = try readFile(processPath(of: node)),
            let process = NodeProcess(text: String(decoding: bytes, as: UTF8.self)), process.state != .stopped,
            !process.runs(elsewhereThan: directory(of: node))
        else { return nil }
        return process
    }

    /// The `kvd` beside this program.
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

    /// The command line of a node's server.
    func arguments(of node: ClusterFile.Node, in cluster: ClusterFile) -> [String] {
        let peers = cluster.nodes.map { "\($0.id)=\($0.peer)" }.joined(separator: ",")
        return [
            "--id", "\(node.id)", "--cluster-id", cluster.clusterID, "--data", directory(of: node), "--listen",
            "\(node.client)", "--peer-listen", "\(node.peer)", "--peers", peers, "--log-level", cluster.logLevel,
        ] + (cluster.http(of: node).map { ["--http", "\($0)"] } ?? []) + cluster.options
    }

    /// Starts a node: a session of its own (so that Ctrl-C here does not reach it), no signals blocked, output to its log.
    func start(_ node: ClusterFile.Node, in cluster: ClusterFile, server: String) throws(Failure) -> NodeProcess {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&actions, 1, logPath(of: node), O_WRONLY | O_CREAT | O_APPEND, 0o644)
        posix_spawn_file_actions_adddup2(&actions, 1, 2)
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        // POSIX_SPAWN_SETSID is a GNU extension that the importer does not see.
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF | 0x80))
        var none = sigset_t()
        sigemptyset(&none)
        posix_spawnattr_setsigmask(&attributes, &none)
        var all = sigset_t()
        sigfillset(&all)
        posix_spawnattr_setsigdefault(&attributes, &all)
        var words = ([server] + arguments(of: node, in: cluster)).map { strdup($0) } + [nil]
        defer { for word in words { free(word) } }
        var id: pid_t = 0
        let code = posix_spawn(&id, server, &actions, &attributes, &words, Glibc.environ)
        if code != 0 { throw .system("can't start node \(node.id) ('\(server)', output to '\(logPath(of: node))')", code) }
        guard let process = NodeProcess(id: id) else {
            throw Failure("node \(node.id) exited immediately; \(lastWords(of: node))")
        }
        try writeFile(processPath(of: node), Array(process.text.utf8))
        return process
    }

    /// The end of a node's log, for messages about its death.
    func lastWords(of node: ClusterFile.Node, lines: Int = 5) -> String {
        let path = logPath(of: node)
        guard let bytes = try? readFile(path), !bytes.isEmpty else { return "its log '\(path)' is empty" }
        let text = String(decoding: bytes.suffix(16 << 10), as: UTF8.self)
        let last = text.split(separator: "\n").suffix(lines).map { "    " + $0 }
        return "last lines of its log '\(path)':\n" + last.joined(separator: "\n")
    }

    /// Whether a port of this machine can be listened on.
    ///
    /// - Throws: a failure that names the port and what it is for, with `advice`.
    static func requireFree(_ address: Address, purpose: String, advice: String) throws(Failure) {
        for each in try address.resolved() {
            do throws(PosixError) { try BoundSocket(each).tryListening() } catch {
                switch error {
                // Of a name's addresses the node takes those that the machine has, and says so when that is none.
                case .listen(_, let code) where BoundSocket.isAbsence(code): continue
                case .listen(_, EADDRINUSE):
                    throw Failure("\(address) (\(purpose)) is already in use; \(advice)")
                case .listen(_, let code): throw .system("can't listen on \(address) (\(purpose))", code)
                default: throw Failure("\(error)")
                }
            }
        }
    }
}
