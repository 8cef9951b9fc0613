import Base
import Database

/// The leadership transfers and the membership change that the simulated operator will ask for next.
struct OperatorPlan {
    private var memberCommand: (words: [String], shard: ShardID)?
    private var transfersLeft = 0
    /// The targets of the next transfers, last one first. Without one the target is random.
    private var targets: [NodeID] = []

    mutating func plan(memberCommand: [String], in shard: ShardID) { self.memberCommand = (memberCommand, shard) }

    /// Drops the command if it was planned for another shard, whose members and size differ.
    mutating func takeMemberCommand(for shard: ShardID) -> [String]? {
        memberCommand.take().flatMap { $0.shard == shard ? $0.words : nil }
    }

    /// Plans a series of transfers, each of which follows the previous election at once.
    mutating func plan(transfers: Int, targets: [NodeID] = []) { (transfersLeft, self.targets) = (transfers, targets) }

    /// Returns whether the series has another transfer, and counts it.
    mutating func takeTransfer() -> Bool {
        if transfersLeft == 0 { return false }
        transfersLeft -= 1
        return true
    }

    mutating func takeTarget() -> NodeID? { targets.popLast() }
}
