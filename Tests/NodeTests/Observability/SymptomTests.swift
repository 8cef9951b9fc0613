import Base
import Health
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// What a node measures about its requests and its disk, and what it does when they stall.
@Suite struct SymptomTests {
    private func start(_ count: UInt32 = 3, isMonitored: Bool = false, reserve: Int = 0) throws -> MiniCluster {
        let cluster = try MiniCluster(count) { options in
            if isMonitored { options.server.listeners.http = ClientAddress(text: "0.0.0.0:720\(options.id)") }
            options.server.reservedClients = reserve
        }
        try #require(cluster.elect() >= 0)
        cluster.skip(milliseconds: 2_000)
        return cluster
    }

    private func hang(_ indexes: [Int], _ cluster: MiniCluster) {
        let ids = indexes.map { cluster.machines[$0].id }
        cluster.holds = { machine, _ in ids.contains(machine.id) }
    }

    private func report(_ cluster: MiniCluster, _ index: Int = 0) -> NodeReport {
        cluster.machines[index].node!.components.view.report
    }

    /// The findings above notices, from the reports as they travel between nodes.
    private func findings(_ cluster: MiniCluster) -> [String] {
        let observations = cluster.machines.enumerated().map { index, machine in
            NodeObservation(
                id: Int(machine.id.rawValue), shard: machine.id.shard.rawValue,
                report: NodeReport(text: report(cluster, index).text))
        }
        return HealthAssessment(observations).findings.filter { $0.kind.severity > .notice }.map(\.kind.name)
    }

    private func isClosed(_ client: ShardedClient) -> Bool { client.machine.closed.contains(client.id.rawValue) }

    @Test func aWriteThatCannotCommitIsReportedAndThenDisconnected() throws {
        let cluster = try start()
        let leader = try #require(cluster.leader)
        let (writer, blocked) = (ShardedClient(cluster, on: leader), ShardedClient(cluster, on: leader))
        expectEqual(blocked("BLPOP queue 0"), "")
        hang([0, 1, 2].filter { $0 != leader }, cluster)
        expectEqual(writer("INCR n"), "")
        cluster.skip(milliseconds: 3_000)
        expectEqual(findings(cluster), [])
        cluster.skip(milliseconds: 4_000)
        expectEqual(findings(cluster), ["no-write-quorum", "requests-stuck", "disk-stalled", "disk-stalled"])
        for index in 0..<3 { #expect(cluster.readiness(of: index)?.hasPrefix("not ready: it is stalled") == true) }
        cluster.skip(milliseconds: 22_000)
        #expect(!isClosed(writer))
        cluster.skip(milliseconds: 3_000)
        #expect(isClosed(writer) && !isClosed(blocked) && writer() == "")
        #expect(findings(cluster).contains("requests-stuck"), "the write still waits, although its client is gone")
        hang([], cluster)
        cluster.skip(milliseconds: 2_000)
        expectEqual(findings(cluster), [])
        expectEqual(cluster.call("GET n"), "1")
    }

    @Test func aForwardedWriteThatCannotCommitIsDisconnected() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        let (writer, reader) = (ShardedClient(cluster), ShardedClient(cluster))
        hang([1], cluster)
        expectEqual(writer("SET a 1"), "")
        for _ in 0..<33 {
            expectEqual(reader("INCRBY b 0"), ":0")
            cluster.skip(milliseconds: 1_000)
        }
        #expect(isClosed(writer) && !isClosed(reader))
        expectEqual(report(cluster).awaitedShards, [1])
    }

    /// The client's node can't tell a hung disk from a script that has not reached the threshold yet.
    @Test func aForwardedCommandMayTakeAsLongAsAScript() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        let writer = ShardedClient(cluster)
        expectEqual(writer("CONFIG SET busy-reply-threshold 32000"), "+OK")
        hang([1], cluster)
        expectEqual(writer("SET a 1"), "")
        cluster.skip(milliseconds: 34_000)
        #expect(!isClosed(writer))
        cluster.skip(milliseconds: 6_000)
        #expect(isClosed(writer))
    }

    @Test func aReadOnANodeWithAHungDiskDoesNotWaitForever() throws {
        let cluster = try start()
        let leader = try #require(cluster.leader)
        let reader = ShardedClient(cluster, on: (leader + 1) % 3)
        hang([(leader + 1) % 3], cluster)
        for _ in 0..<40 { ShardedClient(cluster, on: leader)("INCR n") }
        let reply = reader("GET n")
        cluster.skip(milliseconds: 33_000)
        #expect(reply + reader() != "" || isClosed(reader))
    }

    @Test func deliberateWaitsAreNoFinding() throws {
        let cluster = try start(1)
        let clients = ["BLPOP queue 0", "WAIT 3 0", "DEBUG SLEEP 100", "MULTI\r\nDEBUG SLEEP 100\r\nEXEC"].map { command in
            let client = ShardedClient(cluster)
            client(command)
            return client
        }
        cluster.skip(milliseconds: 35_000)
        expectEqual(findings(cluster), [])
        #expect(!clients.contains(where: isClosed))
    }

    @Test func aSuspensionOfTheProcessIsNoStall() throws {
        let cluster = try start(1)
        let writer = ShardedClient(cluster)
        hang([0], cluster)
        writer("SET a 1")
        cluster.skip(milliseconds: 1_000)
        cluster.now.instant = cluster.now.instant + .milliseconds(60_000)
        cluster.run(milliseconds: 1)
        #expect(!isClosed(writer) && !report(cluster).isDiskStalled)
    }

    @Test func monitoringFindsTheHungDiskOfAnIdleCluster() throws {
        let cluster = try start(isMonitored: true)
        let before = cluster.machines.map {
            [$0.node?.lastIndex.rawValue, UInt64($0.node!.components.replication.disk.log.writtenBytes)]
        }
        hang([1], cluster)
        cluster.skip(milliseconds: 10_000)
        let seen = cluster.machines[0].node?.components.health.assessment.findings.filter { $0.kind.severity > .notice }
        expectEqual(seen?.map { "\($0.kind.name) \($0.nodes)" }, ["disk-stalled [2]", "no-redundancy [2]"])
        hang([], cluster)
        cluster.skip(milliseconds: 1_000)
        expectEqual(findings(cluster), [])
        let after = cluster.machines.map {
            [$0.node?.lastIndex.rawValue, UInt64($0.node!.components.replication.disk.log.writtenBytes)]
        }
        expectEqual(after, before)
    }

    /// One of the positions is the end of a segment.
    @Test func statusProvesAWriteAtEveryPositionOfTheLog() throws {
        let cluster = try MiniCluster(1) { $0.log.segmentBytes = 4 * 4096 }
        try #require(cluster.elect() >= 0)
        for count in 1...8 {
            expectEqual(cluster.call("INCR n"), ":\(count)")
            cluster.skip(milliseconds: 100)
            let begun = report(cluster).writesBegun
            hang([0], cluster)
            _ = cluster.call("KV.STATUS")
            #expect(report(cluster).writesFinished <= begun)
            hang([], cluster)
            cluster.skip(milliseconds: 10)
            #expect(report(cluster).writesFinished > begun)
        }
        cluster.crash(0)
        try cluster.start(cluster.machines[0])
        try #require(cluster.elect() >= 0)
        expectEqual(cluster.call("GET n"), "8")
    }

    @Test func onlyLastingRefusalsAreAFinding() throws {
        let cluster = try start(1)
        let client = ShardedClient(cluster)
        expectEqual(client("SET a 1", "CONFIG SET maxmemory 1"), "+OK +OK")
        cluster.skip(milliseconds: 1_000)
        for second in 1...8 {
            #expect(client("SET b 1").hasPrefix("-OOM"))
            client("CONFIG RESETSTAT")
            cluster.skip(milliseconds: 1_000)
            if second == 3 { expectEqual(findings(cluster), ["out-of-memory"]) }
        }
        expectEqual(findings(cluster), ["out-of-memory", "requests-refused"])
        expectEqual("\(report(cluster).refusedRequests) \(report(cluster).lastRefusal)", "8 OOM")
        client("CONFIG SET maxmemory 0")
        for _ in 1...7 {
            #expect(client("LPOP a").hasPrefix("-WRONGTYPE"))
            cluster.skip(milliseconds: 1_000)
        }
        expectEqual(findings(cluster), [])
    }

    @Test func aPauseAndABusyScriptAreFindingsThatStatusCanSee() throws {
        let cluster = try start(1)
        let (pauser, paused) = (ShardedClient(cluster), ShardedClient(cluster))
        expectEqual(pauser("CONFIG SET busy-reply-threshold 5", "CLIENT PAUSE 100000"), "+OK +OK")
        expectEqual(paused("GET a"), "")
        cluster.skip(milliseconds: 7_000)
        expectEqual(findings(cluster), ["clients-paused"])
        for command in ["AUTH default any", "INFO replication", "KV.STATUS", "KV.MEMBER LIST", "KV.SHARDS", "KV.TOP"] {
            #expect(!["", "-"].contains(cluster.call(command).prefix(1)), "\(command)")
        }
        pauser("CLIENT UNPAUSE")
        cluster.send("EVAL_RO \"while true do end\" 0\r\n", paused.id, paused.machine)
        cluster.runAlone(0, until: { $0.components.replication.scripts.isOverdue })
        expectEqual(findings(cluster), ["script-busy"])
    }

    @Test func aNodeOfALostShardIsNotReady() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        expectEqual(ShardedClient(cluster)("MSET a 1 b 2"), "+OK")
        cluster.crash(1)
        cluster.machines[1].disk.files = [:]
        try cluster.start(cluster.machines[1])
        cluster.skip(milliseconds: 7_000)
        expectEqual([0, 1].map { report(cluster, $0).lostShards }, [[1], [1]])
        expectEqual([0, 1].map(cluster.readiness), ["ready\n", "not ready: the other shards refuse its shard\n"])
    }

    @Test func theDashboardNamesNoKeyOfARefusedScript() throws {
        let cluster = try MiniCluster.serving(shards: 2) { $0.server.listeners.http = ClientAddress(text: "0.0.0.0:7401") }
        cluster.skip(milliseconds: 2_000)
        #expect(ShardedClient(cluster)(#"EVAL "return redis.call('incr','hidden:2')" 1 hidden:1"#).contains("kvctl shard pin"))
        cluster.skip(milliseconds: 2_000)
        let page = Console(cluster, on: 0).get("/cluster.json")
        #expect(page.contains("script-refused") && !page.contains("hidden"), "\(page)")
        let details = cluster.machines[0].node?.components.health.assessment.findings.map(\.detail) ?? []
        #expect(details.contains { $0.contains("need one tag: kvctl shard pin") && $0.contains("hidden") })
    }

    // MARK: maxclients

    private static let full = "-ERR max number of clients reached"

    @Test func anOperatorGetsIntoAFullNode() throws {
        let cluster = try start(1, reserve: 4)
        let leaked = ShardedClient(cluster)
        expectEqual(leaked("CONFIG SET maxclients 1"), "+OK")
        let (application, admin) = (ShardedClient(cluster), ShardedClient(cluster))
        expectEqual(application("AUTH default any", "DBSIZE", "SET a 1"), "+OK :0 \(Self.full)")
        #expect(isClosed(application) && admin("INFO stats").contains("rejected_connections:1"))
        expectEqual(findings(cluster), ["client-limit"])
        expectEqual(admin("CLIENT KILL ID \(leaked.id.rawValue)"), ":1")
        expectEqual(findings(cluster), [])
        expectEqual(ShardedClient(cluster)("GET a"), "$-1")
        expectEqual(admin("GET a"), Self.full)
    }

    @Test func aConnectionAboveTheLimitTakesAFreePlace() throws {
        let cluster = try start(1, reserve: 4)
        let first = ShardedClient(cluster)
        expectEqual(first("CONFIG SET maxclients 1"), "+OK")
        let (active, silent) = (ShardedClient(cluster), ShardedClient(cluster))
        expectEqual(active("CLIENT KILL ID \(first.id.rawValue)"), ":1")
        expectEqual(active("SET a 1"), "+OK")
        expectEqual(findings(cluster), ["client-limit"])
        expectEqual(active("CONFIG SET maxclients 2"), "+OK")
        cluster.skip(milliseconds: 2_000)
        expectEqual(silent("GET a"), "1")
        expectEqual(ShardedClient(cluster)("GET a"), Self.full)
    }

    @Test func connectionsCannotHoldTheReserve() throws {
        let cluster = try start(1, reserve: 4)
        expectEqual(ShardedClient(cluster)("CONFIG SET maxclients 1"), "+OK")
        let extra = (0..<3).map { _ in ShardedClient(cluster) }
        expectEqual([extra[0](), extra[1](), extra[2]("DBSIZE")], [Self.full, "", ":0"])
        cluster.skip(milliseconds: 2_000)
        expectEqual([extra[1](), extra[2]()], [Self.full, ""])
        cluster.skip(milliseconds: 9_000)
        expectEqual(extra[2](), Self.full)
        #expect(extra.allSatisfy(isClosed))
    }
}
