import Base
import Database
import RESP

/// The arguments of HSETEX and HGETEX after the key. The options and the FIELDS block may come in any order.
struct HashFieldOptions {
    /// What happens to the TTLs of the fields.
    enum Expiry: Equatable {
        case keep, remove
        /// In milliseconds since 1970.
        case at(Int64)
    }

    /// The TTL option; nil if none was given.
    private(set) var expiry: Expiry?
    /// True for FXX, false for FNX, nil if neither was given.
    private(set) var requiresExisting: Bool?
    /// True for XX, false for NX, nil if neither was given.
    private(set) var requiresKey: Bool?
    /// The argument indexes of the fields, including the values of HSETEX.
    private(set) var fields: Range<Int> = 0..<0
    private let isSet: Bool

    /// Parses the arguments of HSETEX (`isSet`) or HGETEX. Returns nil after replying with an error.
    init?(_ execution: Execution, isSet: Bool) {
        self.isSet = isSet
        var index: Int = 2
        while index < execution.arguments.count {
            guard let next = parseOption(at: index, execution) else { return nil }
            index = next
        }
        if fields.isEmpty {
            execution.reply.error("ERR missing FIELDS argument")
            return nil
        }
    }

    /// Replies to a word that is no option.
    static func reject(_ word: ByteView, _ execution: Execution) {
        let text: ByteBuffer = ByteBuffer()
        text.append("ERR unknown argument: ")
        CommandTable.append(word, max: .max, to: text)
        execution.reply.error(text.view)
    }

    /// Parses one option. Returns the index after it, or nil after replying with an error.
    private mutating func parseOption(at index: Int, _ execution: Execution) -> Int? {
        let word: ByteView = execution.arguments[index]
        if word.equalsIgnoringCase("fields") { return parseFields(at: index, execution) }
        if isSet && (word.equalsIgnoringCase("fxx") || word.equalsIgnoringCase("fnx")) {
            if requiresExisting != nil { return fail("ERR Only one of FXX or FNX arguments can be specified", execution) }
            requiresExisting = word.equalsIgnoringCase("fxx")
            return index + 1
        }
        if isSet && (word.equalsIgnoringCase("xx") || word.equalsIgnoringCase("nx"))
            && execution.clusterVersion >= .optionsOfValkey9
        {
            if requiresKey == word.equalsIgnoringCase("nx") { return fail("ERR syntax error", execution) }
            requiresKey = word.equalsIgnoringCase("xx")
            return index + 1
        }
        let unit: ExpiryUnit? = ExpiryUnit(word)
        guard unit != nil || word.equalsIgnoringCase(isSet ? "keepttl" : "persist") else {
            HashFieldOptions.reject(word, execution)
            return nil
        }
        if expiry != nil {
            let last: String = isSet ? "KEEPTTL" : "PERSIST"
            execution.reply.error(text: "ERR Only one of EX, PX, EXAT, PXAT or \(last) arguments can be specified")
            return nil
        }
        guard let unit else {
            expiry = isSet ? .keep : .remove
            return index + 1
        }
        if index + 1 == execution.arguments.count { return fail("ERR missing expire time", execution) }
        guard let time = HashCommands.expiryTime(execution, at: index + 1, isRelative: unit.isRelative, isSeconds: unit.isSeconds)
        else { return nil }
        expiry = .at(time)
        return index + 2
    }

    private mutating func parseFields(at index: Int, _ execution: Execution) -> Int? {
        if !fields.isEmpty { return fail("ERR FIELDS keyword specified multiple times", execution) }
        if index + 1 == execution.arguments.count {
            execution.wrongArgumentCount()
            return nil
        }
        guard let count = execution.integerArgument(index + 1, in: 1...Int64(Int32.max), error: "ERR invalid number of fields")
        else { return nil }
        let end: Int = index + 2 + count * (isSet ? 2 : 1)
        if end > execution.arguments.count { return fail("ERR wrong number of arguments", execution) }
        fields = index + 2..<end
        return end
    }

    private func fail(_ error: StaticString, _ execution: Execution) -> Int? {
        execution.reply.error(error)
        return nil
    }
}
