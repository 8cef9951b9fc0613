import RESP

/// Writes JSON (RFC 8259).
package enum JSON {
    /// An object from names and already encoded values.
    package static func object(_ fields: [(String, String)]) -> String {
        "{" + fields.map { string($0.0) + ":" + $0.1 }.joined(separator: ",") + "}"
    }

    /// An array of already encoded values.
    package static func list(_ values: [String]) -> String { "[" + values.joined(separator: ",") + "]" }

    /// A string with its quotes.
    package static func string(_ text: String) -> String {
        var out = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": out += "\\\""
            case "\\": out += "\\\\"
            case "\n": out += "\\n"
            case "\r": out += "\\r"
            case "\t": out += "\\t"
            case _ where scalar.value < 0x20:
                let digits = String(scalar.value, radix: 16)
                out += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: out.unicodeScalars.append(scalar)
            }
        }
        return out + "\""
    }

    /// A number, or null for NaN and infinity.
    package static func number(_ value: Double) -> String { value.isFinite ? formatDouble(value) : "null" }

    /// Encodes a non-aggregate reply as a JSON value.
    package static func value(_ reply: Reply) -> String {
        switch reply {
        case .integer(let value): "\(value)"
        case .double(let value): number(value)
        case .boolean(let value): value ? "true" : "false"
        default: reply.text.map { string($0) } ?? "null"
        }
    }

    /// A reply including its nested elements. Map keys become strings, and attributes are dropped.
    package static func document(_ reply: Reply) -> String {
        switch reply {
        case .array(let elements), .set(let elements), .push(let elements):
            "[" + elements.map { document($0) }.joined(separator: ",") + "]"
        case .map(let pairs):
            object(pairs.map { ($0.key.text ?? document($0.key), document($0.value)) })
        case .attributed(_, let reply): document(reply)
        case .null: "null"
        default: value(reply)
        }
    }

    /// Converts a name such as "commit-index" to "commitIndex".
    package static func camelCase(_ name: String) -> String {
        let words = name.split(separator: "-")
        return words.enumerated().map { $0 == 0 ? String($1) : $1.prefix(1).uppercased() + $1.dropFirst() }.joined()
    }
}
