import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// A healthy cluster does what is needed at once, without waiting for a timer, and does nothing else.
@Suite struct PromptReplicationTests {
    private let cluster: MiniCluster
    private let leader: Int
    private let nodes: [Node]

    init() throws {
        cluster = try MiniCluster(3)
        leader = cluster.elect()
        cluster.run(milliseconds: 300)
        nodes = cluster.machines.compactMap(\.node)
    }

    private func send(_ commands: String, to index: Int) -> ConnectionID {
        let client: ConnectionID = cluster.connect(cluster.machines[index])
        cluster.send(commands + "\r\n", client, cluster.machines[index])
        return client
    }

    /// What the client has received when all nodes are idle. No time passes.
    private func replies(to client: ConnectionID, at index: Int) -> String {
        cluster.settle()
        return rendered(Array(cluster.take(client, cluster.machines[index]).utf8))
    }

    @Test func anIdleClusterSendsOnlyHeartbeatsAndKeepalivesAndWritesNothing() {
        // An idle log is sealed after a second.
        cluster.run(milliseconds: 1500)
        let frames: [UInt64] = nodes.map(\.context.statistics.peerFramesOut)
        let written: [Int] = nodes.map(\.components.replication.disk.log.writtenBytes)
        cluster.run(milliseconds: 1000)
        for (index, node) in nodes.enumerated() {
            let (keepalives, heartbeats): (UInt64, UInt64) = (2 * 4, index == leader ? 2 * 20 : 20)
            expectEqual(node.context.statistics.peerFramesOut - frames[index], keepalives + heartbeats)
        }
        expectEqual(nodes.map(\.components.replication.disk.log.writtenBytes), written)
    }

    @Test(arguments: 0..<3) func aBurstOfWritesTakesOneEntryAndAReadNone(index: Int) {
        let last: LogIndex = nodes[leader].raft.lastIndex
        let forwarded: UInt64 = nodes[index].context.statistics.proposalsForwarded
        expectEqual(replies(to: send("INCR n\r\nINCR n\r\nINCR n", to: index), at: index), ":1 :2 :3")
        expectEqual(replies(to: send("GET n", to: index), at: index), "3")
        expectEqual(nodes[leader].raft.lastIndex, last.next)
        expectEqual(nodes[index].context.statistics.proposalsForwarded - forwarded, index == leader ? 0 : 3)
    }

    @Test(arguments: 1...2) func aFollowerLearnsOfAPublishAtOnceOnlyWhileItHasASubscriber(distance: Int) {
        let follower: Int = (leader + distance) % 3
        let subscriber: ConnectionID = send("SUBSCRIBE c", to: follower)
        cluster.settle()
        _ = send("PUBLISH c m", to: leader)
        expectEqual(replies(to: subscriber, at: follower), "[subscribe c :1] [message c m]")
        cluster.send("UNSUBSCRIBE c\r\n", subscriber, cluster.machines[follower])
        cluster.settle()
        expectEqual(replies(to: send("PUBLISH c m", to: leader), at: leader), ":0")
        #expect(nodes[follower].raft.commitIndex < nodes[leader].raft.commitIndex)
    }

    @Test(arguments: 1...2) func aBrokenLinkIsReplacedAtOnceAndItsRequestsAreRepeated(distance: Int) {
        let (follower, term): (Int, Term) = ((leader + distance) % 3, nodes[leader].raft.term)
        cluster.silent = [follower]
        let clients: [ConnectionID] = ["INCR n", "GET other"].map { send($0, to: follower) }
        cluster.settle()
        cluster.silent = []
        cluster.disconnect(follower, leader)
        expectLines(clients.map { replies(to: $0, at: follower) }, ":1", "nil")
        cluster.run(milliseconds: 200)
        expectEqual(nodes.map(\.raft.term), [term, term, term])
    }

    @Test func writesWaitForATransferToASilentNodeOnlyUntilItIsGivenUp() {
        let (target, term): (Int, Term) = ((leader + 1) % 3, nodes[leader].raft.term)
        cluster.silent = [target]
        let client: ConnectionID = send("KV.TRANSFER-LEADER \(target + 1)\r\nINCR n", to: leader)
        cluster.run(milliseconds: 490)
        expectEqual(replies(to: client, at: leader), "+OK")
        cluster.run(milliseconds: 20)
        expectEqual(replies(to: client, at: leader), ":1")
        expectEqual(nodes[leader].raft.term, term)
    }

    @Test func aStoppingLeaderAnswersItsClientsHandsOverAndSealsItsLog() throws {
        let machine: MiniCluster.Machine = cluster.machines[leader]
        for other in cluster.machines { other.lines = [] }
        let client: ConnectionID = send("INCR n\r\nGET n", to: leader)
        nodes[leader].handle(.shutdownRequested, now: cluster.now, into: &machine.effects)
        expectEqual(replies(to: client, at: leader), ":1 1")
        expectEqual(machine.exit, 0)
        let successor: Int = try #require(cluster.leader)
        let term: Term = nodes[successor].raft.term
        func roles(_ index: Int) -> [String] { cluster.machines[index].lines.filter { $0.contains(" term ") } }
        expectLines(roles(successor), "leads term \(term)")
        expectLines(roles(3 - leader - successor), "follows node \(successor + 1) in term \(term)")
        expectEqual(nodes[successor].context.statistics.leaderships, 1)

        var details: [String] = []
        let identity = NodeIdentity(clusterID: cluster.clusterID, nodeID: machine.id, salt: 7)
        _ = try LogInspector.inspect(machine.disk, identity: identity) { details.append($0.detail) }
        expectEqual(details.count { $0 == "seal" }, 1)
    }

    @Test func aLeaderKeepsCommandsInOrderWhileTooMuchIsUncommitted() throws {
        let console = try Console {
            $0.raft.uncommittedBytesMax = 150
            $0.limits.entryBytesMax = 1
        }
        let last: UInt64 = console.node.raft.lastIndex.rawValue
        console.cluster.isDiskRunning = false
        // An entry with one INCR has 55 bytes.
        console.expect(String(repeating: "INCR n =>\n", count: 5) + "wait 3")
        expectEqual(console.node.raft.lastIndex.rawValue - last, 2)
        console.cluster.isDiskRunning = true
        console.expect("=> :1 :2 :3 :4 :5")
        expectFields(console.info("coracle"), "queue_max_usec:3000 replication_max_usec:3000")
    }
}
