import Base
import Consensus
import Database

/// Finds out that this shard has returned from an older copy of its disks, or has been replaced
/// (docs/internals/shard-replacement.md).
///
/// Nodes tell each other shard what they know of its past. A leader whose state is behind such a report may only be a deposed one, so
/// it proposes the report, and the state machine decides.
///
///     the frame: the numbers of a `ShardHistory` (UInt64 each) | UInt8 the `RepairState.Fault` of the sender's shard, or 0
final class RollbackDetector {
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let links: ShardLinks
    let forgottenShards: ForgottenShardDetector
    /// By shard: the highest index that a leader of it has reported to this node.
    private var indexes: [ShardID: (identity: UInt64, index: LogIndex)] = [:]
    /// By the shard that sent them: the reports that this node has not checked as a leader, merged.
    private var unchecked: [ShardID: ShardHistory] = [:]
    private var lastProposal: UInt64 = 0

    init(_ context: NodeContext, _ replication: ReplicaComponents) {
        self.context = context
        replica = replication.replica
        proposer = replication.proposer
        links = replication.shardLinks
        forgottenShards = ForgottenShardDetector(context, replication)
    }

    // MARK: as a witness

    func noteStatus(of node: RemoteNode) {
        guard let status = node.status, status.role.leads else { return }
        if let known = indexes[node.id.shard], known.identity == status.role.identity, known.index >= status.appliedIndex {
            return
        }
        indexes[node.id.shard] = (status.role.identity, status.appliedIndex)
    }

    func report(to node: RemoteNode) {
        if let link = node.link { report(to: node.id.shard, on: link) }
    }

    /// Such a node is refused and gets no link, but it must stop serving its own clients.
    func reportIfReplaced(senderOf hello: PeerHello, on link: PeerLink) {
        let admission: ShardAdmission = ShardAdmission(links: links, replica: replica, now: context.now.instant)
        guard hello.mismatch(with: context.options) == nil, let claim = hello.shard,
            admission.isFormer(claim, of: hello.sender.shard)
        else { return }
        report(to: hello.sender.shard, on: link)
    }

    private func report(to shard: ShardID, on link: PeerLink) {
        guard !replica.isBelowFloor, replica.resync == nil,
            let identity = replica.shardState?.members(of: shard)?.identity
        else { return }
        let index: LogIndex = indexes[shard].flatMap { $0.identity == identity ? $0.index : nil } ?? .zero
        guard let history = replica.machine.history(of: shard, index: index) else { return }
        links.transport.send(.shardHistory, on: link) { output in
            for number in history.numbers { output.append(integer: number) }
            output.append(byte: replica.shardFault?.rawValue ?? 0)
        }
    }

    // MARK: in the shard that the reports are about

    /// Returns false if the frame is malformed.
    func receive(_ payload: ByteView, from node: RemoteNode?) -> Bool {
        guard let (history, fault) = ShardHistory.decode(frame: payload) else { return false }
        node?.fault = fault
        if let node { forgottenShards.note(history, from: node) }
        unchecked[history.witness] = unchecked[history.witness].map { merged($0, history) } ?? history
        return true
    }

    /// A follower's report must not hide its leader's, which may know more.
    private func merged(_ old: ShardHistory, _ new: ShardHistory) -> ShardHistory {
        if old.witnessIdentity != new.witnessIdentity {
            return replica.shardState?.members(of: old.witness)?.identity == old.witnessIdentity ? old : new
        }
        if old.identity != new.identity { return old.generation > new.generation ? old : new }
        return ShardHistory(numbers: zip(old.numbers, new.numbers).map { max($0, $1) }) ?? new
    }

    /// Whether a leader must wait for a decision before other shards may use it.
    var isInDoubt: Bool {
        proposer.queue.appliedThrough < lastProposal
            || !unchecked.isEmpty && unchecked.values.contains { replica.machine.fault(shownBy: $0) != nil }
    }

    private var hasReportsToCheck: Bool {
        !unchecked.isEmpty && replica.raft.role == .leader && replica.canServe && replica.appliedIndex >= replica.raft.termStart
    }

    /// Call before proposing.
    func checkReports() {
        if !hasReportsToCheck { return }
        for (_, history) in exchange(&unchecked, with: [:]).ordered(by: { $0.key < $1.key })
        where replica.machine.fault(shownBy: history) != nil {
            proposer.propose(.historyReported, history.numbers)
            lastProposal = proposer.lastNumber
        }
    }

    /// Call after applying.
    func followState() {
        if hasReportsToCheck && isInDoubt { context.isTurnWanted = true }
        guard let state = replica.shardState, state.repair.fault != replica.shardFault, replica.forgottenShard == nil else {
            return
        }
        replica.shardFault = state.repair.fault
        guard let fault = state.repair.fault else { return }
        context.log(.error, "\(fault.text(for: context.id.shard)). Shard \(state.repair.witness) has revealed that")
    }
}

extension RepairState.Fault {
    /// What is wrong, and what to do.
    func text(for shard: ShardID) -> String {
        switch self {
        case .rolledBack:
            "shard \(shard) has returned from an older copy of its disks, and serves no clients. Start its nodes with their latest "
                + "data directories, or keep the older data with 'kvctl shard replace \(shard) DIRECTORY...'"
        case .replaced: "shard \(shard) has been replaced, and these nodes have its old data; stop them"
        }
    }
}
