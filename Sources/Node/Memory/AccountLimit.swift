import Base
import Database

/// Keeps the limit of the node's `MemoryAccount` current. The state and the account draw on the same free memory, so between two
/// measurements the limit falls as the state grows.
final class AccountLimit {
    private let account: MemoryAccount
    private let replica: Replica
    /// The limit and the size of the state at the last measurement, and the applied index up to which the limit has followed.
    private var atMeasurement: (limitBytes: Int, stateBytes: Int) = (MemoryAccount.unlimited, 0)
    private var followedIndex: LogIndex = .zero

    init(_ context: NodeContext, _ replica: Replica) {
        account = context.account
        self.replica = replica
    }

    private var stateBytes: Int { replica.machine.usedMemory - replica.machine.bytesHeldForViews }

    func measured(_ report: MemoryReport, data: Int) {
        // Half of the memory that is free, or would be without what the account holds.
        account.limitBytes =
            report.limitBytes == 0 ? MemoryAccount.unlimited : report.limits(data: data).bufferBytes + account.usedBytes / 2
        atMeasurement = (account.limitBytes, stateBytes)
    }

    /// Call after each entry: a node that catches up can apply all of its data in one turn.
    func followState() {
        if followedIndex == replica.appliedIndex || atMeasurement.limitBytes == MemoryAccount.unlimited { return }
        followedIndex = replica.appliedIndex
        let growth: Int = max(0, stateBytes - atMeasurement.stateBytes)
        account.limitBytes = max(2 * WorkLimits.workBytesMin, atMeasurement.limitBytes - growth / 2)
    }
}
