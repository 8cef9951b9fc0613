import Base
import Testing

@testable import TestSupport

/// The expected values are those of Python's hashlib and hmac.
@Suite struct SHA256Tests {
    private func bytes(_ count: Int) -> [UInt8] { (0..<count).map { UInt8($0) } }

    private func digest(_ bytes: [UInt8]) -> String {
        bytes.withView(SHA256.hash).map { ($0 < 16 ? "0" : "") + String($0, radix: 16) }.joined()
    }

    @Test func hashesMatchAcrossBlockBoundaries() {
        let hashes = (0..<200).flatMap { bytes($0).withView(SHA256.hash) }
        expectEqual(digest(hashes), "ba7b0fcea7d10c06b855b43d2b4dce1e3e842fff6be0acefb0faf4f2dd05bb47")
    }

    @Test func hmacMatchesForShortAndLongKeys() {
        let codes = (0..<200).flatMap { SHA256.hmac(key: bytes($0), message: bytes(199 - $0)) }
        expectEqual(digest(codes), "602b712530d0061cfbdf27f15ef3079f2a5d914caaa2c637ac2e17c5a0216f05")
    }

    @Test func onlyTheSameBytesAreEqual() {
        #expect(SHA256.areEqual(bytes(32), bytes(32)))
        #expect(!SHA256.areEqual(bytes(32), bytes(31)))
        #expect(!SHA256.areEqual(bytes(32), bytes(31) + [0]))
    }
}
