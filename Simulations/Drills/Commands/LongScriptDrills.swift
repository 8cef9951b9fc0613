import Base
import Database
import Node

@testable import Simulator

/// Scripts that run for many turns: BUSY, SCRIPT KILL and instruction quotas.
final class LongScriptDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("busy", busy), exercise("lateKills", lateKills), exercise("work", work),
            exercise("quotas", quotas) { ($0.nodeCount, $0.scriptSlice) = (3, 1_000) },
            exercise("otherShard", otherShard) { $0.shardCount = 2 },
        ]
    }

    override class func configure(_ options: inout RunOptions, _ random: inout RandomGenerator) {
        (options.nodeCount, options.scriptSlice, options.scriptQuota) = (1, 500, 10_000)
        options.turn = .microseconds(80)...Nanoseconds.microseconds(80)
    }

    private let endless: String = "'while true do end' 0"

    private func start(_ command: String) throws(Violation) -> Terminal {
        let client: Terminal = try open(leader)
        client.send(command)
        try expect("a suspended script", within: promptly) { state.isScriptSuspended }
        return client
    }

    /// After the threshold, commands get BUSY unless they report the status or stop the script.
    func busy() throws(Violation) {
        let (client, queuer): (Terminal, Terminal) = (try open(leader), try open(leader))
        let library: String = "#!lua name=l\nfor i=1,2 do redis.register_function([[f]]..i,function() while true do end end) end"
        try client.check(["CONFIG SET busy-reply-threshold 3": "+OK", "FUNCTION LOAD '\(library)'": "l"])
        for (command, kind, other) in [
            ("EVAL \(endless)", "script", "function"), ("EVAL_RO \(endless)", "script", "function"),
            ("FCALL f1 0", "function", "script"),
        ] {
            let (runner, error): (Terminal, String) = (
                try start(command), "BUSY a \(kind) is running; … \(kind.uppercased()) KILL …instructions."
            )
            try wait(.milliseconds(1))
            client.send("GET k", "FUNCTION STATS")
            try expect("BUSY", at: world.time + .milliseconds(2), slack: .microseconds(600)) { client.unreadCount > 0 }
            let script: String = "name \(kind == "script" ? "…" : "f1") command [\(command.filter { $0 != "'" })] duration_ms :3"
            try client.expect("-\(error)", "[running_script [\(script)] engines [LUA [libraries_count :1 functions_count :2]]]")
            try client.pipeline([
                "SET k v": "-\(error)", "KV.SNAPSHOT TAKE": "-\(error) A snapshot can't…", "INFO cluster": "# Cluster…",
                "KV.SNAPSHOT LIST": "[]", "\(other) KILL": "-BUSY a \(kind) is running: use \(kind.uppercased()) KILL.",
                "MULTI": "+OK", "SCRIPT KILL": "+QUEUED", "EXEC": "-EXECABORT…: \(error)", "MULTI": "+OK",
                "KV.ONCE i EXEC": "-EXECABORT…: \(error)",
            ])
            try queuer.pipeline(["MULTI": "+OK", "SET k v": "-\(error)"])
            leader.harness.confirmsUsers = false
            // A new connection waits for 100 ms to confirm its user.
            for (command, reply) in [("GET k", "-" + error), ("KV.SNAPSHOT LIST", "[]"), ("\(kind) KILL", "+OK")] {
                let newcomer: Terminal = try open(leader)
                newcomer.send(command)
                try newcomer.expectNothing(for: .microseconds(500))
                world.skip(.milliseconds(100), suspends: true)
                try newcomer.expect(reply, within: promptly * 2)
            }
            leader.harness.confirmsUsers = true
            try runner.expect("-ERR Script killed by user…")
            try queuer.check(["EXEC": "-EXECABORT…previous errors.", "\(kind) KILL": "-NOTBUSY…"])
        }
        let fields: Fields = try info(leader, "commandstats")
        try require(fields.row("cmdstat_set"), ["calls": 0, "rejected_calls": 6])
        try require(fields.row("cmdstat_function|stats"), ["calls": 3])
        // This command arrives in the turn after the script's first one.
        let reader: Terminal = try start("EVAL_RO \(endless)")
        if case .server(_, _, let id) = client.link.ends[1] {
            world.post(.event(.clientBytes(id, ByteView("SCRIPT KILL\r\n"))), to: leader)
        }
        try client.expect("+OK")
        try reader.expect("-ERR Script killed by user…")
    }

    /// A kill has no effect on a script that writes or ends before its quota does, nor on the next script.
    func lateKills() throws(Violation) {
        let (client, loop): (Terminal, String) = (try open(leader), "for i=1,4500 do end ")
        var runner: Terminal = try start("EVAL '\(loop)redis.call([[incr]],[[n]]) for i=1,20000 do end return 1' 0")
        try client.check(["SCRIPT KILL": "-UNKILLABLE the script has already written…", "SCRIPT KILL": "-UNKILLABLE…"])
        try runner.expect(":1", within: promptly * 2)
        runner.send("EVAL '\(loop)return 1' 0", "EVAL 'for i=1,20000 do end return 2' 0")
        try expect("a suspended script", within: promptly) { state.isScriptSuspended }
        try client.check(["SCRIPT KILL": "-NOTBUSY…"])
        try runner.expect(":1", ":2", within: promptly * 2)
        var killed: [StateMachine.LoggedScript] = []
        for _ in 0..<17 {
            runner = try start("EVAL \(endless)")
            if let script = state.loggedScript { killed.append(script) }
            try client.pipeline(["SCRIPT KILL": "+OK", "ECHO a": "a"])
            try runner.expect("-ERR Script killed by user…")
        }
        try same(killed.filter(state.hasEnded), killed.suffix(16), "the remembered kills")
    }

    /// The leader grants each quota once, when half of the last one is used, and a node proposes one kill for all its clients.
    func quotas() throws(Violation) {
        let (follower, client): (Machine, Terminal) = (anyFollower(), try open(leader))
        try client.check(["CONFIG SET script-max-instructions 40000": "+OK", "SETRANGE big 800000 x": ":800001"])
        // A grant covers the quota that the script has reached, and one more.
        let cases: KeyValuePairs<String, [UInt64]> = [
            "for i=1,4800 do end": [], "for i=1,6400 do end": [2], "while true do end": [2, 3, 4, 5],
            "redis.call([[bitcount]],[[big]]) for i=1,9 do end": [4],
        ]
        for (script, grants) in cases {
            takeInternalCommands()
            let entry: UInt64 = state.appliedIndex.next.rawValue
            try client.ask("EVAL '\(script)' 0", within: promptly * 4)
            try settle()
            try same(takeInternalCommands(), grants.map { [80, entry, 1, $0] }, "the quotas of '\(script)'")
        }
        try client.check(["CONFIG SET script-max-instructions 900000": "+OK"])
        let (runner, killers): (Terminal, [Terminal]) = (try open(follower), [try open(follower), try open(follower)])
        runner.send("EVAL \(endless)")
        try expect("a suspended script", within: promptly) { state(of: follower).isScriptSuspended }
        for killer in killers { killer.send("SCRIPT KILL") }
        for killer in killers { try killer.expect("+OK", within: promptly * 2) }
        try runner.expect("-ERR Script killed by user…")
        try same(takeInternalCommands().count { $0[0] == 81 }, 1, "kills in the log")
    }

    /// A call is charged for the bytes and elements that it passes, and compiling ends a slice as running does.
    func work() throws(Violation) {
        let client: Terminal = try open(leader)
        try client.check(["SETRANGE s 3199 x": ":3200", "RPUSH l a b c d": ":4"])
        for (call, cost) in [("BITCOUNT s", 100), ("LINSERT l BEFORE x y", 4)] {
            try client.ask("EVAL 'redis.call(unpack(ARGV))' 0 \(call)")
            try same(state.execution.scriptMeter.work, cost, "the cost of \(call)")
        }
        var pauses: Int = 0
        leader.harness.observe = { [unowned self] _ in pauses += state.isSuspended && !state.isScriptSuspended ? 1 : 0 }
        let padding: String = String(repeating: " do end", count: 200)
        for name in ["a", "b"] {
            try client.check([
                "FUNCTION LOAD '#!lua name=\(name)\nredis.register_function([[\(name)]],function() return 1 end)\(padding)'": name
            ])
        }
        try client.check(["EVAL_RO '\(padding)' 0": "nil"])
        try require(pauses >= 3, "three long sources take \(pauses) extra turns")
        guard case .bulk(let dump) = try client.ask("FUNCTION DUMP") else { throw Violation(.drill, "FUNCTION DUMP fails") }
        try client.check(["FUNCTION FLUSH": "+OK"])
        let buffer: ByteBuffer = ByteBuffer()
        appendRequest([bytes("FUNCTION"), bytes("RESTORE"), dump], to: buffer)
        pauses = 0
        client.send(bytes: buffer.view.array)
        try client.expect("+OK")
        try require(pauses >= 2, "two long libraries take \(pauses) extra turns")
        try client.check(["FCALL a 0": ":1", "FCALL b 0": ":1"])
    }

    /// A busy node still forwards commands and transactions, and a guest's script logs on the node that runs it.
    func otherShard() throws(Violation) {
        let (client, own, other): (Terminal, String, String) = (try open(leader), key("k", in: 0), key("k", in: 1))
        try client.check([
            "CONFIG SET busy-reply-threshold 1": "+OK", "EVAL 'redis.log(2,1)' 1 \(other)": "nil", "MULTI": "+OK",
            "INCR \(own)": "+QUEUED",
        ])
        try expectLog(leader(of: 1), .notice, "script log: 1")
        let runner: Terminal = try start("EVAL 'while true do end' 1 \(own)")
        try wait(.milliseconds(1))
        try client.check(["EXEC": "-EXECABORT…BUSY…", "INCR \(own)": "-BUSY…", "INCR \(other)": ":1"])
        for exec in ["EXEC", "KV.ONCE i EXEC"] {
            try client.pipeline(["MULTI": "+OK", "SET \(other) v": "+QUEUED", exec: "[+OK]"])
        }
        try client.check(["SCRIPT KILL": "+OK"], within: promptly * 2)
        try runner.expect("-ERR Script killed by user…")
    }
}
