import Base
import Lua
import RESP

/// Converts a command's reply to Lua values, as Redis documents it. A status becomes a table with `ok`, an error a table with
/// `err`, and null becomes `false` (`nil` in RESP3). The other RESP3 types become tables with a field named after the type.
struct LuaValueReader {
    let bytes: ByteView
    let heap: Heap
    let names: LuaNames
    private var offset = 0

    init(bytes: ByteView, heap: Heap, names: LuaNames) {
        self.bytes = bytes
        self.heap = heap
        self.names = names
    }

    /// The next value. The reply comes from this node, so it is complete and not deeply nested.
    mutating func next() throws(Failure) -> Value {
        guard let end = bytes.firstIndex(of: 0x0D, from: offset) else {
            unreachable("every line of a reply is terminated")
        }
        let type = bytes[offset]
        let line = bytes.slice(offset + 1, end - offset - 1)
        offset = end + 2
        switch type {
        case UInt8(ascii: "$"):
            let count = count(line)
            return count < 0 ? .false : string(count)
        case UInt8(ascii: ":"): return Value(Double(parseInteger(line) ?? 0))
        case UInt8(ascii: "+"): return try table(names.status, Value(heap.makeString(line)))
        case UInt8(ascii: "-"): return try table(names.error, Value(heap.makeString(line)))
        case UInt8(ascii: "*"), UInt8(ascii: ">"):
            let count = count(line)
            if count < 0 { return .false }
            let table = heap.makeTable(array: count)
            for index in 0..<count { table.fill(index + 1, try next()) }
            return Value(table)
        case UInt8(ascii: "%"):
            let entries = heap.makeTable(entries: count(line))
            for _ in 0..<count(line) {
                let key = try next()
                try entries.set(key, try next(), heap)
            }
            return try table(names.map, Value(entries))
        case UInt8(ascii: "~"):
            let entries = heap.makeTable(entries: count(line))
            for _ in 0..<count(line) { try entries.set(try next(), .true, heap) }
            return try table(names.set, Value(entries))
        case UInt8(ascii: "|"):
            // Skip the attributes of the next value: scripts don't see them.
            for _ in 0..<2 * count(line) { _ = try next() }
            return try next()
        case UInt8(ascii: "_"): return .nil
        case UInt8(ascii: "#"): return line.equals(ByteView("t")) ? .true : .false
        case UInt8(ascii: ","):
            // INCREX's numbers can exceed the range of a double, with more than 300 digits.
            let fallback: Double = line.count < 300 ? .nan : line[0] == UInt8(ascii: "-") ? -.infinity : .infinity
            return try table(names.double, Value(parseDouble(line) ?? fallback))
        case UInt8(ascii: "("): return try table(names.bigNumber, Value(heap.makeString(line)))
        case UInt8(ascii: "="):
            let text = bytes.slice(offset, count(line))
            offset += text.count + 2
            let parts = heap.makeTable(entries: 2)
            try parts.set(names.format, Value(heap.makeString(text.slice(0, 3))), heap)
            try parts.set(names.string, Value(heap.makeString(text.dropFirst(4))), heap)
            return try table(names.verbatim, Value(parts))
        default:
            unreachable("a reply has a known type")
        }
    }

    private func count(_ line: ByteView) -> Int { Int(parseInteger(line) ?? 0) }

    private mutating func string(_ count: Int) -> Value {
        let text = bytes.slice(offset, count)
        offset += count + 2
        return Value(heap.makeString(text))
    }

    private func table(_ name: ByteString, _ value: Value) throws(Failure) -> Value {
        let table = heap.makeTable(entries: 1)
        try table.set(name, value, heap)
        return Value(table)
    }
}
