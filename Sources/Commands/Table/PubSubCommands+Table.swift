import Database

// The data of the commands for publishing and listening.
enum PubSubCommands {
    private static let listens: CommandFlags = [.pubsub, .noScript, .loading, .stale]
    private static let asks: CommandFlags = [.pubsub, .loading, .stale]

    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "kv.subscribe", "channel [FROM offset:i]",
            arity: -2, listens, group: .coracle, since: "0.2.0",
            complexity: "O(N) for N messages that come again",
            summary: "Listens to a channel, from one of the messages on that are still kept.", scope: .write, body: subscribeFrom),
        CommandDefinition(
            "psubscribe", "pattern:p...",
            arity: -2, listens, group: .pubsub, since: "2.0.0", complexity: "O(N) for N patterns",
            summary: "Listens to all channels that match patterns.", scope: .write, body: subscribeToPatterns),
        CommandDefinition(
            "publish", "channel message",
            arity: 3, [.pubsub, .loading, .stale, .fast, .mayReplicate], group: .pubsub, since: "2.0.0",
            complexity: "O(N+M) for N receivers and M patterns that anybody listens to",
            summary: "Sends a message to whoever listens to a channel, at any node.", scope: .write, body: publish),
        CommandDefinition(
            "pubsub", arity: -2, [], group: .pubsub, since: "2.8.0", complexity: "Depends on the subcommand.",
            summary: "Tells who listens to what.",
            subcommands: [
                CommandDefinition(
                    "channels", "[pattern:p]",
                    arity: -2, asks, group: .pubsub, since: "2.8.0", complexity: "O(N) for N channels",
                    summary: "Returns the channels that anybody listens to.", scope: .read, body: channels),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .pubsub, since: "6.2.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", scope: .read, body: help),
                CommandDefinition(
                    "numpat", arity: 2, asks, group: .pubsub, since: "2.8.0", complexity: "O(1)",
                    summary: "Returns the number of patterns that anybody listens to.", scope: .read, body: patternCount),
                CommandDefinition(
                    "numsub", "[channel...]",
                    arity: -2, asks, group: .pubsub, since: "2.8.0", complexity: "O(N) for N channels asked for",
                    summary: "Returns how many listen to channels, patterns apart.", scope: .read, body: channelSubscribers),
                CommandDefinition(
                    "shardchannels", "[pattern:p]",
                    arity: -2, asks, group: .pubsub, since: "7.0.0", complexity: "O(N) for N shard channels",
                    summary: "Returns the shard channels that anybody listens to.", scope: .read, body: shardChannels),
                CommandDefinition(
                    "shardnumsub", "[shardchannel...]",
                    arity: -2, asks, group: .pubsub, since: "7.0.0", complexity: "O(N) for N channels asked for",
                    summary: "Returns how many listen to shard channels.", scope: .read, body: shardSubscribers),
            ]),
        CommandDefinition(
            "punsubscribe", "[pattern:p...]",
            arity: -1, listens, group: .pubsub, since: "2.0.0", complexity: "O(N) for N patterns",
            summary: "Listens to patterns no more.", scope: .write, body: unsubscribeFromPatterns),
        CommandDefinition(
            "spublish", "shardchannel message",
            arity: 3, [.pubsub, .loading, .stale, .fast, .mayReplicate], keys: [.key(1, .notKey)], group: .pubsub,
            since: "7.0.0", complexity: "O(N) for N receivers",
            summary: "Sends a message to whoever listens to a shard channel, at any node.", scope: .write, body: publishToShard),
        CommandDefinition(
            "ssubscribe", "shardchannel...",
            arity: -2, listens, keys: [.keys(from: 1, .notKey)], group: .pubsub, since: "7.0.0",
            complexity: "O(N) for N channels", summary: "Listens to shard channels.", scope: .write, body: subscribeToShard),
        CommandDefinition(
            "subscribe", "channel...",
            arity: -2, listens, group: .pubsub, since: "2.0.0", complexity: "O(N) for N channels",
            summary: "Listens to channels.", scope: .write, body: subscribe),
        CommandDefinition(
            "sunsubscribe", "[shardchannel...]",
            arity: -1, listens, keys: [.keys(from: 1, .notKey)], group: .pubsub, since: "7.0.0",
            complexity: "O(N) for N channels", summary: "Listens to shard channels no more.", scope: .write,
            body: unsubscribeFromShard),
        CommandDefinition(
            "unsubscribe", "[channel...]",
            arity: -1, listens, group: .pubsub, since: "2.0.0", complexity: "O(N) for N channels",
            summary: "Listens to channels no more.", scope: .write, body: unsubscribe),
    ]
}
