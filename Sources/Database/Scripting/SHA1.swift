import Base

/// SHA-1 (FIPS 180-4), which Redis uses to name scripts. Not for security purposes.
package enum SHA1 {
    /// The size of a hash in bytes.
    package static let byteCount = 20

    /// Computes the SHA-1 hash of `bytes`.
    package static func hash(_ bytes: ByteView) -> [UInt8] {
        var state: (UInt32, UInt32, UInt32, UInt32, UInt32) = (
            0x6745_2301, 0xEFCD_AB89, 0x98BA_DCFE, 0x1032_5476, 0xC3D2_E1F0
        )
        let whole = bytes.count / 64 * 64
        withUnsafeTemporaryAllocation(of: UInt32.self, capacity: 80) { words in
            for block in stride(from: 0, to: whole, by: 64) { add(bytes.slice(block, 64), &state, words) }
            // The final blocks: the remaining bytes, a 1 bit, zero padding, and the message length in bits.
            var tail = bytes.dropFirst(whole).array
            tail.append(0x80)
            while tail.count % 64 != 56 { tail.append(0) }
            let bits = UInt64(bytes.count) * 8
            for shift in stride(from: 56, through: 0, by: -8) { tail.append(UInt8(truncatingIfNeeded: bits >> UInt64(shift))) }
            tail.withView { tail in
                for block in stride(from: 0, to: tail.count, by: 64) { add(tail.slice(block, 64), &state, words) }
            }
        }
        var hash: [UInt8] = []
        for word in [state.0, state.1, state.2, state.3, state.4] {
            for shift in stride(from: 24, through: 0, by: -8) { hash.append(UInt8(truncatingIfNeeded: word >> UInt32(shift))) }
        }
        return hash
    }

    private static func add(
        _ block: ByteView, _ state: inout (UInt32, UInt32, UInt32, UInt32, UInt32), _ words: UnsafeMutableBufferPointer<UInt32>
    ) {
        for index in 0..<16 { words[index] = block.integer(at: index * 4, as: UInt32.self).bigEndian }
        for index in 16..<80 {
            words[index] = rotate(words[index - 3] ^ words[index - 8] ^ words[index - 14] ^ words[index - 16], 1)
        }
        var (a, b, c, d, e) = state
        for index in 0..<80 {
            let mixed: UInt32
            switch index {
            case 0..<20: mixed = (b & c | ~b & d) &+ 0x5A82_7999
            case 20..<40: mixed = (b ^ c ^ d) &+ 0x6ED9_EBA1
            case 40..<60: mixed = (b & c | b & d | c & d) &+ 0x8F1B_BCDC
            default: mixed = (b ^ c ^ d) &+ 0xCA62_C1D6
            }
            let next = rotate(a, 5) &+ mixed &+ e &+ words[index]
            (a, b, c, d, e) = (next, a, rotate(b, 30), c, d)
        }
        state = (state.0 &+ a, state.1 &+ b, state.2 &+ c, state.3 &+ d, state.4 &+ e)
    }

    private static func rotate(_ word: UInt32, _ bits: UInt32) -> UInt32 { word << bits | word >> (32 - bits) }

    /// Parses a hash from hexadecimal digits of either case; nil if they are invalid.
    package static func hash(digits: ByteView) -> [UInt8]? {
        if digits.count != byteCount * 2 { return nil }
        var hash = [UInt8](repeating: 0, count: byteCount)
        for index in 0..<byteCount {
            guard let high = hexadecimalValue(digits[2 * index]), let low = hexadecimalValue(digits[2 * index + 1]) else {
                return nil
            }
            hash[index] = high << 4 | low
        }
        return hash
    }
}
