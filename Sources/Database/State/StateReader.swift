import Base
import Structures

/// Why reading an item stopped.
enum StateReadError: Error {
    /// More input is needed: at least this many bytes from the start of the item.
    case needsInput(Int)
    /// The input is invalid, for the given reason.
    case bad(StaticString)
}

/// Reads the fields of a serialized state from untrusted input that may end anywhere.
struct StateReader {
    private(set) var reader: ByteReader
    /// Offset of the item that is being read.
    private(set) var start = 0

    init(_ view: ByteView) { reader = ByteReader(view) }

    /// Marks the current item as consumed.
    mutating func commit() { start = reader.offset }

    /// Whether all input has been consumed.
    var isAtEnd: Bool { start == reader.view.count }

    private func needsInput(_ bytes: Int) -> StateReadError { .needsInput(reader.offset - start + bytes) }

    @inline(__always)
    mutating func byte() throws(StateReadError) -> UInt8 {
        guard let byte = reader.integer(UInt8.self) else { throw needsInput(1) }
        return byte
    }

    @inline(__always)
    mutating func integer<Value: FixedWidthInteger & BitwiseCopyable>(_ type: Value.Type) throws(StateReadError) -> Value {
        guard let value = reader.integer(type) else { throw needsInput(MemoryLayout<Value>.size) }
        return value
    }

    /// Reads an unsigned LEB128 number.
    @inline(__always)
    mutating func number() throws(StateReadError) -> UInt64 {
        let offset = reader.offset
        if let value = reader.variable() { return value }
        reader.offset = offset
        if reader.remaining >= 10 { throw .bad("a number has more than 64 bits") }
        throw needsInput(reader.remaining + 1)
    }

    /// Reads a number and requires its shortest encoding, which is the one the encoder writes.
    mutating func shortestNumber() throws(StateReadError) -> UInt64 {
        let offset = reader.offset
        let value = try number()
        let bytes = reader.offset - offset
        if bytes > 1 && value >> UInt64(7 * (bytes - 1)) == 0 { throw .bad("a number is not in its shortest encoding") }
        return value
    }

    mutating func signed() throws(StateReadError) -> Int64 { StateFormat.unzigzag(try number()) }

    /// Reads a count of at most `max`.
    @inline(__always)
    mutating func count(max: Int = Int(UInt32.max)) throws(StateReadError) -> Int {
        let value = try number()
        if value > UInt64(max) { throw .bad("a count is out of range") }
        return Int(value)
    }

    /// Reads `count` bytes.
    @inline(__always)
    mutating func bytes(_ count: Int) throws(StateReadError) -> ByteView {
        guard let bytes = reader.bytes(count) else { throw needsInput(count) }
        return bytes
    }

    /// Reads a length and that many bytes.
    @inline(__always)
    mutating func bytes() throws(StateReadError) -> ByteView { try bytes(try count()) }

    /// The type of an entry whose first byte has just been read (`StateFormat.appendCode`).
    @inline(__always)
    mutating func type(ofEntry code: UInt8) throws(StateReadError) -> ValueType {
        if code & 7 < ValueType.escapeCode, let type = ValueType(rawValue: code & 7) { return type }
        guard let type = ValueType(rawValue: try byte()), type.rawValue >= ValueType.escapeCode else {
            throw .bad("a value has an unknown type")
        }
        return type
    }

    mutating func id() throws(StateReadError) -> StreamID { StreamID(milliseconds: try number(), sequence: try number()) }

    /// Reads a collection element. An odd prefix encodes an integer; an even one is twice the length of the bytes that follow.
    @inline(__always)
    mutating func element() throws(StateReadError) -> PackedElement {
        let head = try number()
        if head & 1 == 1 {
            if head == 1 { return PackedElement(integer: try integer(Int64.self)) }
            return PackedElement(integer: StateFormat.unzigzag((head >> 1) - 1))
        }
        if head >> 1 > UInt64(UInt32.max) { throw .bad("a count is out of range") }
        return PackedElement(raw: try bytes(Int(head >> 1)))
    }
}
