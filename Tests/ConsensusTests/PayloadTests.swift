import Base
import Consensus
import Testing

@testable import TestSupport

@Suite struct PayloadTests {
    private func filled(_ pool: PayloadPool, expecting: Int, count: Int, with byte: UInt8 = 7) -> ByteBuffer {
        let buffer = pool.buffer(forBytes: expecting)
        buffer.append([UInt8](repeating: byte, count: count))
        return buffer
    }

    @Test func combinedChecksumsEqualOnePassOverTheWholeMessage() {
        var random = RandomGenerator(seed: 35)
        let bytes = (0..<70_000).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        bytes.withView { all in
            for count in Array(0..<70) + (0..<100).map({ _ in random.index(below: 69_000) }) {
                let (before, seed) = (random.index(below: 1000), UInt32(truncatingIfNeeded: random.next()))
                let preceding = CRC32C.checksum(all.slice(0, before), continuing: seed)
                let whole = CRC32C.checksum(all.slice(0, before + count), continuing: seed)
                let part = PartChecksum(of: all.slice(before, count))
                expectEqual(part.continuing(preceding), whole)
                expectEqual(PartChecksum(ofLast: count, whole: whole, preceding: preceding), part)
            }
        }
    }

    @Test func aLargePayloadStaysInItsBufferAndASmallOneIsCopied() {
        let pool = PayloadPool(sharedBytesMin: 100)
        let buffer = filled(pool, expecting: 1000, count: 100)
        let large = pool.finish(buffer)
        expectEqual(large.shared?.view.start, buffer.view.start + SharedPayload.headroomBytes)
        expectEqual(large, Payload([UInt8](repeating: 7, count: 100)))
        let small = pool.finish(filled(pool, expecting: 1000, count: 99))
        #expect(small.shared == nil && small.array == [UInt8](repeating: 7, count: 99))
    }

    @Test func aBufferIsReusedOnlyAfterItsPayloadIsReleased() {
        let pool = PayloadPool(sharedBytesMin: 1)
        let buffer = filled(pool, expecting: 1000, count: 100)
        var payload = pool.finish(buffer)
        let other = filled(pool, expecting: 1000, count: 100, with: 9)
        #expect(other !== buffer && payload.allSatisfy { $0 == 7 })
        payload = []
        #expect(pool.buffer(forBytes: 1000) === buffer && pool.overheadBytes == 0)
    }

    @Test func unusedCapacityAndFreeBuffersAreBounded() {
        let pool = PayloadPool(sharedBytesMin: 1)
        pool.unusedBytesMax = 1 << 20
        // Without the bound, each payload would keep 256 KiB alive.
        var payloads = (0..<100).map { pool.finish(filled(pool, expecting: 200_000, count: 10_000, with: $0)) }
        #expect(pool.overheadBytes > 1 << 19 && pool.overheadBytes <= 3 << 19 + 100 * 4096)
        for (number, payload) in payloads.enumerated() {
            expectEqual(payload.array, Array(repeating: UInt8(number), count: 10_000))
        }
        payloads = []
        #expect(pool.overheadBytes <= 1 << 19)
        pool.unusedBytesMax = 0
        expectEqual(pool.overheadBytes, 0)
    }
}
