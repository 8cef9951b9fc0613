import Base

/// A value or a range that a field must have.
protocol Expectation {
    func admits(_ text: String) -> Bool
}

extension Expectation where Self: CustomStringConvertible {
    func admits(_ text: String) -> Bool { text == description }
}

extension String: Expectation {}
extension Int: Expectation {}
extension LogIndex: Expectation {}
extension Term: Expectation {}
extension NodeID: Expectation {}

extension Bool: Expectation {
    func admits(_ text: String) -> Bool { text == (self ? "1" : "0") }
}

/// The numbers from `low` through `high`. Decimal places are ignored.
struct Between: Expectation {
    let low: Int
    let high: Int

    init(_ low: Int, _ high: Int = .max) { (self.low, self.high) = (low, high) }

    /// A bound that holds only under a condition.
    init(_ low: Int, _ high: Int, if holds: Bool) { self.init(holds ? low : .min, holds ? high : .max) }

    func admits(_ text: String) -> Bool { Int(text.prefix { $0 != "." }).map { $0 >= low && $0 <= high } ?? false }
}

/// The names and values of a reply. A missing field reads as empty, or as -1.
struct Fields {
    var values: [String: String] = [:]

    subscript(name: String) -> String { values[name] ?? "" }
    func number(_ name: String) -> Int { Int(self[name]) ?? -1 }

    /// The value without its decimal point: seconds with 9 places read as nanoseconds.
    func digits(_ name: String) -> Int { Int(self[name].filter { $0 != "." }) ?? -1 }

    init() {}

    /// Items such as `name:value` or `name=value`.
    init(_ text: String, items: Unicode.Scalar, sides: Unicode.Scalar) {
        var text: String = text
        text.withUTF8 { bytes in
            let parts: [Slice<UnsafeBufferPointer<UInt8>>] = bytes.split(separator: UInt8(ascii: items))
            values.reserveCapacity(parts.count)
            for item in parts {
                guard let middle = item.firstIndex(of: UInt8(ascii: sides)) else { continue }
                values[String(decoding: item[..<middle], as: UTF8.self)] = String(
                    decoding: item[(middle + 1)...].dropLast(item.last == 0x0D ? 1 : 0), as: UTF8.self)
            }
        }
    }

    /// A reply of alternating names and values.
    init(_ reply: Reply) {
        let elements: [Reply] = reply.items
        for index in stride(from: 1, to: elements.count, by: 2) { values[elements[index - 1].plain] = elements[index].plain }
    }

    /// The columns of a field such as `db0:keys=1,expires=0`.
    func row(_ name: String) -> Fields { Fields(self[name], items: ",", sides: "=") }

    func names(withPrefix prefix: String) -> [String] { values.keys.filter { $0.utf8.starts(with: prefix.utf8) }.sorted() }

    /// JSON without white space, as paths such as `nodes.0.id`. `nodes.count` is the length of a list. Nil if it is malformed.
    init?(json: String) {
        var rest: ArraySlice<UInt8> = Array(json.utf8)[...]
        guard readValue(&rest, path: ""), rest.isEmpty else { return nil }
    }

    private mutating func readValue(_ rest: inout ArraySlice<UInt8>, path: String) -> Bool {
        func take(_ mark: Unicode.Scalar) -> Bool { rest.first == UInt8(ascii: mark) && rest.popFirst() != nil }
        func string() -> String? {
            guard take("\""), let end = rest.firstIndex(of: 0x22), rest[..<end].allSatisfy({ $0 >= 0x20 }) else { return nil }
            defer { rest = rest[(end + 1)...] }
            return String(decoding: rest[..<end], as: UTF8.self)
        }
        let isList: Bool = take("[")
        guard isList || take("{") else {
            if rest.first == 0x22 { return string().map { values[path] = $0 } != nil }
            let word: String = String(decoding: rest.prefix { !",]}".utf8.contains($0) }, as: UTF8.self)
            (rest, values[path]) = (rest.dropFirst(word.utf8.count), word)
            return word == "null" || Int(word) != nil
        }
        let prefix: String = path.isEmpty ? "" : path + "."
        var count: Int = 0
        while !take(isList ? "]" : "}") {
            guard count == 0 || take(","), let name = isList ? "\(count)" : string(), isList || take(":"),
                readValue(&rest, path: prefix + name)
            else { return false }
            count += 1
        }
        if isList { values[prefix + "count"] = "\(count)" }
        return true
    }
}

extension Reply {
    var items: [Reply] { if case .array(let elements) = self { elements } else { [] } }

    /// The reply as text in full: `-` marks an error, and brackets an array.
    var plain: String {
        switch self {
        case .simple(let bytes), .bulk(let bytes): String(decoding: bytes, as: UTF8.self)
        case .error(let bytes): "-" + String(decoding: bytes, as: UTF8.self)
        case .integer, .null: description
        case .array(let elements): "[" + elements.map(\.plain).joined(separator: " ") + "]"
        }
    }
}
