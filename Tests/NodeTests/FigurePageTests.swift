import Foundation
import Testing

@testable import Node

/// docs/reference/figures.md describes every INFO field.
@Suite struct FigurePageTests {
    private static let path = URL(filePath: #filePath).deletingLastPathComponent().deletingLastPathComponent()
        .deletingLastPathComponent().appending(path: "docs/reference/figures.md")

    private static let head = """
        # INFO fields

        INFO, KV.STATUS and MEMORY STATS report these fields. Each describes the node that answers, unless it says "cluster-wide".

        - A *counter* starts at 0 when the node starts. CONFIG RESETSTAT resets the same counters as in Redis.
        - A *gauge* is a current value.
        - *Times* are three latency fields in microseconds: `_p50_usec`, `_p99_usec` and `_max_usec`. They appear after the first sample.
        - A *text* warning is empty when there is nothing to report. Its Prometheus metric is 1 while it is set.

        This page is generated from the field declarations, and a test keeps it current.

        """

    private static func rows(_ figures: [Figure]) -> String {
        figures.filter { $0.kind != .constant }.map { figure in
            let name = figure.kind == .rows ? figure.name + "…" : figure.kind == .times ? figure.name + "_…" : figure.name
            return "| `\(name)` | \(figure.kind == .rows ? "each" : figure.kind.rawValue) | \(figure.help) |\n"
        }.joined()
    }

    private static func names(_ reply: FigureReply) -> String {
        reply.figures.filter { $0.figure.name != "nothing" }.map { name, figure in
            let shown = figure.kind == .rows ? figure.name + "…" : figure.name
            return "| `\(name.replacing("*", with: "…"))` | `\(shown)` |\n"
        }.joined()
    }

    private static var text: String {
        var text = head
        for section in FigureSection.all where section.figures.contains(where: { $0.kind != .constant }) {
            text += "\n## INFO \(section.name)\n\n| Field | Kind | Description |\n|---|---|---|\n" + rows(section.figures)
        }
        let constants = FigureSection.all.flatMap(\.figures).filter { $0.kind == .constant }.map { "`\($0.name)`" }
        text +=
            "\n## Constant fields\n\nThese fields exist for compatibility with Redis tools and never change: \(constants.joined(separator: ", ")).\n"
        text +=
            "\n## KV.STATUS and MEMORY STATS\n\nThese commands report some INFO fields under other names, plus the following fields:\n"
        text += "\n| Field | Kind | Description |\n|---|---|---|\n" + rows(FigureSection.besides.filter { $0.name != "nothing" })
        text += "\n| KV.STATUS | Field |\n|---|---|\n" + names(.status)
        text += "\n| MEMORY STATS | Field |\n|---|---|\n" + names(.memory)
        return text
    }

    /// `CORACLE_REWRITE=1 swift test --filter PageTests` regenerates the page. Review the diff before you commit it.
    @Test func thePageIsCurrent() throws {
        let text = FigurePageTests.text
        if ProcessInfo.processInfo.environment["CORACLE_REWRITE"] == "1" {
            try text.write(to: FigurePageTests.path, atomically: true, encoding: .utf8)
        }
        let isCurrent = try String(contentsOf: FigurePageTests.path, encoding: .utf8) == text
        #expect(isCurrent, "docs/reference/figures.md is out of date: run CORACLE_REWRITE=1 swift test --filter PageTests")
    }

    @Test func everyFieldHasAUniqueNameAndADescription() {
        let figures = FigureSection.all.flatMap(\.figures) + FigureSection.besides
        #expect(Set(figures.map(\.name)).count == figures.count)
        for figure in figures where figure.kind != .constant { #expect(!figure.help.isEmpty, "\(figure.name)") }
    }
}
