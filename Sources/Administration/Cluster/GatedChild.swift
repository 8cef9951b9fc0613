import CLinux
import Client
import Glibc

/// A child process that has its pid, but runs its program only after `release()`. The child exits if kvctl exits or
/// destroys this value first.
struct GatedChild: ~Copyable {
    let id: pid_t
    private let gate: Int32
    private let problem: String
    private var runsProgram: Bool = false

    /// The child gets its own session, so that Ctrl-C does not reach it, and no blocked signals. Its output goes to `log`.
    ///
    /// - Parameter arguments: the program's path and its arguments.
    init(_ name: String, arguments: [String], environment: [String], log: String) throws(Failure) {
        let problem: String = "can't start \(name) ('\(arguments[0])', output to '\(log)')"
        var ends: [Int32] = [-1, -1]
        if socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) != 0 { throw .system(problem) }
        let argv: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup($0) } + [nil]
        let envp: [UnsafeMutablePointer<CChar>?] = environment.map { strdup($0) } + [nil]
        defer { for text in argv + envp { free(text) } }
        let child: pid_t = coracle_fork_gated(argv, envp, log, ends)
        let code: Int32 = errno
        close(ends[1])
        if child < 0 {
            close(ends[0])
            throw .system(problem, code)
        }
        id = child
        gate = ends[0]
        self.problem = problem
    }

    deinit {
        close(gate)
        // The child shares kvctl's locks until it has exited.
        if !runsProgram { waitpid(id, nil, 0) }
    }

    /// Returns once the program has replaced the child.
    mutating func release() throws(Failure) {
        if send(gate, "1", 1, Int32(MSG_NOSIGNAL)) != 1 { throw .system(problem) }
        // A successful exec closes the child's end without writing to it.
        var code: Int32 = 0
        while read(gate, &code, MemoryLayout<Int32>.size) < 0 && errno == EINTR {}
        if code != 0 { throw .system(problem, code) }
        runsProgram = true
    }
}
