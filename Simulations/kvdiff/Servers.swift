import Database
import Differential
import Glibc
import Harness

/// The servers that this program starts. They never outlive it: a supervising shell for each waits on a pipe that only this
/// process holds open. When the pipe closes for any reason, the shell kills the server and removes its directory.
final class Servers {
    private var supervisors: [(process: pid_t, pipe: Int32)] = []
    private var ports: [ReservedPort] = []
    private var directories: [String] = []
    private static let range: ClosedRange<UInt16> = 7800...7899
    /// The parent of the servers' directories. It is in RAM if there is space, because the comparison does not depend on the
    /// disk.
    private static let parentDirectory: String = {
        var status = statvfs()
        let hasSpace = statvfs("/dev/shm", &status) == 0 && UInt64(status.f_bavail) * UInt64(status.f_frsize) >= 4 << 30
        return hasSpace && access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp"
    }()
    /// A server that exits cleanly (SHUTDOWN) is restarted; one that fails is not.
    private static let script = """
        trap '' INT TERM HUP
        cd "$0" || exit 1
        (
            while [ ! -e over ]; do
                LC_ALL=C "$@" </dev/null >>"$0/output" 2>&1 & echo $! >server
                wait $! || break
            done
            : >ended
        ) 2>/dev/null &
        cat >/dev/null
        : >over
        until [ -e ended ]; do
            kill -9 $(cat server) 2>/dev/null
            sleep 0.01
        done
        wait
        rm -rf "$0"
        """

    deinit { end() }

    /// Stops all servers and waits until they have exited.
    func end() {
        for supervisor in supervisors { close(supervisor.pipe) }
        for supervisor in supervisors {
            var status: Int32 = 0
            while waitpid(supervisor.process, &status, 0) < 0 && errno == EINTR {}
        }
        supervisors = []
        ports = []
    }

    // MARK: starting

    /// Starts the reference server without persistence: the redis-server on PATH, or a newer one.
    func startRedis(_ newer: NewerPeer?) throws(SubjectError) -> Address {
        let program: String = newer.map { "\(Servers.directory)/../../\($0.program)" } ?? "redis-server"
        if newer != nil && access(program, X_OK) != 0 {
            throw SubjectError("\(program) is missing: run Tests/Integration/install, or use --peer")
        }
        let port = try freePort()
        // With a higher `hz`, expired hash fields are removed during a pause.
        try start(
            [
                program, "--port", "\(port)", "--bind", "127.0.0.1", "--save", "", "--appendonly", "no", "--maxmemory-policy",
                "noeviction", "--dir", ".", "--sanitize-dump-payload", "yes",
            ] + (newer == nil ? [] : ["--hz", "500"]))
        let address = Address(port: port)
        try waitFor([address], isPeer: true, "redis-server")
        return address
    }

    /// Starts a cluster with `nodes` nodes in each shard, using the `kvd` in this program's directory.
    func startCluster(_ nodes: Int, shards: Int) throws(SubjectError) -> [Address] {
        let count: Int = nodes * shards
        let ids: [UInt32] = (0..<count).map { ShardID($0 / nodes).node($0 % nodes + 1).rawValue }
        var ports: [UInt16] = []
        for _ in 0..<2 * count { ports.append(try freePort()) }
        let peers = (0..<count).map { "\(ids[$0])=127.0.0.1:\(ports[count + $0])" }.joined(separator: ",")
        let clusterID = (0..<32).map { _ in String(UInt8.random(in: 0...15), radix: 16) }.joined()
        for index in 0..<count {
            try start(
                [
                    Servers.directory + "/kvd", "--id", "\(ids[index])", "--cluster-id", clusterID, "--listen",
                    "127.0.0.1:\(ports[index])",
                    "--peer-listen", "127.0.0.1:\(ports[count + index])", "--peers", peers, "--segment-bytes", "\(8 << 20)",
                    "--log-level",
                    "warning",
                ] + (shards > 1 ? ["--shards", "\(shards)"] : []), dataOption: "--data")
        }
        let addresses = ports.prefix(count).map { Address(port: $0) }
        try waitFor(addresses, isPeer: false, "the cluster")
        return addresses
    }

    private func start(_ words: [String], dataOption: String? = nil) throws(SubjectError) {
        var template = Array("\(Servers.parentDirectory)/kvdiff-XXXXXX".utf8CString)
        guard mkdtemp(&template) != nil else { throw SubjectError("can't create a directory in \(Servers.parentDirectory)") }
        let directory = String(decoding: template.dropLast().map { UInt8(bitPattern: $0) }, as: UTF8.self)
        var ends: [Int32] = [-1, -1]
        guard pipe(&ends) == 0 else { throw SubjectError("can't create a pipe") }
        _ = fcntl(ends[1], F_SETFD, FD_CLOEXEC)
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        posix_spawn_file_actions_adddup2(&actions, ends[0], STDIN_FILENO)
        posix_spawn_file_actions_addclose(&actions, ends[0])
        let data = dataOption.map { [$0, directory + "/data"] } ?? []
        var arguments = (["/bin/sh", "-c", Servers.script, directory] + words + data).map { strdup($0) } + [nil]
        var process: pid_t = 0
        // Reset the signal mask: a shell that inherits a blocked SIGCHLD waits for its children forever.
        var attributes = posix_spawnattr_t()
        var signals = sigset_t()
        posix_spawnattr_init(&attributes)
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigaddset(&signals, SIGCHLD)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF))
        let result = posix_spawn(&process, "/bin/sh", &actions, &attributes, &arguments, environ)
        posix_spawnattr_destroy(&attributes)
        for argument in arguments { free(argument) }
        posix_spawn_file_actions_destroy(&actions)
        close(ends[0])
        if result != 0 { throw SubjectError("can't start /bin/sh") }
        supervisors.append((process, ends[1]))
        directories.append(directory)
    }

    /// Waits until servers answer.
    private func waitFor(_ addresses: [Address], isPeer: Bool, _ what: String) throws(SubjectError) {
        for _ in 0..<2000 {
            if let subject = try? RemoteSubject(addresses, isPeer: isPeer), subject.isReady() { return }
            usleep(10_000)
        }
        throw SubjectError("\(what) was not ready within 20 s; server output: \(outputTail)")
    }

    /// The end of each server's output.
    var outputTail: String {
        var text = ""
        for directory in directories {
            guard let file = fopen(directory + "/output", "r") else { continue }
            fseek(file, -2000, SEEK_END)
            var bytes = [UInt8](repeating: 0, count: 2000)
            let count = fread(&bytes, 1, bytes.count, file)
            fclose(file)
            text += String(decoding: bytes[..<count], as: UTF8.self)
        }
        return text
    }

    // MARK: ports

    /// Reserves a loopback port that no other test program uses, below the kernel's ephemeral range.
    private func freePort() throws(SubjectError) -> UInt16 {
        for number in Servers.range {
            guard let port = ReservedPort(number) else { continue }
            ports.append(port)
            return number
        }
        throw SubjectError("no free port in \(Servers.range)")
    }

    /// The directory of this program.
    static var directory: String {
        var buffer = [CChar](repeating: 0, count: 4096)
        let count = readlink("/proc/self/exe", &buffer, buffer.count - 1)
        let path = String(decoding: buffer[..<max(0, count)].map { UInt8(bitPattern: $0) }, as: UTF8.self)
        return path.split(separator: "/").dropLast().reduce("") { $0 + "/" + $1 }
    }
}
