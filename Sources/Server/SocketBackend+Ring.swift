import Base
import CLinux
import Glibc
import Posix

/// The kernel interface that a backend uses.
package enum NetworkMode: String, CaseIterable, Sendable {
    /// io_uring if it can be set up, else epoll.
    case auto
    case ring = "io_uring"
    case epoll
}

/// The io_uring path: one system call waits and receives from all busy connections, and one sends all replies
/// (docs/decisions/0056-io-uring.md).
///
/// A connection moves to the ring after a short read. It returns to epoll whenever its multishot receive ends: when it is paused,
/// closes, exceeds its share of a turn, or finds no buffer. Rare cases therefore have only one implementation. The ring watches
/// the epoll descriptor.
extension SocketBackend {
    /// The mechanism that receives for a connection.
    enum Receiver: UInt8 {
        case epoll, ring
        /// Still the ring, until the last completion of the cancelled receive. Epoll must not read meanwhile, or bytes could be
        /// reordered.
        case leavingRing
    }

    /// Tags of requests other than receives, which are tagged with their socket's id. The low halves of these are never slot
    /// indexes.
    private enum Tag {
        static let epoll: UInt64 = 0xFFFF_FFFF
        static let cancellation: UInt64 = 0xFFFF_FFFE
        /// The high half is the index in `queuedSends`.
        static let send: UInt64 = 0xFFFF_FFFD
    }

    /// Waits and collects completions. Returns whether epoll also has events.
    func wait(on ring: Ring, _ timeout: Nanoseconds?) -> Bool {
        if !isEpollWatched { ring.poll(epoll, tag: Tag.epoll) }
        isEpollWatched = true
        ring.wait(receiveCompletions.isEmpty ? timeout : Nanoseconds(0))
        // The kernel completes about twenty receives per call and leaves the rest for the next.
        while collectCompletions(ring) >= 16 && receiveCompletions.count < Ring.bufferCount / 2 { ring.wait(Nanoseconds(0)) }
        return !isEpollWatched
    }

    /// Drains the completion queue and returns the count. Completed receives are kept for `report`.
    @discardableResult
    private func collectCompletions(_ ring: Ring) -> Int {
        var count = 0
        while let completion = ring.take() {
            count += 1
            switch completion.tag & 0xFFFF_FFFF {
            case Tag.epoll: isEpollWatched = false
            case Tag.cancellation: break
            case Tag.send: finishSend(Int(completion.tag >> 32), Int(completion.result))
            default: receiveCompletions.append(completion)
            }
        }
        return count
    }

    // MARK: receiving

    /// Reports what the ring has received, up to each connection's share of a turn.
    func report<Sink: NetworkSink>(_ ring: Ring, to sink: Sink) {
        var later: [Ring.Completion] = []
        for completion in receiveCompletions {
            let socket = SocketID(packed: completion.tag)
            if let index = index(of: socket), slots[index].turn == turn,
                slots[index].turnBytes + Ring.bufferBytes > options.turnBytesMax
            {
                later.append(completion)
                continue
            }
            ring.withBytes(of: completion) { bytes in
                guard let index = index(of: socket), slots[index].role == .open else { return }
                statistics.reads += 1
                statistics.bytesRead += UInt64(bytes.count)
                if slots[index].turn != turn { (slots[index].turn, slots[index].turnBytes) = (turn, 0) }
                slots[index].turnBytes += bytes.count
                if slots[index].turnBytes > options.turnBytesMax / 4 { leaveRing(index) }
                sink.received(socket, bytes)
            }
            if completion.isLast, let index = index(of: socket) { leftRing(index, code: -completion.result, sink: sink) }
        }
        receiveCompletions.removeAll(keepingCapacity: true)
        receiveCompletions += later
    }

    /// Moves a connection with no unread bytes to the ring.
    func enterRing(_ index: Int) {
        guard let ring, slots[index].role == .open, slots[index].isReading else { return }
        check(slots[index].receiver == .epoll, "a connection has one receive at a time")
        slots[index].receiver = .ring
        setEvents(index, coracle_epollout() | coracle_epollet())
        ring.receive(slots[index].descriptor, tag: id(index).packed)
    }

    /// Cancels the ring's receive, which would otherwise outlive the descriptor and keep the connection open.
    func leaveRing(_ index: Int) {
        guard let ring, slots[index].receiver == .ring else { return }
        slots[index].receiver = .leavingRing
        ring.cancel(id(index).packed, tag: Tag.cancellation)
        // Submit now: an unsubmitted receive refers to a descriptor number that another connection may reuse.
        ring.submit()
    }

    private func leftRing<Sink: NetworkSink>(_ index: Int, code: Int32, sink: Sink) {
        check(slots[index].receiver != .epoll, "only a submitted receive completes")
        slots[index].receiver = .epoll
        if code > 0 && code != ENOBUFS && code != ECANCELED && slots[index].role == .open {
            return end(index, reason: errorText(code), sink: sink)
        }
        // Pending input, including the end of the stream, is reported as an event in the next turn.
        setEvents(index, streamBits)
    }

    // MARK: sending

    package func queueSend(_ socket: SocketID, from buffer: ByteBuffer) {
        guard let ring, !buffer.isEmpty, let index = index(of: socket), slots[index].role == .open, !slots[index].isBlocked,
            !slots[index].isSending
        else { return }
        slots[index].isSending = true
        ring.send(slots[index].descriptor, buffer.view, tag: UInt64(queuedSends.count) << 32 | Tag.send)
        queuedSends.append((index, buffer))
        sendsInFlight += 1
    }

    package func sendQueued() {
        guard let ring, sendsInFlight > 0 else { return }
        ring.submit()
        collectCompletions(ring)
        // Sends never block, but a completion may be delayed while the completion queue is full.
        while sendsInFlight > 0 {
            ring.wait(nil)
            collectCompletions(ring)
        }
        queuedSends.removeAll(keepingCapacity: true)
    }

    /// Unsent bytes and errors are left to `send`, which finds the same full or broken socket.
    private func finishSend(_ place: Int, _ count: Int) {
        let (index, buffer) = queuedSends[place]
        check(slots[index].isSending, "a send completes once")
        slots[index].isSending = false
        sendsInFlight -= 1
        statistics.writes += 1
        if count <= 0 { return }
        statistics.bytesWritten += UInt64(count)
        if count < buffer.count { statistics.shortWrites += 1 }
        buffer.consume(count)
    }
}
