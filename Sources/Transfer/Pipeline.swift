import Base
import Client
import RESP

/// Pipelines commands to a server, with a bound on the commands and bytes in flight.
final class Pipeline<Tag> {
    /// The writer for the next command. Call `written` after each command.
    let writer: CommandWriter
    /// No wait lasts beyond this time.
    var deadline: Instant = .never
    private let connection: Connection
    private let pending = ByteBuffer(capacity: 256 << 10)
    /// The commands that await a reply, oldest first.
    private var waiting = RingBuffer<(tag: Tag, bytes: Int)>()
    private var waitingBytes = 0
    /// Bytes of `pending` that are counted in `waitingBytes`.
    private var countedBytes = 0
    private let handle: (Tag, Reply) -> Void

    /// Bytes to buffer before sending.
    private static var sendBytes: Int { 64 << 10 }
    /// Limits on the commands and bytes that await a reply.
    private static var commandsMax: Int { 1024 }
    private static var bytesMax: Int { 16 << 20 }

    /// - Parameter handle: gets every reply, in order.
    init(_ connection: Connection, handle: @escaping (Tag, Reply) -> Void) {
        self.connection = connection
        self.handle = handle
        writer = CommandWriter(pending)
        connection.silenceMax = Pipeline.silenceMax
    }

    /// Registers the command just written, then sends and receives as the limits require.
    func written(_ tag: Tag) throws(Failure) {
        register(tag)
        try proceed()
    }

    /// Registers the command just written.
    func register(_ tag: Tag) {
        let bytes = pending.count - countedBytes
        countedBytes = pending.count
        waiting.append((tag, bytes))
        waitingBytes += bytes
    }

    /// Sends and receives as the limits require.
    func proceed() throws(Failure) {
        if pending.count >= Pipeline.sendBytes { try send() }
        if waiting.count < Pipeline.commandsMax && waitingBytes < Pipeline.bytesMax { return }
        try send()
        while waiting.count > Pipeline.commandsMax / 2 || waitingBytes > Pipeline.bytesMax / 2 { try receive() }
    }

    /// Waits for all outstanding replies.
    func drain() throws(Failure) {
        try send()
        while !waiting.isEmpty { try receive() }
    }

    /// After a signal, a later call continues where this one stopped.
    private func send() throws(Failure) {
        defer { countedBytes = pending.count }
        try connection.stop?.check()
        try connection.send(pending, deadline: deadline)
    }

    private func receive() throws(Failure) {
        let reply = try connection.reply(deadline: deadline)
        guard let (tag, bytes) = waiting.popFirst() else { throw Failure("\(connection.address) sent an unexpected reply") }
        waitingBytes -= bytes
        handle(tag, reply)
    }

    /// Long enough for an election plus the commit of the largest command.
    private static var silenceMax: Nanoseconds { .milliseconds(60_000) }
}
