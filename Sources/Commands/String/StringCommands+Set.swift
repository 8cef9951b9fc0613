import Base
import Database
import RESP

/// The options of SET, MSETEX and GETEX.
private struct SetOptions {
    /// The options that take no value.
    struct Keywords: OptionSet {
        let rawValue: UInt8
        static let onlyIfAbsent = Keywords(rawValue: 1)
        static let onlyIfPresent = Keywords(rawValue: 2)
        static let returnsOld = Keywords(rawValue: 4)
        static let keepsExpiry = Keywords(rawValue: 8)
        static let persists = Keywords(rawValue: 16)
    }
    var words: Keywords = []
    var unit: ExpiryUnit?
    /// The index of the argument that holds the expiry time or TTL.
    var expiryIndex = 0
    var condition: ValueCondition?
    /// The index of the argument that `condition` compares with.
    var operandIndex: Int = 0

    /// Parses the arguments from `start` on; returns nil for a syntax error.
    init?(_ arguments: Arguments.Views, from start: Int, isSet: Bool, allowsCondition: Bool = false) {
        var index = start
        while index < arguments.count {
            let text = arguments[index]
            if let unit = ExpiryUnit(text) {
                if index + 1 == arguments.count || !words.isDisjoint(with: [.keepsExpiry, .persists]) { return nil }
                if let before = self.unit, before != unit { return nil }
                self.unit = unit
                expiryIndex = index + 1
                index += 2
                continue
            }
            guard let word = isSet ? SetOptions.setOption(text) : SetOptions.getexOption(text) else {
                guard allowsCondition, index + 1 < arguments.count, let given = ValueCondition(text) else { return nil }
                if let condition, condition != given { return nil }
                (condition, operandIndex) = (given, index + 1)
                index += 2
                continue
            }
            words.insert(word)
            if words.isSuperset(of: [.onlyIfAbsent, .onlyIfPresent]) { return nil }
            if unit != nil, !words.isDisjoint(with: [.keepsExpiry, .persists]) { return nil }
            index += 1
        }
        if condition != nil, !words.isDisjoint(with: [.onlyIfAbsent, .onlyIfPresent]) { return nil }
    }

    private static func setOption(_ text: ByteView) -> Keywords? {
        if text.equalsIgnoringCase("nx") { return .onlyIfAbsent }
        if text.equalsIgnoringCase("xx") { return .onlyIfPresent }
        if text.equalsIgnoringCase("get") { return .returnsOld }
        if text.equalsIgnoringCase("keepttl") { return .keepsExpiry }
        return nil
    }

    private static func getexOption(_ text: ByteView) -> Keywords? { text.equalsIgnoringCase("persist") ? .persists : nil }
}

extension StringCommands {
    static let setDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "getex", "key:k [\(ArgumentSyntax.lifetime) | PERSIST]",
            arity: -2, [.write, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])], group: .string,
            since: "6.2.0", complexity: "O(1)", summary: "Returns the string at a key, and sets or removes its TTL.",
            body: .write(getex, reply: .storedData, work: .argumentsAndReply)),
        CommandDefinition(
            "msetex", "numkeys:i (key:k value)... [NX | XX] [\(ArgumentSyntax.lifetime) | KEEPTTL]",
            arity: -4, [.write, .denyOOM], [.string],
            keys: [KeySpecification([.overwrite, .update], begin: .index(1), find: .count(at: 0, first: 1, step: 2))],
            sharding: .gathered, group: .string, since: "8.4.0", complexity: "O(N) for N keys",
            summary: "Atomically sets several keys with a common TTL, optionally only if none or all of them exist.",
            tips: ["request_policy:multi_shard", "response_policy:all_succeeded"], version: .fifth,
            body: .write(msetex, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "psetex", "key:k milliseconds:i value",
            arity: 4, [.write, .denyOOM], [.string], keys: [.key(1, [.overwrite, .update])], group: .string,
            since: "2.6.0", complexity: "O(1)", summary: "Sets a key to a string, with a TTL in milliseconds.",
            body: .write(psetex, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "set", "key:k value [NX | XX | \(ValueCondition.syntax)] [GET] [\(ArgumentSyntax.lifetime) | KEEPTTL]",
            arity: -3, [.write, .denyOOM], [.string], keys: [.key(1, [.readWrite, .access, .update, .variableFlags])],
            variableKeyFlags: setKeyFlags,
            group: .string, since: "1.0.0", complexity: "O(1)",
            summary: "Sets a key to a string, replacing a value of any type. Options add a condition or a TTL.",
            body: .write(set, reply: .storedDataWithGet, work: .argumentsAndReply).polled(by: pollSet, argumentsMin: 4)),
        CommandDefinition(
            "setex", "key:k seconds:i value",
            arity: 4, [.write, .denyOOM], [.string], keys: [.key(1, [.overwrite, .update])], group: .string,
            since: "2.0.0", complexity: "O(1)", summary: "Sets a key to a string, with a TTL in seconds.",
            body: .write(setex, reply: .short, work: .argumentsAndReply)),
        CommandDefinition(
            "setnx", "key:k value",
            arity: 3, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.overwrite, .insert])], group: .string,
            since: "1.0.0", complexity: "O(1)", summary: "Sets a key to a string unless the key already exists.",
            body: .write(setnx, reply: .short, work: .argumentsAndReply).polled(by: PollReplies.insertion)),
    ]

    private static func set(_ execution: Execution) {
        let arguments = execution.arguments
        if arguments.count == 3 {
            let key: ByteView = arguments[1]
            execution.setString(key, arguments[2])
            execution.notify(.string, "set", key)
            if !execution.reply.discards { execution.reply.ok() }
            return
        }
        guard
            let options = SetOptions(
                arguments, from: 3, isSet: true, allowsCondition: execution.clusterVersion >= .optionsOfRedis8)
        else { return execution.syntaxError() }
        var expiryTime: ExpiryChange = options.words.contains(.keepsExpiry) ? .keep : .none
        if let unit = options.unit {
            guard let time = absoluteExpiryTime(execution, arguments[options.expiryIndex], unit) else { return }
            expiryTime = .at(time)
        }
        let returnsOld = options.words.contains(.returnsOld)
        var isMet: Bool = true
        if let condition = options.condition {
            guard let result = evaluate(condition, arguments[options.operandIndex], execution) else { return }
            isMet = result
        }
        // With NX, a value that is returned stays.
        if returnsOld, !replyValue(execution, isMet && !options.words.contains(.onlyIfAbsent) ? .removed : .kept) { return }
        if !isMet {
            if !returnsOld { execution.reply.null() }
            return
        }
        if options.words.isDisjoint(with: [.onlyIfAbsent, .onlyIfPresent, .keepsExpiry]) == false {
            let found = execution.lookupWrite(arguments[1]) != nil
            if options.words.contains(found ? .onlyIfAbsent : .onlyIfPresent) {
                if !returnsOld { execution.reply.null() }
                return
            }
        }
        execution.setString(arguments[1], arguments[2], expiryTime: expiryTime)
        execution.notify(.string, "set", arguments[1])
        if options.unit != nil { execution.notify(.generic, "expire", arguments[1]) }
        if !returnsOld { execution.reply.ok() }
    }

    /// SET with NX on a key that exists, or with XX on one that doesn't.
    private static func pollSet(_ execution: Execution) -> Bool {
        let arguments: Arguments.Views = execution.arguments
        guard let options = SetOptions(arguments, from: 3, isSet: true), !options.words.contains(.returnsOld),
            !options.words.isDisjoint(with: [.onlyIfAbsent, .onlyIfPresent])
        else { return false }
        switch execution.polled(arguments[1]) {
        case .value where options.words.contains(.onlyIfAbsent): break
        case .absent where options.words.contains(.onlyIfPresent): break
        default: return false
        }
        if let unit = options.unit, absoluteExpiryTime(execution, arguments[options.expiryIndex], unit) == nil { return false }
        execution.reply.null()
        return true
    }

    /// Whether SET's key meets a condition. Returns nil after replying with an error.
    @inline(never)
    private static func evaluate(_ condition: ValueCondition, _ operand: ByteView, _ execution: Execution) -> Bool? {
        guard let entry = execution.lookupWrite(execution.arguments[1]) else { return condition.isNegated }
        if entry.isString { return condition.isMet(by: entry, operand, execution) }
        execution.wrongType()
        return nil
    }

    /// SET needs read permission only if it returns the old value. As in Redis, a condition doesn't need it.
    @Sendable
    static func setKeyFlags(_ arguments: Arguments) -> KeyFlags {
        for index in 3..<max(3, arguments.count) where arguments[index].equalsIgnoringCase("get") {
            return [.readWrite, .access, .update]
        }
        for index in 3..<max(3, arguments.count) where ValueCondition(arguments[index]) != nil { return [.readWrite, .update] }
        return [.overwrite, .update]
    }

    private static func msetex(_ execution: Execution) {
        let arguments: Arguments.Views = execution.arguments
        guard let count = execution.integerArgument(1, in: 1...Int64(Int32.max), error: "ERR invalid numkeys value") else {
            return
        }
        let end: Int = 2 + 2 * count
        if end > arguments.count { return execution.reply.error("ERR wrong number of key-value pairs") }
        guard let options = SetOptions(arguments, from: end, isSet: true), !options.words.contains(.returnsOld) else {
            return execution.syntaxError()
        }
        var expiryTime: ExpiryChange = options.words.contains(.keepsExpiry) ? .keep : .none
        if let unit = options.unit {
            guard let time = absoluteExpiryTime(execution, arguments[options.expiryIndex], unit) else { return }
            expiryTime = .at(time)
        }
        let keys: StrideTo<Int> = stride(from: 2, to: end, by: 2)
        // For KEEPTTL, the lookup removes expired keys, whose expiry time must not be kept.
        for index in keys where !options.words.isEmpty {
            let exists: Bool = execution.lookupWrite(arguments[index]) != nil
            if options.words.contains(exists ? .onlyIfAbsent : .onlyIfPresent) { return execution.reply.integer(0) }
        }
        for index in keys {
            execution.setString(arguments[index], arguments[index + 1], expiryTime: expiryTime)
            execution.notify(.string, "set", arguments[index])
            if options.unit != nil { execution.notify(.generic, "expire", arguments[index]) }
        }
        execution.reply.integer(1)
    }

    private static func setnx(_ execution: Execution) {
        if execution.lookupWrite(execution.arguments[1]) != nil { return execution.reply.integer(0) }
        execution.setString(execution.arguments[1], execution.arguments[2])
        execution.notify(.string, "set", execution.arguments[1])
        execution.reply.integer(1)
    }

    private static func setex(_ execution: Execution) { setWithExpiry(execution, .seconds) }

    private static func psetex(_ execution: Execution) { setWithExpiry(execution, .milliseconds) }

    private static func setWithExpiry(_ execution: Execution, _ unit: ExpiryUnit) {
        let arguments = execution.arguments
        guard let expiryTime = absoluteExpiryTime(execution, arguments[2], unit) else { return }
        execution.setString(arguments[1], arguments[3], expiryTime: .at(expiryTime))
        execution.notify(.string, "set", arguments[1])
        execution.notify(.generic, "expire", arguments[1])
        execution.reply.ok()
    }

    private static func getex(_ execution: Execution) {
        let arguments = execution.arguments
        let key = arguments[1]
        guard let options = SetOptions(arguments, from: 2, isSet: false) else { return execution.syntaxError() }
        guard let entry = execution.lookupRead(key) else { return execution.reply.null() }
        if !entry.isString { return execution.wrongType() }
        var expiryTime: Int64?
        if let unit = options.unit {
            expiryTime = absoluteExpiryTime(execution, arguments[options.expiryIndex], unit)
            if expiryTime == nil { return }
        }
        guard admitsReply(entry, isOnlyCopy: expiryTime ?? .max <= execution.expiryCutoff, execution) else { return }
        execution.replyString(entry)
        if let expiryTime {
            if expiryTime <= execution.expiryCutoff {
                execution.delete(key)
            } else {
                execution.setExpiry(key, expiryTime)
                execution.notify(.generic, "expire", key)
            }
        } else if options.words.contains(.persists), entry.expiryTime != nil {
            execution.setExpiry(key, nil)
            execution.notify(.generic, "persist", key)
        }
    }

    /// The expiry time, in milliseconds since 1970, that an argument specifies. Returns nil after replying with an error.
    static func absoluteExpiryTime(
        _ execution: Execution, _ argument: ByteView, _ unit: ExpiryUnit
    ) -> Int64? {
        guard var value = parseInteger(argument) else {
            execution.notInteger()
            return nil
        }
        if value <= 0 || (unit.isSeconds && value > Int64.max / 1000) {
            execution.invalidExpireTime()
            return nil
        }
        if unit.isSeconds { value *= 1000 }
        if unit.isRelative {
            if value > Int64.max - execution.nowMilliseconds {
                execution.invalidExpireTime()
                return nil
            }
            value += execution.nowMilliseconds
        }
        return value
    }
}
