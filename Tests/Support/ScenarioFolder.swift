import Foundation

// Scenarios are golden files in `Simulations/Scenarios`. Lines that begin with "> " are commands, and the lines below each are
// its expected output. Comments and empty lines are preserved.

/// A folder of scenario files.
struct ScenarioFolder: Sendable {
    private let url: URL
    /// The names of the files.
    let files: [String]

    init(_ name: String) {
        url = repositoryURL("Simulations/Scenarios/\(name)")
        let names = (try? FileManager.default.contentsOfDirectory(atPath: url.path)) ?? []
        files = names.filter { $0.hasSuffix(".txt") }.sorted()
    }

    /// Runs a scenario file. With `CORACLE_REWRITE=1` in the environment, regenerates the file instead of comparing.
    ///
    /// - Parameter carryOut: executes one command and returns its output lines.
    /// - Returns: a description of the first line that differs, or nil if all match.
    func play(_ file: String, _ carryOut: ([String]) -> [String]) throws -> String? {
        let place = url.appending(path: file)
        let expected = try String(contentsOf: place, encoding: .utf8)
        let actual = playScenario(expected, carryOut)
        if ProcessInfo.processInfo.environment["CORACLE_REWRITE"] == "1" {
            try actual.write(to: place, atomically: true, encoding: .utf8)
            return nil
        }
        let wanted = expected.split(separator: "\n", omittingEmptySubsequences: false)
        let got = actual.split(separator: "\n", omittingEmptySubsequences: false)
        for line in 0..<max(wanted.count, got.count) {
            let one = line < wanted.count ? wanted[line] : "(end)"
            let other = line < got.count ? got[line] : "(end)"
            if one != other { return "\(file), line \(line + 1): expected \"\(one)\", got \"\(other)\"" }
        }
        return nil
    }
}

/// Runs a scenario's commands and returns its text with the actual output.
func playScenario(_ text: String, _ carryOut: ([String]) -> [String]) -> String {
    var result: [String] = []
    for line in text.split(separator: "\n", omittingEmptySubsequences: false) {
        if line.hasPrefix("> ") {
            result.append(String(line))
            result += carryOut(line.dropFirst(2).split(separator: " ").map(String.init))
        } else if line.hasPrefix("#") || line.isEmpty {
            result.append(String(line))
        }
    }
    return result.joined(separator: "\n")
}
