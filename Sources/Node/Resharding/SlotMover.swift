import Base
import Database

/// On a leader: proposes the steps of its shard's move. The state machine does the work, so any leader can continue it.
///
/// A step follows when the target has applied the last one. So little is in flight when the source freezes, and clients' commands
/// run between the steps.
final class SlotMover: NodeComponent {
    private let context: NodeContext
    private let replica: Replica
    private let proposer: Proposer
    private let directory: ShardDirectory
    private let forwarder: Forwarder
    /// The last proposal, when it was made, and how much the move had sent before.
    private var last: (proposal: UInt64, time: Instant, id: UInt64, bytes: UInt64) = (0, Instant(nanoseconds: 0), 0, 0)

    init(
        _ context: NodeContext, _ replica: Replica, _ proposer: Proposer, _ directory: ShardDirectory,
        _ forwarder: Forwarder
    ) {
        (self.context, self.replica, self.proposer) = (context, replica, proposer)
        (self.directory, self.forwarder) = (directory, forwarder)
    }

    func beforeProposing() {
        guard activeDeadline <= context.now.instant, let move = replica.machine.shard?.moves.move else { return }
        if let reason = obstacle(to: move) {
            proposer.propose(words: ShardRequest.abort(id: move.id, reason: reason).words)
        } else {
            let budget: MoveBudget = context.options.moveStep
            // At a low rate the steps are smaller, and not rarer than 20 a second.
            let bytes: UInt64 = min(UInt64(budget.bytes), move.rate > 0 && move.phase == .copying ? move.rate / 20 : .max)
            proposer.propose(.moveStep, move.id, UInt64(budget.visits), bytes)
        }
        last = (proposer.lastNumber, context.now.instant, move.id, move.byteCount)
    }

    var activeDeadline: Instant {
        guard directory.role.leads, let shard = replica.machine.shard, !shard.moves.isIdle, replica.resync == nil,
            shard.moves.wantsStep, proposer.queue.appliedThrough >= last.proposal
        else { return .never }
        let move: SlotMove = shard.moves.move
        if !move.isOutgoing || obstacle(to: move) != nil { return context.now.instant }
        if max(shard.outboxes[move.peer].acknowledged, forwarder[move.peer]?.appliedMessages ?? 0) < move.lastMessage {
            return .never
        }
        guard move.phase == .copying, move.rate > 0, move.id == last.id, move.byteCount > last.bytes else {
            return context.now.instant
        }
        return last.time + Nanoseconds(min(move.byteCount - last.bytes, 1 << 32) * 1_000_000_000 / move.rate)
    }

    /// A shard never refuses a message, so the source must stop when the target's disk is full.
    private func obstacle(to move: SlotMove) -> String? {
        guard move.isOutgoing, let status = forwarder[move.peer]?.leaderStatus, status.role.refusedWrites != .nothing else {
            return nil
        }
        return "shard \(move.peer) refuses writes: \(status.diskError)"
    }

    var leak: String? {
        replica.machine.shard?.isChanging == true ? "a move or the removal of this shard" : nil
    }
}
