import Base
import Database
import RESP

// Key expiry. Expiry times are absolute, in milliseconds since 1970; a TTL counts from the log entry's time.
enum ExpiryCommands {
    static let definitions: [CommandDefinition] = [
        CommandDefinition(
            "expire", "key:k seconds:i [NX | XX | GT | LT]",
            arity: -3, [.write, .fast], [.keyspace], keys: [.key(1, [.readWrite, .update])], group: .generic,
            since: "1.0.0", complexity: "O(1)", summary: "Sets a key's TTL in seconds.",
            body: .write(expire, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.expiry)),
        CommandDefinition(
            "expireat", "key:k unix-time-seconds:t [NX | XX | GT | LT]",
            arity: -3, [.write, .fast], [.keyspace], keys: [.key(1, [.readWrite, .update])], group: .generic,
            since: "1.2.0", complexity: "O(1)", summary: "Sets a key's expiry time, as Unix time in seconds.",
            body: .write(expireat, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.expiry)),
        CommandDefinition(
            "expiretime", "key:k",
            arity: 2, [.readonly, .fast], [.keyspace], keys: [.key(1, [.readOnly, .access])], group: .generic,
            since: "7.0.0", complexity: "O(1)", summary: "Returns a key's expiry time, as Unix time in seconds.",
            body: .read(expiretime, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "persist", "key:k",
            arity: 2, [.write, .fast], [.keyspace], keys: [.key(1, [.readWrite, .update])], group: .generic,
            since: "2.2.0", complexity: "O(1)", summary: "Removes a key's TTL.",
            body: .write(persist, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "pexpire", "key:k milliseconds:i [NX | XX | GT | LT]",
            arity: -3, [.write, .fast], [.keyspace], keys: [.key(1, [.readWrite, .update])], group: .generic,
            since: "2.6.0", complexity: "O(1)", summary: "Sets a key's TTL in milliseconds.",
            body: .write(pexpire, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.expiry)),
        CommandDefinition(
            "pexpireat", "key:k unix-time-milliseconds:t [NX | XX | GT | LT]",
            arity: -3, [.write, .fast], [.keyspace], keys: [.key(1, [.readWrite, .update])], group: .generic,
            since: "2.6.0", complexity: "O(1)", summary: "Sets a key's expiry time, as Unix time in milliseconds.",
            body: .write(pexpireat, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.expiry)),
        CommandDefinition(
            "pexpiretime", "key:k",
            arity: 2, [.readonly, .fast], [.keyspace], keys: [.key(1, [.readOnly, .access])], group: .generic,
            since: "7.0.0", complexity: "O(1)", summary: "Returns a key's expiry time, as Unix time in milliseconds.",
            body: .read(pexpiretime, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "pttl", "key:k",
            arity: 2, [.readonly, .fast], [.keyspace], keys: [.key(1, [.readOnly, .access])], group: .generic,
            since: "2.6.0", complexity: "O(1)", summary: "Returns a key's remaining TTL in milliseconds.",
            tips: ["nondeterministic_output"],
            body: .read(pttl, reply: .replicated, work: .argumentsAndReply)),
        CommandDefinition(
            "ttl", "key:k",
            arity: 2, [.readonly, .fast], [.keyspace], keys: [.key(1, [.readOnly, .access])], group: .generic,
            since: "1.0.0", complexity: "O(1)", summary: "Returns a key's remaining TTL in seconds.",
            tips: ["nondeterministic_output"],
            body: .read(ttl, reply: .replicated, work: .argumentsAndReply)),
    ]

    private static func expire(_ execution: Execution) { setExpiry(execution, isRelative: true, isSeconds: true) }

    private static func pexpire(_ execution: Execution) { setExpiry(execution, isRelative: true, isSeconds: false) }

    private static func expireat(_ execution: Execution) { setExpiry(execution, isRelative: false, isSeconds: true) }

    private static func pexpireat(_ execution: Execution) { setExpiry(execution, isRelative: false, isSeconds: false) }

    /// The options NX, XX, GT and LT.
    private struct Conditions {
        var ifNone = false
        var ifAny = false
        var ifLater = false
        var ifEarlier = false
    }

    private static func conditions(_ execution: Execution) -> Conditions? {
        let arguments = execution.arguments
        var conditions = Conditions()
        for index in 3..<max(3, arguments.count) {
            let word = arguments[index]
            if word.equalsIgnoringCase("nx") {
                conditions.ifNone = true
            } else if word.equalsIgnoringCase("xx") {
                conditions.ifAny = true
            } else if word.equalsIgnoringCase("gt") {
                conditions.ifLater = true
            } else if word.equalsIgnoringCase("lt") {
                conditions.ifEarlier = true
            } else {
                let text = ByteBuffer()
                text.append("ERR Unsupported option ")
                CommandTable.append(word, max: word.count, to: text)
                execution.reply.error(text.view)
                return nil
            }
        }
        if conditions.ifNone, conditions.ifAny || conditions.ifLater || conditions.ifEarlier {
            execution.reply.error("ERR NX and XX, GT or LT options at the same time are not compatible")
            return nil
        }
        if conditions.ifLater, conditions.ifEarlier {
            execution.reply.error("ERR GT and LT options at the same time are not compatible")
            return nil
        }
        return conditions
    }

    private static func setExpiry(_ execution: Execution, isRelative: Bool, isSeconds: Bool) {
        let key = execution.arguments[1]
        guard let conditions = conditions(execution) else { return }
        guard var expiryTime = parseInteger(execution.arguments[2]) else { return execution.notInteger() }
        if isSeconds {
            let (milliseconds, overflow) = expiryTime.multipliedReportingOverflow(by: 1000)
            if overflow { return execution.invalidExpireTime() }
            expiryTime = milliseconds
        }
        if isRelative {
            let (sum, overflow) = expiryTime.addingReportingOverflow(execution.nowMilliseconds)
            if overflow { return execution.invalidExpireTime() }
            expiryTime = sum
        }
        guard let entry = execution.lookupWrite(key), allows(conditions, entry.expiryTime, expiryTime) else {
            return execution.reply.integer(0)
        }
        if expiryTime <= execution.expiryCutoff {
            execution.delete(key)
        } else {
            execution.setExpiry(key, expiryTime)
            execution.notify(.generic, "expire", key)
        }
        execution.reply.integer(1)
    }

    private static func allows(_ conditions: Conditions, _ current: Int64?, _ expiryTime: Int64) -> Bool {
        if conditions.ifNone, current != nil { return false }
        if conditions.ifAny, current == nil { return false }
        // A key without an expiry time counts as having an infinite one.
        if conditions.ifLater { return current.map { expiryTime > $0 } ?? false }
        if conditions.ifEarlier { return current.map { expiryTime < $0 } ?? true }
        return true
    }

    private static func persist(_ execution: Execution) {
        let key = execution.arguments[1]
        guard let entry = execution.lookupWrite(key), entry.expiryTime != nil else { return execution.reply.integer(0) }
        execution.setExpiry(key, nil)
        execution.notify(.generic, "persist", key)
        execution.reply.integer(1)
    }

    // MARK: reading

    private static func ttl(_ execution: Execution) { replyRemaining(execution, unit: 1000) }

    private static func pttl(_ execution: Execution) { replyRemaining(execution, unit: 1) }

    private static func expiretime(_ execution: Execution) { replyExpiryTime(execution, unit: 1000) }

    private static func pexpiretime(_ execution: Execution) { replyExpiryTime(execution, unit: 1) }

    /// The TTL counts from the reader's time if that is later than the log's. A key that exists always has a positive TTL.
    private static func replyRemaining(_ execution: Execution, unit: Int64) {
        guard let entry = execution.lookupUntouched(execution.arguments[1]) else { return execution.reply.integer(-2) }
        guard let expiryTime = entry.expiryTime else { return execution.reply.integer(-1) }
        let (left, overflow) = expiryTime.subtractingReportingOverflow(execution.observedTime.milliseconds)
        execution.reply.integer(rounded(max(1, overflow ? Int64.max : left), unit))
    }

    private static func replyExpiryTime(_ execution: Execution, unit: Int64) {
        guard let entry = execution.lookupUntouched(execution.arguments[1]) else { return execution.reply.integer(-2) }
        guard let expiryTime = entry.expiryTime else { return execution.reply.integer(-1) }
        execution.reply.integer(rounded(expiryTime, unit))
    }

    private static func rounded(_ milliseconds: Int64, _ unit: Int64) -> Int64 {
        // Unsigned, because adding half a unit to the largest expiry time would overflow.
        Int64((UInt64(max(0, milliseconds)) + UInt64(unit / 2)) / UInt64(unit))
    }
}
