import Base

/// The English stemmer of Snowball 2, also called Porter2, written from its published description. It works on bytes, and takes
/// those of other alphabets for consonants.
struct Stemmer {
    /// Up to eight letters. The last one is the lowest byte.
    private struct Letters {
        var bits: UInt64 = 0
        var count: Int = 0

        init(_ bytes: some Sequence<UInt8>) {
            for byte in bytes { (bits, count) = (bits << 8 | UInt64(byte), count + 1) }
        }

        @inline(__always) init(_ text: StaticString) { self.init(ByteView(text).rawBuffer) }

        /// - Parameter suffix: fewer than eight.
        func ends(with suffix: Letters) -> Bool {
            count >= suffix.count && bits & (1 &<< UInt64(truncatingIfNeeded: 8 &* suffix.count) &- 1) == suffix.bits
        }

        func equals(_ other: Letters) -> Bool { count == other.count && bits == other.bits }
    }

    private typealias Rules = [(suffix: Letters, replacement: Letters)]

    /// As in Redis, shorter words are their own stems.
    private static let wordBytesMin: Int = 4
    /// A `y` that counts as a consonant. Folded words have no capitals.
    private static var consonantY: UInt8 { UInt8(ascii: "Y") }
    private static var y: UInt8 { UInt8(ascii: "y") }

    private static let irregular: Rules = rules(
        "skis>ski skies>sky dying>die lying>lie tying>tie idly>idl gently>gentl ugly>ugli early>earli only>onli singly>singl "
            + "news>news howe>howe atlas>atlas cosmos>cosmos bias>bias andes>andes")
    private static let finalAfterPlurals: Rules = rules("inning outing canning herring earring proceed exceed succeed")
    private static let beginnings: Rules = rules("gener commun arsen")
    private static let verbEndings: Rules = rules("eedly>ee ingly edly eed>ee ing ed")
    private static let derivations: Rules = rules(
        "ization>ize ational>ate fulness>ful ousness>ous iveness>ive tional>tion biliti>ble lessli>less entli>ent ation>ate "
            + "alism>al aliti>al ousli>ous iviti>ive fulli>ful enci>ence anci>ance abli>able izer>ize ator>ate alli>al bli>ble "
            + "ogi>og li")
    private static let adjectives: Rules = rules("ational>ate tional>tion alize>al icate>ic iciti>ic ative ical>ic ness ful")
    private static let residues: Rules = rules("ement ance ence able ible ment ant ent ism ate iti ous ive ize ion al er ic")

    /// Longer suffixes come first.
    private static func rules(_ text: String) -> Rules {
        text.split(separator: " ").map { rule in
            let sides: [Substring] = rule.split(separator: ">")
            return (Letters(sides[0].utf8), Letters(sides.dropFirst().flatMap(\.utf8)))
        }
    }

    /// No step makes it longer than it was at first.
    private let word: UnsafeMutableBufferPointer<UInt8>
    private var count: Int
    /// Its last letters.
    private var ending: Letters
    /// Where the regions R1 and R2 begin.
    private var first: Int = 0
    private var second: Int = 0

    /// - Parameter word: in folded case.
    static func stem(_ word: [UInt8]) -> [UInt8] { word.withView { withStem(of: $0) { $0.array } } }

    static func withStem<Result>(of word: ByteView, _ body: (ByteView) -> Result) -> Result {
        if word.count < wordBytesMin { return body(word) }
        return withUnsafeTemporaryAllocation(of: UInt8.self, capacity: word.count) { letters in
            UnsafeMutableRawBufferPointer(letters).copyMemory(from: word.rawBuffer)
            var stemmer: Stemmer = Stemmer(letters)
            stemmer.stem()
            return body(ByteView(UnsafeRawBufferPointer(letters)).slice(0, stemmer.count))
        }
    }

    private init(_ folded: UnsafeMutableBufferPointer<UInt8>) {
        word = folded
        count = folded.count
        ending = Letters(folded.suffix(8))
    }

    private mutating func stem() {
        if let rule = Stemmer.irregular.first(where: { $0.suffix.equals(ending) }) {
            return replace(from: 0, with: rule.replacement)
        }
        let beginning: Int? = Stemmer.beginnings.first { Letters(word.prefix($0.suffix.count)).equals($0.suffix) }?.suffix.count
        for index in 0..<count where word[index] == Stemmer.y && (index == 0 || isVowel(index - 1)) {
            word[index] = Stemmer.consonantY
        }
        removeLast(0)
        first = beginning ?? region(after: 0)
        second = region(after: first)
        removePlural()
        if !Stemmer.finalAfterPlurals.contains(where: { $0.suffix.equals(ending) }) {
            removeVerbEnding()
            removeSuffixes()
            removeLastLetter()
        }
        for index in 0..<count where word[index] == Stemmer.consonantY { word[index] = Stemmer.y }
    }

    private mutating func replace(from start: Int, with letters: Letters) {
        for index in 0..<letters.count {
            word[start + index] = UInt8(truncatingIfNeeded: letters.bits >> (8 * (letters.count - 1 - index)))
        }
        count = start + letters.count
        ending = Letters(word[max(0, count - 8)..<count])
    }

    private mutating func removeLast(_ removed: Int = 1) { replace(from: count - removed, with: Letters("")) }

    private func isVowel(_ index: Int) -> Bool {
        // The bits of a, e, i, o, u and y.
        index >= 0 && UInt32(0x110_4111) >> (word[index] &- UInt8(ascii: "a")) & 1 == 1
    }

    @inline(__always) private func isAny(of letters: StaticString, _ index: Int) -> Bool {
        index >= 0 && ByteView(letters).rawBuffer.contains(word[index])
    }

    private func hasVowel(before end: Int) -> Bool { (0..<max(0, end)).contains(where: isVowel) }

    private func region(after start: Int) -> Int {
        (min(start + 1, count)..<count).first { isVowel($0 - 1) && !isVowel($0) }.map { $0 + 1 } ?? count
    }

    private func isShortSyllable(before end: Int) -> Bool {
        guard end >= 2, isVowel(end - 2), !isVowel(end - 1) else { return false }
        return end == 2 || !isVowel(end - 3) && !isAny(of: "wxY", end - 1)
    }

    @inline(__always) private func ends(with suffix: StaticString) -> Bool { ending.ends(with: Letters(suffix)) }

    /// The longest suffix that has a rule.
    private func match(_ rules: Rules) -> (start: Int, replacement: Letters)? {
        rules.first { ending.ends(with: $0.suffix) }.map { (count - $0.suffix.count, $0.replacement) }
    }

    private mutating func removePlural() {
        if ends(with: "sses") {
            removeLast(2)
        } else if ends(with: "ied") || ends(with: "ies") {
            removeLast(count > 4 ? 2 : 1)
        } else if isAny(of: "s", count - 1) && !isAny(of: "us", count - 2) && hasVowel(before: count - 2) {
            removeLast()
        }
    }

    private mutating func removeVerbEnding() {
        if let (start, replacement) = match(Stemmer.verbEndings) {
            if replacement.count > 0 {
                if start >= first { replace(from: start, with: replacement) }
            } else if hasVowel(before: start) {
                removeLast(count - start)
                if ends(with: "at") || ends(with: "bl") || ends(with: "iz") {
                    replace(from: count, with: Letters("e"))
                } else if start >= 2 && word[start - 1] == word[start - 2] && isAny(of: "bdfgmnprt", start - 1) {
                    removeLast()
                } else if start == first && isShortSyllable(before: start) {
                    replace(from: count, with: Letters("e"))
                }
            }
        }
        let last: Int = count - 1
        if last > 1 && isAny(of: "yY", last) && !isVowel(last - 1) { replace(from: last, with: Letters("i")) }
    }

    private mutating func removeSuffixes() {
        if let (start, replacement) = match(Stemmer.derivations), start >= first,
            ends(with: "ogi") ? isAny(of: "l", start - 1) : replacement.count > 0 || isAny(of: "cdeghkmnrt", start - 1)
        {
            replace(from: start, with: replacement)
        }
        if let (start, replacement) = match(Stemmer.adjectives), start >= (ends(with: "ative") ? second : first) {
            replace(from: start, with: replacement)
        }
        if let (start, _) = match(Stemmer.residues), start >= second, !ends(with: "ion") || isAny(of: "st", start - 1) {
            removeLast(count - start)
        }
    }

    private mutating func removeLastLetter() {
        let last: Int = count - 1
        let isSilentE: Bool = isAny(of: "e", last) && (last >= second || last >= first && !isShortSyllable(before: last))
        if isSilentE || last >= second && ends(with: "ll") { removeLast() }
    }
}
