import Base

/// What one shard knows of another one's past. All of it comes from applied state, so the other shard has at least as much,
/// unless it has lost committed entries.
///
/// Its fields are the arguments of `InternalCommand.historyReported`, and the payload of a `shardHistory` frame.
package struct ShardHistory: Equatable, Sendable {
    package let witness: ShardID
    package let witnessIdentity: UInt64
    /// The identity and generation that the witness has stored for the other shard. The generation is 0 before its first message.
    package let identity: UInt64
    package let generation: UInt64
    /// How many of that shard's messages the witness has applied.
    package let received: UInt64
    /// How many of the witness's messages that shard has acknowledged.
    package let acknowledged: UInt64
    /// An index that a leader of that shard had applied.
    package let index: LogIndex

    package static let numberCount: Int = 7

    package var numbers: [UInt64] {
        [UInt64(witness.rawValue), witnessIdentity, identity, generation, received, acknowledged, index.rawValue]
    }

    package init?(numbers: [UInt64]) {
        guard numbers.count == ShardHistory.numberCount, numbers[0] < ShardID.countMax else { return nil }
        (witness, witnessIdentity, identity, generation) = (ShardID(Int(numbers[0])), numbers[1], numbers[2], numbers[3])
        (received, acknowledged, index) = (numbers[4], numbers[5], LogIndex(numbers[6]))
    }

    /// Decodes a `shardHistory` frame, which also has the fault of the sender's shard. Nil if it is malformed.
    package static func decode(frame payload: ByteView) -> (history: ShardHistory, fault: RepairState.Fault?)? {
        let end: Int = 8 * numberCount
        guard payload.count > end,
            let history = ShardHistory(numbers: stride(from: 0, to: end, by: 8).map { payload.integer(at: $0, as: UInt64.self) })
        else { return nil }
        return (history, RepairState.Fault(rawValue: payload[end]))
    }
}

extension StateMachine {
    /// Nil if this state doesn't know the shard.
    package func history(of other: ShardID, index: LogIndex) -> ShardHistory? {
        guard let shard, let identity = shard.members(of: other)?.identity else { return nil }
        let session: (incarnation: Incarnation, number: UInt64)? = lastApplied(of: other.sender)
        return ShardHistory(numbers: [
            UInt64(shard.record.shard.rawValue), shard.record.identity, identity, session?.incarnation.rawValue ?? 0,
            session?.number ?? 0, shard.outboxes[other].acknowledged, index.rawValue,
        ])
    }

    /// What the report says about this state. A state that merely lags looks rolled back too, so only the log decides.
    package func fault(shownBy history: ShardHistory) -> RepairState.Fault? {
        guard let shard, clusterVersion >= .shardReplacement, shard.repair.fault == nil,
            shard.members(of: history.witness)?.identity == history.witnessIdentity
        else { return nil }
        if history.identity != shard.record.identity {
            return shard.record.status != .candidate && history.generation > shard.record.generation ? .replaced : nil
        }
        let received: UInt64 = lastApplied(of: history.witness.sender)?.number ?? 0
        let isBehind: Bool =
            history.acknowledged > received || history.received > shard.outboxes[history.witness].last
            || history.index > appliedIndex
        return isBehind ? .rolledBack : nil
    }

    /// `InternalCommand.historyReported`. Its entry follows every entry that the witness can have heard of.
    func checkHistory(_ numbers: [UInt64]) {
        guard let history = ShardHistory(numbers: numbers), let fault = fault(shownBy: history) else { return }
        execution.setFault(fault, witness: history.witness)
    }
}
