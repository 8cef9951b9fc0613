import Base
import Database
import RESP

/// The commands that differ on the cluster port, other than local commands that describe the node.
///
/// Cluster clients send PUBSUB to every node and add up the replies, so here PUBSUB reports only this node's subscribers. That
/// needs no read index, because this node proposes every change to its own subscriptions.
struct ClusterPort {
    /// The commands that can reach a database other than 0.
    private enum DatabaseCommand: String {
        case select, move, swapdb, copy
    }

    private static let retryInterval: Nanoseconds = .milliseconds(2)

    let context: NodeContext
    let replica: Replica
    let proposer: Proposer
    let clients: ClientTable
    let recorder: CommandRecorder
    let pause: ClientPause
    let subscribers: Subscribers
    let authenticator: Authenticator
    let forwarder: Forwarder

    /// Whether the command must be routed through this type (`CommandTraits.needsAdmission`).
    static func handles(_ command: Command) -> Bool {
        DatabaseCommand(rawValue: command.fullName) != nil || SubscriberQuery(command) != nil
    }

    /// The error for a command that Redis Cluster does not allow; otherwise nil.
    func refusal(of command: Command, _ arguments: Arguments) -> String? {
        // With ACL rules, every command passes through here. Don't compare the names of the others.
        guard context.traits.needsAdmission(command.index), let kind = DatabaseCommand(rawValue: command.fullName) else {
            return nil
        }
        func isOtherDatabase(_ index: Int) -> Bool { index < arguments.count && (parseInteger(arguments[index]) ?? 0) != 0 }
        switch kind {
        case .select: return isOtherDatabase(1) ? "ERR SELECT is not allowed in cluster mode" : nil
        case .move, .swapdb: return "ERR \(kind.rawValue.uppercased()) is not allowed in cluster mode"
        case .copy:
            let leaves: Bool = (3..<arguments.count).contains {
                arguments[$0].equalsIgnoringCase("db") && isOtherDatabase($0 + 1)
            }
            return leaves ? "ERR Copying to another database is not allowed in cluster mode" : nil
        }
    }

    /// Nil if the command is dispatched as on any other port.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        guard command.flags.contains(.pubsub), connection.transaction == nil,
            let query = SubscriberQuery(command)
        else { return nil }
        if !connection.isIdle { return .mustWait }
        // The dispatcher refuses or holds these.
        if connection.version == .two && subscribers.isSubscribed(connection) || pause.holds(command, arguments) { return nil }
        // A library may not wait for the reply to SUBSCRIBE before it counts subscribers on another connection.
        let session: ShardSession? = query.kind == .shard ? nil : forwarder[.first]
        let isRefusing: Bool = session?.isRefusingCommands ?? replica.isRefusingCommands
        let awaited: UInt64 = connection.awaitedProposal ?? (session?.queue.nextNumber ?? proposer.queue.nextNumber) - 1
        if session?.queue.appliedThrough ?? proposer.queue.appliedThrough < awaited && !isRefusing {
            connection.awaitedProposal = awaited
            return authenticator.retry(connection, at: context.now.instant + ClusterPort.retryInterval)
        }
        connection.awaitedProposal = nil
        if isRefusing { return clients.refuseInOrder(connection, session?.refusal ?? replica.refusal) }
        recorder.noteDispatched(command, arguments, from: connection)
        if let session {
            forwarder.read(command, arguments, from: connection, in: session, options: .ownSubscribers)
            return .taken
        }
        connection.beginReply()
        recorder.noteBypassedLog()
        let start: Int = connection.output.count
        query.answer(arguments, for: context.id, replica.machine, connection.writer)
        if clients.countIfError(connection, from: start) { recorder.noteFailed(command.index) }
        recorder.noteAnswered(command.index, arguments, connection, taken: context.now.instant)
        clients.didReply(connection)
        return .taken
    }
}
