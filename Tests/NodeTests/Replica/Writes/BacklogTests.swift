import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// A node that can't write or apply entries keeps only a bounded part of them in memory, and the other nodes continue.
@Suite struct BacklogTests {
    private let cluster: MiniCluster
    private let leader: Int

    init() throws {
        cluster = try MiniCluster(3) { options in
            options.scaleBuffers(toMemoryLimit: 64 << 20)
            options.log.segmentBytes = 1 << 22
            options.scriptSlice = 10
        }
        leader = cluster.elect()
        cluster.run(milliseconds: 300)
    }

    /// Writes 12 MB through another node, and returns the most that the stuck node has held of it.
    private func writeBeside(_ stuck: Int) throws -> Int {
        let (machine, node) = (cluster.machines[(stuck + 1) % 3], try #require(cluster.machines[stuck].node))
        let client = cluster.connect(machine)
        var heldBytes = 0
        for _ in 0..<24 {
            cluster.send(
                "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$500000\r\n\(String(repeating: "v", count: 500_000))\r\n", client, machine)
            var reply = ""
            for _ in 0..<600 where reply.isEmpty {
                cluster.now.instant = cluster.now.instant + .milliseconds(5)
                cluster.settle(rounds: 10)
                reply = cluster.take(client, machine)
            }
            try #require(reply == "+OK\r\n")
            heldBytes = max(heldBytes, node.raft.log.cachedBytes)
        }
        #expect(node.raft.role == .follower)
        return heldBytes
    }

    @Test func aLeaderWithAHungDiskHandsOver() throws {
        let hung = cluster.machines[leader]
        cluster.holds = { machine, _ in machine === hung }
        #expect(try writeBeside(leader) < 5 << 20)
    }

    @Test(arguments: [0, 1]) func anEndlessReadOnlyScriptStopsOnlyItsNode(offset: Int) throws {
        let machine = cluster.machines[(leader + offset) % 3]
        cluster.send("EVAL_RO \"while true do end\" 0\r\n", cluster.connect(machine), machine)
        for _ in 0..<100 where machine.node?.machine.isSuspended == false { cluster.settle(rounds: 1) }
        try #require(machine.node?.machine.isSuspended == true)
        #expect(try writeBeside((leader + offset) % 3) < 10 << 20)
    }
}
