/// The checkers that follow a run from turn to turn.
struct Checkers {
    let raft: RaftChecker
    let state: StateChecker
    let divergence: DivergenceChecker
    let budgets: BudgetChecker
    let whiteBox: WhiteBoxChecker
    let members: MembershipTracker
    let snapshots: SnapshotChecker
    let continuations: ContinuationRunner
    let inspector: Inspector
}
