import Base
import Database

@testable import Simulator

/// The messages, locks and timeouts of transactions across shards, in exact orders (docs/internals/cross-shard-commands.md).
final class TwoPhaseCommitDrills: ReplayedShardsDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("messages", messages), exercise("queues", queues), exercise("timeouts", timeouts),
            exercise("watchesAndIDs", watchesAndIDs), exercise("departures", departures), exercise("expiry", expiry),
            exercise("memory", memory),
        ]
    }

    private let aborted: String = "-EXECABORT Transaction discarded because of: "
    private let locked: String = "CLUSTERDOWN a command across shards has locked a key in shard 2 for more than 5000 ms…same id"

    /// The home tries all shards at once, waits in one at a time, and sends no message that it can do without.
    func messages() throws(Violation) {
        try play([
            "1! MSET c 1 d 1": "lock>2", "0! MSET b 2 c 2 a 2": "tryLock>1 tryLock>2", "0>1": "busy>0", "0>2": "locked>0",
            "1>0": "", "0@": "", "2>0": "lock>1 release>2", "0>1": "", "2#": "0 1 0", "0>2": "", "2#": "idle", "1@": "",
            "1+3": "", "1>2": "locked>1", "2>1": "locked>0 commit>2", "1>0": "lock>2", "0>2": "locked>0", "0@": "",
            "2>0": "commit>1 commit>2", "0#": "1 0 0", "0>1": "done>0", "1>0": "", "0@": "", "0>2": "done>0", "2>0": ":0 +OK",
            "*": ":0 +OK", "?": "commits=2 conflicts=1 waits=1 usec=3000",
        ])
        try play([
            "2! SINTER e f": "tryLock>0", "2#": "1 1 0", "2>0": "locked>2", "0>2": ":0 [] release>0", "*": "",
            "0! COPY b a": "lock>2", "0>2": "locked>0", "2>0": ":0 :0 release>2", "2 XADD e 1 f v": "1-0", "0>2": "",
            "0! COPY b e": "lock>2", "0>2": "locked>0", "2>0": ":0 :0 release>2", "*": "",
            "1! MSET c 1 a 1": "lock>2", "1>2": "locked>1", "0! DEL b c a": "tryLock>1 tryLock>2", "0>1": "busy>0",
            "0>2": "busy>0", "1>0": "", "2>0": "lock>1", "*": ":0 :3 :0 +OK", "?": "commits=5 conflicts=2 waits=2",
        ])
        // A command without keys runs at the home, unless it has an id. A released shard's values are fetched again.
        try play([
            "1! DEL c a, ECHO e, KV.ONCE i KV.ONCE k GET b": "lock>2", "*": ":0 [:0 e -ERR…]",
            "1! DEL c, KV.ONCE i EVAL return 0": "tryLock>0", "*": ":0 [:0 nil]", "2 SADD a 1": ":1", "1! DEL c d": "lock>2",
            "0! SUNION b c a": "…", "0>1": "busy>0", "0>2": "locked>0", "1>0": "", "2>0": "lock>1 release>2", "0>2": "",
            "2 DEL a": ":1", "*": ":0 [] :0 :1", "?": "commits=4 conflicts=1 waits=1",
        ])
        // An outdated map gives the slots of shard 1 to shard 2, or has a fourth shard.
        map[8] = 2
        try play(["0! FLUSHALL": "lock>2", "0>2": "moved>0", "2>0": ":-2 release>2", "*": "", "?": "bounces=1"])
        (map[0], map[8]) = (4, 3)
        try play(["0! DEL b c": ":-2"])
    }

    /// A share never passes an earlier waiter, and a parked command runs as soon as its keys are free.
    func queues() throws(Violation) {
        try play([
            "0! MSET b 1 {b}x 1 a 1": "lock>2", "0! MSET b 2 f 2 c 2": "", "0! MSET f 3 d 3": "", "0 INCR f": ":1",
            "0 INCR {b}y": "", "0 INCR j": "", "0:2 KV.ONCE i INCR b": "", "0:3 STRLEN j, GET b": "", "0:4 DBSIZE": ":1",
            "0:4 KV.ONCE i KV.ONCE k GET b": "-ERR…", "0@": "", "0#": "3 1 4", "0>2": "locked>0", "2>0": "lock>1 commit>2",
            "0#": "3 2 4", "0>1": "locked>0", "0+2": "", "1>0": ":1 :1 :3 [:1 3] commit>1 lock>2",
            "*": ":0 +OK :0 +OK :0 +OK", "?": "commits=3 waits=6 usec=10000",
        ])
        try play([
            "0! DEL b a": "lock>2", "0! DEL f c": "lock>1", "0 MGET f b": "", "0:2 EXISTS b": "", "0:2 EXISTS f": "",
            "0:3 STRLEN b": "", "0>2": "locked>0", "2>0": ":0 :0 commit>2", "0@": "", "0>1": "locked>0",
            "1>0": "[nil nil] :0 commit>1", "*": ":0 :2 :0 :2",
        ])
        try play([
            "0! DEL b a": "lock>2", "0! FLUSHALL": "", "0! MSET f 1 c 1": "", "0 INCR f": ":1", "0@": "", "0>2": "locked>0",
            "2>0": "tryLock>1 commit>2 tryLock>2", "0@": "", "0 INCR j": "", "0:2 TIME": "[…]", "0#": "3 0 1",
            "*": ":0 :0 :1 :0 +OK :0 +OK", "0 DBSIZE": ":2",
            "0! DEL b a": "lock>2", "0 FLUSHDB": "", "0! DEL f c": "", "0>2": "locked>0", "2>0": "+OK lock>1 commit>2",
            "*": ":0 :1 :0 :0",
        ])
        // A waiter that gives up lets the next one continue.
        for flushes in [false, true] {
            try play(["1! DEL c a": "lock>2", "1>2": "locked>1", "0! DEL b a d": "lock>2", "0>2": ""])
            if flushes { try play(["2 FLUSHALL": "", "2+1": ""]) }
            try play(["1! DEL g d": "lock>2", "1>2": "", "0+5000": "-CLUSTERDOWN… release>2"])
            try play(flushes ? ["0>2": "", "2+4999": "-\(locked) locked>1"] : ["0>2": "locked>1"])
            try play(["*": ":0 :0 :0 :0"])
        }
    }

    /// Each wait ends after exactly 5 s, oldest first, and a committed transaction still completes.
    func timeouts() throws(Violation) {
        func requireTimer(_ shard: Int, _ span: Int?) throws(Violation) {
            let due: Int? = shards[shard].state.nextExpiryTime.map { Int($0.milliseconds) - shards[shard].milliseconds }
            try require(due, is: span, "the next timeout of shard \(shard)")
        }
        let late: String = "CLUSTERDOWN the keys in shard"
        try play(["0! DEL b c a": "…", "0! DEL f, DEL g": "lock>1", "0+1": "", "0! DEL j d": "lock>2", "0 GET b": "", "0@": ""])
        try requireTimer(0, 4_999)
        try play([
            "0+4998": "", "0+1": "nil -\(late) 1, 2 could not be locked within 5000 ms… \(aborted)\(late) 1 could…",
            "0+1": "-\(late) 2 could…tag} release>2", "*": "", "?": "aborts=3 waits=1 usec=4999000 timeouts=3",
        ])
        try play(["0! MSET b 1 a 1": "lock>2", "0>2": "locked>0", "0+9": "", "2>0": "commit>2", "2 GET a": "", "2+1": ""])
        try play(["2 INCR d": "", "2:2 INCR a, PING": "", "2@": "", "0@": ""])
        try requireTimer(2, 4_999)
        try play(["0+4999": "", "0+1": ":-1", "0@": "", "2+4998": "", "2+1": "-\(locked) :1", "2+1": aborted + locked])
        for shard in [0, 2] { try requireTimer(shard, nil) }
        try play(["0+9000": "", "*": "", "2 GET a": "1", "?": "commits=1 waits=3 usec=14999000 timeouts=2"])
        // A script gets the time twice.
        try play([
            "0! DEL b, EVAL return 1 a": "lock>2", "0>2": "locked>0", "2>0": "commit>2", "0@": "", "0+6000": "", "0@": "",
            "0+4999": "", "0+1": ":-1",
        ])
    }

    /// Watched keys and KV.ONCE ids are locked too, and a WATCH that times out aborts its transaction.
    func watchesAndIDs() throws(Violation) {
        multi = ([2], "")
        try play([
            "2 WATCH a": "+OK", "0! INCR b,": "lock>2", "0>2": "locked>0", "2#": "0 1 0", "2>0": ":0 [:1] release>2", "*": "",
            "1! MSET c 1 a 1": "lock>2", "1>2": "locked>1", "0! INCR b,": "lock>2", "0>2": "", "2 INCR d,": "",
            "2>1": "commit>2", "1>2": "*nil lostWatch>0 done>1", "2#": "idle", "*": ":0 *nil :0 +OK",
            "?": "commits=2 aborts=1 waits=2", "1! DEL c a": "lock>2", "1>2": "locked>1",
            "2 WATCH d": "+OK", "2 GET a": "", "2+5000": "-\(locked)", "2 INCR d,": "[:1]",
            "2 WATCH d": "+OK", "2 WATCH a": "", "2+5000": "-\(locked)", "2 INCR d,": "*nil",
            "2 WATCH d": "+OK", "2 GET a,": "", "2+5000": aborted + locked, "*": ":0 :2",
        ])
        try require(shards[2].state.watchedKeyCount, is: 0, "the watched keys after EXEC")
        for (watched, reply): (Bytes, String) in [([2], "*nil"), ([], "*nil"), ([2], "[:2 :1]"), ([2], "[:2 :1]")] {
            multi = (watched, "w")
            if reply != "*nil" { try play(["2 WATCH e": "+OK"]) }
            let first: String = apply(request("INCR b, INCR a"), in: 0, connection: 5)
            if first == "lock>2" { try play(["*": ":0 \(reply)"]) } else { try require(first, is: ":0 \(reply)", "a retry") }
        }
        multi = ([], "i")
        try play([
            "2! INCR a, INCR b": "tryLock>0", "2#": "1 1 0", "2>0": "locked>2", "0>2": "commit>0", "2! INCR a, INCR b": "",
            "2@": "", "2+5000": ":-1 \(aborted)\(locked)", "2! INCR a, INCR b": "", "2 KV.ONCE i INCR d": "", "2:2 INCR d,": "",
            "2:3 KV.ONCE k INCR d": ":2", "2:3 FLUSHALL": "+OK", "2#": "1 0 3",
            "*": ":0 [:2 :3] -…another command… -…another command…",
        ])
        // Without a key, the id is in shard 0, and otherwise the lowest shard decides.
        multi = ([1, 2], "n")
        try play(["0! PING,": "tryLock>1 tryLock>2", "*": ":0 *nil"])
        multi.id = ""
        try play(["1! PING,": ":0 *nil"])
    }

    /// A restarted node's commands are dropped, and cleanup, requeueing and blocked clients wait for the unlock.
    func departures() throws(Violation) {
        try play(["0! MSET b 1 a 1": "lock>2", "0 INCR b": "", "0 INCR j": ""])
        node = (8, 1)
        try play(["0! DEL f c": "lock>1", "0 INCRBY b 5": ""])
        node = (7, 2)
        try play(["0 GET j": "nil", "0#": "2 2 1", "0@": "", "*": ":0 :0 :6", "2 GETDEL a": "1", "0! DEL b a": "lock>2"])
        node = (7, 3)
        try play(["0 GET j": "nil", "0+5000": "release>2", "*": ""])
        for code: UInt8 in [1, 32, 203] {
            try play(["0! DEL b a": "lock>2", "0 WATCH b": ""])
            for words: [Bytes] in [[[code]], [[code], [1]], [[code, 0], Stored.fixed(1)], [[16], Stored.fixed(1)]] {
                _ = apply(words, in: 0)
            }
            for connection: UInt64 in [1, 2] { _ = apply([[code], Stored.fixed(connection)], in: 0) }
            try play(["0#": "1 1 2", "*": "+OK :0 :…"])
            try require(shards[0].state.watchedKeyCount, is: code == 203 ? 1 : 0, "the watched keys after command \(code)")
        }
        try play(["2 RPUSH a 1": ":1", "2:2 BLPOP a 0": "[a 1]", "2:3 BLMOVE d a LEFT RIGHT 0": "", "2:4 BLPOP e 0": ""])
        try play(["0! DEL b, RPUSH a 2": "lock>2", "0>2": "locked>0", "2 RPUSH d 3": ":1", "2 RPUSH e 4": ":1", "2 LLEN e": ":0"])
        _ = apply([[1], Stored.fixed(2)], in: 2)
        try play(["1! DEL c e": "lock>2", "1>2": "locked>1", "2>1": "commit>2", "1>2": "done>1", "2>1": ":0 :0"])
        try require(stored(26, in: 2).map(\.name), is: [[0, 100]], "the skipped keys")
        try play(["2 LLEN d": ":1", "2@": "", "*": ":0 [:0 :1]", "2 LRANGE a 0 -1": "[1 2 3]"])
        try play(["2:5 BLPOP e 0": "", "0 RPUSH b 1 2": ":2", "0! RENAME b e": "lock>2", "*": ":0 +OK", "2 LLEN e": ":1"])
    }

    /// A share runs at the time of its lock, and data that has expired at either shard's time does not come back.
    func expiry() throws(Violation) {
        try play([
            "2 SET a 1 PX 5": "+OK", "0! GET b, PTTL a, SET a 2 PX 30": "lock>2", "0>2": "locked>0", "2+10": "", "2 PTTL a": "",
            "*": ":20 :0 [nil :5 +OK]", "0+29": "", "0! COPY b a, PTTL a": "lock>2", "0+1": "", "*": ":0 [:0 :1]",
            "2 WATCH a": "+OK",
        ])
        multi.watched = [2]
        try play(["0! EVAL return 2 b a,": "lock>2", "*": ":0 *nil", "2 EXISTS a": ":1"])
        multi.watched = []
        try play(["0! EVAL return 2 b a": "lock>2", "*": ":0 nil", "2 EXISTS a": ":0"])
        try play([
            "2 DEBUG SET-ACTIVE-EXPIRE 0": "+OK", "2 HSETEX a PX 5 FIELDS 2 x 1 y 1": ":1", "2 HSET a z 1": ":1",
            "2 HSETEX e PX 5 FIELDS 1 x 1": ":1", "2 SET d 1 PX 5": "+OK", "2+5": "",
            "1! EVAL return 4 c a d e, HLEN a, EXISTS d e": "lock>2", "*": ":0 [nil :1 :0]",
        ])
        // Expiry passes 64 locked hashes, and runs between two locks of one tag.
        for count in [64, 65] {
            let fields: [String] = (0..<count).map { "HSETEX {b}\($0) PX 5 FIELDS 1 x 1" }
            try play(["0 \(fields.joined(separator: ","))": "[…]", "0 HSETEX f PX 6 FIELDS 1 x 1": ":1"])
            try play(["0! DEL b e": "lock>2", "0! DEL b c": "", "0+5": "", "0+1": ""])
            try require(shards[0].state.keyCount(0), is: count == 64 ? 64 : 66, "the hashes while \(count) are locked")
            try play(["0>2": "locked>0", "2>0": "lock>1 commit>2"])
            try require(shards[0].state.keyCount(0), is: 0, "the hashes after an unlock")
            try play(["*": ":0 :0 :0 :0"])
        }
    }

    /// A shard without memory refuses growth before its vote and nothing after it, and moved bytes are charged where they go.
    func memory() throws(Violation) {
        func charged() -> [Int] { shards.map(\.state.execution.budget.charged) }
        let increment: String = "EVAL return(redis.call(unpack(ARGV)))"
        try play([
            "0 MSET b xx f xxx": "+OK", "2 MSET a yy d yy": "+OK", "2=0": "", "0! MSET b 1 a 1": "lock>2", "0>2": "refused>0",
            "2#": "idle", "*": "-OOM node 2…", "0! DEL b, \(increment) 1 a INCR a": "lock>2", "*": aborted + "OOM node 2…",
            "2! COPY a j": "tryLock>0", "*": "-OOM node 2…", "2! \(increment) 2 e j INCR j": "tryLock>0", "*": "-OOM node 2…",
            "?": "aborts=4 oom=4", "0! GET b, EVAL_RO return 1 a": "lock>2", "*": ":0 [xx nil]",
        ])
        var before: [Int] = charged()
        try play([
            "0! COPY f a REPLACE": "lock>2", "*": "-OOM node 2…", "2! GET e, RENAME f e": "tryLock>0",
            "*": aborted + "OOM node 2…",
        ])
        try require(charged(), is: before, "the charges after refusals")
        try play([
            "0! RENAME b a": "lock>2", "*": ":0 +OK", "2! EVAL_RO return 2 e f, DEL f": "tryLock>0", "*": ":0 [nil :1]",
            "2=0": "",
            "2! EVAL_RO return 2 a f, RENAME a e": "tryLock>0", "*": ":0 [nil +OK]", "2=1": "", "0 SET b xx": "+OK",
        ])
        // The key and its value take 7 bytes in a message.
        before = charged()
        try play(["2! GET a, RENAME b a": "tryLock>0", "*": ":0 [nil +OK]"])
        try require(zip(charged(), before).map { $0 - $1 }, is: [-7, 0, 7], "the charges for a move to the home")
        before = charged()
        try play(["1! GET c, RENAME a b": "…", "*": ":0 [nil +OK]"])
        try require(zip(charged(), before).map { $0 - $1 }, is: [7, 0, -7], "the charges for a move between other shards")
        try play([
            "2=9000": "", "0! DEL b, \(increment) 1 a INCR a, INCR a": "lock>2", "0>2": "locked>0", "2=0": "",
            "*": ":0 [:1 :1 :2]",
        ])
    }
}
