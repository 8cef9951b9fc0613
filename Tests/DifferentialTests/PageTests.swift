import Commands
import Database
import Differential
import Foundation
import Testing

@testable import TestSupport

@Suite struct PageTests {
    private static let root = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent()

    private func page(_ name: String) throws -> String {
        try String(contentsOf: PageTests.root.appending(path: "docs/reference/\(name)"), encoding: .utf8)
    }

    /// `CORACLE_REWRITE=1 swift test --filter PageTests` regenerates the pages. Review the diff before you commit it.
    @Test func commandPagesAreCurrent() throws {
        let reference = PageTests.root.appending(path: "docs/reference")
        let pages = CommandPages(.standard).pages
        if ProcessInfo.processInfo.environment["CORACLE_REWRITE"] == "1" {
            try FileManager.default.createDirectory(at: reference.appending(path: "commands"), withIntermediateDirectories: true)
            for page in pages { try page.text.write(to: reference.appending(path: page.path), atomically: true, encoding: .utf8) }
        }
        for made in pages {
            let isCurrent = try page(made.path) == made.text
            #expect(isCurrent, "\(made.path) is out of date: run CORACLE_REWRITE=1 swift test --filter PageTests")
        }
        let files = try FileManager.default.contentsOfDirectory(atPath: reference.appending(path: "commands").path)
        expectEqual(files.sorted(), pages.dropFirst().map { String($0.path.dropFirst("commands/".count)) }.sorted())
    }

    @Test func everyCommandIsOnAPageWithAnExample() {
        let pages = CommandPages(.standard).pages.dropFirst()
        for command in CommandTable.standard.indexed {
            let name = CommandPages.name(of: command)
            let places = pages.filter { $0.text.contains("| `\(name)`") }
            expectEqual(places.count, 1, "\(name)")
        }
        for page in pages {
            let hasExample = page.text.contains("\n> ")
            #expect(hasExample, "\(page.path) has no example: add one to CommandFamily.swift")
        }
    }

    @Test func commandsListedAsAbsentAreNotImplemented() {
        for name in AbsentCommands.all.flatMap(\.names) {
            #expect(UnsupportedNames.contains(Array(name.utf8)), "ACL rules may name \(name)")
            let words = name.split(separator: "|").map { Array($0.utf8) }
            guard let command = words[0].withView({ CommandTable.standard.find($0) }) else { continue }
            expectEqual(words.count, 2, "\(name) is implemented: remove it from the list")
            #expect(!command.subcommands.contains { $0.fullName == name }, "\(name) is implemented: remove it from the list")
        }
    }

    /// Parses the table rows that begin with a name in backquotes. Maps each name to the commands in the second column.
    private func rows(_ text: String) -> [String: [String]] {
        var rows: [String: [String]] = [:]
        for line in text.components(separatedBy: "\n") where line.hasPrefix("| `") {
            let cells = line.split(separator: "|").map { $0.trimmingCharacters(in: .whitespaces) }
            guard cells.count >= 4 else { continue }
            rows[cells[0].trimmingCharacters(in: ["`"])] = cells[1].components(separatedBy: ", ").sorted()
        }
        return rows
    }

    private func oneLine(_ text: String) -> String { text.split(whereSeparator: \.isWhitespace).joined(separator: " ") }

    @Test func theManualAllowsEachTolerance() throws {
        let manual = oneLine(try page("differences.md"))
        expectEqual(Tolerance.all.filter { !manual.contains($0.sentence) }.map(\.name), [])
    }

    @Test func theManualExplainsWhatTheGeneratorsAvoid() throws {
        let quotations = try page("../internals/differential.md").matches(of: #/\["([^"]+)"\]\(([^)#]+)/#)
        #expect(quotations.count > 20, "the quotations must be found")
        try expectEqual(quotations.filter { try !oneLine(page(String($0.2))).contains($0.1) }.map(\.1), [])
    }

    @Test func documentedDifferencesMatchTheAppliedOnes() throws {
        let written = rows(try page("differences.md"))
        var applied: [String: [String]] = [:]
        for difference in KnownDifference.all {
            let commands = difference.commands.map { $0.split(separator: "|").joined(separator: " ").uppercased() }
            applied[difference.name] = commands.isEmpty ? ["any"] : commands.sorted()
        }
        for (name, commands) in applied { expectEqual(written[name], commands, "\(name) in docs/reference/differences.md") }
        for name in written.keys { #expect(applied[name] != nil, "\(name) has a rule") }
    }
}
