import Base
import Database
import RESP
import Structures

/// A BY or GET pattern of SORT. It maps an element to a key, or to a field of a hash.
struct SortPattern {
    /// Whether the pattern is `#`, which stands for the element itself.
    let isElement: Bool
    /// The parts of the key name around the element; nil if the pattern has no `*` and so names no key.
    private let name: (prefix: ByteView, suffix: ByteView)?
    /// The hash field after `->`, if any.
    private let field: ByteView?

    /// Parses a pattern as C's string functions do: the search stops at a zero byte.
    init(_ text: ByteView) {
        isElement = text.count == 1 && text[0] == UInt8(ascii: "#")
        let searched = text.slice(0, text.firstIndex(of: 0) ?? text.count)
        guard let star = searched.firstIndex(of: UInt8(ascii: "*")) else {
            name = nil
            field = nil
            return
        }
        let arrow = SortPattern.arrow(in: searched, from: star + 1)
        // A trailing `->` is part of the name.
        if let arrow, arrow + 2 < searched.count {
            name = (text.slice(0, star), text.slice(star + 1, arrow - star - 1))
            field = text.dropFirst(arrow + 2)
        } else {
            name = (text.slice(0, star), text.dropFirst(star + 1))
            field = nil
        }
    }

    private static func arrow(in text: ByteView, from start: Int) -> Int? {
        var index = start
        while let dash = text.firstIndex(of: UInt8(ascii: "-"), from: index) {
            if dash + 1 < text.count && text[dash + 1] == UInt8(ascii: ">") { return dash }
            index = dash + 1
        }
        return nil
    }

    /// Whether a pattern has a star.
    static func hasStar(_ text: ByteView) -> Bool {
        text.slice(0, text.firstIndex(of: 0) ?? text.count).firstIndex(of: UInt8(ascii: "*")) != nil
    }

    /// The key that the pattern names for an element, in `buffer`; nil if it names none.
    func key(for element: PackedElement, _ buffer: ByteBuffer) -> ByteView? {
        guard let name else { return nil }
        buffer.removeAll()
        buffer.append(name.prefix)
        element.withBytes { buffer.append($0) }
        buffer.append(name.suffix)
        return buffer.view
    }

    /// The value that the pattern selects for an element; nil if the key or field is absent or has another type. Valid until the
    /// next change.
    func value(for element: PackedElement, _ execution: Execution, _ buffer: ByteBuffer) -> PackedElement? {
        if isElement { return element }
        guard let key = key(for: element, buffer), let entry = execution.lookupRead(key) else { return nil }
        guard let field else {
            if let integer = entry.integer { return PackedElement(integer: integer) }
            return entry.isString ? PackedElement(raw: entry.bytes) : nil
        }
        guard entry.type == .hash else { return nil }
        return entry.value(ofField: field, seed: execution.keyspace.seed)
    }
}
