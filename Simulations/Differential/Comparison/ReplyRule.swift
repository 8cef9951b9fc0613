import Base

/// How strictly a reply is compared, according to what Redis guarantees. `ReplyComparison` applies the rules.
package enum ReplyRule: Sendable, Equatable {
    /// Every byte.
    case exact
    /// The elements, in any order.
    case unordered
    /// Pairs of key and value, in any order.
    case unorderedPairs
    /// Scores and coordinates, which the servers print differently.
    case scores
    /// A time, which advances between the runs on the two sides.
    case remaining
    /// A stream reply that has times.
    case streamTimes
    /// Geo results: in any order unless one is requested.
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

    /// Flat pairs, or arrays of two, as pairs of texts.
    static func pairs(_ elements: [ReplyNode]) -> [[[UInt8]]] {
        if let first = elements.first, first.isAggregate { return elements.map { $0.elements.map(\.text) } }
        return stride(from: 0, to: elements.count - 1, by: 2).map { [elements[$0].text, elements[$0 + 1].text] }
    }

    static func sameNumber(_ ours: Double?, _ theirs: Double?) -> Bool {
        guard let ours, let theirs else { return false }
        return ours == theirs || (ours.isNaN && theirs.isNaN)
    }
}
