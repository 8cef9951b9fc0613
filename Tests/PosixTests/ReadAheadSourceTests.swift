import Base
import Posix
import Storage
import Testing

@testable import TestSupport

@Suite struct ReadAheadSourceTests {
    private final class Source: RecoverySource {
        func list() -> [FileName] { [] }
        func size(of name: FileName) -> Int { 10 }
        func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
            if name.text == "damaged" && offset >= 4 { throw .damaged(file: name.text, offset: offset, reason: "test") }
            for byte in (0..<10).dropFirst(offset).prefix(count) { buffer.append(byte: UInt8(byte + name.text.count)) }
        }
    }

    @Test func readsInAnyOrderReturnTheSourcesBytesAndErrors() throws {
        let source = try ReadAheadSource(Source())
        defer { source.stop() }
        func read(_ name: String, _ offset: Int, _ count: Int) -> [UInt8]? {
            let buffer = ByteBuffer()
            guard (try? source.read(FileName(name), offset: offset, count: count, into: buffer)) != nil else { return nil }
            return withExtendedLifetime(buffer) { buffer.view.array }
        }
        expectEqual([0, 4, 8].map { read("", $0, 4) }, [[0, 1, 2, 3], [4, 5, 6, 7], [8, 9]])
        expectEqual([read("", 0, 2), read("a", 2, 2), read("a", 4, 1), read("a", 0, 1)], [[0, 1], [3, 4], [5], [1]])
        expectEqual([read("damaged", 0, 4), read("damaged", 4, 4)], [[7, 8, 9, 10], nil])
        expectEqual([read("damaged", 0, 4), read("", 4, 2)], [[7, 8, 9, 10], [4, 5]])
    }
}
