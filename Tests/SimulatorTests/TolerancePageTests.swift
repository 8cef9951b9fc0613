import Foundation
import Simulator
import Testing

@testable import TestSupport

@Suite struct TolerancePageTests {
    private static let heading = "## All tolerances\n"

    private func text(of path: String) throws -> String { try String(contentsOf: repositoryURL(path), encoding: .utf8) }

    private func unwrapped(_ text: String) -> String { text.split(whereSeparator: \.isWhitespace).joined(separator: " ") }

    @Test func everyToleranceIsListedOnce() throws {
        let folder = "Simulations/Simulator"
        var declared: [String] = []
        for path in try FileManager.default.subpathsOfDirectory(atPath: repositoryURL(folder).path) where path.hasSuffix(".swift")
        {
            for rest in try text(of: "\(folder)/\(path)").components(separatedBy: "Tolerance(").dropFirst() {
                let arguments = rest.drop(while: \.isWhitespace)
                if arguments.first == "\"" { declared.append(String(arguments.dropFirst().prefix { $0 != "\"" })) }
            }
        }
        let listed = Tolerance.all.map(\.name)
        #expect(Set(declared).symmetricDifference(listed).sorted() == [])
        #expect(Set(listed).count == listed.count && declared.count == listed.count, "a name is used twice")
    }

    @Test func theManualAllowsEveryTolerance() throws {
        for tolerance in Tolerance.all {
            let isQuoted = unwrapped(try text(of: "docs/\(tolerance.page)")).contains(unwrapped(tolerance.sentence))
            #expect(isQuoted, "\(tolerance.name): docs/\(tolerance.page) does not say '\(tolerance.sentence)'")
        }
    }

    /// `CORACLE_REWRITE=1 swift test --filter PageTests` regenerates the table. Review the diff before you commit it.
    @Test func theTableIsCurrent() throws {
        let path = "docs/internals/tolerances.md"
        let rows = Tolerance.all.map {
            "| `\($0.name)` | \($0.condition) | [\($0.page.split(separator: "/").last!)](../\($0.page)) |\n"
        }
        let page =
            try text(of: path).components(separatedBy: Self.heading)[0] + Self.heading
            + "\n| Name | Condition | Allowed by |\n|---|---|---|\n" + rows.joined()
        if ProcessInfo.processInfo.environment["CORACLE_REWRITE"] == "1" {
            try page.write(to: repositoryURL(path), atomically: true, encoding: .utf8)
        }
        let isCurrent = try text(of: path) == page
        #expect(isCurrent, "\(path) is out of date: run CORACLE_REWRITE=1 swift test --filter PageTests")
    }
}
