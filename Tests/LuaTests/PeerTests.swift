import Foundation
import Testing

@testable import Lua
@testable import TestSupport

/// Generated programs give the same output, or the same error, here and in Debian's `lua5.1`.
///
/// `CORACLE_LUA_SEEDS=first:last CORACLE_LONG_TESTS=1 swift test --filter PeerTests` runs other seeds than the default ones.
@Suite(.enabled(if: FileManager.default.isExecutableFile(atPath: "/usr/bin/lua5.1"))) struct PeerTests {
    static func peer(_ program: String, in directory: URL) throws -> [String] {
        let process = Process()
        process.executableURL = URL(filePath: "/usr/bin/lua5.1")
        process.currentDirectoryURL = directory
        process.arguments = ["program.lua"]
        try Data(program.utf8).write(to: directory.appending(path: "program.lua"))
        let (output, errors) = (Pipe(), Pipe())
        process.standardOutput = output
        process.standardError = errors
        try process.run()
        let text = output.fileHandleForReading.readDataToEndOfFile()
        var failure = String(decoding: errors.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        if let trace = failure.range(of: "\nstack traceback") { failure = String(failure[..<trace.lowerBound]) }
        let lines = String(decoding: text, as: UTF8.self).split(separator: "\n").map(String.init)
        return lines
            + (failure.isEmpty
                ? [] : [failure.replacingOccurrences(of: "/usr/bin/lua5.1: ", with: "").trimmingCharacters(in: .newlines)])
    }

    @Test(.long, arguments: [false, true]) func generatedProgramsAgreeWithLua(isWide: Bool) throws {
        let directory = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        for seed in Peers.seeds(default: 1...200) {
            var generator = ProgramGenerator(seed: seed, isWide: isWide)
            let program = generator.program()
            let kept = FileManager.default.temporaryDirectory.appending(path: "lua-\(isWide ? "wide-" : "")\(seed).lua")
            try Data(program.utf8).write(to: kept)
            let expected = try PeerTests.peer(program, in: directory)
            // A small budget makes the run pause at many different points.
            let found = try LuaProgram.run(program, name: "@program.lua", budget: seed % 2 == 0 ? 1 << 30 : 50)
            if expected == found {
                try FileManager.default.removeItem(at: kept)
                continue
            }
            let place: Int = zip(expected, found).prefix { $0 == $1 }.count
            Issue.record(
                """
                seed \(seed), kept as \(kept.path()), line \(place + 1) of the output: \
                lua5.1 gives \(place < expected.count ? expected[place] : "nothing"), \
                Coracle \(place < found.count ? found[place] : "nothing")
                """)
        }
    }
}
