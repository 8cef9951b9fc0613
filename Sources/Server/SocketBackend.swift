import Base
import CLinux
import Glibc
import Node
import Posix

/// Sockets with edge-triggered epoll. Each is registered once, so neither a short write nor a paused reader costs another system
/// call. A read that does not fill the buffer has drained the socket (epoll(7)), so there is one receive per readable connection
/// and turn.
///
/// An edge is reported only once. A connection that used up its share of the turn, or that hung up after the bytes just
/// delivered, is therefore kept in `unfinished` and read again in the next turn without waiting.
///
/// With io_uring, one system call makes the receives or sends of many connections (`SocketBackend+Ring`).
package final class SocketBackend: NetworkBackend {
    /// Sizes and timeouts.
    package struct Options: Sendable {
        /// Whether io_uring is used.
        package var mode: NetworkMode
        /// The size of one read. All connections share the buffers.
        package var readBytes = 64 << 10
        /// Approximate limit on the bytes read from one connection in one turn.
        package var turnBytesMax = 1 << 20
        /// The maximum number of events fetched from the kernel in one turn.
        package var eventsMax = 4096
        /// The maximum number of connections accepted in one turn.
        package var acceptsMax = 256
        /// The listen backlog (Redis's `tcp-backlog`).
        package var backlog: Int32 = 511
        /// How long a listener pauses when accept fails for lack of memory or descriptors.
        package var acceptPause = Nanoseconds.milliseconds(100)
        /// Descriptors from this number up are reserved for files (`DescriptorBudget`).
        package var descriptorCeiling: Int32

        /// The distance between the buffers of a batch. With a power of two, they would all start in the same CPU cache sets.
        var readStride: Int { readBytes + 256 }

        package init(mode: NetworkMode = .auto, descriptorCeiling: Int32 = .max) {
            self.mode = mode
            self.descriptorCeiling = descriptorCeiling
        }
    }

    /// The kind of descriptor in a slot of the socket table.
    enum Role: UInt8 {
        case free, listener, notifier, dialling, open, closing
    }

    struct Slot {
        var descriptor: Int32 = -1
        var generation: UInt32 = 0
        var role = Role.free
        var purpose = SocketPurpose(0)
        /// False while the owner has paused reading.
        var isReading = true
        /// The slot is in `unfinished`.
        var isQueued = false
        /// The remote end has closed its sending side. The end of the stream follows the remaining bytes, without another edge.
        var isEnding = false
        /// The turn in which the socket was last read.
        var turn: UInt64 = 0
        /// The slot is in `queuedSends`.
        var isSending = false
        /// The descriptor is in `urgentEpoll`.
        var isUrgent: Bool = false
        /// A send was short; the owner is notified when the socket is writable.
        var isBlocked = false
        /// The connection broke while it was blocked. No later send or edge reports that, so it is closed once reading stops.
        var isBrokenWhileBlocked: Bool = false
        /// A batch of receives has taken bytes from the socket that the sink has not seen yet.
        var hasUnreportedInput: Bool = false
        /// When a connect, a graceful close or a listener's pause times out.
        var deadline = Instant.never
    }

    let options: Options
    let statistics: DriverStatistics
    let epoll: Int32
    /// A second epoll instance, with only the descriptors that end `deferPolling`.
    private let urgentEpoll: Int32
    var slots: [Slot] = []
    var freeSlots: [Int] = []
    /// Slots to read in the next turn even without an event.
    var unfinished: [SocketID] = []
    /// The number of the current wait.
    var turn: UInt64 = 0
    /// Slots that have a deadline.
    var timed: [SocketID] = []
    /// A spare descriptor, used to accept and refuse a connection when no other is left.
    var reserve: Int32
    /// One buffer, or with io_uring one for each receive of a batch.
    let readBuffer: UnsafeMutableRawPointer
    let events: UnsafeMutablePointer<epoll_event>
    /// Whether the kernel supports timeouts in nanoseconds.
    private var hasNanosecondWait = true
    let ring: Ring?
    var queuedSends: [(index: Int, buffer: Unmanaged<ByteBuffer>)] = []
    /// How many queued buffers were sent completely since the last `sendQueued`.
    var completeSends: Int = 0
    /// With I/O threads, on the main thread: takes each accepted client's descriptor, purpose and address in place of the sink.
    var lend: ((Int32, SocketPurpose, SocketAddress) -> Void)?
    /// On an I/O thread, which doesn't own its connections' descriptors: called in place of closing one.
    var giveBack: ((SocketID) -> Void)?

    /// Creates a backend with no sockets.
    ///
    /// - Throws: `system`.
    package init(options: Options = Options(), statistics: DriverStatistics) throws(PosixError) {
        check(
            options.readBytes >= 4096 && options.eventsMax > 0 && options.acceptsMax > 0,
            "the back end's buffer and batch sizes are large enough")
        self.options = options
        self.statistics = statistics
        switch options.mode {
        case .auto: ring = try? Ring()
        case .ring: ring = try Ring()
        case .epoll: ring = nil
        }
        statistics.network = (ring == nil ? NetworkMode.epoll : .ring).rawValue
        epoll = epoll_create1(coracle_epoll_cloexec())
        if epoll < 0 { throw .system(operation: "create an epoll instance", code: coracle_errno()) }
        urgentEpoll = epoll_create1(coracle_epoll_cloexec())
        if urgentEpoll < 0 {
            let code: Int32 = coracle_errno()
            Glibc.close(epoll)
            throw .system(operation: "create an epoll instance", code: code)
        }
        reserve = open("/dev/null", O_RDONLY | O_CLOEXEC)
        readBuffer = .allocate(byteCount: (ring == nil ? 1 : SocketBackend.receivesMax) * options.readStride, alignment: 4096)
        events = .allocate(capacity: options.eventsMax)
    }

    deinit {
        for slot in slots where slot.role != .free && slot.role != .notifier && giveBack == nil { Glibc.close(slot.descriptor) }
        if reserve >= 0 { Glibc.close(reserve) }
        Glibc.close(epoll)
        Glibc.close(urgentEpoll)
        readBuffer.deallocate()
        events.deallocate()
    }

    package func wait<Sink: NetworkSink>(until deadline: Instant, now: Instant, sink: Sink) throws(PosixError) -> Bool {
        let deferredEvents = unfinished
        unfinished.clear()
        for socket in deferredEvents { if let index = index(of: socket) { slots[index].isQueued = false } }
        let until = deferredEvents.isEmpty ? min(deadline, nextDeadline) : now
        let count: Int = try waitForEvents(in: epoll, for: until == .never ? nil : until - now)
        statistics.waits += 1
        turn += 1
        sink.woke()
        var position: Int = 0
        while position < count {
            if let ring, case let size = batchSize(at: position, before: count), size > 1 {
                readBatch(at: position, size: size, with: ring, sink: sink)
                position += size
            } else {
                handle(SocketID(packed: events[position].data.u64), bits: events[position].events, sink: sink)
                position += 1
            }
        }
        for socket in deferredEvents {
            guard let index = index(of: socket), slots[index].role == .open else { continue }
            if slots[index].isReading {
                // A socket that was already read in this turn has been queued again if it is still unfinished.
                if slots[index].turn != turn { read(index, sink: sink) }
            } else if slots[index].isBrokenWhileBlocked {
                endBroken(index, sink: sink)
            }
        }
        // By the time before the poll: a connect may have succeeded while the events were handled.
        if !timed.isEmpty { expire(now, sink: sink) }
        return count > 0 || !deferredEvents.isEmpty
    }

    package func deferPolling(for span: Nanoseconds, wakingFor sockets: some Sequence<SocketID>) {
        if !unfinished.isEmpty { return }
        // A failure only ends the sleep early.
        for socket in sockets {
            guard let index = index(of: socket), !slots[index].isUrgent else { continue }
            if !makeUrgent(index, bits: coracle_epollin()) { return }
        }
        _ = try? waitForEvents(in: urgentEpoll, for: span)
    }

    /// Lets the slot's events end `deferPolling`, until it is closed. False if the kernel refuses.
    func makeUrgent(_ index: Int, bits: UInt32) -> Bool {
        var event: epoll_event = epoll_event()
        event.events = bits
        slots[index].isUrgent = epoll_ctl(urgentEpoll, EPOLL_CTL_ADD, slots[index].descriptor, &event) == 0
        return slots[index].isUrgent
    }

    /// Waits in epoll and returns the number of events stored in `events`. An interrupted wait returns 0.
    ///
    /// - Parameter span: nil to wait without a timeout.
    private func waitForEvents(in epoll: Int32, for span: Nanoseconds?) throws(PosixError) -> Int {
        let rest: Nanoseconds = span ?? Nanoseconds(0)
        var count: Int32 = -1
        if hasNanosecondWait {
            let timeout = span == nil ? -1 : Int64(clamping: rest.rawValue)
            count = coracle_epoll_wait_nanoseconds(epoll, events, Int32(options.eventsMax), timeout)
            if count < 0 && (coracle_errno() == ENOSYS || coracle_errno() == EPERM) { hasNanosecondWait = false }
        }
        if !hasNanosecondWait && rest.rawValue > 0 && rest < .milliseconds(1) {
            // epoll_wait would round a commit delay up to a millisecond.
            var watched: pollfd = pollfd(fd: epoll, events: Int16(POLLIN), revents: 0)
            _ = coracle_poll_nanoseconds(&watched, 1, Int64(rest.rawValue))
            count = epoll_wait(epoll, events, Int32(options.eventsMax), 0)
        } else if !hasNanosecondWait {
            // Rounded up: waking early would spin the loop until the deadline.
            let timeout =
                span == nil ? -1 : Int32(clamping: rest.rawValue / 1_000_000 + (rest.rawValue % 1_000_000 == 0 ? 0 : 1))
            count = epoll_wait(epoll, events, Int32(options.eventsMax), timeout)
        }
        if count >= 0 { return Int(count) }
        if coracle_errno() == EINTR { return 0 }
        throw .system(operation: "wait for events", code: coracle_errno())
    }

    /// Handles one epoll event.
    private func handle<Sink: NetworkSink>(_ socket: SocketID, bits: UInt32, sink: Sink) {
        // An event of a socket that was closed earlier in this turn.
        guard let index = index(of: socket) else { return }
        let isBroken = bits & (coracle_epollerr() | coracle_epollhup()) != 0
        switch slots[index].role {
        case .free: unreachable("a free slot has no current id")
        case .listener: accept(index, sink: sink)
        case .notifier: sink.notified(slots[index].purpose)
        case .dialling: finishDialling(index, sink: sink)
        case .closing: discard(index)
        case .open:
            if bits & coracle_epollout() != 0 && slots[index].isBlocked && !isBroken {
                slots[index].isBlocked = false
                sink.writable(socket)
                // The owner may have found the connection broken.
                if self.index(of: socket) == nil { return }
            }
            if isBroken && slots[index].isBlocked { slots[index].isBrokenWhileBlocked = true }
            if isBroken || bits & coracle_epollrdhup() != 0 { slots[index].isEnding = true }
            if slots[index].isReading {
                if bits & coracle_epollin() != 0 || slots[index].isEnding { read(index, sink: sink) }
            } else if isBroken {
                // A connection that is only half-closed is read to its end when reading resumes.
                endBroken(index, sink: sink)
            }
        }
    }

    // MARK: The socket table

    /// The slot of `socket`, or nil when that socket is gone.
    func index(of socket: SocketID) -> Int? {
        let index = Int(socket.index)
        return index < slots.count && slots[index].generation == socket.generation && slots[index].role != .free ? index : nil
    }

    func id(_ index: Int) -> SocketID { SocketID(index: index, generation: slots[index].generation) }

    /// Puts a descriptor into the table and registers it for `bits`. On failure the descriptor is closed.
    func add(_ descriptor: Int32, role: Role, purpose: SocketPurpose, bits: UInt32) throws(PosixError) -> SocketID {
        let socket: SocketID = insert(descriptor, role: role, purpose: purpose)
        try register(socket, bits: bits)
        return socket
    }

    func insert(_ descriptor: Int32, role: Role, purpose: SocketPurpose) -> SocketID {
        let index: Int
        if let free = freeSlots.popLast() {
            index = free
        } else {
            index = slots.count
            slots.append(Slot())
        }
        check(slots[index].role == .free, "a slot is taken only when it is free")
        let generation = slots[index].generation &+ 1
        slots[index] = Slot(descriptor: descriptor, generation: generation, role: role, purpose: purpose)
        return id(index)
    }

    /// On failure the slot is released.
    func register(_ socket: SocketID, bits: UInt32) throws(PosixError) {
        let index: Int = Int(socket.index)
        var event = epoll_event()
        event.events = bits
        event.data.u64 = socket.packed
        if epoll_ctl(epoll, EPOLL_CTL_ADD, slots[index].descriptor, &event) != 0 {
            let code = coracle_errno()
            release(index)
            throw .system(operation: "register a socket", code: code)
        }
    }

    /// Changes the events that epoll reports for a slot.
    func setEvents(_ index: Int, _ bits: UInt32) {
        var event = epoll_event()
        event.events = bits
        event.data.u64 = id(index).packed
        let result = epoll_ctl(epoll, EPOLL_CTL_MOD, slots[index].descriptor, &event)
        check(result == 0, "a registered socket can be changed")
    }

    /// Closes the slot's descriptor, which also removes it from epoll, and frees the slot.
    func release(_ index: Int) {
        check(slots[index].role != .free, "a slot is released once")
        if slots[index].role != .notifier {
            if let giveBack {
                _ = epoll_ctl(epoll, EPOLL_CTL_DEL, slots[index].descriptor, nil)
                giveBack(id(index))
            } else {
                Glibc.close(slots[index].descriptor)
            }
        }
        slots[index].role = .free
        slots[index].descriptor = -1
        freeSlots.append(index)
    }

    /// Schedules a read of the slot for the next turn.
    func resume(_ index: Int) {
        if slots[index].isQueued { return }
        slots[index].isQueued = true
        unfinished.append(id(index))
    }

    // MARK: Deadlines

    /// The earliest deadline of any slot.
    private var nextDeadline: Instant {
        var earliest = Instant.never
        for socket in timed {
            if let index = index(of: socket) { earliest = min(earliest, slots[index].deadline) }
        }
        return earliest
    }

    func setDeadline(_ index: Int, _ deadline: Instant) {
        slots[index].deadline = deadline
        timed.append(id(index))
    }

    /// Handles the slots whose deadline has passed.
    private func expire<Sink: NetworkSink>(_ now: Instant, sink: Sink) {
        let candidates = timed
        timed.clear()
        for socket in candidates {
            guard let index = index(of: socket), slots[index].deadline != .never else { continue }
            if slots[index].deadline > now {
                timed.append(socket)
                continue
            }
            slots[index].deadline = .never
            switch slots[index].role {
            case .dialling: end(index, reason: "no answer in time", sink: sink)
            case .closing: release(index)
            case .listener: resumeListener(index)
            case .free, .notifier, .open: break
            }
        }
    }
}
