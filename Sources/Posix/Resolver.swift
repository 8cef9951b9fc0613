import Base

/// Returns all addresses of a host name, at least one.
package typealias LookUp = @Sendable (HostAndPort) throws(PosixError) -> [SocketAddress]

/// Resolves host names on other threads, because DNS can be slow. Each pending name has a thread of its own, so that a name
/// whose DNS server does not respond can't delay the others.
package final class Resolver {
    package struct Answer: Sendable {
        package var name: HostAndPort
        package var result: Result<[SocketAddress], PosixError>
    }

    private struct Worker {
        let thread: WorkerThread<HostAndPort>
        /// Set until the answer is taken.
        var pending: HostAndPort?
    }

    /// The maximum number of pending names.
    package static let pendingMax: Int = 16

    private let lookUp: LookUp
    private let answers: Mailbox<Answer>
    private var workers: [Worker] = []

    /// Signalled when there is an answer.
    package var descriptor: Int32 { answers.descriptor }

    /// - Throws: `system`.
    package init(lookUp: @escaping LookUp) throws(PosixError) {
        self.lookUp = lookUp
        answers = try Mailbox<Answer>(capacity: Resolver.pendingMax, isWatched: true)
    }

    /// Starts a lookup, unless one for this name is pending. False if too many are pending.
    ///
    /// - Throws: `system`.
    package func ask(_ name: HostAndPort) throws(PosixError) -> Bool {
        if workers.contains(where: { $0.pending == name }) { return true }
        let index: Int = workers.firstIndex { $0.pending == nil } ?? workers.count
        if index == Resolver.pendingMax { return false }
        if index == workers.count { workers.append(Worker(thread: try startThread())) }
        workers[index].pending = name
        let isPosted: Bool = workers[index].thread.post(name)
        check(isPosted, "an idle resolver thread takes a request")
        return true
    }

    private func startThread() throws(PosixError) -> WorkerThread<HostAndPort> {
        try WorkerThread(name: "kvd resolver", capacity: 1) { [lookUp, answers] name in
            let result: Result<[SocketAddress], PosixError>
            do throws(PosixError) {
                result = .success(try lookUp(name))
            } catch {
                result = .failure(error)
            }
            let isPosted: Bool = answers.post(Answer(name: name, result: result))
            check(isPosted, "the mailbox holds one answer of each resolver thread")
        }
    }

    /// Removes and returns the answers received so far.
    package func take() -> [Answer] {
        let taken: [Answer] = answers.takeAll()
        for index in workers.indices where taken.contains(where: { $0.name == workers[index].pending }) {
            workers[index].pending = nil
        }
        return taken
    }

    /// Stops the threads after their pending lookups. Call it once.
    package func stop() { for worker in workers { worker.thread.stop() } }
}
