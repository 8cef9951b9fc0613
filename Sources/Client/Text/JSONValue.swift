import Base

/// A JSON value (RFC 8259), for `--json` and `cluster.json`.
package enum JSONValue: Equatable, Sendable {
    case null
    case bool(Bool)
    /// The number as it is written, which keeps trailing zeros and all 64 bits.
    case number(String)
    case string(String)
    case array([JSONValue])
    /// Members keep their order in the text.
    case object([Member])

    /// A name and its value.
    package struct Member: Equatable, Sendable {
        package var name: String
        package var value: JSONValue
        package init(_ name: String, _ value: JSONValue) {
            self.name = name
            self.value = value
        }
    }

    /// An object's value for a name. If the name is duplicated, the last value wins.
    package subscript(name: String) -> JSONValue? {
        guard case .object(let members) = self else { return nil }
        return members.last { $0.name == name }?.value
    }

    package var string: String? { if case .string(let value) = self { value } else { nil } }
    package var integer: Int? { if case .number(let text) = self { Int(text) } else { nil } }
    package var array: [JSONValue]? { if case .array(let values) = self { values } else { nil } }

    /// The value without any white space.
    package var text: String {
        switch self {
        case .null: "null"
        case .bool(let value): value ? "true" : "false"
        case .number(let text): text
        case .string(let value): value.quotedAsJSON()
        case .array(let values): "[" + values.map(\.text).joined(separator: ",") + "]"
        case .object(let members):
            "{" + members.map { "\($0.name.quotedAsJSON()):\($0.value.text)" }.joined(separator: ",") + "}"
        }
    }

    /// The value with each element and member on a line of its own.
    package func prettyText(indent: String = "") -> String {
        func list(_ open: String, _ lines: [String], _ close: String) -> String {
            if lines.isEmpty { return open + close }
            return "\(open)\n" + lines.map { "\(indent)  \($0)" }.joined(separator: ",\n") + "\n\(indent)\(close)"
        }
        switch self {
        case .array(let values): return list("[", values.map { $0.prettyText(indent: indent + "  ") }, "]")
        case .object(let members):
            return list("{", members.map { "\($0.name.quotedAsJSON()): \($0.value.prettyText(indent: indent + "  "))" }, "}")
        default: return text
        }
    }

}
