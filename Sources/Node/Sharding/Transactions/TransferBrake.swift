import Base
import Database

/// On a leader: aborts the transactions that send large values to this shard while it is low on disk space. A shard never refuses a
/// message, so their fragments would use up the reserve.
final class TransferBrake: NodeComponent {
    private let replica: Replica
    private let proposer: Proposer
    private let space: DiskSpace
    private let directory: ShardDirectory
    /// `StateMachine.receivedFragmentCount` at the last proposal. A transfer that stands still needs no further one.
    private var fragmentCount: UInt64 = 0

    init(_ replication: ReplicaComponents, _ directory: ShardDirectory) {
        replica = replication.replica
        proposer = replication.proposer
        space = replication.space
        self.directory = directory
    }

    func beforeProposing() {
        guard space.refused != .nothing, directory.role.leads, replica.machine.stagedBytes > 0,
            replica.machine.receivedFragmentCount != fragmentCount
        else { return }
        fragmentCount = replica.machine.receivedFragmentCount
        proposer.propose(.transfersRefused)
    }
}
