import Base
import Database

/// On a leader: proposes the steps of its shard's move, and of the check before a change of the rules. The state machine does the work, so
/// any leader can continue it.
final class SlotMover: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let directory: ShardDirectory
    private let endpoints: ShardEndpoints
    private let background: BackgroundBudget
    private var pacer: MovePacer
    private var lastProposal: UInt64 = 0

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ directory: ShardDirectory,
        _ endpoints: ShardEndpoints, _ background: BackgroundBudget
    ) {
        self.context = context
        self.replica = replica
        self.proposer = proposer
        self.directory = directory
        self.endpoints = endpoints
        self.background = background
        pacer = MovePacer(limit: context.options.moveStep)
    }

    func beforeProposing() {
        guard activeDeadline <= context.now.instant, let move = replica.machine.shard?.moves.move else { return }
        pacer.share = background.share(debt: replica.machine.moveDebt)
        if isChecking {
            proposer.propose(.ruleStep, [replica.machine.execution.ruleChange.id, UInt64(pacer.check(now: context.now.instant))])
        } else if let reason = obstacle(to: move) {
            proposer.propose(words: ShardRequest.abort(id: move.id, reason: reason).words)
        } else {
            let budget: MoveBudget = pacer.step(move, sending: replica.machine.keyInTransit, now: context.now.instant)
            var numbers: [UInt64] = [move.id, UInt64(budget.visits), UInt64(budget.bytes)]
            if let wholeBytes = budget.wholeBytesMax, commonVersion(with: move.peer) ?? .shards >= .largeKeyMoves {
                numbers.append(UInt64(wholeBytes))
                if commonVersion(with: move.peer) ?? .shards >= .verifiedLargeKeyMoves {
                    numbers.append(UInt64(pacer.checkBytes))
                }
            }
            proposer.propose(.moveStep, numbers)
        }
        lastProposal = proposer.lastNumber
    }

    var activeDeadline: Instant {
        guard directory.role.leads, let shard = replica.machine.shard, shard.isChanging, replica.resync == nil,
            proposer.queue.appliedThrough >= lastProposal
        else { return .never }
        if isChecking { return pacer.nextCheck }
        if !replica.machine.wantsMoveStep { return .never }
        let move: SlotMove = shard.moves.move
        if obstacle(to: move) != nil { return context.now.instant }
        // A step that doesn't know the target's version would send a large key in one piece.
        if move.isOutgoing && commonVersion(with: move.peer) == nil { return .never }
        let applied: UInt64 = max(shard.outboxes[move.peer].acknowledged, endpoints.session(of: move.peer)?.appliedMessages ?? 0)
        return pacer.nextStep(of: move, applied: applied, now: context.now.instant)
    }

    private var isChecking: Bool { replica.machine.execution.ruleChange.phase == .checking }

    /// The cluster version that both shards have; nil while the other has no known leader.
    private func commonVersion(with shard: ShardID) -> ClusterVersion? {
        endpoints.session(of: shard)?.leaderStatus.map { min($0.role.clusterVersion, replica.clusterVersion) }
    }

    private func obstacle(to move: SlotMove) -> String? {
        guard move.isOutgoing, let status = endpoints.session(of: move.peer)?.leaderStatus else { return nil }
        // A shard never refuses a message, so the source must stop when the target's disk is full.
        if status.role.refusedWrites != .nothing { return "shard \(move.peer) refuses writes: \(status.diskError)" }
        if status.role.clusterVersion < .onceWindow && OnceRetention(replica.machine.execution).exceedsEarlierLimits {
            return "shard \(move.peer) has cluster version \(status.role.clusterVersion) and would forget KV.ONCE ids; "
                + "upgrade and start all its nodes first"
        }
        return nil
    }

    var leak: String? {
        replica.machine.shard?.isChanging == true ? "a move, a change of the rules or the removal of this shard" : nil
    }
}
