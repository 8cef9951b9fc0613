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
    let responder: Responder
    let recorder: CommandRecorder
    let pause: ClientPause
    let subscribers: Subscribers
    let authenticator: Authenticator
    let shards: ShardEndpoints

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
        let shard: any ShardEndpoint = query.kind == .shard ? shards.own : shards[.first]
        let awaited: UInt64 = connection.awaitedProposal ?? shard.lastNumber
        if shard.appliedThrough < awaited && shard.outage == nil {
            connection.awaitedProposal = awaited
            return authenticator.retry(connection, at: context.now.instant + ClusterPort.retryInterval)
        }
        connection.awaitedProposal = nil
        if let error = shard.outage { return responder.refuse(connection, error) }
        recorder.noteDispatched(command, arguments, from: connection)
        if shard === shards.own {
            recorder.noteBypassedLog()
            return responder.answer(command, arguments, of: connection) {
                query.answer(arguments, for: context.id, replica.machine, connection.writer)
            }
        }
        recorder.noteForwarded()
        let request: Request = Request(command: command, arguments: arguments, item: connection.item(.command))
        shard.read(request, of: connection, options: .ownSubscribers, then: nil)
        return .taken
    }
}
