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

    /// The header and rows of each table. The most specific come first, because a small terminal cuts off the rest.
    var tables: [(header: [String], rows: [[String]])] {
        let slow: [[String]] = slowCommands.map { _, command in
            [
                ClusterLoad.line(command), ClusterLoad.time(command.microseconds), ClusterLoad.age(of: command),
                "\(command.shard)",
                ClusterLoad.sender(command.address, command.name),
            ]
        }
        let hot: [[String]] = keys.map {
            [
                ClusterLoad.cut($0.name), grouped($0.commandsPerSecond), fixed($0.share * 100, 0) + "%", "\($0.shard)",
                "\($0.database)",
            ]
        }
        let busy: [[String]] = clients.map { node, client in
            [
                ClusterLoad.sender(client.address, client.name), grouped(client.commandsPerSecond),
                byteSize(Int64(min(client.bytesInPerSecond, 1e18))), byteSize(Int64(min(client.bytesOutPerSecond, 1e18))),
                "\(node)",
                "\(client.id)", client.user,
            ]
        }
        return [
            (
                ["NODE", "QUEUE", "DISK", "REPLICATION", "EXECUTION", "OTHER SHARDS", "LOG WRITE", "SLOWEST LINK"],
                sources.map(timeRow)
            ),
            (["SLOW COMMAND", "TIME", "WHEN", "SHARD", "CLIENT"], slow), (["KEY", "CMD/S", "SHARE", "SHARD", "DB"], hot),
            (["CLIENT", "CMD/S", "IN/S", "OUT/S", "NODE", "ID", "USER"], busy),
        ].filter { !$0.rows.isEmpty }
    }

    private func timeRow(_ source: Source) -> [String] {
        let means: [Double] = source.load.stageMicroseconds
        let link: String? = links.first { $0.nodes.contains(source.node) }.map { link in
            "\(ClusterLoad.time(link.microseconds)) to \(link.nodes[link.nodes[0] == source.node ? 1 : 0])"
        }
        let stages: [String] = NodeLoad.stages.indices.map { ClusterLoad.time(means.isEmpty ? nil : means[$0]) }
        return ["\(source.node)"] + stages + [ClusterLoad.time(source.load.logWriteMicroseconds), link ?? "-"]
    }

    // MARK: JSON

    static func json(stages means: [Double]) -> String {
        means.isEmpty ? "null" : JSON.object(zip(NodeLoad.stages, means).map { (JSON.camelCase($0), fixed($1, 2)) })
    }

    var jsonFields: [(String, String)] {
        let links: [String] = links.map {
            JSON.object([("nodes", JSON.list($0.nodes.map { "\($0)" })), ("roundTripMicroseconds", fixed($0.microseconds, 0))])
        }
        let slow: [String] = slowCommands.map { node, command in
            JSON.object([
                ("command", JSON.list(command.words.map(JSON.string))), ("microseconds", fixed(command.microseconds, 0)),
                ("ageSeconds", fixed(command.ageSeconds, 2)), ("running", "\(command.isRunning)"), ("shard", "\(command.shard)"),
                ("node", "\(node)"), ("address", JSON.string(command.address)), ("name", JSON.string(command.name)),
            ])
        }
        let keys: [String] = keys.map {
            JSON.object([
                ("key", JSON.string($0.name)), ("database", "\($0.database)"), ("shard", "\($0.shard)"),
                ("commandsPerSecond", fixed($0.commandsPerSecond, 2)), ("share", fixed($0.share, 2)),
            ])
        }
        let clients: [String] = clients.map { node, client in
            JSON.object([
                ("node", "\(node)"), ("id", "\(client.id)"), ("address", JSON.string(client.address)),
                ("name", JSON.string(client.name)), ("user", JSON.string(client.user)),
                ("commandsPerSecond", fixed(client.commandsPerSecond, 2)),
                ("bytesInPerSecond", fixed(client.bytesInPerSecond, 0)),
                ("bytesOutPerSecond", fixed(client.bytesOutPerSecond, 0)),
            ])
        }
        return [
            ("stageMicroseconds", ClusterLoad.json(stages: stageMicroseconds)), ("links", JSON.list(links)),
            ("slowCommands", JSON.list(slow)), ("hotKeys", JSON.list(keys)), ("busyClients", JSON.list(clients)),
        ]
    }
}
