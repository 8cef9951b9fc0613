import Base
import Testing
import Transfer

@testable import TestSupport

@Suite struct StreamSpoolTests {
    @Test func bytesLeaveInOrderAcrossFiles() throws {
        var spool = StreamSpool(fileBytes: 1_500_000)
        let (sent, taken) = (ByteBuffer(), ByteBuffer())
        for step in 0..<12 {
            let start = sent.count
            sent.append([UInt8](repeating: UInt8(step), count: step * 70_001))
            try spool.append(sent.view.dropFirst(start))
            if step % 7 == 1 { expectEqual(try spool.take(into: taken), true) }
        }
        while try spool.take(into: taken) {}
        expectEqual([spool.isEmpty, taken.view.equals(sent.view)], [true, true])
    }
}
