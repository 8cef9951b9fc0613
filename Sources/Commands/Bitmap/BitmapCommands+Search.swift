import Base
import Database
import RESP
import Scripting

// Counting and finding bits in a range of bytes or bits.
extension BitmapCommands {
    static let searchDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "bitcount", "key:k [start:i end:i [BYTE | BIT]]",
            arity: -2, [.readonly], [.bitmap], keys: [.key(1, [.readOnly, .access])], group: .bitmap,
            since: "2.6.0", complexity: "O(N) for N bytes examined",
            summary: "Counts the 1 bits in a string, or in a byte or bit range of it.",
            body: .read(bitcount, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "bitpos", "key:k bit:i [start:i [end:i [BYTE | BIT]]]",
            arity: -3, [.readonly], [.bitmap], keys: [.key(1, [.readOnly, .access])], group: .bitmap,
            since: "2.8.7", complexity: "O(N) for N bytes examined",
            summary: "Returns the position of the first 1 or 0 bit in a string, or in a range of it.",
            body: .read(bitpos, reply: .replicated, work: .argumentsAndReply)),
    ]

    /// The range arguments of BITCOUNT and BITPOS.
    private struct Range {
        var start: Int64 = 0
        /// Nil if the range extends to the end of the string.
        var end: Int64?
        var isBits = false

        /// Whether both indexes are negative and in the wrong order.
        var isBackwards: Bool { start < 0 && start > end ?? -1 }

        /// The range's bits in a string of `count` bytes; nil if it is empty.
        func bits(count: Int) -> ClosedRange<Int>? {
            let total = Int64(count) << (isBits ? 3 : 0)
            var (first, last) = (start, end ?? total - 1)
            if first < 0 { first = max(0, total + first) }
            if last < 0 { last = max(0, total + last) }
            last = min(last, total - 1)
            if first > last { return nil }
            return isBits ? Int(first)...Int(last) : Int(first) * 8...(Int(last) * 8 + 7)
        }
    }

    /// Parses the range from argument `index` on, in Redis's order: BITPOS checks the unit before the end; BITCOUNT checks it
    /// afterwards, and not at all if the range is backwards. Returns nil after replying with an error.
    private static func range(_ execution: Execution, from index: Int, unitFirst: Bool) -> Range? {
        let arguments = execution.arguments
        var range = Range()
        guard let start = parseInteger(arguments[index]) else {
            execution.notInteger()
            return nil
        }
        range.start = start
        if unitFirst, !readUnit(execution, at: index + 2, &range) { return nil }
        if index + 1 < arguments.count {
            guard let end = parseInteger(arguments[index + 1]) else {
                execution.notInteger()
                return nil
            }
            range.end = end
        }
        if !unitFirst, range.isBackwards { return range }
        return readUnit(execution, at: index + 2, &range) ? range : nil
    }

    private static func readUnit(_ execution: Execution, at index: Int, _ range: inout Range) -> Bool {
        if index >= execution.arguments.count { return true }
        let unit = execution.arguments[index]
        range.isBits = unit.equalsIgnoringCase("bit")
        if range.isBits || unit.equalsIgnoringCase("byte") { return true }
        execution.syntaxError()
        return false
    }

    private static func bitcount(_ execution: Execution) {
        let arguments = execution.arguments
        // As in Redis 7, the key is checked first: if it is absent, invalid arguments are not an error.
        guard let entry = execution.lookupRead(arguments[1]) else { return execution.reply.integer(0) }
        if !entry.isString { return execution.wrongType() }
        var asked = Range()
        if arguments.count == 4 || arguments.count == 5 {
            guard let range = range(execution, from: 2, unitFirst: false) else { return }
            asked = range
        } else if arguments.count != 2 {
            return execution.syntaxError()
        }
        let text = execution.text(of: entry)
        guard !asked.isBackwards, let bits = asked.bits(count: text.count) else { return execution.reply.integer(0) }
        execution.scriptMeter.passed(bytes: bits.count / 8)
        execution.reply.integer(Bits.count(text, in: bits))
    }

    private static func bitpos(_ execution: Execution) {
        let arguments = execution.arguments
        guard let bit = parseInteger(arguments[2]) else { return execution.notInteger() }
        if bit != 0, bit != 1 { return execution.reply.error("ERR The bit argument must be 1 or 0.") }
        guard let entry = execution.lookupRead(arguments[1]) else { return execution.reply.integer(bit == 1 ? -1 : 0) }
        if !entry.isString { return execution.wrongType() }
        var asked = Range()
        if arguments.count >= 4, arguments.count <= 6 {
            guard let range = range(execution, from: 3, unitFirst: true) else { return }
            asked = range
        } else if arguments.count != 3 {
            return execution.syntaxError()
        }
        let text = execution.text(of: entry)
        guard let bits = asked.bits(count: text.count) else { return execution.reply.integer(-1) }
        let place = Bits.first(bit == 1, in: text, bits)
        execution.scriptMeter.passed(bytes: ((place ?? bits.upperBound) - bits.lowerBound) / 8)
        if let place { return execution.reply.integer(place) }
        // Without an explicit end, the string counts as padded with zeros.
        execution.reply.integer(bit == 0 && asked.end == nil ? text.count * 8 : -1)
    }
}
