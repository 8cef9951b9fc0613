import Base
import Database
import Node

@testable import Simulator

/// KV.ONCE and WATCH.
final class OnceAndWatchDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [exercise("once", once), exercise("watches", watches)]
    }

    /// An id stands for one command in one database for a day, unless that command was refused without any effect.
    func once() throws(Violation) {
        let (client, id, reused): (Terminal, String, String) = (
            try open(leader), filler("i", count: 128), "-ERR this id was given…"
        )
        try client.check([
            "KV.ONCE \(id)i INCR n": "-ERR the id…", "KV.ONCE '' INCR n": "-ERR the id…",
            "KV.ONCE a NONE": "-ERR unknown command…", "KV.ONCE a GET": "-ERR wrong number…",
            "KV.ONCE a OBJECT IDLETIME k": "-ERR each node…", "KV.ONCE a FCALL f 0": "-ERR Function not found",
        ])
        for inner in ["PING", "WATCH k", "SUBSCRIBE c"] {
            try client.check(["KV.ONCE a \(inner)": "-ERR KV.ONCE can wrap only…"])
        }
        try client.pipeline([
            "KV.ONCE \(id) INCR n": ":1", "KV.ONCE \(id) INCR m": reused, "KV.ONCE \(id) DECR n": reused, "MULTI": "+OK",
            "KV.ONCE e EXEC": "[]", "MULTI": "+OK", "OBJECT IDLETIME n": "+QUEUED",
            "KV.ONCE b GET k": "+QUEUED", "SELECT 16": "+QUEUED", "SELECT x": "+QUEUED", "SELECT -1": "+QUEUED",
            "SELECT 15": "+QUEUED",
            "KV.ONCE a EXEC":
                "[-ERR each node… -ERR KV.ONCE can't stand… -ERR DB index… -ERR value… -ERR DB index… +OK]",
            "KV.ONCE \(id) INCR n": reused, "MULTI": "+OK", "KV.ONCE e EXEC": reused, "SELECT 0": "+OK",
        ])
        for (name, watch, command, reply) in [
            ("x", "UNWATCH", "GET w", "*nil"), ("y", "WATCH w", "GET w", "[v]"), ("z", "UNWATCH", "GET n", "[1]"),
            ("t", "UNWATCH", "TTL w", "[:-1]"),
        ] {
            try client.pipeline([
                "WATCH w": "+OK", "SET w v": "+OK", "MULTI": "+OK", "GET w": "+QUEUED", "KV.ONCE \(name) EXEC": "*nil",
                watch: "+OK", "MULTI": "+OK", command: "+QUEUED", "KV.ONCE \(name) EXEC": reply,
            ])
        }
        try client.pipeline(["WATCH w": "+OK", "MULTI": "+OK", "KV.ONCE e EXEC": "[]"])
        try expectStored([.userOnceReply: 7, .watch: 0])
        let (queuer, write): (Terminal, String) = (try open(leader), "EVAL 'return redis.call([[incr]],[[n]])' 0")
        try queuer.pipeline(["WATCH k": "+OK", "MULTI": "+OK", "INCR n": "+QUEUED"])
        try client.check([
            "CONFIG SET maxmemory 1": "+OK", "KV.ONCE m INCR n": "-OOM…", "KV.ONCE m \(write)": "-OOM…",
            "KV.ONCE caught EVAL 'redis.pcall([[incr]],[[n]])' 0": "nil", "KV.ONCE m \(write)": "-OOM…",
            "KV.ONCE failed LPOP n": "-WRONGTYPE…",
        ])
        try queuer.check(["EXEC": "-EXECABORT…OOM…", "CONFIG SET maxmemory 0": "+OK"])
        try expectStored([.userOnceReply: 9, .watch: 0])
        world.skip(.milliseconds(86_399_500), suspends: true)
        try expectStored([.userOnceReply: 9])
        try wait(.milliseconds(600))
        try client.check(["KV.ONCE \(id) INCR n": ":2"])
        try expectStored([.userOnceReply: 1])
    }

    /// A watch breaks if its key or a field expires unnoticed, but not if a key that had already expired goes away.
    func watches() throws(Violation) {
        let client: Terminal = try open(leader)
        let cases: [(life: String, change: String, holds: Bool)] = [
            ("PEXPIRE h 1", "DEL h", true), ("PEXPIRE h 1", "FLUSHDB", true), ("PEXPIRE h 1", "SWAPDB 0 1", true),
            ("PEXPIRE h 1", "SET h v", false), ("PEXPIRE h 8", "PING", false), ("HPEXPIRE h 8 FIELDS 1 a", "PING", false),
            ("HPEXPIRE h 8 FIELDS 1 a", "WATCH h", false), ("HPEXPIRE h 1 FIELDS 1 a", "PING", true),
            ("HPEXPIRE h 99 FIELDS 1 a", "SWAPDB 1 2", true), ("MOVE h 1", "SWAPDB 0 1", false),
        ]
        for (life, change, holds) in cases {
            try client.pipeline(["DEBUG SET-ACTIVE-EXPIRE 0": "+OK", "FLUSHALL": "+OK", "HSET h a 1 b 2": ":2", life: "…:1…"])
            try wait(promptly)
            try client.check(["WATCH h h other": "+OK", "CLIENT INFO": "… watch=2 …"])
            try require(try info(leader, "clients"), ["total_watched_keys": 2])
            try expectStored([.watch: 2])
            try client.pipeline([change: "…", "MULTI": "+OK", "EXEC": holds ? "[]" : "*nil"])
        }
        try client.check([
            "CLIENT INFO": "… watch=0 …", "WATCH a b": "+OK", "SET b v": "+OK", "WATCH c": "+OK", "CLIENT INFO": "… flags=d …",
        ])
        try expectStored([.watch: 1])
        try require(try info(leader, "clients"), ["total_watched_keys": 0])
    }
}
