import Base
import Database
import RESP
import Structures

// Intersections, unions and differences of sets.
extension SetCommands {
    static let algebraDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "sdiff", "key:k...",
            arity: -2, [.readonly], [.set], keys: [.keys(from: 1, [.readOnly, .access])], sharding: .gathered, group: .set,
            since: "1.0.0", complexity: "O(N) for N members of all sets",
            summary: "Returns the members of the first set that are in none of the others.",
            tips: ["nondeterministic_output_order"],
            body: .read(sdiff, reply: .replicated, work: .firstKey)),
        CommandDefinition(
            "sdiffstore", "destination:k key:k...",
            arity: -3, [.write, .denyOOM], [.set],
            keys: [.key(1, [.overwrite, .update]), .keys(from: 2, [.readOnly, .access])], sharding: .gathered, group: .set,
            since: "1.0.0", complexity: "O(N) for N members of all sets",
            summary: "Stores the members of the first set that are in none of the others.",
            body: .write(sdiffstore, reply: .short, work: .firstKey)),
        CommandDefinition(
            "sinter", "key:k...",
            arity: -2, [.readonly], [.set], keys: [.keys(from: 1, [.readOnly, .access])], sharding: .gathered, group: .set,
            since: "1.0.0", complexity: "O(N*M) for N members of the smallest of M sets",
            summary: "Returns the intersection of sets.", tips: ["nondeterministic_output_order"],
            body: .read(sinter, reply: .replicated, work: .smallestKey)),
        CommandDefinition(
            "sintercard", "numkeys:i key:k... [LIMIT limit:i]",
            arity: -3, [.readonly], [.set], keys: [.counted(1, [.readOnly, .access])], sharding: .gathered, group: .set,
            since: "7.0.0", complexity: "O(N*M) for N members of the smallest of M sets",
            summary: "Counts the members in the intersection of sets.",
            body: .read(sintercard, reply: .replicated, work: .intersectionCount)),
        CommandDefinition(
            "sinterstore", "destination:k key:k...",
            arity: -3, [.write, .denyOOM], [.set],
            keys: [.key(1, [.readWrite, .update]), .keys(from: 2, [.readOnly, .access])], sharding: .gathered, group: .set,
            since: "1.0.0", complexity: "O(N*M) for N members of the smallest of M sets",
            summary: "Stores the intersection of sets.",
            body: .write(sinterstore, reply: .short, work: .smallestKey)),
        CommandDefinition(
            "sunion", "key:k...",
            arity: -2, [.readonly], [.set], keys: [.keys(from: 1, [.readOnly, .access])], sharding: .gathered, group: .set,
            since: "1.0.0", complexity: "O(N) for N members of all sets",
            summary: "Returns the union of sets.", tips: ["nondeterministic_output_order"],
            body: .read(sunion, reply: .replicated, work: .allKeys)),
        CommandDefinition(
            "sunionstore", "destination:k key:k...",
            arity: -3, [.write, .denyOOM], [.set],
            keys: [.key(1, [.overwrite, .update]), .keys(from: 2, [.readOnly, .access])], sharding: .gathered, group: .set,
            since: "1.0.0", complexity: "O(N) for N members of all sets", summary: "Stores the union of sets.",
            body: .write(sunionstore, reply: .short, work: .allKeys)),
    ]

    /// The contents of the sets at the arguments in `range`, with nil for an absent key; valid until the next change. Returns nil
    /// after replying WRONGTYPE.
    private static func sets(_ execution: Execution, _ range: Range<Int>) -> [SetContent?]? {
        var sets: [SetContent?] = []
        sets.reserveCapacity(range.count)
        for index in range {
            let key = execution.arguments[index]
            guard let entry = execution.lookupSource(key) else {
                sets.append(nil)
                continue
            }
            if !entry.holds(.set) {
                execution.wrongType()
                return nil
            }
            sets.append(execution.keyspace.setContent(of: entry))
        }
        return sets
    }

    /// Stores a result at argument 1, or deletes that key if the result is empty. Replies with the count.
    private static func store(_ result: SetValue, _ event: StaticString, _ execution: Execution) {
        if result.count == 0 {
            execution.delete(execution.arguments[1])
        } else {
            execution.setCollection(execution.arguments[1], result)
            execution.notify(.set, event, execution.arguments[1])
        }
        execution.reply.integer(result.count)
    }

    /// An upper bound for the size of a result made of these sets. It is checked before the result is allocated.
    private static func estimatedBytes(_ sets: ArraySlice<SetContent?>) -> Int {
        sets.reduce(0) { $0 + ($1?.estimatedBytes ?? 0) }
    }

    // MARK: intersection

    /// Calls `body` with the members of the intersection, in the order of the smallest set, until it returns false.
    @inline(__always)
    private static func forEachCommon(_ sets: [SetContent], seed: UInt64, _ body: (PackedElement) -> Bool) {
        guard let first = sets.first else { return }
        var others: [SetContent] = []
        others.reserveCapacity(sets.count)
        for other in sets where !other.isSame(first) { others.append(other) }
        first.forEach(in: .all, of: others, seed: seed, body)
    }

    /// The sets in stable order of size, smallest first; nil if one is absent.
    private static func bySize(_ sets: [SetContent?]) -> [SetContent]? {
        var ordered: [SetContent] = []
        ordered.reserveCapacity(sets.count)
        for set in sets {
            guard let set else { return nil }
            ordered.append(set)
        }
        if ordered.count < 8 {
            for index in 1..<max(1, ordered.count) {
                var position = index
                while position > 0, ordered[position].count < ordered[position - 1].count {
                    ordered.swapAt(position, position - 1)
                    position -= 1
                }
            }
            return ordered
        }
        let order = ordered.indices.sorted { (ordered[$0].count, $0) < (ordered[$1].count, $1) }
        return order.map { ordered[$0] }
    }

    private static func sinter(_ execution: Execution) {
        guard let sets = sets(execution, 1..<execution.arguments.count) else { return }
        let reply = execution.reply
        guard let ordered = bySize(sets) else { return reply.set(0) }
        let set = reply.beginSet()
        var count = 0
        forEachCommon(ordered, seed: execution.seed) { member in
            reply.bulk(member)
            count += 1
            return true
        }
        reply.end(set, count: count)
    }

    private static func sintercard(_ execution: Execution) {
        let arguments = execution.arguments
        guard let keys = execution.integerArgument(1, in: 1 ... .max, error: "ERR numkeys should be greater than 0") else {
            return
        }
        if keys > arguments.count - 2 {
            return execution.reply.error("ERR Number of keys can't be greater than number of args")
        }
        var limit = 0
        var index = 2 + keys
        while index < arguments.count {
            if !arguments[index].equalsIgnoringCase("limit") || index + 1 == arguments.count { return execution.syntaxError() }
            guard let number = execution.integerArgument(index + 1, in: 0 ... .max, error: "ERR LIMIT can't be negative")
            else { return }
            limit = number
            index += 2
        }
        guard let sets = sets(execution, 2..<(2 + keys)) else { return }
        var count = 0
        if let ordered = bySize(sets) {
            forEachCommon(ordered, seed: execution.seed) { _ in
                count += 1
                return count != limit
            }
        }
        execution.reply.integer(count)
    }

    private static func sinterstore(_ execution: Execution) {
        guard let sets = sets(execution, 2..<execution.arguments.count) else { return }
        let (seed, limits) = (execution.seed, execution.limits)
        guard let ordered = bySize(sets), let first = ordered.first else {
            return store(SetValue(.intset), "sinterstore", execution)
        }
        if !execution.reserve(first.estimatedBytes) { return }
        // As in Redis: an intset stays an intset; any other result starts as a listpack and is checked again at the end.
        let result = SetValue(first.encoding == .intset ? .intset : .listpack)
        forEachCommon(ordered, seed: seed) { member in
            _ = result.add(member, seed: seed, limits: limits)
            return true
        }
        result.convertToIntegersIfPossible(limits: limits)
        store(result, "sinterstore", execution)
    }

    // MARK: union

    private static func union(_ sets: [SetContent?], _ execution: Execution) -> SetValue {
        let (seed, limits) = (execution.seed, execution.limits)
        let result = SetValue(.intset)
        for set in sets {
            set?.forEach { member in
                _ = result.add(member, seed: seed, limits: limits)
                return true
            }
        }
        return result
    }

    private static func sunion(_ execution: Execution) {
        guard let sets = sets(execution, 1..<execution.arguments.count) else { return }
        if !execution.allowsTemporaryMemory(estimatedBytes(sets[...])) { return }
        replyAll(union(sets, execution), execution.reply)
    }

    private static func sunionstore(_ execution: Execution) {
        guard let sets = sets(execution, 2..<execution.arguments.count) else { return }
        if !execution.reserve(estimatedBytes(sets[...])) { return }
        store(union(sets, execution), "sunionstore", execution)
    }

    // MARK: difference

    /// Splits the operands of a difference into the first set and the other existing sets. The others are sorted largest first,
    /// because those remove the most members. Nil if the result is known to be empty.
    private static func minuend(_ sets: [SetContent?]) -> (first: SetContent, others: [SetContent])? {
        guard let present = sets.first, let first = present else { return nil }
        var others: [SetContent] = []
        others.reserveCapacity(sets.count)
        for set in sets.dropFirst() {
            guard let set else { continue }
            if set.isSame(first) { return nil }
            others.append(set)
        }
        if others.count > 1 {
            let order = others.indices.sorted { (-others[$0].count, $0) < (-others[$1].count, $1) }
            others = order.map { others[$0] }
        }
        return (first, others)
    }

    /// Whether to look up each member of the first set in the others. The alternative, removing their members from a copy, is
    /// cheaper if the first set is large and the others are small.
    private static func probesOtherSets(_ first: SetContent, _ others: [SetContent]) -> Bool {
        var removing = first.count
        for other in others { removing += other.count }
        return first.count * (others.count + 1) / 2 <= removing
    }

    /// Calls `body` with each member of the first set that is in none of the others, in the first set's order.
    @inline(__always)
    private static func forEachInDifference(
        _ first: SetContent, _ others: [SetContent], seed: UInt64, _ body: (PackedElement) -> Void
    ) {
        first.forEach(in: .none, of: others, seed: seed) { member in
            body(member)
            return true
        }
    }

    private static func difference(_ sets: [SetContent?], _ execution: Execution) -> SetValue {
        let (seed, limits) = (execution.seed, execution.limits)
        let result = SetValue(.intset)
        guard let (first, others) = minuend(sets) else { return result }
        if probesOtherSets(first, others) {
            forEachInDifference(first, others, seed: seed) { _ = result.add($0, seed: seed, limits: limits) }
        } else {
            first.forEach { member in
                _ = result.add(member, seed: seed, limits: limits)
                return true
            }
            for other in others {
                other.forEach { member in
                    _ = result.remove(member, seed: seed)
                    return result.count > 0
                }
            }
        }
        return result
    }

    private static func sdiff(_ execution: Execution) {
        guard let sets = sets(execution, 1..<execution.arguments.count) else { return }
        let reply = execution.reply
        guard let (first, others) = minuend(sets) else { return reply.set(0) }
        if !probesOtherSets(first, others) {
            if execution.allowsTemporaryMemory(first.estimatedBytes) { replyAll(difference(sets, execution), reply) }
            return
        }
        let set = reply.beginSet()
        var count = 0
        forEachInDifference(first, others, seed: execution.seed) { member in
            reply.bulk(member)
            count += 1
        }
        reply.end(set, count: count)
    }

    private static func sdiffstore(_ execution: Execution) {
        guard let sets = sets(execution, 2..<execution.arguments.count) else { return }
        if !execution.reserve(estimatedBytes(sets.prefix(1))) { return }
        store(difference(sets, execution), "sdiffstore", execution)
    }
}
