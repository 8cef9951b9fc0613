import Base

/// The name of a system key that consists of a big-endian UInt64 and one more byte. It needs no allocation.
struct NumberedKey {
    /// The first eight bytes, in the order of the name, and the ninth.
    private let bytes: (UInt64, UInt8)

    init(_ number: UInt64, then byte: UInt8) { bytes = (number.bigEndian, byte) }

    init(_ byte: UInt8, then number: UInt64) {
        self.init(UInt64(byte) << 56 | number >> 8, then: UInt8(truncatingIfNeeded: number))
    }

    func withView<Result>(_ body: (ByteView) -> Result) -> Result { withUnsafeBytes(of: bytes) { body(ByteView($0)) } }
}
