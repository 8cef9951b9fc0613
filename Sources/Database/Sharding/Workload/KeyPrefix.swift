import Base

/// Guesses which keys belong together from their names. Scripts see the patterns in errors, so they change only with a cluster version.
package enum KeyPrefix {
    /// For the keys that begin with an id, and so have nothing in common.
    package static let any: [UInt8] = [star]

    private static let star: UInt8 = UInt8(ascii: "*")
    private static let bytesMax: Int = 96

    /// The pattern of a `PlacementRule` that matches the key and those that an application will probably name like it. It ends at the
    /// first separator or id. A key with neither gets its own name.
    package static func pattern(of key: ByteView) -> [UInt8] {
        let length: Int = length(of: key.slice(0, min(key.count, bytesMax)))
        var name: [UInt8] = key.slice(0, length).array
        // It must be possible to type the pattern.
        if name.contains(where: { $0 >= 0x80 }) && String(validating: name, as: UTF8.self) == nil {
            name = Array(name.prefix { $0 < 0x80 })
        }
        return name.count == key.count && !(name.last.map(isSeparator) ?? false) ? name : name + [star]
    }

    /// The same for all keys that begin with these bytes.
    package static func pattern(ofPrefix prefix: ByteView) -> [UInt8] {
        let found: [UInt8] = pattern(of: prefix)
        return found.last == star ? found : found + [star]
    }

    /// Continues `pattern` through the words that the same separator ends: `shop:bull:mail:*` for `shop:bull:mail:17`. A word with a
    /// digit or a dot is probably an id or a host's name.
    package static func narrowPattern(of key: ByteView) -> [UInt8] {
        let root: [UInt8] = pattern(of: key)
        guard root.last == star, let separator = root.dropLast().last, isSeparator(separator) else { return root }
        var end: Int = root.count - 1
        for index in end..<min(key.count, bytesMax) {
            let byte: UInt8 = key[index]
            let isVersion: Bool = isDigit(byte) && index == end + 1 && key[end] == UInt8(ascii: "v")
            if byte == separator {
                end = index + 1
            } else if !isLetter(byte) && !"_-".utf8.contains(byte) && !isVersion {
                break
            }
        }
        return key.slice(0, end).array + [star]
    }

    /// The longest pattern that covers two `narrowPattern`s, whose `pattern` is `root`.
    static func pattern(covering a: [UInt8], _ b: [UInt8], root: [UInt8]) -> [UInt8] {
        if a == b { return a }
        let shared: [UInt8] = zip(a, b).prefix { $0 == $1 }.map(\.0)
        guard let end = shared.lastIndex(where: isSeparator), end >= root.count else { return root }
        return shared[...end] + [star]
    }

    private static func length(of head: ByteView) -> Int {
        // Django puts a version between two colons.
        if head.count > 2 && head[0] == UInt8(ascii: ":") && head[2] == UInt8(ascii: ":") && isDigit(head[1]) { return 3 }
        var index: Int = 0
        while index < head.count {
            let byte: UInt8 = head[index]
            if isSeparator(byte) && index > 0 { return index + 1 }
            // A host's name follows, as in the names of Celery's workers.
            if byte == UInt8(ascii: "@") && index > 0 { return index + 1 }
            if byte < 0x20 || byte == 0x7F || byte == star { return index }
            var end: Int = index
            while end < head.count && (isDigit(head[end]) || isLetter(head[end])) { end += 1 }
            if let start = startOfID(in: head.slice(index, end - index)) { return index + start }
            index = max(end, index + 1)
        }
        return head.count
    }

    /// Finds a hexadecimal or random word, or the number at the end of a word.
    private static func startOfID(in word: ByteView) -> Int? {
        let bytes: UnsafeRawBufferPointer = word.rawBuffer
        if word.count >= 8 && bytes.allSatisfy({ isDigit($0) || (0x61...0x66).contains($0 | 0x20) }) { return 0 }
        if !bytes.contains(where: isDigit) { return nil }
        let stem: Int = bytes.lastIndex(where: isLetter).map { $0 + 1 } ?? 0
        if word.count >= 16 && bytes[..<stem].contains(where: isDigit) { return 0 }
        return stem < word.count ? stem : nil
    }

    private static func isDigit(_ byte: UInt8) -> Bool { (0x30...0x39).contains(byte) }
    private static func isLetter(_ byte: UInt8) -> Bool { (0x61...0x7A).contains(byte | 0x20) }

    private static func isSeparator(_ byte: UInt8) -> Bool {
        byte == UInt8(ascii: ":") || byte == UInt8(ascii: ".") || byte == UInt8(ascii: "/") || byte == UInt8(ascii: "|")
    }
}
