import Base
import Posix

/// The main thread's end of one I/O thread.
final class IOThreadHandle {
    private let link: ThreadLink
    private var thread: WorkerThread<Bool>?
    private var commands: Channel<ThreadLink.Command>.Writer
    var receipts: Channel<ThreadLink.Receipt>.Reader
    var events: Channel<ThreadLink.Event>.Reader
    /// Commands other than sends for which the channel had no room. Each connection adds only a few, because the main thread
    /// gets no input from a thread that doesn't execute its commands.
    private var postponed: RingBuffer<(command: ThreadLink.Command, payload: [UInt8])> = RingBuffer()
    var clientCount: Int = 0

    /// Starts the thread, and waits until it has set up its backend; an io_uring belongs to the thread that created it.
    init(number: Int, mainBell: Doorbell, options: SocketBackend.Options, security: SecurityOptions, credentials: Credentials)
        throws(PosixError)
    {
        let link: ThreadLink = ThreadLink(bell: try Doorbell(), mainBell: mainBell)
        self.link = link
        commands = Channel.Writer(link.commands)
        receipts = Channel.Reader(link.receipts)
        events = Channel.Reader(link.events)
        let outcome: Mailbox<PosixError?> = try Mailbox(capacity: 1, isWatched: false)
        thread = try WorkerThread(name: "io-\(number)", capacity: 1) { _ in
            do throws(PosixError) {
                let loop: IOThread = try IOThread(link, options: options, security: security, credentials: credentials)
                _ = outcome.post(nil)
                loop.run()
            } catch { _ = outcome.post(error) }
        }
        _ = thread?.post(true)
        if case let error?? = outcome.waitAndTakeAll()?.first { throw error }
    }

    deinit { stop() }

    func stop() {
        link.isStopping.store(true, ordering: .sequentiallyConsistent)
        link.bell.ring(for: .all)
        thread.take()?.stop()
    }

    var hasPostponed: Bool { !postponed.isEmpty }

    func post(_ command: ThreadLink.Command, _ payload: ByteView = .empty) {
        if hasPostponed || !commands.write(command, payload) { postponed.append((command, payload.array)) }
    }

    /// False if there is no room.
    func send(_ socket: SocketID, _ bytes: ByteView, checksEnd: Bool) -> Bool {
        !hasPostponed && commands.write(.send(socket, checksEnd: checksEnd), bytes)
    }

    func retryPostponed() {
        while let (command, payload) = postponed.first, payload.withView({ commands.write(command, $0) }) {
            _ = postponed.popFirst()
        }
    }

    func publish() { if commands.publish() { link.bell.ring(for: .work) } }

    /// Returns the space of what has been read.
    func release() {
        let hadReceipts: Bool = receipts.release()
        if events.release() || hadReceipts { link.bell.ring(for: .progress) }
    }
}
