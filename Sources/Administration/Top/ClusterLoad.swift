import Client

/// The nodes' answers to KV.TOP, merged: where requests spend their time, and the keys, clients and commands that stand out.
struct ClusterLoad {
    /// A node, and its shard.
    struct Source {
        let node: Int
        let shard: Int
        let load: NodeLoad
    }

    struct Link {
        /// The smaller id comes first.
        let nodes: [Int]
        let microseconds: Double
    }

    struct Key {
        let shard: Int
        let database: Int
        let name: String
        var commandsPerSecond: Double
        /// Its part of its shard's commands, from 0 to 1.
        var share: Double = 0
    }

    /// A likely cause of slowness.
    struct Suspect {
        let kind: String
        let detail: String
    }

    private static let rowsMax: Int = 5
    /// A slower disk or link is a suspect.
    private static let slowMicroseconds: Double = 10_000
    /// So is a key or a client with this rate, if it also has a large share of the commands.
    private static let busyRate: Double = 100

    let sources: [Source]
    /// Each list has the largest value first.
    let links: [Link]
    let keys: [Key]
    let clients: [(node: Int, client: NodeLoad.Client)]
    let slowCommands: [(node: Int, command: NodeLoad.SlowCommand)]

    init(_ sources: [Source]) {
        self.sources = sources
        let roundTrips: [([Int], Double)] = sources.flatMap { source in
            source.load.roundTrips.map { ([source.node, $0.node].sorted(), $0.microseconds) }
        }
        links = Dictionary(roundTrips, uniquingKeysWith: min).map { Link(nodes: $0.key, microseconds: $0.value) }
            .sorted { ($1.microseconds, $0.nodes[0], $0.nodes[1]) < ($0.microseconds, $1.nodes[0], $1.nodes[1]) }
        keys = ClusterLoad.hottestKeys(sources)
        let clients: [(node: Int, client: NodeLoad.Client)] = sources.flatMap { source in
            source.load.clients.map { (source.node, $0) }
        }
        self.clients = Array(
            clients.sorted { $0.client.commandsPerSecond > $1.client.commandsPerSecond }.prefix(ClusterLoad.rowsMax))
        let commands: [(node: Int, command: NodeLoad.SlowCommand)] = sources.flatMap { source in
            source.load.slowCommands.map { (source.node, $0) }
        }
        slowCommands = Array(commands.sorted { $0.command.microseconds > $1.command.microseconds }.prefix(ClusterLoad.rowsMax))
    }

    /// Every node of a shard serves reads of its keys.
    private static func hottestKeys(_ sources: [Source]) -> [Key] {
        var keys: [Key] = []
        for source in sources {
            for key in source.load.keys {
                if let known = keys.firstIndex(where: {
                    $0.shard == source.shard && $0.database == key.database && $0.name == key.name
                }) {
                    keys[known].commandsPerSecond += key.commandsPerSecond
                } else {
                    keys.append(
                        Key(shard: source.shard, database: key.database, name: key.name, commandsPerSecond: key.commandsPerSecond)
                    )
                }
            }
        }
        return keys.sorted { $0.commandsPerSecond > $1.commandsPerSecond }.prefix(rowsMax).map { key in
            let total: Double = sources.filter { $0.shard == key.shard }.reduce(0) { $0 + $1.load.executedPerSecond }
            var key: Key = key
            key.share = total > 0 ? min(1, key.commandsPerSecond / total) : 0
            return key
        }
    }

    var requestsPerSecond: Double { sources.reduce(0) { $0 + $1.load.requestsPerSecond } }

    /// The mean of all requests in each of `NodeLoad.stages`; empty without requests.
    var stageMicroseconds: [Double] {
        let active: [NodeLoad] = sources.map(\.load).filter { !$0.stageMicroseconds.isEmpty }
        if requestsPerSecond == 0 { return [] }
        return NodeLoad.stages.indices.map { stage in
            active.reduce(0) { $0 + $1.stageMicroseconds[stage] * $1.requestsPerSecond } / requestsPerSecond
        }
    }

    subscript(node: Int) -> NodeLoad? { sources.first { $0.node == node }?.load }

    // MARK: suspects

    /// The worst of each kind, if it is bad enough.
    ///
    /// - Parameter commandsPerSecond: of all clients.
    func suspects(commandsPerSecond: Double) -> [Suspect] {
        var suspects: [Suspect] = []
        func add(_ kind: String, _ details: [String]) {
            guard let worst = details.first else { return }
            suspects.append(Suspect(kind: kind, detail: worst + (details.count > 1 ? " (and \(details.count - 1) more)" : "")))
        }
        let writes: [(node: Int, microseconds: Double)] = sources.map { ($0.node, $0.load.logWriteMicroseconds ?? 0) }
        add(
            "slow-disk",
            writes.filter { $0.microseconds >= ClusterLoad.slowMicroseconds }.sorted { $0.microseconds > $1.microseconds }
                .map { "node \($0.node) takes \(ClusterLoad.time($0.microseconds)) for a log write" })
        // A node that is busy executing answers late on all its links.
        add(
            "slow-link",
            links.filter {
                $0.microseconds >= ClusterLoad.slowMicroseconds && $0.nodes.allSatisfy { self[$0]?.busyShare ?? 0 < 0.5 }
            }
            .map { "a round trip between nodes \($0.nodes[0]) and \($0.nodes[1]) takes \(ClusterLoad.time($0.microseconds))" })
        add(
            "slow-command",
            slowCommands.prefix(1).map {
                "\(ClusterLoad.time($0.command.microseconds)), \(ClusterLoad.age(of: $0.command)): \(ClusterLoad.line($0.command))"
            })
        add(
            "hot-key",
            keys.filter { $0.commandsPerSecond >= ClusterLoad.busyRate && $0.share >= 0.2 }.map {
                "\(ClusterLoad.cut($0.name)) gets \(grouped($0.commandsPerSecond)) commands/s, \(fixed($0.share * 100, 0))% of shard \($0.shard)'s"
            })
        add(
            "busy-client",
            clients.filter { $0.client.commandsPerSecond >= max(ClusterLoad.busyRate, commandsPerSecond / 2) }.map {
                "\(ClusterLoad.sender($0.client.address, $0.client.name)) sends \(grouped($0.client.commandsPerSecond)) commands/s to node \($0.node)"
            })
        return suspects
    }

    // MARK: texts

    static func time(_ microseconds: Double?) -> String {
        microseconds.map { fixed($0 / 1000, $0 < 100_000 ? 2 : 0) + " ms" } ?? "-"
    }
    static func cut(_ text: String) -> String { text.count <= 60 ? text : text.prefix(57) + "..." }
    static func sender(_ address: String, _ name: String) -> String { name.isEmpty ? address : "\(address) (\(cut(name)))" }
    static func age(of command: NodeLoad.SlowCommand) -> String {
        command.isRunning ? "running" : "\(fixed(command.ageSeconds, 0)) s ago"
    }

    static func line(_ command: NodeLoad.SlowCommand) -> String {
        cut(command.words.map { $0.isEmpty || $0.contains(" ") ? "\"\($0)\"" : $0 }.joined(separator: " "))
    }
}
