import Base
import Database
import Node

@testable import Simulator

/// Where commands and transactions run in a sharded cluster, and which are refused (docs/guides/sharding.md).
final class ShardRoutingDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("ports", ports), exercise("transactions", transactions), exercise("settings", settings),
            exercise("watches", watches) { $0.shardCount = 3 }, exercise("readRounds", readRounds),
        ]
    }

    private let aborted: String = "-EXECABORT Transaction discarded because of: "
    private let wrapped: String = "-CROSSSLOT a change of users, functions, scripts or parameters can't be in a transaction…"

    /// The ordinary port covers all shards, and the cluster port covers its own and redirects to the others.
    func ports() throws(Violation) {
        let (terminal, direct): (Terminal, Terminal) = (try client(origin), try client(origin, on: .cluster))
        let (moved, count): (String, String) = ("-MOVED \(slot("{1:}")) machine10001:7400", "CLUSTER COUNTKEYSINSLOT")
        try terminal.pipeline([
            "MSET {0:}a 1 {1:}a 2 {1:}b 3": "+OK", "DBSIZE": ":3", "KEYS *b": "[{1:}b]", "\(count) \(slot("{1:}"))": ":2",
            "\(count) 16384": "-ERR…", "\(count) -1": "-ERR…", "SCAN x": "-ERR invalid cursor", "INCR {1:}a": ":3",
            "DEBUG DIGEST": "-ERR a sharded cluster does not support DEBUG DIGEST yet; nothing was executed",
            "SYNC": "-ERR SYNC copies only one shard…", "CLUSTER MEET h 1": "-ERR slots move and shards are added…",
            "CLUSTER NONE": "-ERR unknown subcommand…", "CLIENT MEET": "-ERR unknown subcommand…",
            "CLIENT TRACKING ON GROUPS": "-ERR a sharded cluster does not support CLIENT TRACKING with GROUPS…",
            "CLIENT TRACKING ON BCAST PREFIX groups": "+OK", "CLIENT TRACKING OFF": "+OK", "KV.ONCE a SCRIPT FLUSH": wrapped,
            "KV.ONCE b WATCH {0:}a {1:}a": "-ERR…", "KV.ONCE c NONE": "-ERR…", "KV.ONCE d DBSIZE": ":3",
        ])
        let drawn: String = try terminal.ask("KV.ONCE e EVAL 'return redis.call(\"time\")' 0").plain
        try client(host).check([
            "KV.ONCE e EVAL 'return redis.call(\"time\")' 0": drawn, "SET '' 1": "+OK", "\(count) 0": ":1", "DEL ''": ":1",
        ])
        try direct.pipeline([
            "INCR {0:}a": ":2", "GET {1:}a": moved, "MGET {1:}a {0:}a": moved, "MGET {0:}a {1:}a": "[2 3]", "DBSIZE": ":1",
            "\(count) \(slot("{1:}"))": ":0", "SWAPDB 0 1": "-ERR SWAPDB is not allowed in cluster mode",
            "SSUBSCRIBE {1:}c": moved,
            "SSUBSCRIBE {0:}c {1:}c": "-CROSSSLOT on the cluster port…", "SUBSCRIBE __keyspace@0__:k": "-ERR…keyspace events…",
            "PSUBSCRIBE c __key*": "-ERR…keyspace events…", "UNSUBSCRIBE __keyevent@0": "[unsubscribe __keyevent@0 :0]",
            "CLIENT TRACKING ON GROUPS": "+OK", "CLIENT TRACKING OFF": "+OK", "FLUSHALL": "+OK",
        ])
        try require(try info(origin, "commandstats").row("cmdstat_get"), ["calls": 0, "rejected_calls": 1])
        try transact(
            direct, "FLUSHALL", "MSET {0:}a 1 {1:}a 1", gives: aborted + "CROSSSLOT on the cluster port 'flushall' can't…")
        try terminal.check(["DBSIZE": ":2", "MULTI": "+OK", "INCR {0:}a": "+QUEUED"])
        try direct.check(["MULTI": "+OK", "GET {0:}a": "+QUEUED"])
        try move("{0:}", from: origin, to: 1)
        try direct.check(["EXEC": "-MOVED \(slot("{0:}")) machine10001:7400"])
        try terminal.check(["INCR {1:}a": "+QUEUED", "EXEC": "[:1 :4]", "DBSIZE": ":3"])
        try require(try info(origin, "sharding"), ["shard_commands_resent": 0])
        for machine in machines { try require(frames(.slotMap, from: machine).count, is: 1, "the announcements of a move") }
        simulation.network.reset(try link(origin, host))
        try nextFrame(.slotMap, from: host)
    }

    /// A MULTI block runs where its keys are, and is refused if it has a command that can't run there.
    func transactions() throws(Violation) {
        let (terminal, subscriber): (Terminal, Terminal) = (try client(host), try client(origin, "SUBSCRIBE c"))
        let local: String = aborted + "ERR this node answers 'client|id' itself…"
        try transact(terminal, "PING", "ECHO e", "SELECT 2", "INCR {0:}a", "UNWATCH", gives: "[+PONG e +OK :1 +OK]")
        try transact(terminal, "INCR {0:}a", "SELECT 3", "INCR {1:}a", gives: "[:2 +OK :1]")
        try transact(terminal, "GET {1:}a", "CLIENT ID", gives: "[1 :…]")
        try transact(terminal, "GET {0:}a", "CLIENT ID", gives: local)
        try transact(terminal, "MGET {0:}a {1:}a", "CLIENT ID", gives: local)
        try transact(terminal, "INCR {0:}a", "DBSIZE", gives: "[:1 :2]")
        try transact(terminal, "RENAME {0:}a {1:}b", "DBSIZE", gives: aborted + "CROSSSLOT…")
        try transact(terminal, "PUBLISH c 1", gives: "[:1]")
        try transact(terminal, "PUBLISH c 2", "GET {1:}a", gives: "[:0 1]")
        try transact(terminal, "PUBLISH c 3", "CLIENT ID", gives: "[:0 :…]")
        try subscriber.expect("[message c 1]", "[message c 2]", "[message c 3]")
        try transact(terminal, "CONFIG SET slowlog-max-len 9", gives: "[+OK]")
        try require(try info(host, "sharding"), ["shard_commands_forwarded": 2, "cross_shard_transactions": 2])
        for (command, error) in [
            ("SCRIPT FLUSH", wrapped), ("CONFIG SET maxmemory 0", wrapped), ("SSUBSCRIBE {1:}c", "-ERR…in a transaction"),
        ] {
            try terminal.pipeline(["MULTI": "+OK", command: error, "EXEC": "-EXECABORT…previous errors."])
        }
        var replies: [Reply] = []
        for machine in machines {
            replies.append(try client(machine, "MULTI", "EVAL 'return redis.call(\"time\")' 0").ask("KV.ONCE id EXEC"))
        }
        try require(replies[0] == replies[1] && !replies[0].isError, "a retry through another shard gives \(replies)")
        try terminal.check([
            "CONFIG SET cross-shard-max-bytes 1024": "+OK", "DEL {0:}b {1:}\(filler("k", count: 1_012))": ":0",
            "DEL {0:}b {1:}\(filler("k", count: 1_013))": "-CROSSSLOT the arguments…",
        ])
        try transact(terminal, "SUBSCRIBE d", gives: "[[subscribe d :1]]")
        try client(origin).check(["PUBLISH d 1": ":1"])
        try terminal.expect("[message d 1]")
    }

    /// A setting is answered when all shards have it, and a Cluster client may repeat it on every master.
    func settings() throws(Violation) {
        let load: String = "FUNCTION LOAD '#!lua name=l\nredis.register_function(\"f\", function() return 1 end)"
        let (terminal, direct): (Terminal, Terminal) = (try client(origin), try client(origin, on: .cluster))
        let exists: String = "-ERR Library 'l' already exists"
        try holding(origin, host) { () throws(Violation) in
            try start(load + "'", on: terminal)
            try start(load + "'", on: direct)
            try client(origin).check([load + "'": exists])
        }
        for one in [terminal, direct] { try one.expect("l") }
        try client(host, on: .cluster).check([
            load + "'": "l", load + " '": exists, "FCALL f 0": ":1", "FUNCTION DELETE l": "+OK", "FUNCTION DELETE m": "+OK",
            "FCALL f 0": "-ERR Function not found", "FUNCTION LOAD x": "-ERR…",
        ])
        try terminal.check(["FUNCTION DELETE l": "-ERR Library not found", "ACL SETUSER u on nopass +@all": "+OK"])
        try terminal.check(["AUTH u x": "+OK", "ACL DELUSER u": ":1"])
        try terminal.expectClose()
    }

    /// Watches hold in any set of shards, and every way to end them removes them from all.
    func watches() throws(Violation) {
        let writer: Terminal = try client(host)
        func requireWatched(_ keys: [String], _ what: String) throws(Violation) {
            try wait(promptly)
            for (shard, machine) in machines.enumerated() {
                let found: Int = try info(machine, "clients").number("total_watched_keys")
                try require(found, is: keys.count { world.owner(of: $0) == ShardID(shard) }, "the watched keys after \(what)")
            }
        }
        for keys in [["{1:}a"], ["{0:}a", "{1:}a"], ["{2:}a", "{1:}a", "{2:}b"]] {
            let (terminal, watch): (Terminal, String) = (try client(origin), "WATCH " + keys.joined(separator: " "))
            for key in keys {
                try terminal.check([watch: "+OK"])
                try writer.ask("INCR \(key)")
                try transact(terminal, "GET {1:}c", gives: "*nil")
            }
            for ending in [
                ["GET {1:}c", "UNWATCH"], ["MULTI", "DISCARD"], ["MULTI", "RENAME {0:}c {1:}c", "DBSIZE", "EXEC"], ["QUIT"],
            ] {
                terminal.send([watch] + ending)
                for _ in 0...ending.count { _ = try terminal.next() }
                try requireWatched([], "\(ending)")
            }
            try terminal.expectClose()
        }
        let terminal: Terminal = try client(origin, "WATCH {0:}a {2:}a", "UNWATCH", "WATCH {1:}a", "WATCH {1:}b")
        try requireWatched(["{1:}a", "{1:}b"], "WATCH")
        try holding(leader(of: 2), origin) { () throws(Violation) in try start("WATCH {1:}a {2:}a", on: terminal) }
        try terminal.expect("+OK")
        try terminal.check(["UNWATCH": "+OK", "WATCH {1:}a": "+OK"])
        try transact(terminal, "GET {1:}c", gives: "[nil]")
        try require(try info(origin, "sharding"), ["cross_shard_transactions": 5])
        try terminal.check(["WATCH {1:}a": "+OK"])
        try transact(terminal, "UNWATCH", gives: "[+OK]")
    }

    /// MGET takes two rounds and no locks, a third round if a key changes, and locks if it changes again.
    func readRounds() throws(Violation) {
        let (reader, writer): (Terminal, Terminal) = (try client(origin), try client(host))
        for changes in 0...2 {
            try writer.check(["SET {1:}a 0": "+OK"])
            reader.send("MGET {0:}a {1:}a")
            for round in 0..<min(changes + 2, 3) {
                let reply: [UInt8] = try nextFrame(.guestReplies, from: host)
                try require(reply.count, is: 8 + 4 + 17 + (round == 0 ? 0 : 11), "the size of the reply in round \(round)")
                if round < changes { _ = try holding(host, origin) { () throws(Violation) in try writer.ask("INCR {1:}a") } }
            }
            try reader.expect("[nil \(changes)]")
            try require(frames(.guestReplies, from: host).count, is: 1, "the replies since the last round")
            try require(
                try info(origin, "sharding"),
                [
                    "cross_shard_reads": changes + 1, "cross_shard_read_fallbacks": changes / 2,
                    "cross_shard_transactions": changes / 2,
                ])
        }
    }
}
