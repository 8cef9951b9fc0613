import Base

/// Builds bytes field by field, so that a test can follow a documented format without the product's encoder.
struct Wire {
    var bytes: [UInt8] = []

    func raw(_ more: [UInt8]) -> Wire { Wire(bytes: bytes + more) }
    func raw(_ text: String) -> Wire { raw(Array(text.utf8)) }
    func raw(_ other: Wire) -> Wire { raw(other.bytes) }
    func filled(_ count: Int) -> Wire { raw([UInt8](repeating: 0x78, count: count)) }
    func byte(_ values: UInt8...) -> Wire { raw(values) }
    func u32(_ value: UInt32) -> Wire { raw(withUnsafeBytes(of: value.littleEndian) { Array($0) }) }
    func u64(_ values: UInt64...) -> Wire { values.reduce(self) { $0.raw(withUnsafeBytes(of: $1.littleEndian) { Array($0) }) } }
    func bigEndian(_ value: UInt64) -> Wire { u64(value.byteSwapped) }
    func dropLast(_ count: Int = 1) -> Wire { Wire(bytes: bytes.dropLast(count)) }

    /// Appends LEB128 numbers.
    func number(_ values: UInt64...) -> Wire {
        var result: Wire = self
        for var value in values {
            while value >= 0x80 {
                result.bytes.append(UInt8(value & 0x7F) | 0x80)
                value >>= 7
            }
            result.bytes.append(UInt8(value))
        }
        return result
    }

    /// Appends a zigzag number.
    func signed(_ value: Int64) -> Wire { number(value < 0 ? UInt64(~value) * 2 + 1 : UInt64(value) * 2) }

    /// Appends a length and the text.
    func text(_ text: String) -> Wire { number(UInt64(text.utf8.count)).raw(text) }

    /// Appends the number of space-separated words, and each word with its length.
    func words(_ text: String) -> Wire {
        let words: [Substring] = text.split(separator: " ")
        return words.reduce(number(UInt64(words.count))) { $0.text(String($1)) }
    }

    /// Every proper prefix.
    var truncations: [Wire] { bytes.indices.map { Wire(bytes: Array(bytes[..<$0])) } }
}

/// The bytes that `body` appends to a buffer.
func encodedBytes(_ body: (ByteBuffer) -> Void) -> [UInt8] {
    let buffer = ByteBuffer()
    body(buffer)
    return buffer.view.array
}

/// 64-bit integers as they are on the wire.
func wireIntegers(_ numbers: UInt64...) -> [UInt8] {
    encodedBytes { buffer in for number in numbers { buffer.append(integer: number) } }
}
