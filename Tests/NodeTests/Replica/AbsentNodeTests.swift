import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// When the elements that were popped for the clients of an unreachable node are requeued (docs/internals/blocking.md).
@Suite struct AbsentNodeTests {
    private func start(shards: Int = 1) throws -> (cluster: MiniCluster, leader: Int, other: Int) {
        func configure(_ options: inout NodeOptions) {
            (options.deliveryRequeueTimeout, options.raft.thrifty) = (.milliseconds(1_200), false)
        }
        if shards > 1 { return (try .serving(shards: shards, configure: configure), 0, 1) }
        let cluster = try MiniCluster(3, configure: configure)
        let leader: Int = cluster.elect()
        cluster.skip(milliseconds: 600)
        return (cluster, leader, (leader + 1) % 3)
    }

    /// Blocks a client that never reads its reply on the list `b`.
    private func block(_ cluster: MiniCluster, on index: Int) {
        let client = ShardedClient(cluster, on: index)
        cluster.deaf.insert(client.id.rawValue)
        client("BLPOP b 0")
    }

    /// The list `b` at each of these times, which count in milliseconds from now.
    private func lists(_ cluster: MiniCluster, on index: Int, at times: Int...) -> [String] {
        let start: Instant = cluster.now.instant
        return times.map { time in
            cluster.run(milliseconds: time - Int((cluster.now.instant - start).rawValue / 1_000_000))
            return cluster.call("LRANGE b 0 -1", on: index)
        }
    }

    @Test(arguments: [1, 2]) func anElementThatTheNodeMayHaveSentWaitsForTheRequeueTimeout(shards: Int) throws {
        let (cluster, leader, victim) = try start(shards: shards)
        for _ in 0..<3 { block(cluster, on: victim) }
        expectEqual(cluster.call("RPUSH b known", on: leader), ":1")
        cluster.crash(victim)
        cluster.send("RPUSH b unknown\r\n", cluster.connect(cluster.machines[leader]), cluster.machines[leader])
        expectEqual(
            lists(cluster, on: leader, at: 190, 205, 1_190, 1_205), ["*0", "*1 unknown", "*1 unknown", "*2 known unknown"])
        let lines: [String] = cluster.machines[leader].lines.filter { $0.hasSuffix("skipped") }
        expectLines(lines, "no link to node \(cluster.machines[victim].id): its blocked clients are skipped")
    }

    @Test func aNewLeaderCountsTheRequeueTimeoutFromItsElection() throws {
        let (cluster, old, _) = try start()
        expectEqual(cluster.call("RPUSH b a", on: old), ":1")
        block(cluster, on: old)
        cluster.crash(old)
        cluster.paused = [0, 1, 2]
        cluster.skip(milliseconds: 500)
        cluster.paused = []
        expectEqual(lists(cluster, on: cluster.elect(), at: 1_190, 1_205), ["*0", "*1 a"])
    }

    @Test func theClientsOfARemovedNodeAreDroppedAfterItsElementsAreRequeued() throws {
        let (cluster, leader, victim) = try start()
        expectEqual(ShardedClient(cluster, on: victim)("RPUSH b a", "WATCH k"), ":1 +OK")
        block(cluster, on: victim)
        block(cluster, on: victim)
        cluster.crash(victim)
        expectEqual(cluster.call("KV.MEMBER REMOVE \(victim + 1)", on: leader), "+OK")
        expectEqual(lists(cluster, on: leader, at: 1_180, 1_205), ["*0", "*1 a"])
        expectLines([cluster.call("INFO clients", on: leader)], "… total_watched_keys:1 …")
        cluster.skip(milliseconds: 510)
        expectLines([cluster.call("INFO clients", on: leader)], "… total_watched_keys:0 …")
    }

    @Test(arguments: [("WATCH k", 0), ("SUBSCRIBE c", 1), ("BLPOP b 0", 1)])
    func onlyANodeWithSubscribersOrBlockedClientsIsDeclaredAbsentUntilItRestarts(command: String, declarations: Int) throws {
        let (cluster, leader, victim) = try start()
        ShardedClient(cluster, on: victim)(command)
        cluster.crash(victim)
        cluster.skip(milliseconds: 1_000)
        expectEqual(cluster.machines.flatMap(\.lines).count { $0.hasSuffix("its blocked clients are skipped") }, declarations)
        try cluster.start(cluster.machines[victim])
        cluster.skip(milliseconds: 1_500)
        let worker = ShardedClient(cluster, on: victim)
        expectEqual(cluster.call("PUBSUB NUMSUB c", on: leader), "*2 c :0")
        expectEqual([worker("BLPOP b 0"), cluster.call("RPUSH b a", on: leader), worker()], ["", ":1", "*2 b a"])
    }

    /// Without the lease the node would have to ask through the log, which the stopped disks prevent.
    @Test func aNodeWithABlockedClientKeepsItsRightToSendAnElementAtOnce() throws {
        let (cluster, leader, follower) = try start()
        let worker = ShardedClient(cluster, on: follower)
        worker("BLPOP b 0")
        cluster.skip(milliseconds: 2_400)
        cluster.paused = [follower]
        expectEqual(cluster.call("RPUSH b a", on: leader), ":1")
        (cluster.paused, cluster.holds) = ([], { machine, _ in machine !== worker.machine })
        expectEqual(worker(), "*2 b a")
    }

    @Test(arguments: [false, true]) func aPausedNodeSendsAnElementOnlyIfItWasNotRequeued(isRequeued: Bool) throws {
        let (cluster, leader, victim) = try start()
        let worker = ShardedClient(cluster, on: victim)
        worker("BLPOP b 0")
        cluster.paused = [victim]
        expectEqual(cluster.call("RPUSH b a", on: leader), ":1")
        // After half of the requeue timeout, the node has to ask through the log.
        cluster.skip(milliseconds: isRequeued ? 2_500 : 650)
        cluster.paused = []
        cluster.skip(milliseconds: 2_500)
        expectEqual([worker(), cluster.call("LRANGE b 0 -1", on: leader)], isRequeued ? ["", "*1 a"] : ["*2 b a", "*0"])
        expectEqual(worker.machine.closed.contains(worker.id.rawValue), isRequeued)
    }

    @Test func aStoppingNodeSendsNoElementThatItsShutdownRequeues() throws {
        let console = try Console()
        console.expect("2> BLPOP b 0 =>")
        console.cluster.send("RPUSH b x y\r\nBLPOP b 0\r\n", ConnectionID(1), console.machine)
        console.report(.shutdownRequested)
        console.cluster.run(milliseconds: 20)
        console.expect("=> :2 (closed)\n2> => (closed)")
        try #require(console.machine.exit == 0)
        console.cluster.crash(0)
        try console.cluster.start(console.machine)
        expectEqual(console.cluster.call("LRANGE b 0 -1", on: console.cluster.elect()), "*2 x y")
    }
}
