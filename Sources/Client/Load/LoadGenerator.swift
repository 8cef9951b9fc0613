import Base
import CLinux
import Glibc
import Posix
import RESP

/// The condition that ends a benchmark round.
package enum RoundEnd {
    /// After this time.
    case after(Nanoseconds)
    /// After this many requests.
    case requests(Int)
}

/// The measurements of one round.
package struct RoundResult {
    /// Requests completed before the round ended.
    package var requests: UInt64 = 0
    /// The time from the first request to the end of the round.
    var elapsed = Nanoseconds(0)
    package var latencies = DurationHistogram(stepBits: 7)
    /// The number of error replies, and the text of the first one.
    package var errors: UInt64 = 0
    package var firstError = ""
    /// With a fixed rate: requests that were due but never sent, because no connection was free.
    package var overdue: UInt64 = 0

    package var requestsPerSecond: Double {
        elapsed.rawValue == 0 ? 0 : Double(requests) * 1e9 / Double(elapsed.rawValue)
    }
}

/// Generates load from one thread. Each connection sends a batch, waits for all its replies, and sends the next. That costs one
/// `send` and one `recv` per batch, and one epoll wait for all ready connections.
///
/// With a fixed rate, latency is measured from when a batch was due. This avoids coordinated omission: a stalled server is
/// charged for the requests that would have arrived during the stall.
package final class LoadGenerator {
    /// One connection's state.
    private struct Client {
        let stream: ClientStream
        let address: Address
        let input = ByteBuffer(capacity: 16 << 10)
        let output = ByteBuffer(capacity: 4 << 10)
        var scanner = ReplyScanner()
        /// Outstanding replies of the current batch.
        var pending = 0
        /// When the batch was sent, in nanoseconds.
        var startedAt: UInt64 = 0
        /// Whether the socket's send buffer was full, so that epoll is watching for writability.
        var isBlocked = false
    }

    private let load: Load
    /// The number of replies per request.
    private let replies: Int
    private var encoder: RequestEncoder
    private let epoll: Int32
    /// Manually allocated, so that the loop can mutate elements in place without copies.
    private let clients: UnsafeMutablePointer<Client>
    private var clientCount = 0
    private var result = RoundResult()
    /// The number of connections with a batch in flight.
    private var busy = 0
    /// Requests that may still be sent.
    private var left = Int.max
    /// The round is over. No more requests are sent, and the outstanding replies are not counted.
    private var isEnding = false
    /// The schedule for a fixed rate; nil if each batch follows the previous one's replies.
    private var pace: Pace?
    /// Connections that wait for a request to be due.
    private var idle: [Int] = []

    /// Opens all connections, round-robin over the addresses.
    package init(_ load: Load, to addresses: [Address]) throws(Failure) {
        check(
            !addresses.isEmpty && load.clients > 0 && load.pipeline > 0 && load.keys > 0, "a load needs servers, clients and keys"
        )
        self.load = load
        replies = load.workload.replies
        encoder = RequestEncoder(load)
        clients = .allocate(capacity: load.clients)
        epoll = epoll_create1(0)
        if epoll < 0 { throw .system("can't create an epoll instance") }
        for index in 0..<load.clients {
            let address = addresses[index % addresses.count]
            let stream = try Connection(to: address).stream
            (clients + index).initialize(to: Client(stream: stream, address: address))
            clientCount += 1
            if !watch(index, coracle_epollin(), EPOLL_CTL_ADD) { throw .system("can't watch a connection") }
        }
    }

    deinit {
        clients.deinitialize(count: clientCount)
        clients.deallocate()
        if epoll >= 0 { close(epoll) }
    }

    private func watch(_ index: Int, _ events: UInt32, _ operation: Int32) -> Bool {
        var event = epoll_event()
        event.events = events
        event.data.u64 = UInt64(index)
        return epoll_ctl(epoll, operation, clients[index].stream.descriptor, &event) == 0
    }

    /// Runs one round. No reply is outstanding when it returns.
    ///
    /// - Parameter progress: called a few times per second with the results so far.
    /// - Throws: if a server closes a connection or sends nothing for ten seconds.
    package func run(until end: RoundEnd, progress: (RoundResult) -> Void) throws(Failure) -> RoundResult {
        result = RoundResult()
        isEnding = false
        left = Int.max
        let start = monotonicNow()
        var deadline = Instant.never
        switch end {
        case .after(let time): deadline = start + time
        case .requests(let count): left = count
        }
        pace = load.rate.map { Pace(requestsPerSecond: $0, start: start) }
        for index in 0..<clientCount { try scheduleNext(index) }
        let events = UnsafeMutablePointer<epoll_event>.allocate(capacity: 256)
        defer { events.deallocate() }
        var nextProgress = start + .milliseconds(200)
        var lastReply = start
        while busy > 0 || (pace != nil && !isEnding && left > 0) {
            let count = wait(events, 256)
            if count < 0 && errno != EINTR { throw .system("can't wait for replies") }
            let now = monotonicNow()
            if count > 0 || busy == 0 { lastReply = now }
            if lastReply + .milliseconds(10_000) < now { throw Failure("no reply for 10 s") }
            if !isEnding && !(now < deadline) {
                isEnding = true
                result.elapsed = now - start
            }
            for index in 0..<Int(max(0, count)) {
                let client = Int(events[index].data.u64)
                if events[index].events & coracle_epollout() != 0 { try flush(client) }
                if events[index].events & ~coracle_epollout() != 0 { try receive(client) }
            }
            try sendDue(now)
            if nextProgress < now {
                nextProgress = now + .milliseconds(200)
                var soFar = result
                if !isEnding { soFar.elapsed = now - start }
                progress(soFar)
            }
        }
        if !isEnding { result.elapsed = monotonicNow() - start }
        check(busy == 0, "a round ends with no reply outstanding")
        if let pace { result.overdue = pace.due(at: start + result.elapsed) &- pace.sent }
        idle.removeAll()
        return result
    }

    /// Waits for replies, at most until the next requests are due.
    private func wait(_ events: UnsafeMutablePointer<epoll_event>, _ most: Int32) -> Int32 {
        guard let pace, !idle.isEmpty, !isEnding else { return epoll_wait(epoll, events, most, 100) }
        let (now, next) = (monotonicNow(), pace.time(of: pace.sent))
        let nanoseconds = next <= now ? 0 : min(100_000_000, Int64((next - now).rawValue))
        let count = coracle_epoll_wait_nanoseconds(epoll, events, most, nanoseconds)
        if count >= 0 || (errno != ENOSYS && errno != EPERM) { return count }
        return epoll_wait(epoll, events, most, Int32((nanoseconds + 999_999) / 1_000_000))
    }

    /// Sends an idle connection's next batch or, with a fixed rate, parks the connection until one is due.
    private func scheduleNext(_ index: Int) throws(Failure) {
        if pace == nil { return try sendBatch(index, load.pipeline, since: monotonicNow()) }
        idle.append(index)
    }

    /// Sends the requests that are due, for as long as idle connections are available.
    private func sendDue(_ now: Instant) throws(Failure) {
        guard var pace, !isEnding else { return }
        let due = pace.due(at: now)
        while pace.sent < due, left > 0, let index = idle.popLast() {
            let count = min(load.pipeline, Int(due - pace.sent), left)
            let since = pace.time(of: pace.sent)
            pace.sent += UInt64(count)
            self.pace = pace
            try sendBatch(index, count, since: since)
        }
    }

    /// Sends the next batch on an idle connection.
    private func sendBatch(_ index: Int, _ wanted: Int, since start: Instant) throws(Failure) {
        check(clients[index].pending == 0, "a client sends a batch only after the previous one is answered")
        let count = min(wanted, left)
        if isEnding || count == 0 { return }
        if left != Int.max { left -= count }
        encoder.append(count, to: clients[index].output)
        clients[index].pending = count * replies
        clients[index].startedAt = start.nanoseconds
        busy += 1
        try flush(index)
    }

    private func flush(_ index: Int) throws(Failure) {
        switch clients[index].stream.send(clients[index].output) {
        case .done: break
        case .wouldBlock:
            if !clients[index].isBlocked {
                clients[index].isBlocked = true
                _ = watch(index, coracle_epollin() | coracle_epollout(), EPOLL_CTL_MOD)
            }
            return
        case .closed(_): throw Failure("\(clients[index].address) closed a connection")
        case .failed(let code): throw .system("lost a connection to \(clients[index].address)", code)
        case .refused(let reason): throw Failure("TLS with \(clients[index].address) failed: \(reason)")
        }
        if clients[index].isBlocked {
            clients[index].isBlocked = false
            _ = watch(index, coracle_epollin(), EPOLL_CTL_MOD)
        }
    }

    private func receive(_ index: Int) throws(Failure) {
        let client = clients + index
        let input = client.pointee.input
        switch client.pointee.stream.receive(16 << 10, into: input) {
        case .done: break
        case .wouldBlock: return
        case .closed(_): throw Failure("\(client.pointee.address) closed a connection")
        case .failed(let code): throw .system("lost a connection to \(client.pointee.address)", code)
        case .refused(let reason): throw Failure("TLS with \(client.pointee.address) failed: \(reason)")
        }
        // The bytes were a TLS message without application data.
        if input.isEmpty { return }
        let latency = monotonicNow().nanoseconds - client.pointee.startedAt
        var position = 0
        let view = input.view
        scanning: while true {
            switch client.pointee.scanner.next(in: view.dropFirst(position)) {
            case .reply(let consumed, let isError):
                if client.pointee.pending == 0 { throw Failure("\(client.pointee.address) sent an unexpected reply") }
                client.pointee.pending -= 1
                if isError { note(view.slice(position, consumed)) }
                position += consumed
                if !isEnding && (replies == 1 || client.pointee.pending % replies == 0) {
                    result.requests += 1
                    result.latencies.record(Nanoseconds(latency))
                }
            case .incomplete(let consumed):
                position += consumed
                break scanning
            case .failure(let error): throw Failure("\(client.pointee.address): \(error.text)")
            }
        }
        input.consume(position)
        if client.pointee.pending == 0 {
            busy -= 1
            try scheduleNext(index)
        }
    }

    private func note(_ reply: ByteView) {
        result.errors += 1
        if result.firstError.isEmpty {
            result.firstError = String(reply.text.dropFirst().prefix { $0 != "\r\n" && $0 != "\r" && $0 != "\n" })
        }
    }
}
