import Base
import Node
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// What a client sees of commands that run in another shard. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct ForwardedCommandTests {
    private let cluster: MiniCluster
    private let origin: Console
    private let owner: Console

    init() throws {
        cluster = try .serving(shards: 2)
        origin = Console(cluster, on: 0)
        owner = Console(cluster, on: 1)
    }

    @Test func clientsNodeCountsCallsAndErrors() {
        origin.expect(
            """
            SET a x\r\nINCR a\r\nGET a => +OK -ERR… x
            GET a => x
            RENAME b a => -ERR no such key
            WATCH b a => +OK
            INFO commandstats => …cmdstat_get:calls=2,…failed_calls=0…
            """)
        let fields: [String: String] = origin.info()
        expectFields(fields, "errorstat_ERR:count=2 shard_waiting_bytes:0")
        expectLines(
            ["incr", "rename", "watch"].map { fields["cmdstat_" + $0] ?? "" }, "calls=1,…failed_calls=1",
            "calls=1,…failed_calls=1", "calls=1,…failed_calls=0")
    }

    @Test(arguments: ["INCR {a}x", "GET a", "BLPOP a 0.001", "DEL b a", "MGET b a", "WATCH b a", "DBSIZE", "SCRIPT KILL"])
    func clientReplySkipSilencesExactlyOneCommand(command: String) {
        origin.expect("CLIENT REPLY SKIP\r\n\(command)\r\nSTRLEN a => :0\nPING => +PONG")
    }

    @Test func readOutsideTheLogRespectsNoTouch() {
        origin.expect(
            """
            CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0 => +OK
            SET a x => +OK
            CLIENT NO-TOUCH ON => +OK
            GET a => x
            OBJECT FREQ a => :5
            CLIENT NO-TOUCH OFF => +OK
            GET a => x
            OBJECT FREQ a => :6
            """)
    }

    @Test func replyThatIsLargerThanAFrameArrivesWhole() {
        origin.expect("SETRANGE a 1099999 x => :1100000")
        let client: ConnectionID = cluster.connect(origin.machine)
        // After a write, the block goes through the log, and its reply through the feed.
        cluster.send("PERSIST a\r\nMULTI\r\nMGET a a a a\r\nEXEC\r\nSTRLEN a\r\n", client, origin.machine)
        cluster.run(milliseconds: 10)
        let value: [UInt8] = Array("$1100000\r\n".utf8) + [UInt8](repeating: 0, count: 1_099_999) + "x\r\n".utf8
        var expected: [UInt8] = Array(":0\r\n+OK\r\n+QUEUED\r\n*1\r\n*4\r\n".utf8)
        for _ in 0..<4 { expected += value }
        expected += ":1100000\r\n".utf8
        let isWhole: Bool = origin.machine.received[client.rawValue] == expected
        #expect(isWhole)
    }

    @Test(arguments: [(0, "b"), (1, "a")]) func fullDiskRefusesOnlyCommandsThatMayGrowItsShard(shard: Int, key: String) {
        Console(cluster, on: shard).report(.diskSpace(free: 900_000, fileSystem: 7))
        let error: String = "DISKFULL node \(cluster.machines[shard].id) has 0 MiB…"
        origin.expect(
            """
            SET \(key) 1 => -\(error)
            GET \(key) => nil
            DEL \(key) => :0
            MSET b 1 a 1 => -\(error)
            DEL b a => :0
            MGET b a => [nil nil]
            DBSIZE => :0
            WATCH b a => +OK
            UNWATCH => +OK
            BLPOP b a 0.001 => nil
            MULTI\r\nDEL b a\r\nEXEC => +OK +QUEUED [:0]
            MULTI\r\nSET \(key) 1\r\nEXEC => …\(error)
            SET \(shard == 0 ? "a" : "b") 1 => +OK
            SSUBSCRIBE \(key) => [ssubscribe \(key) :1]
            """)
    }

    @Test func writeForAShardAboveMaxmemoryIsRefusedWhenItIsQueued() {
        origin.expect(
            """
            SETRANGE a 300000 x => :300001
            CONFIG SET maxmemory 250000 => +OK
            wait 250
            MULTI\r\nGET a\r\nSET b 1\r\nSET a 1\r\nDISCARD => +OK +QUEUED +QUEUED -OOM… +OK
            DEL a\r\nMULTI\r\nSET a 1\r\nDISCARD => :1 +OK +QUEUED +OK
            """)
    }

    /// The lease lasts half of the requeue timeout of 30 s. After it, the owner may have requeued the element.
    @Test(arguments: [(14, false), (17, true)]) func elementIsClaimedFirstOnceTheLeaseHasEnded(seconds: UInt64, claims: Bool) {
        origin.expect("BLPOP a 0 =>\nwait 1100\nwait \(seconds * 1_000)")
        cluster.paused = [0]
        owner.expect("RPUSH a 1 => :1")
        cluster.paused = [1]
        origin.expect(claims ? "=>" : "=> [a 1]")
        cluster.paused = []
        origin.expect(claims ? "=> [a 1]" : "=>")
    }

    @Test func largeMessageLeavesTheOutboxWithoutTheUsualDelay() {
        for (kibibytes, kept) in [(256, 0), (255, 1)] {
            owner.expect(#"EVAL "redis.call('publish', 'n', string.rep('m', \#(kibibytes << 10)))" 1 a => nil"#)
            cluster.run(milliseconds: 3)
            expectFields(owner.info("sharding"), "shard_outbox_messages:\(kept)")
        }
    }
}
