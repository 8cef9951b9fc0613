import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Three shards of one node each. The keys `b` and `f` belong to shard 0, `c` to shard 1, and `a` and `d` to shard 2.
@Suite struct CrossShardTests {
    private let cluster: MiniCluster

    init() throws { cluster = try .serving(shards: 3) }

    private func state(_ index: Int) -> StateMachine { cluster.machines[index].node!.machine }

    private var isIdle: Bool { (0..<3).allSatisfy { state($0).areTransactionsIdle && state($0).watchedKeyCount == 0 } }

    /// A connection whose commands and replies are written as for `MiniCluster.call`.
    private func connect(_ index: Int) -> (String...) -> String {
        let (machine, cluster) = (cluster.machines[index], cluster)
        let client = cluster.connect(machine)
        return { (commands: String...) in
            cluster.send(commands.map { $0 + "\r\n" }.joined(), client, machine)
            cluster.run(milliseconds: 5)
            return cluster.take(client, machine).split(separator: "\r\n").filter { $0.first != "$" || $0 == "$-1" }.joined(
                separator: " ")
        }
    }

    /// Leaves `b` and `a` locked by an MSET whose home, shard 0, does not run.
    private func lockKeysAndPauseTheirHome() {
        cluster.paused = [2]
        expectEqual(connect(0)("MSET b 1 a 1"), "")
        cluster.paused = [0]
        cluster.run(milliseconds: 5)
        expectEqual(state(2).shard!.transactions.lockCount, 1)
    }

    @Test(arguments: 0..<3) func noTouchReachesEveryShard(origin: Int) {
        expectEqual(cluster.call("CONFIG SET maxmemory-policy allkeys-lfu lfu-log-factor 0 lfu-decay-time 0", on: origin), "+OK")
        expectEqual(cluster.call("MSET a 1 b 1", on: origin), "+OK")
        let commands = connect(origin)
        expectEqual(commands("CLIENT NO-TOUCH ON", "INCR a", "GET a"), "+OK :2 2")
        expectEqual(commands("MSET a 3 b 3"), "+OK")
        expectEqual(commands("OBJECT FREQ a", "OBJECT FREQ b"), ":5 :5")
        expectEqual(commands("CLIENT NO-TOUCH OFF", "INCR a", "OBJECT FREQ a"), "+OK :4 :6")
    }

    @Test(arguments: 0..<3) func anyNodeRunsCommandsAcrossShards(origin: Int) {
        expectEqual(
            cluster.call("MSET a 1 b 2 c 3", "MGET a f b c", "MSETNX f 1 a 1", "RENAME a f", on: origin),
            "+OK *4 1 $-1 2 3 :0 +OK")
        #expect(cluster.call("MULTI", "SELECT 2", "INCR a", "INCR b", "EXEC", "GET b", on: origin).hasSuffix("*3 +OK :1 :1 1"))
        expectEqual(cluster.call("SWAPDB 0 2", "DBSIZE", "FLUSHALL", "EXISTS a b c", on: origin), "+OK :2 +OK :0")
        #expect(
            cluster.call("HELLO 3", "ZADD a 1 x", "ZUNION 2 b a WITHSCORES", "MGET b c", on: origin).hasSuffix(
                "*1 *2 x ,1 *2 _ _"))
        expectEqual(cluster.call("CLIENT REPLY SKIP", "MSET b 1 c 1", "MGET b c", on: origin), "*2 1 1")
        #expect(isIdle)
    }

    @Test(arguments: 0..<3) func watchCoversAllItsShards(origin: Int) {
        let client = connect(origin)
        for key in ["a", "b", "c"] {
            expectEqual(client("WATCH a b", "WATCH c"), "+OK +OK")
            #expect(cluster.call("INCR \(key)").hasPrefix(":"))
            expectEqual(client("MULTI", "SET f 1", "EXEC"), "+OK +QUEUED *-1", "\(key)")
        }
        #expect(
            client("WATCH a b c", "MULTI", "INCR f", "EXEC", "WATCH a", "MULTI", "INCR a", "EXEC").hasSuffix(
                "*1 :1 +OK +OK +QUEUED *1 :2"))
        #expect(client("WATCH a b c", "UNWATCH", "INCR a", "MULTI", "INCR c", "EXEC").hasSuffix("*1 :2"))
        #expect(client("WATCH a b c", "MULTI", "DISCARD") == "+OK +OK +OK" && isIdle)
    }

    @Test func scriptFromEvalReachesAllShards() {
        let (source, hash) = ("\"return redis.call('INCR',KEYS[1])\"", "f793247de6e1e3c553cd42d39c812df499e679e4")
        let digits = Array(source.dropFirst().dropLast().utf8).withView { SHA1.hash($0) }.map {
            ($0 < 16 ? "0" : "") + String($0, radix: 16)
        }.joined()
        #expect(
            cluster.call("EVAL \(source) 1 b", "EVALSHA \(digits) 2 c a", "EVALSHA \(hash) 2 c a").hasPrefix(":1 :1 -NOSCRIPT"))
        #expect(cluster.call("MULTI", "EVALSHA \(digits) 1 c", "EVALSHA \(digits) 1 a", "EXEC").hasSuffix("*2 :2 :1"))
    }

    @Test func longScriptAcrossShardsContinuesInLaterTurns() throws {
        let cluster: MiniCluster = try .serving(shards: 3) { $0.scriptSlice = 1_000 }
        let script = "\"for i=1,3000 do end return redis.call('INCR',KEYS[#KEYS])\""
        #expect(
            cluster.call("MULTI", "EVAL \(script) 2 b a", "EVAL \(script) 1 c", "INCR c", "EXEC", on: 1).hasSuffix("*3 :1 :1 :2"))
    }

    @Test func mgetWritesToNoLog() {
        expectEqual(cluster.call("MSET a 1 b 2"), "+OK")
        cluster.skip(milliseconds: 1_500)
        let before = (0..<3).map { state($0).appliedIndex }
        expectEqual(cluster.call("MGET a b c", "EXISTS a b c"), "*3 1 2 $-1 :2")
        expectEqual((0..<3).map { state($0).appliedIndex }, before)
    }

    @Test func mgetReadsAgainIfAKeyChangesBetweenItsRounds() {
        let client = connect(0)
        cluster.paused = [2]
        expectEqual(client("MGET b c a"), "")
        expectEqual(cluster.call("SET b 1", "SET c 2"), "+OK +OK")
        cluster.paused = []
        expectEqual(client(), "*3 1 2 $-1")
        #expect(cluster.call("INFO sharding").contains("cross_shard_read_fallbacks:0"))
    }

    @Test(arguments: [1, 2]) func readsWaitForALockInOrder(origin: Int) {
        lockKeysAndPauseTheirHome()
        let (reader, other) = (connect(origin), connect(origin))
        expectEqual(reader("GET a", "GET d", "MULTI", "GET a", "EXEC", "EVAL_RO \"return redis.call('GET',KEYS[1])\" 1 a"), "")
        expectEqual(other("INCR d", "MGET c a"), ":1")
        cluster.paused = []
        #expect(reader() == "1 1 +OK +QUEUED *1 1 1" && other() == "*2 $-1 1" && isIdle)
    }

    @Test(arguments: [1, 2]) func parkedCommandCanBlock(origin: Int) {
        lockKeysAndPauseTheirHome()
        let worker = connect(origin)
        expectEqual(worker("BLPOP {a}q 0"), "")
        cluster.paused = []
        #expect(cluster.call("RPUSH {a}q job", on: 1) == ":1" && worker() == "*2 {a}q job")
    }

    /// The state file has no replies, so the client can only be disconnected.
    @Test(.long) func stateFileEndsTheWaitForAParkedCommand() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.tailBytes = 1 << 14
            options.stateFiles.retryDelay = .milliseconds(100)
        }
        let (home, leader) = (try #require(cluster.indexOfLeader(in: 0)), try #require(cluster.indexOfLeader(in: 1)))
        let follower = 3 + (leader + 1) % 3
        let (writer, parked) = (ShardedClient(cluster, on: home), ShardedClient(cluster, on: follower))
        cluster.paused = [3, 4, 5]
        expectEqual(writer("MSET b 1 a 1"), "")
        cluster.paused = [0, 1, 2]
        #expect(parked() == "" && parked("INCR a") == "")
        (cluster.paused, cluster.silent) = ([], [follower])
        cluster.run(milliseconds: 1_500)
        expectEqual(writer("GET a"), "+OK 2")
        for _ in 0..<3 {
            for _ in 0..<20 { _ = cluster.call("SET {a}x \(String(repeating: "v", count: 2_500))", on: leader) }
            expectEqual(cluster.ask("SAVE", cluster.machines[leader], milliseconds: 100), "+OK\r\n")
        }
        cluster.silent = []
        cluster.run(milliseconds: 3_000)
        try #require(parked.machine.node?.stateFilesInstalled == 1)
        #expect(parked.machine.closed.contains(parked.id.rawValue) && parked() == "")
    }

    @Test func lockedKeysReturnWithTheirHome() throws {
        lockKeysAndPauseTheirHome()
        cluster.paused = []
        cluster.crash(0)
        let client = connect(1)
        expectEqual(client("INCR a", "INCR d"), "")
        cluster.skip(milliseconds: 5_100)
        #expect(
            client().hasPrefix("-CLUSTERDOWN a command across shards has locked a key in shard 2")
                && cluster.call("GET d", on: 1) == "1")
        try cluster.start(cluster.machines[0])
        cluster.skip(milliseconds: 3_000)
        #expect(["*2 1 1", "*2 $-1 $-1"].contains(client("MGET a b")) && isIdle)
    }

    @Test func transactionOutlivesItsOrigin() {
        cluster.paused = [2]
        expectEqual(connect(1)("MSET b 1 a 1"), "")
        cluster.crash(1)
        cluster.paused = []
        cluster.run(milliseconds: 5)
        #expect(cluster.call("MGET a b") == "*2 1 1" && state(0).areTransactionsIdle)
    }

    @Test func unsupportedCommandsAreRefused() {
        #expect(cluster.call("KV.ONCE id BLPOP a b 1").hasPrefix("-CROSSSLOT a blocking command in KV.ONCE"))
        #expect(cluster.call("MULTI", "BLPOP a b 1", "EXEC").hasSuffix("*1 *-1"))
        #expect(
            cluster.call("MULTI", "INCR a", "SUBSCRIBE x", "EXEC").contains(
                "-EXECABORT Transaction discarded because of: CROSSSLOT 'subscribe'"))
        #expect(cluster.call("MULTI", "MSET a 1 b 1", "HELLO 3", "EXEC").contains("ERR HELLO can't be in a transaction"))
        #expect(
            cluster.call("MULTI", "MSET b 1 a 1", "FLUSHALL", "EXEC", to: .cluster).contains("on the cluster port 'flushall'"))
        #expect(cluster.call("MULTI", "INCR a", "OBJECT IDLETIME b", "EXEC").contains("CROSSSLOT 'object|idletime'"))
        #expect(cluster.call("MSET a 1 b").hasPrefix("-ERR wrong number of arguments"))
        #expect(
            cluster.call("MGET a b", "MSET b 1 a 1", "SWAPDB 0 1", to: .cluster).hasPrefix(
                "-MOVED 15495 10.0.2.1:7200 +OK -ERR SWAPDB"))
        #expect(cluster.call("CLIENT TRACKING on BCAST GROUPS").hasPrefix("+OK") && isIdle)
    }
}
