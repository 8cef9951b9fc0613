import Base
import RESP
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Three shards of one node each. The keys `b` and `f` belong to shard 0, `c` and `g` to shard 1, and `a` and `d` to shard 2.
/// The first of several concurrent writes is sent alone, and the others wait for it.
@Suite struct WriteGroupTests {
    private let cluster: MiniCluster

    init() throws {
        cluster = try .serving(shards: 3) { $0.limits.ungroupedWritesMax = 1 }
        cluster.skip(milliseconds: 1_500)
    }

    private func state(_ index: Int) -> StateMachine { cluster.machines[index].node!.machine }
    private var entryCount: UInt64 { (0..<3).reduce(0) { $0 + state($1).appliedIndex.rawValue } }

    @Test(arguments: 0..<3) func eachWriteOfAGroupGetsItsOwnReply(origin: Int) {
        let commands: [String] = [
            "MSET b 0 a 0", "MSET b 1 c 1", "MSET c 2 a 2", "DEL c a d", "UNLINK c f", "MSET f 3 g 3", "MSET b 4 c",
        ]
        expectLines(
            cluster.sendAtOnce(commands, on: origin).map { $0() }, "+OK", "+OK", "+OK", ":2", ":0", "+OK", "-ERR wrong number…")
        expectEqual(cluster.call("MGET b c a f g"), "*5 1 $-1 $-1 3 3")
        expectEqual(cluster.groupCounts(on: origin), [1, 0])
        #expect((0..<3).allSatisfy { state($0).areTransactionsIdle })
    }

    @Test func groupTakesTheEntriesOfOneTransaction() {
        let clients: [ShardedClient] = cluster.connect(50)
        let before: UInt64 = entryCount
        cluster.sendAtOnce((0..<50).map { "MSET {b}\($0) 1 {c}\($0) 1 {a}\($0) 1" }, from: clients)
        cluster.run(milliseconds: 5)
        #expect(entryCount - before <= 24)
        #expect(clients.allSatisfy { $0() == "+OK" })
        expectEqual((0..<3).map { state($0).keyCount(0) }, [50, 50, 50])
        expectLines([clients[0]("INFO commandstats")], "…cmdstat_mset:calls=50,…")
    }

    @Test func originsShardCoordinatesAGroupWithoutItsKeys() {
        expectEqual(cluster.sendAtOnce(["MSET c 0 a 0", "MSET c 1 a 1", "DEL a g"]).map { $0() }, ["+OK", "+OK", ":1"])
        #expect(state(0).execution.local.statistics.transactionsCommitted == 1)
    }

    @Test func databasesAndUsersGetGroupsOfTheirOwn() {
        expectEqual(cluster.call("ACL SETUSER u on nopass ~[fg] +@all"), "+OK")
        let clients: [ShardedClient] = cluster.connect(4)
        expectEqual([clients[1]("AUTH u x"), clients[2]("SELECT 1")], ["+OK", "+OK"])
        cluster.sendAtOnce(["MSET b 0 a 0", "MSET f 1 g 1", "MSET b 2 a 2", "MSET b 3 a 3"], from: clients)
        expectEqual(clients.map { $0() }, ["+OK", "+OK", "+OK", "+OK"])
        expectEqual(cluster.call("MGET b a f g", "SELECT 1", "MGET b a f g"), "*4 3 3 1 1 +OK *4 2 2 $-1 $-1")
        expectEqual(cluster.groupCounts(), [3, 0])
    }

    @Test func heldWriteOfAClosedConnectionIsExecuted() {
        for client in cluster.sendAtOnce(["MSET b 0 a 0", "MSET f 1 g 1", "MSET c 2 d 2"]) { client.close() }
        cluster.run(milliseconds: 20)
        expectEqual(cluster.call("MGET b a f g c d"), "*6 0 0 1 1 2 2")
    }

    @Test func fullShardRefusesOnlyItsOwnWrites() {
        expectEqual(cluster.call("SETRANGE a 300000 x", "CONFIG SET maxmemory 250000"), ":300001 +OK")
        cluster.skip(milliseconds: 500)
        expectLines(cluster.sendAtOnce(["MSET b 0 c 0", "MSET b 1 d 1", "MSET f 2 g 2"]).map { $0() }, "+OK", "-OOM…", "+OK")
        expectEqual(cluster.call("MGET b d f g"), "*4 0 $-1 2 2")
        expectEqual(cluster.groupCounts(), [1, 1])
    }

    @Test func lockedKeyDelaysTheOtherWritesOnlyBriefly() {
        // This leaves `a` locked by an MSET whose home, shard 0, does not run.
        cluster.paused = [2]
        expectEqual(ShardedClient(cluster)("MSET b 1 a 1"), "")
        cluster.paused = [0]
        let clients: [ShardedClient] = cluster.sendAtOnce(["MSET c 0 d 0", "MSET c 2 a 2", "MSET g 3 d 3"], on: 1)
        expectEqual(clients.map { $0() }, ["+OK", "", ""])
        cluster.skip(milliseconds: 300)
        expectEqual(clients.map { $0() }, ["", "", "+OK"])
        cluster.paused = []
        expectEqual([clients[1](), cluster.call("MGET a c d")], ["+OK", "*3 2 2 3"])
        expectEqual(cluster.groupCounts(on: 1), [1, 1])
        #expect(state(1).execution.local.statistics.lockTimeouts == 0)
    }

    @Test func writeThatWaitsForAShardSoonStopsHoldingOthers() {
        let clients: [ShardedClient] = cluster.connect(2)
        cluster.paused = [2]
        expectEqual(clients[0]("MSET b 1 a 1"), "")
        cluster.sendAtOnce(["MSET f 1 g 1"], from: [clients[1]])
        cluster.run(milliseconds: 2)
        expectEqual(cluster.takeLines(clients[1].id, clients[1].machine), ["+OK"])
        expectEqual(cluster.groupCounts(), [0, 0])
    }

    @Test func groupKeepsTheWatchesOfItsClients() {
        let clients: [ShardedClient] = cluster.connect(3)
        expectEqual([clients[1]("WATCH f"), clients[2]("WATCH d")], ["+OK", "+OK"])
        cluster.sendAtOnce(["MSET b 0 a 0", "MSET b 1 c 1", "MSET f 2 g 2"], from: clients)
        expectEqual(clients.map { $0() }, ["+OK", "+OK", "+OK"])
        expectEqual(cluster.groupCounts(), [1, 0])
        expectEqual(clients[1]("MULTI", "INCR f", "EXEC"), "+OK +QUEUED *-1")
        expectEqual(clients[2]("MULTI", "INCR d", "EXEC"), "+OK +QUEUED *1 :1")
    }

    @Test func frozenSlotDelaysOnlyItsOwnWrite() throws {
        // The slot of `a` stays frozen, because its target does not run.
        cluster.paused = [1]
        let clients: [ShardedClient] = cluster.connect(3)
        #expect(cluster.call("KV.SHARD MOVE 15495 1 MAXPAUSE 60000", on: 2).hasPrefix(":"))
        let source: ShardState = try #require(state(2).shard)
        cluster.machines[2].node?.components.replication.proposer.propose(.moveStep, source.moves.move.id, 1 << 20, 1 << 20)
        cluster.run(milliseconds: 2)
        try #require(source.moves.move.phase == .sealed)
        cluster.sendAtOnce(["MSET b 0 d 0", "MSET b 1 a 1", "MSET f 2 d 2"], from: clients)
        expectEqual(clients.map { $0() }, ["+OK", "", "+OK"])
        cluster.paused = []
        cluster.run(milliseconds: 200)
        expectEqual([clients[1](), cluster.call("MGET b a")], ["+OK", "*2 1 1"])
    }
}

/// Two shards. The key `b` belongs to shard 0, and `a` to shard 1.
@Suite struct WriteGroupPeerTests {
    private func writes(_ count: Int) -> [String] { (0..<count).map { "MSET {b}\($0) 1 {a}\($0) 1" } }

    @Test(arguments: [8, 12]) func onlyABusyNodeHoldsWrites(count: Int) throws {
        let cluster: MiniCluster = try .serving(shards: 2)
        cluster.skip(milliseconds: 1_500)
        #expect(cluster.sendAtOnce(writes(count)).allSatisfy { $0() == "+OK" })
        expectEqual(cluster.groupCounts(), [count == 8 ? 0 : 1, 0])
    }

    @Test(.long) func writesOfAGroupExecuteOnceInAFailover() throws {
        let cluster: MiniCluster = try .serving(shards: 2, nodes: 3) { $0.limits.ungroupedWritesMax = 0 }
        cluster.skip(milliseconds: 1_500)
        let clients: [ShardedClient] = cluster.connect(3)
        cluster.sendAtOnce(writes(3), from: clients)
        cluster.run(milliseconds: 50)
        expectEqual(clients.map { $0() }, ["+OK", "+OK", "+OK"])
        cluster.paused = [try #require(cluster.indexOfLeader(in: 1))]
        cluster.sendAtOnce((0..<3).map { "DEL {b}\($0) {a}\($0)" }, from: clients)
        cluster.run(milliseconds: 30)
        try cluster.failOver(shard: 1)
        cluster.run(milliseconds: 200)
        expectEqual(clients.map { $0() }, [":2", ":2", ":2"])
    }
}

extension MiniCluster {
    /// Connections that have logged in, so that their next commands are dispatched on arrival.
    fileprivate func connect(_ count: Int, on index: Int = 0) -> [ShardedClient] {
        let clients: [ShardedClient] = (0..<count).map { _ in ShardedClient(self, on: index) }
        sendAtOnce(clients.map { _ in "ECHO x" }, from: clients)
        run(milliseconds: 5)
        for client in clients { expectEqual(takeLines(client.id, client.machine), ["x"]) }
        return clients
    }

    /// Each client sends one of the commands, in the same turn.
    fileprivate func sendAtOnce(_ commands: [String], from clients: [ShardedClient]) {
        for (client, command) in zip(clients, commands) { send(command + "\r\n", client.id, client.machine) }
    }

    fileprivate func sendAtOnce(_ commands: [String], on index: Int = 0) -> [ShardedClient] {
        let clients: [ShardedClient] = connect(commands.count, on: index)
        sendAtOnce(commands, from: clients)
        return clients
    }

    /// A node's groups, and those that were refused.
    fileprivate func groupCounts(on index: Int = 0) -> [UInt64] {
        let statistics: NodeStatistics = machines[index].node!.context.statistics
        return [statistics.writeGroups, statistics.writeGroupFallbacks]
    }
}
