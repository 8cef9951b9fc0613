import Base
import Consensus
import Database
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Nodes that restart with lost data, and how their peers detect it.
@Suite struct DataLossTests {
    enum Loss: CaseIterable { case emptied, olderRun, olderMoment, tail }

    /// A cluster in which only the leader and the follower `forgetful` have the last write; `other` is partitioned.
    private func cluster(_ loss: Loss) throws -> (MiniCluster, leader: Int, forgetful: Int, other: Int) {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let (forgetful, other) = ((leader + 1) % 3, (leader + 2) % 3)
        let client = cluster.connect(cluster.machines[leader])
        cluster.send("SET a 1\r\n", client, cluster.machines[leader])
        cluster.run(milliseconds: 200)
        let machine = cluster.machines[forgetful]
        var kept = machine.disk.files
        if loss == .olderRun {
            cluster.crash(forgetful)
            try cluster.start(machine)
            cluster.run(milliseconds: 200)
        }
        cluster.silent.insert(other)
        cluster.run(milliseconds: 200)
        if loss == .tail { kept = machine.disk.files }
        cluster.send("SET a 2\r\n", client, cluster.machines[leader])
        cluster.run(milliseconds: 20)
        #expect(cluster.take(client, cluster.machines[leader]).hasSuffix("+OK\r\n"))
        cluster.crash(forgetful)
        machine.disk.files = loss == .emptied ? [:] : kept
        return (cluster, leader, forgetful, other)
    }

    @Test(.long, arguments: Loss.allCases) func aNodeThatLostAnAcknowledgedWriteDoesNotVote(loss: Loss) throws {
        let (cluster, leader, forgetful, other) = try cluster(loss)
        let machine = cluster.machines[forgetful]
        cluster.run(milliseconds: 10)
        try cluster.start(machine)
        cluster.run(milliseconds: 100)
        expectEqual(machine.node?.raft.isResyncing, true)
        #expect(machine.lines.contains { $0.contains("reports that this node lost data") })
        let client = cluster.connect(machine)
        cluster.run(milliseconds: 5_000)
        cluster.send("GET a\r\nSET a 3\r\nPING\r\n", client, machine)
        cluster.run(milliseconds: 10)
        let answers = cluster.take(client, machine)
        #expect(answers.hasPrefix("-LOADING this node lost data") && answers.hasSuffix("+PONG\r\n") && !answers.contains("OK"))

        // The only node that has the write crashes, and the node that never had it reconnects.
        cluster.crash(leader)
        cluster.silent.remove(other)
        cluster.run(milliseconds: 5_000)
        #expect(cluster.leader == nil, "two nodes that lack the write can't elect a leader")
        // A restart doesn't change that, because the data loss is recorded on disk.
        cluster.crash(forgetful)
        try cluster.start(machine)
        cluster.run(milliseconds: 3_000)
        #expect(cluster.leader == nil && machine.node?.raft.isResyncing == true)

        try cluster.start(cluster.machines[leader])
        #expect(cluster.elect() >= 0)
        cluster.run(milliseconds: 1_000)
        for machine in cluster.machines {
            expectEqual(machine.node?.raft.isResyncing, false)
            let reader = cluster.connect(machine)
            cluster.send("GET a\r\n", reader, machine)
            cluster.run(milliseconds: 20)
            expectEqual(cluster.take(reader, machine), "$1\r\n2\r\n")
        }
        expectEqual(Set(cluster.machines.compactMap { $0.node?.machine.digest().high }).count, 1)
    }

    /// The third node knows a later incarnation than the restored copy does. No leader is elected until the node with the write
    /// is back.
    @Test func aStaleCopyDoesNotVoteIfAPeerKnowsALaterIncarnation() throws {
        let (cluster, leader, forgetful, other) = try cluster(.olderRun)
        cluster.run(milliseconds: 1_500)
        cluster.crash(leader)
        cluster.silent.remove(other)
        try cluster.start(cluster.machines[forgetful])
        cluster.run(milliseconds: 5_000)
        #expect(cluster.leader == nil && cluster.machines[forgetful].node?.raft.isResyncing == true)
        try cluster.start(cluster.machines[leader])
        cluster.run(milliseconds: 3_000)
        #expect(cluster.machines.allSatisfy { $0.exit == nil && $0.node?.raft.isResyncing == false })
        let reader = cluster.connect(cluster.machines[forgetful])
        cluster.send("GET a\r\n", reader, cluster.machines[forgetful])
        cluster.run(milliseconds: 50)
        expectEqual(cluster.take(reader, cluster.machines[forgetful]), "$1\r\n2\r\n")
    }

    /// No running node can detect the loss. The node that has the write keeps its data, logs an error and exits; the others
    /// continue.
    @Test(arguments: [Loss.olderMoment, .tail]) func aNodeWithAWriteThatTheQuorumLostExitsWithAnError(loss: Loss) throws {
        let (cluster, leader, forgetful, other) = try cluster(loss)
        cluster.run(milliseconds: 1_500)
        cluster.crash(leader)
        cluster.silent.remove(other)
        try cluster.start(cluster.machines[forgetful])
        cluster.run(milliseconds: 5_000)
        let writer = cluster.connect(cluster.machines[other])
        cluster.send("SET b 1\r\n", writer, cluster.machines[other])
        cluster.run(milliseconds: 50)
        expectEqual(cluster.take(writer, cluster.machines[other]), "+OK\r\n")

        try cluster.start(cluster.machines[leader])
        cluster.run(milliseconds: 1_000)
        expectEqual(cluster.machines[leader].exit, 1)
        #expect(cluster.machines[leader].lines.contains { $0.contains("have lost acknowledged writes") })
        cluster.send("INCR b\r\n", writer, cluster.machines[other])
        cluster.run(milliseconds: 2_000)
        expectEqual(cluster.take(writer, cluster.machines[other]), ":2\r\n")
    }

    /// An operator deleted the log segments to free disk space, so the entries after the state file are missing.
    @Test(arguments: [1, 2]) func aMissingLogCountsAsDataLoss(count: Int) throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        for machine in cluster.machines {
            let client = cluster.connect(machine)
            cluster.send("SET a\(machine.id) 1\r\nSAVE\r\n", client, machine)
            cluster.run(milliseconds: 500)
            expectEqual(cluster.take(client, machine), "+OK\r\n+OK\r\n")
        }
        let client = cluster.connect(cluster.machines[leader])
        cluster.send("SET b 1\r\n", client, cluster.machines[leader])
        cluster.run(milliseconds: 100)
        let without = (1...count).map { (leader + $0) % 3 }
        for index in without {
            cluster.crash(index)
            let disk = cluster.machines[index].disk
            for name in disk.files.keys where name.text.hasPrefix("log-") { disk.files[name] = nil }
        }
        if count == 2 { cluster.crash(leader) }
        for index in without { try cluster.start(cluster.machines[index]) }
        cluster.run(milliseconds: 6_000)
        let machine = cluster.machines[without[0]]
        #expect(machine.lines.contains { $0.contains("its log is missing") })
        expectEqual(machine.node?.raft.isResyncing, count == 2)
        expectEqual(cluster.leader == nil, count == 2)
        let reader = cluster.connect(machine)
        cluster.send("DBSIZE\r\n", reader, machine)
        cluster.run(milliseconds: 20)
        #expect(cluster.take(reader, machine).hasPrefix(count == 2 ? "-LOADING" : ":4"))
    }

    /// The peers have compacted their logs, so the resync uses a state file.
    @Test func anEmptiedNodeResyncsUnderLoad() throws {
        let cluster = try MiniCluster(3) { options in
            options.log.segmentBytes = 1 << 16
            options.stateFiles.logBytesMin = 1 << 15
            options.stateFiles.tailBytes = 0
        }
        let leader = cluster.elect()
        try #require(leader >= 0)
        let writer = cluster.connect(cluster.machines[leader])
        func write(_ range: ClosedRange<Int>) {
            for number in range {
                cluster.send("SET key\(number) \(String(repeating: "v", count: 300))\r\n", writer, cluster.machines[leader])
                cluster.run(milliseconds: 1)
            }
        }
        write(1...600)
        let emptied = (leader + 1) % 3
        let before = try #require(cluster.machines[emptied].node?.incarnation)
        cluster.crash(emptied)
        cluster.machines[emptied].disk.files = [:]
        try cluster.start(cluster.machines[emptied])
        write(601...900)
        cluster.run(milliseconds: 500)
        let node = try #require(cluster.machines[emptied].node)
        #expect(!node.raft.isResyncing && node.incarnation > before && node.stateFilesInstalled == 1)
        // It counts towards the quorum again: writes continue when another node crashes.
        cluster.crash((leader + 2) % 3)
        write(901...910)
        cluster.run(milliseconds: 100)
        let reader = cluster.connect(cluster.machines[emptied])
        cluster.send("DBSIZE\r\n", reader, cluster.machines[emptied])
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(reader, cluster.machines[emptied]), ":910\r\n")
    }

    /// The second process may have an empty or a copied directory. The first process keeps the id while it is alive.
    @Test func aSecondProcessWithTheIDOfALiveNodeIsRefused() throws {
        let cluster = try MiniCluster(3)
        try #require(cluster.elect() >= 0)
        let (machine, third) = (cluster.machines[0], cluster.machines[2])
        let run = try #require(third.node?.incarnation)
        let hello = ByteBuffer()
        PeerHello(
            clusterID: cluster.clusterID, sender: third.id, receiver: machine.id, incarnation: Incarnation(run.rawValue + 5),
            release: .current
        )
        .encodeFrame(into: hello)
        let link = PeerLinkID(900)
        machine.node?.handle(.peerAccepted(link, address: "10.0.0.9:1"), now: cluster.now, into: &machine.effects)
        machine.node?.handle(.peerBytes(link, hello.view), now: cluster.now, into: &machine.effects)
        expectEqual(machine.effects.closePeers, [link])
        #expect(machine.effects.log.contains { $0.message.contains("node 3 is already connected, as incarnation \(run)") })
        machine.node?.handle(.peerClosed(link), now: cluster.now, into: &machine.effects)
        machine.effects.closePeers.removeAll()
        cluster.run(milliseconds: 500)
        #expect(third.exit == nil)
    }

    /// Otherwise that incarnation would never be checked for data loss again.
    @Test(arguments: [PeerFrameType.refusal, .keepalive]) func anIncarnationThatRefusesTheHelloIsNotRemembered(
        type: PeerFrameType
    )
        throws
    {
        let cluster = try MiniCluster(3)
        try #require(cluster.elect() >= 0)
        let (machine, third) = (cluster.machines[0], cluster.machines[2])
        let run = try #require(third.node?.incarnation)
        let next = Incarnation(run.rawValue + 5)
        cluster.crash(2)
        cluster.run(milliseconds: 1_000)
        let frames = ByteBuffer()
        PeerHello(clusterID: cluster.clusterID, sender: third.id, receiver: machine.id, incarnation: next, release: .current)
            .encodeFrame(into: frames)
        PeerFrame.end(PeerFrame.begin(type, group: .first, colour: .none, in: frames), in: frames)
        let link = PeerLinkID(900)
        machine.node?.handle(.peerAccepted(link, address: "10.0.0.3:1"), now: cluster.now, into: &machine.effects)
        machine.node?.handle(.peerBytes(link, frames.view), now: cluster.now, into: &machine.effects)
        expectEqual(machine.node?.components.replication.transport.peers.last?.incarnation, next)
        expectEqual(
            machine.node?.components.replication.transport.peers.last?.knownState.incarnation, type == .refusal ? run : next)
    }

    @Test func nodesWithOnlyDamagedFilesDoNotStartAnEmptyCluster() throws {
        let cluster = try MiniCluster(3) { $0.damagedFiles = "damaged" }
        expectEqual(cluster.elect(), -1)
        cluster.run(milliseconds: 100)
        #expect(cluster.ask("GET key", cluster.machines[0]).hasPrefix("-LOADING"))
    }

    /// The clock was set back between two starts. An incarnation number must still never be reused.
    @Test(arguments: [false, true]) func aNodeWithAStaleIncarnationExitsAndRestartsWithANewOne(isSameNumber: Bool) throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        let machine = cluster.machines[(leader + 1) % 3]
        let before = try #require(machine.node?.incarnation)
        cluster.run(milliseconds: 200)
        cluster.crash((leader + 1) % 3)
        machine.disk.files = [:]
        let wall = cluster.now.wall
        cluster.now.wall = WallTime(microseconds: isSameNumber ? Int64(before.rawValue) * 1_000 : 1_000_000_000)
        try cluster.start(machine)
        cluster.run(milliseconds: 100)
        expectEqual(machine.exit, 1)
        cluster.crash((leader + 1) % 3)
        try cluster.start(machine)
        cluster.now.wall = wall
        cluster.run(milliseconds: 1_000)
        let node = try #require(machine.node)
        #expect(node.incarnation > before && !node.raft.isResyncing)
    }

    @Test func nodesWithDifferentCommandSemanticsRefuseEachOther() throws {
        let cluster = try MiniCluster(3)
        try #require(cluster.elect() >= 0)
        cluster.run(milliseconds: 100)
        cluster.crash(2)
        cluster.configure = { $0.release = Release(name: "9.9", semantics: Release.current.semantics.map { $0 ^ 1 }) }
        try cluster.start(cluster.machines[2])
        cluster.run(milliseconds: 1_000)
        #expect(cluster.machines[2].node?.raft.leader == nil && cluster.leader != nil)
        for machine in cluster.machines {
            #expect(machine.lines.contains { $0.contains("executes commands differently from release") })
        }
    }

    /// A silent network failure, like a pulled cable: nothing arrives, and no connection is closed.
    @Test func aSilentLinkIsClosedOnBothSidesAndOpenedAgain() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        try #require(leader >= 0)
        cluster.run(milliseconds: 300)
        let cut = (leader + 1) % 3
        cluster.silent = [cut]
        cluster.run(milliseconds: 3_000)
        for machine in cluster.machines {
            #expect(machine.lines.contains { $0.contains("received nothing for") })
        }
        cluster.silent = []
        cluster.run(milliseconds: 1_500)
        #expect(cluster.machines[cut].node?.raft.leader != nil)
        let client = cluster.connect(cluster.machines[cut])
        cluster.send("SET a 1\r\n", client, cluster.machines[cut])
        cluster.run(milliseconds: 20)
        expectEqual(cluster.take(client, cluster.machines[cut]), "+OK\r\n")
    }
}
