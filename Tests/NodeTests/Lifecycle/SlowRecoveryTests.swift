import Base
import Consensus
import Storage
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

@Suite struct SlowRecoveryTests {
    /// Each read takes a minute.
    private final class SlowDisk: RecoverySource {
        private let files: any RecoverySource
        private(set) var now: Now

        init(_ files: any RecoverySource, now: Now) {
            self.files = files
            self.now = now
        }

        func list() throws(StorageError) -> [FileName] { try files.list() }
        func size(of name: FileName) throws(StorageError) -> Int { try files.size(of: name) }

        func read(_ name: FileName, offset: Int, count: Int, into buffer: ByteBuffer) throws(StorageError) {
            now.instant = now.instant + .milliseconds(60_000)
            try files.read(name, offset: offset, count: count, into: buffer)
        }
    }

    @Test func startUpTimeoutsBeginWhenTheDataIsLoaded() throws {
        let cluster: MiniCluster = try MiniCluster(3)
        let machine: MiniCluster.Machine = cluster.machines[cluster.elect()]
        let options: NodeOptions = try #require(machine.node).options
        let disk: SlowDisk = SlowDisk(machine.disk, now: cluster.now)
        var effects: NodeEffects = NodeEffects()
        let node: Node = try Node(
            options: options, identity: NodeIdentity(clusterID: cluster.clusterID, nodeID: machine.id, salt: 7),
            recovering: disk, now: disk.now, entropy: 1, into: &effects)
        let end: Instant = disk.now.instant
        #expect(end > cluster.now.instant && node.context.startedAt == end)
        expectEqual(node.raft.withholdsVote(at: end + options.dialRetryMax), true)
        expectEqual(node.raft.withholdsVote(at: end + .milliseconds(10_000)), false)
    }
}
