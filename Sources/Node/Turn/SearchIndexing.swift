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
        // A large document is read in one step.
        busy.enter()
        defer { busy.leave() }
        replica.machine.search.keepUp()
        budget.run { bytes in
            replica.machine.search.work(bytes: bytes)
            return replica.machine.hasSearchWork
        }
    }
}
