import Base
import Database
import RESP
import Structures

// Reading, storing and removing ranges, and popping from either end.
extension SortedSetCommands {
    static let rangeDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "zmpop", "numkeys:i key:k... (MIN | MAX) [COUNT count:i]",
            arity: -4, [.write], [.sortedSet], keys: [.counted(1, [.readWrite, .access, .delete])], sharding: .elements(.pop),
            group: .sortedSet, since: "7.0.0", complexity: "O(K + M log N) for K keys examined and M members returned",
            summary: "Pops members from the first non-empty sorted set.",
            body: .write(zmpop, reply: .storedData, work: .argumentsAndReply).polled(by: PollReplies.sortedSetMultiPop)),
        CommandDefinition(
            "zpopmax", "key:k [count:i]",
            arity: -2, [.write, .fast], [.sortedSet], keys: [.key(1, [.readWrite, .access, .delete])],
            group: .sortedSet, since: "5.0.0",
            complexity: "O(M log N) for M members returned",
            summary: "Pops the members with the highest scores.",
            body: .write(zpopmax, reply: .storedData, work: .argumentsAndReply).polled(by: PollReplies.sortedSetPop)),
        CommandDefinition(
            "zpopmin", "key:k [count:i]",
            arity: -2, [.write, .fast], [.sortedSet], keys: [.key(1, [.readWrite, .access, .delete])],
            group: .sortedSet, since: "5.0.0",
            complexity: "O(M log N) for M members returned",
            summary: "Pops the members with the lowest scores.",
            body: .write(zpopmin, reply: .storedData, work: .argumentsAndReply).polled(by: PollReplies.sortedSetPop)),
        CommandDefinition(
            "zrange", "key:k start stop [BYSCORE | BYLEX] [REV] [LIMIT (offset:i count:i)] [WITHSCORES]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members in a rank, score or lexicographic range.",
            body: .read(zrange, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "zrangebylex", "key:k min max [LIMIT (offset:i count:i)]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.8.9",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members in a lexicographic range. All scores must be equal.",
            deprecation: CommandDeprecation(since: "6.2.0", replacement: "`ZRANGE` with the `BYLEX` argument"),
            body: .read(zrangebylex, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "zrangebyscore", "key:k min:d max:d [WITHSCORES] [LIMIT (offset:i count:i)]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "1.0.5",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members in a score range.",
            deprecation: CommandDeprecation(since: "6.2.0", replacement: "`ZRANGE` with the `BYSCORE` argument"),
            body: .read(zrangebyscore, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "zrangestore", "dst:k src:k min max [BYSCORE | BYLEX] [REV] [LIMIT (offset:i count:i)]",
            arity: -5, [.write, .denyOOM], [.sortedSet],
            keys: [.key(1, [.overwrite, .update]), .key(2, [.readOnly, .access])], sharding: .gathered, group: .sortedSet,
            since: "6.2.0", complexity: "O(log N + M) for M members stored",
            summary: "Stores the members in a rank, score or lexicographic range.",
            body: .write(zrangestore, reply: .short, work: .result)),
        CommandDefinition(
            "zremrangebylex", "key:k min max",
            arity: 4, [.write], [.sortedSet], keys: [.key(1, [.readWrite, .delete])], group: .sortedSet,
            since: "2.8.9",
            complexity: "O(log N + M) for M members removed",
            summary: "Removes the members in a lexicographic range. All scores must be equal.",
            body: .write(zremrangebylex, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "zremrangebyrank", "key:k start:i stop:i",
            arity: 4, [.write], [.sortedSet], keys: [.key(1, [.readWrite, .delete])], group: .sortedSet,
            since: "2.0.0",
            complexity: "O(log N + M) for M members removed",
            summary: "Removes the members in a rank range.",
            body: .write(zremrangebyrank, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "zremrangebyscore", "key:k min:d max:d",
            arity: 4, [.write], [.sortedSet], keys: [.key(1, [.readWrite, .delete])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(log N + M) for M members removed",
            summary: "Removes the members in a score range.",
            body: .write(zremrangebyscore, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.scoreRangeRemoval)),
        CommandDefinition(
            "zrevrange", "key:k start:i stop:i [WITHSCORES]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "1.2.0",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members in a rank range, highest score first.",
            deprecation: CommandDeprecation(since: "6.2.0", replacement: "`ZRANGE` with the `REV` argument"),
            body: .read(zrevrange, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "zrevrangebylex", "key:k max min [LIMIT (offset:i count:i)]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.8.9",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members in a lexicographic range, in reverse order. All scores must be equal.",
            deprecation: CommandDeprecation(since: "6.2.0", replacement: "`ZRANGE` with the `REV` and `BYLEX` arguments"),
            body: .read(zrevrangebylex, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "zrevrangebyscore", "key:k max:d min:d [WITHSCORES] [LIMIT (offset:i count:i)]",
            arity: -4, [.readonly], [.sortedSet], keys: [.key(1, [.readOnly, .access])], group: .sortedSet,
            since: "2.2.0",
            complexity: "O(log N + M) for M members returned",
            summary: "Returns the members in a score range, highest score first.",
            deprecation: CommandDeprecation(since: "6.2.0", replacement: "`ZRANGE` with the `REV` and `BYSCORE` arguments"),
            body: .read(zrevrangebyscore, reply: .replicated, work: .argumentsAndReply)),
    ]

    private static func zrange(_ execution: Execution) { replyRange(execution, by: nil, isReversed: nil) }
    private static func zrevrange(_ execution: Execution) { replyRange(execution, by: .rank, isReversed: true) }
    private static func zrangebyscore(_ execution: Execution) { replyRange(execution, by: .score, isReversed: false) }
    private static func zrevrangebyscore(_ execution: Execution) { replyRange(execution, by: .score, isReversed: true) }
    private static func zrangebylex(_ execution: Execution) { replyRange(execution, by: .member, isReversed: false) }
    private static func zrevrangebylex(_ execution: Execution) { replyRange(execution, by: .member, isReversed: true) }

    private static func replyRange(_ execution: Execution, by: SortedSetRange.By?, isReversed: Bool?) {
        guard let range = SortedSetRange.parse(execution, from: 2, by: by, isReversed: isReversed, stores: false) else { return }
        let found = execution.read(SortedSetValue.self, at: execution.arguments[1])
        guard case .value(let value) = execution.found(found, { $0.array(0) }) else { return }
        let reply = execution.reply
        let ranks = range.ranks(in: value)
        beginMembers(ranks.count, withScores: range.withScores, reply)
        range.forEach(ranks, of: value) { member, score in
            replyMember(member, score, withScores: range.withScores, reply)
        }
    }

    private static func zrangestore(_ execution: Execution) {
        guard let range = SortedSetRange.parse(execution, from: 3, by: nil, isReversed: nil, stores: true) else { return }
        let (seed, limits) = (execution.keyspace.seed, execution.limits)
        let result: SortedSetValue
        switch execution.write(SortedSetValue.self, at: execution.arguments[2]) {
        case .wrongType: return
        case .absent:
            execution.noteMiss(execution.arguments[2])
            result = SortedSetValue()
        case .value(let value):
            let ranks = range.ranks(in: value)
            var bytes: Int = 0
            range.forEach(ranks, of: value) { member, _ in bytes += member.estimatedBytesInSortedSet }
            if !execution.reserve(bytes) { return }
            var members: SortedSetCollector = SortedSetCollector(sizeHint: ranks.count, seed: seed, limits: limits)
            range.forEach(ranks, of: value) { member, score in members.add(member, score: score) }
            result = withExtendedLifetime(value) { members.finish() }
        }
        replace(execution.arguments[1], with: result, "zrangestore", execution)
    }

    /// Stores a result, or deletes the key if the result is empty. Replies with the count.
    static func replace(_ key: ByteView, with result: SortedSetValue, _ event: StaticString, _ execution: Execution) {
        if result.count == 0 {
            execution.delete(key)
        } else {
            execution.setCollection(key, result)
            execution.notify(.sortedSet, event, key)
        }
        execution.reply.integer(result.count)
    }

    // MARK: removing

    private static func zremrangebyrank(_ execution: Execution) {
        guard let first = execution.integerArgument(2), let last = execution.integerArgument(3) else { return }
        remove(execution, "zremrangebyrank") { ListCommands.range(first, last, count: $0.count) }
    }

    private static func zremrangebyscore(_ execution: Execution) {
        guard let range = ScoreRange(execution.arguments[2], execution.arguments[3]) else {
            return execution.reply.error("ERR min or max is not a float")
        }
        remove(execution, "zremrangebyscore") { range.ranks(in: $0) }
    }

    private static func zremrangebylex(_ execution: Execution) {
        guard let range = MemberRange(execution.arguments[2], execution.arguments[3]) else {
            return execution.reply.error("ERR min or max not valid string range item")
        }
        remove(execution, "zremrangebylex", single: range.single) { range.ranks(in: $0) }
    }

    /// Removes the members in a range. If the range can contain only the member `single` and all scores are equal, a large set
    /// needs no rank lookup.
    @inline(__always)
    private static func remove(
        _ execution: Execution, _ event: StaticString, single: ByteView? = nil, _ ranks: (SortedSetValue) -> Range<Int>
    ) {
        let key = execution.arguments[1]
        let found = execution.write(SortedSetValue.self, at: key)
        guard case .value(let value) = execution.found(found, { $0.integer(0) }) else { return }
        if let single, !value.isPacked {
            let isRemoved = value.remove(single, seed: execution.keyspace.seed, hasFirstScore: true)
            if isRemoved {
                execution.notify(.sortedSet, event, key)
                execution.changed(value, at: key)
            }
            return execution.reply.integer(isRemoved ? 1 : 0)
        }
        let range = ranks(value)
        func memberBytes() -> Int {
            var bytes: Int = 0
            value.forEach(from: range.lowerBound, limit: range.count) { member, _ in
                bytes += member.bytes.count
                return true
            }
            return bytes
        }
        if !value.isPacked && !range.isEmpty && !execution.allowsSaving(elements: range.count, bytes: memberBytes()) { return }
        value.remove(fromRank: range.lowerBound, count: range.count, seed: execution.keyspace.seed)
        if !range.isEmpty {
            execution.notify(.sortedSet, event, key)
            execution.changed(value, at: key)
        }
        execution.reply.integer(range.count)
    }

    // MARK: popping

    private static func zpopmin(_ execution: Execution) { pop(execution, highest: false) }
    private static func zpopmax(_ execution: Execution) { pop(execution, highest: true) }

    private static func pop(_ execution: Execution, highest: Bool) {
        let arguments = execution.arguments
        if arguments.count > 3 { return execution.syntaxError() }
        var wanted: Int?
        if arguments.count == 3 {
            wanted = execution.countArgument(2)
            if wanted == nil { return }
        }
        let found = execution.write(SortedSetValue.self, at: arguments[1])
        guard case .value(let value) = execution.found(found, { $0.array(0) }) else { return }
        if wanted == 0 { return execution.reply.array(0) }
        let count = min(wanted ?? 1, value.count)
        guard admitsPop(value, count, highest: highest, at: arguments[1], execution) else { return }
        // In RESP3, pairs are nested arrays if a count was given.
        if wanted == nil { execution.reply.array(2) } else { execution.reply.pairs(count) }
        popAndReply(value, count, highest: highest, wanted == nil ? .flat : .pairs, at: arguments[1], execution)
    }

    /// How popped members and their scores appear in the reply.
    enum PopShape {
        /// Alternating in one array.
        case flat
        /// As `ReplyWriter.pairs` writes them: alternating in RESP2, nested arrays in RESP3.
        case pairs
        /// As nested arrays, in both protocols.
        case arrays
    }

    /// Returns false after replying with `OOM`.
    static func admitsPop(_ value: SortedSetValue, _ count: Int, highest: Bool, at key: ByteView, _ execution: Execution) -> Bool
    {
        var bytes: Int = key.count
        value.forEach(from: highest ? value.count - count : 0, limit: count) { member, _ in
            bytes += member.replyBytes
            return true
        }
        return execution.admitsReply(bytes: bytes, isOnlyCopy: true)
    }

    static func popAndReply(
        _ value: SortedSetValue, _ count: Int, highest: Bool, _ shape: PopShape, at key: ByteView, _ execution: Execution
    ) {
        let reply = execution.reply
        let body: (PackedElement, Double) -> Bool = { member, score in
            switch shape {
            case .flat: break
            case .pairs: reply.pair()
            case .arrays: reply.array(2)
            }
            reply.bulk(member)
            reply.score(score)
            return true
        }
        if highest {
            value.forEachReversed(from: value.count - 1, limit: count, body)
        } else {
            value.forEach(limit: count, body)
        }
        value.remove(fromRank: highest ? value.count - count : 0, count: count, seed: execution.keyspace.seed)
        execution.notify(.sortedSet, highest ? "zpopmax" : "zpopmin", key)
        execution.changed(value, at: key)
    }

    /// The arguments of ZMPOP and BZMPOP: pop some members from the first key that holds a sorted set.
    struct PopRequest {
        let keys: Range<Int>
        let highest: Bool
        var count = 1

        /// Parses the arguments from `numkeys` on. Returns nil after replying with an error.
        init?(_ execution: Execution, at first: Int) {
            let arguments = execution.arguments
            let error: StaticString = "ERR numkeys should be greater than 0"
            guard let keys = execution.integerArgument(first, in: 1 ... .max, error: error) else { return nil }
            self.keys = (first + 1)..<(first + 1 + min(keys, arguments.count))
            highest = keys < arguments.count - first - 1 && arguments[first + 1 + keys].equalsIgnoringCase("max")
            if keys >= arguments.count - first - 1 || !highest && !arguments[first + 1 + keys].equalsIgnoringCase("min") {
                execution.syntaxError()
                return nil
            }
            guard let count = execution.popCountOption(self.keys.upperBound + 1) else { return nil }
            self.count = count
        }
    }

    private static func zmpop(_ execution: Execution) {
        guard let request = PopRequest(execution, at: 1) else { return }
        if !pop(request, execution) { execution.reply.nullArray() }
    }

    /// Executes ZMPOP. Returns false, without a reply, if no key holds a sorted set.
    static func pop(_ request: PopRequest, _ execution: Execution) -> Bool {
        for index in request.keys {
            let key = execution.arguments[index]
            switch execution.write(SortedSetValue.self, at: key) {
            case .wrongType: return true
            case .absent: continue
            case .value(let value):
                let count = min(request.count, value.count)
                guard admitsPop(value, count, highest: request.highest, at: key, execution) else { return true }
                if execution.command.flags.contains(.blocking) {
                    execution.registerDelivery(value, count, highest: request.highest, of: key)
                }
                execution.reply.array(2)
                execution.reply.bulk(key)
                execution.reply.array(count)
                popAndReply(value, count, highest: request.highest, .arrays, at: key, execution)
                return true
            }
        }
        return false
    }
}
