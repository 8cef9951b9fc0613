import Base
import RESP

/// Which shard executes each command of a `TransactionRequest`. It depends only on the request, so it is not stored.
package struct TransactionPlan {
    /// The error for a request that can't run across shards.
    package struct Refusal: Error {
        package let text: String

        fileprivate init(_ reason: String) { text = ErrorText.needsOneShard(reason) }
    }

    enum Place {
        case shard(ShardID)
        case split(CommandSplit)
        /// The home executes it, on copies of the other shards' values.
        case gathered
    }

    struct Step {
        let command: Command
        /// Its arguments among those of the request.
        let range: Range<Int>
        let database: Int
        /// The indexes of its keys among the arguments of the request.
        fileprivate(set) var keys: [Int] = []
        /// Nil only while the plan is being made, for a command that any shard can execute.
        fileprivate(set) var place: Place?
    }

    private(set) var steps: [Step] = []
    /// The shard that coordinates the transaction and stores its KV.ONCE id: that of its first key.
    package private(set) var home: ShardID = .first
    /// The slot of its first key.
    private(set) var firstSlot: Int?
    /// All shards that take part, in the order in which they are locked.
    package private(set) var shards: [ShardID] = []
    /// The keys of the gathered commands, without duplicates.
    private(set) var gatheredKeys: [(index: Int, owner: ShardID)] = []
    /// The connection's database afterwards.
    private(set) var database: Int
    private let rules: PlacementRules

    package init(_ request: TransactionRequest, database: Int, _ table: CommandTable, _ rules: PlacementRules) throws(Refusal) {
        self.database = database
        self.rules = rules
        let slots: SlotMap = request.slots
        let arguments: Arguments = Arguments()
        for range in request.commands {
            arguments.take(request.arguments.views, from: range.lowerBound, count: range.count)
            guard let command = table.command(for: arguments.views)?.takeUnretainedValue() else {
                throw Refusal("the shard of the first key does not know one of the commands")
            }
            var step: Step = Step(command: command, range: range, database: self.database)
            try place(&step, arguments, table, slots)
            steps.append(step)
            if command.kind == .select,
                let number = StateMachine.database(selectedBy: arguments[1], ReplyWriter(ByteBuffer(), discards: true))
            {
                self.database = number
            }
        }
        let keyCount: Int = steps.reduce(0) { $0 + $1.keys.count }
        if keyCount > CrossShardParameters.keysMax {
            throw Refusal("a command across shards may name \(CrossShardParameters.keysMax) keys, not \(keyCount)")
        }
        if request.watched.contains(where: { $0.rawValue >= slots.shardCount }) { throw Refusal("a watched shard is unknown") }
        chooseShards(request, slots)
        try gather(request.arguments, slots)
    }

    private func place(_ step: inout Step, _ arguments: Arguments, _ table: CommandTable, _ slots: SlotMap) throws(Refusal) {
        let command: Command = step.command
        var refusal: Refusal { Refusal("'\(command.fullName)' can't be part of this transaction across shards") }
        if command.isNodeSpecific { throw refusal }
        switch command.placement {
        case .firstKey, .keys, .allShards:
            let keys: [Int] = command.routingKeys(in: arguments)
            let owners: [ShardID] = keys.map { slots.owner(of: arguments[$0], rules) }
            step.keys = keys.map { $0 + step.range.lowerBound }
            if command.placement == .allShards || owners.contains(where: { $0 != owners[0] }) {
                step.place = CommandSplit(command, arguments, slots, rules).map(Place.split) ?? .gathered
            } else {
                step.place = owners.first.map(Place.shard)
            }
        case .wrapped:
            // The id is stored in the shard of the command, as it is outside of a transaction.
            let inner: Arguments = Arguments()
            inner.take(arguments.views, from: 2, count: arguments.count - 2)
            guard let wrapped = table.command(for: inner.views)?.takeUnretainedValue(), wrapped.kind != .once else { return }
            var innerStep: Step = Step(command: wrapped, range: step.range.dropFirst(2), database: step.database)
            try place(&innerStep, inner, table, slots)
            guard case .shard(let shard) = innerStep.place ?? .shard(.first) else { throw refusal }
            (step.keys, step.place) = (innerStep.keys, .shard(shard))
        case .anyShard: if command.body == nil && ![.select, .ping, .echo].contains(command.kind) { throw refusal }
        case .publish, .unwatch: return
        case .channels where !command.changesSubscriptions: step.place = .shard(.first)
        default: throw refusal
        }
    }

    private mutating func chooseShards(_ request: TransactionRequest, _ slots: SlotMap) {
        var involved: Set<ShardID> = Set(request.watched)
        for step in steps {
            let owners: [ShardID] =
                switch step.place {
                case .shard(let shard): [shard]
                case .split(let split) where step.keys.isEmpty: split.parts.map(\.shard)
                default: step.keys.map { slots.owner(of: request.arguments[$0], rules) }
                }
            involved.formUnion(owners)
            firstSlot = firstSlot ?? step.keys.first.map { rules.slot(of: request.arguments[$0]) }
        }
        // A retry need not watch anything, and must find its id.
        home = firstSlot.map(slots.owner(ofSlot:)) ?? (request.onceID == nil ? involved.min() : nil) ?? .first
        shards = involved.union([home]).ordered()
        for position in steps.indices where steps[position].place == nil {
            // Only shard 0 can count the receivers of a message.
            let isPublished: Bool = steps[position].command.placement == .publish && shards[0] == .first
            steps[position].place = .shard(isPublished ? .first : home)
        }
    }

    /// Also gathers every command that shares a hash tag with a gathered one, because their order matters.
    private mutating func gather(_ arguments: Arguments, _ slots: SlotMap) throws(Refusal) {
        var open: [Int] = steps.indices.filter { steps[$0].isGathered }
        if open.isEmpty { return }
        var users: [[UInt8]: [Int]] = [:]
        for (position, step) in steps.enumerated() where !step.command.flags.contains(.pubsub) {
            if step.command.placement == .allShards {
                throw Refusal("'\(step.command.fullName)' can't be in a transaction that moves values between shards")
            }
            for key in step.keys { users[rules.tag(of: arguments[key]).array, default: []].append(position) }
        }
        var names: Set<[UInt8]> = []
        while let position = open.popLast() {
            if steps[position].command.kind == .once {
                throw Refusal("KV.ONCE within MULTI can't use a key whose value moves between shards")
            }
            for key in steps[position].keys where names.insert(arguments[key].array).inserted {
                gatheredKeys.append((key, slots.owner(of: arguments[key], rules)))
                for user in users.removeValue(forKey: rules.tag(of: arguments[key]).array) ?? [] where !steps[user].isGathered {
                    steps[user].place = .gathered
                    open.append(user)
                }
            }
        }
    }
}

extension TransactionPlan.Step {
    var isGathered: Bool { if case .gathered = place { true } else { false } }

    /// The arguments of the command that a shard executes for this step, as indexes into those of the request; nil for none.
    func indexes(in shard: ShardID) -> [Int]? {
        switch place {
        case .shard(shard): Array(range)
        case .split(let split): split.parts.first { $0.shard == shard }?.indexes.map { $0 + range.lowerBound }
        default: nil
        }
    }
}
