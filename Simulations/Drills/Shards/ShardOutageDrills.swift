import Base
import Node

@testable import Simulator

/// What clients see when a shard is down, a feed has a gap, or a node stops (docs/guides/sharding.md#when-a-shard-is-down).
final class ShardOutageDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("missingShard", missingShard), exercise("gap", gap) { $0.limits.feedBytesMax = 2_000 },
            exercise("shutdown", shutdown), exercise("earlyRedirection", earlyRedirection),
            exercise("removal", removal) { $0.shardCount = 3 },
            exercise("replicas", replicas) { ($0.nodeCount, $0.node.noLeaderGrace) = (2, .milliseconds(2_000)) },
        ]
    }

    private let down: String = "-CLUSTERDOWN shard 1 has no known leader, the command was not executed; a quorum…from node 1"

    private func requireListing(_ terminal: Terminal, leader: Int, available: Int) throws(Violation) {
        let own: String =
            "[shard :0 first-slot :0 last-slot :8191 leader :1 available :1 slots 0-8191 nodes [[id :1 … linked :1]]]"
        let node: String = "[id :10001 address machine10001:7100 client  linked :\(min(leader, 1))]"
        try terminal.check([
            "KV.SHARDS": "[\(own) [shard :1 … leader :\(leader) available :\(available) slots 8192-16383 nodes [\(node)]]]"
        ])
    }

    /// After 5 s without a leader, commands that were not executed get an error, and those with an unknown outcome a close.
    func missingShard() throws(Violation) {
        let watcher: Terminal = try client(origin, "SSUBSCRIBE {1:}c", "SUNSUBSCRIBE", "WATCH {1:}a")
        try requireListing(watcher, leader: 10_001, available: 1)
        var closed: [Terminal] = [
            try waiting(origin, "BLPOP {1:}q 0"), try client(origin, "SSUBSCRIBE {1:}c"), try client(origin),
        ]
        var refused: [Terminal] = [try waiting(origin, "BLPOP {0:}q {1:}q 0")]
        _ = (try waiting(origin, "BLPOP {0:}q 0"), try client(origin, "SSUBSCRIBE {0:}c"))
        host.pausedUntil = .never
        closed[2].send("INCR {1:}a", "INCR {1:}a")
        for command in ["MSET {1:}b 1 {0:}b 1", "WATCH {0:}a {1:}a", "SSUBSCRIBE {1:}d"] {
            closed.append(try waiting(origin, command))
        }
        refused.append(try waiting(origin, "MGET {0:}a {1:}a"))
        let setter: Terminal = try client(origin)
        try crash(host)
        let deadline: Instant = world.time + .milliseconds(5_000)
        for command in ["GET {1:}a", "DBSIZE", "MSET {0:}c 1 {1:}c 1", "WATCH {0:}a {1:}a"] {
            refused.append(try waiting(origin, command))
        }
        setter.send("ACL SETUSER u")
        let unconfirmedAt: Instant = world.time + .milliseconds(5_000)
        let block: Terminal = try client(origin, "MULTI", "DEL {0:}c {1:}c")
        try start("EXEC", on: block)
        try watcher.check(["UNWATCH": "+OK", "GET {0:}c": "nil"])
        try requireListing(watcher, leader: 0, available: 1)
        try wait(deadline - world.time)
        for terminal in closed + refused { try terminal.expectNothing(for: Nanoseconds(0)) }
        for terminal in closed { try terminal.expectClose() }
        for terminal in refused { try terminal.expect(down) }
        try block.expect("-EXECABORT…" + down.dropFirst())
        for line in [
            "closed 1 clients: shard 1 may have executed their commands, but no reply arrived",
            "closed 2 blocked clients and subscribers of shard 1: the shard has no known leader",
            "closed client \(closed[3].address): it is unknown whether all shards have executed its command",
            "closed subscriber \(closed[5].address): shard 1 has not confirmed its subscriptions",
        ] { try expectLog(origin, .warning, line) }
        try setter.expectNothing(for: unconfirmedAt - world.time)
        try setter.expect("-ERR the change is committed, but these shards have not confirmed it: 1; each applies it…")
        try watcher.check(["SET {1:}a 1": down, "KEYS *": down, "SSUBSCRIBE {0:}c {1:}c": down])
        try requireListing(watcher, leader: 0, available: 0)
        try revive(host)
        try watcher.check(["MGET {1:}a {1:}c": "[2 nil]"])
        try client(host).check(["ACL USERS": "[default u]"])
    }

    /// A feed continues on a new link, and a gap in it closes exactly the clients that may have missed something.
    func gap() throws(Violation) {
        let (subscriber, publisher): (Terminal, Terminal) = (try client(origin, "SSUBSCRIBE {1:}c"), try client(host))
        let (writer, reader): (Terminal, Terminal) = (try client(origin), try client(origin))
        let joiner: Terminal = try client(origin)
        for bytes in [1, 2_000] {
            try holding(host, origin) { () throws(Violation) in
                try start("SSUBSCRIBE {1:}\(bytes)", on: bytes == 1 ? subscriber : joiner)
                try start("INCR {1:}a", on: writer)
                try start("GET {1:}a", on: reader)
                try publisher.ask("SPUBLISH {1:}c \(filler("m", count: bytes))")
                simulation.network.dropPeerConnections(host.index)
            }
            try reader.expect(bytes == 1 ? "1" : "2")
            if bytes > 1 { break }
            try writer.expect(":1")
            try subscriber.expect("[ssubscribe {1:}1 :2]", "[smessage {1:}c m]")
        }
        for terminal in [writer, subscriber, joiner] { try terminal.expectClose() }
        try expectLog(origin, .warning, "closed 1 blocked clients and subscribers of shard 1: replies or messages…lost")
    }

    /// A stopping node answers its commands in other shards, ends its waits there, and then exits at once.
    func shutdown() throws(Violation) {
        let stopping: Machine = origin
        stopping.harness.mayExit = true
        for (command, reply) in [("INCR {1:}a", ":1"), ("MSET {0:}a 1 {1:}a 1", "+OK")] {
            if reply == ":1" { _ = (try waiting(stopping, "BLPOP {1:}q 0"), try waiting(stopping, "BLPOP {0:}q {1:}q 0")) }
            let terminal: Terminal = try holding(host, stopping) { () throws(Violation) in
                let terminal: Terminal = try waiting(stopping, command)
                world.post(.event(.shutdownRequested), to: stopping)
                try terminal.expectNothing(for: .milliseconds(50))
                try require(try info(host, "clients"), ["total_blocking_keys": 0])
                return terminal
            }
            try terminal.expect(reply)
            try expect("the exit", within: promptly) { !stopping.isUp }
            try revive(stopping)
        }
    }

    /// A node that has just started holds a Cluster client until it can redirect it, but for at most 5 s.
    func earlyRedirection() throws(Violation) {
        for returns in [true, false] {
            for machine in machines { try crash(machine) }
            let deadline: Instant = world.time + .milliseconds(5_000)
            try revive(origin)
            let direct: Terminal = try client(origin, "GET {0:}a", on: .cluster)
            try start("GET {1:}a", on: direct)
            if !returns {
                try direct.expectNothing(for: deadline - world.time)
                try direct.expect("-CLUSTERDOWN shard 1 has no reachable node with a cluster port…")
                try direct.check(["DBSIZE": "-CLUSTERDOWN this node knows no cluster port of shard 1…"])
            }
            try revive(host)
            if returns { try direct.expect("-MOVED \(slot("{1:}")) machine10001:7400") }
        }
    }

    /// Followers and new leaders serve other shards without waiting for a timer, and a shard without a quorum gives up its requests.
    func replicas() throws(Violation) {
        for machine in machines {
            try client(machine).check(
                [
                    "ACL SETUSER u\(machine.id)": "+OK", "ACL GETUSER u\(machine.id)": "[flags…", "SET {0:}a 1": "+OK",
                    "SET {1:}a 2": "+OK",
                    "MGET {0:}a {1:}a": "[1 2]", "WAIT 2 0": ":1",
                ], within: promptly * 2)
        }
        try client(origin).check(["DEL {0:}a {1:}a": ":2", "WAIT 2 0": ":1"], within: promptly * 2)
        let (waiter, terminal): (Terminal, Terminal) = (try waiting(origin, "BLPOP {1:}q 0"), try client(origin))
        for _ in 0..<2 {
            let successor: Machine = followers(of: 1)[0]
            wire.frames = []
            _ = try client(host, "KV.TRANSFER-LEADER \(successor.id)")
            try terminal.check(["DEL {1:}a": ":0", "KV.SHARDS": "…leader :\(successor.id) …"], within: promptly * 2)
            try require(frames(.guestAttach, from: origin).map(\.to), is: [successor.index], "the attachments after a transfer")
            try require(frames(.shardStatus, from: successor).last?.payload[0], is: 0x13, "the flags of a leader of two voters")
            try require(frames(.shardStatus, from: followers(of: 1)[0]).last?.payload[0], is: 2, "the flags of a follower")
        }
        try terminal.check(["RPUSH {1:}q 1": ":1"])
        try waiter.expect("[{1:}q 1]")
        let (survivor, victim): (Machine, Machine) = (origin, followers[0])
        let (subscriber, reader): (Terminal, Terminal) = (try client(survivor), try client(survivor))
        try crash(victim)
        waiter.send("MSET {0:}a 1 {1:}a 1")
        subscriber.send("SSUBSCRIBE {0:}c")
        reader.send("MGET {0:}b {1:}b")
        try waiter.expectClose(within: nodeOptions.noLeaderGrace + raft.electionTimeoutMax * 2)
        try subscriber.expectClose()
        try reader.expect("-CLUSTERDOWN…")
        try terminal.check([
            "DEL {1:}a {0:}a": "-CLUSTERDOWN…", "CONFIG SET maxmemory 0": "-CLUSTERDOWN…", "GET {1:}b": "nil",
            "KV.SHARDS": "[[shard :0 … leader :0 available :0 … linked :0…[shard :1 …",
        ])
        try require(frames(.shardStatus, from: survivor).last?.payload[0], is: 0, "the flags of a node without a quorum")
        try revive(victim)
        // Confirmations of feeds would add entries while `finish` waits for the followers.
        try wait(.milliseconds(700))
    }

    /// A removed shard closes its old and new clients. Only the transactions that watched keys in it abort.
    func removal() throws(Violation) {
        // A leaving shard attaches only to leaders whose status names its identity, which their first status does not.
        try wait(statusInterval)
        let last: Machine = leader(of: 2)
        let (admin, idle): (Terminal, Terminal) = (try client(last), try client(last))
        var watchers: [(Terminal, String)] = [(try client(origin, "WATCH {0:}w {1:}w"), "[nil]")]
        for keys in ["{2:}w", "{0:}w {2:}w", "{1:}w {2:}w", "{0:}w {1:}w {2:}w"] {
            watchers.append((try client(origin, "WATCH \(keys)"), "*nil"))
        }
        try admin.ask("KV.SHARD MOVE \(Fields(try admin.ask("KV.SHARD STATUS"))["slots"]) 1")
        try expect("the move", within: .milliseconds(500)) { last.node?.machine.shard?.moves.isIdle == true }
        admin.send("KV.SHARD REMOVE")
        try wait(promptly)
        admin.close()
        try idle.expectClose(within: .milliseconds(500))
        try expectLog(last, .notice, "closed client \(idle.address): shard 2 was removed; stop this node")
        try open(last).expectClose()
        try expect("the removal", within: promptly) {
            [origin, host].allSatisfy { $0.node?.machine.shard?.record.slots.shardCount == 2 }
        }
        last.isGone = true
        try crash(last)
        world.shards.removeLast()
        for (watcher, reply) in watchers {
            try transact(watcher, "GET {0:}w", gives: reply)
            try transact(watcher, "GET {2:}w", gives: "[nil]")
        }
    }
}
