/// Why an operation was refused. The document is unchanged.
package enum JSONError: Error, Equatable, Sendable {
    /// What is wrong with some input, and at which byte.
    case invalid(Input, String, offset: Int)
    /// JSON text has another encoding, and what shows that.
    case notUTF8(String)
    /// A regular expression uses a feature that Redis has and this module lacks.
    case unsupportedPattern(String)
    /// The limit, and its value.
    case exceeded(Limit, Int)
    case integerOverflow
    /// The result of a calculation is infinite or not a number.
    case notFinite
    /// A number is too large for a float format.
    case outOfRange(JSONFloatFormat)
    case indexOutOfRange
    /// A path that has to create a value does not name exactly one place.
    case pathNotStatic

    package enum Input: String, Sendable {
        case text = "JSON"
        case path = "JSON path"
        case pattern = "regular expression"
        case cbor = "CBOR"
        case encoding = "stored JSON document"
    }

    package enum Limit: String, Sendable {
        case depth = "nesting levels in a JSON document"
        case documentBytes = "bytes in a JSON document"
        case growthBytes = "bytes that the command may add to a JSON document"
        case numberBytes = "bytes in a JSON number"
        case outputBytes = "bytes of JSON text in a reply"
        case steps = "steps of work in a JSON command"
        case matches = "values that a JSON path selects"
        case pathBytes = "bytes in a JSON path"
        case pathDepth = "nesting levels in a filter or regular expression"
        case patternInstructions = "instructions in the regular expressions of a JSON path"
    }

    /// A sentence for an error reply, without an error code.
    package var message: String {
        switch self {
        case .invalid(let input, let problem, let offset): "invalid \(input.rawValue) at offset \(offset): \(problem)"
        case .notUTF8(let cause): "Couldn't parse as UTF-8 string: \(cause)"
        case .unsupportedPattern(let feature): "regular expressions don't support \(feature)"
        case .exceeded(let limit, let value): "exceeded the limit of \(value) \(limit.rawValue)"
        case .integerOverflow: "integer overflow: the result needs more than 64 bits"
        case .notFinite: "the result is not a finite number"
        case .outOfRange(let format): "value out of range for \(format.rawValue)"
        case .indexOutOfRange: "index out of bounds"
        case .pathNotStatic: "wrong static path: a path that creates a value may contain only names and indexes"
        }
    }
}
