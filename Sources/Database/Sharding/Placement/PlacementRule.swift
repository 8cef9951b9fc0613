import Base

/// Gives the keys that match a pattern a hash tag without renaming them, or says that they are hashed as usual.
///
/// The pattern is compared with a key's own hash tag if it has one, so `name` and `x:{name}` always stay together.
package struct PlacementRule: Equatable, Sendable {
    package static let bytesMax: Int = 256

    /// A prefix followed by `*`, or else an exact name. No other byte is special.
    package let pattern: [UInt8]
    /// Nil if the keys are spread.
    package let tag: [UInt8]?
    /// True for a rule from cluster version 6, whose pattern is compared with the whole key, braces included.
    package let matchesWholeKey: Bool

    package init(pattern: [UInt8], tag: [UInt8]?, matchesWholeKey: Bool = false) {
        self.pattern = pattern
        self.tag = tag
        self.matchesWholeKey = matchesWholeKey
    }

    /// The rule as cluster version 6 stores it.
    package var onWholeKey: PlacementRule { PlacementRule(pattern: pattern, tag: tag, matchesWholeKey: true) }

    /// The rule as later versions store it. A pattern that contains a hash tag stands for all keys with that tag.
    package var onHashTag: PlacementRule {
        PlacementRule(pattern: PlacementRule.hashTag(in: pattern).map { Array(pattern[$0]) } ?? pattern, tag: tag)
    }

    package func matches(_ key: ByteView) -> Bool {
        let subject: UnsafeRawBufferPointer = (matchesWholeKey ? key : KeySlot.tag(of: key)).rawBuffer
        return isPrefix ? subject.starts(with: name) : subject.elementsEqual(name)
    }

    var isPrefix: Bool { pattern.last == UInt8(ascii: "*") }
    /// The prefix, or the exact name.
    var name: [UInt8] { isPrefix ? Array(pattern.dropLast()) : pattern }

    /// Why it can't be a rule; nil if it can.
    package var problem: String? {
        if pattern.count > PlacementRule.bytesMax { return "a pattern has at most \(PlacementRule.bytesMax) bytes" }
        if name.contains(UInt8(ascii: "*")) { return "a pattern is a key's name, or a prefix with one '*' at its end" }
        guard let tag else { return nil }
        if tag.isEmpty || tag.count > PlacementRule.bytesMax { return "a tag has 1 to \(PlacementRule.bytesMax) bytes" }
        return tag.contains(UInt8(ascii: "{")) || tag.contains(UInt8(ascii: "}")) ? "a tag is written without braces" : nil
    }

    /// The pattern that an error of cluster version 6 suggests for a key: up to its first separator, or else its name.
    static func pattern(for key: ByteView) -> [UInt8] {
        let head: [UInt8] = Array(key.slice(0, min(key.count, 64)).array.prefix { $0 != UInt8(ascii: "*") })
        // Django's keys begin with a colon.
        let end: Int? =
            head.dropFirst().firstIndex(of: UInt8(ascii: ":")) ?? head.dropFirst().firstIndex { "./|".utf8.contains($0) }
        if end == nil && head.count == key.count { return head }
        return head.prefix(end.map { $0 + 1 } ?? head.count) + [UInt8(ascii: "*")]
    }

    /// A pattern that contains a hash tag ends behind it, so that a rule for it doesn't separate the keys with that tag.
    static func widened(_ pattern: [UInt8]) -> [UInt8] {
        hashTag(in: pattern).map { pattern[...$0.upperBound] + [UInt8(ascii: "*")] } ?? pattern
    }

    private static func hashTag(in pattern: [UInt8]) -> Range<Int>? {
        guard let open = pattern.firstIndex(of: UInt8(ascii: "{")),
            let close = pattern[open...].firstIndex(of: UInt8(ascii: "}")),
            close > open + 1, !pattern[(open + 1)..<close].contains(UInt8(ascii: "{"))
        else { return nil }
        return (open + 1)..<close
    }

    /// A tag for some patterns: a hash tag that one of them contains, whose keys then keep their slot, or else a name like the first.
    package static func tag(for patterns: [[UInt8]]) -> [UInt8] {
        for pattern in patterns { if let range = hashTag(in: pattern) { return Array(pattern[range]) } }
        let name: [UInt8] = (patterns.first ?? []).filter { !"*:./|{}".utf8.contains($0) && (0x21...0x7E).contains($0) }
        return name.isEmpty ? Array("main".utf8) : name
    }

    /// The command line of `kvctl` that pins the patterns.
    package static func command(pinning patterns: [[UInt8]], to tag: [UInt8]) -> String {
        (["kvctl shard pin"] + ([tag] + patterns).map(shellWord)).joined(separator: " ")
    }

    package static func shellWord(_ bytes: [UInt8]) -> String {
        let isPlain: Bool = bytes.allSatisfy { (0x61...0x7A).contains($0 | 0x20) || "0123456789_".utf8.contains($0) }
        if isPlain && !bytes.isEmpty { return String(decoding: bytes, as: UTF8.self) }
        if let text = String(validating: bytes, as: UTF8.self), bytes.allSatisfy({ $0 >= 0x20 && $0 != 0x27 && $0 != 0x7F }) {
            return "'\(text)'"
        }
        let escaped: [String] = bytes.map { byte in
            (0x20...0x7E).contains(byte) && byte != 0x27 && byte != 0x5C
                ? String(UnicodeScalar(byte)) : "\\x" + String(hexadecimal: byte, digits: 2)
        }
        return "$'\(escaped.joined())'"
    }
}
