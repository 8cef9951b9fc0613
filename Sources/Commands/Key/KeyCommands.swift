import Base
import Database
import RESP

// Commands that work on keys of any type.
enum KeyCommands {
    static let definitions: [CommandDefinition] = .sorted(basicDefinitions, objectDefinitions, scanDefinitions)

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "copy", "source:k destination:k [DB destination-db:i] [REPLACE]",
            arity: -3, [.write, .denyOOM], [.keyspace],
            keys: [.key(1, [.readOnly, .access]), .key(2, [.overwrite, .update])], sharding: .gathered, group: .generic,
            since: "6.2.0", complexity: "O(N) for a collection of N elements, O(1) for strings apart from their length",
            summary: "Copies a key, with its TTL, to another name or database.",
            body: .write(copy, reply: .short, work: .copy)),
        CommandDefinition(
            "del", "key:k...",
            arity: -2, [.write], [.keyspace], keys: [.keys(from: 1, [.removes, .delete])], sharding: .split(.sum),
            group: .generic, since: "1.0.0",
            complexity: "O(N) for N keys; large values are freed later", summary: "Deletes keys.",
            tips: ["request_policy:multi_shard", "response_policy:agg_sum"],
            body: .write(del, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.deletion)),
        CommandDefinition(
            "exists", "key:k...",
            arity: -2, [.readonly, .fast], [.keyspace], keys: [.keys(from: 1, [.readOnly])], sharding: .split(.sum),
            group: .generic, since: "1.0.0", complexity: "O(N) for N keys",
            summary: "Counts the given keys that exist. A repeated key counts each time.",
            tips: ["request_policy:multi_shard", "response_policy:agg_sum"],
            body: .read(exists, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "move", "key:k db:i",
            arity: 3, [.write, .fast], [.keyspace], keys: [.key(1, [.readWrite, .access, .update])], group: .generic,
            since: "1.0.0", complexity: "O(1)", summary: "Moves a key to another database, unless it already exists there.",
            body: .write(move, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "randomkey", arity: 1, [.readonly], [.keyspace], sharding: .allShards(.random), group: .generic, since: "1.0.0",
            complexity: "O(1)", summary: "Returns a random key.",
            tips: ["request_policy:all_shards", "response_policy:special", "nondeterministic_output"],
            body: .read(randomkey, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "rename", "key:k newkey:k",
            arity: 3, [.write], [.keyspace],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.overwrite, .update])], sharding: .gathered, group: .generic,
            since: "1.0.0",
            complexity: "O(1)", summary: "Renames a key, replacing any existing key with the new name.", traits: [.movesValue],
            body: .write(rename, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "renamenx", "key:k newkey:k",
            arity: 3, [.write, .fast], [.keyspace],
            keys: [.key(1, [.readWrite, .access, .delete]), .key(2, [.overwrite, .insert])], sharding: .gathered, group: .generic,
            since: "1.0.0",
            complexity: "O(1)", summary: "Renames a key, unless a key with the new name exists.", traits: [.movesValue],
            body: .write(renamenx, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "touch", "key:k...",
            arity: -2, [.readonly, .fast], [.keyspace], keys: [.keys(from: 1, [.readOnly])], sharding: .split(.sum),
            group: .generic, since: "3.2.1", complexity: "O(N) for N keys",
            summary: "Resets the idle time of keys and counts those that exist.",
            tips: ["request_policy:multi_shard", "response_policy:agg_sum"],
            body: .read(touch, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "type", "key:k",
            arity: 2, [.readonly, .fast], [.keyspace], keys: [.key(1, [.readOnly])], group: .generic, since: "1.0.0",
            complexity: "O(1)", summary: "Returns the data type of a key.",
            body: .read(type, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "unlink", "key:k...",
            arity: -2, [.write, .fast], [.keyspace], keys: [.keys(from: 1, [.removes, .delete])], sharding: .split(.sum),
            group: .generic, since: "4.0.0", complexity: "O(N) for N keys; large values are freed later",
            summary: "Deletes keys. Identical to DEL in Coracle.",
            tips: ["request_policy:multi_shard", "response_policy:agg_sum"],
            body: .write(del, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.deletion)),
    ]

    private static func del(_ execution: Execution) {
        var deleted = 0
        for index in 1..<execution.arguments.count where execution.delete(execution.arguments[index]) { deleted += 1 }
        execution.reply.integer(deleted)
    }

    private static func exists(_ execution: Execution) {
        var found = 0
        for index in 1..<execution.arguments.count where execution.lookupUntouched(execution.arguments[index]) != nil {
            found += 1
        }
        execution.reply.integer(found)
    }

    private static func touch(_ execution: Execution) {
        var found = 0
        for index in 1..<execution.arguments.count {
            guard let entry = execution.lookupUntouched(execution.arguments[index]) else { continue }
            execution.trackAccess(entry)
            found += 1
        }
        execution.reply.integer(found)
    }

    private static func type(_ execution: Execution) {
        guard let entry = execution.lookupUntouched(execution.arguments[1]) else { return execution.reply.simple("none") }
        execution.reply.simple(entry.type.name)
    }

    private static func randomkey(_ execution: Execution) {
        guard let entry = execution.keyspace.randomEntry(&execution.random, isAlive: { execution.isListed($0) }) else {
            return execution.reply.null()
        }
        execution.reply.bulk(entry.key)
    }

    // MARK: renaming, moving and copying

    private static func rename(_ execution: Execution) {
        let source = execution.arguments[1]
        let destination = execution.arguments[2]
        if execution.lookupWrite(source) == nil { return execution.reply.error("ERR no such key") }
        // Expire the destination first, so that its event is published.
        if execution.clusterVersion >= .renameExpiresDestination { _ = execution.lookupWrite(destination) }
        if !source.equals(destination) { rename(source, to: destination, execution) }
        execution.reply.ok()
    }

    private static func renamenx(_ execution: Execution) {
        let source = execution.arguments[1]
        let destination = execution.arguments[2]
        if execution.lookupWrite(source) == nil { return execution.reply.error("ERR no such key") }
        if execution.lookupWrite(destination) != nil { return execution.reply.integer(0) }
        rename(source, to: destination, execution)
        execution.reply.integer(1)
    }

    private static func rename(_ source: ByteView, to destination: ByteView, _ execution: Execution) {
        execution.move(source, to: destination, in: execution.keyspace)
        execution.notify(.generic, "rename_from", source)
        execution.notify(.generic, "rename_to", destination)
    }

    private static func move(_ execution: Execution) {
        let key = execution.arguments[1]
        guard let number = execution.intArgument(2) else { return }
        guard let destination = execution.keyspace(at: number) else {
            return execution.reply.error("ERR DB index is out of range")
        }
        if destination === execution.keyspace {
            return execution.reply.error("ERR source and destination objects are the same")
        }
        if execution.lookupWrite(key) == nil || execution.lookupWrite(key, in: destination) != nil {
            return execution.reply.integer(0)
        }
        execution.move(key, to: key, in: destination)
        execution.notify(.generic, "move_from", key)
        execution.notify(.generic, "move_to", key, in: destination)
        execution.reply.integer(1)
    }

    private static func copy(_ execution: Execution) {
        let arguments = execution.arguments
        let source = arguments[1]
        let target = arguments[2]
        var destination = execution.keyspace
        var replaces = false
        var index = 3
        while index < arguments.count {
            if arguments[index].equalsIgnoringCase("replace") {
                replaces = true
            } else if arguments[index].equalsIgnoringCase("db"), index + 1 < arguments.count {
                guard let number = execution.intArgument(index + 1) else { return }
                guard let found = execution.keyspace(at: number) else {
                    return execution.reply.error("ERR DB index is out of range")
                }
                destination = found
                index += 1
            } else {
                return execution.syntaxError()
            }
            index += 1
        }
        if destination === execution.keyspace, source.equals(target) {
            return execution.reply.error("ERR source and destination objects are the same")
        }
        guard let entry = execution.lookupRead(source) else { return execution.reply.integer(0) }
        if execution.lookupWrite(target, in: destination) != nil, !replaces { return execution.reply.integer(0) }
        if !execution.reserve(entry.estimatedBytes) { return }
        execution.copy(source, to: target, in: destination)
        execution.reply.integer(1)
    }
}
