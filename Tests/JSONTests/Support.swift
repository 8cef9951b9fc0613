import Base
import JSON
import Testing

@testable import TestSupport

func parse(_ text: String, _ context: JSONContext = JSONContext(seed: 1)) throws -> JSONDocument {
    try Array(text.utf8).withView { try JSONDocument(text: $0, context) }
}

func parsePath(_ text: String, _ context: JSONContext = JSONContext(seed: 1)) throws -> JSONPath {
    try Array(text.utf8).withView { try JSONPath($0, context) }
}

func written(_ item: JSONTextWriter.Item, style: JSONTextStyle = JSONTextStyle(), _ context: JSONContext = JSONContext(seed: 1))
    throws -> String
{
    let buffer: ByteBuffer = ByteBuffer()
    try JSONTextWriter.write(item, style: style, to: buffer, context)
    return buffer.view.text
}

func limited(_ change: (inout JSONLimits) -> Void) -> JSONContext {
    var limits: JSONLimits = JSONLimits()
    change(&limits)
    return JSONContext(seed: 1, limits: limits)
}

/// The text that `body` returns, or the message of its error.
func outcome(_ body: () throws -> String) -> String {
    do { return try body() } catch { return (error as? JSONError)?.message ?? "\(error)" }
}

/// Checks a table with lines of the form `input => expected`, in which `…` stands for any text.
func expectTable(
    _ table: String, fileID: String = #fileID, filePath: String = #filePath, line: Int = #line, _ body: (String) throws -> String
) {
    for row in table.split(separator: "\n") {
        let columns: [String] = row.split(separator: " => ", omittingEmptySubsequences: false).map(String.init)
        let result: String = outcome { try body(columns[0]) }
        if !result.fits(columns[1]) { expectEqual(result, columns[1], "\(row)", fileID: fileID, filePath: filePath, line: line) }
    }
}

func bytes(hex: String) -> [UInt8] { hex.split(separator: " ").compactMap { UInt8($0, radix: 16) } }

func list(_ count: Int, _ element: (Int) -> String) -> String { (0..<count).map(element).joined(separator: ",") }

func nested(_ depth: Int) -> String { String(repeating: "[", count: depth) + String(repeating: "]", count: depth) }

extension JSONDocument {
    var text: String { outcome { try written(.value(root)) } }

    var encoding: [UInt8] {
        let buffer: ByteBuffer = ByteBuffer()
        appendEncoding(0..<encodedBytes, to: buffer)
        return buffer.view.array
    }

    init(loading encoding: [UInt8], sliceBytes: Int) throws {
        let loader: JSONLoader = JSONLoader(seed: 2)
        for start in stride(from: 0, to: encoding.count, by: sliceBytes) {
            try encoding.withView { try loader.append($0.slice(start, min(sliceBytes, encoding.count - start))) }
        }
        self = try loader.finish()
    }

    func get(_ text: String, _ context: JSONContext = JSONContext(seed: 1)) throws -> String {
        try written(.array(select(parsePath(text, context), context)), context)
    }

    /// Runs a command such as `set $.a 1`, and returns its results with `-` for nil.
    @discardableResult
    mutating func run(_ command: String, _ context: JSONContext = JSONContext(seed: 1)) throws -> String {
        let words: [String] = command.split(separator: " ").map(String.init)
        let path: JSONPath = try parsePath(words[1], context)
        let values: [JSONDocument] = try words[2...].map { try parse($0, context) }
        let numbers: [Int] = words[2...].compactMap { Int($0) }
        func joined<Result>(_ results: [Result?], _ text: (Result) -> String = { "\($0)" }) -> String {
            results.map { $0.map(text) ?? "-" }.joined(separator: ",")
        }
        func calculated(_ arithmetic: JSONArithmetic) throws -> String {
            joined(try calculate(path, arithmetic, values[0].root.number ?? .integer(0), context)) { number in
                let buffer: ByteBuffer = ByteBuffer()
                number.appendText(to: buffer)
                return buffer.view.text
            }
        }
        switch words[0] {
        case "set": return String(try set(path, to: values[0], context))
        case "setnx": return String(try set(path, to: values[0], when: .ifAbsent, context))
        case "setxx": return String(try set(path, to: values[0], when: .ifPresent, context))
        case "merge": return String(try merge(path, patch: values[0], context))
        case "del":
            let deletion: Deletion = try delete(path, context)
            return "\(deletion.count)" + (deletion.removesKey ? "+key" : "")
        case "clear": return String(try clear(path, context))
        case "toggle": return joined(try toggle(path, context))
        case "add": return try calculated(.add)
        case "multiply": return try calculated(.multiply)
        case "power": return try calculated(.power { $1 == 0.5 ? $0.squareRoot() : 1 / $0 })
        case "strappend": return joined(try appendString(path, values[0], context))
        case "append": return joined(try insert(path, values, context))
        case "insert": return joined(try insert(path, Array(values[1...]), at: numbers[0], context))
        case "trim": return joined(try trim(path, start: numbers[0], stop: numbers[1], context))
        case "pop":
            return joined(try pop(path, at: numbers[0], context)) {
                if case .element(let value) = $0 { value.text } else { "empty" }
            }
        case "index":
            return joined(
                try select(path, context).map {
                    try $0.firstIndex(of: values[2].root, start: numbers[0], stop: numbers[1], context)
                })
        default: return try select(path, context).map { "\($0.type):\($0.count)" }.joined(separator: ",")
        }
    }
}
