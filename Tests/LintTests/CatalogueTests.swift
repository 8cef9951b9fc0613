import Foundation
import Testing

@testable import TestSupport

/// Mutants and coverage marks refer to the code by text, which the compiler does not check.
@Suite struct CatalogueTests {
    private func names(_ files: [SourceFile], after call: String) -> [String] {
        files.flatMap(\.lines).joined().components(separatedBy: call + "(").dropFirst().compactMap { rest in
            let text = rest.drop { $0 == " " }
            return text.first == "\"" ? String(text.dropFirst().prefix { $0 != "\"" }) : nil
        }
    }

    @Test func everyRareBranchIsListed() throws {
        let (sources, lists) = (try Tree.files(["Sources"]), try Tree.files(["Simulations/Simulator/RareBranches"]))
        let used = Set(["takesRareBranch", "takesRareRefusal"].flatMap { names(sources, after: $0) })
        let listed = [".init", "replicated"].flatMap { names(lists, after: $0) }
        expectEqual(used.symmetricDifference(listed), [])
        expectEqual(listed.count, used.count)
    }

    @Test func theProductCannotChooseRareBranches() throws {
        let users = try Tree.files(["Sources"]).filter { $0.lines.contains { $0.contains("RareBranchChooser") } }
        expectEqual(users.map(\.path), ["Sources/Base/RareBranches.swift"])
    }

    @Test func everyCoverageMarkIsListed() throws {
        let used = Set(names(try Tree.files(["Sources"]), after: "markCoverage"))
        let listed = names(
            try Tree.files(["Simulations/PlantedFaults"]).filter { $0.path.hasSuffix("CoverageMark.swift") }, after: ".init")
        expectEqual(used.symmetricDifference(listed), [])
        #expect(listed.count == used.count && used.count > 30)
    }

    private func check(_ root: URL) throws -> (status: Int32, output: String) {
        let (process, pipe) = (Process(), Pipe())
        process.executableURL = Tree.root.appending(path: "Simulations/Scripts/mutate")
        process.arguments = ["--check", "--root", root.path]
        (process.standardOutput, process.standardError) = (pipe, pipe)
        try process.run()
        let output = String(decoding: pipe.fileHandleForReading.readDataToEndOfFile(), as: UTF8.self)
        process.waitUntilExit()
        return (process.terminationStatus, output)
    }

    @Test func everyMutantPatternMatchesExactlyOnce() throws {
        let (status, output) = try check(Tree.root)
        expectEqual(status, 0, "\(output)")
        #expect(Int(output.prefix { $0.isNumber }) ?? 0 > 140, "\(output)")
    }

    @Test(arguments: [
        ("if a // why\n    <  b {}", "1 mutants apply"), ("if a <= b {}", "0 matches"), ("// if a < b {}", "0 matches"),
        ("if a < bc {}", "0 matches"), ("if a < b {}\nif a < b {}", "2 matches"),
        ("if a < b {}\nif isPlanted(\"off\") {}", "move the switch"),
    ])
    func theCheckCountsMatchesInCodeOnly(source: String, expected: String) throws {
        let root = FileManager.default.temporaryDirectory.appending(path: "mutate-\(UUID())")
        defer { try? FileManager.default.removeItem(at: root) }
        let mutant = "effect: Off by one.\nseeds: 1\n\n@@ search\na < b\n@@ replace\na < b || isPlanted(\"off\")\n"
        for (path, text) in [("Sources/Base/A.swift", source), ("Simulations/Mutants/off.mutant", mutant)] {
            let file = root.appending(path: path)
            try FileManager.default.createDirectory(at: file.deletingLastPathComponent(), withIntermediateDirectories: true)
            try text.write(to: file, atomically: true, encoding: .utf8)
        }
        let (status, output) = try check(root)
        #expect(output.contains(expected) && (status == 0) == expected.hasSuffix("apply"), "\(output)")
    }
}
