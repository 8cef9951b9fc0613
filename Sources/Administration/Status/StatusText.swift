import Client
import Database
import Health
import RESP

/// A cluster's status as a table and as JSON.
package enum StatusText {
    /// A table with one row per node, followed by one with a row per shard if there are shards.
    package static func table(_ status: ClusterStatus) -> String {
        let rows: [Fields] = status.nodes.map { row($0, status) }
        var table: TextTable = TextTable(rows)
        // Long addresses and numbers displace the least useful columns.
        for heading in ["PID", "LOG", "CLIENTS", "TERM", "COMMIT"] where table.width > FindingText.columnsMax {
            table = TextTable(rows, headings: table.headings.filter { $0 != heading })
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
            let advice: String = node.accessProblem == nil ? "" : node.failure?.accessAdvice.map { " \($0)" } ?? ""
            let note: String = node.isLoading ? "it \(node.loadingProgress ?? "")" : node.reason + advice
            for line in FindingText.wrapped(note, first: "      ", rest: "      ") {
                text += Colour.faint.paint(line) + "\n"
            }
        }
        return text + (status.shardCount == nil ? "" : "\n" + shardTable(status))
    }

    /// KV.STATUS fields keep their names, in camelCase.
    package static func fields(_ status: ClusterStatus) -> Fields {
        ["nodes": status.nodes.map { row($0, status) }] + shardFields(status) + FindingText.fields(status.assessment, status)
    }

    private static func row(_ node: NodeStatus, _ status: ClusterStatus) -> Fields {
        var row: Fields = [
            "id": Column("NODE", node.id),
            "client": Column("CLIENT ADDRESS", node.clientText),
            "peer": node.peer,
            "pid": Column("PID", node.process),
            "state": Column("STATE", node.state.rawValue, text: node.stateText),
            "role": Column("ROLE", node.value("role")),
            "term": Column("TERM", node.value("term")),
            "leader": node.value("leader"),
            "commitIndex": Column("COMMIT", node.value("commit-index")),
            "appliedIndex": node.value("applied-index"),
            "lastIndex": node.value("last-index"),
            "lag": Column("LAG", status.lag(of: node)),
            "logBytes": Column("LOG", node.value("log-bytes"), text: node.number("log-bytes").map(byteSize)),
            "connectedClients": Column("CLIENTS", node.value("connected-clients")),
            "keys": Column("KEYS", node.value("keys")),
        ]
        if status.shardCount != nil && node.text("shard") == nil { row += ["shard": status.shard(of: node)] }
        let omitted: [String] = row.names + ["report"]
        row += Fields(node.fields.map { (Fields.camelCase($0.name), $0.value) }.filter { !omitted.contains($0.0) })
        if !node.reason.isEmpty { row += ["reason": node.reason] }
        return row
    }

    // MARK: shards

    /// The JSON field that lists the shards; none for an unsharded cluster.
    static func shardFields(_ status: ClusterStatus) -> Fields {
        status.shardCount == nil ? [:] : ["shards": status.shards.map { row($0, status) }]
    }

    private static func shardTable(_ status: ClusterStatus) -> String {
        let counts: [Int64] = status.shards.compactMap { status.group($0).keys }
        let keys: Int64? = counts.count == status.shards.count ? counts.reduce(0, +) : nil
        let total: Fields = [nil: Column("SHARD", "all"), nil: running(status), nil: Column("KEYS", keys)]
        let table: TextTable = TextTable(status.shards.map { row($0, status) } + [total])
        return table.line(0) { Colour.faint.paint($0) }
            + (1...table.rowCount).map { table.line($0) { $0.hasPrefix("none") ? Colour.red.paint($0) : $0 } }.joined()
    }

    private static func row(_ shard: ShardID, _ status: ClusterStatus) -> Fields {
        let (group, slots): (ClusterStatus, SlotSet?) = (status.group(shard), status.slots[shard])
        return [
            "shard": Column("SHARD", shard),
            "firstSlot": slots?.ranges.first?.first,
            "lastSlot": slots?.ranges.first?.last,
            "slots": Column("SLOTS", slots, text: slots?.summary, absent: "?"),
            "leader": Column("LEADER", group.leader?.id, absent: "none"),
            nil: running(group),
            "keys": Column("KEYS", group.keys),
        ]
    }

    private static func running(_ status: ClusterStatus) -> Column {
        Column("RUNNING", "\(status.nodes.count { $0.state == .running }) of \(status.nodes.count)")
    }
}
