import Base
import RESP

/// A type with one JSON form, which is the same in all reports.
package protocol JSONConvertible {
    var json: JSONValue { get }
}

/// An integer or an identifier whose description is a JSON number.
package protocol JSONInteger: JSONConvertible, CustomStringConvertible {}

/// A type whose description is a JSON string.
package protocol JSONString: JSONConvertible, CustomStringConvertible {}

extension JSONInteger {
    package var json: JSONValue { .number(description) }
}

extension JSONString {
    package var json: JSONValue { .string(description) }
}

// `UInt8` is left out, so that the bytes of a key can't become an array of numbers by mistake.
extension Int: JSONInteger {}
extension Int32: JSONInteger {}
extension Int64: JSONInteger {}
extension UInt32: JSONInteger {}
extension UInt64: JSONInteger {}
extension NodeID: JSONInteger {}
extension GroupID: JSONInteger {}
extension Incarnation: JSONInteger {}
extension LogIndex: JSONInteger {}
extension Term: JSONInteger {}

extension String: JSONString {}
extension Address: JSONString {}
extension ClusterID: JSONString {}

extension JSONValue: JSONConvertible {
    package var json: JSONValue { self }
}

extension Bool: JSONConvertible {
    package var json: JSONValue { .bool(self) }
}

extension Double: JSONConvertible {
    /// The shortest exact form, or null for NaN and infinity.
    package var json: JSONValue { isFinite ? .number(formatDouble(self)) : .null }
}

extension WallTime: JSONConvertible {
    package var json: JSONValue { milliseconds.json }
}

extension Array: JSONConvertible where Element: JSONConvertible {
    package var json: JSONValue { .array(map(\.json)) }
}

extension Reply: JSONConvertible {
    /// Map keys become strings, and attributes are dropped.
    package var json: JSONValue {
        switch self {
        case .integer(let value): value.json
        case .double(let value): value.json
        case .boolean(let value): value.json
        case .array(let elements), .set(let elements), .push(let elements): elements.json
        case .map(let pairs): .object(pairs.map { JSONValue.Member($0.key.text ?? $0.key.json.text, $0.value.json) })
        case .attributed(_, let reply): reply.json
        default: text?.json ?? .null
        }
    }
}

/// A JSON number with a fixed count of decimals, or null.
package func decimal(_ value: Double?, _ digits: Int) -> JSONValue {
    guard let value, value.isFinite else { return .null }
    return .number(fixed(value, digits))
}
