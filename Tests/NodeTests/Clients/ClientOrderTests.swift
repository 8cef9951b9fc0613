import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// CLIENT KILL, PAUSE and UNPAUSE reach all nodes.
@Suite struct ClientOrderTests {
    private typealias Client = (String...) -> String

    private func start(shards: Int = 1, configure: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> MiniCluster {
        let cluster =
            try shards > 1
            ? MiniCluster.serving(shards: shards, nodes: 3, configure: configure) : MiniCluster(3, configure: configure)
        _ = cluster.elect()
        cluster.confirmsLogins = true
        cluster.skip(milliseconds: 2_000)
        return cluster
    }

    private func clients(of cluster: MiniCluster, _ first: String = "PING") -> [Client] {
        cluster.machines.indices.map { index in
            let client: Client = cluster.client(on: index)
            #expect(client(first).hasPrefix("+"))
            return client
        }
    }

    private func follower(of cluster: MiniCluster) -> Int { cluster.leader == 2 ? 1 : 2 }

    // MARK: CLIENT KILL

    @Test(arguments: [1, 2]) func killClosesAndCountsTheConnectionsOfAllNodes(shards: Int) throws {
        let cluster = try start(shards: shards)
        let admin: Client = cluster.client(on: cluster.machines.count - 1)
        expectEqual(admin("ACL SETUSER u on >p +@all"), "+OK")
        let (victims, others) = (clients(of: cluster, "AUTH u p"), clients(of: cluster))
        expectEqual(admin("CLIENT KILL USER u"), ":\(victims.count)")
        expectEqual(Set(victims.map { $0() }), ["closed"])
        expectEqual(Set(others.map { $0("PING") }), ["+PONG"])
        let silent: Client = cluster.client(on: 0)
        expectEqual(silent(), "")
        expectEqual(admin("CLIENT KILL TYPE normal"), ":\(others.count + 1)")
        expectEqual(Set((others + [silent]).map { $0() }), ["closed"])
        expectEqual(admin("CLIENT KILL TYPE normal SKIPME no"), ":1 closed")
    }

    @Test func aLocalAddressKeepsKillOnOneNode() throws {
        let cluster = try start()
        let all = clients(of: cluster)
        expectEqual(cluster.client(on: 0)("CLIENT KILL LADDR 127.0.0.1:7000"), ":1")
        expectEqual(all.map { $0() }, ["closed", "", ""])
    }

    @Test func aKillInATransactionCountsOnlyItsNode() throws {
        let cluster = try start()
        let (all, admin) = (clients(of: cluster), cluster.client(on: 0))
        expectEqual(admin("MULTI", "CLIENT KILL TYPE normal", "EXEC"), "+OK +QUEUED *1 :1")
        expectEqual(all.map { $0() } + [admin("PING")], ["closed", "closed", "closed", "+PONG"])
    }

    @Test func aReplayedKillSparesLaterConnections() throws {
        let cluster = try start()
        let index = follower(of: cluster)
        expectEqual(cluster.client(on: 0)("CLIENT KILL TYPE normal"), ":0")
        cluster.crash(index)
        try cluster.start(cluster.machines[index])
        let later: Client = cluster.client(on: index)
        let silent: Client = cluster.client(on: index)
        let first = later("DBSIZE")
        cluster.skip(milliseconds: 1_500)
        expectEqual(first + later(), ":0")
        expectEqual(cluster.client(on: 0)("CLIENT KILL TYPE pubsub"), ":0")
        expectEqual([later("PING"), silent("PING")], ["+PONG", "+PONG"])
    }

    /// With more orders than the state keeps, the node can't tell which connections were meant.
    @Test(arguments: [(false, 0), (true, 0), (true, 20)])
    func aNodeThatWasCutOffKillsBeforeItReads(isSkipped: Bool, laterOrders: Int) throws {
        let cluster = try start { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.tailBytes = 0
        }
        let (index, leader) = (follower(of: cluster), try #require(cluster.leader))
        let (victim, other, admin) = (cluster.client(on: index), cluster.client(on: index), cluster.client(on: leader))
        expectEqual([victim("CLIENT SETNAME victim"), other("PING")], ["+OK", "+PONG"])
        cluster.silent = [index]
        for peer in 0..<3 where peer != index { cluster.disconnect(peer, index) }
        expectEqual(admin("CLIENT KILL NAME victim"), ":0")
        for _ in 0..<laterOrders { expectEqual(admin("CLIENT UNPAUSE"), "+OK") }
        for _ in 0..<(isSkipped ? 3 : 0) {
            for _ in 0..<2 { expectEqual(admin("SET k \(String(repeating: "v", count: 50_000))"), "+OK") }
            expectEqual(cluster.ask("SAVE", cluster.machines[leader], milliseconds: 100), "+OK\r\n")
        }
        expectEqual(victim("EXISTS k"), "")
        cluster.silent = []
        cluster.skip(milliseconds: 2_500)
        expectEqual(cluster.machines[index].node?.stateFilesInstalled, isSkipped ? 1 : 0)
        expectEqual([victim(), other()], ["closed", laterOrders > 0 ? "closed" : ""])
    }

    @Test func aKillNamesTheShardOfANodeThatCanStillForwardReads() throws {
        let cluster = try start(shards: 2)
        let index = cluster.indexOfLeader(in: 1) == 5 ? 4 : 5
        for peer in 3...5 where peer != index {
            cluster.severed.append((min(peer, index), max(peer, index)))
            cluster.disconnect(peer, index)
        }
        let admin: Client = cluster.client(on: 0)
        expectEqual(admin("CLIENT KILL TYPE normal"), "")
        cluster.skip(milliseconds: 5_100)
        #expect(admin().hasPrefix("-ERR the change is committed, but these shards have not confirmed it: 1;"))
    }

    @Test func withoutAQuorumOrdersAreRefusedAndHaveNoEffect() throws {
        let cluster = try start()
        let (admin, other) = (cluster.client(on: 0), cluster.client(on: 0))
        expectEqual([admin("PING"), other("PING")], ["+PONG", "+PONG"])
        for index in [1, 2] { cluster.crash(index) }
        cluster.skip(milliseconds: 7_000)
        for command in ["CLIENT KILL TYPE normal", "CLIENT PAUSE 100000"] { #expect(admin(command).hasPrefix("-CLUSTERDOWN")) }
        expectEqual(other("PING"), "+PONG")
    }

    // MARK: CLIENT PAUSE

    @Test(arguments: [1, 2]) func pauseHoldsAllNodesUntilAnyOfThemEndsIt(shards: Int) throws {
        let cluster = try start(shards: shards)
        let (all, last) = (clients(of: cluster), cluster.machines.count - 1)
        expectEqual(cluster.client(on: last)("CLIENT PAUSE 100000 WRITE"), "+OK")
        expectEqual(Set(all.map { $0("GET a", "INCR a") }), ["$-1"])
        expectEqual(cluster.client(on: 1)("CLIENT PAUSE 10 ALL"), "+OK")
        let readers = cluster.machines.indices.map { cluster.client(on: $0) }
        expectEqual(Set(readers.map { $0("GET b") }), [""])
        expectEqual(cluster.client(on: 0)("CLIENT UNPAUSE"), "+OK")
        expectEqual(Set(readers.map { $0() }), ["$-1"])
        expectEqual(Set(all.map { $0() }), Set((1...all.count).map { ":\($0)" }))
    }

    /// The key belongs to shard 2, which the writer's node can't reach at first.
    @Test func theReplyWaitsForTheWritesThatOtherNodesHaveInFlight() throws {
        let cluster = try MiniCluster.serving(shards: 3)
        cluster.skip(milliseconds: 2_000)
        let (writer, admin) = (cluster.client(on: 1), cluster.client(on: 0))
        expectEqual(writer("PING"), "+PONG")
        cluster.severed = [(1, 2)]
        cluster.disconnect(1, 2)
        expectEqual([writer("SET a 1"), admin("CLIENT PAUSE 100000 WRITE", "GET a")], ["", ""])
        cluster.severed = []
        cluster.skip(milliseconds: 2_000)
        expectEqual([writer(), admin()], ["+OK", "+OK 1"])
    }

    @Test func aNodeThatDoesNotConfirmIsNamed() throws {
        let cluster = try start()
        let (index, leader) = (follower(of: cluster), try #require(cluster.leader))
        cluster.crash(index)
        let admin: Client = cluster.client(on: leader)
        expectEqual(admin("CLIENT PAUSE 100000 WRITE"), "")
        cluster.skip(milliseconds: 1_100)
        #expect(admin().hasPrefix("-ERR the pause has begun, but these nodes have not confirmed it: \(index + 1);"))
        expectEqual([cluster.client(on: leader)("INCR n"), admin("CLIENT UNPAUSE"), admin("GET n")], ["", "+OK", "1"])
    }

    @Test func aPauseSurvivesAFailoverAndARestartAndEndsOnTime() throws {
        let cluster = try start()
        let old = try #require(cluster.leader)
        let end = cluster.now.instant + .milliseconds(6_000)
        expectEqual(cluster.client(on: old)("CLIENT PAUSE 6000 WRITE"), "+OK")
        cluster.crash(old)
        cluster.skip(milliseconds: 2_000)
        try cluster.start(cluster.machines[old])
        cluster.skip(milliseconds: 2_000)
        let all = clients(of: cluster)
        expectEqual(all.map { $0("INCR n") }, ["", "", ""])
        cluster.skip(milliseconds: Int((end - cluster.now.instant).rawValue / 1_000_000) - 50)
        expectEqual(all.map { $0() }, ["", "", ""])
        cluster.run(milliseconds: 80)
        expectEqual(Set(all.map { $0() }), [":1", ":2", ":3"])
    }

    @Test func aPauseThatHasEndedDoesNotReturnWithARestart() throws {
        let cluster = try start()
        expectEqual(cluster.client(on: 0)("CLIENT PAUSE 20000"), "+OK")
        for index in 0..<3 { cluster.crash(index) }
        cluster.now.wall.microseconds += 30_000_000
        for machine in cluster.machines { try cluster.start(machine) }
        cluster.skip(milliseconds: 3_000)
        expectEqual(cluster.machines.indices.map { cluster.client(on: $0)("INCR n") }, [":1", ":2", ":3"])
    }

    @Test func keysNeitherExpireNorAreEvictedDuringAPause() throws {
        let cluster = try start()
        let admin: Client = cluster.client(on: 0)
        func storedKeys() -> Set<Int> { Set(cluster.machines.compactMap { $0.node?.machine.keyCount(0) }) }
        expectEqual(admin("SET brief 1 PX 100", "SET kept 1", "CLIENT PAUSE 100000 WRITE"), "+OK +OK +OK")
        cluster.skip(milliseconds: 500)
        expectEqual(admin("GET brief"), "$-1")
        expectEqual(admin("CONFIG SET maxmemory-policy allkeys-lru maxmemory 1"), "+OK")
        cluster.skip(milliseconds: 500)
        expectEqual(storedKeys(), [2])
        expectEqual(admin("CLIENT UNPAUSE"), "+OK")
        cluster.skip(milliseconds: 500)
        expectEqual(storedKeys(), [0])
    }

    @Test func aClientThatWaitsForSeveralShardsPopsOnlyAfterThePause() throws {
        let cluster = try MiniCluster.serving(shards: 2)
        cluster.skip(milliseconds: 2_000)
        let (waiter, admin) = (cluster.client(on: 0), cluster.client(on: 0))
        expectEqual(waiter("BLPOP a b 0"), "")
        expectEqual(admin("MULTI", "RPUSH b x", "CLIENT PAUSE 100000 WRITE", "EXEC"), "+OK +QUEUED +QUEUED *2 :1 +OK")
        cluster.skip(milliseconds: 1_500)
        expectEqual([waiter(), admin("LLEN b"), admin("CLIENT UNPAUSE")], ["", ":1", "+OK"])
        cluster.skip(milliseconds: 1_500)
        expectEqual(waiter(), "*2 b x")
    }

    @Test func aShardThatIsAddedDuringAPauseIsPaused() throws {
        let cluster = try MiniCluster(1, shards: 2) { options in
            let isNew = options.id.shard != .first
            (options.isNewShard, options.slots) = (isNew, isNew ? SlotMap(shardCount: 1).resized(to: 2) : nil)
            if !isNew { options.otherShards = [] }
        }
        cluster.skip(milliseconds: 1_500)
        expectEqual(cluster.call("CLIENT PAUSE 100000 WRITE", "KV.SHARD ENABLE"), "+OK +OK")
        cluster.skip(milliseconds: 3_000)
        expectEqual(cluster.call("KV.SHARD ADD 1"), "+OK")
        cluster.skip(milliseconds: 2_000)
        let writer: Client = cluster.client(on: 1)
        expectEqual([writer("INCR n"), cluster.call("CLIENT UNPAUSE"), writer()], ["", "+OK", ":1"])
    }

    @Test func atClusterVersion8TheyApplyToOneNode() throws {
        let cluster = try start { $0.release.heldVersion = .eighth }
        let (all, admin) = (clients(of: cluster), cluster.client(on: 0))
        expectEqual(admin("CLIENT PAUSE 100000 WRITE"), "+OK")
        expectEqual(all.map { $0("INCR n") }, ["", ":1", ":2"])
        expectEqual(admin("CLIENT KILL TYPE normal"), ":1")
        expectEqual(all.map { $0() }, ["closed", "", ""])
    }
}
