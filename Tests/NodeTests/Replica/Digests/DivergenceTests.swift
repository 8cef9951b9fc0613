import Base
import Consensus
import Database
import Node
import Storage
import Structures
import Testing

@testable import NodeTestSupport
@testable import TestSupport

/// Replicas compare digests through the log. One that disagrees with the majority stops serving and resyncs.
@Suite struct DivergenceTests {
    private func cluster(_ nodes: UInt32) throws -> (cluster: MiniCluster, leader: Int) {
        let cluster = try MiniCluster(nodes) { $0.digestCheckInterval = .milliseconds(500) }
        let leader = cluster.elect()
        try #require(leader >= 0)
        expectEqual(cluster.ask("SET key value", cluster.machines[leader], milliseconds: 100), "+OK\r\n")
        return (cluster, leader)
    }

    /// Adds a key to one replica, and makes it write a state file with that key.
    private func corrupt(_ machine: MiniCluster.Machine, key: StaticString = "stray", _ cluster: MiniCluster) throws {
        try #require(machine.node?.machine.corrupt(key: ByteView(key), database: 0) == true)
        expectEqual(cluster.ask("SAVE", machine), "+OK\r\n")
    }

    private func run(_ cluster: MiniCluster, until isDone: () -> Bool) throws {
        for _ in 0..<5_000 where !isDone() { cluster.run(milliseconds: 1) }
        try #require(isDone())
    }

    private func holdStateFiles(_ cluster: MiniCluster) {
        cluster.holds = { _, action in
            switch action {
            case .extend, .publish: true
            default: false
            }
        }
    }

    private func expectRepaired(_ machine: MiniCluster.Machine, _ cluster: MiniCluster) throws {
        try run(cluster) { machine.node?.stateFilesInstalled == 1 }
        expectEqual(cluster.ask("MGET key stray", machine, milliseconds: 600), "*2\r\n$5\r\nvalue\r\n$-1\r\n")
        expectEqual(cluster.ask("SET other 1", machine), "+OK\r\n")
        let info = cluster.ask("INFO", machine, milliseconds: 100)
        #expect(info.contains("diverged:0\r\n") && info.contains("storage_warning:\r\n"))
        try run(cluster) { cluster.machines.allSatisfy { $0.node?.machine.appliedIndex == machine.node?.machine.appliedIndex } }
        #expect(cluster.machines.allSatisfy { $0.node?.machine.digest() == machine.node?.machine.digest() })
    }

    @Test func equalReplicasRaiseNoAlarmAndIdleOnesCheckLessOften() throws {
        let (cluster, _) = try cluster(3)
        cluster.run(milliseconds: 2_500)
        for machine in cluster.machines {
            let info = cluster.ask("INFO coracle", machine, milliseconds: 1)
            #expect(info.contains("digest_checks:1\r\n") && info.contains("digest_mismatches:0\r\n"))
        }
        cluster.run(milliseconds: 2_000)
        #expect(cluster.ask("INFO coracle", cluster.machines[0]).contains("digest_checks:2\r\n"))
    }

    @Test(arguments: [false, true]) func divergedReplicaStopsServingAndResyncs(isLeader: Bool) throws {
        let (cluster, leader) = try cluster(3)
        let victim = cluster.machines[isLeader ? leader : (leader + 1) % 3]
        let other = cluster.machines[(leader + 2) % 3]
        try corrupt(victim, cluster)
        holdStateFiles(cluster)
        try run(cluster) { victim.node?.isDiverged == true }
        #expect(cluster.ask("GET stray", victim).hasPrefix("-LOADING this node's data diverged"))
        #expect(cluster.ask("SET key lost", victim).hasPrefix("-LOADING "))
        let info = cluster.ask("INFO", victim)
        #expect(info.contains("diverged:1\r\n") && info.contains("storage_warning:this node's data has diverged"))
        expectEqual(victim.node?.raft.role, .follower)
        expectEqual(cluster.ask("SET more 1", other), "+OK\r\n")
        #expect(other.lines.contains { $0.hasPrefix("node \(victim.id) has diverged") })
        cluster.holds = { _, _ in false }
        try expectRepaired(victim, cluster)
        expectEqual(cluster.machines.count { $0.node?.stateFilesInstalled == 0 }, 2)
    }

    @Test func restartNeitherServesNorRestoresDivergedState() throws {
        let (cluster, leader) = try cluster(3)
        let index = (leader + 1) % 3
        let victim = cluster.machines[index]
        try corrupt(victim, cluster)
        holdStateFiles(cluster)
        try run(cluster) { victim.node?.isDiverged == true }
        cluster.crash(index)
        try cluster.start(victim)
        expectEqual(victim.node?.isDiverged, true)
        #expect(cluster.ask("GET stray", victim).hasPrefix("-LOADING "))
        cluster.holds = { _, _ in false }
        try expectRepaired(victim, cluster)
        cluster.crash(index)
        try cluster.start(victim)
        expectEqual(victim.node?.isDiverged, false)
        expectEqual(cluster.ask("EXISTS key stray", victim, milliseconds: 1_500), ":1\r\n")
    }

    @Test func divergedReplicaStillCompletesQuorum() throws {
        let (cluster, leader) = try cluster(3)
        let victim = cluster.machines[(leader + 1) % 3]
        try corrupt(victim, cluster)
        holdStateFiles(cluster)
        try run(cluster) { victim.node?.isDiverged == true }
        cluster.crash((leader + 2) % 3)
        expectEqual(cluster.ask("SET more 1", cluster.machines[leader], milliseconds: 300), "+OK\r\n")
        cluster.holds = { _, _ in false }
        try run(cluster) { victim.node?.isDiverged == false }
        expectEqual(cluster.ask("EXISTS key more stray", victim), ":2\r\n")
    }

    @Test func withoutMajorityNothingIsDiscarded() throws {
        let (cluster, _) = try cluster(3)
        try corrupt(cluster.machines[0], key: "one", cluster)
        try corrupt(cluster.machines[1], key: "two", cluster)
        cluster.run(milliseconds: 2_000)
        for machine in cluster.machines {
            let info = cluster.ask("INFO", machine)
            #expect(info.contains("digest_conflict:1\r\n") && info.contains("storage_warning:replicas disagree"))
            #expect(machine.node?.isResyncing == false && machine.node?.stateFilesInstalled == 0)
        }
        expectEqual(cluster.ask("EXISTS one key", cluster.machines[0]), ":2\r\n")
    }

    @Test func learnersAndRepeatedReportsMakeNoMajority() {
        let (index, good, bad) = (LogIndex(7), Digest(high: 1), Digest(high: 2))
        var tally = DigestTally(id: NodeID(1))
        tally.begin(index: index, voters: [NodeID(1), NodeID(2), NodeID(3)])
        #expect(tally.report(bad, of: NodeID(2), index: index).isEmpty)
        #expect(tally.report(bad, of: NodeID(2), index: index).isEmpty)
        #expect(tally.report(bad, of: NodeID(4), index: index).isEmpty)
        #expect(tally.report(bad, of: NodeID(3), index: LogIndex(6)).isEmpty)
        #expect(tally.report(good, of: NodeID(1), index: index).count == 1 && tally.conflict != nil)
        expectEqual(
            tally.report(good, of: NodeID(3), index: index),
            [
                .peerDiverged(NodeID(2), index), .peerDiverged(NodeID(4), index), .confirmed(index),
            ])
        #expect(tally.conflict == nil)
    }
}
