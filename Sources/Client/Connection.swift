import Base
import Glibc
import Posix
import RESP

/// The monotonic clock.
package func monotonicNow() -> Instant { SystemClock.instant() }

/// The wall clock, as Unix time.
package func wallMilliseconds() -> Int64 { SystemClock.wall().milliseconds }

/// Connects to a server, trying every address that its host resolves to.
///
/// - Throws: a failure that names the address and the reason: refused, timed out, unknown host.
private func connect(to address: Address, deadline: Instant) throws(Failure) -> ClientStream {
    let found = try address.resolved()
    do throws(PosixError) { return try ClientStream.connect(to: found, deadline: deadline) } catch {
        guard case .connect(let refusals) = error else { throw Failure("\(error)") }
        let reasons = refusals.map { refusal in
            (refusals.count == 1 ? "" : refusal.address + " ") + errorText(refusal.code).lowercased()
        }
        let cause: Failure.Cause? =
            monotonicNow() >= deadline ? .connectTimeout : refusals.last?.code == ECONNREFUSED ? .connectionRefused : nil
        throw Failure("can't connect to \(address): \(reasons.joined(separator: ", "))", cause: cause)
    }
}

/// A blocking connection to a Redis server.
package final class Connection {
    package let address: Address
    /// If set, a stop signal cancels any wait.
    package var stop: StopSignals?
    /// If set, a wait also fails once no byte has moved for this long. Unlike a deadline, it suits a transfer of any size.
    package var silenceMax: Nanoseconds?
    /// The load generator takes over the stream for non-blocking I/O while no request is outstanding.
    let stream: ClientStream
    private let input = ByteBuffer(capacity: 16 << 10)
    private let output = ByteBuffer(capacity: 4 << 10)
    private var parser = ReplyParser()
    private var hasReplied: Bool = false

    /// A hint for error messages. If the server has never replied, this may be its peer or HTTP port.
    private var portAdvice: String { hasReplied ? "" : "; check that the node is running and that this is its client port" }

    /// Connects, sets up TLS and logs in according to `Access`. `--connect-timeout` limits each of these steps.
    package init(to address: Address, access other: Access? = nil) throws(Failure) {
        self.address = address
        let timeout: Nanoseconds = Access.connectTimeout
        // The kernel accepts a connection even while the node is busy, so a dead machine need not cost the whole timeout.
        stream = try connect(to: address, deadline: monotonicNow() + Nanoseconds(timeout.rawValue / 3))
        let access = other ?? Access.current
        if let context = access.tls {
            let deadline: Instant = monotonicNow() + timeout
            do throws(SecurityError) {
                try stream.beginTLS(context, as: access.tlsRole(for: address), input: input, deadline: deadline)
            } catch {
                throw Failure(
                    "TLS with \(address) failed: \(error)\(access.advice(for: error))",
                    cause: error.cause == .timeout ? .connectTimeout : .tls)
            }
        }
        guard let (user, passwords) = access.login else { return }
        for (number, password) in zip(1..., passwords) {
            let reply: Reply
            do throws(Failure) { reply = try ask(["AUTH", user, password], deadline: monotonicNow() + timeout) } catch {
                throw error.isTimeout ? Failure(error.message + Access.timeoutAdvice, isTimeout: true) : error
            }
            if !reply.isError {
                // The first password may still be wrong, because a loading node accepts any.
                if other == nil && number > 1 { Access.keep(password: password) }
                return
            }
            // A node without a quorum refuses a password that it doesn't know with CLUSTERDOWN.
            if number < passwords.count, reply.hasCode(.wrongPassword, .clusterDown) { continue }
            let option: String = other == nil ? "" : " with --redis-password-file"
            throw Failure("can't log in to \(address) as '\(user)'\(option)", greeting: reply)
        }
    }

    /// Sends a command and waits for its reply until `deadline`.
    package func ask(_ arguments: [String], deadline: Instant = .never) throws(Failure) -> Reply {
        try send(arguments, deadline: deadline)
        return try reply(deadline: deadline)
    }

    /// Sends a command.
    package func send(_ arguments: [String], deadline: Instant = .never) throws(Failure) {
        CommandWriter(output).command(arguments)
        try send(output, deadline: deadline)
    }

    /// Sends already encoded commands and empties the buffer.
    package func send(_ commands: ByteBuffer, deadline: Instant = .never) throws(Failure) {
        while true {
            switch stream.send(commands) {
            case .done: return
            case .wouldBlock: try wait(forWriting: true, deadline)
            case .closed(_): throw Failure("\(address) closed the connection\(portAdvice)", isClosed: true)
            case .failed(let code): throw .system("lost the connection to \(address)", code)
            case .refused(let reason): throw Failure("TLS with \(address) failed: \(reason)", cause: .tls)
            }
        }
    }

    /// Waits for the next reply.
    package func reply(deadline: Instant = .never) throws(Failure) -> Reply {
        while true {
            switch parser.next(in: input.view) {
            case .reply(let reply, let consumed):
                input.consume(consumed)
                hasReplied = true
                return reply
            case .failure(let error): throw Failure("\(address): \(error.text)")
            case .incomplete(let consumed, let need):
                input.consume(consumed)
                try read(need - input.count, deadline)
            }
        }
    }

    /// The socket, to wait for several connections at once.
    package var descriptor: Int32 { stream.descriptor }

    /// Appends the bytes that have arrived to `buffer`, for input that does not consist of replies. Returns false if there are none.
    package func receiveRaw(into buffer: ByteBuffer) throws(Failure) -> Bool {
        do throws(Failure) { if input.isEmpty { try read(1 << 20, monotonicNow()) } } catch {
            if error.isTimeout { return false }
            throw error
        }
        buffer.append(input.view)
        input.consume(input.count)
        return true
    }

    /// As `receiveRaw`, but waits for some.
    package func receive(into buffer: ByteBuffer) throws(Failure) {
        while try !receiveRaw(into: buffer) { try wait(forWriting: false, .never) }
    }

    private func read(_ count: Int, _ deadline: Instant) throws(Failure) {
        while true {
            switch stream.receive(max(16 << 10, min(count, 1 << 20)), into: input) {
            case .done: return
            case .wouldBlock: try wait(forWriting: false, deadline)
            case .closed(let hadUnread):
                throw Failure(
                    "\(address) closed the connection\(hadUnread ? " before reading the whole request" : "")\(portAdvice)",
                    isClosed: true)
            case .failed(let code): throw .system("lost the connection to \(address)", code)
            case .refused(let reason): throw Failure("TLS with \(address) failed: \(reason)", cause: .tls)
            }
        }
    }

    private func wait(forWriting: Bool, _ deadline: Instant) throws(Failure) {
        let deadline: Instant = silenceMax.map { min(deadline, monotonicNow() + $0) } ?? deadline
        while true {
            // Blocked signals don't interrupt a wait, so poll for them.
            let until = stop == nil ? deadline : min(deadline, monotonicNow() + .milliseconds(50))
            if stream.wait(forWriting: forWriting, until: until) { return }
            try stop?.check()
            if monotonicNow() >= deadline { throw Failure("\(address) did not respond in time\(portAdvice)", isTimeout: true) }
        }
    }
}
