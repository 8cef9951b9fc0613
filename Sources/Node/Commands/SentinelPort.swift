import Base
import Database
import RESP

/// The commands of the Sentinel port: those that a Sentinel client needs, and no data commands. Its connections always have
/// `Login.needsAccessCheck` set, so all their commands pass through here.
struct SentinelPort {
    private enum SubscriptionCommand: String {
        case subscribe, psubscribe, unsubscribe, punsubscribe

        var kind: TopicKind { self == .psubscribe || self == .punsubscribe ? .pattern : .channel }
        var adds: Bool { self == .subscribe || self == .psubscribe }
    }

    let context: NodeContext
    let responder: Responder
    let recorder: CommandRecorder

    /// Nil for a local command that is executed as on any other port.
    func take(_ command: Command, _ arguments: Arguments, from connection: ClientConnection) -> Dispatch? {
        if isServed(command) { return nil }
        if !connection.isIdle { return .mustWait }
        guard let change = SubscriptionCommand(rawValue: command.fullName) else {
            return refuse(
                command, connection,
                "ERR unknown command '\(command.fullName)' on the Sentinel port; send it to a node's ordinary port or cluster port"
            )
        }
        var names: [[UInt8]] = Array(arguments.copies.dropFirst())
        if change.adds && !connection.sentinelSubscriptions.hasCapacity(for: names, change.kind) {
            return refuse(
                command, connection,
                "ERR a client of the Sentinel port may have \(SentinelSubscriptions.countMax) subscriptions, with names of at most "
                    + "\(SentinelSubscriptions.nameBytesMax) bytes")
        }
        recorder.noteDispatched(command, arguments, from: connection)
        connection.maySubscribe = true
        if names.isEmpty { names = connection.sentinelSubscriptions.names(change.kind) }
        return responder.answer(command, arguments, of: connection) {
            if names.isEmpty { confirm(change, nil, connection) }
            for name in names {
                if change.adds {
                    connection.sentinelSubscriptions.add(change.kind, name)
                } else {
                    connection.sentinelSubscriptions.remove(change.kind, name)
                }
                confirm(change, name, connection)
            }
        }
    }

    private func isServed(_ command: Command) -> Bool {
        // Libraries set up a Sentinel connection like any other: rueidis even turns on CLIENT TRACKING.
        if command.scope == .local && [.sentinel, .client, .command].contains(command.containerKind) { return true }
        switch context.traits.local(command) {
        case .auth, .hello, .ping, .echo, .quit, .reset, .info, .role, .aclWhoAmI, .command: return true
        default: return false
        }
    }

    private func refuse(_ command: Command, _ connection: ClientConnection, _ text: String) -> Dispatch {
        responder.refuse(connection, text, rejected: command)
    }

    private func confirm(_ change: SubscriptionCommand, _ name: [UInt8]?, _ connection: ClientConnection) {
        let writer: ReplyWriter = connection.unskippedWriter
        writer.push(3)
        writer.bulk(text: change.rawValue)
        if let name { name.withView { writer.bulk($0) } } else { writer.null() }
        writer.integer(connection.sentinelSubscriptions.count)
    }
}
