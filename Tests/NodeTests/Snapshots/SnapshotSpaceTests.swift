import Base
import Storage
import Testing

@testable import DistributedSnapshot
@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

/// Data has priority over snapshot parts: parts are dropped before a write is refused, and never use the disk reserve.
@Suite struct SnapshotSpaceTests {
    private let cluster: MiniCluster
    private let machine: MiniCluster.Machine
    private let node: Node

    init() throws {
        cluster = try MiniCluster(1)
        try #require(cluster.elect() == 0)
        machine = cluster.machines[0]
        node = try #require(machine.node)
        expectEqual(cluster.ask("SETRANGE large 300000 x", machine), ":300001\r\n")
        measure(free: 1 << 30)
        measure(free: 1 << 30)
    }

    private func measure(free: UInt64) {
        node.handle(.diskSpace(free: free, fileSystem: 1), now: cluster.now, into: &machine.effects)
        cluster.settle()
    }

    private func take() throws -> SnapshotID {
        let lines = cluster.ask("KV.SNAPSHOT TAKE CAUSAL TIMEOUT 200", machine, milliseconds: 300).split(separator: "\r\n")
        return SnapshotID(try #require(lines.last.flatMap { UInt64($0) }))
    }

    private func hasPart(_ id: SnapshotID) -> Bool { machine.disk.files[SnapshotFile.part(id).name] != nil }

    @Test func oldestPartsAreDroppedBeforeWritesAreRefused() throws {
        let ids = try (0..<6).map { _ in try take() }
        try #require(ids.allSatisfy(hasPart))
        measure(free: node.components.replication.space.own.needed - 1)
        #expect(!hasPart(ids[0]) && hasPart(ids[5]))
        expectEqual(cluster.ask("SET k v", machine), "+OK\r\n")
        #expect(!machine.lines.contains { $0.contains("refused") })
    }

    @Test func partsAwaitingRemovalCountAsFreeSpace() throws {
        let ids = try (0..<3).map { _ in try take() }
        cluster.holds = { _, action in if case .discard = action { true } else { false } }
        let free = node.components.replication.space.deniedToSnapshots - 1
        for _ in 0..<3 { measure(free: free) }
        cluster.holds = { _, _ in false }
        cluster.run(milliseconds: 10)
        expectEqual(ids.map(hasPart), [false, true, true])
    }

    @Test func newPartReplacesAnOldOneWhenSpaceIsShort() throws {
        let old = try take()
        measure(free: node.components.replication.space.deniedToSnapshots + 100_000)
        #expect(hasPart(old))
        let new = try take()
        #expect(!hasPart(old) && hasPart(new))
    }

    @Test func partThatWouldUseTheReserveFails() throws {
        measure(free: node.components.replication.space.deniedToSnapshots + 100_000)
        _ = try take()
        #expect(!machine.disk.files.keys.contains { $0.text.hasPrefix("part-") })
        #expect(machine.lines.contains { $0.contains("the part does not fit") })
        expectEqual(cluster.ask("SET k v", machine), "+OK\r\n")
    }

    @Test func partThatFailsAfterAWriteBurstSuggestsARetry() throws {
        let free = node.components.replication.space.deniedToSnapshots + 500_000
        for _ in 0..<25 { expectEqual(cluster.ask("SET k v", machine), "+OK\r\n") }
        measure(free: free)
        #expect(try !hasPart(take()))
        #expect(machine.lines.contains { $0.contains("the part does not fit") && $0.contains("retry") })
        for _ in 0..<2 { measure(free: free) }
        #expect(try hasPart(take()))
    }

    @Test func diskFullErrorSaysWhatUsesTheSpace() {
        measure(free: 0)
        let reply = cluster.ask("SET k v", machine)
        #expect(reply.hasPrefix("-DISKFULL node 1 has 0 MiB of disk free and needs a reserve of "), "\(reply)")
        #expect(reply.contains("MiB for its log, 0 MiB for state files and 0 MiB for snapshot parts"), "\(reply)")
    }
}
