import Base
import Node
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// What clients see when a shard or a link fails, or their node stops. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct UnavailableShardTests {
    private let down: String = "CLUSTERDOWN shard 1 has no known leader, the command was not executed…"

    @Test func afterFiveSecondsUnexecutedCommandsFailAndUnknownOutcomesCloseTheirClients() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        let (closed, refused, spared) = (Console(cluster, on: 0), Console(cluster, on: 0), Console(cluster, on: 0))
        closed.expect("BLPOP {a}q 0 =>\n2> SSUBSCRIBE a => [ssubscribe a :1]")
        spared.expect("BLPOP {b}q 0 =>\n2> SSUBSCRIBE b => [ssubscribe b :1]")
        cluster.paused = [1]
        closed.expect("3> INCR a =>\n4> MSET {a}x 1 {b}x 1 =>\n5> WATCH b a =>\n6> SSUBSCRIBE {a}d =>")
        refused.expect("MGET b a =>")
        cluster.crash(1)
        refused.expect("2> DBSIZE =>\n3> MSET b 1 a 1 =>\n4> WATCH b a =>\n5> MULTI\r\nDEL b a\r\nEXEC => +OK +QUEUED")
        cluster.skip(milliseconds: 4_990)
        for client in 1...6 { for console in [closed, refused] { console.expect("\(client)> =>") } }
        cluster.skip(milliseconds: 20)
        for client in 1...6 { closed.expect("\(client)> => (closed)") }
        for client in 1...5 { refused.expect("\(client)> => -…\(down)") }
        refused.expect("KEYS * => -\(down)\nSSUBSCRIBE b a => -\(down)")
        spared.expect("3> RPUSH {b}q 1 => :1\n=> [{b}q 1]\n3> SPUBLISH b m => :1\n2> => [smessage b m]")
    }

    @Test func kvShardsShowsLeadersLinksAndAvailability() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        let console: Console = Console(cluster, on: 0)
        func expectListing(leader: Int, available: Int) {
            let own: String = "shard :0 first-slot :0 last-slot :8191 leader :1 available :1 slots 0-8191 nodes [[id :1 …]]"
            let other: String = "shard :1 first-slot :8192 last-slot :16383 leader :\(leader) available :\(available)"
            let node: String = "id :10001 address 10.0.1.1:7000 client … linked :\(min(leader, 1))"
            console.expect("KV.SHARDS => [[\(own)] [\(other) slots 8192-16383 nodes [[\(node)]]]]")
        }
        expectListing(leader: 10_001, available: 1)
        cluster.crash(1)
        expectListing(leader: 0, available: 1)
        cluster.skip(milliseconds: 5_010)
        expectListing(leader: 0, available: 0)
    }

    @Test func settingThatAShardMissedIsAppliedWhenItReturns() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        let console: Console = Console(cluster, on: 0)
        cluster.crash(1)
        console.expect("ACL SETUSER u =>")
        cluster.skip(milliseconds: 5_010)
        console.expect("=> -ERR the change is committed, but these shards have not confirmed it: 1; …")
        try cluster.start(cluster.machines[1])
        cluster.skip(milliseconds: 1_500)
        Console(cluster, on: 1).expect("ACL USERS => [default u]")
    }

    @Test(arguments: [false, true]) func newLinkContinuesUnlessTheOwnerHasDroppedReplies(overflows: Bool) throws {
        let cluster: MiniCluster = try .serving(shards: 2) { $0.limits.feedBytesMax = 2_000 }
        let (origin, owner) = (Console(cluster, on: 0), Console(cluster, on: 1))
        origin.expect("SSUBSCRIBE a => [ssubscribe a :1]")
        cluster.paused = [1]
        origin.expect("2> INCR a =>\n3> GET {a}x =>")
        cluster.severed = [(0, 1)]
        cluster.disconnect(0, 1)
        cluster.paused = []
        cluster.settle()
        owner.expect("GET a => 1\nSPUBLISH a \(String(repeating: "m", count: overflows ? 2_000 : 1)) => :1")
        cluster.severed = []
        cluster.skip(milliseconds: 500)
        origin.expect(overflows ? "=> …(closed)\n2> => (closed)" : "=> [smessage a m]\n2> => :1")
        origin.expect("3> => nil\n3> GET a => 1")
    }

    @Test(arguments: [("INCR a", ":1"), ("MSET b 1 a 1", "+OK")])
    func stoppingNodeAnswersItsCommandsAndEndsItsWaitsInOtherShards(command: String, reply: String) throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        let origin: Console = Console(cluster, on: 0)
        origin.expect("2> BLPOP {a}q 0 =>\n3> BLPOP {b}q {a}q 0 =>")
        cluster.paused = [1]
        origin.expect("\(command) =>")
        origin.report(.shutdownRequested)
        cluster.run(milliseconds: 50)
        #expect(origin.machine.exit == nil)
        cluster.paused = []
        cluster.run(milliseconds: 5)
        origin.expect("=> \(reply)…")
        expectEqual(origin.machine.exit, 0)
        Console(cluster, on: 1).expect("RPUSH {a}q 1 => :1\nLLEN {a}q => :1")
    }

    @Test(arguments: [(50, "[+OK]"), (1_500, "(closed)")])
    func stoppingNodeKeepsTheWatchesOfAnExecInFlight(delay: Int, reply: String) throws {
        let cluster: MiniCluster = try .serving(shards: 3)
        let origin: Console = Console(cluster, on: 0)
        origin.expect("WATCH a c => +OK\nMULTI => +OK\nMSET a 1 c 1 => +QUEUED")
        cluster.paused = [1, 2]
        origin.expect("EXEC =>")
        origin.report(.shutdownRequested)
        cluster.run(milliseconds: delay)
        cluster.paused = []
        cluster.run(milliseconds: 10)
        origin.expect("=> \(reply)…")
    }

    @Test func readThatADeposedLeaderRefusesNamesItsShard() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 2) { $0.noLeaderGrace = .milliseconds(100) }
        let origin: Console = Console(cluster, on: 0)
        cluster.crash(try #require(cluster.indexOfLeader(in: 1)) == 2 ? 3 : 2)
        origin.expect("GET a =>")
        cluster.skip(milliseconds: 2_500)
        origin.expect("=> -\(down)")
    }

    @Test func restartedNodeHoldsAClusterClientForAtMostFiveSeconds() throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        for index in 0..<2 { cluster.crash(index) }
        try cluster.start(cluster.machines[0])
        cluster.skip(milliseconds: 1_000)
        let direct: Console = Console(cluster, on: 0, to: .cluster)
        direct.expect("GET b => nil\nGET a =>")
        cluster.skip(milliseconds: 3_900)
        direct.expect("=>")
        cluster.skip(milliseconds: 100)
        direct.expect(
            """
            => -CLUSTERDOWN shard 1 has no reachable node with a cluster port…
            DBSIZE => -CLUSTERDOWN this node knows no cluster port of shard 1…
            """)
    }

    @Test func nodeWithoutAQuorumGivesUpItsShardButStillReadsOthers() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 2) { $0.noLeaderGrace = .milliseconds(500) }
        let leader: Int = try #require(cluster.indexOfLeader(in: 0))
        let console: Console = Console(cluster, on: leader)
        cluster.crash(1 - leader)
        console.expect("MSET b 1 a 1 =>\n2> SSUBSCRIBE b =>\n3> MGET {b}x {a}x =>")
        cluster.skip(milliseconds: 2_500)
        console.expect(
            """
            => (closed)
            2> => (closed)
            3> => -CLUSTERDOWN…
            3> DEL a b => -CLUSTERDOWN…
            3> CONFIG SET maxmemory 0 => -CLUSTERDOWN…
            3> GET a => nil
            3> KV.SHARDS => [[shard :0 … leader :0 available :0 …[shard :1 … available :1 …
            """)
    }

    @Test func leadershipTransferInAnotherShardInterruptsNoClient() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 2)
        let console: Console = Console(cluster, on: 0)
        console.expect("2> BLPOP a 0 =>")
        for _ in 0..<2 {
            let leader: Int = try #require(cluster.indexOfLeader(in: 1))
            let successor: NodeID = cluster.machines[leader == 2 ? 3 : 2].id
            Console(cluster, on: leader).expect("KV.TRANSFER-LEADER \(successor) => +OK")
            console.expect("DEL {a}x => :0\nKV.SHARDS => …leader :\(successor) …")
        }
        console.expect("RPUSH a 1 => :1\n2> => [a 1]")
    }
}
