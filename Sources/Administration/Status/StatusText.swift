import Client
import Database
import Health
import RESP

/// A cluster's status as a table and as JSON.
package enum StatusText {
    /// A table with one row per node, followed by one with a row per shard if there are shards.
    package static func table(_ status: ClusterStatus) -> String {
        var lines: [[String]] = [
            ["NODE", "CLIENT ADDRESS", "PID", "STATE", "ROLE", "TERM", "COMMIT", "LAG", "LOG", "CLIENTS", "KEYS"]
        ]
        lines += status.nodes.map { row($0, lag: status.lag(of: $0)) }
        var table: TextTable = TextTable(lines[0], Array(lines.dropFirst()))
        // Long addresses and numbers displace the least useful columns.
        for name in ["PID", "LOG", "CLIENTS", "TERM", "COMMIT"] where table.width > FindingText.columnsMax {
            guard let column = lines[0].firstIndex(of: name) else { continue }
            for index in lines.indices { lines[index].remove(at: column) }
            table = TextTable(lines[0], Array(lines.dropFirst()))
        }
        var text = table.line(0) { Colour.faint.paint($0) }
        for (number, node) in status.nodes.enumerated() {
            text += table.line(number + 1) { cell in
                switch cell.split(separator: " ").first {
                case "leader": Colour.green.paint(cell)
                case "paused", "loading", "candidate": Colour.yellow.paint(cell)
                case "stopped", "unreachable": Colour.red.paint(cell)
                default: cell
                }
            }
            let advice: String = node.accessProblem == nil ? "" : NodeStatus.accessAdvice(node.reason).map { " \($0)" } ?? ""
            let note: String = node.isLoading ? "it \(node.loadingProgress ?? "")" : node.reason + advice
            for line in FindingText.wrapped(note, first: "      ", rest: "      ") {
                text += Colour.faint.paint(line) + "\n"
            }
        }
        return text + (status.shardCount == nil ? "" : "\n" + shardTable(status))
    }

    private static func shardTable(_ status: ClusterStatus) -> String {
        let groups: [ClusterStatus] = status.shards.map(status.group)
        func running(_ part: ClusterStatus) -> String { "\(part.nodes.count { $0.state == .running }) of \(part.nodes.count)" }
        var rows: [[String]] = zip(status.shards, groups).map { shard, group in
            [
                "\(shard)", status.slots[shard]?.summary ?? "?", group.leader.map { "\($0.id)" } ?? "none",
                running(group), group.keys.map { "\($0)" } ?? "-",
            ]
        }
        let counts: [Int64] = groups.compactMap(\.keys)
        rows.append(["all", "", "", running(status), counts.count == groups.count ? "\(counts.reduce(0, +))" : "-"])
        let table: TextTable = TextTable(["SHARD", "SLOTS", "LEADER", "RUNNING", "KEYS"], rows)
        return table.line(0) { Colour.faint.paint($0) }
            + (1...rows.count).map { table.line($0) { $0.hasPrefix("none") ? Colour.red.paint($0) : $0 } }.joined()
    }

    /// The JSON field that lists the shards; none for an unsharded cluster.
    static func shardFields(_ status: ClusterStatus) -> [(String, String)] {
        if status.shardCount == nil { return [] }
        let list: [String] = status.shards.map { shard in
            let (group, slots): (ClusterStatus, SlotSet?) = (status.group(shard), status.slots[shard])
            let range: Range<Int>? = slots?.ranges.first
            return JSON.object([
                ("shard", "\(shard)"), ("firstSlot", range.map { "\($0.lowerBound)" } ?? "null"),
                ("lastSlot", range.map { "\($0.upperBound - 1)" } ?? "null"),
                ("slots", slots.map { JSON.string("\($0)") } ?? "null"),
                ("leader", group.leader.map { "\($0.id)" } ?? "null"), ("keys", group.keys.map { "\($0)" } ?? "null"),
            ])
        }
        return [("shards", JSON.list(list))]
    }

    private static func row(_ node: NodeStatus, lag: Int64?) -> [String] {
        var cells = ["\(node.id)", node.clientText ?? "-"]
        cells.append(node.process.map { "\($0)" } ?? "-")
        cells.append(node.stateText)
        cells.append(node.text("role") ?? "-")
        cells.append(node.text("term") ?? "-")
        cells.append(node.text("commit-index") ?? "-")
        cells.append(lag.map { "\($0)" } ?? "-")
        cells.append(node.number("log-bytes").map { byteSize($0) } ?? "-")
        cells.append(node.text("connected-clients") ?? "-")
        cells.append(node.text("keys") ?? "-")
        return cells
    }

    /// `{"nodes":[…],…}` on one line. KV.STATUS fields keep their names, in camelCase.
    package static func json(_ status: ClusterStatus) -> String {
        let nodes = status.nodes.map { node in
            var fields: [(String, String)] = [
                ("id", "\(node.id)"), ("client", node.clientText.map(JSON.string) ?? "null"),
                ("peer", node.peer.map { JSON.string("\($0)") } ?? "null"), ("pid", node.process.map { "\($0)" } ?? "null"),
                ("state", JSON.string(node.state.rawValue)),
            ]
            let named = [
                "role", "term", "leader", "commit-index", "applied-index", "last-index", "lag", "log-bytes", "connected-clients",
                "keys",
            ]
            for name in named {
                if name == "lag" {
                    fields.append(("lag", status.lag(of: node).map { "\($0)" } ?? "null"))
                } else {
                    let value = node.fields.first { $0.name == name }?.value ?? .null
                    fields.append((JSON.camelCase(name), JSON.value(value)))
                }
            }
            if status.shardCount != nil && node.text("shard") == nil { fields.append(("shard", "\(status.shard(of: node))")) }
            for (name, value) in node.fields where name != "id" && name != "report" && !named.contains(name) {
                fields.append((JSON.camelCase(name), JSON.value(value)))
            }
            if !node.reason.isEmpty { fields.append(("reason", JSON.string(node.reason))) }
            return JSON.object(fields)
        }
        return JSON.object(
            [("nodes", "[" + nodes.joined(separator: ",") + "]")] + shardFields(status)
                + FindingText.fields(status.assessment, status))
            + "\n"
    }
}
