import Glibc

/// Processes of this same program that do parts of its work and say in lines how it goes. So a process that stops itself because an invariant does not
/// hold is one failure, and not the end of the run.
package struct WorkerPool<Assignment> {
    /// What happened next.
    package enum Event {
        /// A worker has written a line.
        case line(String, by: Int)
        /// A worker is gone, with this status (of `waitpid`).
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
    /// How many were started.
    private var started = 0
    private var events: [Event] = []

    package init() {}

    /// Starts a worker. It has this program's arguments, and `variable` alone in its environment: "NAME=what it is to do".
    ///
    /// - Returns: its number, by which events name it; nil when no process can be started.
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

    /// Takes what a worker has written; nothing means that it is gone.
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

/// One such process, for who does without a pool.
package enum WorkerProcess {
    /// Starts this program again, with a variable alone in its environment; `output` is where its standard output comes.
    package static func start(_ variable: String) -> (process: pid_t, output: Int32)? {
        var ends: [Int32] = [0, 0]
        guard pipe(&ends) == 0 else { return nil }
        _ = fcntl(ends[0], F_SETFD, FD_CLOEXEC)
        var actions = posix_spawn_file_actions_t()
        posix_spawn_file_actions_init(&actions)
        posix_spawn_file_actions_adddup2(&actions, ends[1], STDOUT_FILENO)
        posix_spawn_file_actions_addclose(&actions, ends[1])
        var arguments: [UnsafeMutablePointer<CChar>?] = CommandLine.arguments.map { strdup($0) } + [nil]
        // The backtracer would add minutes to a process that stops itself.
        // Simulated disks come and go by the megabyte: given back to the system each time, their pages take a twentieth of all time (mallopt(3)).
        // Small blocks come and go by the hundred, and the quick lists hold seven.
        let settings = [
            "SWIFT_BACKTRACE=enable=no", "MALLOC_TRIM_THRESHOLD_=\(64 << 20)", "MALLOC_MMAP_THRESHOLD_=\(4 << 20)",
            "GLIBC_TUNABLES=glibc.malloc.tcache_count=512",
        ]
        var environment: [UnsafeMutablePointer<CChar>?] = ([variable] + settings).map { strdup($0) } + [nil]
        var process: pid_t = 0
        let result = posix_spawn(&process, "/proc/self/exe", &actions, nil, &arguments, &environment)
        for word in arguments + environment { free(word) }
        posix_spawn_file_actions_destroy(&actions)
        close(ends[1])
        if result == 0 { return (process, ends[0]) }
        close(ends[0])
        return nil
    }

    /// Waits until one that has closed its output is gone; its status.
    package static func end(_ process: pid_t, _ output: Int32) -> Int32 {
        close(output)
        var status: Int32 = 0
        while waitpid(process, &status, 0) < 0 && errno == EINTR {}
        return status
    }

    /// Lets it run to its end, whatever it writes; its status.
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
