import Base

/// A 128-bit hash of some replicated state. Different states have equal digests with a probability of about 2^-128. Sums of
/// digests don't depend on the order of addition.
@usableFromInline package struct Digest: Equatable, Sendable {
    @usableFromInline package var high: UInt64
    @usableFromInline package var low: UInt64

    @inlinable package init(high: UInt64 = 0, low: UInt64 = 0) {
        self.high = high
        self.low = low
    }

    /// 32 hexadecimal digits.
    package var text: String { String(hexadecimal: high, digits: 16) + String(hexadecimal: low, digits: 16) }

    /// Longer byte strings are hashed in chunks of this size, so that it can be done incrementally.
    @inlinable package static var chunkBytes: Int { 1 << 16 }

    /// The seeded digest of some bytes. Above `chunkBytes`, it combines the digests of the chunks.
    package init(_ view: ByteView, seed: UInt64) {
        if view.count <= Digest.chunkBytes {
            self.init(
                high: hash(view, seed: seed ^ 0x6A09_E667_F3BC_C908), low: hash(view, seed: seed &+ 0xBB67_AE85_84CA_A73B))
            return
        }
        self.init()
        var offset = 0
        while offset < view.count {
            let chunk = view.slice(offset, min(Digest.chunkBytes, view.count - offset))
            append(Digest(chunk, seed: seed))
            offset += chunk.count
        }
    }

    /// Adds a part, independently of order.
    @inlinable package mutating func add(_ part: Digest) {
        high &+= part.high
        low &+= part.low
    }

    /// Mixes in a value; order matters.
    @inlinable package mutating func append(_ value: UInt64) {
        high = fold(high ^ value ^ 0x9E37_79B9_7F4A_7C15, 0xD6E8_FEB8_6659_FD93 ^ low)
        low = fold(low &+ value, 0xA5A5_5A5A_C3C3_3C3D) ^ (value &* 0xFF51_AFD7_ED55_8CCD) &+ high
    }

    /// Mixes in a digest; order matters.
    @inlinable package mutating func append(_ part: Digest) {
        append(part.high)
        append(part.low)
    }
}
