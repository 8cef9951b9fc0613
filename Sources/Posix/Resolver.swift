import Base

/// Returns all addresses of a host name, at least one.
package typealias LookUp = @Sendable (HostAndPort) throws(PosixError) -> [SocketAddress]

/// Resolves host names on its own thread, because DNS can be slow.
package final class Resolver {
    struct Request: Sendable {
        var number: UInt64
        var address: HostAndPort
    }

    /// The answer to request `number`.
    package struct Answer: Sendable {
        package var number: UInt64
        package var result: Result<[SocketAddress], PosixError>
    }

    private let thread: WorkerThread<Request>
    private let answers: Mailbox<Answer>
    /// The maximum number of pending requests.
    private static let capacity = 16

    /// Signalled when there is an answer.
    package var descriptor: Int32 { answers.descriptor }

    /// Starts the thread.
    ///
    /// - Throws: `system`.
    package init(lookUp: @escaping LookUp) throws(PosixError) {
        let answers = try Mailbox<Answer>(capacity: 64, isWatched: true)
        self.answers = answers
        thread = try WorkerThread(name: "kvd resolver", capacity: Resolver.capacity) { request in
            let result: Result<[SocketAddress], PosixError>
            do throws(PosixError) {
                result = .success(try lookUp(request.address))
            } catch {
                result = .failure(error)
            }
            // If the mailbox is full, this request timed out long ago.
            _ = answers.post(Answer(number: request.number, result: result))
        }
    }

    /// Starts a lookup. False if too many are pending.
    package func ask(_ number: UInt64, _ address: HostAndPort) -> Bool {
        thread.post(Request(number: number, address: address))
    }

    /// Removes and returns the answers received so far.
    package func take() -> [Answer] { answers.takeAll() }

    /// Stops the thread after its pending lookups. Call it once.
    package func stop() { thread.stop() }
}
