import Base
import Client
import Health

/// One refresh of `kvctl top`.
package struct TopView {
    /// A line of output. The colour is applied after the text is truncated to the terminal's width.
    package struct Line {
        package var text: String
        var colour: Colour?
    }

    private let status: ClusterStatus
    private let assessment: HealthAssessment
    private var rates: [Int: NodeCounters.Rates] = [:]
    /// The call rates of each command, summed over all nodes, busiest first.
    private let commands: [(key: String, value: NodeCounters.Calls)]
    private let load: ClusterLoad
    private let suspects: [ClusterLoad.Suspect]
    /// The first node that has refused KV.TOP, and its error.
    private let loadRefusal: String?

    /// Takes the counters at both ends of the interval, by node.
    package init(_ status: ClusterStatus, before: [Int: NodeCounters], now: [Int: NodeCounters]) {
        self.status = status
        assessment = status.assessment
        for (id, counters) in now { rates[id] = before[id].flatMap(counters.rates) }
        let sums = Dictionary(rates.values.flatMap { $0.commands.map { ($0.key, $0.value) } }, uniquingKeysWith: +)
        commands = sums.sorted { ($1.value.count, $0.key) < ($0.value.count, $1.key) }
        load = ClusterLoad(
            status.nodes.compactMap { node in
                now[node.id]?.load.map { ClusterLoad.Source(node: node.id, shard: status.shard(of: node).rawValue, load: $0) }
            })
        suspects = load.suspects(commandsPerSecond: sums.values.reduce(0) { $0 + $1.count })
        loadRefusal =
            status.nodes.compactMap { node in now[node.id]?.loadRefusal.map { "node \(node.id) refused KV.TOP: \($0)" } }.first
    }

    /// The view as text.
    package var lines: [Line] {
        var headline: String = "\(assessment.verdict): \(FindingText.leadership(assessment))"
        headline += ", \(status.nodes.count { $0.state == .running }) of \(assessment.nodes.count) nodes up"
        if !rates.isEmpty { headline += ", \(grouped(commands.reduce(0) { $0 + $1.value.count })) commands/s" }
        var lines = [Line(text: headline, colour: FindingText.colour(assessment.severity))]
        lines += FindingText.lines(assessment.findings, status)
        if let summary = load.summary { lines.append(Line(text: summary)) }
        lines += suspects.map {
            Line(text: "\($0.kind.split(separator: "-").joined(separator: " ")): \($0.detail)", colour: .yellow)
        }
        if let loadRefusal { lines.append(Line(text: printable(loadRefusal), colour: .faint)) }
        lines.append(Line(text: ""))
        func add(_ table: TextTable, _ colours: [Colour?]) {
            lines += zip(0..., [.faint] + colours).map { Line(text: String(table.line($0).dropLast()), colour: $1) }
        }
        let header = ["NODE", "ROLE", "CMD/S", "MEAN", "ERR/S", "CPU", "LAG", "CLIENTS", "KEYS", "DATA"]
        add(
            TextTable(header, status.nodes.map(row)),
            status.nodes.map { $0.state != .running ? .red : $0.isLeader ? .green : nil })
        for node in status.nodes where !node.reason.isEmpty {
            lines.append(Line(text: "node \(node.id): \(printable(node.reason))", colour: .faint))
        }
        if assessment.shards.count > 1 {
            lines.append(Line(text: ""))
            let rows: [[String]] = assessment.shards.map { shard in
                [
                    "\(shard.id)", shard.state.rawValue,
                    shard.best?.isPartial == false ? grouped(Double(shard.commandsPerSecond)) : "-",
                ]
            }
            add(
                TextTable(["SHARD", "STATE", "EXECUTED/S"], rows), assessment.shards.map { $0.state == .unavailable ? .red : nil }
            )
        }
        for (header, rows) in load.tables {
            lines.append(Line(text: ""))
            add(TextTable(header, rows), rows.map { _ in nil })
        }
        if commands.isEmpty { return lines }
        lines.append(Line(text: ""))
        add(
            TextTable(["COMMAND", "CMD/S", "MEAN", "ERR/S"], commands.map { [$0.key] + cells($0.value) }),
            commands.map { _ in nil })
        return lines
    }

    private func row(_ node: NodeStatus) -> [String] {
        var row = ["\(node.id)", node.text("role") ?? node.stateText]
        row += rates[node.id].map { cells($0.total) + [fixed($0.processor * 100, 0) + "%"] } ?? ["-", "-", "-", "-"]
        for number in [status.lag(of: node), node.number("connected-clients"), node.number("keys")] {
            row.append(number.map { "\($0)" } ?? "-")
        }
        return row + [node.number("used-memory").map(byteSize) ?? "-"]
    }

    private func cells(_ calls: NodeCounters.Calls) -> [String] {
        [grouped(calls.count), ClusterLoad.time(calls.meanMicroseconds), grouped(calls.errors)]
    }

    /// The view as one line of JSON. Unknown values are null.
    package var json: String {
        func number(_ value: Double?) -> String { value.map { fixed($0, 2) } ?? "null" }
        func fields(_ calls: NodeCounters.Calls?) -> [(String, String)] {
            [
                ("commandsPerSecond", number(calls?.count)), ("meanMicroseconds", number(calls?.meanMicroseconds)),
                ("errorsPerSecond", number(calls?.errors)),
            ]
        }
        let nodes = status.nodes.map { node in
            var all = [("id", "\(node.id)"), ("state", JSON.string(node.state.rawValue))] + fields(rates[node.id]?.total)
            all.append(("cores", number(rates[node.id]?.processor)))
            all.append(("lag", status.lag(of: node).map { "\($0)" } ?? "null"))
            for name in ["role", "connected-clients", "keys", "used-memory", "warning", "memory-warning", "access-warning"] {
                all.append((JSON.camelCase(name), JSON.value(node.fields.first { $0.name == name }?.value ?? .null)))
            }
            all.append(("stageMicroseconds", ClusterLoad.json(stages: load[node.id]?.stageMicroseconds ?? [])))
            all.append(("logWriteMicroseconds", number(load[node.id]?.logWriteMicroseconds)))
            if !node.reason.isEmpty { all.append(("reason", JSON.string(node.reason))) }
            return JSON.object(all)
        }
        let busiest = commands.map { JSON.object([("name", JSON.string($0.key))] + fields($0.value)) }
        let shards: [String] = assessment.shards.map { shard in
            JSON.object([
                ("shard", "\(shard.id)"), ("state", JSON.string(shard.state.rawValue)),
                ("executedPerSecond", shard.best?.isPartial == false ? "\(shard.commandsPerSecond)" : "null"),
            ])
        }
        let lists: [(String, String)] = [
            ("nodes", JSON.list(nodes)), ("commands", JSON.list(busiest)), ("shards", JSON.list(shards)),
            (
                "suspects",
                JSON.list(suspects.map { JSON.object([("kind", JSON.string($0.kind)), ("detail", JSON.string($0.detail))]) })
            ),
        ]
        return JSON.object(lists + load.jsonFields + FindingText.fields(assessment, status))
    }
}
