import Client

/// The parts of `kvctl top` that come from KV.TOP.
extension ClusterLoad {
    /// One line for the whole cluster; nil without requests.
    var summary: String? {
        let means: [Double] = stageMicroseconds
        if means.isEmpty { return nil }
        let parts: [String] = zip(NodeLoad.stages, means).map {
            "\($0.split(separator: "-").joined(separator: " ")) \(fixed($1 / 1000, 2))"
        }
        return "a request takes \(ClusterLoad.time(means.reduce(0, +))): " + parts.joined(separator: ", ")
    }

    /// The most specific tables come first, because a small terminal cuts off the rest.
    var tables: [TextTable] {
        [
            TextTable(
                ["NODE", "QUEUE", "DISK", "REPLICATION", "EXECUTION", "OTHER SHARDS", "LOG WRITE", "SLOWEST LINK"],
                sources.map(timeRow)),
            TextTable(slowRows),
            TextTable(keyRows, headings: ["KEY", "CMD/S", "SHARE", "SHARD", "DB"]),
            TextTable(clientRows, headings: ["CLIENT", "CMD/S", "IN/S", "OUT/S", "NODE", "ID", "USER"]),
        ].filter { $0.rowCount > 0 }
    }

    var fields: Fields {
        let links: [Fields] = links.map { ["nodes": $0.nodes, "roundTripMicroseconds": decimal($0.microseconds, 0)] }
        return [
            "stageMicroseconds": ClusterLoad.fields(stages: stageMicroseconds), "links": links, "slowCommands": slowRows,
            "hotKeys": keyRows, "busyClients": clientRows,
        ]
    }

    static func fields(stages means: [Double]) -> Fields? {
        means.isEmpty ? nil : Fields(zip(NodeLoad.stages, means).map { (Fields.camelCase($0), decimal($1, 2)) })
    }

    private func timeRow(_ source: Source) -> [String] {
        let means: [Double] = source.load.stageMicroseconds
        let link: String? = links.first { $0.nodes.contains(source.node) }.map { link in
            "\(ClusterLoad.time(link.microseconds)) to \(link.nodes[link.nodes[0] == source.node ? 1 : 0])"
        }
        let stages: [String] = NodeLoad.stages.indices.map { ClusterLoad.time(means.isEmpty ? nil : means[$0]) }
        return ["\(source.node)"] + stages + [ClusterLoad.time(source.load.logWriteMicroseconds), link ?? "-"]
    }

    private var slowRows: [Fields] {
        slowCommands.map { node, command in
            [
                "command": Column("SLOW COMMAND", command.words, text: ClusterLoad.line(command)),
                "microseconds": Column("TIME", decimal(command.microseconds, 0), text: ClusterLoad.time(command.microseconds)),
                "ageSeconds": Column("WHEN", decimal(command.ageSeconds, 2), text: ClusterLoad.age(of: command)),
                "running": command.isRunning,
                "shard": Column("SHARD", command.shard),
                "node": node,
                "address": Column("CLIENT", command.address, text: ClusterLoad.sender(command.address, command.name)),
                "name": command.name,
            ]
        }
    }

    private var keyRows: [Fields] {
        keys.map { key in
            [
                "key": Column("KEY", key.name, text: ClusterLoad.cut(key.name)),
                "database": Column("DB", key.database),
                "shard": Column("SHARD", key.shard),
                "commandsPerSecond": Column("CMD/S", rate: key.commandsPerSecond),
                "share": Column("SHARE", share: key.share),
            ]
        }
    }

    private var clientRows: [Fields] {
        func traffic(_ heading: String, _ bytes: Double) -> Column {
            Column(heading, decimal(bytes, 0), text: byteSize(Int64(min(bytes, 1e18))))
        }
        return clients.map { node, client in
            [
                "node": Column("NODE", node),
                "id": Column("ID", client.id),
                "address": Column("CLIENT", client.address, text: ClusterLoad.sender(client.address, client.name)),
                "name": client.name,
                "user": Column("USER", client.user),
                "commandsPerSecond": Column("CMD/S", rate: client.commandsPerSecond),
                "bytesInPerSecond": traffic("IN/S", client.bytesInPerSecond),
                "bytesOutPerSecond": traffic("OUT/S", client.bytesOutPerSecond),
            ]
        }
    }
}

extension Column {
    init(_ heading: String, rate: Double?) { self.init(heading, decimal(rate, 2), text: rate.map(grouped)) }

    /// A fraction, which the table shows in percent.
    init(_ heading: String, share: Double?) {
        self.init(heading, decimal(share, 2), text: share.map { fixed($0 * 100, 0) + "%" })
    }
}
