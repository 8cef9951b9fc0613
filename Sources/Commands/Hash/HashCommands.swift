import Base
import Database
import RESP
import Structures

// Commands that read a hash or set whole fields.
enum HashCommands {
    static let definitions: [CommandDefinition] =
        .sorted(basicDefinitions, combinedDefinitions, moreDefinitions) + expiryDefinitions

    private static let basicDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "hdel", "key:k field...",
            arity: -3, [.write, .fast], [.hash], keys: [.key(1, [.readWrite, .delete])], group: .hash, since: "2.0.0",
            complexity: "O(N) for N fields",
            summary: "Removes fields from a hash, and deletes the hash if it becomes empty.",
            body: .write(hdel, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.fieldRemoval)),
        CommandDefinition(
            "hexists", "key:k field",
            arity: 3, [.readonly, .fast], [.hash], keys: [.key(1, [.readOnly])], group: .hash, since: "2.0.0",
            complexity: "O(1)",
            summary: "Checks whether a hash contains a field.",
            body: .read(hexists, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "hget", "key:k field",
            arity: 3, [.readonly, .fast], [.hash], keys: [.key(1, [.readOnly, .access])], group: .hash, since: "2.0.0",
            complexity: "O(1)",
            summary: "Returns the value of a hash field.",
            body: .read(hget, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "hgetall", "key:k",
            arity: 2, [.readonly], [.hash], keys: [.key(1, [.readOnly, .access])], group: .hash, since: "2.0.0",
            complexity: "O(N) for N fields",
            summary: "Returns all fields of a hash with their values.", tips: ["nondeterministic_output_order"],
            body: .read(hgetall, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "hkeys", "key:k",
            arity: 2, [.readonly], [.hash], keys: [.key(1, [.readOnly, .access])], group: .hash, since: "2.0.0",
            complexity: "O(N) for N fields",
            summary: "Returns the field names of a hash.", tips: ["nondeterministic_output_order"],
            body: .read(hkeys, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "hlen", "key:k",
            arity: 2, [.readonly, .fast], [.hash], keys: [.key(1, [.readOnly])], group: .hash, since: "2.0.0",
            complexity: "O(1)",
            summary: "Counts the fields of a hash.",
            body: .read(hlen, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "hmget", "key:k field...",
            arity: -3, [.readonly, .fast], [.hash], keys: [.key(1, [.readOnly, .access])], group: .hash, since: "2.0.0",
            complexity: "O(N) for N fields requested",
            summary: "Returns the values of several hash fields.",
            body: .read(hmget, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "hmset", "key:k (field value)...",
            arity: -4, [.write, .denyOOM, .fast], [.hash], keys: [.key(1, [.readWrite, .update])], group: .hash,
            since: "2.0.0",
            complexity: "O(N) for N fields",
            summary: "Sets several fields of a hash.",
            deprecation: CommandDeprecation(since: "4.0.0", replacement: "`HSET` with multiple field-value pairs"),
            body: .write(hmset, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "hset", "key:k (field value)...",
            arity: -4, [.write, .denyOOM, .fast], [.hash], keys: [.key(1, [.readWrite, .update])], group: .hash,
            since: "2.0.0",
            complexity: "O(N) for N fields",
            summary: "Sets fields of a hash and returns the number of new fields.",
            body: .write(hset, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "hsetnx", "key:k field value",
            arity: 4, [.write, .denyOOM, .fast], [.hash], keys: [.key(1, [.readWrite, .insert])], group: .hash,
            since: "2.0.0",
            complexity: "O(1)",
            summary: "Sets a hash field unless it already exists.",
            body: .write(hsetnx, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.fieldInsertion)),
        CommandDefinition(
            "hstrlen", "key:k field",
            arity: 3, [.readonly, .fast], [.hash], keys: [.key(1, [.readOnly])], group: .hash, since: "3.2.0",
            complexity: "O(1)",
            summary: "Returns the length of a hash field's value in bytes.",
            body: .read(hstrlen, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "hvals", "key:k",
            arity: 2, [.readonly], [.hash], keys: [.key(1, [.readOnly, .access])], group: .hash, since: "2.0.0",
            complexity: "O(N) for N fields",
            summary: "Returns the values of all fields of a hash.", tips: ["nondeterministic_output_order"],
            body: .read(hvals, reply: .replicated, work: .argumentsAndReply)),
    ]

    // MARK: setting

    private static func hset(_ execution: Execution) {
        guard let created = setFields(execution) else { return }
        execution.reply.integer(created)
    }

    private static func hmset(_ execution: Execution) {
        if setFields(execution) != nil { execution.reply.ok() }
    }

    /// Sets the pairs from argument 2 on. Returns the number of new fields, or nil after replying with an error.
    private static func setFields(_ execution: Execution) -> Int? {
        let arguments = execution.arguments
        if arguments.count % 2 == 1 {
            execution.wrongArgumentCount()
            return nil
        }
        let key = arguments[1]
        let hash: HashValue
        var isNew = false
        switch execution.write(HashValue.self, at: key) {
        case .wrongType: return nil
        case .value(let found): hash = found
        case .absent:
            hash = HashValue()
            isNew = true
        }
        let (seed, limits) = (execution.seed, execution.limits)
        if hash.isPacked {
            var longest = 0
            for index in 2..<arguments.count { longest = max(longest, arguments[index].count) }
            hash.prepare(forBytes: longest, seed: seed, limits: limits)
        }
        var created = 0
        var index = 2
        while index < arguments.count {
            if hash.set(arguments[index], to: arguments[index + 1], seed: seed, limits: limits) { created += 1 }
            index += 2
        }
        store(hash, isNew: isNew, at: key, execution)
        for index in stride(from: 2, to: arguments.count, by: 2) { execution.noteField(arguments[index]) }
        execution.notify(.hash, "hset", key)
        return created
    }

    /// Stores a new hash, or records the change of an existing one.
    @inline(__always)
    static func store(_ hash: HashValue, isNew: Bool, at key: ByteView, _ execution: Execution) {
        if isNew { execution.setCollection(key, hash) } else { execution.changed(hash, at: key) }
    }

    private static func hsetnx(_ execution: Execution) {
        let arguments = execution.arguments
        let (seed, limits) = (execution.seed, execution.limits)
        let hash: HashValue
        var isNew = false
        switch execution.write(HashValue.self, at: arguments[1]) {
        case .wrongType: return
        case .absent:
            hash = HashValue()
            isNew = true
        case .value(let found):
            if found.value(of: arguments[2], seed: seed) != nil { return execution.reply.integer(0) }
            hash = found
        }
        _ = hash.set(arguments[2], to: arguments[3], seed: seed, limits: limits)
        store(hash, isNew: isNew, at: arguments[1], execution)
        execution.noteField(arguments[2])
        execution.notify(.hash, "hset", arguments[1])
        execution.reply.integer(1)
    }

    private static func hdel(_ execution: Execution) {
        let arguments = execution.arguments
        let exists = execution.change(HashValue.self, at: arguments[1]) { hash in
            var removed = 0
            for index in 2..<arguments.count where hash.remove(arguments[index], seed: execution.seed) {
                removed += 1
                execution.noteField(arguments[index])
            }
            execution.reply.integer(removed)
            if removed > 0 { execution.notify(.hash, "hdel", arguments[1]) }
            return removed > 0
        }
        if !exists { execution.reply.integer(0) }
    }

    // MARK: reading

    private static func hget(_ execution: Execution) {
        let arguments = execution.arguments
        switch execution.readField(arguments[2], at: arguments[1]) {
        case .value(let value?): execution.reply.bulk(value)
        case .value(nil), .absent: execution.reply.null()
        case .wrongType: return
        }
    }

    private static func hmget(_ execution: Execution) {
        let arguments = execution.arguments
        var hash: HashValue?
        switch execution.read(HashValue.self, at: arguments[1]) {
        case .wrongType: return
        case .absent: break
        case .value(let found): hash = found
        }
        execution.reply.array(arguments.count - 2)
        for index in 2..<arguments.count {
            if let value = hash?.value(of: arguments[index], seed: execution.seed) {
                execution.reply.bulk(value)
            } else {
                execution.reply.null()
            }
        }
    }

    private static func hexists(_ execution: Execution) {
        let arguments = execution.arguments
        guard case .value(let hash) = execution.found(execution.read(HashValue.self, at: arguments[1]), { $0.integer(0) })
        else { return }
        execution.reply.integer(hash.value(of: arguments[2], seed: execution.seed) == nil ? 0 : 1)
    }

    private static func hlen(_ execution: Execution) {
        let found = execution.readCount(.hash, at: execution.arguments[1])
        guard case .value(let count) = execution.found(found, { $0.integer(0) }) else { return }
        execution.reply.integer(count)
    }

    private static func hstrlen(_ execution: Execution) {
        let arguments = execution.arguments
        guard case .value(let hash) = execution.found(execution.read(HashValue.self, at: arguments[1]), { $0.integer(0) })
        else { return }
        execution.reply.integer(hash.value(of: arguments[2], seed: execution.seed)?.byteCount ?? 0)
    }

    private static func hgetall(_ execution: Execution) {
        let found = execution.read(HashValue.self, at: execution.arguments[1])
        guard case .value(let hash) = execution.found(found, { $0.map(0) }) else { return }
        let reply = execution.reply
        reply.map(hash.count)
        hash.forEach { field, value in
            reply.bulk(field)
            reply.bulk(value)
        }
    }

    private static func hkeys(_ execution: Execution) {
        let found = execution.read(HashValue.self, at: execution.arguments[1])
        guard case .value(let hash) = execution.found(found, { $0.array(0) }) else { return }
        let reply = execution.reply
        reply.array(hash.count)
        hash.forEach { field, _ in reply.bulk(field) }
    }

    private static func hvals(_ execution: Execution) {
        let found = execution.read(HashValue.self, at: execution.arguments[1])
        guard case .value(let hash) = execution.found(found, { $0.array(0) }) else { return }
        let reply = execution.reply
        reply.array(hash.count)
        hash.forEach { _, value in reply.bulk(value) }
    }
}
