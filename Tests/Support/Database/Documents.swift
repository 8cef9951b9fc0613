import Base
import JSON

@testable import Database
@testable import TestSupport

/// JSON documents for the tests of the layers below the JSON commands.
enum Documents {
    /// An object with about 100 bytes for each of its `items`.
    static func records(_ count: Int) -> String {
        let items: [String] = (0..<count).map {
            #"{"id":\#(1000 + $0),"name":"User \#($0)","email":"u\#($0)@example.com","active":true,"score":4.5,"tags":["a","bc"]}"#
        }
        return #"{"n":0,"items":[\#(items.joined(separator: ","))]}"#
    }

    /// A DUMP payload as Redis writes it.
    static func payload(_ string: [UInt8], id: UInt64 = 0x45E2_5238_DF91_2C03) -> [UInt8] {
        ByteBuffer.bytes { buffer in
            buffer.append(Wire().byte(7, 0x81).bigEndian(id).byte(5).bytes)
            RDBWriter(buffer).length(string.count)
            buffer.append(string + [0])
            DumpPayload.appendFooter(to: buffer)
        }
    }

    static func restoring(_ key: String, _ text: String) -> [[UInt8]] {
        LogDriver.words("restore \(key) 0") + [payload(Array(text.utf8)), Array("replace".utf8)]
    }

    static func parse(_ text: String) throws -> JSONDocument {
        try Array(text.utf8).withView { try JSONDocument(text: $0, JSONContext(seed: 1)) }
    }

    static func text(of document: JSONDocument) -> String {
        var writer: JSONTextWriter = JSONTextWriter(document)
        return String(decoding: ByteBuffer.bytes { _ = writer.run(into: $0, limit: .max) }, as: UTF8.self)
    }
}

extension Execution {
    /// Changes the document at a key as a command does. Returns false if it was not stored.
    @discardableResult
    func changeJSON(_ key: String, at path: String, _ body: (inout JSONDocument, JSONPath, JSONContext) throws -> Void) throws
        -> Bool
    {
        // The last command's arguments and reply are gone.
        command = table.commands.first { $0.growthFactor == 0 } ?? command
        reply = .init(scratch, discards: true)
        defer { endCommand() }
        return try Array(key.utf8).withView { key in
            guard case .value(var document) = jsonToChange(at: key) else { return false }
            let context: JSONContext = makeJSONContext()
            try body(&document, try Array(path.utf8).withView { try JSONPath($0, context) }, context)
            return storeJSON(document, at: key)
        }
    }

    @discardableResult
    func setJSON(_ key: String, at path: String, to text: String) throws -> Bool {
        try changeJSON(key, at: path) { _ = try $0.set($1, to: Documents.parse(text), $2) }
    }

    func jsonText(_ key: String) -> String? { Array(key.utf8).withView { peek($0) }.flatMap(json).map(Documents.text) }
}
