import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// Clients that connect while a new cluster starts (docs/internals/access.md).
@Suite struct NewClusterLoginTests {
    private func start(nodes: UInt32) throws -> MiniCluster {
        let cluster = try MiniCluster(nodes)
        cluster.confirmsLogins = true
        for machine in cluster.machines {
            var sample = MemorySample()
            sample.privateFreeBytes = 64 << 20
            machine.node?.handle(.memory(sample), now: cluster.now, into: &machine.effects)
        }
        return cluster
    }

    @Test(arguments: [1, 3] as [UInt32]) func theFirstCommandsHaveTheVersionAndTheMemoryLimit(nodes: UInt32) throws {
        let cluster = try start(nodes: nodes)
        let clients = cluster.machines.map { cluster.connect($0) }
        for (client, machine) in zip(clients, cluster.machines) {
            cluster.send("SETBIT bits 800000000 1\r\nJSON.SET doc $ 1\r\n", client, machine)
        }
        #expect(cluster.elect() >= 0)
        cluster.run(milliseconds: 200)
        for (client, machine) in zip(clients, cluster.machines) {
            let replies = cluster.take(client, machine)
            #expect(replies.hasPrefix("-OOM node ") && replies.hasSuffix("\r\n+OK\r\n"), "\(replies)")
        }
    }
}
