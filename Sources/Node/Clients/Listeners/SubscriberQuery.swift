import Base
import Database
import RESP

/// A PUBSUB subcommand that reports only one node's subscribers.
enum SubscriberQuery: String {
    case channels = "pubsub|channels"
    case shardChannels = "pubsub|shardchannels"
    case counts = "pubsub|numsub"
    case shardCounts = "pubsub|shardnumsub"
    case patternCount = "pubsub|numpat"

    init?(_ command: Command) { self.init(rawValue: command.fullName) }

    var kind: TopicKind {
        switch self {
        case .channels, .counts: .channel
        case .shardChannels, .shardCounts: .shard
        case .patternCount: .pattern
        }
    }

    func answer(_ arguments: Arguments, for node: NodeID, _ machine: StateMachine, _ writer: ReplyWriter) {
        func subscriberCount(_ name: ByteView) -> Int { machine.clients.subscriptions.find(kind, name)?.count(of: node) ?? 0 }
        func names(matching pattern: ByteView?) -> [[UInt8]] {
            machine.clients.subscriptions.names(kind, matching: pattern).filter { $0.withView(subscriberCount) > 0 }
        }
        switch self {
        case .patternCount: writer.integer(names(matching: nil).count)
        case .channels, .shardChannels:
            if arguments.count > 3 { return CommandTable.subcommandSyntaxError(container: "PUBSUB", arguments[1], writer) }
            let found: [[UInt8]] = names(matching: arguments.count == 3 ? arguments[2] : nil)
            writer.array(found.count)
            for name in found { name.withView { writer.bulk($0) } }
        case .counts, .shardCounts:
            writer.array((arguments.count - 2) * 2)
            for index in 2..<arguments.count {
                writer.bulk(arguments[index])
                writer.integer(subscriberCount(arguments[index]))
            }
        }
    }
}
