import Foundation

/// Debian's `lua5.1`, if installed: the reference for the language and its standard library.
enum LuaPeer {
    static let path = "/usr/bin/lua5.1"
    static let isInstalled = FileManager.default.isExecutableFile(atPath: path)

    /// Runs a program as "program.lua" and returns the lines that it prints.
    static func lines(_ program: String) throws -> [String] {
        try Peers.withDirectory(program, "program.lua") { try Peers.lines(of: path, ["program.lua"], in: $0) }
    }
}

/// A `redis-server` on a Unix socket in a temporary directory: the reference for the libraries that Redis adds.
enum RedisPeer {
    static let isInstalled = ["/usr/bin/redis-server", "/usr/bin/redis-cli"].allSatisfy {
        FileManager.default.isExecutableFile(atPath: $0)
    }

    /// The server exits before the script that starts it. A leftover process would keep other tests' pipes open.
    private static let program = """
        redis-server --port 0 --unixsocket s --save '' --appendonly no --dir . >/dev/null &
        for try in $(seq 100); do redis-cli -s s ping >/dev/null 2>&1 && break; sleep 0.1; done
        redis-cli -s s --eval script.lua
        redis-cli -s s shutdown nosave
        wait
        """

    /// Runs a script that returns a string, and returns that string's lines.
    static func lines(_ script: String) throws -> [String] {
        try Peers.withDirectory(script, "script.lua") { try Peers.lines(of: "/bin/sh", ["-c", program], in: $0) }
    }
}

enum Peers {
    /// The seeds from `CORACLE_LUA_SEEDS=first:last`, or a few by default.
    static func seeds(default few: ClosedRange<UInt64>) -> ClosedRange<UInt64> {
        let words = ProcessInfo.processInfo.environment["CORACLE_LUA_SEEDS"]?.split(separator: ":") ?? []
        guard words.count == 2, let first = UInt64(words[0]), let last = UInt64(words[1]), first <= last else { return few }
        return first...last
    }

    /// Calls `body` with a directory that holds one file, and removes it.
    static func withDirectory<Result>(_ text: String, _ name: String, _ body: (URL) throws -> Result) throws -> Result {
        let directory = FileManager.default.temporaryDirectory.appending(path: UUID().uuidString)
        try FileManager.default.createDirectory(at: directory, withIntermediateDirectories: true)
        defer { try? FileManager.default.removeItem(at: directory) }
        try Data(text.utf8).write(to: directory.appending(path: name))
        return try body(directory)
    }

    /// Runs a program and returns the lines that it prints. Each byte becomes one character, so the output may be binary.
    static func lines(of path: String, _ arguments: [String], in directory: URL) throws -> [String] {
        let process = Process()
        process.executableURL = URL(filePath: path)
        process.arguments = arguments
        process.currentDirectoryURL = directory
        let output = Pipe()
        process.standardOutput = output
        process.standardError = FileHandle.nullDevice
        try process.run()
        let data = output.fileHandleForReading.readDataToEndOfFile()
        process.waitUntilExit()
        return data.split(separator: 0x0A, omittingEmptySubsequences: false).dropLast().map { line in
            String(String.UnicodeScalarView(line.map { UnicodeScalar($0) }))
        }
    }
}
