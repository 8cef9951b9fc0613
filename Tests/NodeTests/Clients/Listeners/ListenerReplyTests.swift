import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Replies that depend on a client's listener, on its first commands, or on the other shards.
@Suite struct ListenerReplyTests {
    private func name(_ node: UInt32) -> String {
        "\(ClusterID(high: 1, low: 2))" + ("0000000" + String(node, radix: 16)).suffix(8)
    }

    @Test func theFirstCommandsDecideTheModeEvenIfTheyAreDenied() throws {
        let console = try Console { ($0.server.clientAddress, $0.server.clientPort) = ("10.0.0.1", 7_000) }
        console.expect("ACL SETUSER u on nopass => +OK")
        let rows: [(sent: String, isCluster: Bool, isSentinel: Bool)] = [
            ("INFO cpu\r\nRESET", true, true), ("INFO\r\nINFO sentinel", false, false), ("INFO sentinel cpu", false, false),
            ("INFO sentinel\r\nINFO", true, true), ("AUTH u x\r\nINFO", true, false),
            ("AUTH u x\r\nSENTINEL MASTERS", true, true),
            ("AUTH u x\r\nINFO\r\nSENTINEL MASTERS", false, false),
        ]
        for (index, row) in rows.enumerated() {
            console.expect(
                """
                \(index + 2)> \(row.sent)\r\nAUTH default x => …+OK
                \(index + 2)> CLUSTER NODES => \(row.isCluster ? "… 0-16383…" : "-ERR This instance has cluster support disabled …")
                \(index + 2)> SENTINEL MYID => \(row.isSentinel ? name(1) : "-ERR …")
                """)
        }
    }

    @Test func aSentinelSubscriberIsListedAndCounted() throws {
        let console = try Console()
        console.ask("PING")
        let client = ShardedClient(console.cluster, to: .sentinel)
        client("SUBSCRIBE a b", "PSUBSCRIBE c", "SUBSCRIBE \(String(repeating: "x", count: 257))")
        console.expect(
            "CLIENT LIST ID 2 => … sub=2 psub=1 …\nINFO commandstats => …cmdstat_subscribe:calls=1,…rejected_calls=1,…")
    }

    @Test func aClientOfAnotherListenerIsGivenTheOrdinaryPort() throws {
        let cluster: MiniCluster = try Console { options in
            (options.server.clientAddress, options.server.clientPort) = ("0.0.0.0", 6_379)
            options.server.listeners.cluster = ClientAddress(text: "0.0.0.0:7000")
        }.cluster
        for listener in [ClientListener.cluster, .unix] {
            expectLines([cluster.call("KV.SHARDS", to: listener)], "… client 127.0.0.1:6379 linked :1")
        }
    }

    @Test func theClusterPortOfAShardReportsOnlyItsOwnNodesSubscribers() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        ShardedClient(cluster)("SUBSCRIBE both far", "PSUBSCRIBE far")
        ShardedClient(cluster, on: 1, to: .cluster)("SUBSCRIBE both", "SSUBSCRIBE a")
        let client = ShardedClient(cluster, on: 1, to: .cluster)
        expectEqual(client("PUBSUB CHANNELS", "PUBSUB NUMSUB both far", "PUBSUB NUMPAT"), "*1 both *4 both :1 far :0 :0")
        expectEqual(client("PUBSUB SHARDCHANNELS", "PUBSUB SHARDNUMSUB a"), "*1 a *2 a :1")
        expectEqual([client("CLIENT PAUSE 30", "PUBSUB NUMPAT"), client()], ["+OK", ":0"])
    }

    @Test func everyNodeListsTheMembersOfAllShards() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 2)
        cluster.skip(milliseconds: 1_000)
        let leaders: [Int] = try (0..<2).map { try #require(cluster.indexOfLeader(in: $0)) }
        let ids: [UInt32] = cluster.machines.map(\.id.rawValue)
        for index in ids.indices {
            let client = ShardedClient(cluster, on: index, to: .cluster)
            for (shard, leader) in leaders.enumerated() {
                let (master, replica, first, last) = (ids[leader], ids[leader ^ 1], shard * 8_192, shard * 8_192 + 8_191)
                let node: String = "id :\(replica) address 10.0.\(shard).\(replica % 100):7000"
                expectLines(
                    [
                        client("KV.SHARDS"), client("CLUSTER REPLICAS \(name(master))"),
                        client("CLUSTER REPLICAS \(name(replica))"),
                    ],
                    "… shard :\(shard) first-slot :\(first) last-slot :\(last) leader :\(master) available :1 … \(node) …",
                    "*1 \(name(replica)) …slave \(name(master)) …", "-ERR The specified node is not a master")
            }
            expectLines(
                [client("CLUSTER INFO"), client("CLUSTER LINKS"), client("INFO clients")],
                "… cluster_slots_ok:16384 … cluster_known_nodes:4 cluster_size:2 …", "*3 …", "… cluster_connections:3 …")
        }
    }

    @Test func aNodeAnnouncesItselfForTheSlotsOfAShardWhoseAddressItLacks() throws {
        let cluster: MiniCluster = try .serving(shards: 2) { $0.noLeaderGrace = .milliseconds(1_500) }
        for index in 0..<2 { cluster.crash(index) }
        try cluster.start(cluster.machines[1])
        cluster.skip(milliseconds: 700)
        let client = ShardedClient(cluster, on: 1, to: .cluster)
        expectEqual(client("CLUSTER SLOTS"), "-CLUSTERDOWN this node has no link to shard 0 yet: ask another one")
        cluster.skip(milliseconds: 1_500)
        let node: String = "*4 10.0.1.1 :7200 \(name(10_001)) *0"
        expectEqual(client("CLUSTER SLOTS"), "*2 *3 :0 :8191 \(node) *3 :8192 :16383 \(node)")
        expectLines([client("PUBSUB NUMPAT")], "-CLUSTERDOWN …")
    }

    @Test func aShardedNodeWithoutAClusterPortRefusesClusterClients() throws {
        let cluster: MiniCluster = try .serving(shards: 2) { $0.server.listeners.cluster = nil }
        for command in ["CLUSTER SLOTS", "CLUSTER REPLICAS \(name(1))"] {
            expectLines([cluster.call(command)], "-ERR a sharded cluster…standalone client")
        }
    }
}
