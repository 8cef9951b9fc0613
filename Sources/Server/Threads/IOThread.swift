import Base
import Posix

/// The event loop of one I/O thread: it receives, sends and does TLS for the clients that the main thread has lent to it.
///
/// It keeps no output beyond TLS's sealed records, and it stops reading while the main thread has no room for more input. It
/// neither accepts connections nor closes descriptors. Only its own thread uses this object.
final class IOThread: NetworkSink {
    private struct Client {
        /// Its id on the main thread.
        let name: SocketID
        var sentBytes: Int = 0
    }

    private struct Send {
        let name: SocketID
        let socket: SocketID
        let bytes: Int
        let checksEnd: Bool
    }

    /// The sends that share a system call. Only one of them may be longer than `shortSendBytes`.
    private static let batchCount: Int = 64
    private static let shortSendBytes: Int = 4 << 10

    private let link: ThreadLink
    private let statistics: DriverStatistics = DriverStatistics()
    private let backend: SecureBackend<SocketBackend>
    private var commands: Channel<ThreadLink.Command>.Reader
    private var receipts: Channel<ThreadLink.Receipt>.Writer
    private var events: Channel<ThreadLink.Event>.Writer
    /// By the slot in `backend`.
    private var clients: [Client] = []
    /// The ids in `backend`, by the slot on the main thread.
    private var sockets: [SocketID?] = []
    /// Connections that `backend` has let go. They are reported between waits, after their last input.
    private var released: [(name: SocketID, reason: String?)] = []
    /// A socket has become writable, which the main thread must learn even if it waits for no receipt.
    private var isUrgent: Bool = false
    private var batch: [Send] = []
    private let shortBuffers: [ByteBuffer] = (0..<IOThread.batchCount).map { _ in ByteBuffer() }
    private let longBuffer: ByteBuffer = ByteBuffer()

    init(_ link: ThreadLink, options: SocketBackend.Options, security: SecurityOptions, credentials: Credentials)
        throws(PosixError)
    {
        self.link = link
        commands = Channel.Reader(link.commands)
        receipts = Channel.Writer(link.receipts)
        events = Channel.Writer(link.events)
        // The main thread's backend logs the settings.
        backend = SecureBackend(
            try SocketBackend(options: options, statistics: statistics), options: security, credentials: credentials,
            logger: Logger(node: "", descriptor: -1), statistics: statistics)
        backend.warn = { [unowned self] line in Array(line.utf8).withView { report(.warning, $0) } }
        backend.lower.giveBack = { [unowned self] socket in
            let name: SocketID = clients[Int(socket.index)].name
            sockets[Int(name.index)] = nil
            released.append((name, nil))
        }
        try backend.lower.watchQuietly(link.bell.descriptor)
    }

    private var isStopping: Bool { link.isStopping.load(ordering: .sequentiallyConsistent) }

    func run() {
        while true {
            executeCommands()
            while !released.isEmpty {
                for (name, reason) in exchange(&released, with: []) {
                    Array((reason ?? "").utf8).withView { report(.released(name), $0) }
                }
            }
            publish()
            link.bell.arm(for: .work)
            if isStopping { return }
            let now: Instant = SystemClock.instant()
            do throws(PosixError) {
                _ = try backend.wait(until: commands.refresh() || !released.isEmpty ? now : .never, now: now, sink: self)
            } catch { unreachable("an I/O thread can wait for events: \(error)") }
            // The main thread works on this input while the replies to earlier input are sent.
            publish()
        }
    }

    // MARK: Commands

    /// It reports no events, so it may run while an event waits for room.
    private func executeCommands() {
        guard commands.refresh() else { return }
        while let (command, payload) = commands.next() {
            if case .send(let name, let checksEnd) = command {
                queueSend(name, payload, checksEnd: checksEnd)
            } else {
                sendBatch()
                execute(command, payload)
            }
        }
        _ = commands.release()
        sendBatch()
        publish()
        link.mainBell.ring(for: .progress)
    }

    private func execute(_ command: ThreadLink.Command, _ payload: ByteView) {
        switch command {
        case .send: unreachable("sends are batched")
        case .adopt(let name, let descriptor, let purpose):
            adopt(name, descriptor, purpose, payload.start.loadUnaligned(as: SocketAddress.self))
        case .setReading(let name, let isEnabled): if let socket = socket(name) { backend.setReading(socket, enabled: isEnabled) }
        case .release(let name): if let socket = socket(name) { backend.close(socket) }
        case .useCredentials(let shared): backend.credentials = shared.takeRetainedValue().credentials
        case .releaseIdleBuffers: backend.releaseIdleBuffers()
        }
    }

    /// Nil once the connection is released. The main thread reuses a slot only after it has learned of that.
    private func socket(_ name: SocketID) -> SocketID? { sockets[Int(name.index)] }

    private func adopt(_ name: SocketID, _ descriptor: Int32, _ purpose: SocketPurpose, _ address: SocketAddress) {
        let socket: SocketID = backend.lower.insert(descriptor, role: .open, purpose: purpose)
        while clients.count <= Int(socket.index) { clients.append(Client(name: name)) }
        while sockets.count <= Int(name.index) { sockets.append(nil) }
        clients[Int(socket.index)] = Client(name: name)
        sockets[Int(name.index)] = socket
        do throws(PosixError) { try backend.lower.register(socket, bits: backend.lower.streamBits) } catch {
            return ended(socket, reason: error.description)
        }
        if backend.options.tls(on: purpose) == .off { return }
        // The main thread knows the local address.
        backend.begin(Handshake(socket, purpose: purpose, address: address, origin: .accepted(local: address)), sink: self)
    }

    private func queueSend(_ name: SocketID, _ bytes: ByteView, checksEnd: Bool) {
        guard let socket = socket(name) else { return write(.sent(name, bytes: 0, isBlocked: true, hadEnded: false)) }
        let send: Send = Send(name: name, socket: socket, bytes: bytes.count, checksEnd: checksEnd)
        let buffer: ByteBuffer = buffer(for: send, at: batch.count)
        buffer.append(bytes)
        backend.queueSend(socket, from: buffer)
        batch.append(send)
        if batch.count == IOThread.batchCount || buffer === longBuffer { sendBatch() }
    }

    private func buffer(for send: Send, at place: Int) -> ByteBuffer {
        send.bytes <= IOThread.shortSendBytes ? shortBuffers[place] : longBuffer
    }

    private func sendBatch() {
        if batch.isEmpty { return }
        _ = backend.sendQueued()
        for (place, send) in batch.enumerated() {
            let buffer: ByteBuffer = buffer(for: send, at: place)
            if !buffer.isEmpty, case .broken(let reason) = backend.send(send.socket, from: buffer) {
                ended(send.socket, reason: reason)
            }
            let sent: Int = send.bytes - buffer.count
            clients[Int(send.socket.index)].sentBytes += sent
            let hadEnded: Bool = send.checksEnd && backend.hasEnded(send.socket)
            write(.sent(send.name, bytes: sent, isBlocked: !buffer.isEmpty, hadEnded: hadEnded))
            buffer.consume(buffer.count)
        }
        batch.clear()
    }

    // MARK: Reports

    private func publish() {
        if let counts = ThreadCounts(taking: statistics) { withUnsafeBytes(of: counts) { write(.counts, ByteView($0)) } }
        let (hasReceipts, wasUrgent): (Bool, Bool) = (receipts.publish(), exchange(&isUrgent, with: false))
        if events.publish() || wasUrgent {
            link.mainBell.ring(for: .all)
        } else if hasReceipts {
            link.mainBell.ring(for: .progress)
        }
    }

    private func write(_ receipt: ThreadLink.Receipt, _ payload: ByteView = .empty) {
        while !receipts.write(receipt, payload) {
            _ = receipts.publish()
            link.mainBell.ring(for: .all)
            link.bell.arm(for: .progress)
            if isStopping || receipts.write(receipt, payload) { return }
            link.bell.sleep()
        }
    }

    /// Waits for room, which is the backpressure on input. Sends continue meanwhile, because the main thread may be waiting for
    /// them before it takes more input.
    private func report(_ event: ThreadLink.Event, _ payload: ByteView = .empty) {
        while !events.write(event, payload) {
            executeCommands()
            publish()
            link.bell.arm(for: .all)
            if isStopping || events.write(event, payload) { return }
            if !commands.refresh() { link.bell.sleep() }
        }
    }

    // MARK: NetworkSink

    private func name(_ socket: SocketID) -> SocketID { clients[Int(socket.index)].name }

    func woke() { link.bell.disarm() }
    func notified(_ purpose: SocketPurpose) {}
    func refusal(on purpose: SocketPurpose, outOfDescriptors: Bool) -> StaticString? {
        unreachable("only the main thread accepts")
    }
    func refused(on purpose: SocketPurpose, outOfDescriptors: Bool) { unreachable("only the main thread accepts") }
    func connected(_ socket: SocketID) { unreachable("only the main thread dials") }

    func accepted(_ socket: SocketID, on purpose: SocketPurpose, address: SocketAddress, local: SocketAddress) {
        report(.opened(name(socket), isEncrypted: backend.stream(of: socket) != nil))
    }

    func received(_ socket: SocketID, _ bytes: ByteView) {
        // A command may have released it while the previous event waited for room.
        if backend.lower.index(of: socket) != nil { report(.received(name(socket)), bytes) }
    }

    func inputEnded(_ socket: SocketID) -> Bool {
        let client: Client = clients[Int(socket.index)]
        report(.inputEnded(client.name, arrivedBytes: backend.unacknowledgedBytes(socket).map { client.sentBytes - $0 }))
        return true
    }

    func writable(_ socket: SocketID) {
        write(.writable(name(socket)))
        isUrgent = true
    }

    func ended(_ socket: SocketID, reason: String?) {
        if released.last?.name == name(socket) { released[released.count - 1].reason = reason }
    }
}
