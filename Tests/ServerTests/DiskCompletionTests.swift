import Base
import Node
import Storage
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

@Suite struct DiskCompletionTests {
    @Test func theServerDeliversInlineCompletionsInTheSameTurn() throws {
        let harness = try Harness(mode: .inline)
        harness.wish {
            $0.disk.append(DiskOperation(number: 1, action: .create(name: FileName("a"), byteCount: LogOptions.blockBytes)))
        }
        try harness.turn(until: "the file is created") { harness.handler.diskFinished == [1] }
        let block = DiskBlock(capacity: LogOptions.blockBytes)
        block.buffer.append([UInt8](repeating: 1, count: LogOptions.blockBytes))
        harness.wish {
            $0.disk.append(DiskOperation(number: 2, action: .write(name: FileName("a"), offset: 0, block: block)))
        }
        try harness.turns(1)
        expectEqual(harness.handler.diskFinished, [1, 2])
    }

    @Test func theServerDeliversReads() throws {
        let harness = try Harness(mode: .thread)
        harness.wish {
            $0.disk.append(DiskOperation(number: 1, action: .create(name: FileName("a"), byteCount: LogOptions.blockBytes)))
        }
        try harness.turn(until: "the file is created") { harness.handler.diskFinished == [1] }
        harness.wish {
            $0.disk.append(DiskOperation(number: 2, action: .read(name: FileName("a"), offset: 0, count: 10)))
        }
        try harness.turn(until: "it is read") { harness.handler.diskFinished == [1, 2] }
        expectEqual(harness.handler.events, ["read 10"])
    }
}
