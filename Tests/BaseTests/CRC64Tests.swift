import Testing

@testable import Base
@testable import TestSupport

@Suite struct CRC64Tests {
    /// Carry-less multiplication and the lookup tables agree for any length and initial value.
    @Test func hardwareAndTableChecksumsAgree() {
        var random = RandomGenerator(seed: 64)
        let bytes = (0..<3000).map { _ in UInt8(truncatingIfNeeded: random.next()) }
        bytes.withView { view in
            for count in 0..<700 {
                let part = view.slice(random.index(below: 64), count)
                let before = count % 3 == 0 ? 0 : random.next()
                expectEqual(
                    CRC64.checksum(part, continuing: before), CRC64.checksumByTables(part, continuing: before), "\(count)")
            }
            expectEqual(CRC64.checksum(view), CRC64.checksumByTables(view))
        }
        let zeros = [UInt8](repeating: 0, count: 1024)
        expectEqual(zeros.withView { CRC64.checksum($0) }, 0)
        #expect(zeros.withView { CRC64.checksum($0, continuing: 1) == CRC64.checksumByTables($0, continuing: 1) })
    }
}
