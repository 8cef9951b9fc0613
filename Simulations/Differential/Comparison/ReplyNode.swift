import Base
import RESP

/// A parsed reply that keeps every distinguishing byte. Unlike `RESP.Reply`, it tells apart the two nulls of RESP2 and different
/// spellings of a number.
package struct ReplyNode: Equatable, Sendable {
    /// The first byte: `+ - : $ * _ , # % ~ …`.
    package var type: UInt8
    /// The text of a status, error, number or string.
    package var text: [UInt8] = []
    /// The elements. For a map, keys and values alternate.
    package var elements: [ReplyNode] = []
    /// `$-1` and `*-1`.
    package var isNull = false

    /// Parses a reply; nil unless the bytes are exactly one complete reply.
    package init?(_ bytes: [UInt8]) {
        var position = 0
        guard let node = ReplyNode(bytes, &position), position == bytes.count else { return nil }
        self = node
    }

    /// A bulk string.
    init(text: Word) {
        type = UInt8(ascii: "$")
        self.text = text
    }

    /// An array.
    init(elements: [ReplyNode]) {
        type = UInt8(ascii: "*")
        self.elements = elements
    }

    private init?(_ bytes: [UInt8], _ position: inout Int) {
        guard position < bytes.count, let end = bytes[position...].firstIndex(of: 0x0D), end + 1 < bytes.count else { return nil }
        type = bytes[position]
        let line = Array(bytes[(position + 1)..<end])
        position = end + 2
        switch type {
        case UInt8(ascii: "$"), UInt8(ascii: "="), UInt8(ascii: "!"):
            guard let count = line.withView({ parseInteger($0) }).map({ Int($0) }), count < bytes.count else { return nil }
            isNull = count < 0
            if isNull { return }
            guard position + count + 2 <= bytes.count else { return nil }
            text = Array(bytes[position..<(position + count)])
            position += count + 2
        case UInt8(ascii: "*"), UInt8(ascii: "~"), UInt8(ascii: ">"), UInt8(ascii: "%"):
            guard let count = line.withView({ parseInteger($0) }).map({ Int($0) }) else { return nil }
            isNull = count < 0
            for _ in 0..<max(0, type == UInt8(ascii: "%") ? count * 2 : count) {
                guard let element = ReplyNode(bytes, &position) else { return nil }
                elements.append(element)
            }
        default:
            text = line
            isNull = type == UInt8(ascii: "_")
        }
    }

    /// Whether this is an error.
    package var isError: Bool { type == UInt8(ascii: "-") || type == UInt8(ascii: "!") }
    /// Whether this is a non-null array, set, push or map.
    package var isAggregate: Bool { "*~>%".utf8.contains(type) && !isNull }
    /// The value of an integer reply.
    package var integer: Int64? { type == UInt8(ascii: ":") ? text.withView { parseInteger($0) } : nil }
    /// The numeric value of a string or double.
    package var number: Double? {
        if type == UInt8(ascii: ",") || type == UInt8(ascii: "$"), !isNull { return text.withView { parseDouble($0) } }
        return nil
    }

    /// The reply in a format like redis-cli's, but with the RESP type of each element.
    package var description: String { lines(indent: "").joined(separator: "\n") }

    private func lines(indent: String) -> [String] {
        let own = String(UnicodeScalar(type))
        if isNull { return [indent + own + (type == UInt8(ascii: "_") ? "" : "-1")] }
        guard isAggregate else {
            return [indent + own + (type == UInt8(ascii: "$") ? text.literal : String(decoding: text, as: UTF8.self))]
        }
        let shown = elements.prefix(40).flatMap { $0.lines(indent: indent + "  ") }
        let rest = elements.count > 40 ? [indent + "  … \(elements.count - 40) more"] : []
        return [indent + own + "\(type == UInt8(ascii: "%") ? elements.count / 2 : elements.count)"] + shown + rest
    }
}

// The structure of aggregates.
extension ReplyNode {
    struct Pair: Equatable {
        let key: ReplyNode
        let value: ReplyNode
        var name: String { String(decoding: key.text, as: UTF8.self) }
    }

    /// The elements in groups of `count`, without an incomplete one.
    func chunks(of count: Int) -> [[ReplyNode]] {
        stride(from: 0, through: elements.count - count, by: count).map { Array(elements[$0..<($0 + count)]) }
    }

    /// The pairs of a map, or of an array in which keys and values alternate.
    var pairs: [Pair] { chunks(of: 2).map { Pair(key: $0[0], value: $0[1]) } }

    subscript(name: String) -> ReplyNode? { pairs.first { $0.key.text == name.word }?.value }

    /// Whether both have the same type and number of elements.
    func hasSameShape(as other: ReplyNode) -> Bool {
        type == other.type && isNull == other.isNull && elements.count == other.elements.count
    }

    func hasSameElements(as other: ReplyNode) -> Bool {
        func sorted(_ node: ReplyNode) -> [ReplyNode] { node.elements.sorted { $0.text.lexicographicallyPrecedes($1.text) } }
        return isAggregate && sorted(self) == sorted(other)
    }

    func hasSamePairs(as other: ReplyNode) -> Bool {
        func sorted(_ node: ReplyNode) -> [Pair] { node.pairs.sorted { $0.key.text.lexicographicallyPrecedes($1.key.text) } }
        return isAggregate && hasSameShape(as: other) && elements.count % 2 == 0 && sorted(self) == sorted(other)
    }
}
