import Base
import CLinux
import Client
import Glibc
import Posix

/// Runs a program from PATH to its end.
struct ChildProgram {
    private static let outputBytesMax: Int = 256 << 20
    private static let errorBytesKept: Int = 8 << 10

    /// 128 plus the signal, if one has ended it.
    private(set) var exitCode: Int32 = 0
    private(set) var output: [UInt8] = []
    /// The end of its standard error.
    private(set) var errors: [UInt8] = []

    /// - Parameter isCancelled: called ten times a second. If it returns true, the program is killed.
    init(_ arguments: [String], input: [UInt8], isCancelled: () -> Bool) throws(Failure) {
        var (own, theirs): ([Int32], [Int32]) = ([], [])
        defer { for descriptor in own + theirs { close(descriptor) } }
        for _ in 0..<3 {
            var ends: [Int32] = [-1, -1]
            if socketpair(AF_UNIX, Int32(SOCK_STREAM.rawValue | SOCK_CLOEXEC.rawValue), 0, &ends) != 0 {
                throw .system("can't run \(arguments[0])")
            }
            own.append(ends[0])
            theirs.append(ends[1])
        }
        let child: pid_t = try Self.spawn(arguments, descriptors: theirs)
        for descriptor in exchange(&theirs, with: []) { close(descriptor) }
        let problem: String? = communicate(own, input: input[...], isCancelled: isCancelled)
        if problem != nil { kill(child, SIGKILL) }
        var status: Int32 = 0
        while waitpid(child, &status, 0) < 0 {
            if errno != EINTR { throw .system("can't wait for \(arguments[0])") }
        }
        if let problem { throw Failure("\(arguments[0]) \(problem)") }
        exitCode = status & 0x7F == 0 ? status >> 8 & 0xFF : 128 + status & 0x7F
    }

    /// The child gets neither kvctl's blocked signals nor its password.
    private static func spawn(_ arguments: [String], descriptors: [Int32]) throws(Failure) -> pid_t {
        var actions: posix_spawn_file_actions_t = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        defer { posix_spawn_file_actions_destroy(&actions) }
        for (target, descriptor) in descriptors.enumerated() {
            posix_spawn_file_actions_adddup2(&actions, descriptor, Int32(target))
        }
        var attributes: posix_spawnattr_t = posix_spawnattr_t()
        posix_spawnattr_init(&attributes)
        defer { posix_spawnattr_destroy(&attributes) }
        var none: sigset_t = sigset_t()
        posix_spawnattr_setsigmask(&attributes, &none)
        posix_spawnattr_setflags(&attributes, Int16(POSIX_SPAWN_SETSIGMASK))
        let environment: [String] = processEnvironment().filter { !$0.hasPrefix("KVCTL_") }
        let argv: [UnsafeMutablePointer<CChar>?] = arguments.map { strdup($0) } + [nil]
        let envp: [UnsafeMutablePointer<CChar>?] = environment.map { strdup($0) } + [nil]
        defer { for text in argv + envp { free(text) } }
        var child: pid_t = 0
        let code: Int32 = posix_spawnp(&child, arguments[0], &actions, &attributes, argv, envp)
        if code != 0 { throw .system("can't run \(arguments[0]), which must be installed and in PATH", code) }
        return child
    }

    /// Returns nil once the program has closed its output, or why it must be killed.
    private mutating func communicate(_ descriptors: [Int32], input: ArraySlice<UInt8>, isCancelled: () -> Bool) -> String? {
        var input: ArraySlice<UInt8> = input
        var streams: [pollfd] = zip(descriptors, [POLLOUT, POLLIN, POLLIN]).map { pollfd(fd: $0, events: Int16($1), revents: 0) }
        var chunk: [UInt8] = [UInt8](repeating: 0, count: 64 << 10)
        while streams[1].fd >= 0 || streams[2].fd >= 0 {
            if isCancelled() { return "did not finish in time" }
            if output.count > Self.outputBytesMax { return "printed more than the limit of \(Self.outputBytesMax >> 20) MiB" }
            if poll(&streams, 3, 100) <= 0 { continue }
            if streams[0].revents != 0 {
                let sent: Int = input.withUnsafeBytes { send(descriptors[0], $0.baseAddress, $0.count, Int32(MSG_DONTWAIT)) }
                input = sent >= 0 ? input.dropFirst(sent) : errno == EAGAIN ? input : []
                if input.isEmpty { shutdown(exchange(&streams[0].fd, with: -1), Int32(SHUT_WR)) }
            }
            for number in 1...2 where streams[number].revents != 0 {
                let count: Int = chunk.withUnsafeMutableBytes { read(descriptors[number], $0.baseAddress, $0.count) }
                if count <= 0 {
                    streams[number].fd = -1
                } else if number == 1 {
                    output += chunk[..<count]
                } else {
                    errors = Array((errors + chunk[..<count]).suffix(Self.errorBytesKept))
                }
            }
        }
        return nil
    }
}
