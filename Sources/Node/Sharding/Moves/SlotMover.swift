import Base
import Database

/// On a leader: proposes the steps of its shard's move or change of the rules. The state machine does the work, so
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
    /// In a change of the rules: the last message for each target, as of the move's latest send.
    private var awaited: (move: UInt64, send: UInt64, messages: [UInt64])?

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
        noteSends()
        guard activeDeadline <= context.now.instant, let move = replica.machine.shard?.moves.transfer else { return }
        pacer.share = background.share(debt: replica.machine.moveDebt)
        if isChecking {
            proposer.propose(
                .ruleStep, [replica.machine.sharding.ruleChange.state.id, UInt64(pacer.check(now: context.now.instant))])
        } else if let reason = obstacle(to: move) {
            proposer.propose(words: ShardRequest.abort(id: move.id, reason: reason).words)
        } else {
            let budget: MoveBudget = pacer.step(move, sending: replica.machine.keyInTransit, now: context.now.instant)
            let sizes: [Int] = [budget.visits, budget.bytes] + (budget.wholeBytesMax.map { [$0, pacer.checkBytes] } ?? [])
            proposer.propose(.moveStep, [move.id] + sizes.map { UInt64($0) })
        }
        lastProposal = proposer.lastNumber
    }

    var activeDeadline: Instant {
        guard directory.role.leads, let shard = replica.machine.shard, shard.isChanging, replica.resync == nil,
            proposer.queue.appliedThrough >= lastProposal
        else { return .never }
        if isChecking { return pacer.nextCheck }
        if !replica.machine.wantsMoveStep { return .never }
        let move: SlotMove = shard.moves.transfer
        if obstacle(to: move) != nil { return context.now.instant }
        // `obstacle` needs the status of every target.
        if move.isOutgoing && peers.contains(where: { endpoints.session(of: $0)?.leaderStatus == nil }) { return .never }
        return pacer.nextStep(of: move, applied: lastApplied(of: move, shard), now: context.now.instant)
    }

    /// The `SlotMove.lastMessage` that has arrived. With several targets, a step waits until all have the last one.
    private func lastApplied(of move: SlotMove, _ shard: ShardState) -> UInt64 {
        func last(at peer: ShardID) -> UInt64 {
            max(shard.outboxes[peer].acknowledged, endpoints.session(of: peer)?.appliedMessages ?? 0)
        }
        if !move.isForRules { return last(at: move.peer) }
        return zip(shard.moves.peers, awaitedMessages(of: move, shard)).allSatisfy { last(at: $0) >= $1 } ? move.lastMessage : 0
    }

    private func awaitedMessages(of move: SlotMove, _ shard: ShardState) -> [UInt64] {
        if let awaited, awaited.move == move.id, awaited.send == move.lastMessage { return awaited.messages }
        return shard.moves.peers.map { shard.outboxes[$0].last }
    }

    /// The messages of transactions follow in the same outboxes, and a step must not wait for those.
    private func noteSends() {
        guard let shard = replica.machine.shard, shard.isChangingRules, case let move = shard.moves.transfer, move.isOutgoing
        else {
            return
        }
        awaited = (move.id, move.lastMessage, awaitedMessages(of: move, shard))
    }

    /// Whether the shard looks for keys that would make a change fail, which stored data can have begun without moving keys.
    private var isChecking: Bool {
        replica.machine.sharding.ruleChange.state.phase == .checking && !replica.machine.sharding.ruleChange.state.movesKeys
    }

    private var peers: [ShardID] { replica.machine.shard?.moves.peers ?? [] }

    private func obstacle(to move: SlotMove) -> String? { move.isOutgoing ? peers.compactMap(obstacle(in:)).first : nil }

    private func obstacle(in peer: ShardID) -> String? {
        guard let status = endpoints.session(of: peer)?.leaderStatus else { return nil }
        // A shard never refuses a message, so the source must stop when the target's disk is full.
        if status.role.refusedWrites != .nothing { return "shard \(peer) refuses writes: \(status.diskError)" }
        // KV.SHARD MOVE could not check this if the target had no leader then.
        guard let move = replica.machine.shard?.moves.move, move.isAtStart, let target = status.onceShard(peer) else {
            return nil
        }
        return OnceLoad.refusal(ofMoving: move.slots, from: replica.machine, to: target, at: context.now.wall)
    }

    var leak: String? {
        replica.machine.shard?.isChanging == true ? "a move, a change of the rules or the removal of this shard" : nil
    }
}
