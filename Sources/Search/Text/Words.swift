import Base

/// Splits text into words as Redis does.
enum Words {
    static let defaultStopWords: Set<[UInt8]> = Set(
        """
        a an and are as at be but by for if in into is it no not of on or such that the their then there these they this to was \
        will with
        """.utf8.split(separator: 0x20).map { Array($0) })

    static let backslash: UInt8 = UInt8(ascii: "\\")

    /// Letters, digits, the underscore, and all that is not ASCII.
    static func isWordByte(_ byte: UInt8) -> Bool {
        byte >= 0x80 || (byte | 0x20) &- 0x61 < 26 || byte &- 0x30 < 10 || byte == UInt8(ascii: "_")
    }

    /// Calls `body` with each word in folded case. A backslash makes the next character a part of the word. Control characters other
    /// than the tab are dropped without ending it.
    static func forEach(in text: ByteView, _ body: ([UInt8]) -> Void) {
        var word: [UInt8] = []
        var isEscaped: Bool = false
        func finish() {
            if word.isEmpty { return }
            body(word.withView(CaseFolding.folded))
            word.removeAll(keepingCapacity: true)
        }
        for byte in text.rawBuffer {
            if byte == backslash && !isEscaped {
                isEscaped = true
                continue
            }
            if byte < 0x20 || byte == 0x7F {
                if byte == 0x09 && !isEscaped { finish() }
            } else if isEscaped || isWordByte(byte) {
                word.append(byte)
            } else {
                finish()
            }
            isEscaped = false
        }
        finish()
    }
}
