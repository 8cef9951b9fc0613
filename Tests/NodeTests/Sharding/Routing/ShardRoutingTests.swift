import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// Where commands run, and which ones are refused. The key `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct ShardRoutingTests {
    private let cluster: MiniCluster
    /// Clients of shard 0's node, on its ordinary and its cluster port, and of shard 1's node.
    private let first: Console
    private let direct: Console
    private let second: Console

    init() throws {
        cluster = try .serving(shards: 3)
        first = Console(cluster, on: 0)
        direct = Console(cluster, on: 0, to: .cluster)
        second = Console(cluster, on: 1)
    }

    @Test func ordinaryPortCountsTheKeysOfAnySlotAndRefusesWhatCoversOneShard() {
        first.expect(
            """
            MSET b 1 a 2 {a}x 3 => +OK
            CLUSTER COUNTKEYSINSLOT 15495 => :2
            CLUSTER COUNTKEYSINSLOT 16384 => -ERR…
            CLUSTER COUNTKEYSINSLOT -1 => -ERR…
            DEBUG DIGEST => -ERR DEBUG DIGEST works only while one shard has all keys; nothing was executed
            SYNC => -ERR SYNC copies only one shard…
            CLIENT TRACKING ON BCAST PREFIX groups => +OK…
            2> KV.ONCE one SCRIPT FLUSH => -CROSSSLOT a change of users, functions, scripts or parameters can't be…
            2> KV.ONCE two WATCH a b => -ERR…
            2> KV.ONCE three NONE => -ERR…
            2> KV.ONCE four DBSIZE => :3
            """)
    }

    @Test func clusterPortCoversOnlyItsOwnShard() {
        first.expect("MSET b 1 a 2 => +OK")
        direct.expect(
            """
            GET a => -MOVED 15495 10.0.2.1:7200
            INFO commandstats => …cmdstat_get:calls=0,…rejected_calls=1,…
            MGET b a => [1 2]
            DBSIZE => :1
            CLUSTER COUNTKEYSINSLOT 15495 => :0
            SSUBSCRIBE a => -MOVED 15495 10.0.2.1:7200
            SSUBSCRIBE b a => -CROSSSLOT on the cluster port…
            UNSUBSCRIBE __keyevent@0 => [unsubscribe __keyevent@0 :0]
            CLIENT TRACKING ON GROUPS => +OK
            FLUSHALL => +OK
            """)
        first.expect("KEYS * => [a]")
    }

    @Test(arguments: [#"KV.ONCE id EVAL "return redis.call('time')" 0"#, "MULTI\r\nTIME\r\nKV.ONCE id EXEC"])
    func retryWithoutKeysGetsTheFirstReplyThroughAnyShard(command: String) {
        let reply: String = first.ask(command)
        first.wait(5)
        expectLines([reply], "…[17…")
        expectEqual(second.ask(command), reply)
    }

    @Test func transactionRunsWhereItsKeysAre() {
        second.expect(
            """
            MULTI\r\nPING\r\nPING x\r\nECHO e\r\nPING x y\r\nEXEC => …[+PONG x e -ERR wrong number…]
            MULTI\r\nGET b\r\nPING x\r\nECHO e\r\nPING x y\r\nEXEC => …[nil x e -ERR wrong number…]
            MULTI\r\nSELECT 2\r\nINCR b\r\nUNWATCH\r\nEXEC => …[+OK :1 +OK]
            MULTI\r\nINCR b\r\nSELECT 3\r\nINCR c\r\nEXEC => …[:2 +OK :1]
            MULTI\r\nGET c\r\nCLIENT ID\r\nEXEC => …[1 :…]
            MULTI\r\nGET b\r\nCLIENT ID\r\nEXEC => …[nil :…]
            MULTI\r\nINCR b\r\nDBSIZE\r\nEXEC => …[:1 :2]
            MULTI\r\nCONFIG SET slowlog-max-len 9\r\nEXEC => …[+OK]
            MULTI\r\nSCRIPT FLUSH\r\nEXEC => +OK -CROSSSLOT a change of users…-EXECABORT…
            MULTI\r\nCONFIG SET maxmemory 0\r\nEXEC => +OK -CROSSSLOT a change of users…-EXECABORT…
            MULTI\r\nSSUBSCRIBE c\r\nEXEC => +OK -ERR…in a transaction -EXECABORT…
            MULTI\r\nDEL b\r\nKV.ONCE id INCR a\r\nEXEC => …[:1 :1]
            KV.ONCE id INCR a => :1
            """)
    }

    @Test func transactionPublishesOnceFromAnyShard() {
        first.expect("SUBSCRIBE n => [subscribe n :1]\n2> SSUBSCRIBE a => [ssubscribe a :1]")
        second.expect(
            """
            MULTI\r\nPUBLISH n 1\r\nEXEC => …[:1]
            MULTI\r\nPUBLISH n 2\r\nGET c\r\nEXEC => …[:1 nil]
            MULTI\r\nPUBLISH n 3\r\nCLIENT ID\r\nEXEC => …[:1 :…]
            MULTI\r\nDEL a b\r\nPUBLISH n 4\r\nSPUBLISH a 5\r\nEXEC => …[:0 :1 :1]
            MULTI\r\nDEL a c\r\nPUBSUB NUMSUB n\r\nEXEC => …[:0 [n :1]]
            MULTI\r\nSUBSCRIBE m\r\nEXEC => …[[subscribe m :1]]
            2> PUBLISH m 6 => :1
            => [message m 6]
            """)
        first.expect("=> [message n 1] [message n 2] [message n 3] [message n 4]\n2> => [smessage a 5]")
    }

    @Test func openTransactionFollowsAMove() throws {
        for console in [first, direct] { console.expect("MULTI\r\nINCR b => +OK +QUEUED") }
        try cluster.moveSlot(of: "b", from: 0, to: 1)
        direct.expect("EXEC => -MOVED 3300 10.0.1.1:7200")
        first.expect("INCR c\r\nEXEC => +QUEUED [:1 :1]")
    }

    @Test(arguments: ["MSET b 1 c 1", "MULTI\r\nSET b 1\r\nDEL c\r\nEXEC"])
    func permissionThatEndsBeforeTheHomeRunsACommandRefusesAllOfIt(command: String) {
        first.expect("ACL SETUSER u on nopass +@all ~* => +OK")
        second.expect("AUTH u x => +OK")
        cluster.paused = [1]
        second.ask(command, expectsReply: false)
        first.expect("ACL SETUSER u resetkeys ~b =>")
        cluster.paused = []
        second.expect("=> …NOPERM…")
        first.expect("=> +OK\nEXISTS b c => :0")
    }

    /// Cluster clients send such commands to every master.
    @Test func functionCommandsMayBeRepeatedOnTheClusterPort() {
        let load: String = ##"FUNCTION LOAD "#!lua name=l\nredis.register_function('f', function() return 1 end)"##
        let exists: String = "-ERR Library 'l' already exists"
        direct.expect("\(load)\" => l")
        first.expect("\(load)\" => \(exists)")
        Console(cluster, on: 1, to: .cluster).expect(
            """
            \(load)" => l
            \(load) " => \(exists)
            FCALL f 0 => :1
            FUNCTION DELETE l => +OK
            FUNCTION DELETE l => +OK
            FCALL f 0 => -ERR Function not found
            FUNCTION LOAD x => -ERR…
            """)
        first.expect("FUNCTION DELETE l => -ERR Library not found")
    }

    @Test(arguments: ["UNWATCH", "MULTI\r\nDISCARD", "MULTI\r\nRENAME b c\r\nDBSIZE\r\nEXEC", "MULTI\r\nUNWATCH\r\nEXEC", "QUIT"])
    func everyEndOfAWatchReachesAllItsShards(ending: String) {
        func watched() -> [String?] { (0..<3).map { Console(cluster, on: $0).info("clients")["total_watched_keys"] } }
        first.expect("WATCH a c d => +OK")
        expectEqual(watched(), ["0", "1", "2"])
        first.ask(ending)
        cluster.run(milliseconds: 2)
        expectEqual(watched(), ["0", "0", "0"])
    }

    @Test func refusedTransactionSendsNoEventAndKeepsWatchesOfKeysThatItOnlyRead() {
        let script: String = #"EVAL "redis.call('rename', 'b', 'f') redis.call('setbit', 'a', 4000, 1)" 3 b f a"#
        first.expect(
            """
            SET b 1 => +OK
            CONFIG SET maxmemory 1 notify-keyspace-events KA => +OK
            2> PSUBSCRIBE * => [psubscribe * :1]
            3> WATCH {b}x => +OK
            MULTI\r\nGET {b}x\r\n\(script)\r\nEXEC => …-EXECABORT…OOM…
            3> MULTI\r\nGET b\r\nEXEC => +OK +QUEUED [1]
            CONFIG SET maxmemory 0 => +OK
            COPY b a DB 15 => :1
            COPY b a DB 15 => :0
            2> => [pmessage * __keyspace@15__:a copy_to]
            """)
    }

    @Test func valuesAboveTheSizeOfAMessageAreCopiedAndDeleted() {
        first.expect(
            """
            CONFIG SET cross-shard-max-bytes 128 => +OK
            RPUSH a \(String(repeating: "v", count: 1_000)) => :1
            COPY a b => :1
            COPY b a => :0
            DEL b => :1
            MULTI\r\nEXISTS b a\r\nTOUCH b a\r\nMGET b a\r\nUNLINK b a\r\nEXEC => …[:1 :1 [nil nil] :1]
            """)
    }

    @Test func mgetOfAKeyThatKeepsChangingTakesLocks() {
        first.expect("SET c 0 => +OK")
        cluster.paused = [1]
        first.expect("MGET b c =>")
        // Each round of reads finds another value.
        for value in 1...3 {
            cluster.paused = [0]
            cluster.settle()
            second.expect("INCR c => :\(value)")
            cluster.paused = [1]
            cluster.settle()
        }
        cluster.paused = []
        first.expect("=> [nil 3]")
        expectFields(first.info("sharding"), "cross_shard_reads:1 cross_shard_read_fallbacks:1")
    }

    @Test func subscribersOfAllShardsAreCountedAndServed() {
        first.expect("SUBSCRIBE n => [subscribe n :1]")
        second.expect(
            """
            HELLO 3\r\nSUBSCRIBE n\r\nPSUBSCRIBE p* q* => …>[psubscribe q* :3]
            CLIENT INFO => … sub=1 psub=2 ssub=0 …
            2> CLIENT REPLY OFF\r\nSUBSCRIBE n => [subscribe n :1]
            3> PUBSUB NUMSUB n => [n :3]
            """)
        Console(cluster, on: 1, to: .cluster).expect("PUBSUB NUMSUB n => [n :2]")
        second.expect(
            """
            3> PUBLISH n m => :3
            => >[message n m]
            2> => [message n m]
            RESET => +RESET
            PUBSUB NUMPAT => :0
            """)
        first.expect("=> [message n m]")
    }
}
