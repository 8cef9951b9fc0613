import Base
import RESP

/// What carrying out commands has to tell other clients than the one that asked: who had waited, who listens.
///
/// It is data: the node drains it after each item, and writes to the connections that it has. Nothing of it is replicated, and whoever
/// applies entries for nobody (a start, a check, a tool) has no audience and gets none.
package final class Deliveries {
    package enum Delivery {
        /// The reply of a command that had waited, as a range of `bytes`, and the number of what it hands over (0: nothing).
        case reply(connection: UInt64, Range<Int>, handover: UInt64)
        /// What was handed to a connection is its own now, or went back before.
        case claimed(connection: UInt64, Bool)
        /// A script says something for the node's log, as a range of `bytes`; levels are those of `redis.log`.
        case log(level: Int, Range<Int>)
        /// A script of the audience's client has called a command, with an error or without. What monitors are shown of it is a range of
        /// `bytes`, which is empty where there are none. The table keeps its commands: to count references would cost a short script more.
        case called(Unmanaged<Command>, database: Int, hasFailed: Bool, Range<Int>)
        /// A message to some of `connections`, in the form of protocol 2, as a range of `bytes`. In protocol 3 its first byte is `>`.
        case message(Range<Int>, to: Range<Int>)
        /// A key has changed, whose name is a range of `bytes`, for clients that keep what they have read. By whom: nil is who asked for the item at work,
        /// 0 nobody of the audience.
        case changedKey(Range<Int>, by: UInt64?)
        /// All keys of a database have.
        case changedAll
        /// Users have changed, or a parameter of access control.
        case accessChanged
        /// A client lacked a right: a place in `denials`.
        case denied(Int)
    }

    /// Whether the audience shows to somebody what scripts call.
    package var showsCalls = false
    /// The node's run whose connections are told; nil: nobody's.
    package var audience: (owner: NodeID, incarnation: Incarnation)?
    /// In the order in which they were made.
    package private(set) var list: [Delivery] = []
    /// What they refer to.
    package let bytes = ByteBuffer()
    package private(set) var connections: [UInt64] = []
    package private(set) var denials: [(denial: Denial, command: Command, context: Denial.Context, connection: UInt64)] = []
    /// Other nodes whose clients are told something: the leader lets them know at once that the entry is committed.
    package private(set) var awaitedBy: [NodeID] = []
    /// Nodes with clients that keep copies of what they read, as far as this node has heard of it: they await every entry. Not replicated.
    package private(set) var copyKeepers: [NodeID] = []

    /// Whose waiting command is carried out (`Delivery.changedKey`).
    private var changer: UInt64?

    /// Limits on `redis.log`. Its lines stay in memory until the script or transaction has ended.
    package static let logLineBytesMax: Int = 1024
    private static let logLinesMax: Int = 1000
    private var logLineCount: Int = 0

    @inline(__always) package var isEmpty: Bool { list.isEmpty }

    /// Whether a connection is the audience's.
    func reaches(_ client: ClientReference) -> Bool {
        guard let audience else { return false }
        return audience.owner == client.owner && audience.incarnation == client.incarnation
    }

    /// Lets `body` write the reply of a client's command that had waited; what it writes is dropped where the client is not the audience's.
    /// It returns the number of what it hands over, or 0.
    func reply(to client: ClientReference, version: RESPVersion, _ body: (ReplyWriter) -> UInt64) {
        let isHere = reaches(client)
        note(awaitedBy: client.owner)
        // Not in `bytes`: what the command tells others comes there meanwhile.
        let output = ByteBuffer(capacity: 64)
        changer = isHere ? client.connection : 0
        let handover = body(ReplyWriter(output, version: version, discards: !isHere))
        changer = nil
        if isHere && !output.isEmpty {
            let start = bytes.count
            bytes.append(output.view)
            list.append(.reply(connection: client.connection, start..<bytes.count, handover: handover))
        }
    }

    /// Has the audience write a line into its log, where the script is one of its clients' (`owner` is nil for a read).
    package func log(level: Int, _ text: ByteView, by owner: NodeID?) {
        guard let audience, owner == nil || owner == audience.owner else { return }
        logLineCount += 1
        if logLineCount > Deliveries.logLinesMax + 1 { return }
        let start = bytes.count
        if logLineCount > Deliveries.logLinesMax {
            bytes.append(text: "(more than \(Deliveries.logLinesMax) lines; the rest is dropped)")
        } else {
            bytes.append(text.slice(0, min(text.count, Deliveries.logLineBytesMax)))
        }
        list.append(.log(level: level, start..<bytes.count))
    }

    /// Tells what a script of one of the audience's clients has called (`owner` is nil for a read).
    package func called(_ command: Command, _ words: Arguments.Views, database: Int, hasFailed: Bool, by owner: NodeID?) {
        guard let audience, owner == nil || owner == audience.owner else { return }
        let start = bytes.count
        if showsCalls && command.flags.isDisjoint(with: [.admin, .skipMonitor]) {
            for index in 0..<words.count { bytes.append(shown: words[index]) }
        }
        list.append(.called(.passUnretained(command), database: database, hasFailed: hasFailed, start..<bytes.count))
    }

    /// Tells a client's node whether what was handed over is the client's.
    func claimed(by client: ClientReference, _ isItsOwn: Bool) {
        if reaches(client) { list.append(.claimed(connection: client.connection, isItsOwn)) }
    }

    /// Notes that a client of a node is told something.
    func note(awaitedBy node: NodeID) {
        if audience != nil && node != audience?.owner && !awaitedBy.contains(node) { awaitedBy.append(node) }
    }

    /// Notes whether clients of a node keep copies.
    func note(_ node: NodeID, keepsCopies: Bool) {
        copyKeepers.removeAll { $0 == node }
        if keepsCopies { copyKeepers.append(node) }
    }

    /// Sends a message to those of the audience that listen to a topic: `body` writes it once for all.
    func send(to topic: Topic, _ body: (ReplyWriter) -> Void) {
        guard let audience else { return }
        topic.forEachNode(note(awaitedBy:))
        let (start, first) = (bytes.count, connections.count)
        topic.forEachConnection(of: audience.owner, audience.incarnation) { connections.append($0) }
        if connections.count == first { return }
        body(ReplyWriter(bytes, version: .two))
        list.append(.message(start..<bytes.count, to: first..<connections.count))
    }

    /// Sends a message to one client, if it is the audience's.
    func send(to client: ClientReference, _ body: (ReplyWriter) -> Void) {
        if !reaches(client) { return }
        let (start, first) = (bytes.count, connections.count)
        body(ReplyWriter(bytes, version: .two))
        connections.append(client.connection)
        list.append(.message(start..<bytes.count, to: first..<connections.count))
    }

    /// Tells that a key has changed.
    func changed(_ key: ByteView) {
        let start = bytes.count
        bytes.append(key)
        list.append(.changedKey(start..<bytes.count, by: changer))
    }

    /// For what time has changed: the client whose command comes upon it is told, too, even with NOLOOP.
    func byNobody(_ change: () -> Void) {
        let before = changer
        changer = 0
        change()
        changer = before
    }

    /// Tells that all keys of a database have changed: once for several that follow each other.
    func changedAll() {
        if case .changedAll = list.last { return }
        list.append(.changedAll)
    }

    /// Tells that users have changed: once for several changes that follow each other.
    package func accessChanged() {
        if case .accessChanged = list.last { return }
        if audience != nil { list.append(.accessChanged) }
    }

    /// Tells that a client of the audience lacked a right. Of a script that tries again and again, the first times.
    func denied(_ denial: Denial, _ command: Command, _ context: Denial.Context, to connection: UInt64) {
        if audience == nil || denials.count >= 1024 { return }
        list.append(.denied(denials.count))
        denials.append((denial, command, context, connection))
    }

    /// Forgets what was drained.
    package func removeAll() {
        list.clear()
        bytes.removeAll()
        connections.clear()
        logLineCount = 0
        if !denials.isEmpty { denials = [] }
    }

    /// Forgets who awaits the entries that are applied.
    package func entriesApplied() { awaitedBy.removeAll(keepingCapacity: true) }
}

extension ByteBuffer {
    /// Bytes shown of an argument; the rest is counted. A monitor does not have to copy values of 512 MiB.
    private static let shownBytesMax = 4096

    /// Appends a blank and an argument as MONITOR shows it.
    package func append(shown word: ByteView) {
        append(byte: 0x20)
        append(quoted: word.slice(0, min(word.count, ByteBuffer.shownBytesMax)))
        if word.count > ByteBuffer.shownBytesMax { append(text: "... (\(word.count - ByteBuffer.shownBytesMax) more bytes)") }
    }
}
