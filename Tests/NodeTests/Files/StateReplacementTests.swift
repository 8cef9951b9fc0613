import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Start-up and state file installs both leave a fully working node, and neither needs memory for two states.
@Suite struct StateReplacementTests {
    private func cluster(_ nodes: UInt32) throws -> MiniCluster {
        try MiniCluster(nodes) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.tailBytes = 1 << 14
            options.stateFiles.fetchChunkBytes = 4096
            options.stateFiles.retryDelay = .milliseconds(100)
            options.deliveryRequeueTimeout = .milliseconds(4_000)
        }
    }

    /// Writes 100 keys three times over, so that the log is trimmed.
    private func fill(_ machine: MiniCluster.Machine, _ cluster: MiniCluster) {
        for _ in 0..<3 {
            let commands = (0..<100).map { "SET key\($0) \(String(repeating: "v", count: 500))" }
            for command in commands { _ = cluster.ask(command, machine, milliseconds: 1) }
            expectEqual(cluster.ask("SAVE", machine, milliseconds: 100), "+OK\r\n")
        }
    }

    @Test(.long, arguments: [true, false]) func newLeaderRequeuesElementOfNodeRemovedBeforeItJoined(installs: Bool) throws {
        let cluster = try cluster(3)
        let leader = cluster.machines[cluster.elect()]
        let lost = Int(leader.id.rawValue) % 3
        let worker = cluster.connect(cluster.machines[lost])
        cluster.send("BRPOP jobs 0\r\n", worker, cluster.machines[lost])
        cluster.run(milliseconds: 20)
        cluster.silent = [lost]
        expectEqual(cluster.ask("LPUSH jobs job", leader), ":1\r\n")
        cluster.crash(lost)
        expectEqual(cluster.ask("KV.MEMBER REMOVE \(lost + 1)", leader, milliseconds: 100), "+OK\r\n")
        if installs { fill(leader, cluster) }
        expectEqual(cluster.ask("KV.MEMBER ADD 10.0.0.4:7000", leader), ":4\r\n")
        let configure = cluster.configure
        cluster.configure = { options in
            configure(&options)
            options.members.removeAll { $0.id == cluster.machines[lost].id }
        }
        let fourth = try cluster.join()
        cluster.run(milliseconds: 1_500)
        try #require(fourth.node?.stateFilesInstalled == (installs ? 1 : 0))
        _ = cluster.ask("KV.TRANSFER-LEADER 4", leader, milliseconds: 200)
        try #require(cluster.leader == 3)
        expectEqual(cluster.ask("LLEN jobs", fourth), ":0\r\n")
        cluster.run(milliseconds: 5_000)
        expectEqual(cluster.ask("LRANGE jobs 0 -1", fourth), "*1\r\n$3\r\njob\r\n")
    }

    /// A RESP2 client would take the invalidation for the reply to its SUBSCRIBE.
    @Test(.long) func aClientWhoseRepliesAreLostGetsNoInvalidation() throws {
        let cluster: MiniCluster = try cluster(3)
        let leader: MiniCluster.Machine = cluster.machines[cluster.elect()]
        let index: Int = Int(leader.id.rawValue) % 3
        let follower: MiniCluster.Machine = cluster.machines[index]
        let client: ConnectionID = cluster.connect(follower)
        cluster.send("CLIENT TRACKING ON REDIRECT \(client.rawValue)\r\n", client, follower)
        cluster.run(milliseconds: 20)
        try #require(cluster.take(client, follower) == "+OK\r\n")
        // The command reaches the leader, but the follower doesn't learn that it is committed.
        cluster.isDiskRunning = false
        cluster.send("SUBSCRIBE __redis__:invalidate\r\n", client, follower)
        cluster.settle()
        cluster.silent = [index]
        cluster.isDiskRunning = true
        cluster.run(milliseconds: 1_500)
        fill(leader, cluster)
        cluster.silent = []
        cluster.run(milliseconds: 3_000)
        try #require(follower.node?.stateFilesInstalled == 1 && follower.closed.contains(client.rawValue))
        expectEqual(cluster.take(client, follower), "")
    }

    @Test(.long, arguments: [false, true]) func oldKeysAreFreedBeforeStateFileIsLoaded(firstLoadFails: Bool) throws {
        let cluster = try cluster(3)
        let leader = cluster.machines[cluster.elect()]
        let index = Int(leader.id.rawValue) % 3
        let follower = cluster.machines[index]
        fill(leader, cluster)
        let node = try #require(follower.node)
        let (old, own) = (node.machine, node.machine.usedMemory)
        cluster.silent = [index]
        fill(leader, cluster)
        expectEqual(cluster.ask("SET last 1", leader), "+OK\r\n")
        var usedAtReads: [Int] = []
        cluster.refusesReads = { name in
            guard name == node.components.replication.store.fetching?.readBack?.name else { return false }
            usedAtReads.append(old.usedMemory)
            return firstLoadFails && usedAtReads.count == 3
        }
        let reader = cluster.connect(follower)
        cluster.send("EXISTS key0 last\r\n", reader, follower)
        cluster.silent = []
        cluster.run(milliseconds: 3_000)
        #expect(node.stateFilesInstalled == 1 && !node.isResyncing)
        #expect(usedAtReads.count > 3 && usedAtReads.allSatisfy { $0 <= own - 100 * 500 }, "\(usedAtReads) of \(own)")
        expectEqual(cluster.take(reader, follower), ":2\r\n")
    }

    @Test(arguments: [1 << 16, 1 << 16 + 1, 1 << 17, 3_000_001]) func longStringIsLoadedInChunks(bytes: Int) throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        let only = cluster.machines[0]
        expectEqual(cluster.ask("SET long head EX 1000", only), "+OK\r\n")
        expectEqual(cluster.ask("SETRANGE long \(bytes - 4) tail", only), ":\(bytes)\r\n")
        expectEqual(cluster.ask("SAVE", only, milliseconds: 200), "+OK\r\n")
        let digest = only.node?.machine.contentDigest()
        cluster.crash(0)
        try cluster.start(only)
        #expect(only.node?.components.replication.store.unusable.isEmpty == true && only.node?.machine.contentDigest() == digest)
    }

    @Test func replayFreesFlushedKeysAtOnce() throws {
        let cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        let only = cluster.machines[0]
        let keys = (0..<6_000).map { "k\($0) v" }.joined(separator: " ")
        expectEqual(cluster.ask("MSET \(keys)", only), "+OK\r\n")
        expectEqual(cluster.ask("FLUSHALL ASYNC", only), "+OK\r\n")
        cluster.run(milliseconds: 1_500)
        cluster.crash(0)
        try cluster.start(only)
        #expect(only.node?.machine.keyCount(0) == 0 && only.node?.machine.hasPendingFrees == false)
    }
}
