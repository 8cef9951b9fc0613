import Base
import Database
import RESP

/// The commands that differ on the cluster port, other than local commands that describe the node.
///
/// Cluster clients send PUBSUB to every node and add up the replies, so here PUBSUB reports only this node's subscribers. That
/// needs no read index, because this node proposes every change to its own subscriptions.
struct ClusterPort {
    private enum SubscriberQuery: String {
        case channels = "pubsub|channels"
        case shardChannels = "pubsub|shardchannels"
        case counts = "pubsub|numsub"
        case shardCounts = "pubsub|shardnumsub"
        case patternCount = "pubsub|numpat"

        var kind: TopicKind {
            switch self {
            case .channels, .counts: .channel
            case .shardChannels, .shardCounts: .shard
            case .patternCount: .pattern
            }
        }
    }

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

    /// Whether the command must be routed through this type (`CommandTraits.needsAdmission`).
    static func handles(_ command: Command) -> Bool {
        DatabaseCommand(rawValue: command.fullName) != nil || SubscriberQuery(rawValue: command.fullName) != nil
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
            let query = SubscriberQuery(rawValue: command.fullName)
        else { return nil }
        if !connection.isIdle { return .mustWait }
        // The dispatcher refuses or holds these.
        if connection.version == .two && subscribers.isSubscribed(connection) || pause.holds(command, arguments) { return nil }
        // A library may not wait for the reply to SUBSCRIBE before it counts subscribers on another connection.
        let awaited: UInt64 = connection.awaitedProposal ?? proposer.lastNumber
        if proposer.queue.appliedThrough < awaited && !replica.isRefusingCommands {
            connection.awaitedProposal = awaited
            return authenticator.retry(connection, at: context.now.instant + ClusterPort.retryInterval)
        }
        connection.awaitedProposal = nil
        if replica.isRefusingCommands { return clients.refuseInOrder(connection, replica.refusal) }
        connection.beginReply()
        recorder.noteDispatched(command, arguments, from: connection)
        recorder.noteBypassedLog()
        let start: Int = connection.output.count
        answer(query, arguments, connection.writer)
        if clients.countIfError(connection, from: start) { recorder.noteFailed(command.index) }
        recorder.noteAnswered(command.index, arguments, connection, taken: context.now.instant)
        clients.didReply(connection)
        return .taken
    }

    private func answer(_ query: SubscriberQuery, _ arguments: Arguments, _ writer: ReplyWriter) {
        switch query {
        case .patternCount: writer.integer(names(query.kind, matching: nil).count)
        case .channels, .shardChannels:
            if arguments.count > 3 { return CommandTable.subcommandSyntaxError(container: "PUBSUB", arguments[1], writer) }
            let found: [[UInt8]] = names(query.kind, matching: arguments.count == 3 ? arguments[2] : nil)
            writer.array(found.count)
            for name in found { name.withView { writer.bulk($0) } }
        case .counts, .shardCounts:
            writer.array((arguments.count - 2) * 2)
            for index in 2..<arguments.count {
                writer.bulk(arguments[index])
                writer.integer(subscriberCount(query.kind, arguments[index]))
            }
        }
    }

    private func subscriberCount(_ kind: TopicKind, _ name: ByteView) -> Int {
        replica.machine.execution.subscriptions.find(kind, name)?.count(of: context.id) ?? 0
    }

    private func names(_ kind: TopicKind, matching pattern: ByteView?) -> [[UInt8]] {
        replica.machine.execution.subscriptions.names(kind, matching: pattern).filter { name in
            name.withView { subscriberCount(kind, $0) > 0 }
        }
    }
}
