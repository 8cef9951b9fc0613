import Base
import Database
import Forms
import Structures

/// Generates values on both sides of the encoding thresholds (`FormBoundaries`): one large element or many small ones. Every
/// sequence occasionally has such a command, and later commands work on the value that it created.
enum BorderShapes {
    /// The key kinds, repeated according to their weight.
    static let kinds: [KeyKind] = [
        .list, .list, .list, .set, .set, .sortedSet, .sortedSet, .hash, .hash, .stream, .hyperloglog, .string,
    ]

    /// One or more commands that create such a value, for one of these kinds.
    static func steps(_ g: Generator, _ kinds: [KeyKind]) -> [Step] {
        switch kinds.isEmpty ? .string : g.pick(kinds) {
        case .list: g.chance(15) ? thinned(g) : [Step([g.pick(["rpush", "lpush"]).word, g.key(.list)] + elements(g, .list))]
        case .set: [Step(["sadd".word, g.key(.set)] + elements(g, .set))]
        case .sortedSet, .lexicalSet, .geo:
            [Step(["zadd".word, g.key(.sortedSet)] + elements(g, .sortedSet).flatMap { [g.score(), $0] })]
        case .hash: [Step(["hset".word, g.key(.hash)] + elements(g, .hash).flatMap { pair($0, g) })]
        case .hyperloglog: [Step(["pfadd".word, g.key(.hyperloglog)] + elements(g, .set))]
        case .stream: entries(g)
        case .string, .number, .bitmap: [string(g)]
        }
    }

    /// Builds a list of several chunks and removes most of its elements at random, so that chunks shrink and are merged.
    private static func thinned(_ g: Generator) -> [Step] {
        let key = g.key(.list)
        let elements = (0..<g.number(20...40)).map { "e\($0)".word }
        return [Step(["rpush".word, key] + elements)]
            + elements.filter { _ in g.chance(75) }.map { Step(["lrem".word, key, "1".word, $0]) }
            + [Step(["lrange".word, key, "0".word, "-1".word])]
    }

    /// Large strings have a key of their own: LCS of two of them would take seconds.
    private static let longKey = "long".word

    private static func string(_ g: Generator) -> Step {
        let size = g.borderBytes(of: .string, most: g.chance(50) ? FormBoundaries.bytesMax : 300)
        let key = size > 300 ? longKey : g.key(.string)
        return Step([g.pick(["set", "set", "append"]).word, key, g.bytes(size)])
    }

    /// One element with a size at a threshold, among small ones, or a threshold number of small elements.
    private static func elements(_ g: Generator, _ type: ValueType) -> [Word] {
        if g.chance(50) {
            let large = g.bytes(g.borderBytes(of: type, most: FormBoundaries.bytesMax))
            // The large element comes first, last, in the middle or alone.
            return g.maybe(30, [g.member()]) + [large] + g.maybe(50, [g.member()])
        }
        // Thousands of elements are slow and change only the encoding of the count, so they are rare.
        let count = g.borderCount(of: type, most: g.number(0...999) == 0 ? FormBoundaries.countMax : 700)
        let first = g.number(-3...200)
        let isInteger = g.chance(50)
        return (first..<(first + count)).map { isInteger ? "\($0)".word : "e\($0)".word }
    }

    /// A field and its value, either of which may be large.
    private static func pair(_ element: Word, _ g: Generator) -> [Word] {
        element.count > 16 && g.chance(50) ? [g.member(), element] : [element, g.chance(50) ? g.integer() : g.member()]
    }

    /// Entries of a stream: one that is large, or several.
    private static func entries(_ g: Generator) -> [Step] {
        let key = g.key(.stream)
        let isLarge = g.chance(60)
        let count = isLarge ? 1 : g.borderCount(of: .stream, most: g.chance(30) ? 700 : 30)
        return (0..<count).map { index in
            let value = isLarge ? g.bytes(g.borderBytes(of: .stream, most: FormBoundaries.bytesMax)) : "\(index)".word
            return Step(["xadd".word, key, "\(g.nextStreamTime())-*".word, "f".word, value])
        }
    }
}
