import Database

/// The checkers that follow a run from turn to turn.
struct Checkers {
    /// By shard.
    let groups: [GroupCheckers]
    let snapshots: SnapshotChecker
    let continuations: ContinuationRunner
    let inspector: Inspector
    let formats: FormatChecker
    let holds: HoldChecker
    let health: HealthChecker
    let refusals: RefusalCauses

    subscript(machine: Machine) -> GroupCheckers { groups[machine.shard.rawValue] }
}

/// The checkers of one Raft group.
final class GroupCheckers {
    let raft: RaftChecker
    let state: StateChecker
    let shadow: ShadowReplica
    let divergence: DivergenceChecker
    let budgets: BudgetChecker
    let whiteBox: WhiteBoxChecker
    let members: MembershipTracker

    init(
        _ world: World, shard: ShardID, network: SimulatedNetwork, factory: MachineFactory, crashes: CrashInjector,
        workloads: Workloads
    ) {
        raft = RaftChecker(world, shard: shard)
        divergence = DivergenceChecker(world, shard: shard)
        members = MembershipTracker(world, shard: shard, network: network, factory: factory, crashes: crashes)
        state = StateChecker(world, shard: shard, raftChecker: raft, divergence: divergence, membershipTracker: members)
        state.modelAudit = ModelAudit(workloads.composed.timeline)
        shadow = ShadowReplica(world, shard: shard, stateChecker: state)
        budgets = BudgetChecker(world, shard: shard, generated: workloads.generated, raftChecker: raft)
        whiteBox = WhiteBoxChecker(world, shard: shard, raftChecker: raft, budgets: budgets, membershipTracker: members)
    }
}
