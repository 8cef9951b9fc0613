import Base
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The replies of the JSON commands. `Tests/JSONTests` has the details of paths and operations.
@Suite struct JSONCommandTests {
    private let machine = LogDriver(#"json.set d $ {"a":[1,2],"n":1,"s":"x","f":true,"o":{"a":[],"n":2.5,"s":7}}"#, "set text 1")

    @Test func documentsAreSetAndRead() {
        machine.expect(
            #"""
            json.set k $.a 1 => -ERR new objects must be created at the root
            json.set k $.a 1 XX => $-1
            json.set k . {"a":1} NX => +OK
            json.set k $ 2 NX => $-1
            type k => +ReJSON-RL
            scan 0 MATCH k TYPE ReJSON-RL => *2|$1|0|*1|$1|k
            json.set k $.b [1.50] nx => +OK
            json.set k $.x.y 1 => $-1
            json.set k $.b[1] 1 => -ERR index out of bounds
            json.set k $..z 1 => -ERR wrong static path…
            json.set k $ {"a": => -ERR invalid JSON at offset 5…
            json.set k $[ 1 => -ERR invalid JSON path at offset 2…
            json.set k $ 1 NX XX => -ERR syntax error
            json.set k $ 1 FPHA FP8 => -ERR invalid FPHA type
            json.set k $ [70000] FPHA fp16 => -ERR value out of range for FP16
            json.get k => $17|{"a":1,"b":[1.5]}
            json.get k $.a => $3|[1]
            json.get k $.z => $2|[]
            json.get k b NOESCAPE => $5|[1.5]
            json.get k z => -ERR Path does not exist
            json.get k a b a => $17|{"a":1,"b":[1.5]}
            json.get k z $.a => $18|{"z":[],"$.a":[1]}
            json.get k INDENT _ NEWLINE / SPACE ~ => $…|{/_"a":~1,/_"b":~[/__1.5/_]/}
            json.get k $.a $.a => $11|{"$.a":[1]}
            json.get k FORMAT STRING $.a => $3|[1]
            json.get none => $-1
            json.set k $ [1,2049] FPHA FP16 XX => +OK
            json.get k => $12|[1.0,2048.0]
            json.mget d none text k $.n => *4|$3|[1]|$-1|$-1|$2|[]
            json.mget d k ..n => *2|$1|1|$-1
            """#)
    }

    @Test(arguments: [
        "set text $ 1", "merge text $ 1", "mset text $ 1", "get text", "del text", "clear text", "type text", "resp text",
        "arrlen text", "objkeys text", "arrpop text", "numincrby text $ 1", "debug memory text",
    ]) func anotherTypeIsAnError(command: String) {
        machine.expect("json.\(command) => -WRONGTYPE Operation against…\nget text => $1|1\nget d => -WRONGTYPE…")
    }

    @Test func severalKeysAreSetTogetherOrNotAtAll() {
        machine.expect(
            #"""
            json.mset k $ {} k $.a 1 d $.n 5 => +OK
            json.mset k $.a 2 new $ 1 d $.x.y 1 => -ERR Path '$.x.y' does not exist
            json.mset k $.a 2 new $.a 1 => -ERR new objects must be created at the root
            json.mset k $.a 2 text $ 1 => -WRONGTYPE…
            json.mset k $.a 2 new $ { => -ERR invalid JSON…
            json.mset k $.a 2 new => -ERR wrong number of arguments for 'json.mset' command
            json.mget k new d $.a => *3|$3|[1]|$-1|$7|[[1,2]]
            json.get d n => $1|5
            """#)
    }

    @Test func valuesAreMergedAndDeleted() {
        machine.expect(
            #"""
            json.merge k $.a 1 => -ERR new objects must be created at the root
            json.merge k $ {"a":{"b":1},"c":2} => +OK
            json.merge k $ {"a":{"b":null,"d":3}} => +OK
            json.merge k $.x.y 1 => $-1
            json.get k => $19|{"a":{"d":3},"c":2}
            json.clear k $.* => :2
            json.clear k $.* => :0
            json.clear none => -ERR could not perform this operation on a key that doesn't exist
            json.del k $.z => :0
            json.del k a => :1
            json.forget k $.c => :1
            exists k => :0
            json.del k => :0
            json.del d . x => -ERR wrong number of arguments for 'json.del' command
            json.del d => :1
            dbsize => :1
            """#)
    }

    @Test func valuesOfOneTypeAreInspected() {
        machine.expect(
            #"""
            json.arrlen d $..a => *2|:2|:0
            json.arrlen d ..a => :2
            json.arrlen d z => -ERR Path does not exist
            json.strlen d => -WRONGTYPE wrong type of path value - expected string but found object
            json.arrlen none => $-1
            json.arrlen none $ => -ERR could not perform…
            json.strlen d $..s => *2|:1|$-1
            json.objlen d => :5
            json.objlen d z => $-1
            json.objkeys d $['o','n'] => *2|*3|$1|a|$1|n|$1|s|$-1
            json.arrindex d $..a 2 => *2|:1|:-1
            json.arrindex d a 2 0 1 => :-1
            json.arrindex d a 2 x => -ERR value is not an integer or out of range
            json.arrindex none . 2 => -ERR Path does not exist
            json.type d => $6|object
            json.type d $..n => *2|$7|integer|$6|number
            json.type d z => $-1
            json.resp d o => *7|+{|$1|a|*1|+[|$1|n|$3|2.5|$1|s|:7
            json.resp d $.f => *1|+true
            json.debug memory d $.n => *1|:1
            json.debug memory none => :0
            """#)
    }

    @Test func valuesOfOneTypeChange() {
        machine.expect(
            #"""
            json.numincrby d $['n','s'] 2 => $8|[3,null]
            json.nummultby d ..n 2 => $3|5.0
            json.numpowby d n 2 => $2|36
            json.numpowby d n 0.5 => $3|6.0
            json.numincrby d s 1 => -ERR Path does not exist or does not contains a number
            json.numincrby d n "1" => -ERR invalid JSON at offset 0: expected a number
            json.nummultby d $..n 1e308 => -ERR result is not a number
            json.get d $..n => $9|[6.0,5.0]
            json.toggle d $['f','n'] => *2|:0|$-1
            json.toggle d f => $4|true
            json.strappend d $..s "é" => *2|:3|$-1
            json.strappend d s 1 => -WRONGTYPE wrong type of path value - expected string but found integer
            json.strappend d "x" => -ERR Path does not exist or not a string
            json.arrappend d $..a 3 {} => *2|:4|:2
            json.arrinsert d $..a 3 0 => -ERR index out of bounds
            json.arrinsert d ..a -1 null => :3
            json.arrpop d $..a => *2|$2|{}|$2|{}
            json.arrtrim d $..a 2 -1 => *2|:2|:0
            json.arrpop d $..a 9 => *2|$4|null|$-1
            json.arrpop d o.a => $-1
            json.arrpop d n => -ERR Path does not exist or not an array
            json.arrappend none $ 1 => -ERR could not perform…
            json.get d a => $3|[3]
            """#)
    }

    @Test func someRepliesHaveAnotherShapeInRESP3() {
        machine.version = .three
        machine.expect(
            """
            json.numincrby d $..n 1 => *2|:2|,3.5
            json.numincrby d n 1 => *1|:3
            json.numincrby d $.s 1 => *1|_
            json.type d => *1|$6|object
            json.type d $.n => *1|*1|$7|integer
            json.type none => *1|_
            json.resp d o.n => ,3.5
            """)
    }

    @Test func aStoredReplyHasTheShapeOfEitherProtocol() throws {
        let block: [String] = ["json.numincrby d $.n 1", "json.type d n", "json.strlen d s"]
        machine.expect("kv.once first json.numincrby d $..n 1 => $7|[2,3.5]")
        expectEqual(machine.exec(block, once: "second"), "*3|$3|[3]|$7|integer|:1")
        try machine.reload()
        machine.version = .three
        machine.expect("kv.once first json.numincrby d $..n 1 => *2|:2|,3.5")
        expectEqual(machine.exec(block, once: "second"), "*3|*1|:3|*1|$7|integer|:1")
    }

    @Test func aWriteKeepsTheTTL() {
        machine.expect(
            """
            pexpire d 1000 => :1
            json.set d $ [1] => +OK
            json.mset d $ [2] => +OK
            json.arrappend d $ 3 => *1|:2
            pttl d => :1000
            wait 1000
            json.set d $ 1 XX => $-1
            json.set d $ 1 => +OK
            pttl d => :-1
            """)
    }

    @Test(arguments: [
        ("json.set d $.n 1", true), ("json.mset d $.n 1", true), ("json.arrpop d a", true), ("json.del d", true),
        ("json.set d $.n 1 NX", false), ("json.arrpop d o.a", false), ("json.toggle d $.n", false), ("json.del d z", false),
        ("json.mset d $.n 2 none $.a 1", false),
    ]) func onlyAChangeBreaksAWatch(command: String, isChange: Bool) {
        machine.run("watch d")
        machine.run(command, client: 2)
        expectEqual(machine.exec("exists text", watches: true), isChange ? "*-1" : "*1|:1")
    }

    @Test func eventsHaveTheModuleClass() {
        machine.run("kv.set-parameter notify-keyspace-events Ed")
        machine.run("psubscribe __keyevent@0__:*")
        machine.takeDeliveries()
        for command in [
            "set d $.n 1", "mset d $.n 1", "merge d $.n 2", "numincrby d n 1", "nummultby d n 1", "numpowby d n 1", "toggle d f",
            #"strappend d s "y""#, "arrappend d a 1", "arrinsert d a 0 1", "arrpop d a", "arrtrim d a 0 0", "clear d a", "del d",
        ] {
            machine.run("json." + command, client: 2)
            let events: [String] = machine.takeDeliveries()
            #expect(events.count == 1 && events[0].contains("json.\(command.prefix { $0 != " " })"), "\(command): \(events)")
        }
    }

    @Test func scriptsCallTheCommands() {
        let script: String =
            "redis.call('json.numincrby', KEYS[1], '$.n', 4) return cjson.decode(redis.call('json.get', KEYS[1])).n"
        expectEqual(machine.run(["eval", script, "1", "d"]), ":5")
        let memory: String = "redis.call('set', 'x', 1) return redis.call('json.debug', 'memory', 'd')"
        #expect(machine.run(["eval", memory, "0"]).contains("each node has its own answer"))
    }

    @Test func rulesForCategoriesCoverTheCommands() throws {
        let older = LogDriver(version: .sixth)
        for (name, rules) in [
            ("all", "+@all"), ("reader", "+@read"), ("nowrite", "+@all -@write"), ("own", "+@json"), ("other", "+@all -@json"),
        ] {
            expectEqual(older.run("acl setuser \(name) on nopass allkeys \(rules)"), "+OK")
        }
        older.tell(.clusterVersion, 7)
        func allowed(_ command: String) -> [String] {
            ["all", "reader", "nowrite", "own", "other"].filter { older.run("acl dryrun \($0) \(command)") == "+OK" }
        }
        for _ in 0..<2 {
            expectEqual(allowed("json.get k"), ["all", "reader", "nowrite", "own"])
            expectEqual(allowed("json.set k $ 1"), ["all", "own"])
            expectEqual(allowed("get k"), ["all", "reader", "nowrite", "other"])
            try older.reload()
        }
        older.run("acl setuser own resetkeys ~a ~b")
        expectEqual(allowed("json.mget a b $").contains("own") && allowed("json.mset a $ 1 b $ 1").contains("own"), true)
        expectEqual(allowed("json.mget a c $").contains("own") || allowed("json.mset a $ 1 c $ 1").contains("own"), false)
    }

    /// A replica may still run 0.5.0.
    @Test func underVersion6OnlyAStoredReplyCallsTheCommandUnknown() {
        let older = LogDriver(version: .sixth)
        // A new cluster's first commands can precede its version. No replica stores those replies.
        for reply in [older.run("json.set k $ 1"), older.exec("json.set k $ 1")] {
            #expect(reply.contains(ErrorText.upgradeNeeded), "\(reply)")
        }
        #expect(older.run("kv.once id json.set k $ 1").contains("-ERR unknown command 'json.set', with args"))
        #expect(older.run(["eval", "return redis.call('json.set', 'k', '$', 1)", "0"]).contains("Unknown Redis command"))
        expectEqual(older.run("exists k"), ":0")
    }

    // MARK: limits

    @Test func aLimitIsNamedAndChangesNothing() {
        let deep: String = String(repeating: "[", count: 128) + String(repeating: "]", count: 128)
        let patterns: String = "$[?(@=~'a{6000}'||@=~'b{6000}')]"
        let digest: String = machine.call("debug digest")
        machine.expect(
            """
            json.set d $.n \(deep) => -ERR recursion limit exceeded: a JSON document may have 128 nesting levels
            json.get d \(String(repeating: ".a", count: 40_000)) => -ERR exceeded the limit of 65536 bytes in a JSON path
            json.del d \(patterns) => -ERR exceeded the limit of 10000 instructions in the regular expressions of a JSON path
            """)
        expectEqual(machine.call("debug digest"), digest)
    }

    @Test func repliesMatchesAndGrowthFitTheMemory() {
        let long: String = "\"" + String(repeating: "x", count: 20_000) + "\""
        let many: String = "[" + Array(repeating: "0", count: 100).joined(separator: ",") + "]"
        machine.expect("json.set k $ [\(long)] => +OK\njson.set zeros $ \(many) => +OK\njson.set square $ [\(many)] => +OK")
        machine.execution.budget.workBytes = 1 << 20
        machine.execution.budget.nodeCeiling = machine.execution.budget.charged + 1 << 20
        let digest: String = machine.call("debug digest")
        machine.expect(
            """
            json.get k $\(many) => -OOM the command needs more than the 1… of temporary memory…
            json.mget \(Array(repeating: "k", count: 100).joined(separator: " ")) $ => -OOM the command needs more…
            json.set square $\(many)[*] 1 => -OOM the command needs more…
            json.set zeros $[*] \(long) => -OOM…
            json.mset k $ 1 zeros $[:40] \(long) square $[0][:40] \(long) => -OOM…
            """)
        expectEqual(machine.call("debug digest"), digest)
    }

    @Test func changingAFieldCostsTheSameInALargeDocument() {
        func cost(members: Int) -> (steps: Int, logBytes: Int, charged: Int) {
            let text: String = "{" + (0..<members).map { #""field\#($0)":{"n":\#($0)}"# }.joined(separator: ",") + "}"
            let machine = LogDriver()
            expectEqual(machine.call(["json.set", "k", "$", text]), "+OK\r\n")
            let charged: Int = machine.execution.budget.charged
            machine.execution.scriptMeter.work = 0
            machine.expect("json.set k $.field40.n 7 => +OK")
            return (machine.execution.scriptMeter.work, machine.log.last?.count ?? 0, machine.execution.budget.charged - charged)
        }
        let (small, large) = (cost(members: 50), cost(members: 10_000))
        #expect(small.steps > 0 && large.steps <= 2 * small.steps, "\(small) \(large)")
        #expect(large.logBytes == small.logBytes && large.charged == small.charged, "\(small) \(large)")
    }
}
