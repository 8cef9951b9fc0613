import Base
import RESP

/// The first line of a script, where it says what it is: `#!lua flags=no-writes`, or `#!lua name=library`.
package struct ScriptHeader {
    /// Bytes of the line without its end, which stays, so that the other lines keep their numbers; 0 where there is none.
    package var byteCount = 0
    package var flags: ScriptFlags = []
    /// Of a library of functions.
    package var name: [UInt8] = []

    package init() {}

    /// Reads the line of a script for EVAL; returns what is wrong with it.
    package static func read(_ source: ByteView, into header: inout ScriptHeader, at version: ClusterVersion = .newest) -> String?
    {
        if !isThere(source) { return nil }
        guard let end = source.firstIndex(of: 0x0A) else { return "ERR Invalid script shebang" }
        header.byteCount = end
        guard let words = words(of: source.slice(0, end)) else { return "ERR Invalid engine in script shebang" }
        if words[0] != "#!lua" { return "ERR Unexpected engine in script shebang: \(words[0])" }
        for word in words.dropFirst() {
            if !word.hasPrefix("flags=") { return "ERR Unknown lua shebang option: \(word)" }
            if word == "flags=" && version >= .fourth { continue }
            for name in word.dropFirst(6).split(separator: ",", omittingEmptySubsequences: false) {
                guard let flag = ScriptFlags.named(String(name)) else { return "ERR Unexpected flag in script shebang: \(name)" }
                header.flags.insert(flag)
            }
        }
        return nil
    }

    /// Reads the line of a library for FUNCTION LOAD; returns what is wrong with it.
    package static func readLibrary(_ source: ByteView, into header: inout ScriptHeader) -> String? {
        if !isThere(source) { return "ERR Missing library metadata" }
        guard let end = source.firstIndex(of: 0x0A) else { return "ERR Invalid library metadata" }
        header.byteCount = end
        guard let words = words(of: source.slice(0, end)) else { return "ERR Invalid library metadata" }
        var name: String?
        for word in words.dropFirst() {
            if !word.lowercased().hasPrefix("name=") { return "ERR Invalid metadata value given: \(word)" }
            if name != nil { return "ERR Invalid metadata value, name argument was given multiple times" }
            name = String(word.dropFirst(5))
        }
        guard let name else { return "ERR Library name was not given" }
        if !isName(Array(name.utf8)) {
            return
                "ERR Library names can only contain letters, numbers, or underscores(_) and must be at least one character long"
        }
        if words[0].lowercased() != "#!lua" { return "ERR Engine '\(words[0].dropFirst(2))' not found" }
        header.name = Array(name.utf8)
        return nil
    }

    private static func isThere(_ source: ByteView) -> Bool {
        source.count >= 2 && source[0] == UInt8(ascii: "#") && source[1] == UInt8(ascii: "!")
    }

    /// Whether a library or function may be called so.
    package static func isName(_ name: [UInt8]) -> Bool {
        !name.isEmpty
            && name.allSatisfy {
                switch $0 {
                case 0x30...0x39, 0x41...0x5A, 0x61...0x7A, 0x5F: true
                default: false
                }
            }
    }

    /// The words of a line, one at least, which may be quoted as those of an inline command; nil where the quotes are not balanced.
    private static func words(of line: ByteView) -> [String]? {
        let text = ByteBuffer(capacity: line.count + 1)
        text.append(line)
        text.append("\n")
        let words = Arguments()
        var parser = RequestParser()
        return withExtendedLifetime(text) {
            guard case .command = parser.next(in: text.view, arguments: words) else { return nil }
            return (0..<words.count).map { words[$0].text }
        }
    }
}
