import Glibc

/// Child processes of the same program that each do part of its work and report in lines of text. A failed assertion then counts
/// as one failure and does not end the whole run.
package struct WorkerPool<Assignment> {
    /// An event from a worker.
    package enum Event {
        /// A worker has written a line.
        case line(String, by: Int)
        /// A worker has exited with this `waitpid` status.
        case ended(Assignment, status: Int32, by: Int)
    }

    private struct Worker {
        let number: Int
        let process: pid_t
        let output: Int32
        let assignment: Assignment
        var pending: [UInt8] = []
    }

    private var workers: [Worker] = []
    /// The number of workers started so far.
    private var started = 0
    private var events: [Event] = []

    package init() {}

    /// Starts a worker with this program's arguments. It does not inherit the environment, but gets `variable`
    /// ("NAME=assignment").
    ///
    /// - Returns: the worker's number, as used in events; nil if the process cannot be started.
    package mutating func start(_ assignment: Assignment, _ variable: String) -> Int? {
        guard let (process, output) = WorkerProcess.start(variable) else { return nil }
        started += 1
        workers.append(Worker(number: started, process: process, output: output, assignment: assignment))
        return started
    }

    /// Waits for the next event; nil when no worker is left.
    package mutating func next() -> Event? {
        while events.isEmpty {
            if workers.isEmpty { return nil }
            var polled = workers.map { pollfd(fd: $0.output, events: Int16(POLLIN), revents: 0) }
            if poll(&polled, nfds_t(polled.count), -1) < 0 { continue }
            for index in polled.indices.reversed() where polled[index].revents != 0 { read(index) }
        }
        return events.removeFirst()
    }

    /// Reads a worker's output. End of file means that it has exited.
    private mutating func read(_ index: Int) {
        var bytes = [UInt8](repeating: 0, count: 1 << 16)
        let count = Glibc.read(workers[index].output, &bytes, bytes.count)
        if count < 0 && errno == EINTR { return }
        if count <= 0 {
            let worker = workers.remove(at: index)
            events.append(.ended(worker.assignment, status: WorkerProcess.end(worker.process, worker.output), by: worker.number))
            return
        }
        workers[index].pending += bytes[..<count]
        while let newline = workers[index].pending.firstIndex(of: 0x0A) {
            events.append(.line(String(decoding: workers[index].pending[..<newline], as: UTF8.self), by: workers[index].number))
            workers[index].pending.removeSubrange(...newline)
        }
    }
}

/// A single worker process, for callers that need no pool.
package enum WorkerProcess {
    /// Starts this program again with `variable` instead of the inherited environment. `output` reads its standard output.
    package static func start(_ variable: String) -> (process: pid_t, output: Int32)? {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { return nil }
        _ = fcntl(ends[0], F_SETFD, FD_CLOEXEC)
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO)
        posix_spawn_file_actions_addclose(&actions, ends[1])
        var arguments: [UnsafeMutablePointer<CChar>?] = CommandLine.arguments.map { strdup($0) } + [nil]
        // The backtracer would add minutes to a failed assertion.
        let settings: [String] = ["SWIFT_BACKTRACE=enable=no"]
        // For mutation-test and coverage in Simulations/Scripts.
        let inherited: [String] = ["CORACLE_MUTANT", "CORACLE_MUTANT_REACH", "LLVM_PROFILE_FILE"].compactMap { name in
            getenv(name).map { name + "=" + String(cString: $0) }
        }
        var environment: [UnsafeMutablePointer<CChar>?] = ([variable] + settings + inherited).map { strdup($0) } + [nil]
        var process: pid_t = 0
        let result = posix_spawn(&process, "/proc/self/exe", &actions, nil, &arguments, &environment)
        for word in arguments + environment { free(word) }
        posix_spawn_file_actions_destroy(&actions)
        close(ends[1])
        if result == 0 { return (process, ends[0]) }
        close(ends[0])
        return nil
    }

    /// Call in a worker. It then exits within a second of its parent, even if it writes nothing.
    package static func exitWithParent() {
        signal(SIGALRM) { _ in
            var output: pollfd = pollfd(fd: STDOUT_FILENO, events: 0, revents: 0)
            if poll(&output, 1, 0) > 0 { _exit(71) }
            alarm(1)
        }
        // The signal mask is inherited.
        var signals: sigset_t = sigset_t()
        sigaddset(&signals, SIGALRM)
        sigprocmask(SIG_UNBLOCK, &signals, nil)
        alarm(1)
    }

    /// Whether a signal from outside ended a worker, not a failure of its own.
    package static func wasKilled(_ status: Int32) -> Bool { [SIGHUP, SIGINT, SIGKILL, SIGTERM].contains(status) }

    /// Waits for a worker that has closed its output to exit, and returns its status.
    package static func end(_ process: pid_t, _ output: Int32) -> Int32 {
        close(output)
        var status: Int32 = 0
        while waitpid(process, &status, 0) < 0 && errno == EINTR {}
        return status
    }

    /// Runs a worker to completion, discards its output and returns its status.
    package static func run(_ variable: String) -> Int32? {
        guard let (process, output) = start(variable) else { return nil }
        var bytes = [UInt8](repeating: 0, count: 1 << 16)
        while true {
            let count = read(output, &bytes, bytes.count)
            if count == 0 || (count < 0 && errno != EINTR) { break }
        }
        return end(process, output)
    }
}
