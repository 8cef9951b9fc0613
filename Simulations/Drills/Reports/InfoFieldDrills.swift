import Base
import Node

@testable import Simulator

/// The exact values of INFO, the metrics and the dashboard (docs/reference/figures.md).
final class InfoFieldDrills: ReportDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("counters", counters) { $0.nodeCount = 2 }, exercise("gauges", gauges),
            exercise("memoryDoctor", memoryDoctor),
            exercise("history", history), exercise("peers", peers) { $0.nodeCount = 3 },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        super.configure(&options, &random)
        options.node.server.listeners.http = ClientAddress(text: "0.0.0.0:7200")
    }

    private func metrics(_ machine: Machine) throws(Violation) -> Fields {
        Fields(try get(machine, "/metrics").body, items: "\n", sides: " ")
    }

    /// Counters start at 0, count each command once, and are cleared by CONFIG RESETSTAT. At most 128 error codes are kept.
    func counters() throws(Violation) {
        let node: Machine = followers[0]
        var framesSent: Int { wire.frames.count { $0.from == node.index } }
        let before: Int = framesSent
        let (fresh, user): (Fields, Terminal) = (try info(node, "stats coracle"), try open(node))
        let names: String = "rejected_connections reads read_requests proposals_forwarded total_commands_processed"
        for name in fresh.names(withPrefix: "acl_") + names.split(separator: " ").map(String.init) {
            try require(fresh, [name: 0])
        }
        // One internal command has raised the cluster version.
        try require(
            fresh,
            ["commands_applied": 1, "entries_applied": node.seen.appliedIndex, "peer_frames_out": Between(before, framesSent)])
        for round in 1...2 {
            try user.check(["CONFIG RESETSTAT": "+OK", "SET a x": "+OK", "INCR a": "-ERR…", "INCR": "-ERR…", "GET a": "x"])
            try user.check(["MULTI": "+OK", "INCR a": "+QUEUED", "EXEC": "[-ERR…]"])
            try user.check(["EVAL 'redis.pcall([[incr]],[[a]]) redis.call([[incr]],[[b]])' 0": "nil"])
            try requireCalls(node, ["incr": (4, 1, 3), "get": (1, 0, 0)])
            try require(try info(node, "coracle stats"), has: "reads=\(round) proposals_forwarded=\(4 * round)")
            try require(try info(node, "coracle stats"), has: "total_error_replies=4")
        }
        try user.check(["EVAL_RO redis.call([[decr]],1) 0": "-ERR Write…"])
        try user.check(["EVAL 'redis.pcall([[decr]]) redis.pcall([[save]])' 0": "nil"])
        try requireCalls(node, ["decr": (0, 2, 0), "save": (0, 1, 0)])
        try user.check(["CONFIG RESETSTAT": "+OK", "INFO stats": "…total_net_input_bytes:25\r…", #"DEBUG ERROR A"\"#: "-A…"])
        for code in 2...129 { try user.check(["DEBUG ERROR E\(code)": "-E…"]) }
        try user.check(["INFO stats errorstats": "…error_replies:129\r…errorstat_E128:count=1\r\n", "PING": "+PONG"])
        try require(
            try metrics(node),
            [#"coracle_errors_total{code="A\"\\"}"#: 1, #"coracle_command_duration_seconds_count{command="ping"}"#: 1])
    }

    /// Gauges add up clients, keys and the driver's numbers, in the documented units.
    func gauges() throws(Violation) {
        let (user, blocked, sleeper, paused): (Terminal, Terminal, Terminal, Terminal) = (
            try open(leader), try open(leader), try open(leader), try open(leader)
        )
        try require(try info(leader, "all"), has: "disk_direct=0 certificate_expiry_timestamp_seconds=0")
        try require(try info(leader, "all"), has: "last_backup_timestamp_seconds=0 reply_hold_max_usec=")
        try require(try info(leader, "all"), has: "master_replid2=\(filler("0", count: 40)) current_save_keys_total=0")
        try require(try info(leader, "all"), has: "state_file_bytes=0")
        try require(
            try info(leader, "server"),
            has:
                "run_id=\(name(leader).prefix(28))0001\(("0000000" + String(leader.node?.incarnation.rawValue ?? 0, radix: 16)).suffix(8))"
        )
        blocked.send("BLPOP none 0.03")
        sleeper.send("DEBUG SLEEP 0.03")
        try user.check(["KV.IMPORT BEGIN 1 0": "", "SELECT 15": "+OK", "SET a 1 PX 5000000": "+OK"])
        try user.check(["CLIENT PAUSE 30 WRITE": "+OK"])
        paused.send("SET a 1")
        try paused.expectNothing()
        try require(try info(leader, "clients"), has: "blocked_clients=2 clients_in_timeout_table=2")
        try require(try info(leader, "clients"), has: "client_recent_max_output_buffer=0")
        for terminal in [blocked, sleeper, paused] { try terminal.expect("…", within: keepaliveInterval) }
        guard let driver = leader.node?.driverStatistics else { return }
        (driver.isDiskDirect, driver.certificateExpiry, driver.systemCPUMicroseconds) = (
            true, WallTime(microseconds: 7_000_000), 12
        )
        for (bytes, text) in [(1_023, "1023B"), (1_024, "1.00K"), (1 << 50, "1024.00T")] {
            driver.systemMemoryBytes = bytes
            try require(try info(leader, "memory"), ["total_system_memory_human": text, "mem_fragmentation_ratio": "0.00"])
        }
        driver.residentBytes = 3 * (try info(leader, "memory").number("used_memory"))
        try user.check(["MEMORY STATS": "…slaves :0 …keys.count :2 …fragmentation 3]"])
        try user.check(["KV.STATUS": "…standing whole access-warning …requirepass]"])
        let found: Fields = try metrics(leader)
        try require(found, has: "disk_direct=1 certificate_expiry_timestamp_seconds=7", prefix: "coracle_")
        try require(found, has: "cpu_system_seconds_total=0.000012 import_active=1 keys= os= hz=", prefix: "coracle_")
        try require(found, [#"coracle_database_average_ttl_seconds{database="15"}"#: Between(4_999, 5_000)])
        let buckets: [Int] = found.names(withPrefix: "coracle_turn_seconds_bucket").compactMap { Int($0.filter(\.isNumber)) }
        try require(
            buckets.sorted() == (14...34).map { 1 << $0 } && found.names(withPrefix: "coracle_node_info{").count == 1,
            "the metrics lack a sample")
        try require(found, [#"coracle_turn_seconds_bucket{le="0.000016384"}"#: 0, #"coracle_turn_seconds_bucket{le="+Inf"}"#: 0])
        try require(try dashboard(leader), has: "nodes.0.keys=2 nodes.0.diskShort=0 shard=")
        try user.check(["KV.IMPORT END": "+OK"])
        leader.nextResourceReportAt = world.time + keepaliveInterval
        world.post(.event(.diskSpace(free: 0, fileSystem: 1)), to: leader)
        try require(try dashboard(leader), has: "nodes.0.diskShort=1")
        let reserve: Int = try metrics(leader).number("coracle_disk_reserve_bytes") >> 20
        try user.check([
            "KV.STATUS":
                "… warning the disk has 0 MiB free, and this node needs a reserve of \(reserve + 1) MiB; writes are refused until space is freed a…"
        ])
        try wait(keepaliveInterval * 8)
    }

    /// MEMORY DOCTOR judges nodes with at least 5 MiB of data, and warns beyond twice that size plus 512 MiB.
    func memoryDoctor() throws(Violation) {
        let user: Terminal = try open(leader)
        for key in 0..<10 {
            try user.check([
                "MEMORY DOCTOR": leader.node?.machine.usedMemory ?? 0 < 5 << 20 ? "…too little…" : "Nothing…",
                "SETRANGE \(key) 524288 x": ":…",
            ])
        }
        let used: Int = try info(leader, "memory").number("used_memory")
        for (excess, text) in [
            (0, "Nothing is wrong…"), (1, "The process occupies \(512 + used >> 19) MiB for \(used >> 20) MiB…STATUS).\n"),
        ] {
            leader.node?.driverStatistics.residentBytes = 2 * used + 512 << 20 + excess
            try user.check(["MEMORY DOCTOR": text])
        }
        try user.check(["FLUSHALL ASYNC": "+OK", "MEMORY PURGE": "+OK", "INFO memory": "…mem_not_counted_for_evict:0\r…"])
    }

    /// The dashboard has one sample for each of the last 120 seconds, with gaps where the node was suspended.
    func history() throws(Violation) {
        try wait(Nanoseconds(1_001_000_000 - leader.clock.now(at: world.time).instant.nanoseconds % 1_000_000_000))
        let (count, prefix): (Int, String) = (try dashboard(leader).number("nodes.0.slowHistory.count"), "nodes.0.slowHistory.")
        try ask(leader, "DEBUG SLEEP 0.002", gives: .ok)
        try wait(.milliseconds(1_000))
        try skip(milliseconds: 5_000)
        try require(try dashboard(leader), has: "count=\(count + 6)", prefix: prefix)
        try require(
            try dashboard(leader), has: "0=0 \(count)=20… \(count + 1)=null \(count + 4)=null \(count + 5)=0", prefix: prefix)
        try skip(milliseconds: 119_000)
        try require(try dashboard(leader), has: "count=120 0=0 1=null 119=0", prefix: prefix)
    }

    /// Any node's dashboard shows the health of its peers and the last ten snapshots, and /ready waits a second for a quorum.
    func peers() throws(Violation) {
        let (head, peer, absent): (Machine, Machine, Machine) = (leader, followers[0], followers[1])
        try write(at: peer)
        peer.node?.driverStatistics.residentBytes = 77
        for (index, link) in head.peerLinks.enumerated() where link.machines.contains(peer.index) {
            world.post(.event(.peerAuthenticated(PeerLinkID(UInt64(index + 1)), node: peer.id, by: .secret)), to: head)
        }
        try wait(keepaliveInterval * 6)
        try require(try dashboard(head), has: "keys=1 clients=1 resident=77 lag=0 linked=1", prefix: "nodes.\(peer.index).")
        try require(try dashboard(head), has: "diskShort=0", prefix: "nodes.\(peer.index).")
        try require(try dashboard(head), has: "clients=0 resident=0", prefix: "nodes.\(absent.index).")
        try require(
            try dashboard(head), has: "commands=0 slowHistory.\(try dashboard(head).number("nodes.0.slowHistory.count") - 1)=0",
            prefix: "nodes.\(absent.index).")
        try require(try info(head, "coracle"), has: "links_by_secret=1 links_by_certificate=0")
        var id: String = ""
        for _ in 0..<11 {
            id = try ask(head, "KV.SNAPSHOT TAKE").plain
            try wait(.milliseconds(20))
        }
        for node in [head, peer] {
            let data: Fields = try dashboard(node)
            try require(data, has: "count=10 0.id=\(id) 0.initiator=\(head.id) 0.nodes.count=3", prefix: "snapshots.")
            for index in 0..<3 { try require(data, has: "id=\(index + 1) problem=", prefix: "snapshots.0.nodes.\(index).") }
            for index in 0..<data.number("snapshots.0.inFlight.count") {
                try require(data, ["snapshots.0.inFlight.\(index).frames": Between(1)])
            }
        }
        absent.pausedUntil = world.time + keepaliveInterval
        try open(peer).check(["SET a 1": "+OK"], within: .milliseconds(30))
        _ = try ask(head, "KV.SNAPSHOT TAKE CAUSAL TIMEOUT 50")
        try require(try dashboard(head), has: "snapshots.0.state=open snapshots.0.bytes=0")
        try wait(promptly)
        try crash(absent)
        try wait(keepaliveInterval * 4)
        for node in [head, peer] {
            let data: Fields = try dashboard(node)
            try require(
                data["snapshots.0.nodes.\(absent.index).problem"] != "" && data["nodes.\(absent.index).keys"] == "",
                "node \(node.id) misses a failure")
        }
        try restart(absent)
        try require(try dashboard(absent), has: "snapshots.0.state=stored")
        for node in followers { node.pausedUntil = world.time + .milliseconds(1_010) }
        try require(try get(head, "/ready", within: .microseconds(1_000_100)).body, matches: "not ready: no majority…", "/ready")
        try wait(keepaliveInterval * 4)
        try elect()
    }
}
