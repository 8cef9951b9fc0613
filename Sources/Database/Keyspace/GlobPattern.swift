import Base

/// Whether `text` matches `pattern` by the rules of Redis's KEYS: `*`, `?`, `[a-z]`, `[^a-z]`, and `\` to escape the next byte.
/// It matches bytes, not characters.
///
/// If the pattern after a star matches nowhere in the remaining text, backtracking to an earlier star can't help. The search ends
/// there, so that a pattern like `a*a*a*b` does not take exponential time.
package func globMatch(_ pattern: ByteView, _ text: ByteView, ignoringCase: Bool = false) -> Bool {
    // Most patterns begin with literal bytes, and most texts already differ in those.
    var same = 0
    while !ignoringCase, same < pattern.count, same + 1 < text.count, GlobMatcher.isPlain(pattern[same]) {
        if pattern[same] != text[same] { return false }
        same += 1
    }
    var matcher = GlobMatcher(pattern: pattern, text: text, ignoringCase: ignoringCase)
    return matcher.matches(same, same, depth: 0)
}

/// The number of bytes at the start of a pattern that match only themselves.
func globLiteralCount(_ pattern: ByteView) -> Int {
    var count: Int = 0
    while count < pattern.count, GlobMatcher.isPlain(pattern[count]) { count += 1 }
    return count
}

private struct GlobMatcher {
    let pattern: ByteView
    let text: ByteView
    let ignoringCase: Bool
    /// Set when the text after a star can't match anywhere, so backtracking to earlier stars is pointless.
    var cannotMatch = false

    /// The maximum number of stars in a pattern; a pattern with more matches nothing.
    static let depthMax = 1000

    /// Whether a pattern byte is a literal.
    static func isPlain(_ byte: UInt8) -> Bool {
        byte != UInt8(ascii: "*") && byte != UInt8(ascii: "?") && byte != UInt8(ascii: "[") && byte != UInt8(ascii: "\\")
    }

    private func fold(_ byte: UInt8) -> UInt8 { ignoringCase ? lowercased(byte) : byte }

    /// Whether the pattern from `patternStart` matches the text from `textStart`.
    mutating func matches(_ patternStart: Int, _ textStart: Int, depth: Int) -> Bool {
        if depth > GlobMatcher.depthMax { return false }
        var p = patternStart
        var t = textStart
        while p < pattern.count, t < text.count {
            switch pattern[p] {
            case UInt8(ascii: "*"):
                return star(p, t, depth)
            case UInt8(ascii: "?"):
                break
            case UInt8(ascii: "["):
                if !set(&p, fold(text[t])) { return false }
            default:
                if pattern[p] == UInt8(ascii: "\\"), p + 1 < pattern.count { p += 1 }
                if fold(pattern[p]) != fold(text[t]) { return false }
            }
            t += 1
            p += 1
            if t == text.count {
                while p < pattern.count, pattern[p] == UInt8(ascii: "*") { p += 1 }
            }
        }
        return p == pattern.count && t == text.count
    }

    private mutating func star(_ patternStart: Int, _ textStart: Int, _ depth: Int) -> Bool {
        var p = patternStart
        while p + 1 < pattern.count, pattern[p + 1] == UInt8(ascii: "*") { p += 1 }
        if p + 1 == pattern.count { return true }
        var t = textStart
        let next = GlobMatcher.isPlain(pattern[p + 1]) ? fold(pattern[p + 1]) : nil
        while t < text.count {
            if next == nil || next == fold(text[t]), matches(p + 1, t, depth: depth + 1) { return true }
            if cannotMatch { return false }
            t += 1
        }
        cannotMatch = true
        return false
    }

    /// Whether the character class that starts at `p` contains `byte`. Moves `p` to the last byte of the class.
    private func set(_ p: inout Int, _ byte: UInt8) -> Bool {
        p += 1
        let inverted = p < pattern.count && pattern[p] == UInt8(ascii: "^")
        if inverted { p += 1 }
        var found = false
        while true {
            if p + 1 < pattern.count, pattern[p] == UInt8(ascii: "\\") {
                p += 1
                // Redis does not fold the case of an escaped byte.
                if pattern[p] == byte { found = true }
            } else if p >= pattern.count {
                p -= 1
                break
            } else if pattern[p] == UInt8(ascii: "]") {
                break
            } else if p + 2 < pattern.count, pattern[p + 1] == UInt8(ascii: "-") {
                let a = fold(pattern[p])
                let b = fold(pattern[p + 2])
                p += 2
                if byte >= min(a, b), byte <= max(a, b) { found = true }
            } else if fold(pattern[p]) == byte {
                found = true
            }
            p += 1
        }
        return found != inverted
    }
}
