import Base
import Consensus
import Database
import RESP

/// What `Subscribers` knows about the messages that a connection has received. Positions are sequence numbers of the state machine.
struct SubscriberState {
    /// After RESET, it receives no messages until this proposal is applied; 0 for none.
    fileprivate(set) var mutedThrough: UInt64 = 0
    /// The name under which the state machine knows it, so that it can resume after reconnecting.
    fileprivate(set) var registeredName: [UInt8] = []
    /// While messages are still in its output: the position up to which all its messages were sent.
    fileprivate(set) var sentThrough: UInt64?
    /// For a named subscriber: maps output offsets to positions.
    fileprivate(set) var receipts: MessageReceipts?
    /// After an orderly close: the position up to which the client has received all messages.
    fileprivate(set) var receivedThrough: UInt64?
    /// The position at which it began to close. It may lack any later message.
    private(set) var openThrough: UInt64 = .max
    /// When its unsent messages began to exceed the soft output limit.
    fileprivate(set) var slowSince: Instant?

    mutating func stopReceiving(after position: UInt64) { openThrough = min(openThrough, position) }
}

/// This node's pub/sub clients (docs/internals/pubsub.md). The state machine holds the subscriptions. This type writes messages
/// to the connections, and reports the positions of named subscribers so that they can resume on any node.
final class Subscribers: NodeComponent {
    static let reportInterval: Nanoseconds = .milliseconds(250)

    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let clients: ClientTable
    private let gate: ReplyGate
    /// The history of the sequence number (`StateMachine.changes`), and its value before this turn's entries were applied.
    private var marks: ChangeMarks
    private var sequenceBeforeTurn: UInt64
    /// The sequence number of the last message for a named subscriber, and the one that was last reported as received.
    private var pushedThrough: UInt64 = 0
    private var reportedThrough: UInt64 = 0
    private var reportedAt: Instant = Instant(nanoseconds: 0)
    /// A closed subscriber whose departure waits for the last fragment of its large command.
    private var departing: ClientConnection?

    init(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ clients: ClientTable, _ gate: ReplyGate) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.clients = clients
        self.gate = gate
        marks = ChangeMarks(context.now.instant, changes: replica.changes)
        sequenceBeforeTurn = replica.changes
        clients.messagesWrittenThrough = sequenceBeforeTurn
    }

    func willApplyEntries() { sequenceBeforeTurn = replica.changes }

    func didApplyEntries() {
        marks.note(context.now.instant, changes: replica.changes)
        clients.messagesWrittenThrough = replica.changes
    }

    // MARK: subscriptions

    /// Whether the connection has subscriptions. Its commands in flight may still change that.
    func isSubscribed(_ connection: ClientConnection) -> Bool { connection.maySubscribe && !counts(of: connection).isEmpty }

    func counts(of connection: ClientConnection) -> SubscriptionCounts {
        if !connection.maySubscribe { return SubscriptionCounts() }
        var elsewhere: SubscriptionCounts = connection.routing?.subscriptions ?? SubscriptionCounts()
        if let channels = connection.routing?.channels {
            elsewhere.shards = channels.count - channels.count(in: context.id.shard)
        }
        if isMuted(connection) { return elsewhere }
        if connection.listener == .sentinel { return connection.sentinelSubscriptions.counts }
        return replica.machine.subscriptionCounts(of: context.reference(to: connection)) + elsewhere
    }

    var all: [ClientConnection] { clients.ordered.filter { !$0.isClosing && isSubscribed($0) } }

    /// Call before proposing a change of the connection's subscriptions.
    func noteSubscriber(_ connection: ClientConnection) {
        connection.maySubscribe = true
        connection.hasReplicatedState = true
        registerName(of: connection)
    }

    /// Tells the state machine a subscriber's name, by which it can resume later.
    func registerName(of connection: ClientConnection) {
        if connection.maySubscribe { for session in otherShards(of: connection) { session.registerName(of: connection) } }
        if !connection.maySubscribe || connection.name == connection.subscriber.registeredName
            || !replica.machine.isHistoryEnabled
        {
            return
        }
        if connection.listener == .sentinel || DefaultClientNames.contains(connection.name) { return }
        connection.subscriber.registeredName = connection.name
        if connection.subscriber.receipts == nil { connection.subscriber.receipts = MessageReceipts() }
        let bytes = ByteBuffer(capacity: 64)
        bytes.append(byte: InternalCommand.subscriberNamed.rawValue)
        bytes.append(integer: connection.id.rawValue)
        bytes.append(connection.name)
        proposer.propose(bytes, argumentEnds: [1, 9, bytes.count])
    }

    private func otherShards(of connection: ClientConnection) -> [ShardSession] { connection.routing?.hostSessions ?? [] }

    /// For RESET: removes the connection from the state machine. Messages that are applied before the removal are not delivered.
    func reset(_ connection: ClientConnection) {
        connection.sentinelSubscriptions = SentinelSubscriptions()
        connection.routing?.disconnect(connection, mayResume: false)
        if !connection.hasReplicatedState { return }
        proposer.propose(.clientDisconnected, connection.id.rawValue)
        connection.hasReplicatedState = false
        connection.subscriber.registeredName = []
        connection.subscriber.mutedThrough = proposer.lastNumber
    }

    /// Whether the state machine still has the subscriptions that a RESET has ended.
    func isMuted(_ connection: ClientConnection) -> Bool {
        if connection.subscriber.mutedThrough == 0 { return false }
        guard let last = replica.machine.lastApplied(of: context.id), last.incarnation == context.incarnation,
            last.number >= connection.subscriber.mutedThrough
        else { return true }
        connection.subscriber.mutedThrough = 0
        return false
    }

    // MARK: messages

    /// Writes a message, given in RESP2 form, to a client.
    func push(_ message: ByteView, to number: UInt64) {
        guard let connection = clients.recipient(number), !isMuted(connection) else { return }
        pushUnmuted(message, to: connection)
    }

    /// Tracking is local to the node. A client can turn it on again while its RESET is still on its way through the log.
    func pushInvalidation(_ message: ByteView, to connection: ClientConnection) {
        if connection.isClosing { return clients.closeForUnknownOutcome(connection) }
        pushUnmuted(message, to: connection)
    }

    @inline(__always)
    func pushUnmuted(_ message: ByteView, to connection: ClientConnection) {
        if connection.listener == .cluster && isEventOfOtherShard(message) { return }
        let start: Int = connection.output.count
        if start == 0 || connection.subscriber.sentThrough == nil { connection.subscriber.sentThrough = sequenceBeforeTurn }
        if !clients.hasMemory(for: message.count, in: connection, wasExecuted: false) {
            return closeForMemory(connection, messageBytes: message.count)
        }
        connection.output.append(message)
        if !connection.subscriber.registeredName.isEmpty {
            pushedThrough = replica.changes
            connection.subscriber.receipts?.note(
                end: connection.output.passed + connection.output.count, turn: context.statistics.turns,
                before: sequenceBeforeTurn,
                through: deliveredThrough)
        }
        if connection.version == .three { connection.output.overwrite(at: start, integer: UInt8(ascii: ">")) }
        clients.didReply(connection)
        // While `ReplyGate` holds replies, a large output does not mean that the client is slow.
        if connection.output.count > context.configuration.subscriberLimits.lowest && !gate.isHolding {
            enforceOutputLimit(connection)
        } else if connection.subscriber.slowSince != nil {
            connection.subscriber.slowSince = nil
        }
    }

    @inline(never)
    private func isEventOfOtherShard(_ message: ByteView) -> Bool {
        guard context.topology.isSharded, let event = KeyspaceEventMessage(message) else { return false }
        return context.topology.owner(of: event.key) != context.id.shard
    }

    private func closeForMemory(_ connection: ClientConnection, messageBytes: Int) {
        context.log(
            .warning,
            "closed subscriber \(connection.address): its copy of a message of \(messageBytes) bytes does not fit into the "
                + "\(MemoryBudget.text(clients.outputBytesMax(of: connection, wasExecuted: false))) of memory that this node can spare "
                + "for its unsent messages")
        clients.closeForOutputLimit(connection)
    }

    /// The sequence number up to which messages are delivered. Those of a suspended script wait for its end.
    private var deliveredThrough: UInt64 { replica.isSuspended ? sequenceBeforeTurn : replica.changes }

    private func enforceOutputLimit(_ connection: ClientConnection) {
        let (limits, bytes, now) = (context.configuration.subscriberLimits, connection.output.count, context.now.instant)
        let since: Instant = connection.subscriber.slowSince ?? now
        connection.subscriber.slowSince = bytes > limits.soft ? since : nil
        let reason: String
        if limits.hard > 0 && bytes > limits.hard {
            reason = "over the hard limit of \(limits.hard)"
        } else if bytes > limits.soft && now - since > limits.softTime {
            reason = "over the soft limit of \(limits.soft) for longer than \(limits.softTime.rawValue / 1_000_000_000) s"
        } else {
            return
        }
        context.log(
            .warning,
            "closed client \(connection.address): slow subscriber with \(bytes) bytes of pending output, \(reason) (client-output-buffer-limit pubsub)"
        )
        clients.closeForOutputLimit(connection)
    }

    /// Closes all subscribers. A node that is out of service receives no messages, and subscribers can't detect that with PING.
    func disconnectAll() {
        let subscribers: [ClientConnection] = all
        if subscribers.isEmpty { return }
        context.log(
            .warning, "closed \(subscribers.count) subscribers so that they can reconnect to another node: \(replica.refusal)")
        for connection in subscribers { clients.close(connection, .afterOutput) }
    }

    // MARK: positions for resuming

    /// Notes which messages a subscriber has received at an orderly close, so that the next subscriber with the same name does
    /// not get them again.
    ///
    /// - Parameter bytes: how much of the output the client has received, or is going to.
    func noteOrderlyClose(_ connection: ClientConnection, received bytes: Int) {
        if connection.flow.isAbandoned { return }
        for session in otherShards(of: connection) { session.subscribers.noteOrderlyClose(connection, received: bytes) }
        guard let receipts = connection.subscriber.receipts else { return }
        connection.subscriber.receivedThrough = receipts.position(received: bytes, delivered: replica.machine.drainedSequence)
    }

    /// Keeps the position of a connection that has just closed, until `reportClosed` is called.
    func deferReport(of closed: ClientConnection) {
        closed.subscriber.stopReceiving(after: marks.changes(.milliseconds(50), before: context.now.instant))
        for session in otherShards(of: closed) { session.subscribers.noteGone(closed) }
        departing = closed
    }

    /// Proposes to remove a closed connection from the state machine, and to store its position for resuming.
    func reportClosed(_ closed: ClientConnection) {
        if departing === closed { departing = nil }
        closed.routing?.disconnect(closed, mayResume: true)
        if !closed.hasReplicatedState && !closed.isWatching { return }
        proposer.propose(.clientDisconnected, closed.id.rawValue, position(of: closed))
    }

    /// Fixes the position of a connection that outlives its client.
    func noteAbandoned(_ connection: ClientConnection) {
        let position: UInt64 = position(of: connection)
        connection.subscriber.receivedThrough = position
        connection.subscriber.stopReceiving(after: position)
        for session in otherShards(of: connection) { session.subscribers.noteGone(connection) }
    }

    private func position(of closed: ClientConnection) -> UInt64 {
        // After a broken connection, it is unknown which messages arrived: the client may have gone shortly before this node
        // noticed.
        var position: UInt64 =
            closed.subscriber.receivedThrough
            ?? min(closed.subscriber.openThrough, marks.changes(.milliseconds(50), before: context.now.instant))
        if !closed.output.isEmpty || closed.flow.hasLostOutput {
            let sent: UInt64? =
                closed.flow.hasLostOutput
                ? nil : closed.subscriber.receipts?.position(received: closed.output.passed, delivered: position)
            position = min(position, sent ?? closed.subscriber.sentThrough ?? .max)
        }
        return position
    }

    func beforeProposing() { reportProgress(atOnce: false) }

    var activeDeadline: Instant {
        pushedThrough > reportedThrough && !context.lifecycle.hasEndedIncarnation
            ? reportedAt + Subscribers.reportInterval : .never
    }

    /// Reports the sequence number up to which named subscribers have all messages, so that they can resume if this node crashes.
    @inline(__always)
    func reportProgress(atOnce: Bool) {
        if atOnce { reportedAt = Instant(nanoseconds: 0) }
        if activeDeadline <= context.now.instant { proposeProgress() }
    }

    private func proposeProgress() {
        reportedAt = context.now.instant
        var position: UInt64 = marks.changes(.milliseconds(50), before: context.now.instant)
        var connections: [ClientConnection] = clients.all
        if let departing { connections.append(departing) }
        for connection in connections where !connection.subscriber.registeredName.isEmpty {
            position = min(position, connection.subscriber.openThrough)
            if !connection.output.isEmpty, let left = connection.subscriber.sentThrough { position = min(position, left) }
        }
        if position <= reportedThrough { return }
        reportedThrough = position
        proposer.propose(.subscribersCaughtUp, position)
    }

    /// If the peer has crashed, its subscribers will reconnect to the other nodes at once and need a position to resume from.
    func noteLinkLost(to peer: NodeID, heardAt: Instant) {
        guard !context.lifecycle.isStopping, replica.machine.hasSubscribers(peer),
            let incarnation = replica.machine.lastApplied(of: peer)?.incarnation
        else { return }
        proposer.propose(
            .contactLost, UInt64(peer.rawValue), incarnation.rawValue, marks.changes(.milliseconds(250), before: heardAt))
    }
}

extension NodeContext {
    /// The state machine's identifier for a connection of this node.
    func reference(to connection: ClientConnection) -> ClientReference {
        ClientReference(owner: id, incarnation: incarnation, connection: connection.id.rawValue)
    }
}
