import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The options of Redis 8.8 and Valkey 9.1 for hashes, sorted sets and scripts, and that cluster version 6 has none of them.
@Suite struct NewerOptionTests {
    private static let syntaxError = "-ERR syntax error"
    private static let onlyZSCAN = "-ERR NOSCORES option can only be used in ZSCAN"
    private static let hash = "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"

    private static let options: [(command: String, before: String, after: String)] = [
        ("INCREX n", "-ERR this command can be used when all nodes run a release that has it…", "*2|:1|:1"),
        ("EVAL return(redis.pcall('INCREX','n')) 0", "-ERR Unknown Redis command called from script…", "*2|:2|:1"),
        ("HEXPIRE h 9 FIELDS 1 f NX", "-ERR The `numfields` parameter must match the number of arguments", "*1|:1"),
        ("HEXPIRE h 5 XX LT FIELDS 1 f", "-ERR Mandatory argument FIELDS is missing or not at the right position", "*1|:1"),
        ("HSETEX h XX FIELDS 1 f v", "-ERR unknown argument: XX", ":1"),
        ("ZUNIONSTORE d 1 z AGGREGATE COUNT", syntaxError, ":1"), ("ZINTER 1 z AGGREGATE COUNT", syntaxError, "*1|$1|m"),
        ("ZSCAN z 0 NOSCORES", syntaxError, "*2|$1|0|*1|$1|m"), ("ZSCAN z 0 NOSCORES MATCH x", syntaxError, "*2|$1|0|*0"),
        ("HSCAN h 0 NOSCORES", syntaxError, onlyZSCAN), ("SCAN 0 NOSCORES", syntaxError, onlyZSCAN),
        ("GEOSEARCHSTORE d z BYPOLYGON 3 0 0 1 1 0 1", syntaxError, ":0"),
        ("SCRIPT SHOW \(hash)", "-ERR unknown subcommand…", "$8|return 1"),
        ("SCRIPT SHOW 0", "-ERR unknown subcommand…", "-NOSCRIPT No matching script."),
        ("SCRIPT HELP", "*13|…", "*15|…"),
    ]

    @Test func newOptionsNeedVersion7() {
        let machine = LogDriver(version: .sixth, "HSET h f v", "ZADD z 1 m")
        machine.run(["SCRIPT", "LOAD", "return 1"])
        for row in Self.options { machine.expect("\(row.command) => \(row.before)", throughLog: true) }
        machine.tell(.clusterVersion, 7)
        for row in Self.options { machine.expect("\(row.command) => \(row.after)", throughLog: true) }
    }

    @Test func fieldExpiryTakesItsOptionsInAnyOrder() {
        LogDriver("HSET h a 1 b 2 nx 3").expect(
            """
            HEXPIRE h 100 FIELDS 1 a NX => *1|:1
            HEXPIRE h 200 NX FIELDS 2 a nx nx => *2|:0|:1
            HPEXPIRE h 150000 FIELDS 3 a b nx GT => *3|:1|:0|:0
            HEXPIRE h 120 XX FIELDS 2 a b LT => *2|:1|:0
            HEXPIRE h 130 GT XX FIELDS 3 a b nx => *3|:1|:0|:0
            HTTL h FIELDS 3 a b nx => *3|:130|:-1|:200
            HEXPIRE h 1 NX FIELDS 1 a XX => -ERR Multiple condition flags specified
            HEXPIRE h 1 GT LT FIELDS 1 a => -ERR Multiple condition flags specified
            HEXPIRE h 1 NX NX NX => -ERR missing FIELDS argument
            HEXPIRE h 1 FIELDS 1 a b => -ERR unknown argument: b
            HEXPIRE h 1 FIELDS 2 a => -ERR wrong number of arguments
            HEXPIRE h 1 NX FIELDS 1 => -ERR FIELDS requires at least numfields and one field argument
            HEXPIRE h 1 FIELDS 1 a FIELDS 1 b => -ERR FIELDS keyword specified multiple times
            HEXPIRE h 1 FIELDS 2147483648 a => -ERR Parameter `numFields` should be greater than 0
            HEXPIRE h FIELDS 1 a 1 => -ERR value is not an integer or out of range
            HTTL h FIELDS 1 a => *1|:130
            """)
    }

    @Test func hsetexCanDependOnTheKey() {
        LogDriver("SET s 1").expect(
            """
            HSETEX h XX FIELDS 1 a 1 => :0
            HSETEX h NX FXX FIELDS 1 a 1 => :0
            EXISTS h => :0
            HSETEX h NX NX EX 100 FIELDS 1 a 1 => :1
            HSETEX h NX FIELDS 1 b 1 => :0
            HSETEX h XX FNX FIELDS 1 a 2 => :0
            HSETEX h FIELDS 1 b 2 XX => :1
            HGETALL h => *4|$1|a|$1|1|$1|b|$1|2
            HSETEX h NX XX FIELDS 1 a 1 => \(Self.syntaxError)
            HSETEX h NX NX NX NX => -ERR missing FIELDS argument
            HGETEX h NX FIELDS 1 a => -ERR unknown argument: NX
            HSETEX s NX FIELDS 1 a 1 => -WRONGTYPE …
            """)
    }

    @Test func aggregateCountAddsTheWeights() {
        LogDriver("ZADD y 5 a 6 b inf c", "ZADD z 0 a", "SADD s a b").expect(
            """
            ZUNION 3 y z s AGGREGATE COUNT WITHSCORES => *6|$1|c|$1|1|$1|b|$1|2|$1|a|$1|3
            ZINTER 3 y z s WEIGHTS 2 0.5 3 AGGREGATE count WITHSCORES => *2|$1|a|$3|5.5
            ZINTER 3 y z s WEIGHTS inf -inf 3 AGGREGATE COUNT WITHSCORES => *2|$1|a|$1|0
            ZINTERSTORE d 2 y y AGGREGATE COUNT => :3
            ZSCORE d c => $1|2
            ZDIFF 1 y AGGREGATE COUNT => \(Self.syntaxError)
            """)
    }
}
