import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// How a cluster reacts to measurements of free disk space.
@Suite struct MeasuredSpaceTests {
    @Test func everyNodeRefusesWritesWhileAQuorumLacksItsSharedReserve() throws {
        let cluster = try MiniCluster(3)
        _ = cluster.elect()
        // Each node needs a little over 1 MiB, and nodes 1 and 3 share a file system.
        let short: String = "has 1 MiB of disk free and needs a reserve of 3 MiB"
        for (kibibytes, reply): (UInt64, String) in [(2000, "-DISKFULL node 1 \(short), node 3 \(short); …"), (9000, "+OK\r\n")] {
            for _ in 0..<2 {
                for (machine, fileSystem) in zip(cluster.machines, [UInt64(7), 8, 7]) {
                    let event: NodeEvent = .diskSpace(free: kibibytes << 10, fileSystem: fileSystem)
                    machine.node?.handle(event, now: cluster.now, into: &machine.effects)
                }
                cluster.run(milliseconds: 300)
            }
            for machine in cluster.machines { expectLines([cluster.ask("SET k v", machine)], reply) }
        }
    }

    @Test func aShortageReachesThePeersBeforeTheNextKeepalive() throws {
        let console = try Console(nodes: 3)
        for machine in console.cluster.machines where machine !== console.machine {
            let event: NodeEvent = .diskSpace(free: 900_000, fileSystem: UInt64(machine.id.rawValue))
            machine.node?.handle(event, now: console.cluster.now, into: &machine.effects)
        }
        console.cluster.settle()
        console.expect("SET k v => -DISKFULL node …")
    }

    @Test func aBurstOfWritesIsMeasuredBeforeItCanFillTheDisk() throws {
        for (free, isWanted): (UInt64, Bool) in [(20 << 20, true), (1 << 30, false)] {
            let console = try Console()
            console.report(.diskSpace(free: free, fileSystem: 1))
            expectEqual(console.node.wantsDiskMeasurement, false)
            for key in 0..<50 { console.expect("SET \(key) \(String(repeating: "x", count: 60_000)) => +OK") }
            expectEqual(console.node.wantsDiskMeasurement, isWanted)
            console.report(.diskSpace(free: free, fileSystem: 1))
            expectEqual(console.node.wantsDiskMeasurement, false)
        }
    }

    @Test func aRefusedSegmentIsRequestedAgainAsSoonAsThereIsSpace() throws {
        let bench = try Bench()
        let space: DiskSpace = bench.components.replication.space
        bench.disk.log.append(incarnation: bench.context.incarnation)
        bench.components.logWriter.finishTurn()
        expectEqual(bench.context.effects.disk.contains { space.segmentRefused($0.number, "full") }, true)
        for free: UInt64 in [0, 1 << 30] {
            bench.context.effects.disk = []
            space.measured(free: free, fileSystem: 1)
            _ = space.runDueCheck()
            bench.components.logWriter.finishTurn()
            expectEqual(bench.context.effects.disk.isEmpty, free == 0)
        }
    }

    @Test func aDroppedSnapshotPartIsLoggedWithItsSize() throws {
        let console = try Console()
        let id: String = console.ask("KV.SNAPSHOT TAKE")
        console.wait(100)
        let kibibytes: Int = console.node.components.replication.archive.partBytes >> 10
        console.report(.diskSpace(free: 1 << 20, fileSystem: 1))
        expectLines(
            console.takeLog().filter { $0.contains("dropped") },
            "snapshot \(id): dropped this node's part of \(kibibytes) KiB to keep the disk reserve free")
    }
}
