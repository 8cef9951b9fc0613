import Base
import CLinux
import Glibc

/// A thread that runs jobs in order. It receives no signals.
package final class WorkerThread<Job: Sendable>: Sendable {
    private let mailbox: Mailbox<Job>
    private let thread: pthread_t

    /// Starts the thread.
    ///
    /// - Parameters:
    ///   - name: shown by `top -H` and `perf`; at most 15 bytes.
    ///   - capacity: the most queued jobs.
    ///   - betweenJobs: runs after each batch of jobs and after `wake`, and again while it returns true. `stop` ends that.
    /// - Throws: `system`.
    package init(
        name: String, capacity: Int, perform: @escaping @Sendable (Job) -> Void,
        betweenJobs: @escaping @Sendable () -> Bool = { false }
    ) throws(PosixError) {
        check(name.utf8.count <= 15, "a thread's name has at most 15 bytes")
        mailbox = try Mailbox<Job>(capacity: capacity, isWatched: false)
        // The new thread inherits this signal mask, so that only the event loop's thread receives signals.
        var all = sigset_t()
        var before = sigset_t()
        sigfillset(&all)
        pthread_sigmask(SIG_SETMASK, &all, &before)
        defer { pthread_sigmask(SIG_SETMASK, &before, nil) }
        let context = Unmanaged.passRetained(
            WorkerStart { [mailbox] in
                _ = pthread_setname_np(pthread_self(), name)
                while let jobs = mailbox.waitAndTakeAll() {
                    for job in jobs { perform(job) }
                    if betweenJobs() { mailbox.wake() }
                }
            })
        var thread = pthread_t()
        let code = pthread_create(&thread, nil, runWorker, context.toOpaque())
        if code != 0 {
            context.release()
            throw .system(operation: "start thread \(name)", code: code)
        }
        self.thread = thread
    }

    /// Queues a job. False if the queue is full.
    package func post(_ job: Job) -> Bool { mailbox.post(job) }

    func wake() { mailbox.wake() }

    /// Waits until the queued jobs are done and the thread has exited. The owner calls it once.
    package func stop() {
        mailbox.close()
        pthread_join(thread, nil)
    }
}

/// The thread's body with its generic parameter erased, because a C function pointer can't have one.
private final class WorkerStart {
    let run: () -> Void
    init(_ run: @escaping () -> Void) { self.run = run }
}

private func runWorker(_ context: UnsafeMutableRawPointer?) -> UnsafeMutableRawPointer? {
    guard let context else { return nil }
    Unmanaged<WorkerStart>.fromOpaque(context).takeRetainedValue().run()
    return nil
}
