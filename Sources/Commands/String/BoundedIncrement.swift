import Base
import Database
import RESP

/// The numbers that INCREX counts with: integers, or with BYFLOAT those of INCRBYFLOAT.
protocol CounterNumber {
    static var zero: Self { get }
    /// The default bounds.
    static var lowest: Self { get }
    static var highest: Self { get }
    /// Completes an error about an argument, such as "LBOUND is ".
    static var invalidText: String { get }
    /// The error for a saturation whose increment is too large for this type.
    static var incrementOverflowError: StaticString { get }

    init?(text: ByteView)
    /// Reads a string. Returns nil after replying with an error.
    init?(_ entry: StoredKey, _ execution: Execution)

    func isLess(than other: Self) -> Bool
    /// Nil on overflow.
    func plus(_ other: Self) -> Self?
    func minus(_ other: Self) -> Self?

    /// Stores the number and publishes its event. `entry` is the result of `lookupWrite`.
    func store(at key: ByteView, _ entry: StoredKey?, expiry: ExpiryChange, _ execution: Execution)
    func write(to reply: ReplyWriter)
}

/// The arithmetic of INCREX: an increment whose result must lie within bounds.
struct BoundedIncrement<Number: CounterNumber> {
    let amount: Number
    private let lowerBound: Number
    private let upperBound: Number
    private let saturates: Bool

    /// Parses the bounds. Returns nil after replying with an error.
    init?(_ amount: Number, _ options: IncrementOptions, _ execution: Execution) {
        func bound(_ name: StaticString, at index: Int?, or fallback: Number) -> Number? {
            guard let index else { return fallback }
            if let number = Number(text: execution.arguments[index]) { return number }
            execution.reply.error(text: "ERR \(name) is \(Number.invalidText)")
            return nil
        }
        guard let lower = bound("LBOUND", at: options.lowerBoundIndex, or: Number.lowest),
            let upper = bound("UBOUND", at: options.upperBoundIndex, or: Number.highest)
        else { return nil }
        if upper.isLess(than: lower) {
            execution.reply.error("ERR LBOUND can't be greater than UBOUND")
            return nil
        }
        self.amount = amount
        lowerBound = lower
        upperBound = upper
        saturates = options.saturates
    }

    /// The new value; nil if the increment is refused.
    func applied(to value: Number) -> Number? {
        let bound: Number
        if let sum = value.plus(amount) {
            if !sum.isLess(than: lowerBound) && !upperBound.isLess(than: sum) { return sum }
            bound = sum.isLess(than: lowerBound) ? lowerBound : upperBound
        } else {
            bound = amount.isLess(than: Number.zero) ? lowerBound : upperBound
        }
        return saturates ? bound : nil
    }
}

extension Int64: CounterNumber {
    static var lowest: Int64 { .min }
    static var highest: Int64 { .max }
    static var invalidText: String { "not an integer or out of range" }
    static var incrementOverflowError: StaticString { "ERR applied increment would overflow" }

    init?(text: ByteView) {
        guard let number = parseInteger(text) else { return nil }
        self = number
    }

    init?(_ entry: StoredKey, _ execution: Execution) {
        guard let number = entry.integer ?? parseInteger(entry.bytes) else {
            execution.notInteger()
            return nil
        }
        self = number
    }

    func isLess(than other: Int64) -> Bool { self < other }
    func plus(_ other: Int64) -> Int64? { Int64(exactly: Int128(self) + Int128(other)) }
    func minus(_ other: Int64) -> Int64? { Int64(exactly: Int128(self) - Int128(other)) }

    func store(at key: ByteView, _ entry: StoredKey?, expiry: ExpiryChange, _ execution: Execution) {
        if case .keep = expiry {
            execution.updateInteger(key, entry: entry, to: self)
        } else {
            execution.setInteger(key, self, expiryTime: expiry)
        }
        execution.notify(.string, "incrby", key)
    }

    func write(to reply: ReplyWriter) { reply.integer(self) }
}

extension ExtendedFloat: CounterNumber {
    static var lowest: ExtendedFloat { greatestFinite.negated }
    static var highest: ExtendedFloat { greatestFinite }
    static var invalidText: String { "not a valid float" }
    static var incrementOverflowError: StaticString { "ERR applied increment would be Infinity" }

    init?(_ entry: StoredKey, _ execution: Execution) {
        guard let number = entry.integer.map({ ExtendedFloat($0) }) ?? ExtendedFloat(text: entry.bytes) else {
            execution.notFloat()
            return nil
        }
        if !number.isFinite {
            execution.reply.error("ERR value cannot be Infinity")
            return nil
        }
        self = number
    }

    func isLess(than other: ExtendedFloat) -> Bool { rank < other.rank }

    func plus(_ other: ExtendedFloat) -> ExtendedFloat? {
        let sum: ExtendedFloat = self + other
        return sum.isFinite ? sum : nil
    }

    func minus(_ other: ExtendedFloat) -> ExtendedFloat? { plus(other.negated) }

    func store(at key: ByteView, _ entry: StoredKey?, expiry: ExpiryChange, _ execution: Execution) {
        let text: ByteBuffer = ByteBuffer(capacity: 64)
        appendText(to: text)
        execution.charge(bytes: text.count)
        execution.setString(key, text.view, form: .plain, expiryTime: expiry)
        execution.notify(.string, "incrbyfloat", key)
    }

    /// In RESP3 it is a double, with more digits than a `Double` has.
    func write(to reply: ReplyWriter) {
        if reply.discards { return }
        let text: ByteBuffer = ByteBuffer(capacity: 64)
        if reply.version == .two {
            appendText(to: text)
            return reply.bulk(text.view)
        }
        text.append(",")
        appendText(to: text)
        text.append("\r\n")
        reply.preformatted(text.view)
    }
}
