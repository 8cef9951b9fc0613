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
        suspects = load.suspects(commandsPerSecond: sums.values.reduce(0) { $0 + $1.count }) + TopView.busyThread(rates)
        loadRefusal =
            status.nodes.compactMap { node in now[node.id]?.loadRefusal.map { "node \(node.id) refused KV.TOP: \($0)" } }.first
    }

    /// The busiest main thread, if it is nearly saturated. I/O threads can take over only its time in the kernel, and TLS.
    private static func busyThread(_ rates: [Int: NodeCounters.Rates]) -> [ClusterLoad.Suspect] {
        let threads: [(node: Int, total: Double, system: Double)] = rates.map { ($0, $1.mainThread.total, $1.mainThread.system) }
        guard let worst = threads.max(by: { ($0.total, $1.node) < ($1.total, $0.node) }), worst.total >= 0.8 else { return [] }
        let advice: String =
            rates[worst.node]?.hasIOThreads == false && worst.system >= worst.total / 2
            ? "--io-threads would move most of that to other cores" : "only cheaper commands or more shards relieve it much"
        let detail: String =
            "node \(worst.node)'s main thread uses \(Int(min(worst.total, 1) * 100))% of a core, "
            + "\(Int(min(worst.system / worst.total, 1) * 100))% of it in the kernel; \(advice)"
        return [ClusterLoad.Suspect(kind: "busy-thread", detail: detail)]
    }

    /// The view as text.
    package var lines: [Line] {
        var headline: String = "\(assessment.verdict): \(FindingText.leadership(assessment))"
        headline += ", \(status.nodes.count { $0.state == .running }) of \(assessment.nodes.count) nodes up"
        if !rates.isEmpty { headline += ", \(grouped(commands.reduce(0) { $0 + $1.value.count })) commands/s" }
        var lines = [Line(text: headline, colour: FindingText.colour(assessment.severity))]
        lines += FindingText.lines(assessment.groupedFindings, status)
        if let summary = load.summary { lines.append(Line(text: summary)) }
        lines += suspects.map {
            Line(text: "\($0.kind.split(separator: "-").joined(separator: " ")): \($0.detail)", colour: .yellow)
        }
        if let loadRefusal { lines.append(Line(text: printable(loadRefusal), colour: .faint)) }
        func add(_ table: TextTable, _ colour: (_ row: Int) -> Colour? = { _ in nil }) {
            lines.append(Line(text: ""))
            lines += (0...table.rowCount).map {
                Line(text: String(table.line($0).dropLast()), colour: $0 == 0 ? .faint : colour($0 - 1))
            }
        }
        add(TextTable(status.nodes.map(row))) {
            status.nodes[$0].state != .running ? .red : status.nodes[$0].isLeader ? .green : nil
        }
        for node in status.nodes where !node.reason.isEmpty {
            lines.append(Line(text: "node \(node.id): \(printable(node.reason))", colour: .faint))
        }
        if assessment.shards.count > 1 { add(TextTable(shardRows)) { assessment.shards[$0].state == .unavailable ? .red : nil } }
        for table in load.tables { add(table) }
        if !commands.isEmpty { add(TextTable(commandRows)) }
        return lines
    }

    /// The view as JSON. Unknown values are null.
    package var fields: Fields {
        let list: [Fields] = suspects.map { ["kind": $0.kind, "detail": $0.detail] }
        let own: Fields = ["nodes": status.nodes.map(row), "commands": commandRows, "shards": shardRows, "suspects": list]
        return own + load.fields + FindingText.fields(assessment, status)
    }

    private func row(_ node: NodeStatus) -> Fields {
        var row: Fields = [
            "id": Column("NODE", node.id), "state": node.state.rawValue, nil: Column("ROLE", node.text("role") ?? node.stateText),
        ]
        row += columns(rates[node.id]?.total)
        row += [
            "cores": Column("CPU", share: rates[node.id]?.processor),
            "mainThreadCores": Column("MAIN", share: rates[node.id]?.mainThread.total),
            "lag": Column("LAG", status.lag(of: node)),
            "role": node.value("role"),
            "connectedClients": Column("CLIENTS", node.value("connected-clients")),
            "keys": Column("KEYS", node.value("keys")),
            "usedMemory": Column("DATA", node.value("used-memory"), text: node.number("used-memory").map(byteSize)),
            "warning": node.value("warning"),
            "memoryWarning": node.value("memory-warning"),
            "accessWarning": node.value("access-warning"),
            "stageMicroseconds": ClusterLoad.fields(stages: load[node.id]?.stageMicroseconds ?? []),
            "logWriteMicroseconds": decimal(load[node.id]?.logWriteMicroseconds, 2),
        ]
        if !node.reason.isEmpty { row += ["reason": node.reason] }
        return row
    }

    private var shardRows: [Fields] {
        assessment.shards.map { shard in
            let rate: Int? = shard.best == nil ? nil : shard.commandsPerSecond
            return [
                "shard": Column("SHARD", shard.id),
                "state": Column("STATE", shard.state.rawValue),
                "executedPerSecond": Column("EXECUTED/S", rate, text: rate.map { grouped(Double($0)) }),
            ]
        }
    }

    private var commandRows: [Fields] { commands.map { ["name": Column("COMMAND", $0.key)] + columns($0.value) } }

    private func columns(_ calls: NodeCounters.Calls?) -> Fields {
        [
            "commandsPerSecond": Column("CMD/S", rate: calls?.count),
            "meanMicroseconds": Column(
                "MEAN", decimal(calls?.meanMicroseconds, 2), text: ClusterLoad.time(calls?.meanMicroseconds)),
            "errorsPerSecond": Column("ERR/S", rate: calls?.errors),
        ]
    }
}
