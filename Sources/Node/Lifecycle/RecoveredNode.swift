import Base
import Consensus
import Database
import Storage

/// The state that a node reads from its data directory at start-up: the newest intact state file (`StateRecovery`), and the log
/// after it (`ReplicaRecovery`).
struct RecoveredNode {
    let states: StateRecovery
    let log: WriteAheadLog
    let report: RecoveryReport
    let machine: StateMachine
    let raftState: RecoveredState
    let replayTime: Nanoseconds
    /// The previous incarnation; 0 if there was no log.
    let lastIncarnation: Incarnation
    /// Set if the log ends before the state file, and must begin again after it.
    let logRestart: (index: LogIndex, term: Term)?

    init(
        _ source: any RecoverySource, options: NodeOptions, identity: NodeIdentity, marker: ApplyMarker?,
        progress: @escaping (Int, Int) -> Void
    ) throws(StorageError) {
        var states = StateRecovery(source, identity: identity, group: .first, commands: options.commands, progress: progress)
        try states.run()
        // The seed of the keyspace's hash is the same on every node. It is random per cluster, so that outsiders can't choose colliding keys.
        let seed: UInt64 = options.clusterID.high ^ options.clusterID.low
        let loaded: StateMachine = states.machine ?? StateMachine(seed: seed, table: options.commands, version: .first)
        loaded.charge(to: MemoryAccount(limitBytes: options.limits.replayBufferBytesMax))
        var recovery = ReplicaRecovery(
            machine: loaded,
            scriptQuota: options.scriptQuota, cacheBytesMax: min(options.raft.cacheBytesMax, options.raft.spareCacheBytesMax),
            progress: progress)
        recovery.applyMarker = marker
        recovery.clock = options.scriptClock
        let recovered = try WriteAheadLog.recover(from: source, identity: identity, options: options.log, visitor: &recovery)
        try states.requireNoGap(base: recovered.log.base(of: .first).index)
        var state: RecoveredState = recovery.recoveredState()
        state.isResyncing = recovered.log.isResyncing
        self.states = states
        replayTime = recovery.replayTime
        (log, report) = (recovered.log, recovered.report)
        (machine, raftState, lastIncarnation) = (recovery.machine, state, recovery.incarnation)
        logRestart = recovery.restart.map { ($0.index, $0.term) }
    }
}
