/// The result of a command, in both of its forms. Programs depend on the fields, while the wording of the text is free.
package struct Report {
    package var fields: Fields
    /// Whole lines.
    package var text: String

    package init(_ fields: Fields, text: String) {
        self.fields = fields
        self.text = text
    }

    package func print(asJSON: Bool) { Console.output(asJSON ? fields.line : text) }
}

/// Named values in a fixed order: a JSON object, and also a table's row if some of the values are `Column`s.
///
///     let row: Fields = ["id": Column("NODE", id), "leads": isLeader, "bytes": Column("DATA", bytes: size)]
///
/// A nil value is null. A column with a nil name is only in the table.
package struct Fields: ExpressibleByDictionaryLiteral, JSONConvertible {
    package typealias Value = (any JSONConvertible)?

    private var entries: [(name: String?, value: Value)]

    package init(dictionaryLiteral entries: (String?, Value)...) { self.entries = entries }

    /// For names that are data.
    package init(_ pairs: [(String, some JSONConvertible)]) { entries = pairs.map { ($0.0, $0.1) } }

    package static func + (first: Fields, second: Fields) -> Fields {
        var all: Fields = first
        all += second
        return all
    }

    package static func += (first: inout Fields, second: Fields) { first.entries += second.entries }

    package var json: JSONValue {
        .object(entries.compactMap { entry in entry.name.map { JSONValue.Member($0, entry.value?.json ?? .null) } })
    }

    /// The object as one line of output.
    package var line: String { json.text + "\n" }

    package var names: [String] { entries.compactMap(\.name) }
    package var columns: [Column] { entries.compactMap { $0.value as? Column } }

    /// Converts a name of the protocol, such as "commit-index", to that of a field: "commitIndex".
    package static func camelCase(_ name: String) -> String {
        let words: [Substring] = name.split(separator: "-")
        return words.enumerated().map { $0 == 0 ? String($1) : $1.prefix(1).uppercased() + $1.dropFirst() }.joined()
    }
}

/// A field's value that is also a cell of a table.
package struct Column: JSONConvertible {
    package let heading: String
    package let json: JSONValue
    package let text: String

    /// - Parameters:
    ///   - text: the cell, if it is not just the value.
    ///   - absent: the cell for a nil value.
    package init(_ heading: String, _ value: Fields.Value, text: String? = nil, absent: String = "-") {
        self.heading = heading
        json = value?.json ?? .null
        switch json {
        case .null: self.text = text ?? absent
        case .bool(let isTrue): self.text = text ?? (isTrue ? "yes" : "no")
        default: self.text = text ?? json.string ?? json.text
        }
    }

    /// A size, which the table shows in binary units.
    package init(_ heading: String, bytes: Int?) { self.init(heading, bytes, text: bytes.map { byteSize(Int64($0)) }) }
}

extension String {
    /// For a field that is null, not empty, if there is nothing to say.
    package var nilIfEmpty: String? { isEmpty ? nil : self }
}
