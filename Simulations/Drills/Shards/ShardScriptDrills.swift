import Base
import Node

@testable import Simulator

/// Script sources, long scripts and SCRIPT KILL across shards.
final class ShardScriptDrills: ShardDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("sources", sources) { $0.limits.unfragmentedBytesMax = 300 }, exercise("sourceLimit", sourceLimit),
            exercise("kills", kills, adjust: slowScripts), exercise("busyShard", busyShard, adjust: slowScripts),
            exercise("killOutcomes", killOutcomes) { $0.shardCount = 3 },
        ]
    }

    /// A script runs 1,000 instructions per millisecond.
    private static func slowScripts(_ options: inout RunOptions) {
        (options.node.scriptSlice, options.node.scriptQuota, options.shardCount) = (100, 2_000, 3)
        options.turn = .microseconds(100)...Nanoseconds.microseconds(100)
    }

    private let notBusy: String = "-NOTBUSY No scripts in execution right now."

    private func hash(_ source: String) throws(Violation) -> String {
        try client(host, on: .cluster).ask("EVAL 'return redis.sha1hex(ARGV[1])' 0 '\(source)'").plain
    }

    /// A node supplies the source of an EVAL once to each shard that needs it, until SCRIPT FLUSH.
    func sources() throws(Violation) {
        let (terminal, direct): (Terminal, Terminal) = (try client(origin), try client(origin, on: .cluster))
        var hashes: [String] = []
        for (number, keys) in ["0", "0", "0", "0", "1 {1:}k", "1 {1:}k", "2 {1:}k {0:}k", "1 {1:}k", "1", "-1"].enumerated() {
            hashes.append(try hash("return \(number)"))
            try terminal.check(["EVAL 'return \(number)' \(keys)": number < 8 ? ":\(number)" : "-ERR…"])
        }
        wire.frames = []
        try terminal.check(["EVALSHA \(hashes[0]) 1 {1:}k": ":0", "KV.ONCE id EVALSHA \(hashes[0]) 1 {1:}k": ":0"])
        try require(mentions(of: "return", in: .proposals), is: [1], "the supplied sources")
        try transact(terminal, "EVALSHA \(hashes[1]) 1 {1:}k", gives: "[:1]")
        try transact(terminal, "EVALSHA \(hashes[2]) 1 {1:}k", "GET {0:}k", gives: "[:2 nil]")
        try direct.check(["EVALSHA \(hashes[4]) 0": "-NOSCRIPT…", "EVAL 'return 10' 0": ":10"])
        try transact(direct, "EVALSHA \(hashes[4]) 0", gives: "[-NOSCRIPT…]")
        try transact(terminal, "EVAL 'return 11' 1 {1:}k", gives: "[:11]")
        try terminal.check([
            "EVALSHA \(hashes[3]) 2 {1:}k {0:}k": ":3", "EVALSHA_RO \(hashes[4]) 0": ":4",
            "SCRIPT EXISTS \(hashes[5]) \(hashes[8]) \(hashes[9]) \(hashes[6])": "[:1 :0 :0 :1]",
            "EVALSHA \(try hash("return 10")) 1 {1:}k": ":10", "EVALSHA \(try hash("return 11")) 0": ":11",
        ])
        let before: LogIndex? = origin.node?.lastIndex
        try terminal.check(["SCRIPT EXISTS \(hashes[0])": "[:1]"])
        try require(origin.node?.lastIndex, is: before, "the last index after a read of a cached script")
        for (bytes, reply) in [(300, ":1"), (301, "-NOSCRIPT…")] {
            let source: String = "return 1" + filler(" ", count: bytes - 8)
            try terminal.check(["EVAL '\(source)' 1 {1:}k": ":1", "EVALSHA \(try hash(source)) 0": reply])
        }
        try terminal.check(["SCRIPT FLUSH": "+OK", "EVALSHA \(hashes[7]) 0": "-NOSCRIPT…", "SCRIPT LOAD 'return 0'": hashes[0]])
        wire.frames = []
        try terminal.check(["EVALSHA \(hashes[0]) 1 {1:}k": ":0"])
        try require(mentions(of: "return", in: .proposals), is: [], "the supplied sources of a loaded script")
        try terminal.check(["SCRIPT FLUSH": "+OK", "EVAL 'return 7' 1 {1:}k": ":7", "EVALSHA \(hashes[7]) 0": ":7"])
    }

    /// A node remembers the 500 sources that were used last.
    func sourceLimit() throws(Violation) {
        let terminal: Terminal = try client(origin)
        terminal.send((0..<500).map { "EVAL --\($0) 1 {1:}" })
        for _ in 0..<500 { _ = try terminal.next() }
        try terminal.check(["EVAL --0 1 {1:}": "nil", "EVALSHA \(try hash("--1")) 1 {1:}": "nil", "EVAL --500 1 {1:}": "nil"])
        for number in 0...3 { try terminal.check(["SCRIPT EXISTS \(try hash("--\(number)"))": number == 2 ? "[:0]" : "[:1]"]) }
    }

    /// A kill from another shard stops only a script of its kind that has passed the threshold and has not written.
    func kills() throws(Violation) {
        let runner: Terminal = try client(host, "CONFIG SET busy-reply-threshold 10")
        let killer: Terminal = try client(
            origin, "FUNCTION LOAD '#!lua name=l\nredis.register_function(\"f\", function() while 1 do end end)'")
        let patience: Nanoseconds = .milliseconds(20)
        for (command, right, wrong) in [
            ("EVAL 'while 1 do end' 0", "SCRIPT", "FUNCTION"), ("EVAL_RO 'while 1 do end' 0", "SCRIPT", "FUNCTION"),
            ("FCALL f 0", "FUNCTION", "SCRIPT"),
        ] {
            try start(command, on: runner)
            try start("\(wrong) KILL", on: killer)
            try killer.expect("-BUSY a \(right.lowercased()) is running: use \(right) KILL.")
            try killer.pipeline(["\(right) KILL": "+OK", "GET {1:}k": "nil"], within: patience)
            try runner.expect("-ERR…killed…")
        }
        runner.send("EVAL 'for i=1,7000 do end' 0", "EVAL 'for i=1,14000 do end' 0")
        try wait(promptly)
        try killer.check(["SCRIPT KILL": notBusy], within: patience)
        try runner.expect("nil", "nil", within: patience)
        try start("EVAL 'redis.call(\"incr\", KEYS[1]) for i=1,15000 do end' 1 {1:}k", on: runner)
        try killer.check(["SCRIPT KILL": "-UNKILLABLE the script has already written data…"], within: patience)
        try runner.expect("nil", within: patience)
        try runner.check(["CONFIG SET busy-reply-threshold 0": "+OK"])
        runner.send("EVAL 'for i=1,1500 do end redis.call(\"incr\", KEYS[1]) for i=1,3000 do end' 1 {1:}k")
        try wait(.microseconds(700))
        try killer.check(["SCRIPT KILL": "-UNKILLABLE…"])
        try runner.expect("nil", within: patience)
        try start("EVAL 'while 1 do end' 0", on: runner)
        try killer.check(["SCRIPT KILL": "+OK"], within: patience)
        try runner.expect("-ERR…killed…")
    }

    /// Only the commands that need a script's shard get BUSY, and blocked clients keep waiting.
    func busyShard() throws(Violation) {
        let (local, remote): (Terminal, Terminal) = (try client(host, "CONFIG SET busy-reply-threshold 1"), try client(origin))
        let waiter: Terminal = try waiting(origin, "BLPOP {0:}q {1:}q 0")
        let runner: Terminal = try waiting(host, "EVAL 'while 1 do end' 0")
        let busy: String = "-BUSY a script or function is running in shard 1; the command was not executed. SCRIPT KILL…nothing."
        try remote.pipeline([
            "GET {1:}k": busy, "MGET {0:}k {1:}k": busy, "DBSIZE": busy, "WATCH {0:}k {1:}k": busy,
            "SSUBSCRIBE {0:}c {1:}c": busy,
            "BLPOP {0:}q {1:}q 0": busy, "RPUSH {0:}q 1": ":1",
        ])
        let here: String = "-BUSY a script is running…"
        try local.check([
            "GET {1:}k": here, "MGET {0:}k {1:}k": here, "DBSIZE": here, "GET {0:}k": "nil", "MGET {0:}k {2:}k": "[nil nil]",
            "DEBUG DIGEST": "-ERR a sharded cluster…", "PING": here, "EVAL return 0": here, "FLUSHALL": here,
        ])
        try transact(local, "GET {0:}k", gives: "[nil]")
        try client(origin, on: .cluster).check(["SCRIPT KILL": notBusy])
        try remote.check(["SCRIPT KILL": "+OK"], within: promptly * 3)
        try runner.expect("-ERR…killed…")
        try waiter.expect("[{0:}q 1]", within: .milliseconds(1_020))
    }

    /// Kills of one kind share a round, and the client gets the most significant of the shards' outcomes.
    func killOutcomes() throws(Violation) {
        let (terminal, third): (Terminal, Machine) = (try client(origin), leader(of: 2))
        terminal.send("INCR {1:}k", "SCRIPT KILL", "CLIENT REPLY SKIP", "SCRIPT KILL", "PING")
        try terminal.expect(":1", notBusy, "+PONG")
        try require(try info(origin, "commandstats").row("cmdstat_script|kill"), ["calls": 2, "failed_calls": Between(1, 2)])
        try require(frames(.scriptKillOutcome, from: host).map(\.payload), is: [[1], [1]], "the outcomes")
        wire.frames = []
        var killers: [Terminal] = []
        try holding(host, origin) { () throws(Violation) in
            for kind in ["SCRIPT", "FUNCTION", "SCRIPT", "FUNCTION"] { killers.append(try waiting(origin, kind + " KILL")) }
        }
        for killer in killers { try killer.expect(notBusy) }
        try require(frames(.scriptKill, from: origin).flatMap(\.payload), is: [0, 0, 1, 1, 0, 0], "the requests")
        let longest: String = filler("E", count: 4_095)
        let cases: [([UInt8], [UInt8], String?)] = [
            ([1], [3, 65], "-A"), ([3, 65], [3, 66], "-A"), ([3, 65], [2], nil), ([2], [0], "+OK"), ([0], [1], "+OK"),
            ([1], [3] + longest.utf8, "-" + longest), ([1], [3, 65] + longest.utf8, nil), ([1], [4], nil), ([], [1], nil),
        ]
        for (first, second, reply) in cases {
            // The paused nodes don't answer, and then find their links closed.
            for machine in [host, third] { machine.pausedUntil = world.time + promptly * 4 }
            let killer: Terminal = try waiting(origin, "SCRIPT KILL")
            try inject(.scriptKillOutcome, first, from: host, to: origin)
            try inject(.scriptKillOutcome, second, from: third, to: origin)
            if let reply { try killer.expect(reply) } else { try killer.expectClose() }
            simulation.network.dropPeerConnections(origin.index)
            try wait(promptly * 2)
        }
        try crash(host)
        try wait(promptly)
        try terminal.check(["FUNCTION KILL": "-CLUSTERDOWN shard 1 has no known leader, and no other shard has a script to kill"])
        try revive(host)
    }
}
