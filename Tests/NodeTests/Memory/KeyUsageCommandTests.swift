import Base
import Node
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// How commands count towards a key's usage and the keyspace statistics, and what memory pressure does to clients.
@Suite struct KeyUsageCommandTests {
    @Test func maxmemoryTakesTheUnitsOfRedis() throws {
        let console: Console = try Console()
        let units: KeyValuePairs<String, Int> = [
            "b": 1, "k": 1_000, "KB": 1 << 10, "m": 1_000_000, "mb": 1 << 20, "g": 1_000_000_000, "gb": 1 << 30,
        ]
        for (unit, bytes) in units {
            console.expect("CONFIG SET maxmemory 3\(unit) => +OK\nCONFIG GET maxmemory => [maxmemory \(3 * bytes)]")
        }
        console.expect("CONFIG SET maxmemory 17179869184gb => -ERR…")
    }

    @Test func touchOverridesNoTouchAndOnlyUnreplicatedRepliesShowUsage() throws {
        try Console().expect(
            """
            MSET a x b x => +OK
            CLIENT NO-TOUCH ON => +OK
            wait 120000
            GET a => x
            TOUCH b => :1
            OBJECT IDLETIME a => :120
            OBJECT IDLETIME b => :0
            KV.ONCE id OBJECT IDLETIME a => -ERR each node…
            EVAL_RO "return redis.call('object', 'idletime', 'a')" 0 => :120
            MULTI\r\nINCR n\r\nOBJECT IDLETIME a\r\nEXEC => …[:1 :120]
            """)
    }

    @Test func evictionBreaksAWatch() throws {
        try Console().expect(
            """
            SET k v => +OK
            WATCH k => +OK
            CONFIG SET maxmemory 1 maxmemory-policy allkeys-random => +OK
            wait 1
            CONFIG SET maxmemory 0 => +OK
            MULTI\r\nEXEC => +OK nil
            """)
    }

    @Test func commandsCountHitsMissesExpiredKeysAndChanges() throws {
        let console: Console = try Console()
        for command in [
            "DEBUG SET-ACTIVE-EXPIRE 0", "PSETEX a 90 x", "PSETEX b 90 x", "PSETEX c 90 x", "MOVE c 1",
            "HSETEX g PX 90 FIELDS 1 f v", "RPUSH c 1",
        ] { console.ask(command) }
        console.wait(1_000)
        func counts() -> [Int] {
            let fields: [String: String] = console.info("stats persistence")
            return ["keyspace_hits", "keyspace_misses", "expired_keys", "rdb_changes_since_last_save"].map {
                fields[$0].flatMap { Int($0) } ?? -1
            }
        }
        let rows: KeyValuePairs<String, [Int]> = [
            "DEL none => :0": [0, 0, 0, 0], "EXISTS a g c => :1": [1, 2, 0, 0], "MGET a b c => [nil nil nil]": [1, 2, 0, 0],
            "SET a 1 => +OK": [0, 0, 1, 1], "APPEND b x => :1": [0, 0, 1, 2], "APPEND a x => :2": [0, 0, 0, 1],
            "COPY c c DB 1 => :1": [1, 0, 1, 2], "LPOP c => 1": [0, 0, 0, 1], "DEL a g => :1": [0, 0, 1, 2],
            "SWAPDB 1 2 => +OK": [0, 0, 0, 1], "FLUSHALL => +OK": [0, 0, 0, 2],
        ]
        for (line, growth) in rows {
            let before: [Int] = counts()
            console.expect(line)
            expectEqual(zip(counts(), before).map { $0 - $1 }, growth, "\(line)")
        }
    }

    @Test(arguments: [false, true]) func stateFileExceedsItsRateWhileOldValuesUseScarceMemory(isScarce: Bool) throws {
        let console: Console = try Console {
            $0.stateFiles.idleTurnBytes = 4_096
            $0.stateFiles.busyBytesPerSecond = 4_096
        }
        console.expect("DEBUG POPULATE 100 k 20000 => +OK")
        var sample: MemorySample = MemorySample()
        sample.privateFreeBytes = isScarce ? 8 << 20 : 1 << 30
        console.report(.memory(sample))
        let keys: String = (0..<100).map { "k:\($0)" }.joined(separator: " ")
        console.cluster.send("BGSAVE\r\nDEL \(keys)\r\n", console.cluster.connect(console.machine), console.machine)
        for _ in 0..<20 { console.cluster.settle(rounds: 1) }
        let held: Int = console.node.machine.bytesHeldForViews
        #expect((isScarce ? 1..<1_100_000 : 1_500_000..<2_200_000).contains(held), "\(held)")
    }
}
