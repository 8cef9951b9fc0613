import Base
import Consensus
import Database
import Node
import Storage

/// The files of one node of a restored cluster: an identity, and a state file that the node loads at its first start. No log is
/// needed, because the node starts one after the state file (docs/internals/state-files.md, "Recovery").
///
/// The state file is produced in slices. A slice can exceed the caller's byte budget by about one chunk of a value.
package struct RestoredDirectory {
    package let identity: NodeIdentity
    /// Nil if nothing was ever committed. Such a cluster starts like any new one.
    package let stateFile: FileName?
    /// Bytes of the state file produced so far.
    package var byteCount: Int { stream?.byteCount ?? 0 }
    /// Valid once the state file is complete.
    package var account: KeyAccount { KeyAccount(read: storedKeys, written: stream?.keyCount ?? 0) }

    private let storedKeys: Int
    private var stream: StateFileStream?

    /// Starts the directory of one node. The state must not change before the last slice. Several directories may be written at
    /// once.
    ///
    /// - Parameters:
    ///   - identity: the new cluster's id, the node's id, and a salt unique to the node.
    ///   - nodeCount: the size of the new cluster or shard, whose nodes are numbered from 1.
    ///   - fileID: a random number.
    package init(_ machine: StateMachine, identity: NodeIdentity, nodeCount: Int, fileID: UInt64) {
        check(nodeCount > 0 && nodeCount <= Configuration.membersMax, "a cluster has 1 to \(Configuration.membersMax) nodes")
        self.init(
            machine, identity: identity, voters: (1...nodeCount).map((machine.shard?.record.shard ?? .first).node), fileID: fileID
        )
    }

    /// The same for a shard that keeps the ids of its nodes.
    package init(_ machine: StateMachine, identity: NodeIdentity, voters: [NodeID], fileID: UInt64) {
        check(voters.contains(identity.nodeID), "the node's id is within the cluster's size")
        self.identity = identity
        storedKeys = machine.storedKeyCount
        guard machine.appliedIndex > .zero else {
            stateFile = nil
            return
        }
        let name = StateFileFormat.fileName(group: .first, index: machine.appliedIndex)
        let header = StateFileHeader(
            clusterID: identity.clusterID, nodeID: identity.nodeID, group: .first, fileID: max(1, fileID),
            index: machine.appliedIndex, term: machine.appliedTerm, time: machine.time,
            configuration: Configuration(voters: voters))
        stateFile = name
        stream = StateFileStream(machine, name: name, header: header)
        check(stream != nil, "a point-in-time view of the restored state is available")
    }

    /// The next disk operations for the state file, in order: `extend`s, and finally `publish`. Empty when the file is complete.
    package mutating func next(budgetBytes: Int = 1 << 20) -> [DiskOperation.Action] {
        stream?.next(budgetBytes: budgetBytes) ?? []
    }
}
