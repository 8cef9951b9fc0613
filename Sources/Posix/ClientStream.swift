import Base
import CLinux
import Glibc

/// A TCP connection for programs that ask a server and wait for it: nothing in it blocks but `wait`, `connect` and `beginTLS`, which have a deadline.
package final class ClientStream {
    /// For `epoll`, where one thread has many.
    package let descriptor: Int32
    /// With TLS: the stream, and room for what the socket brings.
    private var tls: (stream: TLSStream, input: ByteBuffer)?

    /// What became of the bytes.
    package enum Progress: Equatable, Sendable {
        /// All were sent; or some were received.
        case done
        /// No more for now: `wait`, then try again.
        case wouldBlock
        /// The other side has ended the connection; with it, when it had not read all.
        case closed(hadUnread: Bool)
        /// The connection is lost: an error number.
        case failed(Int32)
        /// TLS has ended it, and why.
        case refused(String)
    }

    private init(_ descriptor: Int32) { self.descriptor = descriptor }

    deinit {
        if let stream = tls?.stream, stream.session.isEstablished, stream.sealedBytes == 0 {
            stream.session.endOutput()
            _ = sendRaw(stream.output)
        }
        close(descriptor)
    }

    /// Connects to the first address that answers. All are tried in order; each has its share of the time that is left.
    ///
    /// - Throws: `connect`, with what each answered.
    package static func connect(to addresses: [SocketAddress], deadline: Instant) throws(PosixError) -> ClientStream {
        check(!addresses.isEmpty, "there is somebody to connect to")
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
                if !stream.wait(forRoom: true, until: deadline) { continue }
                var size = socklen_t(MemoryLayout<Int32>.size)
                getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &size)
                break
            }
        }
        return code == 0 ? .success(stream) : .failure(ErrorNumber(number: code))
    }

    /// Makes the handshake of TLS; all that follows is encrypted. What the server sends right behind it goes to `input`.
    ///
    /// - Parameter serverName: what the server's certificate has to name.
    package func beginTLS(_ context: any TLSContext, serverName: String, input: ByteBuffer, deadline: Instant)
        throws(SecurityError)
    {
        let output = ByteBuffer()
        let session = try context.session(.client(serverName: serverName), output: output)
        tls = (TLSStream(session, output: output), ByteBuffer())
        while !session.isEstablished || !output.isEmpty {
            if SystemClock.instant() >= deadline { throw SecurityError("the handshake timed out") }
            switch output.isEmpty ? receive(tlsRecordBytesMax, into: input) : sendRaw(output) {
            case .done: break
            case .wouldBlock: _ = wait(forRoom: !output.isEmpty, until: deadline)
            case .closed: throw SecurityError("it closed the connection during the handshake")
            case .failed(let code): throw SecurityError(errorText(code).lowercased())
            case .refused(let reason): throw SecurityError(reason)
            }
        }
    }

    /// Sends what is in `output`, and takes out what was sent. After `wouldBlock` the next call is for the same buffer.
    package func send(_ output: ByteBuffer) -> Progress {
        guard let stream = tls?.stream else { return sendRaw(output) }
        while !output.isEmpty {
            do throws(SecurityError) { try stream.seal(from: output) } catch { return .refused(error.description) }
            let progress = sendRaw(stream.output)
            stream.consumeSent(from: output)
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

    /// Receives what has come, up to `count` bytes, into `input`. Half a record of TLS is `done` and adds nothing.
    package func receive(_ count: Int, into input: ByteBuffer) -> Progress {
        guard let (stream, raw) = tls else { return receiveRaw(count, into: input) }
        if stream.session.hasInputEnded { return .closed(hadUnread: false) }
        let progress = receiveRaw(count, into: raw)
        defer { raw.consume(raw.count) }
        do throws(SecurityError) { try stream.session.receive(raw.view, into: input) } catch {
            // The alert, for the server's log.
            _ = sendRaw(stream.output)
            return .refused(error.description)
        }
        return progress
    }

    private func receiveRaw(_ count: Int, into input: ByteBuffer) -> Progress {
        let room = input.reserve(count)
        while true {
            let received = recv(descriptor, room.baseAddress, room.count, 0)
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

    /// Waits until there is something to receive, or room to send.
    ///
    /// - Returns: false when the deadline came first, or a signal.
    package func wait(forRoom: Bool, until deadline: Instant) -> Bool {
        var poller = pollfd(fd: descriptor, events: Int16(forRoom ? POLLOUT : POLLIN), revents: 0)
        return poll(&poller, 1, SystemClock.milliseconds(until: deadline)) > 0
    }
}
