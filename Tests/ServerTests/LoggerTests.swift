import Base
import Glibc
import Node
import Testing

@testable import Posix
@testable import Server
@testable import TestSupport

@Suite struct LoggerTests {
    @Test func timesAreWrittenInUTC() {
        for (seconds, text) in [
            (0, "1970-01-01T00:00:00.000Z"), (951_782_400, "2000-02-29T00:00:00.000Z"),
            (951_868_799, "2000-02-29T23:59:59.000Z"), (1_709_164_800, "2024-02-29T00:00:00.000Z"),
            (1_735_689_599, "2024-12-31T23:59:59.000Z"), (4_102_444_800, "2100-01-01T00:00:00.000Z"),
        ] as [(Int64, String)] {
            expectEqual(timestamp(WallTime(microseconds: seconds * 1_000_000)), text)
        }
        expectEqual(timestamp(WallTime(microseconds: 1_234)), "1970-01-01T00:00:00.001Z")
    }

    @Test func logLinesAreFilteredByLevelAndSanitized() throws {
        var ends: [Int32] = [0, 0]
        expectEqual(pipe(&ends), 0)
        defer { for end in ends { close(end) } }
        let logger = Logger(level: .notice, node: "node 7", descriptor: ends[1])
        logger.log(.info, "not seen")
        logger.log(.warning, "two\nlines\u{1B}[31m")
        var bytes = [UInt8](repeating: 0, count: 4096)
        let count = read(ends[0], &bytes, bytes.count)
        let line = String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
        #expect(line.hasSuffix("Z warning node 7: two lines [31m\n"))
        expectEqual(line.utf8.filter { $0 == 0x0A }.count, 1)
        #expect(LogLine.Level(parameter: "debug") == .debug && LogLine.Level(parameter: "loud") == nil)
    }

    @Test(arguments: ["x", "\"\n", "😀"])
    func aLongLogLineIsCutShortAndStaysComplete(_ piece: String) throws {
        var ends: [Int32] = [0, 0]
        expectEqual(pipe(&ends), 0)
        defer { for end in ends { close(end) } }
        for (format, ending) in [(Logger.Format.text, "\n"), (.json(NodeID(7)), "\"}\n")] {
            Logger(node: "node 7", format: format, descriptor: ends[1]).log(.error, String(repeating: piece, count: 5000))
            var bytes: [UInt8] = Array(repeating: 0, count: 8192)
            let count: Int = read(ends[0], &bytes, 8192)
            let line: ArraySlice<UInt8> = bytes.prefix(max(0, count))
            #expect((2000...4096).contains(line.count) && line.count { $0 == 0x0A } == 1)
            #expect(line.suffix(ending.utf8.count).elementsEqual(ending.utf8))
        }
    }

    @Test func aRotatedLogFileIsReopened() throws {
        let place = try TemporaryDirectory()
        let path = "\(place.path)/node.log"
        let file = open(path, O_WRONLY | O_CREAT | O_APPEND, 0o644)
        defer { close(file) }
        let logger = Logger(level: .info, node: "node 7", descriptor: file)
        logger.log(.info, "one")
        expectEqual(rename(path, path + ".1"), 0)
        logger.log(.info, "two")
        try expectEqual(logger.reopen(), path)
        logger.log(.info, "three")
        // Reopening also works if the file was not moved.
        try expectEqual(logger.reopen(), path)
        logger.log(.info, "four")
        func lines(_ name: String) -> [String] {
            String(decoding: place.bytes(name), as: UTF8.self).split(separator: "\n").compactMap {
                $0.split(separator: " ").last.map(String.init)
            }
        }
        #expect(lines("node.log.1") == ["one", "two"] && lines("node.log") == ["three", "four"])
        // If no new file can be created, logging continues in the old one.
        #expect(rename(path, path + ".2") == 0 && mkdir(path, 0o755) == 0)
        #expect(throws: PosixError.system(operation: "write to \(path)", code: EISDIR)) { try logger.reopen() }
        logger.log(.info, "five")
        expectEqual(lines("node.log.2").last, "five")
        #expect(try Logger(node: "node 7", descriptor: -1).reopen() == nil)
    }

    @Test func loggingDoesNotBlockOnAFullPipe() throws {
        var ends: [Int32] = [0, 0]
        expectEqual(pipe(&ends), 0)
        defer { for end in ends { close(end) } }
        let logger = Logger(level: .info, node: "node 7", descriptor: ends[1])
        let long = String(repeating: "x", count: 3000)
        for _ in 0..<100 { logger.log(.info, long) }
        _ = fcntl(ends[0], F_SETFL, O_NONBLOCK)
        var bytes = [UInt8](repeating: 0, count: 65_536)
        while read(ends[0], &bytes, bytes.count) > 0 {}
        logger.log(.info, "room again")
        let count = read(ends[0], &bytes, bytes.count)
        let text = String(decoding: bytes.prefix(max(0, count)), as: UTF8.self)
        #expect(text.contains("log lines were dropped because standard error was not being read"))
        #expect(text.hasSuffix("room again\n"))
    }
}
