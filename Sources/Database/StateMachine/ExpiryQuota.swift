/// How many steps of expiry the open log entry may take (docs/internals/expiry.md). It depends only on that entry and on replicated
/// counters, and nothing carries over to the next entry.
struct ExpiryQuota {
    /// One command may set any number of field TTLs as one change, but it is charged for each field.
    private static let chargedBytesPerStep: Int = 128

    /// `Execution.changes` and `MemoryBudget.charged` before the entry's commands.
    private(set) var changes: UInt64
    private var charged: Int
    /// From `InternalCommand.expiryStep`.
    var requestedSteps: Int = 0
    /// The steps that are left for avoiding `OOM` or an eviction.
    private(set) var reclaimingSteps: Int = 65_536

    init(changes: UInt64 = 0, charged: Int = 0) {
        self.changes = changes
        self.charged = charged
    }

    /// The steps at the end of the entry. They exceed the TTLs that it has set, so no write rate can outrun them.
    func steps(_ execution: Execution) -> Int {
        if execution.clusterVersion < .pacedExpiry { return StateMachine.expiredKeysPerEntry }
        let forKeys: Int = 2 * Int(execution.changes - changes)
        let forFields: Int = (execution.budget.charged - charged) / ExpiryQuota.chargedBytesPerStep
        return StateMachine.expiredKeysPerEntry + requestedSteps + max(forKeys, min(forFields, StateMachine.expiryStepsMax))
    }

    /// Such a step is not a write, so it earns no further steps.
    mutating func noteReclaimingStep(changes: UInt64) {
        reclaimingSteps -= 1
        self.changes += changes
    }
}
