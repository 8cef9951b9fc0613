/// What a connection's first request waits for. `RequestQueue.beginWait` begins a wait, and `Responder.endWait` answers the request.
///
/// Only the component that begins a wait knows its kind. The others ask for traits, so a new kind needs only a case and its traits.
enum Wait {
    /// Work of this node that ends by itself, such as a timer, a file or SAVE.
    case node
    /// SCRIPT KILL of a script in the log.
    case scriptKill
    /// WAIT and WAITAOF.
    case replicas
    /// The replies of several shards.
    case shards
    /// The same for several commands, which are still in the input (`PipelineRuns`).
    case run
    /// A blocking command has found no data, and a shard has stored it (`BlockedClients`).
    case data
    /// The same for keys in several shards, which store nothing (`CrossShardWaits`).
    case dataInShards
    /// A shard must confirm that the popped element still belongs to the client.
    case claim

    private struct Traits: OptionSet {
        let rawValue: UInt8

        static let blocks: Traits = Traits(rawValue: 1)
        static let executes: Traits = Traits(rawValue: 2)
        static let inShard: Traits = Traits(rawValue: 4)
        static let needsOwnLog: Traits = Traits(rawValue: 8)
        static let takesData: Traits = Traits(rawValue: 16)
        static let mayChangeUsers: Traits = Traits(rawValue: 32)
    }

    private var traits: Traits {
        switch self {
        case .node: []
        case .scriptKill: .needsOwnLog
        case .replicas: .blocks
        case .shards: [.executes, .mayChangeUsers]
        case .run: .executes
        case .data: [.blocks, .takesData, .inShard]
        case .dataInShards: [.blocks, .takesData]
        case .claim: [.executes, .inShard]
        }
    }

    /// The client has asked to wait, possibly without a time limit. The time does not count as latency.
    var isBlocking: Bool { traits.contains(.blocks) }
    /// The command may change data without any further action by a client.
    var isExecuting: Bool { traits.contains(.executes) }
    /// The reply comes from `RequestQueue.shard`.
    var isInShard: Bool { traits.contains(.inShard) }
    /// It can't end while this node's shard has no leader.
    var needsOwnLog: Bool { traits.contains(.needsOwnLog) }
    /// It may end with a popped element, which a client that is gone would lose.
    var takesData: Bool { traits.contains(.takesData) }
    /// The command itself may delete the connection's user before it is answered.
    var mayChangeUsers: Bool { traits.contains(.mayChangeUsers) }
}
