import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Adding and removing nodes in a running cluster.
@Suite struct MembershipTests {
    private func voters(_ machine: MiniCluster.Machine) -> [UInt32] {
        machine.node?.raft.configuration.voters.map(\.rawValue) ?? []
    }

    /// Adds a node and runs until it is a voter.
    private func add(_ cluster: MiniCluster) throws -> MiniCluster.Machine {
        let leader = cluster.elect()
        let id = cluster.machines.count + 1
        expectEqual(cluster.ask("KV.MEMBER ADD 10.0.0.\(id):7000", cluster.machines[leader]), ":\(id)\r\n")
        let machine = try cluster.join()
        cluster.run(milliseconds: 1_500)
        return machine
    }

    /// A voter that restarts as resyncing can't be readmitted if the quorum needs it.
    @Test func aSecondVoterThatCrashesAtTheEndOfItsResyncDoesNotStopTheCluster() throws {
        let cluster = try MiniCluster(1)
        let first = cluster.machines[cluster.elect()]
        expectEqual(cluster.ask("KV.MEMBER ADD 10.0.0.2:7000", first), ":2\r\n")
        let second = try cluster.join()
        var hasResynced = false
        cluster.holds = { machine, _ in
            guard machine === second, let log = machine.node?.components.replication.disk.log else { return false }
            if log.isResyncing { hasResynced = true }
            return hasResynced && !log.isResyncing
        }
        cluster.run(milliseconds: 1_500)
        try #require(hasResynced && !second.operations.isEmpty)
        cluster.crash(1)
        cluster.holds = { _, _ in false }
        try cluster.start(second)
        cluster.run(milliseconds: 3_000)
        expectEqual(cluster.ask("INCR n", second), ":1\r\n")
        expectEqual(voters(first), [1, 2])
    }

    @Test func anAddressTooLongToStoreDoesNotStopAChange() throws {
        let host = String(repeating: "h", count: 255)
        let cluster = try MiniCluster(3) { $0.server.listeners.announced.peer = ClientAddress(host: host, port: 7000) }
        let leader = cluster.elect()
        cluster.run(milliseconds: 500)
        expectEqual(cluster.ask("KV.MEMBER ADD 10.0.0.4:7000", cluster.machines[leader]), ":4\r\n")
    }

    @Test func aNewNodeCatchesUpAndBecomesAVoter() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        expectEqual(cluster.ask("SET a 1", cluster.machines[leader]), "+OK\r\n")
        let fourth = try add(cluster)
        for machine in cluster.machines { expectEqual(voters(machine), [1, 2, 3, 4]) }
        expectEqual(fourth.node?.raft.isResyncing, false)
        expectEqual(cluster.ask("GET a", fourth), "$1\r\n1\r\n")
        expectEqual(cluster.ask("INCR a", fourth), ":2\r\n")
        // The quorum is now three of four, so two nodes can't serve.
        cluster.silent = [0, 1]
        cluster.run(milliseconds: 2_000)
        #expect(cluster.machines[2].node?.raft.canServe == false && cluster.machines[3].node?.raft.canServe == false)
    }

    @Test(.long) func fromOneNodeToFiveAndBack() throws {
        let cluster = try MiniCluster(1)
        expectEqual(cluster.elect(), 0)
        for _ in 2...5 { _ = try add(cluster) }
        for machine in cluster.machines { expectEqual(voters(machine), [1, 2, 3, 4, 5]) }
        var number = 0
        for id in [1, 3, 5, 2] {
            for _ in 0..<5 {
                let leader = cluster.elect()
                number += 1
                expectEqual(cluster.ask("INCR n", cluster.machines[leader]), ":\(number)\r\n")
                let answer = cluster.ask("KV.MEMBER REMOVE \(id)", cluster.machines[leader], milliseconds: 100)
                if answer == "+OK\r\n" { break }
                #expect(answer.hasPrefix("-TRYAGAIN this node is transferring leadership to node"), "\(answer)")
            }
            cluster.run(milliseconds: 3_000)
            let machine = cluster.machines[id - 1]
            expectEqual(machine.exit, 0)
            #expect(machine.lines.contains { $0.contains("this node was removed from its cluster") })
            cluster.crash(id - 1)
        }
        expectEqual(cluster.elect(), 3)
        expectEqual(voters(cluster.machines[3]), [4])
        #expect(cluster.ask("GET n", cluster.machines[3]).hasSuffix("\(number)\r\n"))
        #expect(cluster.ask("KV.MEMBER REMOVE 4", cluster.machines[3]).hasPrefix("-ERR the last voter"))
    }

    /// The node's own log doesn't contain its removal. A node with a smaller id is normally dialled by its peers, which no longer
    /// do so.
    @Test(arguments: [1, 3]) func aNodeRemovedWhileDownExitsAfterItRestarts(id: Int) throws {
        let cluster = try MiniCluster(3)
        if cluster.elect() == id - 1 {
            _ = cluster.ask("KV.TRANSFER-LEADER", cluster.machines[id - 1])
            cluster.run(milliseconds: 500)
        }
        cluster.crash(id - 1)
        let leader = cluster.elect()
        expectEqual(cluster.ask("KV.MEMBER REMOVE \(id)", cluster.machines[leader]), "+OK\r\n")
        cluster.run(milliseconds: 500)
        let term = cluster.machines[leader].node?.raft.term
        let machine = cluster.machines[id - 1]
        try cluster.start(machine)
        cluster.run(milliseconds: 9_000)
        expectEqual(machine.exit, 0)
        expectEqual(cluster.machines[leader].node?.raft.term, term, "the removed node caused no election")
        expectEqual(cluster.ask("SET a 1", cluster.machines[leader]), "+OK\r\n")
    }

    /// All members in the node's log have since been removed. It knows the remaining member only from its start-up options.
    @Test func aRemovedLaggingNodeContactsItsInitialPeers() throws {
        let cluster = try MiniCluster(1) { $0.raft.appendBytesMax = 1 }
        _ = try add(cluster)
        for _ in 0..<50 { _ = cluster.ask("INCR n", cluster.machines[0]) }
        let third = try add(cluster)
        expectEqual(cluster.ask("KV.MEMBER ADD 10.0.0.4:7000", cluster.machines[0]), ":4\r\n")
        let fourth = try cluster.join()
        for _ in 0..<1_000 where fourth.node?.raft.peerIDs.count == 3 {
            cluster.now.instant = cluster.now.instant + .milliseconds(1)
            cluster.settle(rounds: 1)
        }
        cluster.silent = [3]
        try #require(fourth.node?.raft.peerIDs == [NodeID(1), NodeID(2)])
        expectEqual(cluster.ask("KV.TRANSFER-LEADER 3", cluster.machines[0], milliseconds: 500), "+OK\r\n")
        for id in [4, 2, 1] { expectEqual(cluster.ask("KV.MEMBER REMOVE \(id)", third, milliseconds: 500), "+OK\r\n") }
        for index in [0, 1] { cluster.crash(index) }
        cluster.silent = []
        cluster.run(milliseconds: 9_000)
        expectEqual(fourth.exit, 0)
        expectEqual(cluster.ask("INCR n", third), ":51\r\n")
    }

    /// The node was partitioned as leader, and its uncommitted log has grown longer than the committed one.
    @Test func aDeposedLeaderWithALongerLogAcceptsANewMember() throws {
        let cluster = try MiniCluster(3) { ($0.limits.batchBytesMax, $0.limits.entryBytesMax) = (64, 64) }
        let first = cluster.elect()
        let deposed = cluster.machines[first]
        let client = cluster.connect(deposed)
        cluster.send("SET n 0\r\n", client, deposed)
        cluster.run(milliseconds: 50)
        cluster.silent = [first]
        cluster.send(String(repeating: "DEL \(String(repeating: "-", count: 60))\r\n", count: 100), client, deposed)
        cluster.run(milliseconds: 100)
        cluster.crash(first)
        cluster.silent = []
        let fourth = try add(cluster)
        let second = cluster.elect()
        let third = 3 - first - second
        expectEqual(cluster.ask("KV.MEMBER REMOVE \(third + 1)", cluster.machines[second], milliseconds: 500), "+OK\r\n")
        for index in [second, third] { cluster.crash(index) }
        try cluster.start(deposed)
        try #require(try #require(deposed.node).raft.lastIndex > #require(fourth.node).raft.lastIndex)
        cluster.run(milliseconds: 5_000)
        expectEqual(cluster.ask("INCR n", deposed), ":1\r\n")
    }

    @Test(arguments: [true, false]) func anUnknownNodeBecomesAPeerOnlyIfItsHelloIsAccepted(isRefused: Bool) throws {
        let cluster = try MiniCluster(3)
        let machine = cluster.machines[cluster.elect()]
        for index in 0..<3 where cluster.machines[index] !== machine { cluster.crash(index) }
        cluster.run(milliseconds: 2_000)
        let (hello, link) = (ByteBuffer(), PeerLinkID(900))
        PeerHello(
            clusterID: cluster.clusterID, sender: NodeID(4), receiver: machine.id, incarnation: Incarnation(1),
            release: isRefused ? Release(name: "other", semantics: [0]) : .current, lastIndex: LogIndex(99)
        )
        .encodeFrame(into: hello)
        machine.node?.handle(.peerAccepted(link, address: "10.0.0.4:1"), now: cluster.now, into: &machine.effects)
        machine.node?.handle(.peerBytes(link, hello.view), now: cluster.now, into: &machine.effects)
        expectEqual(machine.node?.components.replication.transport.peers.count, isRefused ? 2 : 3)
    }

    /// The node was started alone before it was added, and has its own data.
    @Test(.long) func aNodeThatStartedItsOwnClusterCannotJoinWithItsData() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.machines[cluster.elect()]
        for number in 1...9 { expectEqual(cluster.ask("INCR n", leader), ":\(number)\r\n") }
        cluster.configure = { if $0.id == NodeID(4) { $0.members.removeAll { $0.id != NodeID(4) } } }
        let fourth = try cluster.join()
        cluster.run(milliseconds: 1_000)
        expectEqual(cluster.ask("SET x alone", fourth), "+OK\r\n")
        expectEqual(cluster.ask("KV.MEMBER ADD 10.0.0.4:7000", leader), ":4\r\n")
        cluster.run(milliseconds: 8_000)
        expectEqual(voters(leader), [1, 2, 3])
        #expect(
            (fourth.lines + leader.lines).contains {
                $0.contains("holds a cluster of its own") || $0.contains("started its own cluster")
            })
        cluster.crash(3)
        try cluster.start(fourth)
        cluster.run(milliseconds: 8_000)
        expectEqual(voters(leader), [1, 2, 3])
        // Empty the directory, as the log message advises.
        cluster.crash(3)
        fourth.disk.files = [:]
        cluster.configure = { _ in }
        try cluster.start(fourth)
        cluster.run(milliseconds: 8_000)
        expectEqual(voters(leader), [1, 2, 3, 4])
        expectEqual(cluster.ask("INCR n", fourth), ":10\r\n")
        expectEqual(cluster.ask("EXISTS x", fourth), ":0\r\n")
    }

    /// The leader joined later and is not in the node's start-up peer list.
    @Test(.long, arguments: [[1, 2, 3], [2, 3]] as [[UInt32]])
    func anEmptiedNodeResyncsFromAnUnknownLeader(peers: [UInt32]) throws {
        let cluster = try MiniCluster(3)
        let fourth = try add(cluster)
        for _ in 0..<9 where cluster.elect() != 3 {
            _ = cluster.ask("KV.TRANSFER-LEADER 4", cluster.machines[cluster.elect()], milliseconds: 300)
        }
        try #require(cluster.elect() == 3)
        expectEqual(cluster.ask("SET a 1", fourth), "+OK\r\n")
        let third = cluster.machines[2]
        cluster.crash(2)
        third.disk.files = [:]
        cluster.configure = { options in
            if options.id == NodeID(3) { options.members.removeAll { !peers.contains($0.id.rawValue) } }
        }
        try cluster.start(third)
        cluster.run(milliseconds: 9_000)
        expectEqual(third.node?.raft.isResyncing, false)
        expectEqual(third.node?.components.replication.transport.peers.last?.address, "10.0.0.4:7000")
        expectEqual(cluster.ask("GET a", third), "$1\r\n1\r\n")
    }

    /// The start-up options list three members; the configuration in the log overrides them.
    @Test(arguments: [false, true]) func membershipSurvivesARestart(withStateFile: Bool) throws {
        let cluster = try MiniCluster(3)
        _ = try add(cluster)
        if withStateFile {
            for machine in cluster.machines { expectEqual(cluster.ask("SAVE", machine, milliseconds: 500), "+OK\r\n") }
        }
        for index in cluster.machines.indices { cluster.crash(index) }
        for machine in cluster.machines { try cluster.start(machine) }
        #expect(cluster.elect() >= 0)
        for machine in cluster.machines {
            expectEqual(voters(machine), [1, 2, 3, 4])
            expectEqual(machine.node?.raft.configuration.address(of: NodeID(4)), "10.0.0.4:7000")
        }
    }

    /// The membership change is compacted away, so the configuration comes from the state file.
    @Test func aFetchedStateFileIncludesTheMembership() throws {
        let cluster = try MiniCluster(3) { $0.stateFiles.tailBytes = 0 }
        _ = try add(cluster)
        // The log is compacted up to the older of two state files.
        for round in 1...2 {
            expectEqual(cluster.ask("SET a \(round)", cluster.machines[cluster.elect()]), "+OK\r\n")
            for machine in cluster.machines { expectEqual(cluster.ask("SAVE", machine, milliseconds: 500), "+OK\r\n") }
        }
        let fifth = try add(cluster)
        expectEqual(fifth.node?.stateFilesInstalled, 1)
        for machine in cluster.machines { expectEqual(voters(machine), [1, 2, 3, 4, 5]) }
    }

    @Test func aBlockedClientOfARemovedNodeIsSkipped() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.elect()
        let gone = cluster.machines[(leader + 1) % 3]
        let (waiting, other) = (cluster.connect(gone), cluster.connect(cluster.machines[leader]))
        cluster.send("BLPOP line 0\r\n", waiting, gone)
        cluster.run(milliseconds: 50)
        cluster.send("BLPOP line 0\r\n", other, cluster.machines[leader])
        cluster.run(milliseconds: 50)
        expectEqual(cluster.ask("KV.MEMBER REMOVE \(gone.id)", cluster.machines[leader]), "+OK\r\n")
        cluster.run(milliseconds: 3_000)
        expectEqual(cluster.ask("RPUSH line x", cluster.machines[leader]), ":1\r\n")
        #expect(cluster.take(other, cluster.machines[leader]).contains("x"))
    }

    /// The node crashes with subscribers and never restarts.
    @Test func subscribersOfARemovedNodeAreDropped() throws {
        let cluster = try MiniCluster(3) { $0.deliveryRequeueTimeout = .milliseconds(3_000) }
        let leader = cluster.elect()
        let gone = (leader + 1) % 3
        let listener = cluster.connect(cluster.machines[gone])
        cluster.send("SUBSCRIBE news\r\n", listener, cluster.machines[gone])
        cluster.run(milliseconds: 50)
        #expect(cluster.ask("PUBSUB NUMSUB news", cluster.machines[leader]).hasSuffix(":1\r\n"))
        cluster.crash(gone)
        cluster.run(milliseconds: 500)
        expectEqual(cluster.ask("KV.MEMBER REMOVE \(gone + 1)", cluster.machines[leader]), "+OK\r\n")
        cluster.run(milliseconds: 5_000)
        #expect(cluster.ask("PUBSUB NUMSUB news", cluster.machines[leader]).hasSuffix(":0\r\n"))
        expectEqual(
            cluster.machines[leader].node?.machine.hasClients(of: NodeID(UInt32(gone + 1)), before: Incarnation(.max)), false)
    }

    @Test func memberCommandsListMembersAndRejectInvalidRequests() throws {
        let cluster = try MiniCluster(3)
        let leader = cluster.machines[cluster.elect()]
        cluster.run(milliseconds: 300)
        #expect(cluster.ask("KV.MEMBER ADD nowhere", leader).hasPrefix("-ERR the address of a member"))
        expectEqual(cluster.ask("KV.MEMBER ADD 10.0.0.2:7000", leader), "-ERR node 2 has this address already\r\n")
        let list = cluster.ask("KV.MEMBER LIST", leader)
        #expect(list.contains("voting") && list.contains("10.0.0.3:7000"))
        let follower = cluster.machines.first { $0 !== leader }
        if let follower {
            expectEqual(cluster.ask("KV.MEMBER REMOVE 3", follower), "-NOTLEADER node \(leader.id) leads: ask it\r\n")
        }
    }
}
