import Foundation
import Glibc

/// Locates the binaries and external tools.
enum Programs {
    /// BIN, as for the test scripts, or else the directory of the test bundle, which also contains the built binaries.
    static let directory: String = {
        if let given = ProcessInfo.processInfo.environment["BIN"] { return URL(filePath: given).path }
        var buffer = [CChar](repeating: 0, count: 4096)
        let count = readlink("/proc/self/exe", &buffer, buffer.count - 1)
        let own = String(decoding: buffer[..<max(0, count)].map { UInt8(bitPattern: $0) }, as: UTF8.self)
        let places =
            [own, CommandLine.arguments[0]] + CommandLine.arguments.filter { $0.hasSuffix(".xctest") } + [
                Bundle.main.executablePath ?? ""
            ]
        for place in places {
            let directory = URL(filePath: place).deletingLastPathComponent().path
            if access("\(directory)/kvd", X_OK) == 0 { return directory }
        }
        return URL(filePath: own).deletingLastPathComponent().path
    }()

    static var server: String { "\(directory)/kvd" }
    static var tool: String { "\(directory)/kvctl" }
    /// `Tests/Integration/peers`: scripts for stock clients.
    static let peers = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent().appending(path: "Integration/peers").path

    /// Whether a program is on PATH.
    static func has(_ name: String) -> Bool {
        let path = ProcessInfo.processInfo.environment["PATH"] ?? ""
        return path.split(separator: ":").contains { access("\($0)/\(name)", X_OK) == 0 }
    }

    /// Whether python3 has the package redis.
    static let hasRedisPy = has("python3") && succeeds(["python3", "-c", "import redis"])

    /// Whether a test can mount a file system in a private mount namespace.
    static let canMount =
        has("unshare") && has("nsenter")
        && succeeds(["unshare", "-m", "sh", "-c", "mount -t tmpfs -o size=1m none /tmp && touch /tmp/probe"])

    /// Whether a program exits with code 0.
    static func succeeds(_ words: [String]) -> Bool {
        guard let result = try? Run(words) else { return false }
        return result.ending == .exited(0)
    }
}

/// Runs a program to completion and keeps its output.
struct Run: CustomStringConvertible {
    let words: [String]
    let ending: ChildProcess.Ending
    let output: String
    let errors: String

    init(_ words: [String], within limit: Duration = .seconds(60)) throws {
        let place = try TemporaryDirectory()
        let process = try ChildProcess(words, output: "\(place.path)/output", errors: "\(place.path)/errors")
        do {
            ending = try process.wait(within: limit)
        } catch {
            throw TestFailure(
                "\(words.joined(separator: " ")) did not end within \(limit)\n"
                    + TemporaryDirectory.tail("\(place.path)/output") + TemporaryDirectory.tail("\(place.path)/errors"))
        }
        self.words = words
        output = TemporaryDirectory.tail("\(place.path)/output", bytes: 1 << 20)
        errors = TemporaryDirectory.tail("\(place.path)/errors", bytes: 1 << 20)
    }

    var description: String { "\(words.joined(separator: " ")): \(ending)\n\(output)\n\(errors)" }
}
