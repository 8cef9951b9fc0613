import Base
import Database
import RESP

// Compare-and-delete, and the digests that it can compare. Compare-and-set is part of SET.
extension StringCommands {
    static let compareDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "delex", "key:k [\(ValueCondition.syntax)]",
            arity: -2, [.write, .fast], [.string], keys: [.key(1, [.readWrite, .delete, .variableFlags])],
            variableKeyFlags: delexKeyFlags, group: .string, since: "8.4.0",
            complexity: "O(1) without a condition, O(N) for N bytes compared or hashed",
            summary: "Deletes a key, optionally only if its string value or digest meets a condition.", version: .fifth,
            body: .write(delex, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "delifeq", "key:k value",
            arity: 3, [.write, .fast], [.string], keys: [.key(1, [.removes, .delete])], group: .string, since: "9.0.0",
            complexity: "O(N) for N bytes compared", summary: "Deletes a key if its string value equals the given value.",
            version: .fifth, body: .write(delifeq, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "digest", "key:k",
            arity: 2, [.readonly, .fast], [.string], keys: [.key(1, [.readOnly, .access])], group: .string, since: "8.4.0",
            complexity: "O(N) for N bytes", summary: "Returns the 64-bit XXH3 hash of a string as 16 hexadecimal digits.",
            version: .fifth, body: .read(digest, reply: .replicated, work: .argumentsAndReply)),
    ]

    private static func delex(_ execution: Execution) {
        let arguments: Arguments.Views = execution.arguments
        if arguments.count == 2 { return execution.reply.integer(execution.delete(arguments[1]) ? 1 : 0) }
        if arguments.count != 4 { return execution.wrongArgumentCount() }
        guard let entry = execution.lookupRead(arguments[1]) else { return execution.reply.integer(0) }
        if !entry.isString { return execution.reply.error("ERR Key should be of string type if conditions are specified") }
        guard let condition = ValueCondition(arguments[2]) else {
            return execution.reply.error("ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE")
        }
        delete(entry, if: condition, arguments[3], execution)
    }

    @Sendable
    private static func delexKeyFlags(_ arguments: Arguments) -> KeyFlags {
        arguments.count > 2 && ValueCondition(arguments[2]) != nil ? [.readWrite, .delete] : [.removes, .delete]
    }

    private static func delifeq(_ execution: Execution) {
        guard let entry = execution.lookupWrite(execution.arguments[1]) else { return execution.reply.integer(0) }
        if !entry.isString { return execution.wrongType() }
        delete(entry, if: .equal, execution.arguments[2], execution)
    }

    private static func delete(_ entry: StoredKey, if condition: ValueCondition, _ operand: ByteView, _ execution: Execution) {
        guard let isMet = condition.isMet(by: entry, operand, execution) else { return }
        if isMet { execution.delete(execution.arguments[1]) }
        execution.reply.integer(isMet ? 1 : 0)
    }

    private static func digest(_ execution: Execution) {
        guard let entry = execution.lookupRead(execution.arguments[1]) else { return execution.reply.null() }
        if !entry.isString { return execution.wrongType() }
        ValueCondition.digest(of: entry, execution).withView { execution.reply.bulk($0) }
    }
}
