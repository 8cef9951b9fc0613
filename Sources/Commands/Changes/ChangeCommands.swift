import Base
import Database
import RESP

/// KV.CHANGES (docs/guides/change-streams.md). A rule shows other keys' values to the readers of its stream, so no subcommand has the
/// flag `write`, which would allow it to every user with `+@write`.
enum ChangeCommands {
    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "kv.changes", arity: -2, [], group: .coracle, since: "0.7.0", complexity: "Depends on the subcommand.",
            summary: "Manages the rules that append the changes of keys to streams.", kind: .changes, version: .eighth,
            subcommands: [
                CommandDefinition(
                    "create", "stream PREFIX prefix++ [EVENTS event...] [VALUES] [MAXLEN count:i]",
                    arity: -5, [.mayReplicate, .denyOOM, .admin, .noScript, .noMulti], sharding: .placed(.setting),
                    group: .coracle, since: "0.7.0", complexity: "O(1)",
                    summary: "Appends each later change of the keys with these prefixes to a stream.", version: .eighth,
                    body: .write(create, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "delete", "stream",
                    arity: 3, [.mayReplicate, .admin, .noScript, .noMulti], sharding: .placed(.setting), group: .coracle,
                    since: "0.7.0", complexity: "O(1)", summary: "Removes a stream's rule, and keeps the stream.",
                    version: .eighth, body: .write(delete, reply: .short, work: .argumentsAndReply)),
                CommandDefinition(
                    "help", arity: 2, [.loading, .stale], group: .coracle, since: "0.7.0", complexity: "O(1)",
                    summary: "Lists the subcommands.", kind: .help, version: .eighth,
                    body: .read(help, reply: .replicated, work: .argumentsAndReply)),
                CommandDefinition(
                    "list", arity: 2, [.admin, .noScript], sharding: .placed(.anyShard), group: .coracle, since: "0.7.0",
                    complexity: "O(N) for N rules", summary: "Returns the rules of all databases.", version: .eighth,
                    body: .read(list, reply: .replicated, work: .argumentsAndReply)),
            ])
    ]

    private static func help(_ execution: Execution) {
        execution.replyHelp(
            "KV.CHANGES",
            [
                "CREATE <stream> PREFIX <prefix> [PREFIX <prefix> ...] [EVENTS <event> ...] [VALUES] [MAXLEN <count>]",
                "    Append each change of the keys with these prefixes to <stream>.", "DELETE <stream>",
                "    Remove the rule of <stream>, and keep its entries.", "LIST", "    Return the rules of all databases.",
            ])
    }

    private static func create(_ execution: Execution) {
        guard let rule = parseRule(execution) else { return }
        if let error = execution.createChangeRule(rule) { execution.reply.error(text: error) } else { execution.reply.ok() }
    }

    /// Returns nil after replying with an error.
    private static func parseRule(_ execution: Execution) -> ChangeRule? {
        func refuse(_ error: String) -> ChangeRule? {
            execution.reply.error(text: error)
            return nil
        }
        let arguments: Arguments.Views = execution.arguments
        if (2..<arguments.count).contains(where: { arguments[$0].count > ChangeRule.nameBytesMax }) {
            return refuse("ERR a change stream's name and its prefixes have at most \(ChangeRule.nameBytesMax) bytes each")
        }
        var rule: ChangeRule = ChangeRule(stream: ChangeStream(arguments[2], in: execution.database))
        var index: Int = 3
        while index < arguments.count {
            let (word, hasOperand): (ByteView, Bool) = (arguments[index], index + 1 < arguments.count)
            index += 1
            if word.equalsIgnoringCase("values") {
                rule.hasValues = true
            } else if word.equalsIgnoringCase("prefix") && hasOperand {
                if rule.prefixes.count == ChangeRule.prefixesMax {
                    return refuse("ERR a change stream has at most \(ChangeRule.prefixesMax) prefixes")
                }
                rule.prefixes.append(arguments[index].array)
                index += 1
            } else if word.equalsIgnoringCase("maxlen") && hasOperand {
                guard let count = parseInteger(arguments[index]), count > 0 else {
                    return refuse("ERR MAXLEN must be a positive integer")
                }
                rule.stream.maxLength = Int(count)
                index += 1
            } else if word.equalsIgnoringCase("events") && hasOperand && !isKeyword(arguments[index]) {
                while index < arguments.count && !isKeyword(arguments[index]) {
                    let event: [UInt8] = arguments[index].array.map(lowercased)
                    if !ChangeRule.eventNames.contains(event) {
                        return refuse("ERR EVENTS takes the names of keyspace events, such as set, hset, del and expired")
                    }
                    if !rule.events.contains(event) { rule.events.append(event) }
                    index += 1
                }
            } else {
                return refuse("ERR syntax error")
            }
        }
        return rule.prefixes.isEmpty ? refuse("ERR a change stream needs a PREFIX; an empty one covers all keys") : rule
    }

    private static func isKeyword(_ word: ByteView) -> Bool {
        let keywords: [StaticString] = ["prefix", "events", "values", "maxlen"]
        return keywords.contains { word.equalsIgnoringCase($0) }
    }

    private static func delete(_ execution: Execution) {
        let stream: ChangeStream = ChangeStream(execution.arguments[2], in: execution.database)
        execution.reply.integer(execution.deleteChangeRule(of: stream) ? 1 : 0)
    }

    private static func list(_ execution: Execution) {
        let (rules, reply): ([ChangeRule], ReplyWriter) = (execution.changeRules, execution.reply)
        func write(_ name: StaticString, _ words: [[UInt8]]) {
            reply.bulk(name)
            reply.array(words.count)
            for word in words { word.withView { reply.bulk($0) } }
        }
        reply.array(rules.count)
        for rule in rules {
            reply.map(6)
            reply.bulk("stream")
            rule.stream.withKey { reply.bulk($0) }
            reply.bulk("db")
            reply.integer(rule.stream.database)
            write("prefixes", rule.prefixes)
            write("events", rule.events)
            reply.bulk("values")
            reply.integer(rule.hasValues ? 1 : 0)
            reply.bulk("maxlen")
            reply.integer(rule.stream.maxLength)
        }
    }
}
