/// One argument of a command, as arbitrary bytes.
package typealias Word = [UInt8]

/// One command of a sequence.
package struct Step: Equatable, Sendable {
    /// The command's name and arguments.
    package var words: [Word]
    /// Whether to wait before the next command, so that a TTL of one millisecond expires.
    package var pauses = false

    package init(_ words: [Word], pauses: Bool = false) {
        self.words = words
        self.pauses = pauses
    }

    /// Parses a command whose arguments are separated by spaces.
    package init(_ text: String) { self.init(text.split(separator: " ").map { Word($0.utf8) }) }

    /// A whole MULTI block as one step, so that shrinking can't leave it open. Its reply is an array of all replies.
    package init(transaction commands: [Step]) {
        self.init([Step.transactionName] + commands.map(\.words).joined(separator: [Step.commandSeparator]))
    }

    private static let transactionName: Word = "transaction".word
    private static let commandSeparator: Word = "&&".word
    package var isTransaction: Bool { words.first == Step.transactionName }

    /// The commands that are sent for this step.
    package var commands: [Step] {
        guard isTransaction else { return [self] }
        return [Step("multi")] + words.dropFirst().split(separator: Step.commandSeparator).map { Step(Array($0)) } + [
            Step("exec")
        ]
    }

    /// Makes Coracle serialize its state, load it and compare. It is not sent to Redis. Every sequence ends with it.
    package static let reload = Step("debug reload")
    package var isReload: Bool { words == Step.reload.words }
    /// Marks a reload in the middle of a sequence. Only the in-process state machine executes it, because a node takes
    /// milliseconds.
    package var isIntermediate = false

    /// The command's name in lower case; empty when there are no words.
    package var name: String { (words.first ?? []).lowercasedText }

    /// Whether one of its words is this keyword, which is given in lower case.
    func has(_ keyword: String) -> Bool { words.contains { $0.count == keyword.utf8.count && $0.lowercasedText == keyword } }

    /// The name of a mismatch in its reply. A shrunk sequence must have a mismatch with the same name.
    var mismatchName: String { isReload ? "debug reload" : name }

    /// The line that makes redis-cli send this command.
    package var line: String { words.map(Step.quoted).joined(separator: " ") + (pauses ? "   # then wait 5 ms" : "") }

    /// An argument in redis-cli syntax, quoted only if necessary. A very long one is truncated.
    private static func quoted(_ word: Word) -> String {
        if word.count > 400 { return quoted(Word(word.prefix(20))) + "...<\(word.count) bytes>" }
        let plain = word.allSatisfy { byte in
            byte > 0x20 && byte < 0x7F && byte != UInt8(ascii: "\"") && byte != UInt8(ascii: "'") && byte != UInt8(ascii: "\\")
        }
        return plain && !word.isEmpty ? String(decoding: word, as: UTF8.self) : word.literal
    }
}

extension Array where Element == UInt8 {
    /// ASCII letters in lower case, as text for lookups and messages.
    package var lowercasedText: String {
        String(decoding: map { $0 >= 0x41 && $0 <= 0x5A ? $0 | 0x20 : $0 }, as: UTF8.self)
    }

    /// A literal with escapes, as redis-cli reads and prints it.
    package var literal: String {
        var text = "\""
        for byte in self {
            switch byte {
            case 0x0D: text += "\\r"
            case 0x0A: text += "\\n"
            case 0x22, 0x5C: text += "\\" + String(UnicodeScalar(byte))
            case 0x20..<0x7F: text += String(UnicodeScalar(byte))
            default: text += "\\x" + (byte < 16 ? "0" : "") + String(byte, radix: 16)
            }
        }
        return text + "\""
    }
}

extension String {
    /// The bytes of the text.
    var word: Word { Word(utf8) }
}
