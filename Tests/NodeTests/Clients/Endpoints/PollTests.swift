import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Writes that change nothing take no log entry, and are linearizable.
@Suite struct PollTests {
    private static let limiter: String =
        "\"if tonumber(redis.call('GET', KEYS[1]) or 0) >= 10 then return 0 end return redis.call('INCR', KEYS[1])\""
    private static let library: String =
        "\"#!lua name=l\\nredis.register_function('peek', function(k) return redis.call('GET', k[1]) end)\""

    private let cluster: MiniCluster
    private let leader: Int
    private let follower: Int

    init() throws {
        cluster = try MiniCluster(3)
        leader = cluster.elect()
        follower = (leader + 1) % 3
        cluster.run(milliseconds: 300)
        _ = cluster.call(
            "MSET lock other used 10", "SADD set a", "ZADD zset 5 a", "HSET hash a 1", "XADD events 1-1 a 1", on: leader)
        cluster.run(milliseconds: 100)
    }

    private var lastIndex: UInt64 { cluster.machines[leader].node?.raft.lastIndex.rawValue ?? 0 }

    private func entries(_ body: () -> Void) -> UInt64 {
        let before: UInt64 = lastIndex
        body()
        return lastIndex - before
    }

    private func info(_ name: String, on index: Int) -> String {
        let lines: [Substring] = cluster.call("INFO all", on: index).split(separator: " ")
        return lines.first { $0.hasPrefix(name + ":") }.map { String($0.dropFirst(name.count + 1)) } ?? ""
    }

    /// The replies that arrive without any timer.
    @discardableResult private func ask(_ client: ShardedClient, _ commands: String...) -> String {
        cluster.send(commands.map { $0 + "\r\n" }.joined(), client.id, client.machine)
        cluster.settle()
        return cluster.takeLines(client.id, client.machine).joined(separator: " ")
    }

    /// A client whose node expects these commands to change nothing.
    private func poller(_ commands: String..., on index: Int) -> ShardedClient {
        let client: ShardedClient = ShardedClient(cluster, on: index)
        for command in commands + commands + commands { client(command) }
        return client
    }

    /// The first run goes through the log, so it shows the right reply.
    private func expectNoEntries(_ commands: [String], on index: Int, protocol version: Int) {
        let client: ShardedClient = ShardedClient(cluster, on: index)
        client("HELLO \(version)")
        for command in commands {
            var logged: String = ""
            #expect(entries { logged = client(command) } > 0, "\(command)")
            #expect(!logged.hasPrefix("-"), "\(command): \(logged)")
            client(command)
            #expect(entries { for _ in 0..<3 { expectEqual(ask(client, command), logged) } } == 0, "\(command)")
        }
    }

    @Test(arguments: [(true, 2), (false, 3)])
    func aRepeatedCommandThatChangesNothingTakesNoEntry(isOnLeader: Bool, version: Int) {
        _ = cluster.call("CL.THROTTLE rate 0 1 3600", "FUNCTION LOAD \(Self.library)", on: leader)
        let hash: String = cluster.call("SCRIPT LOAD \(Self.limiter)", on: leader)
        let commands: [String] = [
            "RPOP jobs", "LPOP jobs", "LPOP other 2", "LMPOP 2 jobs other LEFT", "LMOVE jobs busy LEFT RIGHT",
            "RPOPLPUSH jobs busy",
            "ZPOPMIN due", "ZPOPMAX due 2", "ZMPOP 1 due MIN", "SPOP none", "SPOP other 2", "ZREMRANGEBYSCORE zset 0 4",
            "ZREM zset b", "SREM set b", "HDEL hash b", "HSETNX hash a 2", "DEL none other", "UNLINK none", "EXPIRE none 10",
            "SET lock me NX PX 30000", "SET none me XX", "SETNX lock me", "CL.THROTTLE idle 5 1 60 0",
            "INCREX used UBOUND 10 EX 60 ENX", "INCREX none BYFLOAT -0.5 LBOUND 0",
            "XREAD BLOCK 100 STREAMS events 0", "EVALSHA \(hash) 1 used", "EVAL \"return redis.call('GET', KEYS[1])\" 1 lock",
            "EVAL \"return redis.call('RPOP', KEYS[1])\" 1 jobs", "FCALL peek 1 lock",
            "MULTI\r\nRPOP queue\r\nGET lock\r\nSREM set b\r\nEXEC",
        ]
        expectNoEntries(commands, on: isOnLeader ? leader : follower, protocol: version)
        let client: ShardedClient = poller("CL.THROTTLE rate 0 1 3600", on: follower)
        expectEqual(entries { #expect(client("CL.THROTTLE rate 0 1 3600").hasPrefix("*5 :1 :1 :0")) }, 0)
        expectEqual(info("poll_misses", on: isOnLeader ? leader : follower), "0")
    }

    @Test(arguments: [(true, 2), (false, 3)]) func aJSONWriteThatChangesNothingTakesNoEntry(isOnLeader: Bool, version: Int) {
        _ = cluster.call("JSON.SET doc $ [[]]", on: leader)
        cluster.run(milliseconds: 100)
        let commands: [String] = ["JSON.SET doc $ 1 NX", "JSON.SET none $ 1 XX", "JSON.DEL doc $.a", "JSON.ARRPOP doc $[0]"]
        let index: Int = isOnLeader ? leader : follower
        expectNoEntries(commands, on: index, protocol: version)
        let client: ShardedClient = poller("JSON.ARRPOP doc $[0]", on: index)
        _ = cluster.call("JSON.ARRAPPEND doc $[0] 7", on: leader)
        expectEqual(client("JSON.ARRPOP doc $[0]") + client("JSON.GET doc"), "*1 7[[]]")
    }

    @Test func aConsumerOfAnIdleStreamIsSeenOnceASecond() {
        let (read, claim): (String, String) = ("XREADGROUP GROUP g c STREAMS events >", "XAUTOCLAIM events g c 60000 0")
        _ = cluster.call("XGROUP CREATE events g 0", read, on: leader)
        let client: ShardedClient = poller(read, claim, on: leader)
        expectEqual(entries { expectEqual(client(read) + " " + client(claim), "*-1 *3 0-0 *0 *0") }, 0)
        cluster.skip(milliseconds: 1_000)
        expectEqual(entries { client(read) }, 1)
        expectEqual(entries { client(read) }, 0)
        cluster.skip(milliseconds: 900)
        expectEqual(client("XAUTOCLAIM events g c 1500 0 JUSTID"), "*3 0-0 *1 1-1 *0")
    }

    @Test func aClaimIsAPollUntilAnEntryIsIdleEnough() {
        let read: String = "XREADGROUP GROUP g c CLAIM 800 STREAMS events >"
        _ = cluster.call("XGROUP CREATE events g 0", read, on: leader)
        let client: ShardedClient = poller(read, on: leader)
        expectEqual(entries { expectEqual(client(read), "*-1") }, 0)
        cluster.skip(milliseconds: 800)
        #expect(client(read).fits("*1 *2 events *1 *4 1-1 *2 a 1 :… :1"))
    }

    @Test func aPoolAndAWorkerWithOtherCommandsPollToo() {
        for _ in 0..<2 { _ = cluster.call("RPOP jobs", on: leader) }
        let client: ShardedClient = ShardedClient(cluster, on: leader)
        let count: UInt64 = entries {
            for _ in 0..<5 {
                expectEqual(cluster.call("RPOP jobs", on: leader), "$-1")
                client("INCR heartbeat")
                client("RPOP jobs", "RPOP jobs")
            }
        }
        expectEqual(count, 5)
    }

    @Test func aQueueWithElementsIsNotPolled() {
        let client: ShardedClient = poller("RPOP jobs", on: leader)
        let before: String = info("polls", on: leader)
        client("LPUSH jobs a b")
        expectEqual(client("RPOP jobs") + client("RPOP jobs"), "ab")
        expectEqual(info("polls", on: leader), before)
    }

    @Test(arguments: ["LINEARIZABLE", "LEASE", "LOCAL"])
    func aLaggingNodeSeesAnAcknowledgedPush(mode: String) {
        let client: ShardedClient = poller("KV.CONSISTENCY \(mode)", "GET lock", "RPOP jobs", on: follower)
        cluster.paused = [follower]
        expectEqual(ShardedClient(cluster, on: leader)("LPUSH jobs a b"), ":2")
        cluster.send("RPOP jobs\r\nRPOP jobs\r\nRPOP jobs\r\nLLEN jobs\r\n", client.id, client.machine)
        cluster.paused = []
        expectEqual(client(), "a b $-1 :0")
        expectEqual(info("poll_misses", on: follower), "1")
    }

    @Test(arguments: ["LINEARIZABLE", "LOCAL"])
    func anIsolatedNodeAnswersNoPoll(mode: String) {
        let client: ShardedClient = poller("KV.CONSISTENCY \(mode)", "GET lock", "RPOP jobs", on: leader)
        cluster.paused = Set(0..<3).subtracting([leader])
        expectEqual(client("RPOP jobs"), "")
    }

    @Test func aScriptThatMissesRunsOnceAndBacksOff() {
        let script: String = "EVAL \(Self.limiter) 1 used"
        let client: ShardedClient = poller(script, on: leader)
        client("SET used 9", "CONFIG RESETSTAT")
        expectEqual(ask(client, script, "GET used"), ":10 10")
        expectEqual(info("keyspace_hits", on: leader), "2")
        #expect(info("cmdstat_get", on: leader).hasPrefix("calls=2,") && info("cmdstat_eval", on: leader).hasPrefix("calls=1,"))
        expectEqual(entries { for _ in 0..<8 { expectEqual(client(script), ":0") } }, 4)
        expectEqual(info("poll_misses", on: leader), "1")
    }

    @Test func aWorkerThatLooksTwiceAfterEachJobPollsBothTimes() {
        let take: String = "EVAL \"return redis.call('RPOP', KEYS[1])\" 1 jobs"
        let client: ShardedClient = ShardedClient(cluster, on: leader)
        func work() {
            client("LPUSH jobs a")
            expectEqual((0..<3).map { _ in client(take) }, ["a", "$-1", "$-1"])
        }
        for _ in 0..<8 { work() }
        let misses: String = info("poll_misses", on: leader)
        expectEqual(entries { for _ in 0..<20 { work() } }, 40)
        expectEqual(info("poll_misses", on: leader), misses)
        // A backlog costs one miss.
        client("LPUSH jobs a a a a a")
        for _ in 0..<5 { expectEqual(client(take), "a") }
        expectEqual(Int(info("poll_misses", on: leader)), Int(misses).map { $0 + 1 })
    }

    @Test func aScriptThatOnlyReadsIsPolledWithAnyKey() {
        let script: String = "EVAL \"return redis.call('GET', KEYS[1])\" 1"
        let client: ShardedClient = poller("\(script) lock", on: follower)
        expectEqual(entries { expectEqual(client("\(script) used"), "10") }, 0)
    }

    @Test func aScriptThatALimitStopsGetsTheErrorOfTheLog() {
        let source: String = "\"redis.call('RPOP', KEYS[1]) local n = 0 for i = 1, ARGV[1] do n = n + i end return 0\""
        _ = cluster.call("CONFIG SET script-max-instructions 10000", on: leader)
        let logged: String = cluster.call("KV.ONCE id EVAL \(source) 1 jobs 100000", on: leader)
        #expect(logged.contains("its writes were undone"), "\(logged)")
        let client: ShardedClient = poller("EVAL \(source) 1 jobs 1", on: leader)
        expectEqual(client("EVAL \(source) 1 jobs 100000"), logged)
    }

    @Test func aPolledScriptCannotPublishOrSeeTheNode() {
        let script: String = "EVAL \"if ARGV[1] then return redis.call(unpack(ARGV)) end\" 0"
        let client: ShardedClient = poller(script, on: leader)
        expectEqual(entries { expectEqual(client("\(script) PUBLISH channel text"), ":0") }, 1)
        for _ in 0..<8 { client(script) }
        #expect(client("\(script) OBJECT IDLETIME lock").hasPrefix("-ERR each node has its own answer"))
    }

    @Test(arguments: ["SET lock me NX", "EVAL \"return redis.call('GET', KEYS[1]) or redis.status_reply('OK')\" 1 lock"])
    func anOverdueKeyIsGone(command: String) {
        let client: ShardedClient = poller(command, on: leader)
        client("PEXPIRE lock 30")
        cluster.isDiskRunning = false
        cluster.run(milliseconds: 30)
        expectEqual(client(command), "")
        cluster.isDiskRunning = true
        expectEqual(client(), "+OK")
    }

    @Test func aWriteTakesAPollOfItsPipelineIntoTheLog() {
        let client: ShardedClient = poller("DEL list", on: leader)
        expectEqual(entries { expectEqual(ask(client, "DEL list", "RPUSH list a", "LLEN list"), ":0 :1 :1") }, 1)
    }

    @Test func aPauseWaitsForAPollThatMayWrite() {
        let script: String = "EVAL \(Self.limiter) 1 used"
        let (client, admin) = (poller(script, on: leader), poller("PING", on: leader))
        client("SET used 0")
        cluster.isDiskRunning = false
        cluster.send(script + "\r\n", client.id, client.machine)
        expectEqual(admin("CLIENT PAUSE 10000 WRITE"), "")
        cluster.isDiskRunning = true
        expectEqual(admin() + " " + client(), "+OK :1")
    }

    @Test func aStreamReadThatMissesBlocks() {
        let read: String = "XREAD BLOCK 0 STREAMS events 0"
        let (client, writer) = (poller(read, on: follower), ShardedClient(cluster, on: leader))
        cluster.paused = [follower]
        writer("DEL events")
        cluster.send(read + "\r\nPING\r\n", client.id, client.machine)
        cluster.paused = []
        expectEqual(client(), "")
        writer("XADD events 2-1 a 2")
        expectEqual(client(), "*1 *2 events *1 *2 2-1 *2 a 2 +PONG")
    }
}
