/// A class of characters in a regular expression.
///
/// The standard library's Unicode tables change with the toolchain, and replicas must agree. So the named classes are ASCII, and
/// the pairs of upper and lower case are a fixed list.
struct CharacterSet {
    typealias Ranges = [ClosedRange<UInt32>]

    var ranges: Ranges
    var isNegated: Bool = false
    var ignoresCase: Bool = false

    func contains(_ character: UInt32) -> Bool {
        let other: UInt32 = ignoresCase ? CharacterSet.otherCase(character) : character
        for range in ranges where range.contains(character) || range.contains(other) { return !isNegated }
        return isNegated
    }

    /// Each name with the first and last characters of its ranges, in ascending order.
    private static let classes: [(name: String, bounds: String)] = [
        ("alnum", "09AZaz"), ("alpha", "AZaz"), ("ascii", "\0\u{7F}"), ("blank", "\t\t  "), ("cntrl", "\0\u{1F}\u{7F}\u{7F}"),
        ("digit", "09"), ("graph", "!~"), ("lower", "az"), ("print", " ~"), ("punct", "!/:@[`{~"), ("space", "\t\r  "),
        ("upper", "AZ"), ("word", "09AZ__az"), ("xdigit", "09AFaf"),
    ]

    /// The ranges of a POSIX class, or of its complement.
    static func named(_ name: String, isNegated: Bool) -> Ranges? {
        guard let found = classes.first(where: { $0.name == name }) else { return nil }
        let bounds: [UInt32] = found.bounds.utf8.map { UInt32($0) }
        var ranges: Ranges = []
        var gapStart: UInt32 = 0
        for index in stride(from: 0, to: bounds.count, by: 2) {
            if !isNegated {
                ranges.append(bounds[index]...bounds[index + 1])
            } else if gapStart < bounds[index] {
                ranges.append(gapStart...bounds[index] - 1)
            }
            gapStart = bounds[index + 1] + 1
        }
        if isNegated { ranges.append(gapStart...0x10FFFF) }
        return ranges
    }

    static func isWord(_ character: UInt32?) -> Bool {
        guard let character else { return false }
        return character &- 0x30 < 10 || (character | 0x20) &- 0x61 < 26 || character == 0x5F
    }

    /// The other case of a letter of ASCII, Latin-1, Latin Extended-A, or the basic Greek and Cyrillic alphabets. Other
    /// characters are returned unchanged.
    static func otherCase(_ character: UInt32) -> UInt32 {
        switch character {
        case 0x41...0x5A, 0xC0...0xD6, 0xD8...0xDE, 0x391...0x3A1, 0x3A3...0x3AB, 0x410...0x42F: character + 0x20
        case 0x61...0x7A, 0xE0...0xF6, 0xF8...0xFE, 0x3B1...0x3C1, 0x3C3...0x3CB, 0x430...0x44F: character - 0x20
        case 0x100...0x12F, 0x132...0x137, 0x14A...0x177: character ^ 1
        case 0x139...0x148, 0x179...0x17E: ((character - 1) ^ 1) + 1
        case 0x400...0x40F: character + 0x50
        case 0x450...0x45F: character - 0x50
        default: character
        }
    }
}
