import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Node N of each shard runs on machine N, in zone N.
@Suite struct LeaderSpreaderTests {
    private func cluster(shards: Int, _ edit: @escaping (inout NodeOptions) -> Void = { _ in }) throws -> MiniCluster {
        func configure(_ options: inout NodeOptions) {
            let number = options.id.rawValue % 10_000
            options.server.listeners.location = NodeLocation(machine: "machine\(number)", zone: "zone\(number)")
            options.leaders.delay = .milliseconds(2_500)
            edit(&options)
        }
        if shards > 1 { return try MiniCluster.serving(shards: shards, nodes: 3, configure: configure) }
        let cluster = try MiniCluster(3, configure: configure)
        _ = cluster.elect()
        cluster.skip(milliseconds: 500)
        return cluster
    }

    /// The machine of each shard's leader.
    private func leaders(_ cluster: MiniCluster) -> [Int] {
        cluster.machines.filter { $0.node?.raft.canServe == true }.map { Int($0.id.rawValue % 10_000) }
    }

    private func transfers(_ cluster: MiniCluster) -> Int {
        cluster.machines.flatMap(\.lines).count { $0.contains("transferring leadership") }
    }

    private func send(_ command: String, toMachines numbers: [Int], _ cluster: MiniCluster) {
        for index in cluster.machines.indices where numbers.contains(index % 3 + 1) {
            expectEqual(cluster.call(command, on: index), "+OK")
        }
    }

    private func gatherOnFirstMachine(_ cluster: MiniCluster) {
        send("KV.TRANSFER-LEADER DRAIN", toMachines: [2, 3], cluster)
        cluster.skip(milliseconds: 1_500)
        #expect(leaders(cluster).allSatisfy { $0 == 1 })
        send("KV.TRANSFER-LEADER UNDRAIN", toMachines: [2, 3], cluster)
    }

    @Test func leadersSpreadWithTheFewestTransfersAndThenStay() throws {
        let cluster = try cluster(shards: 4)
        gatherOnFirstMachine(cluster)
        let before = transfers(cluster)
        cluster.skip(milliseconds: 10_000)
        expectEqual(leaders(cluster).sorted(), [1, 1, 2, 3])
        expectEqual(transfers(cluster) - before, 2)
    }

    @Test(arguments: [false, true]) func aShardKeepsItsLeaderUntilItsMoveHasEnded(moves: Bool) throws {
        let cluster = try cluster(shards: 2)
        gatherOnFirstMachine(cluster)
        // The target commits nothing, so the move stays unfinished.
        cluster.holds = { machine, _ in machine.id.shard == ShardID(1) }
        if moves { #expect(ShardedClient(cluster, on: 0)("KV.SHARD MOVE 0 1").hasPrefix(":")) }
        cluster.skip(milliseconds: 3_200)
        expectEqual(cluster.machines[0].node?.raft.canServe, moves)
        cluster.holds = { _, _ in false }
        cluster.skip(milliseconds: 6_000)
        expectEqual(cluster.machines[0].node?.context.topology.slots.owner(ofSlot: 0), ShardID(moves ? 1 : 0))
        expectEqual(Set(leaders(cluster)).count, 2)
    }

    @Test(arguments: [2, 3]) func aTransferWithoutATargetAvoidsADrainedNode(drained: Int) throws {
        let cluster = try cluster(shards: 1)
        gatherOnFirstMachine(cluster)
        send("KV.TRANSFER-LEADER DRAIN", toMachines: [drained], cluster)
        cluster.skip(milliseconds: 600)
        let before = transfers(cluster)
        expectEqual(cluster.call("KV.TRANSFER-LEADER"), "+OK")
        cluster.skip(milliseconds: 2_000)
        expectEqual(leaders(cluster), [5 - drained])
        expectEqual(transfers(cluster) - before, 1)
    }

    @Test(arguments: [2, 3]) func anIdleNodeWhoseDiskIsStalledIsNotChosen(stalled: Int) throws {
        let cluster = try cluster(shards: 1)
        gatherOnFirstMachine(cluster)
        cluster.holds = { machine, _ in machine.id == NodeID(UInt32(stalled)) }
        _ = cluster.call("KV.STATUS", on: stalled - 1)
        cluster.skip(milliseconds: 3_000)
        send("KV.TRANSFER-LEADER DRAIN", toMachines: [1], cluster)
        cluster.skip(milliseconds: 400)
        expectEqual(leaders(cluster), [5 - stalled])
        expectEqual(cluster.machines[0].lines.last { $0.contains("transferring") }?.contains("to node \(5 - stalled),"), true)
    }

    @Test func itCanBeTurnedOffAndADrainStillWorks() throws {
        let cluster = try cluster(shards: 2) { $0.leaders.movesLeaders = false }
        gatherOnFirstMachine(cluster)
        cluster.skip(milliseconds: 5_000)
        expectEqual(leaders(cluster), [1, 1])
    }

    @Test func aDrainedMachineGetsNoLeaderUntilItIsUndrained() throws {
        let cluster = try cluster(shards: 3)
        send("KV.TRANSFER-LEADER DRAIN", toMachines: [1], cluster)
        #expect(cluster.call("INFO everything").contains("drained:1"))
        cluster.skip(milliseconds: 8_000)
        expectEqual(Set(leaders(cluster)), [2, 3])
        send("KV.TRANSFER-LEADER UNDRAIN", toMachines: [1], cluster)
        cluster.skip(milliseconds: 8_000)
        expectEqual(leaders(cluster).sorted(), [1, 2, 3])
    }

    @Test func aShardWhoseNodesAreAllDrainedKeepsItsLeader() throws {
        let cluster = try cluster(shards: 1)
        send("KV.TRANSFER-LEADER DRAIN", toMachines: [1, 2, 3], cluster)
        cluster.skip(milliseconds: 1_000)
        let before = transfers(cluster)
        cluster.skip(milliseconds: 4_000)
        expectEqual(transfers(cluster), before)
        expectEqual(cluster.call("SET k v"), "+OK")
    }

    @Test func anOperatorsChoiceLastsUntilTheNextElection() throws {
        let cluster = try cluster(shards: 1) { $0.leaders.zone = "zone2" }
        cluster.skip(milliseconds: 4_000)
        expectEqual(leaders(cluster), [2])
        expectEqual(cluster.call("KV.TRANSFER-LEADER 3", on: 1), "+OK")
        cluster.skip(milliseconds: 8_000)
        expectEqual(leaders(cluster), [3])
        cluster.crash(2)
        cluster.skip(milliseconds: 1_000)
        try cluster.start(cluster.machines[2])
        cluster.skip(milliseconds: 8_000)
        expectEqual(leaders(cluster), [2])
    }

    @Test func nodesThatEachPreferTheOthersZoneDoNotTakeTurns() throws {
        let cluster = try cluster(shards: 1) { $0.leaders.zone = "zone\($0.id.rawValue % 3 + 1)" }
        cluster.skip(milliseconds: 8_000)
        expectEqual(transfers(cluster), 0)
    }

    @Test func aLaggingNodeIsChosenOnlyOnceItHasCaughtUp() throws {
        let cluster = try cluster(shards: 1) { $0.leaders.zone = "zone2" }
        send("KV.TRANSFER-LEADER DRAIN", toMachines: [2, 3], cluster)
        cluster.skip(milliseconds: 1_500)
        send("KV.TRANSFER-LEADER UNDRAIN", toMachines: [2, 3], cluster)
        let before = transfers(cluster)
        cluster.holds = { machine, _ in machine.id == NodeID(2) }
        expectEqual(cluster.call("SET k v"), "+OK")
        cluster.skip(milliseconds: 4_500)
        expectEqual(transfers(cluster), before)
        cluster.holds = { _, _ in false }
        cluster.skip(milliseconds: 4_000)
        expectEqual(leaders(cluster), [2])
    }

    @Test func aNodeThatKeepsCrashingStopsGettingTheLeadership() throws {
        let cluster = try cluster(shards: 1) { $0.leaders.zone = "zone2" }
        var led: [Bool] = []
        for _ in 0..<6 {
            cluster.crash(1)
            cluster.skip(milliseconds: 1_000)
            try cluster.start(cluster.machines[1])
            cluster.skip(milliseconds: 4_500)
            led.append(leaders(cluster) == [2])
        }
        // Each of the other two nodes tries it once.
        #expect(led[0] && led.count { $0 } <= 2)
    }
}
