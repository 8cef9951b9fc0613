import Base
import Consensus
import Database

/// Drives `DigestCheck`: the leader requests rounds, and each node computes its digest in slices and reports it through the log.
final class DigestRounds: NodeComponent {
    private let context: NodeContext
    private let transport: PeerTransport
    private let replica: Replica
    private let proposer: Proposer
    private let digests: DigestCheck
    private let budget: BackgroundBudget
    private let installer: StateInstaller

    init(_ context: NodeContext, _ replication: ReplicaComponents, _ installer: StateInstaller) {
        self.context = context
        transport = replication.transport
        replica = replication.replica
        proposer = replication.proposer
        digests = replication.digests
        budget = replication.budget
        self.installer = installer
    }

    /// On the leader: proposes a round if one is due.
    func requestIfDue() {
        guard replica.canServe, !transport.peers.isEmpty,
            digests.takeDueRound(now: context.now.instant, changes: replica.changes, dataBytes: replica.machine.dataBytes)
        else { return }
        let voters: [NodeID] = replica.raft.configuration(at: replica.raft.commitIndex).voters
        proposer.propose(.digestRequested, voters.map { UInt64($0.rawValue) })
    }

    func afterProposing() {
        guard digests.isComputing else { return }
        var report: [UInt64]?
        let time: Nanoseconds = budget.run { bytes in
            report = digests.advance(budgetBytes: bytes)
            return digests.isComputing
        }
        digests.noteComputing(time)
        guard let report else { return }
        proposer.propose(.digestComputed, report)
        context.isTurnWanted = true
        installer.actOnDigests()
    }
}
