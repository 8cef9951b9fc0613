/// The English stemmer of Snowball 2, also called Porter2, written from its published description. It works on bytes, and takes
/// those of other alphabets for consonants.
struct Stemmer {
    private typealias Rules = [(suffix: [UInt8], replacement: [UInt8])]

    /// As in Redis, shorter words are their own stems.
    private static let wordBytesMin: Int = 4
    /// A `y` that counts as a consonant. Folded words have no capitals.
    private static let consonantY: UInt8 = UInt8(ascii: "Y")
    private static let y: UInt8 = UInt8(ascii: "y")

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
            return (Array(sides[0].utf8), sides.count > 1 ? Array(sides[1].utf8) : [])
        }
    }

    private var word: [UInt8]
    /// Where the regions R1 and R2 begin.
    private var first: Int = 0
    private var second: Int = 0

    /// - Parameter word: in folded case.
    static func stem(_ word: [UInt8]) -> [UInt8] {
        if word.count < wordBytesMin { return word }
        if let rule = irregular.first(where: { $0.suffix == word }) { return rule.replacement }
        var stemmer: Stemmer = Stemmer(word)
        stemmer.removePlural()
        if !finalAfterPlurals.contains(where: { $0.suffix == stemmer.word }) {
            stemmer.removeVerbEnding()
            stemmer.removeSuffixes()
            stemmer.removeLastLetter()
        }
        return stemmer.word.map { $0 == consonantY ? y : $0 }
    }

    private init(_ folded: [UInt8]) {
        word = folded
        for index in word.indices where word[index] == Stemmer.y && (index == 0 || isVowel(index - 1)) {
            word[index] = Stemmer.consonantY
        }
        first = Stemmer.beginnings.first { folded.starts(with: $0.suffix) }?.suffix.count ?? region(after: 0)
        second = region(after: first)
    }

    private func isVowel(_ index: Int) -> Bool { isAny(of: "aeiouy", index) }

    private func isAny(of letters: StaticString, _ index: Int) -> Bool {
        index >= 0 && letters.withUTF8Buffer { $0.contains(word[index]) }
    }

    private func hasVowel(before end: Int) -> Bool { (0..<max(0, end)).contains(where: isVowel) }

    private func region(after start: Int) -> Int {
        word.indices.dropFirst(start + 1).first { isVowel($0 - 1) && !isVowel($0) }.map { $0 + 1 } ?? word.count
    }

    private func isShortSyllable(before end: Int) -> Bool {
        guard end >= 2, isVowel(end - 2), !isVowel(end - 1) else { return false }
        return end == 2 || !isVowel(end - 3) && !isAny(of: "wxY", end - 1)
    }

    private func ends(with suffix: some Collection<UInt8>) -> Bool {
        word.count >= suffix.count && word[(word.count - suffix.count)...].elementsEqual(suffix)
    }

    /// The longest suffix that has a rule.
    private func match(_ rules: Rules) -> (start: Int, replacement: [UInt8])? {
        rules.first { $0.suffix.last == word.last && ends(with: $0.suffix) }.map {
            (word.count - $0.suffix.count, $0.replacement)
        }
    }

    private mutating func removePlural() {
        if ends(with: "sses".utf8) {
            word.removeLast(2)
        } else if ends(with: "ied".utf8) || ends(with: "ies".utf8) {
            word.removeLast(word.count > 4 ? 2 : 1)
        } else if isAny(of: "s", word.count - 1) && !isAny(of: "us", word.count - 2) && hasVowel(before: word.count - 2) {
            word.removeLast()
        }
    }

    private mutating func removeVerbEnding() {
        if let (start, replacement) = match(Stemmer.verbEndings) {
            if !replacement.isEmpty {
                if start >= first { word[start...] = replacement[...] }
            } else if hasVowel(before: start) {
                word.removeLast(word.count - start)
                if ends(with: "at".utf8) || ends(with: "bl".utf8) || ends(with: "iz".utf8) {
                    word.append(UInt8(ascii: "e"))
                } else if start >= 2 && word[start - 1] == word[start - 2] && isAny(of: "bdfgmnprt", start - 1) {
                    word.removeLast()
                } else if start == first && isShortSyllable(before: start) {
                    word.append(UInt8(ascii: "e"))
                }
            }
        }
        let last: Int = word.count - 1
        if last > 1 && isAny(of: "yY", last) && !isVowel(last - 1) { word[last] = UInt8(ascii: "i") }
    }

    private mutating func removeSuffixes() {
        if let (start, replacement) = match(Stemmer.derivations), start >= first,
            ends(with: "ogi".utf8) ? isAny(of: "l", start - 1) : !replacement.isEmpty || isAny(of: "cdeghkmnrt", start - 1)
        {
            word[start...] = replacement[...]
        }
        if let (start, replacement) = match(Stemmer.adjectives), start >= (ends(with: "ative".utf8) ? second : first) {
            word[start...] = replacement[...]
        }
        if let (start, _) = match(Stemmer.residues), start >= second, !ends(with: "ion".utf8) || isAny(of: "st", start - 1) {
            word.removeLast(word.count - start)
        }
    }

    private mutating func removeLastLetter() {
        let last: Int = word.count - 1
        let isSilentE: Bool = isAny(of: "e", last) && (last >= second || last >= first && !isShortSyllable(before: last))
        if isSilentE || last >= second && ends(with: "ll".utf8) { word.removeLast() }
    }
}
