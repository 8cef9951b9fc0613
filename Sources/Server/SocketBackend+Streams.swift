import Base
import CLinux
import Glibc
import Node
import Posix

/// Reading, writing and closing.
extension SocketBackend {
    /// Reads the available bytes, up to the connection's share of a turn.
    func read<Sink: NetworkSink>(_ index: Int, sink: Sink) {
        check(slots[index].role == .open && slots[index].isReading, "only an open connection with reading enabled is read")
        if slots[index].receiver != .epoll { return }
        let socket = id(index)
        slots[index].turn = turn
        var total = 0
        while true {
            let count = recv(slots[index].descriptor, readBuffer, options.readBytes, 0)
            statistics.reads += 1
            if count > 0 {
                total += count
                statistics.bytesRead += UInt64(count)
                sink.received(socket, ByteView(start: readBuffer, count: count))
                if count < options.readBytes {
                    // The end of the stream is handled in the next turn, after the replies to these bytes have been sent.
                    if self.index(of: socket) == nil { return }
                    if slots[index].isEnding { resume(index) } else if total < Ring.bufferBytes { enterRing(index) }
                    return
                }
                if self.index(of: socket) == nil || slots[index].role != .open { return }
                if !slots[index].isReading { return }
                if total >= options.turnBytesMax {
                    resume(index)
                    return
                }
                continue
            }
            if count == 0 {
                slots[index].isReading = false
                if !sink.inputEnded(socket) { end(index, reason: nil, sink: sink) }
                return
            }
            let code = coracle_errno()
            if code == EAGAIN { return }
            if code == EINTR { continue }
            end(index, reason: errorText(code), sink: sink)
            return
        }
    }

    /// Closes a connection that the remote end closed or that failed, and reports it.
    func end<Sink: NetworkSink>(_ index: Int, reason: String?, sink: Sink) {
        let socket = id(index)
        release(index)
        sink.ended(socket, reason: reason)
    }

    package func send(_ socket: SocketID, from buffer: ByteBuffer) -> SendOutcome { send(socket, source: buffer) }
    package func send(_ socket: SocketID, from output: PeerOutput) -> SendOutcome { send(socket, source: output) }

    private func send(_ socket: SocketID, source buffer: some OutputSource) -> SendOutcome {
        guard let index = index(of: socket), slots[index].role == .open else { return .broken(reason: "not connected") }
        // A full socket gets an edge when it becomes writable; trying earlier wastes a system call.
        if slots[index].isBlocked { return .blocked }
        while buffer.count > 0 {
            let (descriptor, view): (Int32, ByteView) = (slots[index].descriptor, buffer.view(at: 0))
            let (count, offered): (Int, Int) =
                view.count == buffer.count
                ? (Glibc.send(descriptor, view.start, view.count, coracle_msg_nosignal()), view.count)
                : sendParts(of: buffer, to: descriptor)
            statistics.writes += 1
            if count >= 0 {
                statistics.bytesWritten += UInt64(count)
                buffer.consume(count)
                if count == offered { continue }
                // A short write means that the socket's buffer is full. An edge follows when it drains (epoll(7)).
                statistics.shortWrites += 1
                slots[index].isBlocked = true
                return .blocked
            }
            let code = coracle_errno()
            if code == EINTR { continue }
            if code == EAGAIN {
                slots[index].isBlocked = true
                return .blocked
            }
            release(index)
            return .broken(reason: errorText(code))
        }
        return .sent
    }

    /// One vectored write of the first parts. Returns the system call's result and the size of those parts.
    private func sendParts(of source: some OutputSource, to descriptor: Int32) -> (count: Int, offered: Int) {
        withUnsafeTemporaryAllocation(of: iovec.self, capacity: 16) { parts in
            var (message, offered): (msghdr, Int) = (msghdr(), 0)
            message.msg_iov = parts.baseAddress
            while message.msg_iovlen < parts.count && offered < source.count {
                let part: ByteView = source.view(at: offered)
                parts.initializeElement(
                    at: message.msg_iovlen,
                    to: iovec(iov_base: UnsafeMutableRawPointer(mutating: part.start), iov_len: part.count))
                message.msg_iovlen += 1
                offered += part.count
            }
            return (sendmsg(descriptor, &message, coracle_msg_nosignal()), offered)
        }
    }

    package func sendImmediately(_ socket: SocketID, from buffer: ByteBuffer) {
        guard let index = index(of: socket), slots[index].role == .open else { return }
        // This runs on another thread, so it must not update statistics or close the socket. The statistics and the ring belong
        // to the owner's thread.
        buffer.consume(max(0, Glibc.send(slots[index].descriptor, buffer.view.start, buffer.count, coracle_msg_nosignal())))
    }

    package func hasEnded(_ socket: SocketID) -> Bool {
        guard let index = index(of: socket), slots[index].role == .open else { return true }
        return coracle_other_end_closed(slots[index].descriptor) != 0
    }

    package func hasArrived(_ socket: SocketID, except rest: Int) -> Bool {
        unacknowledgedBytes(socket).map { $0 <= rest } ?? false
    }

    package func unacknowledgedBytes(_ socket: SocketID) -> Int? {
        guard let index = index(of: socket), slots[index].role == .open else { return nil }
        // TIOCOUTQ equals SIOCOUTQ (tcp(7)): the unacknowledged bytes. Bytes that a reset discarded are still counted.
        var count: Int32 = 0
        return ioctl(slots[index].descriptor, UInt(TIOCOUTQ), &count) == 0 ? Int(count) : nil
    }

    package func setKeepalive(_ socket: SocketID, seconds: Int32) {
        if let index = index(of: socket) { StreamSocket.setKeepalive(slots[index].descriptor, seconds: seconds) }
    }

    package func setReading(_ socket: SocketID, enabled: Bool) {
        guard let index = index(of: socket), slots[index].role == .open, slots[index].isReading != enabled else { return }
        slots[index].isReading = enabled
        if enabled {
            // Edges may have been ignored while reading was paused.
            resume(index)
        } else {
            leaveRing(index)
        }
    }

    package func close(_ socket: SocketID) {
        if let index = index(of: socket) { release(index) }
    }

    package func closeGracefully(_ socket: SocketID, deadline: Instant) {
        guard let index = index(of: socket) else { return }
        if slots[index].role != .open || shutdown(slots[index].descriptor, coracle_shut_wr()) != 0 {
            release(index)
            return
        }
        slots[index].role = .closing
        leaveRing(index)
        setDeadline(index, deadline)
        discard(index)
    }

    /// Reads and discards input, and closes once the remote end has closed.
    func discard(_ index: Int) {
        check(slots[index].role == .closing, "only a closing connection's input is discarded")
        // Bounded, so that a remote end that keeps sending can't hold the loop. It is cut off at the deadline.
        for _ in 0..<4 {
            let count = recv(slots[index].descriptor, readBuffer, options.readBytes, 0)
            statistics.reads += 1
            if count > 0 { continue }
            if count < 0 && coracle_errno() == EAGAIN { return }
            if count < 0 && coracle_errno() == EINTR { continue }
            release(index)
            return
        }
    }

    /// The socket's pending error as text; nil if there is none.
    func socketError(_ descriptor: Int32) -> String? {
        var code: Int32 = 0
        var length = socklen_t(MemoryLayout<Int32>.size)
        if getsockopt(descriptor, SOL_SOCKET, SO_ERROR, &code, &length) != 0 || code == 0 { return nil }
        return errorText(code)
    }
}
