import Base
import Client
import JSON

extension JSONValue {
    /// Parses JSON text. A failure has the position and the expected token.
    package init(_ bytes: [UInt8]) throws(Failure) {
        let result: Result<JSONDocument, JSONError> = bytes.withView { text in
            Result { () throws(JSONError) in try JSONDocument(text: text, JSONContext(seed: 0)) }
        }
        let document: JSONDocument = try result.mapError { Failure($0.message) }.get()
        self = withExtendedLifetime(document) { JSONValue(node: document.root) }
    }

    private init(node: JSONNode) {
        switch node.type {
        case .null: self = .null
        case .boolean: self = .bool(node.boolean == true)
        case .string: self = .string(node.withBytes { $0.text })
        case .array: self = .array(node.children.map { JSONValue(node: $0.value) })
        case .object: self = .object(node.children.map { Member($0.name.withBytes { $0.text }, JSONValue(node: $0.value)) })
        case .integer, .number:
            let digits = ByteBuffer()
            node.number?.appendText(to: digits)
            self = .number(digits.view.text)
        }
    }
}
