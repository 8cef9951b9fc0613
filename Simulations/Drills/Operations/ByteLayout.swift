import Base

@testable import Simulator

/// A stored or wire format, spelled out as little-endian fields with spaces between them.
///
/// `4:7` is the number 7 in four bytes, and `8:?` matches any eight bytes. `1:1!0!2` adds that 0 and 2 are invalid there.
struct ByteLayout {
    private(set) var bytes: [UInt8] = []
    private var fields: [(range: Range<Int>, values: [UInt64?])] = []

    init(_ text: String) {
        for field in text.utf8.split(separator: UInt8(ascii: " ")) {
            let numbers: [UInt64?] = field.split { $0 == UInt8(ascii: ":") || $0 == UInt8(ascii: "!") }.map {
                UInt64(Substring($0))
            }
            let width: Int = Int(numbers[0] ?? 0)
            fields.append((bytes.count..<bytes.count + width, Array(numbers[1...])))
            bytes += Self.bytes(of: numbers[1] ?? 0, width)
        }
    }

    private static func bytes(of value: UInt64, _ width: Int) -> [UInt8] {
        withUnsafeBytes(of: value.littleEndian) { Array($0.prefix(width)) }
    }

    static func list(_ items: [String], width: Int = 2) -> String { "\(width):\(items.count) " + items.joined(separator: " ") }

    static func raw(_ bytes: some Sequence<UInt8>) -> String { bytes.map { "1:\($0)" }.joined(separator: " ") }

    func matches(_ found: [UInt8]) -> Bool {
        found == bytes
            || found.count == bytes.count && fields.allSatisfy { $0.values[0] == nil || found[$0.range] == bytes[$0.range] }
    }

    /// One copy for each invalid value, one that is too short and one that is too long.
    var invalidCopies: [[UInt8]] {
        var copies: [[UInt8]] = [bytes.dropLast(), bytes + [0]]
        for (range, values) in fields {
            for case let value? in values.dropFirst() {
                copies.append(bytes)
                copies[copies.count - 1].replaceSubrange(range, with: Self.bytes(of: value, range.count))
            }
        }
        return copies
    }

    /// Requires that the bytes have this layout, and that the decoder accepts them but no invalid or truncated copy.
    func verify(_ found: [UInt8], _ what: String, decodes: (ByteView) -> Bool) throws(Violation) {
        guard matches(found), found.withView(decodes) else { throw Violation(.drill, "\(what) is \(found), not \(bytes)") }
        for copy in invalidCopies + fields.map({ Array(found[..<$0.range.lowerBound]) }) where copy.withView(decodes) {
            throw Violation(.drill, "\(what) \(found) is also accepted as \(copy)")
        }
    }
}
