import Base

extension StateMachine {
    /// A wrong count or a foreign key stays, so the checks that visit all keys run only after one entry in this many, unless keys move.
    private static let entriesPerRecount: UInt64 = 8

    /// The invariants of slot moves, changes of the placement rules and KV.ONCE.
    func checkMoveInvariants() {
        let recounts: Bool = appliedIndex.rawValue % StateMachine.entriesPerRecount == 0
        if recounts { execution.indexes.onceReplies.checkInvariants(execution) }
        if recounts { execution.indexes.bounces.checkInvariants(execution) }
        guard let shard, recounts || shard.isChanging else { return }
        let moves: SlotMoves = shard.moves
        let isOpen: Bool = moves.transfer.isOpenForRules
        moves.store.checkInvariants(execution)
        moves.store.checkOwnership(execution)
        moves.source.checkInvariants(at: time, execution)
        moves.target.checkInvariants(execution)
        moves.changed.checkInvariants(leaving: isOpen ? moves.store.leaving : nil, execution)
        moves.sender.checkInvariants(execution)
        moves.receiver.checkInvariants(arriving: moves.store.arriving, isOpen: isOpen, execution)
        SlotArrivals(of: execution).checkInvariants(execution)
        execution.indexes.placement.checkInvariants(execution)
        RuleChanger(execution).checkInvariants(at: time)
        RuleMove(execution).checkInvariants()
        if recounts { shard.strayKeys.checkInvariants(shard, execution) }
    }
}
