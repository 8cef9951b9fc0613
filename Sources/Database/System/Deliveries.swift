import Base
import RESP

/// Output of commands other than the caller's reply: replies to unblocked clients, pub/sub messages, invalidations.
///
/// The node drains it after each item and writes to its own connections. None of this is replicated. While `localIncarnation` is
/// nil (during recovery, in checkers and tools), nothing is collected. Replies and messages for guests go into their `feeds`.
package final class Deliveries {
    package enum Delivery {
        /// The reply to a blocked command, as a range of `bytes`, and the id of its pending delivery (0 for none).
        case reply(connection: UInt64, Range<Int>, pendingDelivery: UInt64)
        /// The answer to `InternalCommand.claimDelivery`: true if the pending delivery is still the connection's, false if it was
        /// undone.
        case claimed(connection: UInt64, Bool)
        /// The item with this number was not executed. The range of `bytes` is a `Bounce`.
        case bounced(number: UInt64, Range<Int>)
        /// The range of `bytes` is a `SubscriptionEvent`.
        case subscriptionEvent(connection: UInt64, Range<Int>)
        /// A `redis.log` message for the node's log, as a range of `bytes`.
        case log(level: Int, Range<Int>)
        /// A local client's script called a command. The range of `bytes` is the MONITOR line, empty if there are no monitors.
        /// The table owns the command; retaining it would slow down short scripts.
        case called(Unmanaged<Command>, database: Int, hasFailed: Bool, Range<Int>)
        /// A local client's script called a command that the script engine answers itself, or that was rejected.
        case counted(Unmanaged<Command>, CallOutcome)
        /// A call in a local client's script failed, and the script did not end with that error. The range of `bytes` is its code.
        case caughtError(Range<Int>)
        /// A local client's script read a key, which is a range of `bytes`.
        case readKey(Range<Int>)
        /// A message to a range of `connections`, as a range of `bytes` in RESP2. For RESP3, replace its first byte with `>`.
        case message(Range<Int>, to: Range<Int>)
        /// An invalidation for client-side caching; the key is a range of `bytes`. `by` is the connection that made the change:
        /// nil for the sender of the current item, 0 for no local client.
        case changedKey(Range<Int>, by: UInt64?)
        /// All keys of a database have changed.
        case changedAll
        /// Users or access control parameters have changed.
        case accessChanged
        /// A `ClientOrder` was applied, or a pause has begun or ended.
        case clientOrdersChanged
        /// A client was denied permission: an index into `denials`.
        case denied(Int)
        /// A line for the node's log that says which user flushed keys or changed users, as a range of `bytes`. `connection` is 0
        /// unless the client is local.
        case audit(Range<Int>, node: NodeID, connection: UInt64)
    }

    package enum CallOutcome {
        case succeeded, failed, rejected
    }

    /// Whether a local client is running MONITOR, and so sees the commands that scripts call.
    private var isMonitored: Bool = false
    /// Whether a local client has client-side caching, and so needs the keys that its scripts read.
    private var reportsReads: Bool = false
    /// Either of the two, so that a script's call tests only one flag.
    private var describesCalls: Bool = false
    /// The node incarnation whose connections get deliveries; nil for none.
    var localIncarnation: (owner: NodeID, incarnation: Incarnation)?
    var account: MemoryAccount = MemoryAccount()
    /// Nil in an unsharded cluster.
    var feeds: GuestFeeds?
    /// The deliveries in order of creation.
    package private(set) var list: [Delivery] = []
    /// The data that the deliveries refer to.
    package let bytes = ByteBuffer()
    package private(set) var connections: [UInt64] = []
    /// The subscribers that miss a message, because those before it have taken the memory. They must be disconnected.
    package private(set) var overflowed: Set<UInt64> = []
    /// `Execution.changes` before the first published message in `list`.
    var sequenceBeforeMessages: UInt64?
    package private(set) var denials: [(denial: Denial, command: Command, context: Denial.Context, connection: UInt64)] = []
    /// Other nodes whose clients have deliveries. The leader notifies them at once that the entry is committed.
    package private(set) var nodesToNotify: [NodeID] = []
    /// Nodes known to have clients with client-side caching. The leader notifies them of every commit at once. Not replicated.
    package private(set) var trackingNodes: [NodeID] = []

    /// The connection whose blocked command is being retried (`Delivery.changedKey`).
    private var changingConnection: UInt64?

    /// Limits on `redis.log`. Its lines stay in memory until the script or transaction has ended.
    package static let logLineBytesMax: Int = 1024
    private static let logLinesMax: Int = 1000
    private var logLineCount: Int = 0
    /// Counted apart from `redis.log`, so that a script's own lines can't displace them.
    private var auditLineCount: Int = 0

    /// The memory for reports that the memory budget does not cover: a script can cause any number of them.
    private static let reportBytesMax: Int = 16 << 20
    private var reportBytes: Int = 0
    private let callArguments: Arguments = Arguments()

    /// Whether reports have exceeded their memory, so that some `readKey` deliveries are missing.
    package var hasDroppedReports: Bool { reportBytes > Deliveries.reportBytesMax }

    func configure(isMonitored: Bool, reportsReads: Bool) {
        (self.isMonitored, self.reportsReads, describesCalls) = (isMonitored, reportsReads, isMonitored || reportsReads)
    }

    @inline(__always) package var isEmpty: Bool { list.isEmpty }

    /// Whether a client is connected to this node's current incarnation.
    func isLocal(_ client: ClientReference) -> Bool {
        guard let localIncarnation else { return false }
        return localIncarnation.owner == client.owner && localIncarnation.incarnation == client.incarnation
    }

    func isGuest(_ node: NodeID) -> Bool { feeds?.isGuest(node) ?? false }

    /// Lets `body` write the reply to a blocked command. The reply is discarded unless the client is local or a guest's. `body`
    /// returns the id of its pending delivery, or 0.
    ///
    /// - Parameter readBytesMax: for a read: if the queued deliveries already exceed this size, the reply is replaced with an error.
    func reply(to client: ClientReference, version: RESPVersion, readBytesMax: Int? = nil, _ body: (ReplyWriter) -> UInt64) {
        let isHere = isLocal(client)
        note(nodeToNotify: client.owner)
        // Use a separate buffer, because the command may append other deliveries to `bytes` meanwhile.
        let output = ByteBuffer(capacity: 64)
        // The queued replies are copied once more, to their connections.
        let limit: Int = max(MemoryAccount.smallBytes, account.overdraftShareBytes - (isHere ? bytes.count / 2 : 0))
        output.limitGrowth(to: limit)
        changingConnection = isHere ? client.connection : 0
        let pendingDelivery = body(ReplyWriter(output, version: version, discards: !isHere && !isGuest(client.owner)))
        changingConnection = nil
        let hasOverflowed: Bool = output.endLimit()
        if output.isEmpty && !hasOverflowed { return }
        if hasOverflowed || (isHere ? bytes.count : feeds?.openBytes ?? 0) > readBytesMax ?? .max {
            let error: String = ErrorText.replyTooLarge(limit: min(limit, readBytesMax ?? .max), wasExecuted: readBytesMax == nil)
            output.removeAll()
            ReplyWriter(output, version: version).error(text: error)
        }
        feeds?.append(.unblocked, client.connection, pendingDelivery, to: client) { $0.append(output.view) }
        if isHere {
            let start = bytes.count
            bytes.append(output.view)
            list.append(.reply(connection: client.connection, start..<bytes.count, pendingDelivery: pendingDelivery))
        }
    }

    /// Queues a `Bounce`, which `body` appends.
    func bounce(_ item: StateMachine.Item, _ body: (ByteBuffer) -> Void) {
        note(nodeToNotify: item.owner)
        feeds?.append(.bounced, item.number, item.connection, to: item.client, body)
        if !isLocal(item.client) { return }
        let start: Int = bytes.count
        body(bytes)
        list.append(.bounced(number: item.number, start..<bytes.count))
    }

    func notify(_ client: ClientReference, of event: SubscriptionEvent) {
        note(nodeToNotify: client.owner)
        feeds?.append(.subscriptionEvent, client.connection, 0, to: client, event.append)
        if !isLocal(client) { return }
        let start: Int = bytes.count
        event.append(to: bytes)
        list.append(.subscriptionEvent(connection: client.connection, start..<bytes.count))
    }

    /// Queues a line for the node's log if a local client or a guest runs the script. `owner` is nil for a read.
    package func log(level: Int, _ text: ByteView, by owner: NodeID?) {
        guard let localIncarnation, owner.map({ $0 == localIncarnation.owner || isGuest($0) }) ?? true else { return }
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

    /// Queues a line for the log of every node. The number is capped, since a script may flush in a loop.
    func audit(by client: ClientReference, _ describe: (ByteBuffer) -> Void) {
        if localIncarnation == nil { return }
        auditLineCount += 1
        if auditLineCount > Deliveries.logLinesMax + 1 { return }
        let start = bytes.count
        if auditLineCount > Deliveries.logLinesMax {
            bytes.append(text: "more than \(Deliveries.logLinesMax) flushes or ACL changes (the rest is not logged)")
        } else {
            describe(bytes)
        }
        list.append(.audit(start..<bytes.count, node: client.owner, connection: isLocal(client) ? client.connection : 0))
    }

    /// Reports a command that a local client's script called. `owner` is nil for a read.
    package func called(_ command: Command, _ arguments: Arguments.Views, database: Int, hasFailed: Bool, by owner: NodeID?) {
        guard let localIncarnation, owner == nil || owner == localIncarnation.owner else { return }
        let line: Range<Int> = describesCalls ? describe(command, arguments) : 0..<0
        list.append(.called(.passUnretained(command), database: database, hasFailed: hasFailed, line))
    }

    /// Reports the keys that a call has read, and returns its MONITOR line.
    @inline(never)
    private func describe(_ command: Command, _ arguments: Arguments.Views) -> Range<Int> {
        if reportsReads && command.flags.contains(.readonly) && !command.flags.contains(.pubsub) {
            callArguments.take(arguments, from: 0, count: arguments.count)
            for (index, flags) in command.keys(in: callArguments) ?? [] where !flags.contains(.notKey) {
                if let key = report(arguments[index]) { list.append(.readKey(key)) }
            }
        }
        let start = bytes.count
        if isMonitored && command.flags.isDisjoint(with: [.admin, .skipMonitor]) {
            // A script may pass one long string to any number of calls.
            for index in 0..<arguments.count where index == 0 || bytes.count < Deliveries.reportBytesMax {
                bytes.append(shown: arguments[index])
            }
        }
        return start..<bytes.count
    }

    /// Stores the text of a report; nil if the report must be dropped.
    private func report(_ text: ByteView) -> Range<Int>? {
        if !hasDroppedReports { reportBytes += text.count + MemoryLayout<Delivery>.stride }
        if hasDroppedReports { return nil }
        bytes.append(text)
        return bytes.count - text.count..<bytes.count
    }

    /// Reports a script's call that `called` does not cover. `owner` is nil for a read.
    package func counted(_ command: Command, _ outcome: CallOutcome, by owner: NodeID?) {
        guard let localIncarnation, owner == nil || owner == localIncarnation.owner, report(.empty) != nil else { return }
        list.append(.counted(.passUnretained(command), outcome))
    }

    /// Reports an error that a script got but did not return. `owner` is nil for a read.
    package func caught(errorCode: ByteView, by owner: NodeID?) {
        guard let localIncarnation, owner == nil || owner == localIncarnation.owner, let code = report(errorCode) else { return }
        list.append(.caughtError(code))
    }

    /// Queues an invalidation for a key that a read has found expired but not yet removed.
    func foundExpired(_ key: ByteView) {
        if reportsReads, let key = report(key) { list.append(.changedKey(key, by: 0)) }
    }

    /// Tells the client's node whether a pending delivery is still the client's.
    func claimed(by client: ClientReference, _ isStillValid: Bool) {
        if isLocal(client) { list.append(.claimed(connection: client.connection, isStillValid)) }
        feeds?.append(.claimed, client.connection, isStillValid ? 1 : 0, to: client) { _ in }
    }

    /// Notes that a client of `node` has a delivery.
    func note(nodeToNotify node: NodeID) {
        if localIncarnation != nil && node != localIncarnation?.owner && !isGuest(node) && !nodesToNotify.contains(node) {
            nodesToNotify.append(node)
        }
    }

    /// Notes whether a node has clients with client-side caching.
    func note(_ node: NodeID, hasTrackingClients: Bool) {
        trackingNodes.removeAll { $0 == node }
        if hasTrackingClients { trackingNodes.append(node) }
    }

    private static let messageBytesMin: Int = 1 << 20
    private var heldBytes: Int { bytes.count + list.count * MemoryLayout<Delivery>.stride + connections.count * 8 }

    /// Sends a message to a topic's local subscribers, and to those of guests. `body` writes it once for each node.
    func send(to topic: Topic, _ body: (ReplyWriter) -> Void) {
        feeds?.send(to: topic, body)
        guard let localIncarnation else { return }
        topic.forEachNode(note(nodeToNotify:))
        let (start, first) = (bytes.count, connections.count)
        topic.forEachConnection(of: localIncarnation.owner, localIncarnation.incarnation) { connections.append($0) }
        if connections.count == first { return }
        // Patterns, scripts and the events of hash fields let a short command cause any number of messages.
        if heldBytes > max(Deliveries.messageBytesMin, account.shareBytes / 2) {
            overflowed.formUnion(connections[first...])
            return connections.removeLast(connections.count - first)
        }
        body(ReplyWriter(bytes, version: .two))
        list.append(.message(start..<bytes.count, to: first..<connections.count))
    }

    /// Sends a message to one client, if it is local or a guest's.
    func send(to client: ClientReference, _ body: (ReplyWriter) -> Void) {
        feeds?.append(.message, 1, 0, to: client) { record in
            record.append(integer: client.connection)
            body(ReplyWriter(record, version: .two))
        }
        if !isLocal(client) { return }
        let (start, first) = (bytes.count, connections.count)
        body(ReplyWriter(bytes, version: .two))
        connections.append(client.connection)
        list.append(.message(start..<bytes.count, to: first..<connections.count))
    }

    /// Queues an invalidation for a key.
    func changed(_ key: ByteView) {
        let start = bytes.count
        bytes.append(key)
        list.append(.changedKey(start..<bytes.count, by: changingConnection))
    }

    /// Attributes a change, such as an expiry, to no client. The client whose command triggered it is then notified even with
    /// NOLOOP.
    func withoutClient(_ change: () -> Void) {
        let before = changingConnection
        changingConnection = 0
        change()
        changingConnection = before
    }

    /// Queues an invalidation of all keys. Consecutive calls are merged.
    package func changedAll() {
        if case .changedAll = list.last { return }
        list.append(.changedAll)
    }

    /// Reports that users have changed. Consecutive calls are merged.
    package func accessChanged() {
        if case .accessChanged = list.last { return }
        if localIncarnation != nil { list.append(.accessChanged) }
    }

    func clientOrdersChanged() { if localIncarnation != nil { list.append(.clientOrdersChanged) } }

    /// Reports that a local client was denied permission. The number is capped, since a script may retry in a loop.
    func denied(_ denial: Denial, _ command: Command, _ context: Denial.Context, to connection: UInt64) {
        if localIncarnation == nil || denials.count >= 1024 { return }
        list.append(.denied(denials.count))
        denials.append((denial, command, context, connection))
    }

    /// Clears the deliveries after the node has drained them.
    package func removeAll() {
        list.clear()
        bytes.removeAll()
        connections.clear()
        (logLineCount, auditLineCount, reportBytes, sequenceBeforeMessages) = (0, 0, 0, nil)
        if !denials.isEmpty { denials = [] }
        if !overflowed.isEmpty { overflowed = [] }
    }

    /// Drops the reports of a script's calls.
    package func removeCalls() {
        list.removeAll {
            switch $0 {
            case .called, .counted, .caughtError, .readKey: true
            default: false
            }
        }
        if list.isEmpty { removeAll() }
    }

    /// Resets `nodesToNotify` after a series of entries has been applied.
    package func entriesApplied() { nodesToNotify.removeAll(keepingCapacity: true) }
}

extension ByteBuffer {
    /// The maximum bytes of an argument that MONITOR shows, so that it never copies a 512 MiB value. The rest is shown as a
    /// count.
    private static let shownBytesMax = 4096

    /// Appends a space and an argument as MONITOR shows it.
    package func append(shown word: ByteView) {
        append(byte: 0x20)
        append(quoted: word.slice(0, min(word.count, ByteBuffer.shownBytesMax)))
        if word.count > ByteBuffer.shownBytesMax { append(text: "... (\(word.count - ByteBuffer.shownBytesMax) more bytes)") }
    }
}
