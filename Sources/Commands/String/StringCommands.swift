import Base
import Database
import RESP

// Reading and setting whole strings. SET with its options is in StringCommands+Set.
enum StringCommands {
    static let definitions: [CommandDefinition] = .sorted(
        basicDefinitions, changeDefinitions, compareDefinitions, incrementDefinitions, lcsDefinitions, setDefinitions)

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "get", "key:k",
            arity: 2, [.readonly, .fast], [.string], keys: [.key(1, [.readOnly, .access])], group: .string, since: "1.0.0",
            complexity: "O(1)", summary: "Returns the string at a key.",
            body: .read(get, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "getdel", "key:k",
            arity: 2, [.write, .fast], [.string], keys: [.key(1, [.readWrite, .access, .delete])], group: .string,
            since: "6.2.0", complexity: "O(1)", summary: "Returns the string at a key and deletes the key.",
            body: .write(getdel, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "getset", "key:k value",
            arity: 3, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])],
            group: .string, since: "1.0.0", complexity: "O(1)", summary: "Sets a key to a string and returns the previous value.",
            deprecation: CommandDeprecation(since: "6.2.0", replacement: "`SET` with the `GET` argument"),
            body: .write(getset, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "mget", "key:k...",
            arity: -2, [.readonly, .fast], [.string], keys: [.keys(from: 1, [.readOnly, .access])], sharding: .splitValues,
            group: .string,
            since: "1.0.0", complexity: "O(N) for N keys", summary: "Returns the strings at several keys, read atomically.",
            tips: ["request_policy:multi_shard"],
            body: .read(mget, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "mset", "(key:k value)...",
            arity: -3, [.write, .denyOOM], [.string], keys: [.keys(from: 1, step: 2, [.overwrite, .update])],
            sharding: .split(.status),
            group: .string, since: "1.0.1", complexity: "O(N) for N keys", summary: "Sets several keys to strings atomically.",
            tips: ["request_policy:multi_shard", "response_policy:all_succeeded"],
            body: .write(mset, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "msetnx", "(key:k value)...",
            arity: -3, [.write, .denyOOM], [.string], keys: [.keys(from: 1, step: 2, [.overwrite, .insert])], sharding: .gathered,
            group: .string, since: "1.0.1", complexity: "O(N) for N keys",
            summary: "Sets several keys to strings atomically, unless any of them exists.",
            body: .write(msetnx, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "strlen", "key:k",
            arity: 2, [.readonly, .fast], [.string], keys: [.key(1, [.readOnly])], group: .string, since: "2.2.0",
            complexity: "O(1)", summary: "Returns the length of a string in bytes.",
            body: .read(strlen, reply: .replicated, work: .argumentsAndReply)),
    ]

    private static func get(_ execution: Execution) { replyValue(execution, .read) }

    /// What happens to a value that a command returns.
    enum ValueUse {
        case read
        /// A write leaves it in place.
        case kept
        case removed
    }

    /// Replies with the string at the key in argument 1, or null if it is absent. Returns false after replying with an error.
    @inline(__always)
    @discardableResult
    static func replyValue(_ execution: Execution, _ use: ValueUse) -> Bool {
        guard let entry = execution.lookupRead(execution.arguments[1]) else {
            execution.reply.null()
            return true
        }
        if !entry.isString {
            execution.wrongType()
            return false
        }
        if use != .read && !admitsReply(entry, isOnlyCopy: use == .removed, execution) { return false }
        execution.replyString(entry)
        return true
    }

    /// Returns false after replying with `OOM`.
    static func admitsReply(_ entry: StoredKey, isOnlyCopy: Bool, _ execution: Execution) -> Bool {
        execution.admitsReply(bytes: entry.stringCount + Execution.replyOverheadBytes, isOnlyCopy: isOnlyCopy)
    }

    private static func getset(_ execution: Execution) {
        if !replyValue(execution, .removed) { return }
        execution.setString(execution.arguments[1], execution.arguments[2])
        execution.notify(.string, "set", execution.arguments[1])
    }

    private static func getdel(_ execution: Execution) {
        if !replyValue(execution, .removed) { return }
        execution.delete(execution.arguments[1])
    }

    private static func mget(_ execution: Execution) {
        let arguments = execution.arguments
        execution.reply.array(arguments.count - 1)
        for index in 1..<arguments.count {
            execution.prefetchKeys(before: index)
            if let entry = execution.lookupRead(arguments[index]), entry.isString {
                execution.replyString(entry)
            } else {
                execution.reply.null()
            }
        }
    }

    private static func mset(_ execution: Execution) {
        if execution.arguments.count % 2 == 0 { return execution.wrongArgumentCount() }
        setPairs(execution)
        execution.reply.ok()
    }

    private static func msetnx(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count % 2 == 0 { return execution.wrongArgumentCount() }
        for index in stride(from: 1, to: arguments.count, by: 2) where execution.lookupWrite(arguments[index]) != nil {
            return execution.reply.integer(0)
        }
        setPairs(execution)
        execution.reply.integer(1)
    }

    private static func setPairs(_ execution: Execution) {
        let arguments = execution.arguments
        for index in stride(from: 1, to: arguments.count, by: 2) {
            execution.prefetchKeys(before: index, step: 2)
            execution.setString(arguments[index], arguments[index + 1])
            execution.notify(.string, "set", arguments[index])
        }
    }

    private static func strlen(_ execution: Execution) {
        guard let entry = execution.lookupRead(execution.arguments[1]) else { return execution.reply.integer(0) }
        if !entry.isString { return execution.wrongType() }
        execution.reply.integer(entry.stringCount)
    }
}
