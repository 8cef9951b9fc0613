import Base
import Database
import Forms
import Structures

/// The type that a key usually holds. Each kind has a few keys, and commands occasionally use a key of another kind.
package enum KeyKind: String, CaseIterable, Sendable {
    case string = "s"
    case number = "n"
    case hash = "h"
    case list = "l"
    case set = "t"
    case sortedSet = "z"
    /// A sorted set whose scores are all 0, for the lexicographic commands.
    case lexicalSet = "x"
    case bitmap = "b"
    case hyperloglog = "p"
    case geo = "g"
    case stream = "q"
}

/// Generates command arguments, deterministically from a seed.
package final class Generator {
    var random: RandomGenerator
    /// The kinds of keys that this sequence prefers when any key will do.
    private let kinds: [KeyKind]
    /// The encoding thresholds in this sequence.
    private let borders: FormBoundaries
    /// The number of expiry times generated. All in one sequence are far apart, so GT and LT never depend on timing.
    private var expiryCount = 0
    /// The time of the newest stream entry that was drawn.
    private(set) var streamTime = 1
    /// Set when a command gets a TTL of one millisecond, so that a pause follows it.
    package var pauses = false

    package init(
        seed: UInt64, kinds: [KeyKind] = KeyKind.allCases, borders: FormBoundaries = FormBoundaries(CollectionLimits())
    ) {
        self.borders = borders
        random = RandomGenerator(seed: seed)
        self.kinds = kinds.isEmpty ? KeyKind.allCases.filter { $0 != .hyperloglog } : kinds
    }

    // MARK: choices

    /// True with the given probability in percent.
    func chance(_ percent: UInt64) -> Bool { random.chance(percent, in: 100) }

    /// One of a list that is not empty.
    func pick<Element>(_ list: [Element]) -> Element { list[random.index(below: list.count)] }

    /// A number in the range.
    func number(_ range: ClosedRange<Int>) -> Int { range.lowerBound + random.index(below: range.count) }

    /// The arguments with the given probability in percent, otherwise none.
    func maybe(_ percent: UInt64 = 50, _ words: @autoclosure () -> [Word]) -> [Word] { chance(percent) ? words() : [] }

    /// One of several alternatives.
    func either(_ alternatives: (() -> [Word])...) -> [Word] { pick(alternatives)() }

    /// The arguments from several draws: usually a few, but occasionally enough to outgrow a compact encoding.
    func several(_ most: Int = 4, many: Int = 0, _ draw: () -> [Word]) -> [Word] {
        let count = many > 0 && chance(3) ? number(most...many) : number(1...most)
        return (0..<count).flatMap { _ in draw() }
    }

    /// A keyword in upper, lower or mixed case.
    func word(_ text: String) -> Word {
        switch random.index(below: 8) {
        case 0: Word(text.lowercased().utf8)
        case 1: Word(text.utf8.enumerated().map { $0.offset % 2 == 0 ? lowercased($0.element) : $0.element })
        default: Word(text.utf8)
        }
    }

    /// One of some keywords.
    func word(of texts: String...) -> Word { word(pick(texts)) }

    // MARK: encoding thresholds

    /// An element or string size just below or above an encoding threshold.
    func borderBytes(of type: ValueType, most: Int) -> Int { borders.drawBytes(of: type, most: most, &random) }

    /// An element count just below or above an encoding threshold.
    func borderCount(of type: ValueType, most: Int) -> Int { borders.drawCount(of: type, most: most, &random) }

    /// `count` bytes, either compressible or random.
    func bytes(_ count: Int) -> Word { chance(70) ? Word(repeating: UInt8(ascii: "m"), count: count) : noise(count) }

    // MARK: keys

    /// A time for a stream entry, not before those drawn so far.
    func nextStreamTime() -> Int {
        streamTime += number(0...2)
        return streamTime
    }

    /// A key, most likely of this kind.
    func key(_ kind: KeyKind) -> Word {
        let draw = random.index(below: 100)
        if draw < 86 { return Generator.name(kind, number(1...3)) }
        if draw < 96 { return anyKey() }
        return pick(Generator.unusualKeys)
    }

    /// A key of any kind.
    func anyKey() -> Word { Generator.name(pick(kinds), number(1...3)) }

    /// Several keys of a kind.
    func keys(_ kind: KeyKind, _ most: Int = 4) -> [Word] { several(most) { [key(kind)] } }

    /// A key count followed by that many keys. Occasionally the count is wrong.
    func countedKeys(_ kind: KeyKind, _ most: Int = 3) -> [Word] {
        let keys = keys(kind, most)
        let count = chance(92) ? String(keys.count) : pick(["0", "-1", "abc", "1", "2", "9", "9223372036854775807"])
        return [count.word] + keys
    }

    private static func name(_ kind: KeyKind, _ number: Int) -> Word { Word("\(kind.rawValue)\(number)".utf8) }
    private static let unusualKeys: [Word] = ["missing".word, "missing".word, [], [0, 0xFF, 0x0D, 0x0A], "a key".word]

    // MARK: expiry times

    /// A long TTL in seconds, different from all earlier ones.
    func seconds() -> Word {
        if chance(10) { return pick(Generator.unusualExpiries) }
        expiryCount += 1
        return "\(100_000 + 1000 * expiryCount)".word
    }

    /// A long TTL in milliseconds. Sometimes it is 1 ms, and then a pause follows.
    func milliseconds() -> Word {
        if chance(10) { return pick(Generator.unusualExpiries) }
        if chance(12) {
            pauses = true
            return "1".word
        }
        expiryCount += 1
        return "\((100_000 + 1000 * expiryCount) * 1000)".word
    }

    /// Seconds since 1970: in the year 2096 or later, or long past. Each is also long as a TTL, because a corrupted command may
    /// use it as one.
    func unixSeconds() -> Word {
        if chance(10) { return pick(Generator.unusualExpiries) }
        if chance(8) { return pick(["1000000000", "1500000000"]).word }
        expiryCount += 1
        return "\(4_000_000_000 + 1000 * expiryCount)".word
    }

    /// Milliseconds since 1970.
    func unixMilliseconds() -> Word {
        if chance(10) { return pick(Generator.unusualExpiries) }
        if chance(8) { return "1000000000000".word }
        expiryCount += 1
        return "\((4_000_000_000 + 1000 * expiryCount) * 1000)".word
    }

    /// None of these is a time that is reached during a sequence.
    private static let unusualExpiries: [Word] = [
        "0".word, "-1".word, "-100000".word, "9223372036854775807".word, "-9223372036854775808".word, "9223372036854775".word,
        "9223372036854776".word, "99999999999999999999".word, "abc".word, "".word, "1.5".word, " 1".word, "1e5".word,
    ]
}
