import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Writes for another shard take no log entry either, if they change nothing. The client is in shard 0, and the tag `a` in shard 1.
@Suite struct ForwardedPollTests {
    private static let take: String = "EVAL \"return redis.call('RPOP', KEYS[1])\" 1 a"

    private let cluster: MiniCluster
    private let client: ShardedClient
    private let owner: Int

    init() throws {
        cluster = try MiniCluster.serving(shards: 2)
        client = ShardedClient(cluster)
        owner = try #require(cluster.indexOfLeader(in: 1))
        // A leader marks the replies for a guest from the second one on.
        client("SET {a}first 1")
    }

    /// The reply while no node can write its log.
    private func withoutDisk(_ command: String) -> String {
        cluster.isDiskRunning = false
        defer { cluster.isDiskRunning = true }
        return client(command)
    }

    private func warmUp(_ command: String) { for _ in 0..<3 { client(command) } }

    @Test(arguments: [2, 3]) func aRepeatedWriteThatChangesNothingNeedsNoDisk(version: Int) {
        client("HELLO \(version)", "SET {a}lock other", "XADD {a}events 1-1 f v", "XGROUP CREATE {a}events g $")
        client("XGROUP CREATECONSUMER {a}events g c", "JSON.SET {a}doc $ [[]]")
        client("FUNCTION LOAD \"#!lua name=l\\nredis.register_function('peek', function(k) return redis.call('GET', k[1]) end)\"")
        let hash: String = client("SCRIPT LOAD \"return {1, redis.call('DEL', KEYS[1])}\"")
        let commands: [String] = [
            "RPOP a", "SET {a}lock me NX", "INCREX a UBOUND 0", "INCREX {a}float BYFLOAT 1 UBOUND 0", "CL.THROTTLE a 5 1 60 0",
            "XREADGROUP GROUP g c STREAMS {a}events >", "XAUTOCLAIM {a}events g c 60000 0", "XREAD BLOCK 9 STREAMS {a}events 0",
            "JSON.ARRPOP {a}doc $[0]", Self.take, "EVALSHA \(hash) 1 a", "FCALL peek 1 {a}lock",
            "EVAL_RO \"return redis.call('GET', KEYS[1])\" 1 {a}lock", "EVAL \"return redis.call('GET', ARGV[1])\" 0 {a}lock",
            "MULTI\r\nRPOP a\r\nGET {a}lock\r\nSREM a b\r\nEXEC",
        ]
        for command in commands {
            let logged: String = client(command)
            #expect(!logged.isEmpty && !logged.hasPrefix("-"), "\(command): \(logged)")
            warmUp(command)
            expectEqual(command + ": " + withoutDisk(command), command + ": " + logged)
        }
        #expect(client("INFO coracle").contains("poll_misses:0"))
    }

    @Test(arguments: [("RPOP a", "x"), (take, "x"), ("MULTI\r\nRPOP a\r\nEXEC", "+OK +QUEUED *1 x")])
    func aPollThatFindsWorkRunsOnce(command: String, reply: String) {
        warmUp(command)
        expectEqual(cluster.call("LPUSH a x y", on: owner), ":2")
        expectEqual(client(command, "LLEN a"), reply + " :1")
        #expect(client("INFO coracle").contains("polls:2 poll_misses:1 "))
    }

    /// The reply is the same in both cases, so only the shard can tell them apart.
    @Test func aScriptThatWritesEverySecondTimeIsPolledInBetween() {
        let script: String = "EVAL \"redis.call('DEL', KEYS[1])\" 1 a"
        for round in 0..<12 {
            expectEqual(client("SET a 1", script), "+OK $-1")
            expectEqual(round < 8 ? client(script) : withoutDisk(script), "$-1")
        }
    }

    /// In the log, each of these calls changes the order of the script cache.
    @Test func scriptsThatAlternateArePolled() {
        for round in 0..<4 {
            expectEqual(client("EVAL \"return redis.call('INCR', KEYS[1])\" 1 {a}count"), ":\(round + 1)")
            expectEqual(round < 2 ? client(Self.take) : withoutDisk(Self.take), "$-1")
        }
    }

    @Test func aBlockThatCannotBeAPollIsNotTried() {
        warmUp("MULTI\r\nRPOP a\r\nSADD {a}set same\r\nEXEC")
        warmUp("WATCH a\r\nMULTI\r\nRPOP a\r\nEXEC")
        warmUp("MULTI\r\nRPOP a\r\nSADD {a}set same\r\nEXEC")
        #expect(client("INFO coracle").contains("polls:0 "))
    }

    @Test func aWatchedKeyStillAbortsTheBlock() {
        warmUp("MULTI\r\nRPOP a\r\nEXEC")
        client("WATCH {a}guard")
        _ = cluster.call("SET {a}guard 1", on: owner)
        expectEqual(client("MULTI", "RPOP a", "EXEC"), "+OK +QUEUED *-1")
    }

    @Test func aScriptIsGoneAfterAFlush() {
        let call: String = "EVALSHA \(client("SCRIPT LOAD \"return 7\"")) 1 a"
        warmUp(call)
        client("SCRIPT FLUSH")
        #expect(client(call).hasPrefix("-NOSCRIPT"))
    }

    @Test func onlyTheClientsNodeShowsTheCallsOfAScript() {
        warmUp(Self.take)
        let (near, far): (ShardedClient, ShardedClient) = (ShardedClient(cluster), ShardedClient(cluster, on: owner))
        far("MONITOR")
        expectEqual(withoutDisk(Self.take), "$-1")
        expectEqual(far(), "")
        near("MONITOR")
        client(Self.take)
        #expect(near().contains("lua] \"RPOP\""))
    }
}
