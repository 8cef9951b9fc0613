import Base
import CLinux
import Glibc
import Posix

/// Listening, accepting and dialling.
extension SocketBackend {
    var streamBits: UInt32 { coracle_epollin() | coracle_epollout() | coracle_epollrdhup() | coracle_epollet() }

    package func listen(on socket: BoundSocket, purpose: SocketPurpose) throws(PosixError) {
        let descriptor = try socket.listen(backlog: options.backlog)
        // Level-triggered, so that connections not accepted in one turn are reported again.
        _ = try add(descriptor, role: .listener, purpose: purpose, bits: coracle_epollin())
    }

    package func watch(_ descriptor: Int32, purpose: SocketPurpose) throws(PosixError) {
        // Edge-triggered: every signal is an edge, so the counter need not be read.
        let bits: UInt32 = coracle_epollin() | coracle_epollet()
        let socket: SocketID = try add(descriptor, role: .notifier, purpose: purpose, bits: bits)
        // After a failure, the signal is only reported a little later.
        _ = makeUrgent(Int(socket.index), bits: bits)
    }

    /// Lets an eventfd end `wait`, but not `deferPolling`.
    func watchQuietly(_ descriptor: Int32) throws(PosixError) {
        _ = try add(descriptor, role: .notifier, purpose: Purpose.threads, bits: coracle_epollin() | coracle_epollet())
    }

    /// Accepts pending connections, up to the limit per turn.
    func accept<Sink: NetworkSink>(_ index: Int, sink: Sink) {
        check(slots[index].role == .listener, "only listeners accept")
        if slots[index].deadline != .never { return }
        let purpose = slots[index].purpose
        for _ in 0..<options.acceptsMax {
            let listener = slots[index].descriptor
            let (descriptor, address) = SocketAddress.filled {
                accept4(listener, $0, $1, coracle_socket_flags())
            }
            if descriptor >= 0 {
                admit(descriptor, address: address, purpose: purpose, sink: sink)
                continue
            }
            switch coracle_errno() {
            case EAGAIN: return
            // The connection closed before it was accepted, or had a network error of its own (accept(2)).
            case EINTR, ECONNABORTED, EPROTO, ENETDOWN, ENOPROTOOPT, EHOSTDOWN, ENONET, EHOSTUNREACH, EOPNOTSUPP, ENETUNREACH:
                continue
            case EMFILE, ENFILE:
                if !refuseWithReserve(listener, purpose: purpose, sink: sink) {
                    pauseListener(index)
                    return
                }
            default:
                statistics.acceptErrors += 1
                pauseListener(index)
                return
            }
        }
    }

    /// Registers a connection, or refuses it with the sink's message.
    private func admit<Sink: NetworkSink>(
        _ descriptor: Int32, address: SocketAddress, purpose: SocketPurpose, sink: Sink
    ) {
        if let refusalText = sink.refusal(on: purpose, outOfDescriptors: false) {
            refuse(descriptor, refusalText)
            sink.refused(on: purpose, outOfDescriptors: false)
            return
        }
        guard let descriptor = movedBelowCeiling(descriptor) else {
            refuse(descriptor, sink.refusal(on: purpose, outOfDescriptors: true) ?? "")
            sink.refused(on: purpose, outOfDescriptors: true)
            return
        }
        if let lend, purpose.isForClients {
            statistics.accepts += 1
            return lend(descriptor, purpose, address)
        }
        do throws(PosixError) {
            let socket = try add(descriptor, role: .open, purpose: purpose, bits: streamBits)
            statistics.accepts += 1
            sink.accepted(socket, on: purpose, address: address, local: SocketAddress.local(of: descriptor))
        } catch {
            statistics.acceptErrors += 1
            sink.refused(on: purpose, outOfDescriptors: true)
        }
    }

    /// Keeps a new socket out of the descriptors that are reserved for files. Lingering connections, which have sent all their
    /// output and only wait for the other end to close, are closed to free a descriptor, oldest first.
    ///
    /// - Returns: the socket's descriptor from now on; nil if no descriptor is available, in which case `descriptor` is still
    ///   open.
    private func movedBelowCeiling(_ descriptor: Int32) -> Int32? {
        if descriptor < options.descriptorCeiling { return descriptor }
        for socket in timed {
            guard let index = index(of: socket), slots[index].role == .closing else { continue }
            release(index)
            let moved = fcntl(descriptor, F_DUPFD_CLOEXEC, 0)
            if moved < 0 { return nil }
            if moved < options.descriptorCeiling {
                Glibc.close(descriptor)
                return moved
            }
            // A disk thread took the free number first.
            Glibc.close(moved)
        }
        return nil
    }

    /// Out of descriptors: closes the reserve descriptor in order to accept and refuse the next connection. False if that fails
    /// too.
    private func refuseWithReserve<Sink: NetworkSink>(_ listener: Int32, purpose: SocketPurpose, sink: Sink) -> Bool {
        statistics.acceptErrors += 1
        if reserve < 0 { return false }
        Glibc.close(reserve)
        let descriptor = accept4(listener, nil, nil, coracle_socket_flags())
        if descriptor >= 0 { refuse(descriptor, sink.refusal(on: purpose, outOfDescriptors: true) ?? "") }
        reserve = open("/dev/null", O_RDONLY | O_CLOEXEC)
        if descriptor >= 0 { sink.refused(on: purpose, outOfDescriptors: true) }
        return descriptor >= 0 && reserve >= 0
    }

    private func refuse(_ descriptor: Int32, _ refusalText: StaticString) {
        // Best effort: if the send fails, the client just sees the connection close.
        _ = Glibc.send(descriptor, refusalText.utf8Start, refusalText.utf8CodeUnitCount, coracle_msg_nosignal())
        Glibc.close(descriptor)
    }

    /// Pauses a listener. The kernel is short of resources, and retrying immediately would only spin.
    private func pauseListener(_ index: Int) {
        setEvents(index, 0)
        setDeadline(index, SystemClock.instant() + options.acceptPause)
    }

    /// Resumes a paused listener.
    func resumeListener(_ index: Int) { setEvents(index, coracle_epollin()) }

    package func dial(_ address: SocketAddress, deadline: Instant) throws(PosixError) -> SocketID {
        let made = StreamSocket.make(family: address.family)
        if made < 0 { throw .system(operation: "create a socket", code: coracle_errno()) }
        guard let descriptor = movedBelowCeiling(made) else {
            Glibc.close(made)
            throw .system(operation: "create a socket", code: EMFILE)
        }
        let result = address.withRaw { Glibc.connect(descriptor, $0, $1) }
        if result != 0 && coracle_errno() != EINPROGRESS && coracle_errno() != EINTR {
            let code = coracle_errno()
            Glibc.close(descriptor)
            throw .system(operation: "connect to \(address.text)", code: code)
        }
        // If the connection is already established, registering it produces the edge.
        let socket = try add(descriptor, role: .dialling, purpose: SocketPurpose(0), bits: streamBits)
        if let index = index(of: socket) { setDeadline(index, deadline) }
        return socket
    }

    /// Handles the result of a non-blocking connect.
    func finishDialling<Sink: NetworkSink>(_ index: Int, sink: Sink) {
        check(slots[index].role == .dialling, "only a dialled socket is finished")
        let descriptor = slots[index].descriptor
        if let reason = socketError(descriptor) {
            end(index, reason: reason, sink: sink)
            return
        }
        // No error and no peer address: the event was premature.
        let (result, other) = SocketAddress.filled { getpeername(descriptor, $0, $1) }
        if result != 0 { return }
        // A socket connects to itself if it dials a local port with no listener and the kernel happens to assign it that same
        // port (RFC 9293, simultaneous open).
        if SocketAddress.local(of: descriptor).text == other.text {
            end(index, reason: "nothing is listening on that port", sink: sink)
            return
        }
        slots[index].role = .open
        slots[index].deadline = .never
        sink.connected(id(index))
        // Data may have arrived with the same edge.
        if slots[index].role == .open { resume(index) }
    }
}
