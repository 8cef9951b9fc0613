import Base
import Node

@testable import Simulator

/// Blocking commands on keys of several shards (docs/internals/cross-shard-waits.md).
final class CrossShardWaitDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("forms", forms), exercise("syntax", syntax), exercise("timeouts", timeouts), exercise("lines", lines),
            exercise("readers", readers), exercise("lostRaces", lostRaces), exercise("endings", endings),
            exercise("lockedKeys", lockedKeys) { $0.shardCount = 3 },
        ]
    }

    private let pop: String = "BLPOP {1:}q {0:}q 0"
    private var probes: [Int] { mentions(of: "{1:}", in: .guestReads) }

    /// Puts the first key in place of `@`, and the second in place of `&`.
    private func fill(_ text: String, _ keys: (String, String)) -> String {
        text.reduce(into: "") { $0 += $1 == "@" ? keys.0 : $1 == "&" ? keys.1 : String($1) }
    }

    /// Each command waits without an attempt until a key has data for it, and then replies at once.
    func forms() throws(Violation) {
        let groups: [String] = ["XGROUP CREATE @ g 0 MKSTREAM", "XADD & 1-1 f v", "XGROUP CREATE & g $"]
        let streams: [String] = ["XADD @ 5-7 f v", "XADD & 6-2 f w"]
        let both: String = "[[@ [[5-7 [f v]]]] [& [[6-2 [f w]]]]]"
        let cases: [(setup: [String], command: String, changes: [String], reply: String)] = [
            (["RPUSH @ 1", "RPUSH & 2"], "BLPOP @ & 0", [], "[@ 1]"),
            ([], "BRPOP @ & @ 0", ["SET @ text", "RPUSH & 1 2"], "[& 2]"),
            (["SET @ text"], "BLPOP @ & 0", [], "-WRONGTYPE…"),
            ([], "BZPOPMIN @ & 0", ["RPUSH & 1", "ZADD @ 1 m 2 n"], "[@ m 1]"),
            ([], "BZPOPMAX @ & 9e12", ["ZADD & 1 m 2 n"], "[& n 2]"),
            ([], "BLMPOP 0 2 @ & LEFT", ["RPUSH & 1 2"], "[& [1]]"),
            ([], "BLMPOP 0 2 @ & RIGHT COUNT 1", ["RPUSH @ 1 2"], "[@ [2]]"),
            ([], "BZMPOP 0 3 @ @ & MAX COUNT 2", ["ZADD & 1 m 2 n"], "[& [[n 2] [m 1]]]"),
            (["RPUSH & 0"], "BRPOPLPUSH @ & 0", ["RPUSH @ 1 2"], "2"),
            ([], "BLMOVE @ & LEFT RIGHT 0", ["RPUSH @ 1 2"], "1"),
            (streams, "XREAD BLOCK 0 STREAMS @ & 5-6 0", [], both), (streams, "XREAD BLOCK 0 STREAMS @ & + +", [], both),
            (streams, "XREAD COUNT 1 BLOCK 0 STREAMS @ & 5-7 $", ["XADD & 6-3 g x"], "[[& [[6-3 [g x]]]]]"),
            (streams + ["XDEL & 6-2"], "XREAD BLOCK 0 COUNT -1 STREAMS @ & $ 0", ["XADD @ 6-0 g x"], "[[@ [[6-0 [g x]]]]]"),
            ([], "XREAD BLOCK 0 STREAMS @ & 9 +", ["XADD @ 8 f v", "XADD & 0-1 g x"], "[[& [[0-1 [g x]]]]]"),
            (groups, "XREADGROUP GROUP g c BLOCK 0 STREAMS @ & > >", ["XADD & 2-1 g x"], "[[& [[2-1 [g x]]]]]"),
            (groups, "XREADGROUP NOACK BLOCK 0 GROUP g c STREAMS @ & > >", ["DEL &"], "-NOGROUP…"),
            (groups, "XREADGROUP GROUP g c BLOCK 0 STREAMS @ & > 0", [], "[[& []]]"),
            (streams, "XREADGROUP GROUP g c BLOCK 0 STREAMS @ & > >", [], "-NOGROUP…"),
        ]
        let (waiter, writer): (Terminal, Terminal) = (try client(origin, "SELECT 3"), try client(host, "SELECT 3"))
        for (number, one) in cases.enumerated() {
            for keys in [("{0:}a\(number)", "{1:}b\(number)"), ("{1:}a\(number)", "{0:}b\(number)")] {
                for command in one.setup { try writer.ask(fill(command, keys)) }
                wire.frames = []
                waiter.send(fill(one.command, keys))
                for change in one.changes {
                    try waiter.expectNothing()
                    try require(mentions(of: "{1:}", in: .proposals), is: [], "the attempts of \(one.command)")
                    try writer.ask(fill(change, keys))
                }
                try waiter.expect(fill(one.reply, keys))
                try wait(promptly)
            }
        }
    }

    /// A malformed command, or one that never blocks, replies at once as it does in one shard.
    func syntax() throws(Violation) {
        let terminal: Terminal = try client(origin)
        for key in ["{0:}as", "{0:}bs", "{1:}bs"] { try terminal.ask("XGROUP CREATE \(key) g 0 MKSTREAM") }
        for command in [
            "BLPOP @ & -0.5", "BLPOP @ & x", "BLPOP @ & 1e17", "BLMOVE @ & UP LEFT 0",
            "BLMOVE @ & LEFT UP 0", "BLMPOP 0 2 @ &",
            "BLMPOP 0 2 @ & MIN", "BZMPOP 0 2 @ & LEFT", "BLMPOP 0 2 @ & LEFT COUNT", "BLMPOP 0 2 @ & LEFT COUNT 0",
            "BLMPOP 0 2 @ & LEFT COUNT x", "BLMPOP 0 2 @ & LEFT LIMIT 1", "BLMPOP 0 2 @ & LEFT COUNT 1 1",
            "BLPOP @ & 9223372036854000",
            "XREAD STREAMS @ & 0 0", "XREAD BLOCK -1 BLOCK 0 STREAMS @ & 0 0", "XREAD BLOCK 0 COUNT x STREAMS @ & 0 0",
            "XREAD BLOCK 0 LIMIT 1 STREAMS @ & 0 0", "XREAD BLOCK 0 NOACK STREAMS @ & 0 0", "XREAD BLOCK 0 STREAMS @ & 0 >",
            "XREAD BLOCK 0 STREAMS @ & x 0", "XREAD BLOCK 0 STREAMS @ & 0 0 0", "XREAD GROUP g c BLOCK 0 STREAMS @s &s 0 0",
            "XREADGROUP BLOCK 0 STREAMS @s &s > >", "XREADGROUP GROUP g c BLOCK 0 STREAMS @s &s > $",
        ] {
            terminal.send(fill(command, ("{0:}a", "{0:}b")), fill(command, ("{0:}a", "{1:}b")))
            try terminal.expect(try terminal.next().text)
        }
        let keys: String = String(repeating: " b", count: 4_094)
        try terminal.check([
            "KV.ONCE id \(pop)": "-CROSSSLOT a blocking command in KV.ONCE needs all its keys in one shard…",
            "RPUSH {0:}q 1": ":1",
            "BLPOP {0:}q {1:}q b\(keys) 0": "-ERR a command may wait for 4096 keys at most, not for 4097",
            "BLPOP {0:}q {1:}q\(keys) 0": "[{0:}q 1]",
        ])
    }

    /// A wait ends at its timeout, but not during its first probes, and the blocked time is no latency.
    func timeouts() throws(Violation) {
        let (first, second): (Terminal, Terminal) = (try client(origin), try client(origin, "HELLO 3"))
        first.send("BLPOP {0:}q {1:}q 2.5", "PING")
        second.send("XREAD BLOCK 2520 STREAMS {0:}s {1:}s 0 0")
        try first.expectNothing(for: .milliseconds(2_500))
        try first.expect("*nil", "+PONG", within: .microseconds(500))
        try second.expectNothing(for: .milliseconds(19))
        try second.expect("_", within: .microseconds(1_500))
        try first.check(["SLOWLOG LEN": ":0", "BLPOP {0:}q {1:}q 0.0001": "*nil", "RPUSH {1:}q 1": ":1"])
        second.send("BLPOP {0:}r {1:}r 0.005")
        try wait(.milliseconds(1))
        try holding(host, origin) { () throws(Violation) in
            first.send("BLPOP {0:}q {1:}q 0.001")
            try first.expectNothing(for: .milliseconds(20))
            try second.expect("_")
            try start("BLPOP {0:}r {1:}r 0.001", on: second)
        }
        try first.expect("[{1:}q 1]")
        try second.expect("_")
        first.send("CLIENT REPLY SKIP", "BLPOP {0:}q {1:}q 0.001", "PING")
        try first.expect("+PONG")
    }

    /// Only the first wait of a line probes, once a second and after a change, and it wakes one wait per element, up to 16.
    func lines() throws(Violation) {
        let writer: Terminal = try client(host)
        var line: [Terminal] = []
        let began: Instant = world.time
        for _ in 0..<22 { line.append(try waiting(origin, pop)) }
        wire.frames = []
        let last: Terminal = try waiting(origin, "BLPOP {1:}q {0:}q 0.01")
        try last.expect("*nil", within: .milliseconds(10))
        try wait(began + .milliseconds(1_000) - world.time)
        try require(probes, is: [1], "the probes of a wait that joins and leaves a line")
        try nextFrame(.guestReads, from: origin)
        try wait(.milliseconds(1_000))
        try require(probes, is: [1], "the probes of a line in one second")
        try nextFrame(.guestReads, from: origin, within: .microseconds(900))
        for count in [1, 2, 18] {
            try wait(promptly)
            writer.send("RPUSH {1:}q" + String(repeating: " e", count: count))
            try nextFrame(.guestReads, from: origin)
            try wait(.microseconds(400))
            try require(probes, is: count == 1 ? [1] : [1, min(count, 16) - 1], "the probes for \(count) elements")
            try writer.expect(":\(count)")
            for _ in 0..<count { try line.removeFirst().expect("[{1:}q e]") }
        }
        let successor: Terminal = try waiting(origin, pop)
        line[0].close()
        try wait(promptly)
        try writer.check(["RPUSH {0:}q 1": ":1"])
        try successor.expect("[{0:}q 1]")
    }

    /// Every XREAD gets an entry, one consumer of each group does, and no change is missed during a probe or a swap.
    func readers() throws(Violation) {
        let writer: Terminal = try client(host, "XGROUP CREATE {0:}s g 0 MKSTREAM", "XGROUP CREATE {1:}s g 0 MKSTREAM")
        var readers: [Terminal] = []
        for id in ["1", "$", "0"] { readers.append(try waiting(origin, "XREAD BLOCK 0 STREAMS {0:}s {1:}s 0 \(id)")) }
        for _ in 0..<2 { readers.append(try waiting(origin, "XREADGROUP GROUP g c BLOCK 0 STREAMS {0:}s {1:}s > >")) }
        wire.frames = []
        try wait(.milliseconds(1_100))
        try require(probes.reduce(0, +), is: 4, "the probes of three readers and one group in a second")
        for (id, served) in [("1-0", [1, 2, 3]), ("2-0", [0, 4])] {
            try writer.ask("XADD {1:}s \(id) f v")
            for index in served { try readers[index].expect("[[{1:}s [[\(id) [f v]]]]]") }
        }
        try holding(host, origin) { () throws(Violation) in
            try start(pop, on: readers[0])
            try readers[1].check(["RPUSH {0:}q 1": ":1"])
        }
        try readers[0].expect("[{0:}q 1]")
        try start(pop, on: readers[0])
        try writer.check(["SELECT 1": "+OK", "RPUSH {1:}q 2": ":1", "SWAPDB 0 1": "+OK", "SELECT 0": "+OK"])
        try readers[0].expect("[{1:}q 2]")
        try start(pop, on: readers[0])
        simulation.network.reset(try link(origin, host))
        try writer.check(["RPUSH {1:}q 3": ":1"])
        try readers[0].expect("[{1:}q 3]")
    }

    /// Pushes an element, and delays the attempt to get it during the steps.
    private func duringAttempt(_ writer: Terminal, _ steps: () throws(Violation) -> Void) throws(Violation) {
        writer.send("RPUSH {1:}q 1")
        try nextFrame(.guestReplies, from: host)
        try holding(origin, host) { () throws(Violation) in
            try writer.expect(":1")
            try wait(promptly)
            try steps()
        }
    }

    /// An empty attempt is invisible, and neither a timeout nor CLIENT UNBLOCK ends a wait during an attempt.
    func lostRaces() throws(Violation) {
        let (writer, admin, waiter): (Terminal, Terminal, Terminal) = (try client(host), try client(origin), try client(origin))
        let id: String = try waiter.ask("CLIENT ID").plain
        for (version, command) in [(3, pop), (2, pop), (2, "BLMOVE {1:}q {0:}r LEFT LEFT 0")] {
            try waiter.ask("HELLO \(version)")
            try start(command, on: waiter)
            try duringAttempt(writer) { () throws(Violation) in try writer.check(["LPOP {1:}q": "1"]) }
            try waiter.expectNothing(for: .milliseconds(30))
            wire.frames = []
            try waiter.expectNothing(for: .milliseconds(100))
            try require(probes, is: [], "the probes after an empty attempt")
            try require(try info(origin, "clients"), ["blocked_clients": 1])
            try writer.check(["RPUSH {1:}q 2": ":1"])
            try waiter.expect(command == pop ? "[{1:}q 2]" : "2")
        }
        // The next command still waits after an empty attempt, and a skipped reply stays skipped.
        for skips in [false, true] {
            waiter.send((skips ? ["CLIENT REPLY SKIP"] : []) + ["BLPOP {1:}q {0:}q 0.05", "PING"])
            try waiter.expectNothing()
            try duringAttempt(writer) { () throws(Violation) in try writer.check(["LPOP {1:}q": "1"]) }
            try waiter.expectNothing(for: .milliseconds(30))
            if !skips { try waiter.expect("*nil", within: .milliseconds(20)) }
            try waiter.expect("+PONG", within: .milliseconds(20))
        }
        for (isLost, isUnblocked) in [(true, true), (false, true), (true, false), (false, false)] {
            try start(isUnblocked ? pop : "BLPOP {1:}q {0:}q 0.02", on: waiter)
            try duringAttempt(writer) { () throws(Violation) in
                if isLost { try writer.check(["LPOP {1:}q": "1"]) }
                if isUnblocked { try start("CLIENT UNBLOCK \(id)", on: admin) }
                try waiter.expectNothing(for: .milliseconds(30))
            }
            try waiter.expect(isLost ? "*nil" : "[{1:}q 1]", within: .milliseconds(15))
            if isUnblocked { try admin.expect(isLost ? ":1" : ":0") }
        }
        try waiter.pipeline(["RPUSH {1:}q 1 2": ":2", pop: "[{1:}q 1]", "BLPOP {0:}q {1:}q 0": "[{1:}q 2]"])
    }

    /// CLIENT UNBLOCK, the end of the input and the loss of the login end a wait, and leave the elements alone.
    func endings() throws(Violation) {
        let (admin, waiter): (Terminal, Terminal) = (try client(origin), try client(origin))
        let unblock: String = "CLIENT UNBLOCK \(try waiter.ask("CLIENT ID").plain)"
        for command in [pop, "BLPOP {1:}q 0", "BLPOP {0:}q 0"] {
            for (mode, reply) in [("", "*nil"), ("TIMEOUT", "*nil"), ("ERROR", "-UNBLOCKED client unblocked via CLIENT UNBLOCK")]
            {
                try start(command, on: waiter)
                try admin.pipeline([
                    "\(unblock) NOW": "-ERR…", "\(unblock) ERROR 1": "-ERR…", "SET {1:}k v": "+OK", "\(unblock) \(mode)": ":1",
                    unblock: ":0",
                ])
                try waiter.expect(reply)
            }
        }
        try require(try info(origin, "commandstats").row("cmdstat_client|unblock"), ["calls": 36])
        try start(pop, on: waiter)
        admin.send("CLIENT REPLY SKIP", unblock, "PING")
        try admin.expect("+PONG")
        try waiter.expect("*nil")
        waiter.send(pop)
        waiter.endInput()
        try waiter.expectClose()
        for length in 0...1 {
            try admin.check(["ACL SETUSER u on nopass ~* +@all": "+OK"])
            let user: Terminal = try client(origin, "AUTH u x")
            try holding(host, origin) { () throws(Violation) in
                try start(pop, on: user)
                try start("ACL DELUSER u", on: admin)
            }
            try admin.expect(":1")
            try user.expectClose()
            try admin.check(["RPUSH {1:}q 1": ":\(length + 1)"])
        }
    }

    /// Commands on a locked key wait for the transaction, in their order, and then see all of it.
    func lockedKeys() throws(Violation) {
        let writer: Terminal = try client(host, "RPUSH {2:}q 1 2", "RPUSH {0:}q 3")
        let reader: Terminal = try client(origin)
        let others: [Terminal] = try holding(host, leader(of: 2)) { () throws(Violation) in
            writer.send("MULTI", "SET {1:}k v", "RENAME {2:}q {1:}q", "EXEC")
            try writer.expect("+OK", "+QUEUED", "+QUEUED")
            try wait(promptly)
            reader.send("GET {1:}k", "GET \(key("k", in: 1))", "STRLEN {1:}k")
            return [
                try waiting(origin, pop), try waiting(origin, "MGET {0:}k {1:}k"), try waiting(origin, "BLPOP {1:}none {0:}q 0"),
                try waiting(origin, "XREAD BLOCK 0 STREAMS {0:}s {1:}s 0 $"),
            ]
        }
        try writer.expect("[+OK +OK]")
        try reader.expect("v", "nil", ":1")
        for (terminal, reply) in zip(others, ["[{1:}q 1]", "[nil v]", "[{0:}q 3]"]) {
            try terminal.expect(reply, within: .milliseconds(20))
        }
        try others[3].expectNothing(for: .milliseconds(12))
        try writer.ask("XADD {1:}s 1 f v")
        try others[3].expect("[[{1:}s [[1-0 [f v]]]]]")
        try require(
            try info(origin, "sharding"),
            ["cross_shard_reads": 1, "cross_shard_read_fallbacks": 1, "cross_shard_transactions": 1])
        wire.frames = []
        try reader.check(["GET {1:}k": "v"])
        try require(probes, is: [1], "the reads outside the log after the unlock")
    }
}
