import Base

/// MurmurHash64A (Austin Appleby, public domain), which Redis uses for HyperLogLogs and Bloom filters.
@inline(__always)
func murmurHash(_ bytes: ByteView, seed: UInt64) -> UInt64 {
    let factor: UInt64 = 0xC6A4_A793_5BD1_E995
    var hash: UInt64 = seed ^ (UInt64(bytes.count) &* factor)
    let whole = bytes.count & ~7
    for index in stride(from: 0, to: whole, by: 8) {
        var word = bytes.integer(at: index, as: UInt64.self) &* factor
        word ^= word >> 47
        hash = (hash ^ (word &* factor)) &* factor
    }
    if whole < bytes.count {
        var tail: UInt64 = 0
        for index in whole..<bytes.count { tail |= UInt64(bytes[index]) << UInt64(8 * (index - whole)) }
        hash = (hash ^ tail) &* factor
    }
    hash = (hash ^ hash >> 47) &* factor
    return hash ^ hash >> 47
}
