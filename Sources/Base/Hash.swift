/// A seeded 64-bit hash of bytes in the manner of wyhash (multiply 64 by 64, fold the halves).
///
/// Both factors of every product depend on the seed: with a constant on one side, an attacker could choose input that makes the
/// product zero, and so create millions of keys with one hash, whatever the seed.
///
/// The function is part of the replicated state: every node must compute the same value from the same seed, on every platform,
/// forever; the golden values in its test must not change. It resists accidental collisions and, with a secret seed, deliberate
/// ones. It is not a cryptographic hash.
@inlinable
package func hash(_ view: ByteView, seed: UInt64) -> UInt64 { SeededHash(seed: seed).hash(view) }

/// `hash(_:seed:)` for many inputs with one seed. Mixing the seed takes half of the multiplications for a short input.
@frozen @usableFromInline
package struct SeededHash: Sendable {
    @inlinable static var p0: UInt64 { 0xA076_1D64_78BD_642F }
    @inlinable static var p1: UInt64 { 0xE703_7ED1_A0B4_28DB }
    @inlinable static var p2: UInt64 { 0x8EBC_6AF0_9C88_C6E3 }

    @usableFromInline let initial: UInt64
    @usableFromInline let secret: UInt64

    @inlinable @inline(__always)
    package init(seed: UInt64) {
        initial = seed ^ fold(seed ^ SeededHash.p0, SeededHash.p1)
        secret = SeededHash.p1 ^ fold(seed ^ SeededHash.p2, SeededHash.p0)
    }

    @inlinable
    package func hash(_ view: ByteView) -> UInt64 { inlinedHash(view) }

    /// For the hottest callers. With a short key, a call costs almost as much as the hash.
    @inlinable @inline(__always)
    package func inlinedHash(_ view: ByteView) -> UInt64 {
        let count = view.count
        var state = initial
        var a: UInt64
        var b: UInt64
        if count <= 16 {
            if count >= 8 {
                a = view.integer(at: 0, as: UInt64.self)
                b = view.integer(at: count - 8, as: UInt64.self)
            } else if count >= 4 {
                a = UInt64(view.integer(at: 0, as: UInt32.self))
                b = UInt64(view.integer(at: count - 4, as: UInt32.self))
            } else if count > 0 {
                a = UInt64(view[0]) << 16 | UInt64(view[count >> 1]) << 8 | UInt64(view[count - 1])
                b = 0
            } else {
                a = 0
                b = 0
            }
        } else {
            var offset = 0
            while count &- offset > 16 {
                state = fold(
                    view.integer(at: offset, as: UInt64.self) ^ secret, view.integer(at: offset &+ 8, as: UInt64.self) ^ state)
                offset &+= 16
            }
            a = view.integer(at: count - 16, as: UInt64.self)
            b = view.integer(at: count - 8, as: UInt64.self)
        }
        return fold(SeededHash.p2 ^ UInt64(truncatingIfNeeded: count), fold(a ^ secret, b ^ state))
    }
}

/// The XOR of the high and low halves of the 128-bit product.
@inlinable @inline(__always)
package func fold(_ a: UInt64, _ b: UInt64) -> UInt64 {
    let product = a.multipliedFullWidth(by: b)
    return product.high ^ product.low
}
