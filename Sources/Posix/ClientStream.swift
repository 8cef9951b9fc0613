import Base
import CLinux
import Glibc

/// A client-side TCP connection. Only `wait`, `connect` and `beginTLS` block, and each has a deadline.
package final class ClientStream {
    /// Exposed so that one thread can poll many connections.
    package let descriptor: Int32
    /// With TLS: the stream and a buffer for encrypted input.
    private var tls: (stream: TLSStream, input: ByteBuffer)?

    /// The result of a send or receive.
    package enum Progress: Equatable, Sendable {
        /// All bytes were sent, or some were received.
        case done
        /// Call `wait`, then try again.
        case wouldBlock
        /// The remote end closed the connection. `hadUnread` is true if it had not read everything.
        case closed(hadUnread: Bool)
        /// The connection failed with this error number.
        case failed(Int32)
        /// TLS failed for this reason.
        case refused(SecurityError)
    }

    private init(_ descriptor: Int32) { self.descriptor = descriptor }

    deinit {
        if let stream = tls?.stream, stream.session.isEstablished, stream.sealedBytes == 0 {
            stream.session.endOutput()
            _ = sendRaw(stream.output)
        }
        close(descriptor)
    }

    /// Connects to the first address that accepts. Addresses are tried in order, each with a share of the remaining time.
    ///
    /// - Throws: `connect`, with the error of each address.
    package static func connect(to addresses: [SocketAddress], deadline: Instant) throws(PosixError) -> ClientStream {
        check(!addresses.isEmpty, "there is at least one address to connect to")
        var refusals: [PosixError.Refusal] = []
        for (index, address) in addresses.enumerated() {
            let now = SystemClock.instant()
            let share = Nanoseconds((deadline - now).rawValue / UInt64(addresses.count - index))
            switch connect(to: address, deadline: deadline == .never ? deadline : now + share) {
            case .success(let stream): return stream
            case .failure(let code): refusals.append(PosixError.Refusal(address: address.text, code: code.number))
            }
        }
        throw .connect(refusals)
    }

    private struct ErrorNumber: Error { let number: Int32 }

    private static func connect(to address: SocketAddress, deadline: Instant) -> Result<ClientStream, ErrorNumber> {
        let descriptor = StreamSocket.make(family: address.family)
        if descriptor < 0 { return .failure(ErrorNumber(number: coracle_errno())) }
        let stream = ClientStream(descriptor)
        if address.withRaw({ Glibc.connect(descriptor, $0, $1) }) == 0 { return .success(stream) }
        var code = coracle_errno()
        if code == EINPROGRESS || code == EINTR {
            code = ETIMEDOUT
            while deadline == .never || SystemClock.instant() < deadline {
                if !stream.wait(forWriting: true, until: deadline) { continue }
                var size = socklen_t(MemoryLayout<Int32>.size)
                getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &size)
                break
            }
        }
        return code == 0 ? .success(stream) : .failure(ErrorNumber(number: code))
    }

    /// Performs the TLS handshake. Bytes that the server sends right after it are appended to `input`.
    ///
    /// - Parameter serverName: the name that the server's certificate must match.
    package func beginTLS(_ context: any TLSContext, as role: TLSRole, input: ByteBuffer, deadline: Instant)
        throws(SecurityError)
    {
        let output = ByteBuffer()
        let session = try context.session(role, output: output)
        tls = (TLSStream(session, output: output), ByteBuffer())
        while !session.isEstablished || !output.isEmpty {
            if SystemClock.instant() >= deadline { throw SecurityError("the handshake timed out", cause: .timeout) }
            switch output.isEmpty ? receive(tlsRecordBytesMax, into: input) : sendRaw(output) {
            case .done: break
            case .wouldBlock: _ = wait(forWriting: !output.isEmpty, until: deadline)
            case .closed: throw SecurityError("it closed the connection during the handshake")
            case .failed(let code): throw SecurityError(errorText(code).lowercased())
            case .refused(let reason): throw reason
            }
        }
    }

    /// Sends from `output` and consumes what was sent. After `wouldBlock` the next call must pass the same buffer.
    package func send(_ output: ByteBuffer) -> Progress {
        guard let stream = tls?.stream else { return sendRaw(output) }
        while !output.isEmpty {
            do throws(SecurityError) { try stream.seal(output.count) { output.view.dropFirst($0) } } catch {
                return .refused(error)
            }
            let progress = sendRaw(stream.output)
            output.consume(stream.takeSentBytes())
            if progress != .done { return progress }
        }
        return .done
    }

    private func sendRaw(_ output: ByteBuffer) -> Progress {
        while !output.isEmpty {
            let sent = Glibc.send(descriptor, output.view.start, output.count, Int32(MSG_NOSIGNAL))
            if sent > 0 {
                output.consume(sent)
                continue
            }
            let code = coracle_errno()
            if code == EAGAIN { return .wouldBlock }
            if code != EINTR { return .failed(code) }
        }
        return .done
    }

    /// Receives up to `count` bytes into `input`. A partial TLS record returns `done` and adds nothing.
    package func receive(_ count: Int, into input: ByteBuffer) -> Progress {
        guard let (stream, raw) = tls else { return receiveRaw(count, into: input) }
        if stream.session.hasInputEnded { return .closed(hadUnread: false) }
        let progress = receiveRaw(count, into: raw)
        defer { raw.consume(raw.count) }
        do throws(SecurityError) { try stream.session.receive(raw.view, into: input) } catch {
            // Sends the TLS alert, so that the server can log the reason.
            _ = sendRaw(stream.output)
            return .refused(error)
        }
        return progress
    }

    private func receiveRaw(_ count: Int, into input: ByteBuffer) -> Progress {
        let space = input.reserve(count)
        while true {
            let received = recv(descriptor, space.baseAddress, space.count, 0)
            if received > 0 {
                input.commit(received)
                return .done
            }
            if received == 0 { return .closed(hadUnread: false) }
            let code = coracle_errno()
            if code == EAGAIN { return .wouldBlock }
            if code == ECONNRESET { return .closed(hadUnread: true) }
            if code != EINTR { return .failed(code) }
        }
    }

    /// Waits until the socket is readable, or writable with `forWriting`.
    ///
    /// - Returns: false on a timeout or a signal.
    package func wait(forWriting: Bool, until deadline: Instant) -> Bool {
        var poller = pollfd(fd: descriptor, events: Int16(forWriting ? POLLOUT : POLLIN), revents: 0)
        return poll(&poller, 1, SystemClock.milliseconds(until: deadline)) > 0
    }
}
