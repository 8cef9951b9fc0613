import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// The clients of a follower whose peers are slow or gone.
@Suite struct FollowerClientTests {
    private let console: Console
    private let (own, leader, third): (Int, Int, Int)
    private var cluster: MiniCluster { console.cluster }

    init() throws {
        console = try Console(nodes: 3) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.tailBytes = 0
        }
        own = try #require(console.cluster.leader)
        (leader, third) = ((own + 1) % 3, (own + 2) % 3)
        console.expect("9> KV.TRANSFER-LEADER \(leader + 1) => +OK")
        cluster.run(milliseconds: 100)
        try #require(cluster.leader == leader)
    }

    @Test func aReadThatWaitsForTheLeaderDoesNotSeeTheNextWriteOfItsConnection() {
        cluster.paused = [leader]
        console.expect("GET k =>\nGET k\r\nSET k v\r\nGET k =>")
        cluster.paused = []
        cluster.run(milliseconds: 20)
        console.expect("=> nil nil +OK v")
    }

    @Test func withoutAQuorumTransactionsAndLoginsAreRefused() {
        cluster.confirmsLogins = true
        let known = ShardedClient(cluster, on: own)
        expectEqual(known("PING"), "+PONG")
        for peer in [leader, third] { cluster.crash(peer) }
        cluster.skip(milliseconds: 6_500)
        console.expect(
            """
            MULTI\r\nGET k\r\nEXEC => +OK +QUEUED -EXECABORT …CLUSTERDOWN …
            MULTI\r\nDEL k\r\nEXEC => +OK +QUEUED -EXECABORT …CLUSTERDOWN …
            KV.SHARDS => [[… leader :0 available :0 …]]
            """)
        expectLines([known("AUTH default x")], "-CLUSTERDOWN …")
    }

    @Test func aStateFileClosesOnlyTheClientsWhoseRepliesItHasSkipped() throws {
        console.expect("HELLO 3\r\nCLIENT TRACKING ON => {…} +OK\n2> BLPOP served 0 =>\n3> BLPOP l 0 =>")
        // These commands reach the leader, but their node doesn't learn that they are committed.
        cluster.isDiskRunning = false
        console.expect("4> INCR n\r\nPING =>\n5> BLPOP l 0 =>")
        cluster.silent = [own]
        cluster.isDiskRunning = true
        console.expect("6> INCR later =>")
        cluster.skip(milliseconds: 300)
        let machine: MiniCluster.Machine = cluster.machines[leader]
        expectEqual(cluster.ask("RPUSH served x", machine), ":1\r\n")
        for _ in 0..<3 {
            for _ in 0..<2 { _ = cluster.ask("SET k \(String(repeating: "v", count: 50_000))", machine, milliseconds: 2) }
            expectEqual(cluster.ask("SAVE", machine, milliseconds: 100), "+OK\r\n")
        }
        cluster.silent = []
        cluster.skip(milliseconds: 2_500)
        try #require(console.node.stateFilesInstalled == 1)
        console.expect(
            """
            => >[invalidate nil]…
            2> => (closed)
            4> => (closed)
            6> => :1
            RPUSH l x y => :2
            3> => [l x]
            5> => [l y]
            """)
        expectLines(console.takeLog().filter { $0.hasPrefix("closed") }, "closed 2 clients: their commands were executed while…")
    }

    @Test func aStrictSnapshotHoldsClosesAndHTTPResponsesUntilItsLastMarker() {
        cluster.paused = [third]
        console.expect("KV.SNAPSHOT TAKE STRICT =>\n2> QUIT =>")
        console.report(.httpRequest(HTTPRequestID(1), path: "/none"))
        expectEqual(console.machine.answers.count, 0)
        cluster.paused = []
        console.expect("2> => +OK (closed)")
        expectEqual(console.machine.answers.count, 1)
    }
}
