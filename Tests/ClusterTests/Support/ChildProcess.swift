import Foundation
import Glibc
import Synchronization

/// A process that a test started. It never outlives the test: `deinit` kills it, or the watchdog does if the test run is killed.
final class ChildProcess: Sendable {
    /// How a process ended.
    enum Ending: Equatable, CustomStringConvertible {
        case exited(Int32)
        case signalled(Int32)

        var description: String {
            switch self {
            case .exited(let code): "exit code \(code)"
            case .signalled(let number): "signal \(number) (\(String(cString: strsignal(number))))"
            }
        }
    }

    let id: pid_t
    private let ended = Mutex<Ending?>(nil)

    /// Starts `words[0]`, searching PATH if it has no slash. Standard output and error are appended to files.
    init(_ words: [String], output: String = "/dev/null", errors: String) throws {
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_addopen(&actions, 0, "/dev/null", O_RDONLY, 0)
        posix_spawn_file_actions_addopen(&actions, 1, output, O_WRONLY | O_CREAT | O_APPEND, 0o644)
        posix_spawn_file_actions_addopen(&actions, 2, errors, O_WRONLY | O_CREAT | O_APPEND, 0o644)
        id = try ChildProcess.spawn(words, &actions)
        Watchdog.shared.add(id)
    }

    deinit { kill() }

    /// Starts a program with no signals blocked and default signal handlers.
    fileprivate static func spawn(
        _ words: [String], _ actions: inout posix_spawn_file_actions_t, flags: Int16 = 0
    ) throws -> pid_t {
        var attributes = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETSIGDEF) | flags)
        var signals = sigset_t()
        sigemptyset(&signals)
        posix_spawnattr_setsigmask(&attributes, &signals)
        sigfillset(&signals)
        posix_spawnattr_setsigdefault(&attributes, &signals)
        var arguments = words.map { strdup($0) } + [nil]
        defer { for argument in arguments { free(argument) } }
        var id: pid_t = 0
        let code = posix_spawnp(&id, words[0], &actions, &attributes, &arguments, Glibc.environ)
        if code != 0 { throw TestFailure.system("start \(words.joined(separator: " "))", code) }
        return id
    }

    /// The exit status, or nil while the process runs.
    var ending: Ending? {
        ended.withLock { ended in
            if ended == nil { ended = reap(WNOHANG) }
            return ended
        }
    }

    private func reap(_ options: Int32) -> Ending? {
        var status: Int32 = 0
        while true {
            let found = waitpid(id, &status, options)
            if found == 0 { return nil }
            if found == id { break }
            if errno != EINTR { return .exited(-1) }
        }
        Watchdog.shared.remove(id)
        return status & 0x7F == 0 ? .exited(status >> 8 & 0xFF) : .signalled(status & 0x7F)
    }

    /// Sends a signal, unless the process has exited.
    func signal(_ number: Int32) {
        ended.withLock { ended in
            if ended == nil { _ = Glibc.kill(id, number) }
        }
    }

    /// Sends SIGKILL and waits for the process to exit.
    func kill() {
        ended.withLock { ended in
            if ended != nil { return }
            _ = Glibc.kill(id, SIGKILL)
            ended = reap(0)
        }
    }

    /// Waits for the process to exit.
    func wait(within limit: Duration = .seconds(30)) throws -> Ending {
        try eventually("process \(id) ends", within: limit) { ending != nil }
        return ending ?? .exited(-1)
    }
}

/// Kills the child processes if the test run is killed. It is a shell that reads their pids from a socket whose other end only
/// this process holds. When the socket closes, for any reason, the shell kills them.
final class Watchdog: Sendable {
    static let shared = Watchdog()
    private let descriptor: Int32

    private static let script = """
        trap '' INT HUP TERM QUIT
        all=' '
        while read -r word id; do
          case $word in
            add) all="$all$id " ;;
            remove) all="${all%% $id *} ${all#* $id }" ;;
          esac
        done
        for id in $all; do kill -9 "$id" 2>/dev/null; done
        """

    private init() {
        var ends: [Int32] = [-1, -1]
        guard socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) == 0 else {
            descriptor = -1
            return
        }
        descriptor = ends[0]
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        posix_spawn_file_actions_adddup2(&actions, ends[1], 0)
        posix_spawn_file_actions_addopen(&actions, 1, "/dev/null", O_WRONLY, 0)
        posix_spawn_file_actions_addopen(&actions, 2, "/dev/null", O_WRONLY, 0)
        // 0x80 is POSIX_SPAWN_SETSID, which Swift doesn't import. It keeps Ctrl-C from reaching the watchdog.
        _ = try? ChildProcess.spawn(["/bin/sh", "-c", Watchdog.script], &actions, flags: 0x80)
        close(ends[1])
    }

    func add(_ id: pid_t) { say("add \(id)\n") }
    func remove(_ id: pid_t) { say("remove \(id)\n") }

    private func say(_ text: String) {
        _ = Array(text.utf8).withUnsafeBytes { send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
    }
}
