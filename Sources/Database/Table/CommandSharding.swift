import Base

/// How a sharded cluster executes a command: the `sharding:` of its definition.
package enum CommandSharding: Sendable {
    /// One shard executes it, or the node has a procedure for it.
    case placed(CommandPlacement)
    /// If its keys are in several shards, their values travel to one shard, which executes it (`Gathering`). This is correct for
    /// any command with keys.
    case gathered
    /// Only the elements that it takes or adds travel (`ElementCommand`). Where that is not possible, it is gathered.
    case elements(ElementForm)
    /// Each shard executes it for its own keys (`CommandSplit`). All its arguments are keys, or keys with their values.
    case split(ReplyMerge)
    /// As `split`, for a read whose reply is an array with an element for each key. Each shard also gets the arguments that
    /// follow the keys.
    case splitValues
    /// Every shard executes it.
    case allShards(ReplyMerge)

    /// The only possible choice for a command with one key, for HELP, and for a command that the node answers itself. Nil for all
    /// others.
    init?(impliedBy keys: [KeySpecification], kind: CommandKind, hasBody: Bool) {
        if keys.isEmpty && (!hasBody || kind == .help) {
            self = .placed(.anyShard)
        } else if hasBody, keys.count == 1, case .index(let index) = keys[0].begin,
            keys[0].find == .range(last: 0, step: 1, limit: 0)
        {
            self = .placed(index == 1 ? .firstKey : .keys)
        } else {
            return nil
        }
    }

    /// Whether a definition with these keys may declare this choice.
    func suits(_ keys: [KeySpecification]) -> Bool {
        switch self {
        case .placed(let placement): ![.firstKey, .keys, .allShards].contains(placement)
        case .split: keys.count == 1 && keys[0].stepThroughAllArguments != nil
        case .splitValues: keys.count == 1 && keys[0].argumentsAfterKeys != nil
        case .allShards: keys.isEmpty
        case .gathered: true
        case .elements: !keys.isEmpty
        }
    }
}
