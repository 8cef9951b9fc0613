import Base
import Node

@testable import Simulator

/// What the nodes of a sharded cluster report about the shards.
final class ShardReportDrills: ReportDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("slotMap", slotMap) { $0.nodeCount = 3 }, exercise("lostShard", lostShard) { $0.nodeCount = 2 },
            exercise("counters", counters),
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        super.configure(&options, &random)
        (options.shardCount, options.node.noLeaderGrace) = (2, .milliseconds(1_500))
    }

    private func epoch(_ shard: Int) -> Int { Int(leader(of: shard).seen.term.rawValue) * 250 + shard }

    /// Checks the replies of a node that is linked to all running nodes.
    private func checkMap(at node: Machine) throws(Violation) {
        var (slots, shards, lines): ([String], [String], String) = ([], [], "")
        let user: Terminal = try open(node, from: "a")
        for shard in 0...1 {
            let (master, first, last): (Machine, Int, Int) = (leader(of: shard), shard * 8_192, shard * 8_192 + 8_191)
            let serving: [Machine] = [master] + followers(of: shard)
            let members: [String] = group(shard).map {
                "[id :\($0.id) address machine\($0.id):7100 client \($0.isUp ? "machine\($0.id):7000 linked :1" : "… linked :0")]"
            }
            slots.append(
                "[:\(first) :\(last) \(serving.map { "[machine\($0.id) :7400 \(name($0)) []]" }.joined(separator: " "))]")
            shards.append(
                "[shard :\(shard) first-slot :\(first) last-slot :\(last) leader :\(master.id) available :1 slots \(first)-\(last) nodes [\(members.joined(separator: " "))]]"
            )
            for one in serving {
                lines +=
                    "\(name(one)) machine\(one.id):7400@7100 \(one === node ? "myself," : "")\(one === master ? "master -" : "slave " + name(master))"
                lines += " 0 \(one === node ? "0" : "…") \(epoch(shard)) connected\(one === master ? " \(first)-\(last)" : "")\n"
            }
            try user.check(["CLUSTER REPLICAS \(name(master))": "[\(name(serving[1])) …]"])
            try user.check(["CLUSTER SLAVES \(name(serving[1]))": "-ERR…not a master"])
            try require(try dashboard(node), has: "leader=\(master.id) available=1", prefix: "shards.\(shard).")
            try require(try dashboard(node), has: "slots.0.0=\(first) slots.0.1=\(last)", prefix: "shards.\(shard).")
            try require(try info(node, "sharding"), ["shard\(shard)": "available=1,leader=\(master.id)"])
        }
        try user.check([
            "CLUSTER SLOTS": "[\(slots.joined(separator: " "))]", "KV.SHARDS": "[\(shards.joined(separator: " "))]",
            "CLUSTER NODES": lines,
            "CLUSTER INFO":
                "…state:ok\r…ok:16384\r…nodes:6\r…size:2\r…current_epoch:\(max(epoch(0), epoch(1)))\r…my_epoch:\(epoch(node.shard.rawValue))\r…",
            "CLUSTER MYSHARDID": "\(node.identity.clusterID)0000\(node.shard == .first ? "0000" : "2710")",
            "CLUSTER REPLICAS \(name(node))0": "-ERR Unknown node \(name(node))",
        ])
        for other in machines {
            try user.check(["CLUSTER COUNT-FAILURE-REPORTS \(name(other))": other.isUp || other.shard != node.shard ? ":0" : ":1"]
            )
        }
        // Shards exchange keepalives every 1.5 seconds.
        for line in try user.ask("CLUSTER NODES").plain.split(separator: "\n") where !line.hasPrefix(name(node)) {
            try require(
                Between(wallMilliseconds - 1_505, wallMilliseconds).admits("\(line.split(separator: " ")[5])"),
                "a wrong pong time in \(line)")
        }
        let links: [Fields] = try user.ask("CLUSTER LINKS").items.map { Fields($0) }
        try require(links.count == running.count - 1, "node \(node.id) lists \(links.count) links")
        try require(try info(node, "clients"), ["cluster_connections": links.count])
        for other in running where other !== node {
            try require(
                links.first { $0["node"] == name(other) } ?? Fields(),
                [
                    "direction": self.links(node, other).first?.machines[0] == node.index ? "to" : "from", "events": "rw",
                    "create-time": Between(Int(SimulatedClock.epoch / 1000), wallMilliseconds - 200),
                ])
        }
        let fields: Fields = try info(node, "server replication")
        try require(fields, has: "run_id=\(name(node).prefix(24))\(name(node).suffix(8))…")
        try require(fields, has: "master_replid=\(node.identity.clusterID)0000000\(node.shard)")
        try require(fields["run_id"].count == 40, "run_id is \(fields["run_id"])")
    }

    /// Every node lists each shard's leader as its master, and its running followers as replicas.
    func slotMap() throws(Violation) {
        try ask(leader, "KV.TRANSFER-LEADER \(group(0)[2].id)", gives: .ok)
        try wait(keepaliveInterval * 2)
        for node in [leader, followers(of: 1)[0]] { try checkMap(at: node) }
        let absent: Machine = followers[0]
        try crash(absent)
        try wait(keepaliveInterval * 2)
        for node in [followers[0], leader(of: 1)] { try checkMap(at: node) }
        try open(followers[0], .cluster).check(["INFO replication": "…master_port:7400\r…", "CLUSTER HELP": "…List the shards…"])
        try open(leader).check(["INFO replication": "…,lag=0,node=\(followers[0].id)\r…"])
        try restart(absent)
    }

    /// A shard that is down comes last with its known address. Without an address, the node announces those slots itself.
    func lostShard() throws(Violation) {
        let (node, grace): (Machine, Nanoseconds) = (followers(of: 1)[0], nodeOptions.noLeaderGrace + keepaliveInterval * 6)
        try crash(machines[0])
        try wait(grace)
        try open(node).check([
            "CLUSTER SHARDS": "[[slots [:0 :8191] nodes [[id \(name(machines[1])) …health fail]]] [slots…online]]]]"
        ])
        try crash(machines[1])
        try wait(promptly)
        try open(node, .cluster).check([
            "CLUSTER NODES": "…\n\(name(machines[0])) machine1:7400@7100 master,fail - 0 0 … disconnected 0-8191\n",
            "CLUSTER INFO": "…state:ok\r…ok:8192\r…slots_fail:8192\r…", "KV.SHARDS": "[[…leader :0 available :0 …",
            "PUBSUB NUMPAT": "-CLUSTERDOWN…", "INFO sharding": "…shards_available:1\r…shard0:available=0,leader=0\r…",
        ])
        try require(try dashboard(node), has: "shard=1 shards.0.available=0 shards.0.leader=0")
        try crash(node)
        try simulation.nodeDriver.start(node)
        try wait(promptly)
        let user: Terminal = try open(node, .cluster)
        try user.check(["CLUSTER SLOTS": "-CLUSTERDOWN this node has no link to shard 0 yet…"], within: keepaliveInterval)
        try wait(grace)
        let nodes: String = ([node] + group(1).filter { $0 !== node }).map { "[machine\($0.id) :7400 \(name($0)) []]" }.joined(
            separator: " ")
        try user.check(["CLUSTER SLOTS": "[[:0 :8191 \(nodes)] [:8192 :16383 \(nodes)]]", "ROLE": "[master …"])
        machines[0].harness.configure = { $0.server.listeners.cluster = nil }
        try simulation.nodeDriver.start(machines[0])
        try reconfigure(machines[1]) { $0.server.listeners.cluster = nil }
        try wait(keepaliveInterval * 2)
        try user.check(["CLUSTER SLOTS": "[[:0 :8191 \(nodes)] …"])
        try open(leader).check([
            "CLUSTER SLOTS": "-ERR a sharded cluster…standalone client", "CLUSTER REPLICAS \(name(node))": "-ERR a sharded…",
        ])
    }

    /// INFO sharding, the slow log and the dashboard follow forwarded commands, locks and a move.
    func counters() throws(Violation) {
        let (user, own, far): (Terminal, String, String) = (try open(leader), key("a", in: 0), key("b", in: 1))
        for _ in 0..<2 {
            try require(try info(leader, "sharding"), has: "shard_commands_forwarded=0 cross_shard_transactions=0")
            try require(try info(leader, "sharding"), has: "cross_shard_reads=0 cross_shard_read_fallbacks=0")
            try require(try info(leader, "sharding"), has: "shard_commands_resent=0 shard_waiting_bytes=0")
            for command in ["SET \(far) 1", "GET \(far)"] {
                machines[1].pausedUntil = world.time + .milliseconds(15)
                user.send(command)
                try wait(promptly)
                try require(try info(leader, "sharding"), ["shard_waiting_bytes": Between(1, 1_000)])
                try user.expect("…", within: keepaliveInterval)
                try user.check(["SLOWLOG GET 1": "[[… [\(command)] …"])
            }
            try user.check(["INFO sharding": "…forwarded:2\r…", "MGET \(own) \(far)": "[… 1]", "MSET \(own) 1 \(far) 1": "+OK"])
            try wait(keepaliveInterval)
            try require(try info(leader, "sharding"), has: "transactions=1 reads=1 open=0", prefix: "cross_shard_")
            try user.check(["CONFIG RESETSTAT": "+OK"])
        }
        try user.check(["SETRANGE \(own) 20000 x": ":20001", "KV.SHARD MOVE 0-8191 1": ":…"])
        for node in machines {
            try expect("the move", within: keepaliveInterval) { node.node?.machine.shard?.moves.isIdle == false }
            try require(try dashboard(node), has: "moves.count=1 moves.0.from=0 moves.0.to=1 moves.0.slots=0-8191")
            try require(try info(node, "sharding"), has: "shard_moving_slots=8192")
        }
        try wait(keepaliveInterval * 4)
        try require(try dashboard(leader), has: "moves.count=0")
        try require(try info(leader, "sharding"), has: "slots=0 moving_slots=0 slots_moved_out=8192 locks=0", prefix: "shard_")
        try open(leader).check(["KV.SHARDS": "[[shard :0 first-slot :-1 last-slot :-1 …", "CLUSTER INFO": "…size:1\r…"])
    }
}
