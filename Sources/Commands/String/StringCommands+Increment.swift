import Base
import Database
import RESP

/// The options of INCREX. Each may come once, in any order.
struct IncrementOptions {
    enum Amount {
        case integer(Int64)
        case float(ExtendedFloat)
    }

    private(set) var amount: Amount?
    /// The bounds have the type of the amount, which may come after them.
    private(set) var lowerBoundIndex: Int?
    private(set) var upperBoundIndex: Int?
    private(set) var saturates: Bool = false
    /// ENX: an existing TTL stays.
    private(set) var keepsExistingExpiry: Bool = false
    private var lifetime: (unit: ExpiryUnit, index: Int)?
    private var persists: Bool = false

    /// Returns nil after replying with an error.
    init?(_ execution: Execution) {
        var index: Int = 2
        while index < execution.arguments.count {
            if parseFlag(execution.arguments[index]) {
                index += 1
                continue
            }
            if !parsePair(at: index, execution) { return nil }
            index += 2
        }
    }

    private mutating func parseFlag(_ word: ByteView) -> Bool {
        if !saturates && word.equalsIgnoringCase("saturate") {
            saturates = true
        } else if !keepsExistingExpiry && !persists && word.equalsIgnoringCase("enx") {
            keepsExistingExpiry = true
        } else if !keepsExistingExpiry && !persists && lifetime == nil && word.equalsIgnoringCase("persist") {
            persists = true
        } else {
            return false
        }
        return true
    }

    /// Parses an option with a value. Returns false after replying with an error.
    private mutating func parsePair(at index: Int, _ execution: Execution) -> Bool {
        func fail(_ error: StaticString) -> Bool {
            execution.reply.error(error)
            return false
        }
        if index + 1 == execution.arguments.count { return fail("ERR syntax error") }
        let (word, value): (ByteView, ByteView) = (execution.arguments[index], execution.arguments[index + 1])
        if amount == nil && word.equalsIgnoringCase("byint") {
            guard let number = parseInteger(value) else { return fail("ERR Increment is not an integer or out of range") }
            amount = .integer(number)
        } else if amount == nil && word.equalsIgnoringCase("byfloat") {
            guard let number = ExtendedFloat(text: value) else { return fail("ERR Increment is not a valid float") }
            if !number.isFinite { return fail("ERR BYFLOAT increment cannot be Infinity") }
            amount = .float(number)
        } else if lowerBoundIndex == nil && word.equalsIgnoringCase("lbound") {
            lowerBoundIndex = index + 1
        } else if upperBoundIndex == nil && word.equalsIgnoringCase("ubound") {
            upperBoundIndex = index + 1
        } else if lifetime == nil, !persists, let unit = ExpiryUnit(word) {
            lifetime = (unit, index + 1)
        } else {
            return fail("ERR syntax error")
        }
        return true
    }

    /// The requested change of the TTL, before ENX is applied. Returns nil after replying with an error.
    func expiry(_ execution: Execution) -> ExpiryChange? {
        if let (unit, index) = lifetime {
            return StringCommands.absoluteExpiryTime(execution, execution.arguments[index], unit).map(ExpiryChange.at)
        }
        if !keepsExistingExpiry { return persists ? ExpiryChange.none : ExpiryChange.keep }
        execution.reply.error("ERR ENX flag requires an expiration")
        return nil
    }
}

// INCREX (Redis 8.8): a counter with bounds and a TTL.
extension StringCommands {
    static let incrementDefinitions: [CommandDefinition] = [
        CommandDefinition(
            "increx",
            "key:k [BYINT integer:i | BYFLOAT float:d] [LBOUND lowerbound] [UBOUND upperbound] [SATURATE] "
                + "[\(ArgumentSyntax.lifetime) | PERSIST] [ENX]",
            arity: -2, [.write, .denyOOM, .fast], [.string], keys: [.key(1, [.readWrite, .access, .update])], group: .string,
            since: "8.8.0", complexity: "O(1)",
            summary: "Adds to a number within bounds, and optionally sets its TTL. Returns the value and the increment applied.",
            version: .seventh,
            body: .write(increx, reply: .short, work: .argumentsAndReply).polled(by: pollIncrex, argumentsMin: 4))
    ]

    private static func increx(_ execution: Execution) {
        guard let options = IncrementOptions(execution) else { return }
        switch options.amount ?? .integer(1) {
        case .integer(let amount): increment(by: amount, options, execution)
        case .float(let amount): increment(by: amount, options, execution)
        }
    }

    private static func increment<Number: CounterNumber>(by amount: Number, _ options: IncrementOptions, _ execution: Execution) {
        guard let increment = BoundedIncrement(amount, options, execution), var expiry = options.expiry(execution) else { return }
        let key: ByteView = execution.arguments[1]
        let entry: StoredKey? = execution.lookupWrite(key)
        guard let old: Number = number(in: entry, execution) else { return }
        guard let new = increment.applied(to: old) else { return reply(old, increment: Number.zero, execution.reply) }
        guard let applied = new.minus(old) else { return execution.reply.error(Number.incrementOverflowError) }
        let hadExpiry: Bool = entry?.expiryTime != nil
        if options.keepsExistingExpiry && hadExpiry { expiry = .keep }
        if case .at(let time) = expiry, time <= execution.expiryCutoff {
            execution.delete(key)
        } else {
            new.store(at: key, entry, expiry: expiry, execution)
            if case .at = expiry { execution.notify(.generic, "expire", key) }
            if case .none = expiry, hadExpiry { execution.notify(.generic, "persist", key) }
        }
        reply(new, increment: applied, execution.reply)
    }

    /// An increment that is refused.
    private static func pollIncrex(_ execution: Execution) -> Bool {
        guard let options = IncrementOptions(execution) else { return false }
        switch options.amount ?? .integer(1) {
        case .integer(let amount): return pollIncrement(by: amount, options, execution)
        case .float(let amount): return pollIncrement(by: amount, options, execution)
        }
    }

    private static func pollIncrement<Number: CounterNumber>(
        by amount: Number, _ options: IncrementOptions, _ execution: Execution
    )
        -> Bool
    {
        guard let increment = BoundedIncrement(amount, options, execution), options.expiry(execution) != nil else { return false }
        var entry: StoredKey?
        switch execution.polled(execution.arguments[1]) {
        case .needsLog: return false
        case .absent: break
        case .value(let found): entry = found
        }
        guard let old: Number = number(in: entry, execution), increment.applied(to: old) == nil else { return false }
        reply(old, increment: Number.zero, execution.reply)
        return true
    }

    /// An absent key counts as 0. Returns nil after replying with an error.
    private static func number<Number: CounterNumber>(in entry: StoredKey?, _ execution: Execution) -> Number? {
        guard let entry else { return Number.zero }
        if entry.isString { return Number(entry, execution) }
        execution.wrongType()
        return nil
    }

    private static func reply<Number: CounterNumber>(_ value: Number, increment: Number, _ reply: ReplyWriter) {
        reply.array(2)
        value.write(to: reply)
        increment.write(to: reply)
    }
}
