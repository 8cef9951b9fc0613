import Testing

@testable import Base

@Suite struct ByteBufferGrowthTests {
    /// Like subscribers of one channel that have stopped reading.
    @Test func staggeredBuffersGrowAtDifferentMessages() {
        let buffers = (1...32).map { number in
            let buffer = ByteBuffer(capacity: 512)
            buffer.staggerGrowth(by: UInt64(number))
            return buffer
        }
        var mostCopied = 0
        for _ in 0..<400 {
            let before = buffers.map(\.capacity)
            for buffer in buffers { buffer.append(zeros: 10_000) }
            mostCopied = max(mostCopied, zip(buffers, before).reduce(0) { $0 + ($1.0.capacity > $1.1 ? $1.0.count : 0) })
        }
        #expect(mostCopied < 4 * buffers[0].count)
        #expect(buffers.allSatisfy { $0.capacity <= 2 * $0.count })
    }
}
