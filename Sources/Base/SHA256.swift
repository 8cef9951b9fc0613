/// SHA-256 (FIPS 180-4) and its HMAC (RFC 2104), for passwords and for the secret that nodes share.
package enum SHA256 {
    /// The size of a hash in bytes.
    package static let byteCount = 32
    private static let blockBytes = 64

    /// The hash of some bytes.
    package static func hash(_ bytes: ByteView) -> [UInt8] {
        var state = initialState
        var schedule = [UInt32](repeating: 0, count: 64)
        let whole = bytes.count / blockBytes * blockBytes
        add(bytes.slice(0, whole), to: &state, &schedule)
        // The final blocks: the remaining bytes, a one bit, zero padding, and the message length in bits.
        var tail = bytes.dropFirst(whole).array
        tail.append(0x80)
        while tail.count % blockBytes != 56 { tail.append(0) }
        withUnsafeBytes(of: (UInt64(bytes.count) * 8).bigEndian) { tail.append(contentsOf: $0) }
        tail.withView { add($0, to: &state, &schedule) }
        for index in state.indices { state[index] = state[index].bigEndian }
        return state.withUnsafeBytes { [UInt8]($0) }
    }

    /// The HMAC of `message`.
    package static func hmac(key: [UInt8], message: [UInt8]) -> [UInt8] {
        var block = key.count > blockBytes ? key.withView(hash) : key
        block.append(contentsOf: repeatElement(0, count: blockBytes - block.count))
        let innerKey: [UInt8] = block.map { $0 ^ 0x36 }
        let outerKey: [UInt8] = block.map { $0 ^ 0x5C }
        let inner = (innerKey + message).withView(hash)
        return (outerKey + inner).withView(hash)
    }

    /// Compares two hashes in constant time.
    package static func areEqual(_ first: [UInt8], _ second: [UInt8]) -> Bool {
        first.count == second.count && differingBits(first, second) == 0
    }

    // Not inlined: an optimizer that sees the comparison with zero may leave the loop early.
    @inline(never)
    private static func differingBits(_ first: [UInt8], _ second: [UInt8]) -> UInt8 {
        var bits: UInt8 = 0
        for index in first.indices { bits |= first[index] ^ second[index] }
        return bits
    }

    private static func add(_ blocks: ByteView, to state: inout [UInt32], _ words: inout [UInt32]) {
        for start in stride(from: 0, to: blocks.count, by: blockBytes) {
            for index in 0..<16 { words[index] = blocks.integer(at: start + index * 4, as: UInt32.self).byteSwapped }
            for index in 16..<64 {
                let (far, near) = (words[index - 15], words[index - 2])
                let first: UInt32 = rotate(far, 7) ^ rotate(far, 18) ^ (far >> 3)
                let second: UInt32 = rotate(near, 17) ^ rotate(near, 19) ^ (near >> 10)
                words[index] = words[index - 16] &+ first &+ words[index - 7] &+ second
            }
            var (a, b, c, d, e, f, g, h) = (state[0], state[1], state[2], state[3], state[4], state[5], state[6], state[7])
            for index in 0..<64 {
                let choice: UInt32 = (e & f) ^ (~e & g)
                let majority: UInt32 = (a & b) ^ (a & c) ^ (b & c)
                let upper: UInt32 = rotate(a, 2) ^ rotate(a, 13) ^ rotate(a, 22)
                let lower: UInt32 = rotate(e, 6) ^ rotate(e, 11) ^ rotate(e, 25)
                let sum: UInt32 = h &+ lower &+ choice &+ roundConstants[index] &+ words[index]
                (a, b, c, d, e, f, g, h) = (sum &+ upper &+ majority, a, b, c, d &+ sum, e, f, g)
            }
            for (index, word) in [a, b, c, d, e, f, g, h].enumerated() { state[index] &+= word }
        }
    }

    private static func rotate(_ word: UInt32, _ bits: UInt32) -> UInt32 { word >> bits | word << (32 - bits) }

    /// The fractional parts of the square roots of the first 8 primes.
    private static let initialState: [UInt32] = [
        0x6A09_E667, 0xBB67_AE85, 0x3C6E_F372, 0xA54F_F53A, 0x510E_527F, 0x9B05_688C, 0x1F83_D9AB, 0x5BE0_CD19,
    ]

    /// The fractional parts of the cube roots of the first 64 primes.
    private static let roundConstants: [UInt32] = [
        0x428A_2F98, 0x7137_4491, 0xB5C0_FBCF, 0xE9B5_DBA5, 0x3956_C25B, 0x59F1_11F1, 0x923F_82A4, 0xAB1C_5ED5,
        0xD807_AA98, 0x1283_5B01, 0x2431_85BE, 0x550C_7DC3, 0x72BE_5D74, 0x80DE_B1FE, 0x9BDC_06A7, 0xC19B_F174,
        0xE49B_69C1, 0xEFBE_4786, 0x0FC1_9DC6, 0x240C_A1CC, 0x2DE9_2C6F, 0x4A74_84AA, 0x5CB0_A9DC, 0x76F9_88DA,
        0x983E_5152, 0xA831_C66D, 0xB003_27C8, 0xBF59_7FC7, 0xC6E0_0BF3, 0xD5A7_9147, 0x06CA_6351, 0x1429_2967,
        0x27B7_0A85, 0x2E1B_2138, 0x4D2C_6DFC, 0x5338_0D13, 0x650A_7354, 0x766A_0ABB, 0x81C2_C92E, 0x9272_2C85,
        0xA2BF_E8A1, 0xA81A_664B, 0xC24B_8B70, 0xC76C_51A3, 0xD192_E819, 0xD699_0624, 0xF40E_3585, 0x106A_A070,
        0x19A4_C116, 0x1E37_6C08, 0x2748_774C, 0x34B0_BCB5, 0x391C_0CB3, 0x4ED8_AA4A, 0x5B9C_CA4F, 0x682E_6FF3,
        0x748F_82EE, 0x78A5_636F, 0x84C8_7814, 0x8CC7_0208, 0x90BE_FFFA, 0xA450_6CEB, 0xBEF9_A3F7, 0xC671_78F2,
    ]
}
