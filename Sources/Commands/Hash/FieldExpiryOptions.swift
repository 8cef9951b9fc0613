import Base
import Database
import RESP

/// The arguments of HEXPIRE and its siblings after the time. The condition and the FIELDS block may come in any order.
struct FieldExpiryOptions {
    /// The options NX, XX, GT and LT.
    private struct Conditions: OptionSet {
        let rawValue: UInt8
        static let ifNone: Conditions = Conditions(rawValue: 1)
        static let ifAny: Conditions = Conditions(rawValue: 2)
        static let ifLater: Conditions = Conditions(rawValue: 4)
        static let ifEarlier: Conditions = Conditions(rawValue: 8)

        static func named(_ word: ByteView) -> Conditions? {
            if word.equalsIgnoringCase("nx") { return .ifNone }
            if word.equalsIgnoringCase("xx") { return .ifAny }
            if word.equalsIgnoringCase("gt") { return .ifLater }
            return word.equalsIgnoringCase("lt") ? .ifEarlier : nil
        }

        /// Valkey allows XX with GT or LT, and replicates that to a live import.
        var areCompatible: Bool { rawValue.nonzeroBitCount <= 1 || self == [.ifAny, .ifLater] || self == [.ifAny, .ifEarlier] }
    }

    private static let countError: StaticString = "ERR Parameter `numFields` should be greater than 0"

    /// The argument indexes of the fields.
    private(set) var fields: Range<Int> = 0..<0
    private var conditions: Conditions = []

    /// Returns nil after replying with an error.
    init?(_ execution: Execution) {
        if execution.clusterVersion < .freeFieldExpiryOrder {
            conditions = Conditions.named(execution.arguments[3]) ?? []
            guard let found = HashCommands.fields(execution, at: conditions.isEmpty ? 3 : 4, Self.countError) else { return nil }
            fields = found
            return
        }
        var index: Int = 3
        while index < execution.arguments.count {
            guard let next = parseOption(at: index, execution) else { return nil }
            index = next
        }
        if fields.isEmpty || !conditions.areCompatible {
            execution.reply.error(fields.isEmpty ? "ERR missing FIELDS argument" : "ERR Multiple condition flags specified")
            return nil
        }
    }

    /// Parses one option. Returns the index after it, or nil after replying with an error.
    private mutating func parseOption(at index: Int, _ execution: Execution) -> Int? {
        func fail(_ error: StaticString) -> Int? {
            execution.reply.error(error)
            return nil
        }
        let word: ByteView = execution.arguments[index]
        if let condition = Conditions.named(word) {
            conditions.insert(condition)
            return index + 1
        }
        if !word.equalsIgnoringCase("fields") {
            HashFieldOptions.reject(word, execution)
            return nil
        }
        if !fields.isEmpty { return fail("ERR FIELDS keyword specified multiple times") }
        if index + 2 >= execution.arguments.count { return fail("ERR FIELDS requires at least numfields and one field argument") }
        guard let count = execution.integerArgument(index + 1, in: 1...Int64(Int32.max), error: Self.countError) else {
            return nil
        }
        if index + 2 + count > execution.arguments.count { return fail("ERR wrong number of arguments") }
        fields = index + 2..<index + 2 + count
        return fields.upperBound
    }

    /// Whether a field may get a new expiry time. A field without one counts as having an infinite one.
    func allows(_ expiryTime: Int64, replacing current: @autoclosure () -> Int64?) -> Bool {
        if conditions.isEmpty { return true }
        guard let current = current() else { return conditions.isDisjoint(with: [.ifAny, .ifLater]) }
        if conditions.contains(.ifLater) { return expiryTime > current }
        return conditions.contains(.ifEarlier) ? expiryTime < current : !conditions.contains(.ifNone)
    }
}
