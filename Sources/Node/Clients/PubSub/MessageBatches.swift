import Base

/// Sends several messages at a time to the subscribers of a busy channel (docs/internals/pubsub.md).
///
/// A send costs far more than a message. So after a turn that has sent messages to many connections, further ones stay in their
/// connections' output for a short pause, but only while the log has entries that may bring more. Any reply takes them along.
final class MessageBatches: NodeComponent {
    private enum Pause {
        case none
        /// It begins with the next turn, when the driver has finished the sends.
        case due(Nanoseconds)
        case until(Instant)
    }

    private static let pauseMax: Nanoseconds = .milliseconds(5)
    /// A send of this size costs more for its bytes than for the call.
    private static let outputBytesMax: Int = 16 << 10

    private let context: NodeContext
    private let replica: Replica
    private let clients: ClientTable
    private var pause: Pause = .none
    /// The connections with `SubscriberState.isBatched`.
    private var waiting: [ConnectionID] = []
    /// To how many connections this turn sends messages.
    private var sendCount: Int = 0
    /// A connection with more output does not wait.
    private var bytesMax: Int = 0

    init(_ context: NodeContext, _ replica: Replica, _ clients: ClientTable) {
        self.context = context
        self.replica = replica
        self.clients = clients
    }

    /// Call after writing a message to the connection's output, in place of `ClientTable.didReply`.
    @inline(__always)
    func didWrite(to connection: ClientConnection) {
        if connection.output.count > bytesMax { return send(to: connection) }
        if !exchange(&connection.subscriber.isBatched, with: true) { waiting.append(connection.id) }
    }

    @inline(__always)
    private func send(to connection: ClientConnection) {
        if !connection.flow.isListedForOutput { sendCount += 1 }
        clients.didReply(connection)
    }

    func finishTurn() {
        if case .none = pause, sendCount == 0 { return }
        if case .due(let length) = pause { pause = .until(context.now.instant + length) }
        if case .until(let end) = pause, end <= context.now.instant {
            pause = .none
            bytesMax = 0
        }
        if !waiting.isEmpty && !mayWait { sendWaiting() }
        if sendCount >= context.options.limits.batchedSubscribersMin { beginPause() }
        sendCount = 0
    }

    private var mayWait: Bool {
        guard case .until = pause else { return false }
        return waiting.count >= context.options.limits.batchedSubscribersMin && replica.raft.lastIndex > replica.appliedIndex
            && !context.account.isTight && !context.lifecycle.isStopping
            && !context.effects.closeClients.contains { $0.afterOutput && clients[$0.connection]?.subscriber.isBatched == true }
    }

    private func sendWaiting() {
        for id in waiting {
            guard let connection = clients[id] else { continue }
            connection.subscriber.isBatched = false
            if !connection.output.isEmpty { send(to: connection) }
        }
        waiting.removeAll(keepingCapacity: true)
    }

    /// The messages that already wait must not wait for another pause.
    private func beginPause() {
        sendWaiting()
        let length: Nanoseconds = Nanoseconds(UInt64(sendCount) * context.options.limits.pausePerSubscriber.rawValue)
        pause = .due(min(length, MessageBatches.pauseMax))
        // The wait must not make a subscriber look slow.
        bytesMax = min(MessageBatches.outputBytesMax, context.aheadBytesMax, context.configuration.subscriberLimits.lowest / 8)
    }

    var deadline: Instant {
        switch pause {
        case .none: .never
        case .due: context.now.instant
        case .until(let end): waiting.isEmpty ? .never : end
        }
    }

    var leak: String? { waiting.isEmpty ? nil : "messages that wait for a batch" }
}
