import Database

/// Builds the search indexes, and reads the keys that have changed into them. A query does what is left of that itself.
///
/// `BackgroundScheduler` runs it, so that a turn without background work doesn't pay for another component.
final class SearchIndexing {
    private let replica: Replica
    private let budget: BackgroundBudget
    private let busy: BusyKeepalive

    init(_ replication: ReplicaComponents) {
        replica = replication.replica
        budget = replication.budget
        busy = replication.busyKeepalive
    }

    func work() {
        guard replica.machine.hasSearchWork else { return }
        let execution: Execution = replica.machine.execution
        // A large document is read in one step.
        busy.enter()
        defer { busy.leave() }
        execution.searchEngine.keepUp(execution)
        budget.run { bytes in
            execution.searchEngine.work(bytes: bytes, execution)
            return replica.machine.hasSearchWork
        }
    }
}
