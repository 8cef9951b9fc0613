import Base
import RESP

/// What a command or a MULTI block needs from the slot map. WATCH needs nothing: a watch on another shard's key is broken.
package struct ItemSlots {
    /// The slots of its keys and shard channels, in order.
    package private(set) var slots: [Int] = []
    /// It changes the whole keyspace, or reads it in a transaction.
    package private(set) var usesAllKeys: Bool = false
    private(set) var changesAllKeys: Bool = false
    private(set) var changesSetting: Bool = false
    /// It does so within KV.ONCE.
    private(set) var wrapsSetting: Bool = false

    /// A change of the rules holds one of its keys (`ShardState.proposedRules`).
    private(set) var hasHeldKey: Bool = false
    private let table: CommandTable
    private let rules: PlacementRules
    private var proposedRules: PlacementRules?

    init(_ execution: Execution) {
        table = execution.table
        rules = execution.rules
        proposedRules = execution.shard?.proposedRules
    }

    /// - Parameter isMulti: whether the arguments are a `TransactionItem`.
    package init(_ arguments: Arguments, isMulti: Bool, _ execution: Execution) {
        self.init(execution)
        add(arguments, isMulti: isMulti)
    }

    init(_ arguments: Arguments, isMulti: Bool, _ table: CommandTable, _ rules: PlacementRules) {
        self.table = table
        self.rules = rules
        add(arguments, isMulti: isMulti)
    }

    mutating func add(key: ByteView) {
        slots.append(rules.slot(of: key))
        if proposedRules?.differs(from: rules, for: key) == true { hasHeldKey = true }
    }

    /// Whether a command in this shard alone must wait for a change of the rules.
    func isHeld(in shard: ShardState) -> Bool { hasHeldKey && !shard.ownsAllSlots }

    private mutating func add(_ arguments: Arguments, isMulti: Bool) {
        let inner: Arguments = Arguments()
        for range in isMulti ? TransactionItem.Reader(arguments)?.ranges ?? [] : [0..<arguments.count] {
            inner.take(arguments.views, from: range.lowerBound, count: range.count)
            if let command = table.command(for: inner.views) { add(command.takeUnretainedValue(), inner) }
        }
    }

    mutating func add(_ command: Command, _ arguments: Arguments) {
        switch command.placement {
        case .shardChannels where command.kind != .shardSubscribe: return
        case .firstKey, .keys, .shardChannels: for index in command.routingKeys(in: arguments) { add(key: arguments[index]) }
        case .allShards: (usesAllKeys, changesAllKeys) = (true, changesAllKeys || command.scope == .write)
        case .setting: changesSetting = true
        case .wrapped:
            let inner: Arguments = Arguments()
            inner.take(arguments.views, from: 2, count: arguments.count - 2)
            // KV.ONCE refuses to wrap itself.
            if let wrapped = table.command(for: inner.views)?.takeUnretainedValue(), wrapped.kind != .once {
                add(wrapped, inner)
                if wrapped.placement == .setting { wrapsSetting = true }
            }
        default: return
        }
    }
}
