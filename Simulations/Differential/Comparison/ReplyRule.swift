import Base

/// How strictly a reply is compared, according to what Redis guarantees.
package enum ReplyRule: Sendable, Equatable {
    /// Every byte.
    case exact
    /// The elements, in any order.
    case unordered
    /// Pairs of key and value, in any order.
    case unorderedPairs
    /// Numbers in strings may be formatted differently.
    case scores
    /// A time, which advances between the runs on the two sides.
    case remaining
    /// The time fields of stream replies are ignored.
    case streamTimes
    /// Geo results: in any order unless one is requested, with numbers in any format.
    case places
    /// SORT: elements of equal weight may come in any order.
    case sorted
    /// A script's reply, which contains the replies of the commands that it called.
    case script
    /// The replies to a MULTI block.
    case transaction
    /// DUMP: the bytes are implementation-specific, so each side must restore the other's payload instead.
    case dump
    /// Any key of the database.
    case randomKey
    /// Random elements of a collection. `option` also returns each one's value or score.
    case choice(Elements, option: String?)
    /// Like `choice`, but the elements are removed.
    case pop
    /// A cursor and some elements: all calls of a whole scan together return every element.
    case scan(Elements)

    /// What a collection consists of.
    package enum Elements: Sendable, Equatable {
        case keys, members, pairs, scores

        /// The command that returns all of them.
        func query(_ key: Word) -> Step {
            switch self {
            case .keys: Step(["keys".word, "*".word])
            case .members: Step(["smembers".word, key])
            case .pairs: Step(["hgetall".word, key])
            case .scores: Step(["zrange".word, key, "0".word, "-1".word, "withscores".word])
            }
        }

        /// Whether each element has a value or score.
        var isPaired: Bool { self == .pairs || self == .scores }
    }

    /// Whether a step with this rule cannot be pipelined, because the next commands depend on its reply.
    var mustRunAlone: Bool {
        switch self {
        case .scan, .dump: true
        default: false
        }
    }

    /// Whether two replies with different bytes agree, for rules that need no extra queries.
    package func agrees(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        // Replies of different types never agree, nor do different kinds of null or different errors.
        guard ours.type == theirs.type, ours.isNull == theirs.isNull, !ours.isError else { return false }
        switch self {
        case .exact, .randomKey, .choice, .pop, .scan: return ours == theirs
        case .dump: return true
        case .streamTimes: return StreamTimes.without(ours) == StreamTimes.without(theirs)
        case .script: return ScriptRule.agrees(step, ours, theirs)
        case .transaction: return TransactionRule.agrees(step, ours, theirs)
        case .places: return GeoRule.agrees(step, ours, theirs)
        case .sorted: return ours.isAggregate && SortRule.agrees(step, ours, theirs)
        case .unordered: return ours.isAggregate && ReplyRule.sorted(ours.elements) == ReplyRule.sorted(theirs.elements)
        case .unorderedPairs:
            return ours.isAggregate && ReplyRule.sortedPairs(ours.elements) == ReplyRule.sortedPairs(theirs.elements)
        case .scores: return ReplyRule.sameNumbers(ours, theirs)
        case .remaining: return ReplyRule.sameTime(step, ours, theirs)
        }
    }

    static func sorted(_ elements: [ReplyNode]) -> [[UInt8]] {
        elements.map { [$0.type] + $0.text }.sorted { $0.lexicographicallyPrecedes($1) }
    }

    static func sortedPairs(_ elements: [ReplyNode]) -> [[[UInt8]]] {
        pairs(elements).sorted { $0[0].lexicographicallyPrecedes($1[0]) }
    }

    /// Flat pairs, or arrays of two, as pairs of texts.
    static func pairs(_ elements: [ReplyNode]) -> [[[UInt8]]] {
        if let first = elements.first, first.isAggregate { return elements.map { $0.elements.map(\.text) } }
        return stride(from: 0, to: elements.count - 1, by: 2).map { [elements[$0].text, elements[$0 + 1].text] }
    }

    static func sameNumbers(_ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        if ours == theirs { return true }
        guard ours.type == theirs.type, ours.isNull == theirs.isNull else { return false }
        if ours.isAggregate {
            return ours.elements.count == theirs.elements.count
                && zip(ours.elements, theirs.elements).allSatisfy { sameNumbers($0, $1) }
        }
        return sameNumber(ours.number, theirs.number)
    }

    static func sameNumber(_ ours: Double?, _ theirs: Double?) -> Bool {
        guard let ours, let theirs else { return false }
        return ours == theirs || (ours.isNaN && theirs.isNaN)
    }

    /// Any two expiry times in a sequence differ by more than twice the tolerance used here.
    private static func sameTime(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        if ours.isAggregate {
            return ours.elements.count == theirs.elements.count
                && zip(ours.elements, theirs.elements).allSatisfy { $0 == $1 || sameTime(step, $0, $1) }
        }
        guard let ours = ours.integer, let theirs = theirs.integer else { return false }
        let inMilliseconds = step.name.hasPrefix("p") || step.name.hasPrefix("hp")
        if step.name == "object" { return ours >= 0 && theirs >= 0 && ours < 500 && theirs < 500 }
        return ours > 0 && theirs > 0 && ours.distance(to: theirs).magnitude <= (inMilliseconds ? 499_000 : 499)
    }
}
