import Base
import Commands
import Consensus
import Database
import Node
import RESP
import Restoring
import Storage

/// Checks that the entries up to any causal time form a consistent cut of the shards (docs/internals/log-archive.md, "Causal time").
///
/// At the end of a run it applies each shard's committed log once more, and compares the states at random times. A message or an
/// acknowledgement that is earlier than its cause fails `CrossShardVerification`. It reaches the last time through a log archive,
/// checks the applications' invariants and each connection's order there, and may start a new cluster from those states.
final class CausalCutChecker: Component {
    /// One shard's state on its way through the log.
    private final class Replay {
        let machine: StateMachine
        let entries: [Entry]
        private let writer: ReplyWriter = ReplyWriter(ByteBuffer(capacity: 64), version: .two, discards: true)
        /// The entries since the shard got cluster version 6.
        private var causalCount: Int = 0

        init(_ machine: StateMachine, _ entries: [Entry]) { (self.machine, self.entries) = (machine, entries) }

        /// A leader marks entries only once it has applied the new version, and several entries may be in flight by then.
        var isCausal: Bool { causalCount >= 50 }

        /// Returns false if a script's decision is not among the entries.
        func advance(to time: WallTime) -> Bool {
            for place in Int(machine.appliedIndex.rawValue)..<entries.count {
                if entries[place].causalTime ?? time > time { break }
                while !machine.apply(entries[place], replies: writer) {
                    if machine.awaitsScriptDecision && !machine.scanForScriptDecisions(among: entries[place...]) { return false }
                }
                if machine.keepsCausalTime { causalCount += 1 }
            }
            return true
        }
    }

    private static let cutCount: Int = 40

    private let workload: ShardedWorkload
    private let continuations: ContinuationRunner

    init(_ world: World, workload: ShardedWorkload, continuations: ContinuationRunner) {
        self.workload = workload
        self.continuations = continuations
        super.init(world)
    }

    /// - Parameter logs: for each shard, its committed entries from the first one on.
    func check(_ logs: [[Entry]]) throws(Violation) {
        guard options.isSharded, startingPoint == nil else { return }
        // Later entries may evict the applications' keys.
        var times: [[WallTime]] = []
        for (shard, log) in logs.enumerated() {
            let last: LogIndex? = workload.checkedThrough.dropFirst(shard).first
            times.append(log.prefix(last.map { Int($0.rawValue) } ?? log.count).compactMap(\.causalTime))
        }
        guard let end = times.map({ $0.max() ?? WallTime(microseconds: 0) }).min() else { return }
        let candidates: [WallTime] = times.flatMap { $0 }.filter { $0 < end }
        if candidates.isEmpty { return }
        var random: RandomGenerator = world.randomness.generator(for: .snapshots, of: 2)
        let cuts: [WallTime] = (0..<Self.cutCount).map { _ in random.choice(of: candidates) }.ordered()
        let clusterID: ClusterID = machines[0].identity.clusterID
        let replays: [Replay] = logs.map {
            Replay(StateMachine(seed: clusterID.high ^ clusterID.low, table: .standard, version: .first), $0)
        }
        for replay in replays { replay.machine.requireScriptDecisions(afterEach: options.scriptQuota) }
        for time in cuts.dropLast() {
            guard replays.allSatisfy({ $0.advance(to: time) }) else { return }
            if replays.allSatisfy(\.isCausal) { try verify(replays.map(\.machine), at: time) }
        }
        if replays.allSatisfy(\.isCausal) { try restore(replays, to: cuts[cuts.count - 1], of: clusterID) }
    }

    private func verify(_ states: [StateMachine], at time: WallTime) throws(Violation) {
        // A restore refuses the times at which a shard is being added or removed.
        let isSettled: Bool = states.allSatisfy {
            $0.shard?.knowsAllShards == true && $0.shard?.record.slots.shardCount == states.count
        }
        if world.tolerates(.cutDuringLayoutChange, if: !isSettled) { return }
        var across: CrossShardVerification = CrossShardVerification()
        for state in states { across.add(state) }
        if let problem = across.checks.flatMap(\.problems).first {
            throw Violation(.restoration, "at causal time \(time.microseconds), \(problem)")
        }
    }

    private func restore(_ replays: [Replay], to time: WallTime, of clusterID: ClusterID) throws(Violation) {
        for replay in replays {
            let (format, buffer): (ArchiveFormat, ByteBuffer) = (ArchiveFormat(clusterID: clusterID), ByteBuffer())
            let first: LogIndex = replay.machine.appliedIndex
            format.appendFileHeader(first: first, to: buffer)
            format.appendBlock(Array(replay.entries.dropFirst(Int(first.rawValue) - 1)), to: buffer)
            let directory: MemoryDirectory = MemoryDirectory()
            directory.install(ArchiveFormat.fileName(first: first), withExtendedLifetime(buffer) { buffer.view.array })
            guard let archive = try? LogArchive(directory, clusterID: clusterID) else { unreachable("memory can be listed") }
            do throws(ArchiveRecoveryError) {
                let recovery: ArchiveRecovery = try ArchiveRecovery(archive, from: .init(replay.machine), to: .time(time))
                _ = try recovery.replay(onto: replay.machine, scriptQuota: options.scriptQuota)
            } catch {
                throw Violation(.restoration, "a restore to causal time \(time.microseconds) fails with \(error)")
            }
        }
        let states: [StateMachine] = replays.map(\.machine)
        try verify(states, at: time)
        world.statistics.recoveries += 1
        // The applications' checks expect every shard in every cut.
        if options.addsShard || options.removesShard || states.contains(where: { $0.shard?.knowsAllShards != true }) { return }
        try continuations.continueFrom(states, restoredTo: time)
        var completion: TransactionCompletion = TransactionCompletion()
        for state in states { completion.add(state) }
        states.forEach(completion.complete)
        do throws(Violation) {
            for type in ShardedWorkload.applicationTypes { try type.checkCut(states, world) }
            try workload.checkConnectionOrder(in: states)
        } catch {
            throw Violation(.restoration, "at causal time \(time.microseconds): \(error)")
        }
    }
}
