import Base
import Database
import Node

@testable import Simulator

/// How scripts are named, cached and routed, and what they report to their node.
final class ScriptCacheDrills: CommandDrill, DrillSuite {
    static var exercises: [Exercise] {
        [
            exercise("headers", headers), exercise("routes", routes), exercise("eviction", eviction), exercise("floods", floods),
            exercise("reports", reports) { $0.nodeCount = 3 },
        ]
    }

    /// Hashes and shebang lines are those of Redis, and INFO counts what is stored.
    func headers() throws(Violation) {
        let (client, hash): (Terminal, String) = (try open(leader), "e0e1f9fabfc9d4800c877a703b823ac0578ff8db")
        let body: String = "\nredis.register_function{function_name=[[f]],callback=function() return 1 end,flags=FLAGS}"
        try client.check([
            "EVAL 'return 1' 0": ":1", "SCRIPT LOAD 'return 1'": hash, "EVALSHA \(hash.uppercased()) 0": ":1",
            "SCRIPT EXISTS \(hash.uppercased()) \(hash)0 \(hash.dropLast()) eg\(hash.dropFirst(2)) \(hash.prefix(7)):\(hash.dropFirst(8))":
                "[:1 :0 :0 :0 :0]",
            "EVAL 'return redis.sha1hex(ARGV[1])' 0 abcdbcdecdefdefgefghfghighijhijkijkljklmklmnlmnomnopnopq":
                "84983e441c3bd26ebaae4aa1f95129e5e54670f1",
            "EVAL 'return redis.sha1hex(ARGV[1])' 0 \(String(repeating: "01234567", count: 80))":
                "dea356a2cddd90c7a7ecedc5ebb563934f460452", "EVAL #! 0": "-ERR Invalid script shebang",
            "EVAL # 0": "-ERR Error compiling…", "EVAL x! 0": "-ERR Error compiling…", "EVAL #x 0": "-ERR Error compiling…",
            "EVAL '#!lua \"\n' 0": "-ERR Invalid engine in script shebang",
            "EVAL '#!js\n' 0": "-ERR Unexpected engine in script shebang: #!js",
            "EVAL '#!lua x\n' 0": "-ERR Unknown lua shebang option: x",
            "EVAL '#!lua flags=no-writes,\n' 0": "-ERR Unexpected flag in script shebang: ",
            "FUNCTION LOAD x": "-ERR Missing library metadata", "FUNCTION LOAD #!lua": "-ERR Invalid library metadata",
            "FUNCTION LOAD '#!lua \"\n'": "-ERR Invalid library metadata",
            "FUNCTION LOAD '#!lua x\n'": "-ERR Invalid metadata value given: x",
            "FUNCTION LOAD '#!lua\n'": "-ERR Library name was not given",
            "FUNCTION LOAD '#!lua name=a name=b\n'": "-ERR…multiple times",
            "FUNCTION LOAD '#!js name=a\n'": "-ERR Engine 'js' not found",
        ])
        for name in ["", "a/", ":", "@", "[", "`", "{"] {
            try client.check(["FUNCTION LOAD '#!lua name=\(name)\n'": "-ERR Library names…"])
        }
        var source: String = ""
        for flag in ["allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys", "no-writes"] {
            source = "#!LUA NAME=09AZaz_\nlocal FLAGS={[[\(flag)]]}\(body)"
            try client.check(["FUNCTION LOAD REPLACE '\(source)'": "09AZaz_", "FUNCTION LIST": "…flags [+\(flag)]]]]]"])
            try check(client, items: flag == "no-writes" ? 0 : 1, ["FCALL f 0": ":1"])
        }
        for isReloaded in [false, true] {
            if isReloaded { try reload() }
            try require(state.execution.scripting.runner != nil, "the libraries are not loaded at the start")
            try require(
                try info(leader, "memory"),
                [
                    "number_of_cached_scripts": 2, "number_of_libraries": 1, "number_of_functions": 1,
                    "used_memory_scripts": 37 + source.count,
                ])
        }
        // Loaded scripts may have 64 MiB, of which 8 bytes are taken. A refused source is never read.
        let large: UnsafeMutableRawBufferPointer = .allocate(byteCount: 64 << 20 - 7, alignment: 1)
        defer { large.deallocate() }
        let refusal: String? = try loadedState().execution.storeScript(
            Array(repeating: 0, count: 20), ByteView(UnsafeRawBufferPointer(large)), isLoaded: true)
        try require(refusal ?? "", matches: "ERR the scripts would have more than 67108864 bytes…", "the error of a full cache")
        try open(leader).check([
            "SCRIPT FLUSH": "+OK", "EVALSHA \(hash) 0": "-NOSCRIPT…", "FCALL f 0": ":1", "FUNCTION FLUSH": "+OK",
        ])
        try reload()
        try require(try info(leader, "memory"), ["number_of_functions": 0, "used_memory_scripts": 0, "used_memory_lua": 0])
    }

    /// A cached script bypasses the log if it is read-only or spells out a node-specific command, unless it then writes.
    func routes() throws(Violation) {
        let client: Terminal = try open(leader)
        let reads: [String] = [
            "call('info'", "x() pCALL( \t\"MEMORY\" , 'usage')", "call('get')call('object''idletime'", "call('command',x)",
        ]
        let others: [String] = [
            "call(", "call( ", "call('", "call('info", "call(!'info')", "call(xinfox)", "ball('info')", "call('object',x)",
            "call('ping')", "call('object','encoding')", "call('get','usage')", "call('config','get')", "call('none')",
        ]
        for source in reads + others {
            let buffer: ByteBuffer = ByteBuffer()
            appendRequest([bytes("SCRIPT"), bytes("LOAD"), bytes("(type)(1)--\(source)")], to: buffer)
            client.send(bytes: buffer.view.array)
            let run: String = "EVALSHA \(try client.next().text) 0"
            try check(client, items: reads.contains(source) ? 0 : 2, [run: "nil", run: "nil"])
        }
        for items: UInt64 in [1, 0] {
            try check(client, items: items, ["EVAL_RO 'return 2' 1 k": ":2"])
            try check(client, items: items, ["EVAL '#!lua flags=no-writes,allow-stale\nreturn 3' 0": ":3"])
        }
        try check(
            client, items: 0, ["EVAL_RO 'return 4' 1": "-ERR…", "EVAL_RO 'return 4' -1": "-ERR…", "EVALSHA x 0": "-NOSCRIPT…"])
        try client.check(["EVAL_RO ( 0": "-ERR Error compiling…", "CONFIG SET notify-keyspace-events Em": "+OK"])
        try require(try info(leader, "memory"), ["number_of_cached_scripts": reads.count + others.count + 2])
        let listener: Terminal = try subscriber("", to: "__keyevent@0__:keymiss")
        try client.check([#"EVAL 'redis.log(2,"x") redis.call("get","k") return redis.call("incr","n")--call("info")' 0"#: ":1"])
        try listener.expect("[message … k]")
        try expectLog(leader, .notice, "script log: x")
        try client.check([
            "CLIENT PAUSE 50 WRITE": "+OK", "SCRIPT LOAD 'return 5'": "…", "EVAL '#!lua flags=no-writes\nreturn 6' 0": ":6",
        ])
        for held in [try waiter("EVAL 'return 5' 0"), try waiter("FUNCTION FLUSH")] {
            try held.expect("…", within: .milliseconds(50))
        }
    }

    /// EVAL keeps the 500 scripts that were used last, and a read logs its use only after 250 others were added.
    func eviction() throws(Violation) {
        var client: Terminal = try open(leader)
        func hash(_ number: Int) -> String {
            String(decoding: bytes("--\(number)").withView { SHA1.digits(of: SHA1.hash($0)) }, as: UTF8.self)
        }
        func add(_ numbers: Range<Int>) throws(Violation) {
            client.send(numbers.map { "EVAL --\($0) 0" })
            for _ in numbers { try client.expect("nil") }
        }
        try client.check(["EVAL --0 0": "nil", "EVAL --999 0": "nil", "SCRIPT LOAD --999": hash(999), "EVAL --999 0": "nil"])
        try expectStored([.script: 2])
        try add(1..<251)
        try check(client, items: 0, ["EVALSHA_RO \(hash(1)) 0": "nil", "EVALSHA_RO \(hash(999)) 0": "nil"])
        try check(client, items: 1, ["EVALSHA_RO \(hash(0)) 0": "nil", "EVALSHA_RO \(hash(0)) 0": "nil"])
        try add(251..<252)
        try check(client, items: 1, ["EVAL_RO --1 0": "nil", "EVAL_RO --0 0": "nil"])
        try add(252..<500)
        try client.check(["EVAL --499 0": "nil", "EVALSHA \(hash(2)) 0": "nil", "EVAL --3 0": "nil"])
        let before: UInt64 = state.changes
        try client.check(["EVAL --3 0": "nil", "SCRIPT LOAD --999": hash(999)])
        try same(state.changes, before, "changes after a repeated use")
        try expectStored([.script: 505])
        for (added, left) in [(500, ":0 :1"), (501, ":0 :0")] {
            try add(added..<added + 1)
            let hashes: String = [999, 0, 1, 2, 3, 4, 5, 6].map(hash).joined(separator: " ")
            try client.check(["SCRIPT EXISTS \(hashes)": "[:1 :1 :1 :1 :1 \(left) :1]"])
            try reload()
            client = try open(leader)
        }
        try client.check(["SCRIPT LOAD --501": hash(501), "EVAL --500 0": "nil"])
        try expectStored([.script: 505])
        try client.check(["SCRIPT FLUSH": "+OK"])
        try expectStored([.script: 0])
    }

    /// One script can cause 1,000 log lines, 1,000 audit lines and 1,024 denials.
    func floods() throws(Violation) {
        let client: Terminal = try open(leader)
        for (call, last) in [
            ("log(2,i)", "script log: (more than 1000 lines…"), ("call([[flushdb]])", "audit: more than 1000 flushes…"),
        ] {
            for count in [1_003, 1] {
                leader.harness.log = []
                try client.check(["EVAL 'for i=1,\(count) do redis.\(call) end' 0": "nil"])
                try same(leader.harness.log.count, min(count, 1_001), "log lines")
                try same(
                    leader.harness.log.suffix(2).map { $0.message.matches(last) }, count == 1 ? [false] : [false, true], last)
            }
        }
        try client.check([
            "ACL SETUSER u on nopass +@all": "+OK", "AUTH u x": "+OK",
            "EVAL 'for i=1,1030 do redis.pcall([[get]],1) end' 0": "nil", "ACL LOG": "[[count :1024 …",
            "EVAL 'redis.pcall([[get]],1)' 0": "nil", "ACL LOG": "[[count :1025 …",
        ])
    }

    /// Only the client's node logs, counts, monitors and tracks a script's calls, and every node audits them.
    func reports() throws(Violation) {
        let (client, monitor, long): (Terminal, Terminal, String) = (
            try open(leader), try open(leader), filler("x", count: 4_096)
        )
        let script: String = #"for i=1,3 do redis.log(i,ARGV[i]) end redis.pcall("select",99) redis.call("get","k")"#
        for machine in machines { machine.harness.log = [] }
        try client.check(["EVAL '\(script)' 0 a b \(long)": "nil", "EVAL_RO '\(script)' 0 a b \(long)": "nil", "FLUSHDB": "+OK"])
        try settle()
        for machine in machines {
            let isOwn: Bool = machine === leader
            let origin: String = isOwn ? " from \(client.address)" : ""
            try expectLog(
                machine, .notice,
                "audit: FLUSHDB… by user \"default\"\(origin) on node \(leader.id), in log entry \(state.appliedIndex)")
            let lines: [String] = ["debug script log: a", "notice script log: b", "warning script log: \(long.prefix(1_024))"]
            try same(takeLog(of: machine), isOwn ? lines + lines : [], "the log")
            let fields: Fields = try info(machine, "commandstats errorstats")
            for (row, column) in [
                ("cmdstat_select", "calls"), ("cmdstat_get", "calls"), ("cmdstat_select", "failed_calls"),
                ("errorstat_ERR", "count"),
            ] {
                try require(fields.row(row), [column: isOwn ? "2" : ""])
            }
        }
        try client.check([
            "HELLO 3": "%…", "CLIENT TRACKING ON": "+OK", "DEBUG SET-ACTIVE-EXPIRE 0": "+OK", "SET e v PX 20": "+OK",
            #"EVAL 'redis.call("set","w",1) redis.call("mget","e","r")' 0"#: "_",
        ])
        try ask(leader, "MSET w 2 r 2", gives: .ok)
        try client.expect(">[invalidate [r]]")
        try client.expectNothing(for: .milliseconds(20))
        try ask(leader, "GET e", gives: .null)
        try client.expect(">[invalidate [e]]")
        try client.check(["CLIENT TRACKING OFF": "+OK"])
        try monitor.check(["MONITOR": "+OK"])
        try client.check([#"EVAL 'redis.call("mget",ARGV[1],ARGV[1].."yz")' 0 \#(long)"#: "_"])
        try monitor.expect("+…EVAL…", #"+… lua] "mget" "\#(long)" "\#(long)"... (2 more bytes)"#)
        monitor.close()
        try client.check(["EVAL 'redis.call([[ping]])' 0": "_"])
        try require(try info(leader, "commandstats").row("cmdstat_ping"), ["calls": 1])
    }
}
