import Base

/// The CRC32C of a part of a message. It can continue the checksum of any preceding bytes without reading the part again.
///
/// A CRC is linear: crc(A + B) = crc(A) * x^(8 * B.count) xor crc(B), modulo the polynomial. As in the checksum itself, the
/// highest bit of a word is the coefficient of x^0.
package struct PartChecksum: Equatable, Sendable {
    private let value: UInt32
    /// x^(8 * the part's length).
    private let factor: UInt32

    package init(of part: ByteView) {
        value = CRC32C.checksum(part)
        factor = PartChecksum.factor(forBytes: part.count)
    }

    /// The checksum of a message's last `count` bytes, from the checksums of the whole message and of the bytes before them.
    package init(ofLast count: Int, whole: UInt32, preceding: UInt32) {
        factor = PartChecksum.factor(forBytes: count)
        value = whole ^ PartChecksum.multiply(preceding, factor)
    }

    /// Equals `CRC32C.checksum(part, continuing: preceding)`.
    package func continuing(_ preceding: UInt32) -> UInt32 { PartChecksum.multiply(preceding, factor) ^ value }

    private static let one: UInt32 = 1 << 31

    /// Element k is x^(8 * 2^k).
    private static let powers: [UInt32] = Array(sequence(first: one >> 8) { multiply($0, $0) }.prefix(Int.bitWidth))

    private static func factor(forBytes count: Int) -> UInt32 {
        var (factor, rest): (UInt32, Int) = (one, count)
        while rest > 0 {
            factor = multiply(factor, powers[rest.trailingZeroBitCount])
            rest &= rest - 1
        }
        return factor
    }

    private static func multiply(_ a: UInt32, _ b: UInt32) -> UInt32 {
        var (product, rest, shifted): (UInt32, UInt32, UInt32) = (0, a, b)
        while rest != 0 {
            product ^= shifted & (0 &- rest >> 31)
            shifted = shifted >> 1 ^ (0x82F6_3B78 & (0 &- (shifted & 1)))
            rest <<= 1
        }
        return product
    }
}
