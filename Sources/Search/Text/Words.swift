import Base

/// Splits text into words as Redis does.
enum Words {
    static let defaultStopWords: WordSet = WordSet(
        """
        a an and are as at be but by for if in into is it no not of on or such that the their then there these they this to was \
        will with
        """.utf8.split(separator: 0x20).map { Array($0) })

    static var backslash: UInt8 { UInt8(ascii: "\\") }

    /// Letters, digits, the underscore, and all that is not ASCII.
    static func isWordByte(_ byte: UInt8) -> Bool {
        byte >= 0x80 || (byte | 0x20) &- 0x61 < 26 || byte &- 0x30 < 10 || byte == UInt8(ascii: "_")
    }

    /// Calls `body` with each word in folded case. A backslash makes the next character a part of the word. Control characters other
    /// than the tab are dropped without ending it.
    ///
    /// - Parameter word: empty. It holds the word during a call.
    static func forEach(in text: ByteView, word: ByteBuffer = ByteBuffer(), _ body: (ByteView) -> Void) {
        var isEscaped: Bool = false
        func finish() {
            if word.isEmpty { return }
            if !word.view.isASCII {
                let folded: [UInt8] = CaseFolding.folded(word.view)
                word.removeAll()
                word.append(folded)
            }
            body(word.view)
            word.removeAll()
        }
        for byte in text.rawBuffer {
            if byte == backslash && !isEscaped {
                isEscaped = true
                continue
            }
            if byte < 0x20 || byte == 0x7F {
                if byte == 0x09 && !isEscaped { finish() }
            } else if isEscaped || isWordByte(byte) {
                word.append(byte: lowercased(byte))
            } else {
                finish()
            }
            isEscaped = false
        }
        finish()
    }
}

/// A set that needs no allocation to look up a short word.
struct WordSet {
    private let short: [UInt64]
    private let long: Set<[UInt8]>

    init(_ words: [[UInt8]]) {
        short = words.compactMap { $0.withView(WordSet.packed) }.ordered { $0 < $1 }
        long = Set(words.filter { $0.withView(WordSet.packed) == nil })
    }

    private static func packed(_ word: ByteView) -> UInt64? {
        word.count < 8 ? word.rawBuffer.reduce(1) { $0 << 8 | UInt64($1) } : nil
    }

    func contains(_ word: ByteView) -> Bool {
        guard let packed = WordSet.packed(word) else { return !long.isEmpty && long.contains(word.array) }
        let position: Int = partitionPoint(short.count) { short[$0] >= packed }
        return position < short.count && short[position] == packed
    }
}
