import Base
import CLinux
import Glibc
import Posix

/// How a backend receives and sends. All modes wait with epoll.
package enum NetworkMode: String, CaseIterable, Sendable {
    /// io_uring if it can be set up, else epoll.
    case auto
    /// One system call serves many connections.
    case ring = "io_uring"
    /// One system call for each receive and send.
    case epoll
}

/// Batches the receives and sends of a turn with io_uring (docs/decisions/0056-io-uring.md).
extension SocketBackend {
    /// The most connections in one batch of receives. Each needs its own buffer.
    static let receivesMax: Int = 16

    /// How many of the next events report only input, and can therefore be read in one batch.
    func batchSize(at start: Int, before end: Int) -> Int {
        var size: Int = 0
        while size < min(end - start, SocketBackend.receivesMax) {
            let event: epoll_event = events[start + size]
            guard event.events & ~coracle_epollout() == coracle_epollin(),
                let index = index(of: SocketID(packed: event.data.u64)),
                slots[index].role == .open, slots[index].isReading, !slots[index].isBlocked
            else { break }
            size += 1
        }
        return size
    }

    /// Reads the connections of the events that `batchSize` has counted, and reports their bytes in the order of the events.
    func readBatch<Sink: NetworkSink>(at start: Int, size: Int, with ring: Ring, sink: Sink) {
        for place in 0..<size {
            let index: Int = Int(SocketID(packed: events[start + place].data.u64).index)
            // An I/O thread's sink may send while it waits for room.
            slots[index].hasUnreportedInput = true
            ring.receive(slots[index].descriptor, into: readBuffer + place * options.readStride, count: options.readBytes)
        }
        let results: [Int32] = ring.execute()
        for place in 0..<size {
            // The sink may have closed it meanwhile.
            guard let index = index(of: SocketID(packed: events[start + place].data.u64)), slots[index].role == .open else {
                continue
            }
            slots[index].hasUnreportedInput = false
            let result: Int = Int(results[place])
            // ENOMEM is a failure of the request, not of the connection.
            let readsAgain: Bool =
                result == -Int(ENOMEM) || report(result, in: readBuffer + place * options.readStride, of: index, sink: sink)
            // `read` uses the first buffer, whose bytes are already reported.
            if readsAgain && slots[index].isReading { read(index, after: max(0, result), sink: sink) }
        }
    }

    package func queueSend(_ socket: SocketID, from buffer: ByteBuffer) {
        guard let ring, !buffer.isEmpty, let index = index(of: socket), slots[index].role == .open, !slots[index].isBlocked,
            !slots[index].isSending
        else { return }
        slots[index].isSending = true
        ring.send(slots[index].descriptor, buffer.view)
        queuedSends.append((index, .passUnretained(buffer)))
        if queuedSends.count == Ring.capacity { executeSends() }
    }

    package func sendQueued() -> Int {
        executeSends()
        return exchange(&completeSends, with: 0)
    }

    /// Unsent bytes and errors are left to `send`, which finds the same full or broken socket.
    private func executeSends() {
        guard let ring, !queuedSends.isEmpty else { return }
        for ((index, buffer), result) in zip(queuedSends, ring.execute()) {
            slots[index].isSending = false
            statistics.writes += 1
            if result <= 0 { continue }
            statistics.bytesWritten += UInt64(result)
            buffer._withUnsafeGuaranteedRef {
                if result < $0.count { statistics.shortWrites += 1 } else { completeSends += 1 }
                $0.consume(Int(result))
            }
        }
        queuedSends.clear()
    }
}
