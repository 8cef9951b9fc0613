import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// What a node of a sharded cluster reports about the shards.
@Suite struct ShardTopologyTests {
    private func name(_ node: UInt32) -> String {
        let digits: String = String(node, radix: 16)
        return "\(ClusterID(high: 1, low: 2))" + String(repeating: "0", count: 8 - digits.count) + digits
    }

    private func info(_ cluster: MiniCluster, on index: Int = 0) -> [Substring] {
        cluster.call("INFO sharding", on: index).split(separator: " ")
    }

    @Test func everyNodeAnnouncesTheSameMap() throws {
        let cluster: MiniCluster = try .serving(shards: 3)
        let ranges: [(first: Int, last: Int)] = [(0, 5_461), (5_462, 10_922), (10_923, 16_383)]
        let slots: [String] = (0..<3).map { (shard: Int) -> String in
            "*3 :\(ranges[shard].first) :\(ranges[shard].last) *4 10.0.\(shard).1 :7200 \(name(UInt32(shard) * 10_000 + 1)) *0"
        }
        for index in 0..<3 {
            for listener in [ClientListener.cluster, .ordinary] {
                expectEqual(cluster.call("CLUSTER SLOTS", on: index, to: listener), "*3 " + slots.joined(separator: " "))
            }
            let shards: String = cluster.call("CLUSTER SHARDS", on: index, to: .cluster)
            for (shard, range) in ranges.enumerated() {
                let node: String = name(UInt32(shard) * 10_000 + 1)
                #expect(shards.contains("slots *2 :\(range.first) :\(range.last) nodes *1 *14 id \(node) ip 10.0.\(shard).1 "))
            }
            expectEqual(cluster.call("CLUSTER MYSHARDID", on: index, to: .cluster), name(UInt32(index) * 10_000))
        }
        expectEqual(cluster.call("GET a", "GET b", to: .cluster), "-MOVED 15495 10.0.2.1:7200 $-1")
    }

    @Test func leadersAreTheMastersAndFollowAFailover() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        func lines() -> [[Substring]] {
            cluster.call("CLUSTER NODES", to: .cluster).split(separator: "\n").map { $0.split(separator: " ") }
        }
        func leaders() -> [Int] { cluster.machines.indices.filter { cluster.machines[$0].node?.raft.role == .leader } }
        func masters() -> [[Substring]] { lines().filter { $0[2].hasSuffix("master") } }
        func leaderNames() -> [String] { leaders().map { name(cluster.machines[$0].id.rawValue) } }
        let before: [[Substring]] = masters()
        try #require(before.map { String($0[0]) } == leaderNames() && before.count == 2)
        expectEqual(before.map(\.last), ["0-8191", "8192-16383"])
        expectEqual(lines().filter { $0[2].hasSuffix("slave") }.map { $0[3] }, [0, 0, 1, 1].map { before[$0][0] })
        expectEqual(lines().filter { $0[2].hasPrefix("myself") }.map { String($0[0]) }, [name(1)])

        cluster.crash(leaders()[1])
        cluster.skip(milliseconds: 2_000)
        let after: [[Substring]] = masters()
        try #require(after.map { String($0[0]) } == leaderNames() && after.count == 2)
        expectEqual(lines().count, 5)
        #expect(Int(after[1][6]) ?? 0 > Int(before[1][6]) ?? .max, "the epoch grows")
    }

    @Test func shardThatIsDownKeepsItsSlotsAndIsListedLast() throws {
        let cluster: MiniCluster = try .serving(shards: 3)
        expectEqual(cluster.call("ACL SETUSER one", on: 1), "+OK")
        #expect(info(cluster, on: 1).starts(with: ["#", "Sharding", "shard_id:1", "shards:3", "shards_available:3"]))
        cluster.crash(0)
        expectEqual(cluster.call("INCR a", "INCR c", "EVAL \"return redis.call('publish', 'n', 1)\" 1 c", on: 1), ":1 :1 :0")
        cluster.skip(milliseconds: 5_100)
        let lines: [Substring] = cluster.call("CLUSTER NODES", on: 1, to: .cluster).split(separator: "\n")
        try #require(lines.count == 3)
        #expect(lines[2].hasPrefix("\(name(1)) 10.0.0.1:7200@7000 master,fail - ") && lines[2].hasSuffix(" disconnected 0-5461"))
        let state: String = cluster.call("CLUSTER INFO", on: 1, to: .cluster)
        #expect(state.hasPrefix("cluster_state:ok ") && state.contains("cluster_slots_fail:5462 "))
        #expect(cluster.call("GET b", on: 1, to: .cluster).hasPrefix("-CLUSTERDOWN shard 0"))
        let expected: [Substring] = [
            "shards_available:2", "shard_commands_forwarded:1", "shard_outbox_messages:1", "shard0:available=0,leader=0",
            "shard2:available=1,leader=20001",
        ]
        let fields: [Substring] = info(cluster, on: 1)
        #expect(expected.allSatisfy(fields.contains), "\(fields)")
    }

    @Test func feedAndQueueAreReportedUntilTheyAreConfirmed() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        cluster.paused = [1]
        cluster.send("INCR a\r\n", cluster.connect(cluster.machines[0]), cluster.machines[0])
        #expect(info(cluster).contains { $0.hasPrefix("shard_waiting_bytes:") && $0 != "shard_waiting_bytes:0" })
        cluster.paused = []
        cluster.run(milliseconds: 5)
        #expect(info(cluster).contains("shard_waiting_bytes:0"))
        #expect(info(cluster, on: 1).contains("shard_feed_bytes:\(FeedRecord.headerBytes + 4)"))
        cluster.skip(milliseconds: 1_100)
        #expect(info(cluster, on: 1).contains("shard_feed_bytes:0"))
    }

    @Test func waitCountsOnlyAQuorumAfterAWriteToAnotherShard() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3)
        func wait(after command: String) -> String {
            let (machine, client) = (cluster.machines[0], cluster.connect(cluster.machines[0]))
            for line in [command, "WAIT 2 0", "WAITAOF 1 2 0"] {
                cluster.send(line + "\r\n", client, machine)
                cluster.run(milliseconds: 10)
            }
            return cluster.take(client, machine).replacing("\r\n", with: " ")
        }
        expectEqual(wait(after: "INCR b"), ":1 :2 *2 :1 :2 ")
        expectEqual(wait(after: "EXISTS a"), ":0 :2 *2 :1 :2 ")
        expectEqual(wait(after: "INCR a"), ":1 :1 *2 :1 :1 ")
    }
}
