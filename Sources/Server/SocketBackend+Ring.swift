import Base
import CLinux
import Glibc
import Posix

/// How a back end asks the kernel.
package enum NetworkMode: String, CaseIterable, Sendable {
    /// io_uring where it can be set up, else epoll.
    case auto
    case ring = "io_uring"
    case epoll
}

/// With io_uring: one system call receives from all busy connections and waits, and one sends all replies (docs/decisions/0056-io-uring.md).
///
/// A connection moves to the ring after a short read, and back to epoll whenever its multishot receive ends: when it is paused, closes, sends more than its
/// share, or finds no buffer. So all that is rare has one implementation. The ring watches the epoll descriptor.
extension SocketBackend {
    /// Who receives for a connection.
    enum Receiver: UInt8 {
        case epoll, ring
        /// The ring, until the last completion of the cancelled receive. Nobody else reads meanwhile: bytes keep their order.
        case leavingRing
    }

    /// What a request is for. A receive has its socket's id; no slot has the indexes in the low halves of these.
    private enum Tag {
        static let epoll: UInt64 = 0xFFFF_FFFF
        static let cancellation: UInt64 = 0xFFFF_FFFE
        /// The high half is the place in `queuedSends`.
        static let send: UInt64 = 0xFFFF_FFFD
    }

    /// Waits, and gathers completions; whether epoll has events, too.
    func wait(on ring: Ring, _ timeout: Nanoseconds?) -> Bool {
        if !isEpollWatched { ring.poll(epoll, tag: Tag.epoll) }
        isEpollWatched = true
        ring.wait(receipts.isEmpty ? timeout : Nanoseconds(0))
        // The kernel does some twenty receives in one call, and leaves the others to the next.
        while gather(ring) >= 16 && receipts.count < Ring.bufferCount / 2 { ring.wait(Nanoseconds(0)) }
        return !isEpollWatched
    }

    /// Takes all completions, and says how many. What was received is kept for `report`.
    @discardableResult
    private func gather(_ ring: Ring) -> Int {
        var count = 0
        while let completion = ring.take() {
            count += 1
            switch completion.tag & 0xFFFF_FFFF {
            case Tag.epoll: isEpollWatched = false
            case Tag.cancellation: break
            case Tag.send: finishSend(Int(completion.tag >> 32), Int(completion.result))
            default: receipts.append(completion)
            }
        }
        return count
    }

    // MARK: receiving

    /// Reports what the ring has received, up to each connection's share of a turn.
    func report<Sink: NetworkSink>(_ ring: Ring, to sink: Sink) {
        var later: [Ring.Completion] = []
        for completion in receipts {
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
        receipts.removeAll(keepingCapacity: true)
        receipts += later
    }

    /// Lets the ring receive for a connection that has nothing unread.
    func enterRing(_ index: Int) {
        guard let ring, slots[index].role == .open, slots[index].isReading else { return }
        check(slots[index].receiver == .epoll, "a connection has one receive at a time")
        slots[index].receiver = .ring
        setEvents(index, coracle_epollout() | coracle_epollet())
        ring.receive(slots[index].descriptor, tag: id(index).packed)
    }

    /// Ends the ring's receive, which would outlive the descriptor and keep the connection open.
    func leaveRing(_ index: Int) {
        guard let ring, slots[index].receiver == .ring else { return }
        slots[index].receiver = .leavingRing
        ring.cancel(id(index).packed, tag: Tag.cancellation)
        // At once: a receive that is not submitted yet names a descriptor that may be another connection's by then.
        ring.submit()
    }

    private func leftRing<Sink: NetworkSink>(_ index: Int, code: Int32, sink: Sink) {
        check(slots[index].receiver != .epoll, "only a receive that began ends")
        slots[index].receiver = .epoll
        if code > 0 && code != ENOBUFS && code != ECANCELED && slots[index].role == .open {
            return end(index, reason: errorText(code), sink: sink)
        }
        // What is there already, the end included, comes as an event of the next turn.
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
        sendsUnderWay += 1
    }

    package func sendQueued() {
        guard let ring, sendsUnderWay > 0 else { return }
        ring.submit()
        gather(ring)
        // No send waits for its socket; but a completion may wait for room in its queue.
        while sendsUnderWay > 0 {
            ring.wait(nil)
            gather(ring)
        }
        queuedSends.removeAll(keepingCapacity: true)
    }

    /// What did not leave is the business of `send`, which meets the same full or broken socket.
    private func finishSend(_ place: Int, _ count: Int) {
        let (index, buffer) = queuedSends[place]
        check(slots[index].isSending, "a send ends once")
        slots[index].isSending = false
        sendsUnderWay -= 1
        statistics.writes += 1
        if count <= 0 { return }
        statistics.bytesWritten += UInt64(count)
        if count < buffer.count { statistics.shortWrites += 1 }
        buffer.consume(count)
    }
}
