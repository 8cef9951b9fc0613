/// The part of a state machine that differs between replicas, and is in no state file or digest. Nothing that a log entry stores may
/// depend on it (docs/internals/divergence.md).
@usableFromInline package struct UnreplicatedState: ~Copyable {
    package internal(set) var statistics = DatabaseStatistics()
    package var workload = Workload()
    package var polls = PollState()
    package var search = SearchState()
    package var hyperLogLogCounts = HyperLogLogCounts()
    var timer = CommandTimer()
}
