import Base
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// How many syncs a large command takes, and how much of it another client can wait for.
@Suite struct SoloFragmentTests {
    private let cluster: MiniCluster
    private let leader: MiniCluster.Machine
    private let follower: MiniCluster.Machine

    init() throws {
        cluster = try MiniCluster(3) { $0.log.segmentBytes = 16 << 20 }
        let index: Int = cluster.elect()
        try #require(index >= 0)
        leader = cluster.machines[index]
        follower = cluster.machines[(index + 1) % 3]
        cluster.run(milliseconds: 600)
    }

    private func set(_ key: String, bytes: Int) -> String {
        "*3\r\n$3\r\nSET\r\n$\(key.count)\r\n\(key)\r\n$\(bytes)\r\n\(String(repeating: "v", count: bytes))\r\n"
    }

    /// The sizes of the leader's log writes during `body`. Each is one sync.
    private func logWrites(_ body: () -> Void) -> [Int] {
        var sizes: [Int] = []
        cluster.holds = { [leader] machine, action in
            if machine === leader, case .write(_, _, let block) = action { sizes.append(block.buffer.count) }
            return false
        }
        body()
        cluster.holds = { _, _ in false }
        return sizes
    }

    @Test(arguments: [(bytes: 1 << 20, syncs: 1), (bytes: 4 << 20, syncs: 2)], [false, true])
    func aLoneClientsLargeCommandTakesFewSyncs(_ load: (bytes: Int, syncs: Int), isOnFollower: Bool) {
        let machine: MiniCluster.Machine = isOnFollower ? follower : leader
        let (client, other): (ConnectionID, ConnectionID) = (cluster.connect(machine), cluster.connect(machine))
        // Neither a client that has become idle, nor a local command, nor the client's own small write counts.
        cluster.send("INCR n\r\n", other, machine)
        cluster.run(milliseconds: 100)
        cluster.send("PING\r\n", other, machine)
        cluster.send("INCR n\r\n", client, machine)
        cluster.run(milliseconds: 5)
        let writes: [Int] = logWrites {
            cluster.send(set("k", bytes: load.bytes), client, machine)
            cluster.run(milliseconds: 5)
        }
        expectEqual(cluster.take(client, machine), ":2\r\n+OK\r\n")
        expectEqual(writes.count, load.syncs)
        expectEqual(cluster.ask("STRLEN k", follower), ":\(load.bytes)\r\n")
    }

    @Test(arguments: [("INCR n", false), ("GET n", false), ("INCR n", true)])
    func fragmentsAreSmallBesideAnActiveClient(command: String, isOnFollower: Bool) {
        let machine: MiniCluster.Machine = isOnFollower ? follower : leader
        let (client, other): (ConnectionID, ConnectionID) = (cluster.connect(leader), cluster.connect(machine))
        cluster.send(command + "\r\n", other, machine)
        cluster.run(milliseconds: 10)
        let writes: [Int] = logWrites {
            cluster.send(set("k", bytes: 2 << 20), client, leader)
            cluster.run(milliseconds: 5)
        }
        expectEqual(cluster.take(client, leader), "+OK\r\n")
        #expect(writes.allSatisfy { $0 < 600 << 10 }, "\(writes)")
    }

    @Test func aClientThatBecomesActiveWaitsForOneLargeFragment() {
        let (client, other): (ConnectionID, ConnectionID) = (cluster.connect(leader), cluster.connect(leader))
        let writes: [Int] = logWrites {
            cluster.send(set("k", bytes: 5 << 20), client, leader)
            cluster.settle(rounds: 1)
            cluster.send("INCR n\r\n", other, leader)
            cluster.run(milliseconds: 5)
        }
        expectEqual([cluster.take(client, leader), cluster.take(other, leader)], ["+OK\r\n", ":1\r\n"])
        #expect(writes[0] > 2 << 20 && writes.dropFirst().allSatisfy { $0 < 600 << 10 }, "\(writes)")
    }

    @Test func largeCommandsOfSeveralClientsShareOneWindow() throws {
        let clients: [ConnectionID] = (0..<4).map { _ in cluster.connect(leader) }
        let node: Node = try #require(leader.node)
        cluster.isDiskRunning = false
        for (number, client) in clients.enumerated() {
            cluster.send(set("k\(number)", bytes: 1 << 20), client, leader)
            cluster.settle()
        }
        expectEqual(node.components.replication.proposer.queue.bytes >> 20, 2)
        #expect(node.nextDeadline > cluster.now.instant, "a command that waits for the window requests no turn")
        cluster.isDiskRunning = true
        cluster.run(milliseconds: 5)
        expectEqual(clients.map { cluster.take($0, leader) }, Array(repeating: "+OK\r\n", count: 4))
    }
}
