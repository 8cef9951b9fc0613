import Base
import Testing

@testable import TestSupport

/// The expected values come from `XXH3_64bits` of libxxhash 0.8.1.
@Suite struct XXH3Tests {
    private let data: [UInt8] = (0..<2200).map { (index: Int) in UInt8(truncatingIfNeeded: index * index / 7 + index * 31 + 5) }

    private func hash(ofPrefix count: Int) -> UInt64 { data.withView { XXH3.hash($0.slice(0, count)) } }

    @Test func hashesMatchAtTheBoundariesOfEachAlgorithm() {
        let expected: [(count: Int, hash: UInt64)] = [
            (0, 0x2D06_8005_38D3_94C2), (1, 0x929E_358D_27AE_3EE2), (3, 0xEA4F_94F7_8C69_F54E), (4, 0x4E28_C5AD_89A2_7984),
            (8, 0x2D0D_FC1F_FE44_9B47), (9, 0x6802_C16A_7B98_7C4D), (16, 0x84FD_E0F1_331A_5E6D), (17, 0x01C5_FA14_A170_7571),
            (128, 0xC0D1_4ABD_7078_AD72), (129, 0x3FB8_E69A_B9C5_9AE8), (240, 0xC370_34C8_5790_C77D),
            (241, 0xAE31_CC0E_C7BB_8ED6), (1024, 0x0EDE_3C62_DAD6_57AE), (1025, 0xDE09_35B3_C959_FC08),
            (2200, 0x72B5_F781_E3DB_225D),
        ]
        for row in expected { expectEqual(hash(ofPrefix: row.count), row.hash, "\(row.count) bytes") }
    }

    /// The expected value comes from `XXH3_128bits` of libxxhash 0.8.4.
    @Test func wideHashesMatchForEveryLengthUpToThreeBlocks() {
        let hashes: ByteBuffer = ByteBuffer()
        for count in 0...data.count {
            let hash: XXH3.Wide = data.withView { XXH3.wideHash($0.slice(0, count)) }
            hashes.append(integer: hash.high)
            hashes.append(integer: hash.low)
        }
        expectEqual(XXH3.hash(hashes.view), 0xE822_BA4D_E29D_8684)
    }

    @Test func hashesMatchForEveryLengthUpToThreeBlocks() {
        let hashes: ByteBuffer = ByteBuffer()
        for count in 0...data.count { hashes.append(integer: hash(ofPrefix: count)) }
        expectEqual(XXH3.hash(hashes.view), 0xFB75_25AA_8863_6157)
    }
}
