/// The 64-bit and 128-bit XXH3 hashes with seed 0 and the default secret, as specified in "xxHash fast digest algorithm".
///
/// Clients compute the same function to compare a value by its digest (DIGEST, IFDEQ), and Redis identifies stream entries by it
/// (IDMPAUTO). It is not a cryptographic hash.
package struct XXH3 {
    private let input: ByteView
    private let secret: ByteView

    package static func hash(_ input: ByteView) -> UInt64 {
        defaultSecret.withView { secret in
            let hasher: XXH3 = XXH3(input: input, secret: secret)
            switch input.count {
            case 0: return shortAvalanche(hasher.key(56) ^ hasher.key(64))
            case 1...3: return hasher.upTo3()
            case 4...8: return hasher.upTo8()
            case 9...16: return hasher.upTo16()
            case 17...128: return hasher.upTo128()
            case 129...240: return hasher.upTo240()
            default: return hasher.large()
            }
        }
    }

    // MARK: small and medium inputs

    private func upTo3() -> UInt64 {
        let count: Int = input.count
        let ends: UInt64 = UInt64(input[count - 1]) | UInt64(input[0]) << 16
        let combined: UInt64 = ends | UInt64(count) << 8 | UInt64(input[count / 2]) << 24
        let flip: UInt32 = secret.integer(at: 0, as: UInt32.self) ^ secret.integer(at: 4, as: UInt32.self)
        return XXH3.shortAvalanche(combined ^ UInt64(flip))
    }

    private func upTo8() -> UInt64 {
        let first: UInt64 = UInt64(input.integer(at: 0, as: UInt32.self))
        let last: UInt64 = UInt64(input.integer(at: input.count - 4, as: UInt32.self))
        var value: UInt64 = key(8) ^ key(16) ^ (last | first << 32)
        value ^= XXH3.rotated(value, by: 49) ^ XXH3.rotated(value, by: 24)
        value &*= XXH3.mixPrime2
        value ^= (value >> 35) &+ length
        value &*= XXH3.mixPrime2
        return value ^ value >> 28
    }

    private func upTo16() -> UInt64 {
        let low: UInt64 = key(24) ^ key(32) ^ word(0)
        let high: UInt64 = key(40) ^ key(48) ^ word(input.count - 8)
        return XXH3.avalanche(length &+ low.byteSwapped &+ high &+ XXH3.fold(low, high))
    }

    private func upTo128() -> UInt64 {
        var sum: UInt64 = length &* XXH3.prime1
        for round in 0...(input.count - 1) / 32 {
            sum &+= mix(at: 16 * round, keyAt: 32 * round)
            sum &+= mix(at: input.count - 16 * (round + 1), keyAt: 32 * round + 16)
        }
        return XXH3.avalanche(sum)
    }

    private func upTo240() -> UInt64 {
        var sum: UInt64 = length &* XXH3.prime1
        for chunk in 0..<8 { sum &+= mix(at: 16 * chunk, keyAt: 16 * chunk) }
        sum = XXH3.avalanche(sum)
        for chunk in 8..<input.count / 16 { sum &+= mix(at: 16 * chunk, keyAt: 16 * (chunk - 8) + 3) }
        return XXH3.avalanche(sum &+ mix(at: input.count - 16, keyAt: 119))
    }

    private func mix(at offset: Int, keyAt position: Int) -> UInt64 {
        XXH3.fold(word(offset) ^ key(position), word(offset + 8) ^ key(position + 8))
    }

    // MARK: large inputs

    private typealias Lanes = SIMD8<UInt64>
    private static let stripeBytes: Int = 64
    private static let stripesPerBlock: Int = 16

    private func large() -> UInt64 { merge(stripeSums(), keyAt: 11, start: length &* XXH3.prime1) }

    private func stripeSums() -> Lanes {
        var sums: Lanes = Lanes(
            XXH3.smallPrime3, XXH3.prime1, XXH3.prime2, XXH3.prime3, XXH3.prime4, XXH3.smallPrime2, XXH3.prime5, XXH3.smallPrime1)
        // The last stripe is left out here even if it is complete.
        for stripe in 0..<(input.count - 1) / XXH3.stripeBytes {
            let position: Int = stripe % XXH3.stripesPerBlock
            accumulate(&sums, at: stripe * XXH3.stripeBytes, keyAt: 8 * position)
            if position == XXH3.stripesPerBlock - 1 {
                let scrambled: Lanes = sums ^ (sums &>> 47) ^ XXH3.lanes(secret, at: secret.count - XXH3.stripeBytes)
                sums = scrambled &* XXH3.smallPrime1
            }
        }
        accumulate(&sums, at: input.count - XXH3.stripeBytes, keyAt: secret.count - 71)
        return sums
    }

    private func merge(_ sums: Lanes, keyAt position: Int, start: UInt64) -> UInt64 {
        let sums: Lanes = sums ^ XXH3.lanes(secret, at: position)
        var result: UInt64 = start
        for pair in 0..<4 { result &+= XXH3.fold(sums[2 * pair], sums[2 * pair + 1]) }
        return XXH3.avalanche(result)
    }

    @inline(__always)
    private func accumulate(_ sums: inout Lanes, at offset: Int, keyAt position: Int) {
        let stripe: Lanes = XXH3.lanes(input, at: offset)
        let keyed: Lanes = stripe ^ XXH3.lanes(secret, at: position)
        let low: Lanes = keyed & 0xFFFF_FFFF
        sums &+= low &* (keyed &>> 32)
        sums &+= Lanes(stripe[1], stripe[0], stripe[3], stripe[2], stripe[5], stripe[4], stripe[7], stripe[6])
    }

    @inline(__always)
    private static func lanes(_ bytes: ByteView, at offset: Int) -> Lanes {
        var lanes: Lanes = bytes.slice(offset, stripeBytes).start.loadUnaligned(as: Lanes.self)
        for lane in 0..<8 { lanes[lane] = UInt64(littleEndian: lanes[lane]) }
        return lanes
    }

    // MARK: arithmetic

    private var length: UInt64 { UInt64(input.count) }
    private func word(_ offset: Int) -> UInt64 { input.integer(at: offset, as: UInt64.self) }
    private func key(_ offset: Int) -> UInt64 { secret.integer(at: offset, as: UInt64.self) }

    private static func rotated(_ value: UInt64, by bits: UInt64) -> UInt64 { value << bits | value >> (64 - bits) }

    private static func fold(_ a: UInt64, _ b: UInt64) -> UInt64 {
        let (high, low) = a.multipliedFullWidth(by: b)
        return high ^ low
    }

    private static func avalanche(_ value: UInt64) -> UInt64 {
        let mixed: UInt64 = (value ^ value >> 37) &* mixPrime1
        return mixed ^ mixed >> 32
    }

    /// The final step of XXH64.
    private static func shortAvalanche(_ value: UInt64) -> UInt64 {
        var mixed: UInt64 = (value ^ value >> 33) &* prime2
        mixed = (mixed ^ mixed >> 29) &* prime3
        return mixed ^ mixed >> 32
    }

    // MARK: constants of the specification

    private static let smallPrime1: UInt64 = 0x9E37_79B1
    private static let smallPrime2: UInt64 = 0x85EB_CA77
    private static let smallPrime3: UInt64 = 0xC2B2_AE3D
    private static let prime1: UInt64 = 0x9E37_79B1_85EB_CA87
    private static let prime2: UInt64 = 0xC2B2_AE3D_27D4_EB4F
    private static let prime3: UInt64 = 0x1656_67B1_9E37_79F9
    private static let prime4: UInt64 = 0x85EB_CA77_C2B2_AE63
    private static let prime5: UInt64 = 0x27D4_EB2F_1656_67C5
    private static let mixPrime1: UInt64 = 0x1656_6791_9E37_79F9
    private static let mixPrime2: UInt64 = 0x9FB2_1C65_1E98_DF25

    private static let defaultSecret: [UInt8] = [
        0xB8, 0xFE, 0x6C, 0x39, 0x23, 0xA4, 0x4B, 0xBE, 0x7C, 0x01, 0x81, 0x2C, 0xF7, 0x21, 0xAD, 0x1C,
        0xDE, 0xD4, 0x6D, 0xE9, 0x83, 0x90, 0x97, 0xDB, 0x72, 0x40, 0xA4, 0xA4, 0xB7, 0xB3, 0x67, 0x1F,
        0xCB, 0x79, 0xE6, 0x4E, 0xCC, 0xC0, 0xE5, 0x78, 0x82, 0x5A, 0xD0, 0x7D, 0xCC, 0xFF, 0x72, 0x21,
        0xB8, 0x08, 0x46, 0x74, 0xF7, 0x43, 0x24, 0x8E, 0xE0, 0x35, 0x90, 0xE6, 0x81, 0x3A, 0x26, 0x4C,
        0x3C, 0x28, 0x52, 0xBB, 0x91, 0xC3, 0x00, 0xCB, 0x88, 0xD0, 0x65, 0x8B, 0x1B, 0x53, 0x2E, 0xA3,
        0x71, 0x64, 0x48, 0x97, 0xA2, 0x0D, 0xF9, 0x4E, 0x38, 0x19, 0xEF, 0x46, 0xA9, 0xDE, 0xAC, 0xD8,
        0xA8, 0xFA, 0x76, 0x3F, 0xE3, 0x9C, 0x34, 0x3F, 0xF9, 0xDC, 0xBB, 0xC7, 0xC7, 0x0B, 0x4F, 0x1D,
        0x8A, 0x51, 0xE0, 0x4B, 0xCD, 0xB4, 0x59, 0x31, 0xC8, 0x9F, 0x7E, 0xC9, 0xD9, 0x78, 0x73, 0x64,
        0xEA, 0xC5, 0xAC, 0x83, 0x34, 0xD3, 0xEB, 0xC3, 0xC5, 0x81, 0xA0, 0xFF, 0xFA, 0x13, 0x63, 0xEB,
        0x17, 0x0D, 0xDD, 0x51, 0xB7, 0xF0, 0xDA, 0x49, 0xD3, 0x16, 0x55, 0x26, 0x29, 0xD4, 0x68, 0x9E,
        0x2B, 0x16, 0xBE, 0x58, 0x7D, 0x47, 0xA1, 0xFC, 0x8F, 0xF8, 0xB8, 0xD1, 0x7A, 0xD0, 0x31, 0xCE,
        0x45, 0xCB, 0x3A, 0x8F, 0x95, 0x16, 0x04, 0x28, 0xAF, 0xD7, 0xFB, 0xCA, 0xBB, 0x4B, 0x40, 0x7E,
    ]
}

extension XXH3 {
    package typealias Wide = (high: UInt64, low: UInt64)

    package static func wideHash(_ input: ByteView) -> Wide {
        defaultSecret.withView { (secret: ByteView) -> Wide in
            let hasher: XXH3 = XXH3(input: input, secret: secret)
            switch input.count {
            case 0: return (shortAvalanche(hasher.key(80) ^ hasher.key(88)), shortAvalanche(hasher.key(64) ^ hasher.key(72)))
            case 1...3: return hasher.wideUpTo3()
            case 4...8: return hasher.wideUpTo8()
            case 9...16: return hasher.wideUpTo16()
            case 17...240: return hasher.wideUpTo240()
            default:
                let sums: Lanes = hasher.stripeSums()
                return (
                    hasher.merge(sums, keyAt: secret.count - stripeBytes - 11, start: ~(hasher.length &* prime2)),
                    hasher.merge(sums, keyAt: 11, start: hasher.length &* prime1)
                )
            }
        }
    }

    private func wideUpTo3() -> Wide {
        let count: Int = input.count
        let ends: UInt32 = UInt32(input[count - 1]) | UInt32(input[0]) << 16
        let swapped: UInt32 = (ends | UInt32(count) << 8 | UInt32(input[count / 2]) << 24).byteSwapped
        let flip: UInt32 = secret.integer(at: 8, as: UInt32.self) ^ secret.integer(at: 12, as: UInt32.self)
        return (XXH3.shortAvalanche(UInt64((swapped << 13 | swapped >> 19) ^ flip)), upTo3())
    }

    private func wideUpTo8() -> Wide {
        let first: UInt64 = UInt64(input.integer(at: 0, as: UInt32.self))
        let last: UInt64 = UInt64(input.integer(at: input.count - 4, as: UInt32.self))
        let keyed: UInt64 = key(16) ^ key(24) ^ (first | last << 32)
        var (high, low): (UInt64, UInt64) = keyed.multipliedFullWidth(by: XXH3.prime1 &+ length << 2)
        high &+= low << 1
        low ^= high >> 3
        low = (low ^ low >> 35) &* XXH3.mixPrime2
        return (XXH3.avalanche(high), low ^ low >> 28)
    }

    private func wideUpTo16() -> Wide {
        let last: UInt64 = word(input.count - 8)
        let keyed: UInt64 = key(32) ^ key(40) ^ word(0) ^ last
        let keyedLast: UInt64 = key(48) ^ key(56) ^ last
        var (high, low): (UInt64, UInt64) = keyed.multipliedFullWidth(by: XXH3.prime1)
        low &+= (length - 1) << 54
        high &+= keyedLast &+ (keyedLast & 0xFFFF_FFFF) &* (XXH3.smallPrime2 - 1)
        let product: Wide = (low ^ high.byteSwapped).multipliedFullWidth(by: XXH3.prime2)
        return (XXH3.avalanche(product.high &+ high &* XXH3.prime2), XXH3.avalanche(product.low))
    }

    private func wideUpTo240() -> Wide {
        var (high, low): (UInt64, UInt64) = (0, length &* XXH3.prime1)
        func take(_ first: Int, _ second: Int, keyAt position: Int) {
            low = (low &+ mix(at: first, keyAt: position)) ^ (word(second) &+ word(second + 8))
            high = (high &+ mix(at: second, keyAt: position + 16)) ^ (word(first) &+ word(first + 8))
        }
        if input.count <= 128 {
            for round in (0...(input.count - 1) / 32).reversed() {
                take(16 * round, input.count - 16 * (round + 1), keyAt: 32 * round)
            }
        } else {
            for chunk in 0..<4 { take(32 * chunk, 32 * chunk + 16, keyAt: 32 * chunk) }
            (high, low) = (XXH3.avalanche(high), XXH3.avalanche(low))
            for chunk in 4..<input.count / 32 { take(32 * chunk, 32 * chunk + 16, keyAt: 32 * (chunk - 4) + 3) }
            take(input.count - 16, input.count - 32, keyAt: 103)
        }
        let mixed: UInt64 = low &* XXH3.prime1 &+ high &* XXH3.prime4
        return (0 &- XXH3.avalanche(mixed &+ length &* XXH3.prime2), XXH3.avalanche(low &+ high))
    }
}
