import Base
import Commands
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Two shards. The key `b` belongs to shard 0, and the key `a` to shard 1.
@Suite struct ShardForwardingTests {
    private func start(nodes: UInt32 = 1, configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> MiniCluster {
        let cluster = try MiniCluster(nodes, shards: 2, configure: configure)
        for _ in 0..<100
        where !cluster.machines.allSatisfy({ $0.node?.components.replication.replica.machine.shard?.knowsAllShards == true }) {
            cluster.run(milliseconds: 50)
        }
        try #require(cluster.ask("DBSIZE", cluster.machines[0], milliseconds: 100) == ":0\r\n")
        return cluster
    }

    @Test func pipelineKeepsItsOrderAcrossShards() throws {
        let cluster = try start()
        for (machine, start) in zip(cluster.machines, [0, 2]) {
            let replies = cluster.ask("INCR a\r\nINCR b\r\nGET a\r\nINCR a\r\nPING\r\nINCR b\r\nDBSIZE", machine)
            let (first, second) = (start + 1, start + 2)
            expectEqual(replies, ":\(first)\r\n:\(first)\r\n$1\r\n\(first)\r\n:\(second)\r\n+PONG\r\n:\(second)\r\n:2\r\n")
        }
    }

    @Test func movingSlotsIsRefusedByName() throws {
        let cluster = try start()
        #expect(cluster.call("CLUSTER SETSLOT 1 STABLE").hasPrefix("-ERR slots move and shards are added with 'kvctl shard'"))
        #expect(cluster.call("CLUSTER NOTHING").hasPrefix("-ERR unknown subcommand"))
    }

    @Test func writesInFlightExecuteOnceAfterFailover() throws {
        let cluster = try start(nodes: 3)
        let origin = cluster.machines[0]
        let leader = try #require((3..<6).first { cluster.machines[$0].node?.raft.role == .leader })
        let client = cluster.connect(origin)
        // The followers store the writes, but the leader does not get to reply.
        cluster.send("INCR a\r\nINCR a\r\n", client, origin)
        cluster.paused = Set((3..<6).filter { $0 != leader })
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(client, origin), "")
        cluster.crash(leader)
        cluster.paused = []
        cluster.send("GET a\r\n", client, origin)
        cluster.run(milliseconds: 3_000)
        expectEqual(cluster.take(client, origin), ":1\r\n:2\r\n$1\r\n2\r\n")
    }

    @Test func outageRefusesReadsAndClosesWriters() throws {
        let cluster = try start()
        let origin = cluster.machines[0]
        let (reader, writer) = (cluster.connect(origin), cluster.connect(origin))
        cluster.crash(1)
        cluster.send("GET a\r\n", reader, origin)
        cluster.send("SET a 1\r\n", writer, origin)
        cluster.run(milliseconds: 5_100)
        #expect(cluster.take(reader, origin).hasPrefix("-CLUSTERDOWN shard 1 has no known leader"))
        expectEqual(cluster.take(writer, origin), "")
        expectEqual(origin.closed, [writer.rawValue])
        #expect(cluster.ask("SET a 1", origin).hasPrefix("-CLUSTERDOWN shard 1"))
        expectEqual(cluster.ask("SET b 1", origin), "+OK\r\n")
    }

    @Test func fullQueueRefusesCommandsWhileShardHasNoLeader() throws {
        let cluster = try start { $0.limits.proposalBytesMax = 1_000 }
        let origin = cluster.machines[0]
        cluster.crash(1)
        cluster.send("SET a \(String(repeating: "x", count: 2_000))\r\n", cluster.connect(origin), origin)
        cluster.run(milliseconds: 5)
        #expect(cluster.ask("SET a 1", origin).contains("waiting for a leader of shard 1, and the limit is 1000"))
    }

    @Test func nodeWithAnotherShardCountIsIgnored() throws {
        let cluster = try MiniCluster(1, shards: 2) { if $0.id.shard != .first { $0.slots = SlotMap(shardCount: 3) } }
        cluster.run(milliseconds: 1_500)
        #expect(cluster.machines[0].lines.contains { $0.hasPrefix("shard 1 was created with --shards 3, but shard 0 with 2") })
        expectEqual(cluster.machines[0].node?.components.replication.replica.machine.shard?.knowsAllShards, false)
    }

    @Test func emptyNodeTakesTheNumberOfShardsFromTheLog() throws {
        var shardCount: Int = 2
        let cluster = try start(nodes: 3) { $0.slots = SlotMap(shardCount: shardCount) }
        let machine = cluster.machines[5]
        cluster.crash(5)
        (machine.disk.files, shardCount) = ([:], 3)
        try cluster.start(machine)
        cluster.run(milliseconds: 3_000)
        #expect(machine.exit == nil && machine.node?.shardCount == 2)
        expectEqual(cluster.call("MSET a 1 b 2", "DBSIZE", on: 5), "+OK :2")
    }

    @Test func shardThatReturnsEmptyServesNoClients() throws {
        let cluster = try start(nodes: 3)
        expectEqual(cluster.ask("SET a 1", cluster.machines[0]), "+OK\r\n")
        for index in 3..<6 { cluster.crash(index) }
        for machine in cluster.machines[3...] {
            machine.disk.files = [:]
            try cluster.start(machine)
        }
        // The links to shard 0 open before the first election.
        cluster.severed = [(3, 4), (3, 5), (4, 5)]
        cluster.run(milliseconds: 1_200)
        cluster.severed = []
        cluster.run(milliseconds: 3_000)
        let emptied = cluster.machines[3]
        expectEqual(emptied.node?.components.replication.replica.machine.shard?.knowsAllShards, false)
        #expect(cluster.ask("GET a", emptied) != "$-1\r\n")
        #expect(emptied.lines.contains { $0.hasPrefix("shard 1 has lost its data") })
    }

    @Test func settingIsAnsweredWithoutWaitingForHeartbeat() throws {
        let cluster = try start(nodes: 3)
        for machine in cluster.machines {
            expectEqual(cluster.ask("SCRIPT FLUSH", machine, milliseconds: 5), "+OK\r\n", "node \(machine.id)")
        }
    }

    @Test func refusedScriptFlushKeepsTheScriptsOfEval() throws {
        let cluster = try start(nodes: 3)
        let (origin, hash) = (cluster.machines[0], "bc70ae583496ef68242126e5f723b4224435af02")
        expectEqual(cluster.ask("EVAL return(7) 1 a", origin), ":7\r\n")
        #expect(cluster.ask("SCRIPT FLUSH later", origin).hasPrefix("-ERR"))
        for key in ["b", "c"] { expectEqual(cluster.ask("EVALSHA \(hash) 1 \(key)", origin), ":7\r\n") }
        expectEqual(cluster.ask("SCRIPT FLUSH", origin), "+OK\r\n")
        for key in ["a", "b", "c"] { #expect(cluster.ask("EVALSHA \(hash) 1 \(key)", origin).hasPrefix("-NOSCRIPT")) }
    }

    @Test func commandLogHasArgumentsOfForwardedCommands() throws {
        let cluster = try start { ($0.limits.unfragmentedBytesMax, $0.limits.fragmentBytesMax) = (1_000, 1_000) }
        let origin = cluster.machines[0]
        expectEqual(cluster.ask("CONFIG SET commandlog-reply-larger-than 0", origin), "+OK\r\n")
        let small = ["SET a 1", "INCRBY a 2", "GET a", "BLPOP {a}list 0.01", "STRLEN a", "GETRANGE a 0 1"]
        let large = "SET a " + String(repeating: "x", count: 2_000)
        _ = cluster.ask((small + [large, "DEL a"]).joined(separator: "\r\n"), origin, milliseconds: 50)
        let log = try #require(origin.node?.components.clients.profiler.log[.largeReply])
        let logged = (0..<log.count).map { log[$0].words.map { String(decoding: $0, as: UTF8.self) } }
        expectEqual(logged.suffix(8).map { $0.joined(separator: " ") }, small + ["set", "DEL a"])
    }

    @Test func settingWithMostArgumentsIsRefused() throws {
        let cluster = try start()
        let names = String(repeating: "$1\r\nu\r\n", count: CommandBatch.argumentsMax - 2)
        let reply = cluster.ask("*\(CommandBatch.argumentsMax)\r\n$3\r\nACL\r\n$7\r\nDELUSER\r\n" + names, cluster.machines[0])
        #expect(reply.hasPrefix("-ERR a command for all shards has at most"))
    }

    @Test(arguments: [0, 1]) func clientThatDeletesItsUserGetsTheReply(index: Int) throws {
        let cluster = try start()
        let origin = cluster.machines[index]
        expectEqual(cluster.ask("ACL SETUSER u on >p ~* &* +@all", origin), "+OK\r\n")
        let client = cluster.connect(origin)
        cluster.send("AUTH u p\r\nACL DELUSER u\r\nPING\r\n", client, origin)
        cluster.run(milliseconds: 50)
        expectEqual(cluster.take(client, origin), "+OK\r\n:1\r\n")
        #expect(origin.closed.contains(client.rawValue))
    }

    @Test func revokedChannelClosesClientWhoseSubscribeIsInFlight() throws {
        let cluster = try start()
        let origin = cluster.machines[0]
        expectEqual(cluster.ask("ACL SETUSER u on >p &a +@all", origin), "+OK\r\n")
        let client = cluster.connect(origin)
        cluster.send("AUTH u p\r\n", client, origin)
        cluster.run(milliseconds: 20)
        cluster.paused = [1]
        cluster.send("SSUBSCRIBE a\r\n", client, origin)
        cluster.run(milliseconds: 5)
        cluster.send("ACL SETUSER u resetchannels\r\n", cluster.connect(origin), origin)
        cluster.run(milliseconds: 5)
        cluster.paused = []
        cluster.run(milliseconds: 50)
        #expect(origin.closed.contains(client.rawValue))
    }

    @Test func clientThatWaitsForCapacityContinuesAfterOutage() throws {
        let cluster = try start { $0.limits.proposalBytesMax = 1_000 }
        let origin = cluster.machines[0]
        let (filler, waiter) = (cluster.connect(origin), cluster.connect(origin))
        cluster.paused = [1]
        cluster.send("GET {a}\(String(repeating: "x", count: 2_000))\r\n", filler, origin)
        cluster.run(milliseconds: 5)
        cluster.send("GET a\r\n", waiter, origin)
        cluster.run(milliseconds: 5)
        expectEqual(cluster.take(waiter, origin), "")
        // The origin's first turn without the shard comes after the grace period, and empties the queue.
        cluster.crash(1)
        cluster.now.instant = cluster.now.instant + .milliseconds(6_000)
        cluster.run(milliseconds: 50)
        #expect(cluster.take(filler, origin).hasPrefix("-CLUSTERDOWN"))
        #expect(cluster.take(waiter, origin).hasPrefix("-CLUSTERDOWN"))
    }
}
