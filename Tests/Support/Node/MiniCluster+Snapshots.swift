import Base
import Commands
import Database
import DistributedSnapshot
import Node
import Restoring
import Storage
import Testing

@testable import StorageTestSupport

extension MiniCluster {
    /// Loads the parts of a snapshot from the machines that have one.
    func parts(of id: SnapshotID) throws -> [SnapshotPartFile] {
        try machines.compactMap { machine in
            guard let bytes = machine.disk.files[SnapshotFile.part(id).name] else { return nil }
            var loader = SnapshotPartFile.Loader(
                file: "node-\(machine.id).part", clusterID: clusterID, nodeID: machine.id, commands: .standard)
            var problem: StorageError?
            bytes.withView { view in
                do throws(StorageError) { try loader.append(view) } catch { problem = error }
            }
            if let problem { throw problem }
            return try loader.finish()
        }
    }

    /// The files of one node of a restored cluster, as a driver writes them.
    static func files(
        _ restoration: Restoration, node: NodeID, of count: Int, in cluster: ClusterID, budget: Int = 1 << 20
    ) -> [FileName: [UInt8]] {
        files(restoration.machine, node: node, of: count, in: cluster, budget: budget)
    }

    static func files(
        _ machine: StateMachine, node: NodeID, of count: Int, in cluster: ClusterID, budget: Int = 1 << 20
    ) -> [FileName: [UInt8]] {
        let identity = NodeIdentity(clusterID: cluster, nodeID: node, salt: 7)
        var directory = RestoredDirectory(
            machine, identity: identity, nodeCount: count, fileID: UInt64(node.rawValue) * 31)
        let disk = MemoryDisk()
        disk.files[NodeIdentity.fileName] = identity.encode()
        while case let actions = directory.next(budgetBytes: budget), !actions.isEmpty {
            for action in actions { disk.perform(action) }
        }
        #expect(disk.errors.isEmpty)
        #expect(directory.stateFile.map { disk.files[$0]?.count == directory.byteCount } ?? true)
        return disk.files
    }
}
