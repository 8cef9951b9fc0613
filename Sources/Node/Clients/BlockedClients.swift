import Base
import Database
import RESP

/// Replies to blocking commands (docs/internals/blocking.md). The state machine decides which clients block and which are served.
///
/// A popped element is a *pending delivery* until this node has sent its reply and confirmed that
/// (`InternalCommand.deliveriesConfirmed`). Until then, the other nodes may requeue the element if they consider this node dead.
/// So the reply is written at once only while this node holds a lease that rules this out (`Proposer.holdsDeliveryLease`).
/// Otherwise the node first claims the element through the log (`InternalCommand.claimDelivery`).
final class BlockedClients: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let clients: ClientTable
    private let recorder: CommandRecorder
    private(set) var count: Int = 0
    /// Returns true for a reply that the client must not get (`CrossShardWaits`).
    var interceptsReply: (ByteView, ClientConnection) -> Bool = { _, _ in false }
    private let innerArguments: Arguments = Arguments()

    init(_ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ clients: ClientTable, _ recorder: CommandRecorder) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.clients = clients
        self.recorder = recorder
    }

    /// Call when a command with the `blocking` flag is proposed. If it can block, later commands wait for its outcome.
    func noteCommand(_ command: Command, _ arguments: Arguments, of connection: ClientConnection) {
        if !mayBlock(command, arguments) { return }
        connection.awaitsOutcome = true
        connection.hasReplicatedState = true
    }

    func mayBlock(_ command: Command, _ arguments: Arguments) -> Bool {
        if command.kind != .once { return command.mayWait(arguments) }
        innerArguments.take(arguments.views, from: 2, count: arguments.count - 2)
        guard case .command(let inner) = replica.table.resolve(innerArguments) else { return false }
        return inner.mayWait(innerArguments)
    }

    /// The shard that has the connection's unanswered command.
    private func host(of connection: ClientConnection) -> any DeliveryHost { connection.routing?.session ?? proposer }

    /// Marks the connection as blocked, because its command found no data.
    func block(_ connection: ClientConnection) { block(connection, replica.machine.commandIndex, replica.machine.arguments) }

    func block(_ connection: ClientConnection, _ commandIndex: Int?, _ arguments: Arguments) {
        if let commandIndex { recorder.deferReply(commandIndex, arguments, connection) }
        connection.isBlocked = true
        count += 1
        if connection.hasInputEnded { closeHalfClosed(connection) }
        clients.regulateReading(connection)
    }

    func unblock(_ connection: ClientConnection) {
        if !connection.isBlocked { return }
        connection.isBlocked = false
        count -= 1
    }

    /// As in Redis, a blocked client that has closed its sending side counts as gone: an element popped for it could be lost.
    func closeHalfClosed(_ connection: ClientConnection) {
        if !connection.isClosing { clients.close(connection, .atOnce) }
    }

    /// Whether the connection has exactly one unanswered command, and that command is blocked in the state machine.
    func isBlockedInState(_ connection: ClientConnection) -> Bool {
        connection.proposalsInFlight == 1 && connection.claimed == nil
            && replica.machine.isWaiting(context.reference(to: connection))
    }

    /// For the simulator: the first connection that is blocked here but not in the state machine.
    var unknownBlockedClient: ConnectionID? {
        if count == 0 { return nil }
        return clients.all.filter {
            $0.isBlocked && $0.claimed == nil && !$0.isClosing && !$0.isForwarding
                && !replica.machine.isWaiting(context.reference(to: $0))
        }.map(\.id).min()
    }

    var leak: String? { count == clients.all.count(where: \.isBlocked) ? nil : "a wrong count of blocked clients" }

    // MARK: replies

    /// Answers a command that was blocked.
    ///
    /// - Parameter delivery: the number of the pending delivery in the reply; 0 for none.
    func answer(_ number: UInt64, _ reply: ByteView, delivery: UInt64) {
        guard let connection = clients.open(number) else { return }
        check(connection.proposalsInFlight > 0, "a command is answered once")
        if delivery == 0 && interceptsReply(reply, connection) { return }
        if delivery != 0 && context.lifecycle.hasEndedIncarnation { return closeUnanswered(connection) }
        if delivery != 0 && !host(of: connection).holdsDeliveryLease { return claim(delivery, connection, reply) }
        write(reply, to: connection, delivery: delivery)
    }

    private func write(_ reply: ByteView, to connection: ClientConnection, delivery: UInt64) {
        var writer: ReplyWriter = connection.writer
        if connection.skippedProposal != 0 {
            writer.discards = true
            connection.skippedProposal = 0
        }
        let before: Int = connection.output.count
        writer.preformatted(reply)
        connection.noteReply(bytes: connection.output.count - before)
        if clients.countIfError(connection, from: before), let index = connection.deferredCommand?.index {
            recorder.noteFailed(index)
        }
        if delivery != 0 { awaitSending(delivery, connection) }
        recorder.noteDeferredReplyAfterBlocking(connection)
        unblock(connection)
        connection.proposalsInFlight -= 1
        clients.didReply(connection)
        clients.didAnswer(connection)
    }

    /// Call when a command has popped an element without blocking, and its reply begins at `start` in the output. If the reply
    /// must not be sent yet, removes it from the output and returns false.
    func mayDeliver(_ delivery: UInt64, _ connection: ClientConnection, from start: Int) -> Bool {
        // The reply was discarded. The element is put back when the connection has closed.
        if connection.hasOutputGap { return false }
        if context.lifecycle.hasEndedIncarnation {
            connection.output.truncate(to: start)
            closeUnanswered(connection)
            return false
        }
        if host(of: connection).holdsDeliveryLease {
            awaitSending(delivery, connection)
            return true
        }
        let reply: [UInt8] = connection.output.view.dropFirst(start).array
        connection.output.truncate(to: start)
        reply.withView { claim(delivery, connection, $0) }
        return false
    }

    // MARK: pending deliveries

    private func awaitSending(_ delivery: UInt64, _ connection: ClientConnection) {
        connection.pendingDeliveries.append(
            (delivery, end: connection.output.passed + connection.output.count, host: host(of: connection)))
        connection.hasUnrecoverableDelivery = true
        clients.awaitOutput(of: connection.id)
    }

    /// Confirms the deliveries whose replies have been sent. Later ones wait for as long as the client takes to read.
    func confirmSent(_ connection: ClientConnection) {
        let sent = connection.pendingDeliveries.prefix {
            $0.end <= connection.output.passed
        }
        if sent.isEmpty { return }
        var rest = sent
        while let host = rest.first?.host {
            let confirmed: [UInt64] = rest.prefix { $0.host === host }.map(\.number)
            host.propose(.deliveriesConfirmed, confirmed)
            rest = rest.dropFirst(confirmed.count)
        }
        connection.pendingDeliveries.removeFirst(sent.count)
        if connection.pendingDeliveries.isEmpty { connection.hasUnrecoverableDelivery = false }
    }

    /// Holds a reply back, and proposes a claim to find out whether its element still belongs to the client.
    private func claim(_ delivery: UInt64, _ connection: ClientConnection, _ reply: ByteView) {
        connection.claimed = (delivery, reply.array)
        host(of: connection).propose(.claimDelivery, [delivery, connection.id.rawValue])
    }

    func claimAnswered(_ number: UInt64, isGranted: Bool) {
        guard let connection = clients.open(number), let (delivery, reply) = connection.claimed else { return }
        connection.claimed = nil
        if !isGranted || context.lifecycle.hasEndedIncarnation {
            return closeUnanswered(connection)
        }
        reply.withView { reply in
            // The answer renews the lease, unless it took too long.
            if host(of: connection).holdsDeliveryLease {
                write(reply, to: connection, delivery: delivery)
            } else {
                claim(delivery, connection, reply)
            }
        }
    }

    /// Closes the connection without a reply. The element that was popped for it has been or will be requeued.
    private func closeUnanswered(_ connection: ClientConnection) {
        context.log(
            .notice,
            "closed client \(connection.address): the element popped for it is put back, because this node is stopping or was unreachable"
        )
        clients.close(connection, .afterOutput)
    }
}
