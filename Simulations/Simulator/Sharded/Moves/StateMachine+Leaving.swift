import Base
import Database

extension StateMachine {
    /// The slot move or change of the rules in which this shard sends keys, until its seal.
    var sendingTransfer: SlotMove? {
        shard.flatMap { $0.moves.transfer.isOutgoing && $0.moves.transfer.phase != .sealed ? $0.moves.transfer : nil }
    }

    /// The shard to which `sendingTransfer` takes a key; nil if the key stays or is not this shard's.
    func destination(of key: ByteView) -> ShardID? {
        guard let record = shard?.record, let move = sendingTransfer, record.slots.owner(of: key, internals.rules) == record.shard
        else { return nil }
        if !move.isForRules { return move.slots.contains(key, internals.rules) ? move.peer : nil }
        let next: ShardID = record.slots.owner(of: key, internals.ruleChange.proposed)
        return next == record.shard ? nil : next
    }
}
