import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// How node 2 describes its cluster to Redis Cluster and Sentinel clients.
@Suite struct TopologyTranscriptTests {
    private let bench: Bench
    private let names: [String] = (0...3).map { "000000000000000100000000000000020000000\($0)" }

    init() throws {
        bench = try Bench { ($0.server.clientAddress, $0.server.clientPort) = ("10.0.0.2", 6379) }
        for node: UInt32 in [1, 3] { bench.peer(node).clientAddress = ClientAddress(text: "0.0.0.0:638\(node)") }
    }

    private func expect(_ transcript: String, sourceLocation: SourceLocation = #_sourceLocation) {
        Transcript(transcript, at: sourceLocation).play(wait: bench.pass) { line in
            bench.ask(line.command, on: bench.connect(UInt64(bench.clients.count + 1)))
        }
    }

    @Test func aFollowerNamesItsLeaderAsTheMaster() {
        bench.joinCluster()
        for node: UInt32 in [1, 3] { bench.link(to: node) }
        bench.peer(1).connectedTo = [NodeID(2), NodeID(3)]
        bench.pass(milliseconds: 7)
        let second: String = "\(names[2]) 10.0.0.2:6379@7000 myself,slave \(names[1]) 0 0 1 connected"
        let third: String = "\(names[3]) 10.0.0.3:6383@7000 slave \(names[1]) 0 1699999999993 1 connected"
        expect(
            """
            CLUSTER MYSHARDID => \(names[0])
            CLUSTER SLOTS => [[:0 :16383 [10.0.0.1 :6381 \(names[1]) []] [10.0.0.2 :6379 \(names[2]) []] [10.0.0.3 :6383 …]]]
            CLUSTER SHARDS => [[slots [:0 :16383] nodes [[… master replication-offset :1 …] [… replica …:1 …] [… replica …:0 …]]]]
            CLUSTER NODES => \(names[1]) 10.0.0.1:6381@7000 master - 0 1699999999993 1 connected 0-16383…\(second)…
            CLUSTER REPLICAS \(names[1]) => [\(second) \(third)]
            CLUSTER SLAVES \(names[2]) => -ERR The specified node is not a master
            CLUSTER REPLICAS \(names[0])x => -ERR Unknown node \(names[0])
            CLUSTER COUNT-FAILURE-REPORTS \(names[1]) => :1
            CLUSTER COUNT-FAILURE-REPORTS \(names[2]) => :0
            CLUSTER COUNT-FAILURE-REPORTS \(names[3]) => :0
            CLUSTER LINKS => [[direction from node \(names[1]) create-time :1699999999993 …] [direction from node \(names[3]) …]]
            SENTINEL MASTER mymaster => [… ip 10.0.0.1 … num-slaves 2 num-other-sentinels 2 quorum 2 down-after-milliseconds 500]
            SENTINEL REPLICAS mymaster => [[name 10.0.0.2:6379 … master-host 10.0.0.1 master-port 6381 … 1] [name 10.0.0.3:6383 … 0]]
            INFO sentinel => …master0:name=mymaster,status=ok,address=10.0.0.1:6381,slaves=2,sentinels=3…
            INFO replication => …slave0:ip=10.0.0.1,port=6381,state=online,offset=1,lag=0,node=1…state=online,node=3…
            """)
    }

    @Test func aNodeWithoutAQuorumReportsThatTheClusterIsDown() {
        bench.replica.trackLeader()
        bench.pass(milliseconds: 5001)
        expect(
            """
            CLUSTER INFO => cluster_state:fail…cluster_slots_ok:0…cluster_slots_fail:16384…cluster_known_nodes:3…
            CLUSTER SLOTS => -CLUSTERDOWN this node knows no leader: ask another one
            SENTINEL CKQUORUM mymaster => -NOQUORUM 1 usable Sentinels. …
            SENTINEL MASTER mymaster => [… ip 10.0.0.2 … flags master,s_down,o_down … num-slaves 0 num-other-sentinels 0 …]
            SENTINEL REPLICAS mymaster => []
            INFO sentinel => …status=odown,address=10.0.0.2:6379,slaves=0,sentinels=1…
            """)
        bench.link(to: 1)
        expect("SENTINEL CKQUORUM mymaster => +OK 2 usable Sentinels. …")
    }

    @Test func theSentinelPortCountsOnlyNewSubscriptionsAgainstItsLimits() {
        var subscriptions = SentinelSubscriptions()
        let names: [[UInt8]] = (0...128).map { [$0] }
        expectEqual(
            [256, 257].map { subscriptions.hasCapacity(for: [Array(repeating: 0, count: $0)], .channel) }, [true, false])
        expectEqual([128, 129].map { subscriptions.hasCapacity(for: Array(names.prefix($0)), .channel) }, [true, false])
        for name in names.prefix(127) + names.prefix(1) { subscriptions.add(.channel, name) }
        subscriptions.add(.pattern, names[0])
        expectEqual([subscriptions.counts.channels, subscriptions.counts.patterns], [127, 1])
        #expect(subscriptions.hasCapacity(for: [names[1]], .channel) && !subscriptions.hasCapacity(for: [names[1]], .pattern))
        subscriptions.remove(.channel, names[0])
        expectEqual([subscriptions.counts.channels, subscriptions.counts.patterns], [126, 1])
    }

    @Test func announcedHostsMustBeSafeToShow() {
        let longest: String = String(repeating: "a", count: 255)
        for text in ["!~:1", "[::1]:65535", longest + ":1"] { expectEqual(ClientAddress(text: text)?.text, text) }
        for text in [" :1", "\u{7F}:1", "[a:1", "a]:1", "a,b:1", "a:0", longest + "a:1"] {
            #expect(ClientAddress(text: text) == nil)
        }
    }
}
