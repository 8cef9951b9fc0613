import Base
import RESP

/// The shebang line of a script: `#!lua flags=no-writes` or `#!lua name=library`.
package struct ScriptHeader {
    /// The length of the line, or 0 if there is none. It excludes the newline, which stays in the source to preserve line
    /// numbers.
    package var byteCount = 0
    package var flags: ScriptFlags = []
    /// The name of a function library.
    package var name: [UInt8] = []

    package init() {}

    /// Parses the shebang of an EVAL script; returns an error message if it is invalid.
    package static func read(_ source: ByteView, into header: inout ScriptHeader, at version: ClusterVersion = .newest) -> String?
    {
        if !hasShebang(source) { return nil }
        guard let end = source.firstIndex(of: 0x0A) else { return "ERR Invalid script shebang" }
        header.byteCount = end
        guard let words = words(of: source.slice(0, end)) else { return "ERR Invalid engine in script shebang" }
        if words[0] != "#!lua" { return "ERR Unexpected engine in script shebang: \(words[0])" }
        for word in words.dropFirst() {
            if !word.hasPrefix("flags=") { return "ERR Unknown lua shebang option: \(word)" }
            if word == "flags=" && version >= .emptyScriptFlags { continue }
            for name in word.dropFirst(6).split(separator: ",", omittingEmptySubsequences: false) {
                guard let flag = ScriptFlags.named(String(name)) else { return "ERR Unexpected flag in script shebang: \(name)" }
                header.flags.insert(flag)
            }
        }
        return nil
    }

    /// Parses the shebang of a FUNCTION LOAD library; returns an error message if it is invalid.
    package static func readLibrary(_ source: ByteView, into header: inout ScriptHeader) -> String? {
        if !hasShebang(source) { return "ERR Missing library metadata" }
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

    private static func hasShebang(_ source: ByteView) -> Bool {
        source.count >= 2 && source[0] == UInt8(ascii: "#") && source[1] == UInt8(ascii: "!")
    }

    /// Whether this is a valid library or function name.
    package static func isName(_ name: [UInt8]) -> Bool {
        !name.isEmpty
            && name.allSatisfy {
                switch $0 {
                case 0x30...0x39, 0x41...0x5A, 0x61...0x7A, 0x5F: true
                default: false
                }
            }
    }

    /// Splits a line into at least one word, with the quoting of inline commands; nil if the quotes are unbalanced.
    private static func words(of line: ByteView) -> [String]? {
        let text = ByteBuffer(capacity: line.count + 1)
        text.append(line)
        text.append("\n")
        let arguments = Arguments()
        var parser = RequestParser()
        return withExtendedLifetime(text) {
            guard case .command = parser.next(in: text.view, arguments: arguments) else { return nil }
            return (0..<arguments.count).map { arguments[$0].text }
        }
    }
}
