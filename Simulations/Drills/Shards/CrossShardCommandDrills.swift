import Base
import Database

@testable import Simulator

/// The replies and limits of commands across shards (docs/guides/cross-shard-commands.md).
/// Shard 0 has the keys `b` and `f`, shard 1 has `c`, and shard 2 has `a` and `d`.
final class CrossShardCommandDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("plans", plans), exercise("values", values), exercise("limits", limits), exercise("merges", merges),
            exercise("stamps", stamps),
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        super.configure(&options, &random)
        (options.shardCount, options.scriptSlice) = (3, 500)
    }

    private let aborted: String = "-EXECABORT Transaction discarded because of: "

    private func tooLarge(_ what: String) -> String {
        "-…CROSSSLOT the \(what) of a command across shards are over the limit of…"
    }

    /// Each command of a block runs in its order and database, and a refusal leaves all of them unexecuted.
    func plans() throws(Violation) {
        let (terminal, subscriber): (Terminal, Terminal) = (try client(host), try client(origin, "SUBSCRIBE n", "SSUBSCRIBE a"))
        let slow: String = "EVAL 'for i=1,900 do end return redis.call([[incr]],KEYS[1])'"
        try transact(
            terminal, "SELECT 15", "INCR a", "SELECT 16", "INCR b", "ECHO e", "UNWATCH", gives: "[+OK :1 -ERR… :1 e +OK]")
        try transact(terminal, "\(slow) 1 a", "INCR a", "\(slow) 2 b c", "INCR b", gives: "[:2 :3 :2 :3]")
        try transact(
            terminal, "SET d 7", "COPY d {a}x", "RENAME a c", "MGET {a}x c f", "SPUBLISH a 0", gives: "[+OK :1 +OK [7 3 nil] :1]")
        try transact(terminal, "DEL a b", "PUBLISH n 1", gives: "[:1 :1]")
        try transact(terminal, "DEL a c", "PUBLISH n 2", gives: "[:1 :0]")
        try subscriber.expect("[smessage a 0]", "[message n 1]", "[message n 2]")
        try transact(terminal, "DEL a c", "PUBSUB NUMSUB n", gives: "[:0 [n :1]]")
        try transact(terminal, "DEL b", "KV.ONCE i INCR a", gives: "[:0 :1]")
        try transact(terminal, "COPY b a", "KV.ONCE k INCR a", gives: aborted + "CROSSSLOT KV.ONCE within MULTI can't use…")
        try terminal.check([
            "KV.ONCE i INCR a": ":1", "MSET b 1 a 1 c": "-ERR wrong number…", "TOUCH a a b": ":2",
            "KV.ONCE m EVALSHA \(filler("0", count: 40)) 2 b a": "-NOSCRIPT…", "KV.ONCE m UNLINK b a": ":1",
            "KV.ONCE m UNLINK b a": ":1", "GET d": "7", "ACL SETUSER u on nopass +@all -incr ~a ~b": "+OK",
        ])
        for commands in [["MSET b 1 c 1"], ["MULTI", "SET b 1", "DEL a", "EXEC"]] {
            // The permission ends while the request is on its way to the home.
            let user: Terminal = try client(host, "ACL SETUSER u ~c +del", "AUTH u x")
            for command in commands.dropLast() { try user.ask(command) }
            let admin: Terminal = try holding(origin, host) { () throws(Violation) in
                let admin: Terminal = try waiting(origin, "ACL SETUSER u -del resetkeys ~a ~b")
                try start(commands[commands.count - 1], on: user)
                return admin
            }
            try admin.expect("+OK")
            try user.expect(commands.count == 1 ? "-NOPERM…" : aborted + "NOPERM…")
            try transact(user, "GET b", "\(slow) 1 a", gives: "[nil -…incr…]")
        }
    }

    /// A value keeps its content, encoding and TTL when it travels, and when a refused command is undone.
    func values() throws(Violation) {
        let terminal: Terminal = try client(origin, "CONFIG SET cross-shard-max-bytes 400")
        func describe(_ key: String) throws(Violation) -> [Simulator.Reply] {
            [try terminal.ask("DUMP \(key)"), try terminal.ask("OBJECT ENCODING \(key)"), try terminal.ask("PEXPIRETIME \(key)")]
        }
        let undone: String = "EVAL 'redis.call([[rename]],KEYS[1],KEYS[2]) redis.call([[setbit]],KEYS[3],4000,1)' 3 b f a"
        for commands in [
            ["SET b 12"], ["SET b x EX 90"], ["SET b 1", "APPEND b 2"], ["RPUSH b x", "EXPIRE b 90"], ["SADD b 1"],
            ["ZADD b 1 \(filler("m", count: 65))"], ["HSETEX b EX 90 FIELDS 1 f v"], ["XADD b 1 f v", "XGROUP CREATE b g 0"],
        ] {
            for command in commands { try terminal.ask(command) }
            let before: [Simulator.Reply] = try describe("b")
            try terminal.check([undone: tooLarge("changed values"), "RENAME b a": "+OK"])
            try transact(terminal, "EXISTS f", "RENAME a c", gives: "[:0 +OK]")
            try require(try describe("c"), is: before, "the value of \(commands)")
        }
        try transact(terminal, "COPY b c", "XREADGROUP GROUP g r STREAMS c >", gives: "[:0 [[c [[1-0 [f v]]]]]]")
        try terminal.check(["XACK c g 1": ":1", "SET b 1": "+OK", "CONFIG SET notify-keyspace-events KA": "+OK"])
        let (subscriber, watcher): (Terminal, Terminal) = (try client(origin, "PSUBSCRIBE *"), try client(origin, "WATCH {b}x"))
        try transact(terminal, "GET {b}x", undone, gives: tooLarge("changed values"))
        try transact(watcher, "GET b", gives: "[1]")
        try terminal.check(["COPY b a DB 15": ":1", "COPY b a DB 15": ":0", "DBSIZE": ":2"])
        try subscriber.expect("[pmessage * __keyspace@15__:a copy_to]")
    }

    /// `cross-shard-max-bytes` holds to the byte for values, changes, replies and scripts.
    func limits() throws(Violation) {
        let terminal: Terminal = try client(origin, "CONFIG SET cross-shard-max-bytes 1000")
        let lost: String = "-OOM the replies of a command across shards are over the limit of 1000 bytes…was executed…"
        // In a message, a key of one letter adds 6 bytes to a string, and its removal takes 4. A reply adds 8, and its length 2.
        // The sum of all votes or replies may have 256 more bytes for each shard.
        let cases: [(sizes: KeyValuePairs<String, Int>, commands: [String], error: String)] = [
            (["a": 994], ["COPY b a"], tooLarge("values")), (["b": 600, "f": 400], ["MSETNX b 1 f 1 a 1"], tooLarge("values")),
            (["a": 877, "c": 877], ["MSETNX b 1 c 1 a 1"], tooLarge("values")),
            (["b": 594, "f": 394], ["COPY b c", "COPY f a"], tooLarge("changed values")),
            (["b": 990, "a": 1], ["COPY b c", "DEL b a"], tooLarge("changed values")),
            (["b": 987], ["SDIFF {b}x a", "GET b"], tooLarge("replies")), (["a": 992], ["DEL b", "GET a"], lost),
            (["a": 746, "c": 746], ["GET a", "GET c"], lost),
        ]
        for extra in 0...1 {
            for (sizes, commands, error) in cases {
                let writes: [String] = sizes.map { "SETRANGE \($0) \($1 - 1 + ($0 == sizes[0].key ? extra : 0)) x" }
                for command in ["FLUSHALL"] + writes + ["MULTI"] + commands { try terminal.ask(command) }
                terminal.send("EXEC")
                try require(
                    try terminal.next().text, matches: extra == 0 ? "[…]" : error, "the reply to \(commands) with \(sizes)")
            }
            let source: String = "return(redis.sha1hex(ARGV[1]))" + filler("-", count: 970 + extra)
            let call: String = "EVALSHA \(try terminal.ask("EVAL \(source) 1 b \(source)").plain) 1"
            try transact(terminal, "\(call) b x", "DEL d", gives: "[11f6… :0]")
            try transact(
                terminal, "DEL b", "\(call) a x", "\(call) d x", gives: extra == 0 ? "[:0 11f6… 11f6…]" : tooLarge("scripts"))
            try client(host).check(["\(call) c x": "-NOSCRIPT…"])
            try terminal.ask("SCRIPT LOAD \(source)")
            try transact(terminal, "DEL b", "\(call) c x", gives: "[:0 11f6…]")
        }
        try terminal.check(["RPUSH d \(filler("v", count: 1_000))": ":1", "COPY b d": tooLarge("values"), "RENAMENX d c": ":0"])
        try transact(terminal, "EXISTS b d", "TOUCH b d", "MGET b d", "UNLINK b d", gives: "[:1 :1 [nil nil] :1]")
    }

    /// The replies of all shards become one.
    func merges() throws(Violation) {
        let terminal: Terminal = try client(host, "HELLO 3")
        for channel in ["a", "a", "b"] { _ = try client(origin, "SSUBSCRIBE \(channel)") }
        try terminal.check([
            "RANDOMKEY": "_", "KEYS *": "[]", "SCAN 0": "[0 []]", "SET c ''": "+OK", "RANDOMKEY": "c", "MSET a 1 b 2": "+OK",
            "MGET a f c b d": "[1 _  2 _]", "KEYS *": "[b c a]", "SCAN 0": "[0 [b c a]]", "PUBSUB SHARDCHANNELS": "[b a]",
            "PUBSUB SHARDNUMSUB a c b": "[a :2 c :0 b :1]", "PUBSUB SHARDNUMSUB": "[]", "SWAPDB 0 16": "-ERR…",
        ])
        try transact(terminal, "MGET d b", "HGETALL d", "SUNION f e", gives: "[[_ 2] %[] ~[]]")
        var drawn: Set<String> = []
        for _ in 0..<99 where drawn.count < 3 { drawn.insert(try terminal.ask("RANDOMKEY").plain) }
        try require(drawn.sorted(), is: ["a", "b", "c"], "the random keys")
        let names: [String] = (10..<50).map { "k\($0)" }
        try terminal.ask("MSET \(names.joined(separator: " v ")) v")
        var (cursor, found): (String, [String]) = ("", [])
        for _ in 0..<99 where cursor != "0" {
            let page: [Simulator.Reply] = try terminal.ask("SCAN \(cursor.isEmpty ? "0" : cursor) MATCH k* COUNT 4").items
            (cursor, found) = (page[0].plain, found + page[1].items.map(\.plain))
        }
        try require(found.sorted(), is: names, "the scanned keys")
    }

    /// MGET takes a third round exactly if one of its keys may have changed between the first two, even if it has changed back.
    func stamps() throws(Violation) {
        let (reader, writer): (Terminal, Terminal) = (try client(origin), try client(host, on: .cluster))
        for commands in [["SET {c}x 1"], ["SET c 1", "DEL c"], ["SET c 1", "FLUSHDB"], ["SET c 1"], ["SET c 1"], ["DEL {c}x"]] {
            reader.send("MGET b c")
            try nextFrame(.guestReplies, from: host)
            try holding(host, origin) { () throws(Violation) in for command in commands { try writer.ask(command) } }
            try reader.expect("[nil …]")
            try require(
                frames(.guestReplies, from: host).count, is: commands[0] == "SET c 1" ? 3 : 2, "the rounds for \(commands)")
        }
    }
}
