import Base
import Database
import RESP

// Changing part of a string, and counters.
extension StringCommands {
    static let changeDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "append", "key:k value",
            arity: 3, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .insert])], group: .string,
            since: "2.0.0", complexity: "O(1) amortised",
            summary: "Appends bytes to a string, creating it if needed.", traits: .reserves,
            body: .write(append, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "decr", "key:k",
            arity: 2, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])],
            group: .string, since: "1.0.0", complexity: "O(1)",
            summary: "Subtracts 1 from an integer value. A missing key counts as 0.",
            body: .write(decr, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "decrby", "key:k decrement:i",
            arity: 3, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])],
            group: .string, since: "1.0.0", complexity: "O(1)",
            summary: "Subtracts a number from an integer value. A missing key counts as 0.",
            body: .write(decrby, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "getrange", "key:k start:i end:i",
            arity: 4, [.readonly], [.string], keys: [.key(1, [.readOnly, .access])], group: .string, since: "2.4.0",
            complexity: "O(N) for N bytes returned", summary: "Returns the substring between two offsets.",
            body: .read(getrange, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "incr", "key:k",
            arity: 2, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])],
            group: .string, since: "1.0.0", complexity: "O(1)", summary: "Adds 1 to an integer value. A missing key counts as 0.",
            body: .write(incr, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "incrby", "key:k increment:i",
            arity: 3, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])],
            group: .string, since: "1.0.0", complexity: "O(1)",
            summary: "Adds a number to an integer value. A missing key counts as 0.",
            body: .write(incrby, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "incrbyfloat", "key:k increment:d",
            arity: 3, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])],
            group: .string, since: "2.6.0", complexity: "O(1)",
            summary: "Adds a number to a floating-point value. A missing key counts as 0.",
            body: .write(incrbyfloat, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "setrange", "key:k offset:i value",
            arity: 4, [.write, .denyOOM], [.string], keys: [.key(1, [.readWrite, .update])], group: .string,
            since: "2.2.0", complexity: "O(M) for M bytes written, plus the gap",
            summary: "Overwrites a string starting at an offset, padding it with zero bytes if needed.",
            body: .write(setrange, reply: .short, work: .growth)),
        CommandDefinition(
            "substr", "key:k start:i end:i",
            arity: 4, [.readonly], [.string], keys: [.key(1, [.readOnly, .access])], group: .string, since: "1.0.0",
            complexity: "O(N) for N bytes returned",
            summary: "Returns the substring between two offsets. The old name of GETRANGE.",
            deprecation: CommandDeprecation(since: "2.0.0", replacement: "`GETRANGE`"),
            body: .read(getrange, reply: .replicated, work: .argumentsAndReply)),
    ]

    /// Longest string in bytes (`proto-max-bulk-len`).
    static let stringBytesMax = 512 << 20

    /// Whether a string may have this length. Replies with an error if not.
    static func isAllowed(_ byteCount: Int, _ execution: Execution) -> Bool {
        if byteCount <= stringBytesMax { return true }
        execution.reply.error("ERR string exceeds maximum allowed size (proto-max-bulk-len)")
        return false
    }

    private static func append(_ execution: Execution) {
        let key = execution.arguments[1]
        let suffix = execution.arguments[2]
        guard let entry = execution.lookupWrite(key) else {
            execution.setString(key, suffix)
            execution.notify(.string, "append", key)
            return execution.reply.integer(suffix.count)
        }
        if !entry.isString { return execution.wrongType() }
        let before = entry.stringCount
        if !isAllowed(before + suffix.count, execution) || !execution.reserve(growing: entry, to: before) { return }
        let after: Int = before + suffix.count
        let bytes = execution.mutableString(key, entry: entry, byteCount: after, writing: before..<after)
        UnsafeMutableRawBufferPointer(rebasing: bytes[before...]).copyMemory(from: suffix.rawBuffer)
        execution.notify(.string, "append", key)
        execution.reply.integer(before + suffix.count)
    }

    private static func setrange(_ execution: Execution) {
        let key = execution.arguments[1]
        let value = execution.arguments[3]
        guard let offset = parseInteger(execution.arguments[2]) else { return execution.notInteger() }
        if offset < 0 { return execution.reply.error("ERR offset is out of range") }
        let entry = execution.lookupWrite(key)
        if let entry, !entry.isString { return execution.wrongType() }
        let before = entry?.stringCount ?? 0
        if value.isEmpty { return execution.reply.integer(before) }
        let (end, overflow) = Int(offset).addingReportingOverflow(value.count)
        if !isAllowed(overflow ? Int.max : end, execution) { return }
        if !execution.reserve(growing: entry, to: end) { return }
        let after = max(before, end)
        let bytes = execution.mutableString(key, entry: entry, byteCount: after, writing: Int(offset)..<end)
        UnsafeMutableRawBufferPointer(rebasing: bytes[Int(offset)..<end]).copyMemory(from: value.rawBuffer)
        execution.notify(.string, "setrange", key)
        execution.reply.integer(after)
    }

    private static func getrange(_ execution: Execution) {
        guard let first = parseInteger(execution.arguments[2]), let last = parseInteger(execution.arguments[3]) else {
            return execution.notInteger()
        }
        guard let entry = execution.lookupRead(execution.arguments[1]) else { return execution.reply.bulk(ByteView.empty) }
        if !entry.isString { return execution.wrongType() }
        let text = execution.text(of: entry)
        let count = Int64(text.count)
        if first < 0, last < 0, first > last { return execution.reply.bulk(ByteView.empty) }
        let start = max(0, first < 0 ? first + count : first)
        let end = min(count - 1, max(0, last < 0 ? last + count : last))
        if start > end { return execution.reply.bulk(ByteView.empty) }
        execution.reply.bulk(text.slice(Int(start), Int(end - start + 1)))
    }

    // MARK: counting

    private static func incr(_ execution: Execution) { add(execution, 1) }

    private static func decr(_ execution: Execution) { add(execution, -1) }

    private static func incrby(_ execution: Execution) {
        guard let amount = parseInteger(execution.arguments[2]) else { return execution.notInteger() }
        add(execution, amount)
    }

    private static func decrby(_ execution: Execution) {
        guard let amount = parseInteger(execution.arguments[2]) else { return execution.notInteger() }
        if amount == Int64.min { return execution.reply.error("ERR decrement would overflow") }
        add(execution, -amount)
    }

    private static func add(_ execution: Execution, _ amount: Int64) {
        let key = execution.arguments[1]
        var value: Int64 = 0
        let entry: StoredKey? = execution.lookupWrite(key)
        if let entry {
            if !entry.isString { return execution.wrongType() }
            guard let number = entry.integer ?? parseInteger(entry.bytes) else { return execution.notInteger() }
            value = number
        }
        let (sum, overflow) = value.addingReportingOverflow(amount)
        if overflow { return execution.reply.error("ERR increment or decrement would overflow") }
        execution.updateInteger(key, entry: entry, to: sum)
        execution.notify(.string, "incrby", key)
        execution.reply.integer(sum)
    }

    private static func incrbyfloat(_ execution: Execution) {
        let key = execution.arguments[1]
        var value = ExtendedFloat.zero
        if let entry = execution.lookupWrite(key) {
            if !entry.isString { return execution.wrongType() }
            guard let number = entry.integer.map({ ExtendedFloat($0) }) ?? ExtendedFloat(text: entry.bytes) else {
                return execution.notFloat()
            }
            value = number
        }
        guard let amount = ExtendedFloat(text: execution.arguments[2]) else { return execution.notFloat() }
        let sum = value + amount
        if !sum.isFinite { return execution.reply.error("ERR increment would produce NaN or Infinity") }
        let text = ByteBuffer(capacity: 64)
        sum.appendText(to: text)
        execution.charge(bytes: text.count)
        execution.setString(key, text.view, form: .plain, expiryTime: .keep)
        execution.notify(.string, "incrbyfloat", key)
        execution.reply.bulk(text.view)
    }
}
