import Base
import Commands
import Database
import Node

/// Reads what `kvctl`, the dashboard and Cluster clients learn about the shards, while all nodes run and while some are down.
final class MonitoringProcedure: Procedure {
    override class var name: String { "monitoring" }

    private var keys: [String] = []

    override func perform() throws(Violation) {
        keys = (0..<random.number(in: 2...30)).map { random.choice(of: ["user:", "job:"]) + "\($0)" }
        try expect("MSET " + keys.map { "\($0) a" }.joined(separator: " "), "OK")
        hasFaults = false
        try settle()
        let observer: Machine = random.choice(of: members)
        try checkKeys(at: observer)
        try checkWorkload(at: observer)
        try checkSlotCounts(at: observer)
        try checkIntrospection(at: observer)
        try checkShards(at: observer)
        guard members.count > 1 else { return }
        let victim: Machine = random.choice(of: members.filter { $0 !== observer })
        let down: [Machine] = victim.shard != observer.shard && random.chance(1, in: 2) ? world.group(victim.shard) : [victim]
        try switchOff(down)
        try checkShards(at: observer)
        try switchOn(down)
        try checkShards(at: observer)
    }

    private func checkKeys(at machine: Machine) throws(Violation) {
        let own: [String] = keys.filter { world.owner(of: $0) == machine.shard }
        let sizes: [Int] = try pages("SIZES", at: machine).map { Int($0.wholeNumber ?? 0) }
        let slots: [Int] = stride(from: 0, to: sizes.count - 2, by: 3).flatMap { repeatElement(sizes[$0], count: sizes[$0 + 1]) }
        try require(
            slots.sorted() == own.map { World.slot(of: Array($0.utf8)) }.sorted(), "KV.SHARD SIZES gives \(sizes) for \(own)")
        let rows: [[String]] = try pages("PREFIXES", at: machine).map { $0.items.map(\.plain) }
        for prefix in ["user:", "job:"] {
            let count: Int = rows.filter { $0[0] == prefix + "*" }.reduce(0) { $0 + (Int($1[1]) ?? 0) }
            try require(count == own.count { $0.hasPrefix(prefix) }, "KV.SHARD PREFIXES gives \(rows) for \(own)")
        }
    }

    /// The first question builds the counts, and later writes must keep them current.
    private func checkSlotCounts(at machine: Machine) throws(Violation) {
        let client: Client = try connect(to: machine, on: .cluster)
        let tag: String = options.isSharded ? world.tag(in: machine.shard) : "{a}"
        let slot: Int = World.slot(of: Array(tag.utf8))
        try converse(client, ["SET a\(tag) 1": "OK", "CLUSTER COUNTKEYSINSLOT \(slot)": "1"])
        try converse(client, ["SET b\(tag) 1": "OK", "CLUSTER COUNTKEYSINSLOT \(slot)": "2"])
        try converse(client, ["DEL a\(tag)": "1", "CLUSTER GETKEYSINSLOT \(slot) 9": "[b\(tag)]", "DEL b\(tag)": "1"])
        try wait(for: "the keys on the cluster port") { () throws(Violation) in
            write(["DBSIZE"], to: client)
            return try read(client)?.plain == "\(keys.count { world.owner(of: $0) == machine.shard })"
        }
    }

    /// What client libraries ask in order to route commands.
    private func checkIntrospection(at machine: Machine) throws(Violation) {
        let client: Client = try connect(to: machine)
        for _ in 0..<8 {
            let command: Command = random.choice(of: CommandTable.standard.commands)
            let name: String = command.name
            try converse(
                client, ["COMMAND INFO \(name)": "[[\(name) \(command.arity) […", "COMMAND DOCS \(name)": "[\(name) [summary …"])
        }
        let script: String = "EVAL_RO \"return redis.call('COMMAND', 'GETKEYS', 'GET', 'a')\" 1 " + key("a", in: machine.shard)
        try converse(client, [script: "[a]"])
        try converse(
            client,
            [
                "COMMAND GETKEYS MSET a 1 b 2": "[a b]", "COMMAND GETKEYS SORT a STORE b STORE c": "[a c]",
                "COMMAND GETKEYSANDFLAGS GET a": "[[a [RO access]]]",
                "COMMAND INFO sort": "[[sort -2 [write denyoom movablekeys] 1 1 1 …",
                "COMMAND LIST FILTERBY PATTERN lpo[s]": "[lpos]", "KV.CONSISTENCY": "[mode linearizable …",
                "KV.PIPELINE": "[order …",
            ])
    }

    private func pages(_ subcommand: String, at machine: Machine) throws(Violation) -> [Reply] {
        var (cursor, all): (String, [Reply]) = ("0", [])
        try wait(for: "the last page of KV.SHARD \(subcommand)") { () throws(Violation) in
            let page: [Reply] = try ask("KV.SHARD \(subcommand) \(cursor)", at: [machine]).items
            cursor = page.first?.plain ?? ""
            all += page.dropFirst().first?.items ?? []
            return cursor == "0"
        }
        return all
    }

    private func checkWorkload(at machine: Machine) throws(Violation) {
        try expect("KV.SHARD WORKLOAD RESET", "OK", at: [machine])
        try expect("SUNION friends:1 groups:2", "[]", at: [machine])
        let groups: [Reply] = try ask("KV.SHARD WORKLOAD", at: [machine]).items.last?.items ?? []
        try require(groups.map { $0.items[6].plain } == ["[friends:1 groups:2]"], "KV.SHARD WORKLOAD has the groups \(groups)")
        if random.chance(1, in: 2) { try overfillWorkload(at: machine) }
    }

    /// A full table drops the oldest groups whose keys share a slot, and keeps the others.
    private func overfillWorkload(at machine: Machine) throws(Violation) {
        let pairs: [String] = (0..<540).map { (number: Int) -> String in
            let letters: [UInt8] = [UInt8(97 + number / 26), UInt8(97 + number % 26)]
            return String(decoding: letters, as: UTF8.self) + ":{t} other:{t}"
        }
        // These commands have a sampler each, and one alone has too little credit.
        _ = try replies(of: send(pairs.enumerated().map { words(($0 % 2 == 0 ? "MGET " : "SUNION ") + $1) }, to: machine))
        let groups: [String] = try ask("KV.SHARD WORKLOAD", at: [machine]).items.last?.items.map { $0.items[6].plain } ?? []
        try require(
            (449...512).contains(groups.count) && groups.first == "[friends:1 groups:2]" && !groups.contains("[\(pairs[0])]"),
            "KV.SHARD WORKLOAD keeps \(groups.count) groups, starting with \(groups.prefix(3))")
        noteReached("workloadPruned")
    }

    /// All views must come to agree with the machines that run.
    private func checkShards(at observer: Machine) throws(Violation) {
        let available: [ShardID] = options.shards.filter { world.group($0).contains(where: \.isUp) }
        let sample: Machine = machines.first(where: \.isGone) ?? random.choice(of: machines)
        try waitForHealth(
            [
                "shards.\(sample.shard).nodes.\(sample.number - 1).state": sample.isUp ? "serving" : "down",
                "shards.\(sample.shard).state": available.contains(sample.shard) ? "available" : "unavailable",
                "shards.\(available[0]).keys": "\(keys.count { world.owner(of: $0) == available[0] })",
            ], at: [observer])
        var wrong: String?
        try wait(for: "the right shards at node \(observer.id) (\(wrong ?? ""))") { () throws(Violation) in
            if wrong != nil { try wait(300) }
            wrong = try wrongView(at: observer, available: available)
            return wrong == nil
        }
    }

    private func wrongView(at observer: Machine, available: [ShardID]) throws(Violation) -> String? {
        let leaders: [String] = options.shards.map { "\(world.leader(of: $0)?.id.rawValue ?? 0)" }
        let listed: [String] = try ask("KV.SHARDS", at: [observer]).items.map { Fields($0)["leader"] }
        if listed != leaders { return "KV.SHARDS names the leaders \(listed)" }
        guard options.isSharded else { return nil }
        for shard in options.shards where shard != observer.shard {
            let linked: String = Fields(try ask("KV.SHARD LINKS \(shard)", at: [observer]))["nodes"]
            let running: [String] = world.group(shard).filter(\.isUp).map { "\($0.id)" }
            if linked != "[\(running.joined(separator: " "))]" { return "KV.SHARD LINKS \(shard) names \(linked)" }
        }
        let info: Fields = Fields(try ask("INFO everything", at: [observer]).plain, items: "\n", sides: ":")
        if info.number("shards_available") != available.count { return "shards_available is \(info["shards_available"])" }
        let metrics: Fields = Fields(get("/metrics", at: observer), items: "\n", sides: " ")
        if metrics.number("coracle_shards_available") != available.count { return "/metrics differs from INFO" }
        let ranges: [Reply] = try replies(of: send([words("CLUSTER SLOTS")], to: observer, on: .cluster)).flatMap(\.items)
        for shard in available {
            let range: [Reply]? = ranges.map(\.items).first { options.evenOwner(ofSlot: Int($0[0].wholeNumber ?? 0)) == shard }
            if range?[2].items.first?.plain != "machine\(leaders[shard.rawValue])" { return "CLUSTER SLOTS gives \(ranges)" }
        }
        return nil
    }
}
