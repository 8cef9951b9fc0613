import Foundation
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// docs/reference/figures.md describes every INFO field.
@Suite struct InfoPageTests {
    private static let path = repositoryURL("docs/reference/figures.md")

    private static let head = """
        # INFO fields

        INFO, KV.STATUS and MEMORY STATS report these fields. Each describes the node that answers, or its shard.
        On the ordinary port of a [sharded cluster](../guides/sharding.md#choose-a-port), INFO adds up the keys, `used_memory`, its peak and `maxmemory` of all shards.

        - A *counter* starts at 0 when the node starts. CONFIG RESETSTAT resets the `stats` sections and most counters of `sharding`.
        - A *gauge* is a current value.
        - *Times* are three latency fields in microseconds: `_p50_usec`, `_p99_usec` and `_max_usec`. They appear after the first sample.
        - A *text* warning is empty when there is nothing to report. `storage_warning` and `memory_warning` have a Prometheus metric, which is 1 while they are set.

        This page is generated from the field declarations, and a test keeps it current.

        ## While a node loads

        Until a [starting node](../guides/operations.md#starting-and-stopping) has loaded its data, INFO has only `async_loading:0` and these fields.
        The progress starts from 0 in each phase: syncing the files, reading the state file, and replaying the log.

        | Field | Description |
        |---|---|
        | `loading` | 1, and 0 once the node has loaded its data. |
        | `loading_total_bytes` | Bytes to process in the current phase. |
        | `loading_loaded_bytes` | Bytes processed in that phase. |
        | `loading_loaded_perc` | The same as a percentage. |

        """

    private static func rows(_ metrics: [Metric]) -> String {
        metrics.filter { $0.kind != .constant }.map { metric in
            let name = metric.kind == .rows ? metric.name + "…" : metric.kind == .times ? metric.name + "_…" : metric.name
            return "| `\(name)` | \(metric.kind == .rows ? "each" : metric.kind.rawValue) | \(metric.help) |\n"
        }.joined()
    }

    private static func names(_ reply: MetricReply) -> String {
        reply.metrics.filter { $0.metric.name != "nothing" }.map { name, metric in
            let shown = metric.kind == .rows ? metric.name + "…" : metric.name
            return "| `\(name.replacing("*", with: "…"))` | `\(shown)` |\n"
        }.joined()
    }

    private static var text: String {
        var text = head
        for section in InfoSection.all where section.metrics.contains(where: { $0.kind != .constant }) {
            text += "\n## INFO \(section.name)\n\n| Field | Kind | Description |\n|---|---|---|\n" + rows(section.metrics)
        }
        let constants = InfoSection.all.flatMap(\.metrics).filter { $0.kind == .constant }.map { "`\($0.name)`" }
        text +=
            "\n## Constant fields\n\nThese fields exist for compatibility with Redis tools and never change once the node has loaded its data: \(constants.joined(separator: ", ")).\n"
        text +=
            "\n## KV.STATUS and MEMORY STATS\n\nThese commands report some INFO fields under other names. They or `/metrics` also have the following fields:\n"
        text +=
            "\n| Field | Kind | Description |\n|---|---|---|\n"
            + rows(InfoSection.metricsOutsideInfo.filter { $0.name != "nothing" })
        text += "\n| KV.STATUS | Field |\n|---|---|\n" + names(.status)
        text += "\n| MEMORY STATS | Field |\n|---|---|\n" + names(.memory)
        return text
    }

    /// `CORACLE_REWRITE=1 swift test --filter PageTests` regenerates the page. Review the diff before you commit it.
    @Test func thePageIsCurrent() throws {
        let text = InfoPageTests.text
        if ProcessInfo.processInfo.environment["CORACLE_REWRITE"] == "1" {
            try text.write(to: InfoPageTests.path, atomically: true, encoding: .utf8)
        }
        let isCurrent = try String(contentsOf: InfoPageTests.path, encoding: .utf8) == text
        #expect(isCurrent, "docs/reference/figures.md is out of date: run CORACLE_REWRITE=1 swift test --filter PageTests")
    }

    @Test func everyFieldHasAUniqueNameAndADescription() {
        let metrics = InfoSection.all.flatMap(\.metrics) + InfoSection.metricsOutsideInfo
        expectEqual(Set(metrics.map(\.name)).count, metrics.count)
        for metric in metrics where metric.kind != .constant { #expect(!metric.help.isEmpty, "\(metric.name)") }
    }
}
