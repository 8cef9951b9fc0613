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
        case elements(ElementCommand)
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
    /// The shard that coordinates the transaction and stores its KV.ONCE id: that of its first key, or
    /// `TransactionOptions.home`.
    package private(set) var home: ShardID = .first
    /// The slot of its first key.
    private(set) var firstSlot: Int?
    /// All shards that take part, in the order in which they are locked.
    package private(set) var shards: [ShardID] = []
    /// The keys of the gathered commands, without duplicates.
    private(set) var gatheredKeys: [(index: Int, owner: ShardID)] = []
    /// Those of them that the commands only overwrite or delete, as indexes like `gatheredKeys`.
    private(set) var overwrittenKeys: Set<Int> = []
    /// The shards with keys of element commands.
    private(set) var elementShards: Set<ShardID> = []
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
        if request.options == nil { try checkKeyCount(of: steps) }
        if request.watched.contains(where: { $0.rawValue >= slots.shardCount }) { throw Refusal("a watched shard is unknown") }
        chooseShards(request, slots)
        try gather(request)
        guard let options = request.options else { return }
        if steps.contains(where: \.needsVotes) {
            try checkKeyCount(of: steps.filter(\.needsVotes))
            findOverwrittenKeys(request.arguments)
            for case .elements(let command)? in steps.map(\.place) { elementShards.formUnion(command.owners) }
        }
        if let wanted = options.home, mayChooseHome(request), shards.contains(wanted) { home = wanted }
    }

    private func checkKeyCount(of steps: [Step]) throws(Refusal) {
        let keyCount: Int = steps.reduce(0) { $0 + $1.keys.count }
        if keyCount > CrossShardParameters.keysMax {
            throw Refusal("a command across shards may name \(CrossShardParameters.keysMax) keys, not \(keyCount)")
        }
    }

    // MARK: the home

    /// A KV.ONCE id belongs to the first key's shard, and the patterns of SORT name keys that never travel.
    private func mayChooseHome(_ request: TransactionRequest) -> Bool {
        request.onceID == nil && !steps.contains { $0.isGathered && $0.command.access == .sort }
    }

    /// Whether a script has the name of SORT or SORT_RO in a string.
    private func namesSort(_ source: ByteView) -> Bool {
        (0..<max(0, source.count - 5)).contains {
            (source[$0] == UInt8(ascii: "'") || source[$0] == UInt8(ascii: "\""))
                && source.slice($0 + 1, 4).equalsIgnoringCase("sort")
        }
    }

    /// The keys whose sizes should decide `TransactionOptions.home`, for each shard that has some. Empty if there is no choice.
    ///
    /// - Parameter source: the source of the script that a command runs, given its first argument.
    package func keysToMeasure(_ request: TransactionRequest, source: (Command, ByteView) -> [UInt8]?)
        -> [(shard: ShardID, keys: [[UInt8]])]
    {
        let fetched: [(index: Int, owner: ShardID)] = gatheredKeys.filter { !overwrittenKeys.contains($0.index) }
        guard request.options != nil, fetched.contains(where: { $0.owner != home }), mayChooseHome(request) else { return [] }
        for step in steps where step.isGathered && step.command.runsScript {
            if source(step.command, request.arguments[step.range.lowerBound + 1])?.withView(namesSort) == true { return [] }
        }
        return shards.map { shard in (shard, fetched.filter { $0.owner == shard }.map { request.arguments[$0.index].array }) }
            .filter { !$0.1.isEmpty }
    }

    /// The first cluster version that has all its commands.
    package var version: ClusterVersion { steps.reduce(.first) { max($0, $1.command.definition.version) } }

    /// Whether the home runs commands on copies of other shards' values.
    package var hasGatheredCommands: Bool { !gatheredKeys.isEmpty }

    /// The RENAME whose source is the only value that the gathered commands read, if its destination's shard may become the home.
    /// That value travels in any case, but only a home that sends it has to keep a second copy.
    package func soleRename(_ request: TransactionRequest) -> (key: [UInt8], source: ShardID, target: ShardID)? {
        guard let step = steps.last(where: \.isGathered), step.command.definition.traits.contains(.movesValue),
            step.keys.count == 2, mayChooseHome(request), !steps.contains(where: { $0.isGathered && $0.command.runsScript })
        else { return nil }
        let fetched: [(index: Int, owner: ShardID)] = gatheredKeys.filter { !overwrittenKeys.contains($0.index) }
        let (source, destination): (ByteView, ByteView) = (request.arguments[step.keys[0]], request.arguments[step.keys[1]])
        guard fetched.count == 1, request.arguments[fetched[0].index].equals(source) else { return nil }
        return (source.array, fetched[0].owner, request.slots.owner(of: destination, rules))
    }

    // MARK: placing the commands

    private func place(_ step: inout Step, _ arguments: Arguments, _ table: CommandTable, _ slots: SlotMap) throws(Refusal) {
        let command: Command = step.command
        var refusal: Refusal { Refusal("'\(command.fullName)' can't be part of this transaction across shards") }
        if command.isNodeSpecific { throw refusal }
        switch command.placement {
        case .firstKey, .keys, .allShards:
            let keys: [Int] = command.routingKeys(in: arguments)
            let owner: ShardID? = keys.first.map { slots.owner(of: arguments[$0], rules) }
            step.keys = keys.map { $0 + step.range.lowerBound }
            if command.placement == .allShards
                || keys.dropFirst().contains(where: { slots.owner(of: arguments[$0], rules) != owner })
            {
                step.place = CommandSplit(command, arguments, slots, rules).map(Place.split) ?? .gathered
            } else {
                step.place = owner.map(Place.shard)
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
        var involved: ShardSet = ShardSet()
        for shard in request.watched { involved.insert(shard) }
        for step in steps {
            switch step.place {
            case .shard(let shard): involved.insert(shard)
            case .split(let split): for part in split.parts { involved.insert(part.shard) }
            default: for key in step.keys { involved.insert(slots.owner(of: request.arguments[key], rules)) }
            }
            firstSlot = firstSlot ?? step.keys.first.map { rules.slot(of: request.arguments[$0]) }
        }
        // A retry need not watch anything, and must find its id.
        home = firstSlot.map(slots.owner(ofSlot:)) ?? (request.onceID == nil ? involved.shards.first : nil) ?? .first
        involved.insert(home)
        if request.options?.isGroup == true, let origin = request.options?.home, origin.rawValue < slots.shardCount {
            involved.insert(origin)
        }
        shards = involved.shards
        for position in steps.indices where steps[position].place == nil {
            // Only shard 0 can count the receivers of a message.
            let isPublished: Bool = steps[position].command.placement == .publish && shards[0] == .first
            steps[position].place = .shard(isPublished ? .first : home)
        }
    }

    /// Also gathers every command that shares a hash tag with a gathered one, because their order matters. With options, the later
    /// ones stay in their shards, which execute them after storing the changed values.
    private mutating func gather(_ request: TransactionRequest) throws(Refusal) {
        if !steps.contains(where: \.isGathered) { return }
        let (arguments, slots): (Arguments, SlotMap) = (request.arguments, request.slots)
        var users: [[UInt8]: ArraySlice<Int>] = [:]
        for (position, step) in steps.enumerated() where !step.command.flags.contains(.pubsub) {
            if step.command.placement == .allShards {
                throw Refusal("'\(step.command.fullName)' can't be in a transaction that moves values between shards")
            }
            for key in step.keys { users[rules.tag(of: arguments[key]).array, default: []].append(position) }
        }
        // A vote can only describe keys that no earlier command may change.
        for (position, step) in steps.enumerated() where request.options?.copiesElements == false && step.isGathered {
            guard step.keys.allSatisfy({ users[rules.tag(of: arguments[$0]).array]?.first == position }) else { continue }
            let inner: Arguments = Arguments()
            inner.take(arguments.views, from: step.range.lowerBound, count: step.range.count)
            let (keys, owners): ([Int], [ShardID]) = (
                step.keys.map { $0 - step.range.lowerBound }, step.keys.map { slots.owner(of: arguments[$0], rules) }
            )
            if let command = ElementCommand(step.command, inner, keys: keys, owners: owners),
                !command.claims || request.options?.allowsFragments == true
            {
                steps[position].place = .elements(command)
            }
        }
        var open: [Int] = steps.indices.filter { steps[$0].isGathered }
        var names: Set<[UInt8]> = []
        while let position = open.popLast() {
            if steps[position].command.kind == .once {
                throw Refusal("KV.ONCE within MULTI can't use a key whose value moves between shards")
            }
            let end: Int = request.options == nil ? steps.count : position
            for key in steps[position].keys {
                if names.insert(arguments[key].array).inserted {
                    gatheredKeys.append((key, slots.owner(of: arguments[key], rules)))
                }
                let tag: [UInt8] = rules.tag(of: arguments[key]).array
                let affected: ArraySlice<Int> = users[tag, default: []].prefix { $0 < end }
                users[tag] = users[tag]?.dropFirst(affected.count)
                for user in affected where !steps[user].isGathered {
                    steps[user].place = .gathered
                    open.append(user)
                }
            }
        }
    }

    private mutating func findOverwrittenKeys(_ arguments: Arguments) {
        var read: Set<[UInt8]> = []
        let inner: Arguments = Arguments()
        for step in steps where step.isGathered {
            inner.take(arguments.views, from: step.range.lowerBound, count: step.range.count)
            var overwritten: Set<Int> = []
            for (index, flags) in step.command.keysToAuthorize(in: inner) where step.command.ignoresOldValue(ofKeyWith: flags) {
                overwritten.insert(step.range.lowerBound + index)
            }
            for key in step.keys where !overwritten.contains(key) { read.insert(arguments[key].array) }
        }
        overwrittenKeys = Set(gatheredKeys.map(\.index).filter { !read.contains(arguments[$0].array) })
    }
}

extension Command {
    /// Whether the command depends on nothing but the key's existence and expiry time.
    fileprivate func ignoresOldValue(ofKeyWith flags: KeyFlags) -> Bool {
        if case .split = definition.sharding, flags.contains(.removes) { return true }
        // The destinations of SORT and GEORADIUS have no other flag.
        return flags == .update || flags.contains(.overwrite) && !flags.contains(.access)
    }
}

extension TransactionPlan.Step {
    var isGathered: Bool { if case .gathered = place { true } else { false } }
    var needsVotes: Bool { if case .elements = place { true } else { isGathered } }

    func hasCommand(in shard: ShardID) -> Bool {
        switch place {
        case .shard(shard): true
        case .split(let split): split.parts.contains { $0.shard == shard }
        default: false
        }
    }

    /// The arguments of the command that a shard executes for this step, as indexes into those of the request; nil for none.
    func indexes(in shard: ShardID) -> [Int]? {
        switch place {
        case .shard(shard): Array(range)
        case .split(let split): split.parts.first { $0.shard == shard }?.indexes.map { $0 + range.lowerBound }
        default: nil
        }
    }
}

extension TransactionPlan {
    /// Whether it has XREADGROUP CLAIM across shards. Only `TransactionOptions.allowsFragments` tells the home that all shards know it.
    package var hasClaims: Bool {
        steps.contains { if case .elements(let command)? = $0.place { command.claims } else { false } }
    }
}
