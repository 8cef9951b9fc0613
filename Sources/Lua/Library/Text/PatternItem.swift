import Base

/// A pattern item that matches one byte: a literal, `.`, `%a` or `[set]`.
struct PatternItem {
    private enum Kind {
        case any, byte, letter, set
    }

    private let kind: Kind
    /// The byte, or the letter of a class.
    private let byte: UInt8
    private let isInverted: Bool
    /// The bytes between the brackets of a set, without a `^`.
    private let set: ByteView
    /// The position of the next item in the pattern.
    let end: Int

    private init(_ kind: Kind, byte: UInt8 = 0, isInverted: Bool = false, set: ByteView, end: Int) {
        self.kind = kind
        self.byte = byte
        self.isInverted = isInverted
        self.set = set
        self.end = end
    }

    /// The extra steps charged for testing one byte against a long set.
    var setCost: Int { kind == .set ? set.count >> 3 : 0 }
    /// The maximum number of set membership tests in one call of `end(of:from:)`.
    static let testsMax = 32 + 256

    /// Parses the item at `start`, which must be a valid index into the pattern.
    @inline(__always)
    init(_ pattern: ByteView, at start: Int) throws(Failure) {
        let first = pattern[start]
        switch first {
        case UInt8(ascii: "%"):
            if start + 1 == pattern.count { throw .message("malformed pattern (ends with '%')") }
            self.init(.letter, byte: pattern[start + 1], set: pattern, end: start + 2)
        case UInt8(ascii: "["): try self.init(set: pattern, at: start)
        case UInt8(ascii: "."): self.init(.any, set: pattern, end: start + 1)
        default: self.init(.byte, byte: first, set: pattern, end: start + 1)
        }
    }

    @inline(never)
    private init(set pattern: ByteView, at start: Int) throws(Failure) {
        var position = start + 1
        let isInverted = position < pattern.count && pattern[position] == UInt8(ascii: "^")
        if isInverted { position += 1 }
        let first = position
        // A "]" at the start is a member of the set and does not close it.
        repeat {
            if position >= pattern.count { throw .message("malformed pattern (missing ']')") }
            position += pattern[position] == UInt8(ascii: "%") ? 2 : 1
        } while position >= pattern.count || pattern[position] != UInt8(ascii: "]")
        self.init(.set, isInverted: isInverted, set: pattern.slice(first, position - first), end: position + 1)
    }

    @inline(__always)
    func matches(_ candidate: UInt8) -> Bool {
        switch kind {
        case .any: true
        case .byte: candidate == byte
        case .letter: PatternItem.isIn(candidate, class: byte)
        case .set: isInSet(candidate) != isInverted
        }
    }

    /// The end of the run of matching bytes that begins at `start`.
    func end(of subject: ByteView, from start: Int) -> Int {
        var end = start
        switch kind {
        case .any: return subject.count
        case .byte: while end < subject.count, subject[end] == byte { end += 1 }
        case .letter: while end < subject.count, PatternItem.isIn(subject[end], class: byte) { end += 1 }
        case .set:
            // For a long run, a lookup table for the set pays off.
            let near = min(subject.count, start + 32)
            while end < near, isInSet(subject[end]) != isInverted { end += 1 }
            if end < near || end == subject.count { return end }
            let members = members
            while end < subject.count, PatternItem.contains(members, subject[end]) { end += 1 }
        }
        return end
    }

    /// A bitmap of the bytes that match.
    var members: InlineArray<4, UInt64> {
        var members = InlineArray<4, UInt64>(repeating: 0)
        for candidate in 0..<256 where matches(UInt8(candidate)) { members[candidate >> 6] |= 1 << UInt64(candidate & 63) }
        return members
    }

    @inline(__always)
    static func contains(_ members: InlineArray<4, UInt64>, _ byte: UInt8) -> Bool {
        members[Int(byte >> 6)] >> UInt64(byte & 63) & 1 == 1
    }

    private func isInSet(_ candidate: UInt8) -> Bool {
        var position = 0
        while position < set.count {
            let first = set[position]
            if first == UInt8(ascii: "%") {
                // A trailing "%" (after a range) escapes the set's closing bracket.
                if PatternItem.isIn(candidate, class: position + 1 < set.count ? set[position + 1] : UInt8(ascii: "]")) {
                    return true
                }
                position += 2
            } else if position + 2 < set.count, set[position + 1] == UInt8(ascii: "-") {
                if first <= candidate && candidate <= set[position + 2] { return true }
                position += 3
            } else {
                if first == candidate { return true }
                position += 1
            }
        }
        return false
    }

    /// Whether a byte is in the class that a letter names. A capital letter is the complement, and any other byte matches itself.
    private static func isIn(_ candidate: UInt8, class letter: UInt8) -> Bool {
        let isIn: Bool
        switch lowercased(letter) {
        case UInt8(ascii: "a"): isIn = ASCIIClass.isLetter(candidate)
        case UInt8(ascii: "c"): isIn = ASCIIClass.isControl(candidate)
        case UInt8(ascii: "d"): isIn = ASCIIClass.isDigit(candidate)
        case UInt8(ascii: "l"): isIn = ASCIIClass.isLowercase(candidate)
        case UInt8(ascii: "p"): isIn = ASCIIClass.isPunctuation(candidate)
        case UInt8(ascii: "s"): isIn = ASCIIClass.isSpace(candidate)
        case UInt8(ascii: "u"): isIn = ASCIIClass.isUppercase(candidate)
        case UInt8(ascii: "w"): isIn = ASCIIClass.isAlphanumeric(candidate)
        case UInt8(ascii: "x"): isIn = ASCIIClass.isHexadecimal(candidate)
        case UInt8(ascii: "z"): isIn = candidate == 0
        default: return letter == candidate
        }
        return isIn != ASCIIClass.isUppercase(letter)
    }
}
