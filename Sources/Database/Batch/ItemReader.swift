import Base

/// Reads a log item. It is safe for untrusted input: a read past the end returns nil.
///
/// Every node decodes every logged command. Unlike `ByteReader`, this cursor fits in two registers.
struct ItemReader {
    private(set) var position: UnsafeRawPointer
    private let end: UnsafeRawPointer

    @inline(__always)
    init(_ bytes: ByteView) { (position, end) = (bytes.start, bytes.start + bytes.count) }

    @inline(__always) var remaining: Int { end - position }

    @inline(__always)
    mutating func byte() -> UInt8? {
        if _slowPath(position == end) { return nil }
        defer { position += 1 }
        return position.load(as: UInt8.self)
    }

    /// See `ByteReader.variable()`.
    @inline(__always)
    mutating func variable() -> UInt64? {
        guard var last = byte() else { return nil }
        if _fastPath(last < 0x80) { return UInt64(last) }
        var (value, shift): (UInt64, UInt64) = (UInt64(last & 0x7F), 7)
        while last >= 0x80 {
            guard let next = byte(), shift < 63 || next <= 1 else { return nil }
            value |= UInt64(next & 0x7F) &<< shift
            (last, shift) = (next, shift &+ 7)
        }
        return value
    }

    /// An argument's length, which is below 4 GiB.
    @inline(__always)
    mutating func length() -> Int? {
        guard let value = variable(), value >> 32 == 0 else { return nil }
        return Int(truncatingIfNeeded: value)
    }

    @inline(__always)
    mutating func bytes(_ count: Int) -> ByteView? {
        if count < 0 || count > remaining { return nil }
        defer { position += count }
        return ByteView(start: position, count: count)
    }
}
