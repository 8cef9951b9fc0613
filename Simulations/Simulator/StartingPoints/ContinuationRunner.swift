import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import Restoring
import Storage

extension History {
    /// The operations on `key` that were sent before `end`, with the outcomes known at `known`. All later outcomes become
    /// unknown, except refusals, which never have an effect.
    func operations(on key: Int, sentBefore end: UInt64, answeredBefore known: UInt64) -> [Operation] {
        operations(on: key).filter { $0.invoked <= end }.map { operation in
            if operation.outcome == .refused || operation.returned.map({ $0 <= known }) ?? false { return operation }
            var open = operation
            open.outcome = .unknown
            open.returned = nil
            return open
        }
    }
}

/// Checks that snapshots are usable. For some of them, a new cluster is restored or the old one is resumed, and the client
/// histories before and after are checked together.
final class ContinuationRunner: Component {
    private let keyWorkload: KeyWorkload
    private var planner: ContinuationPlanner
    private lazy var replacements: ReplacementChecker = ReplacementChecker(world)

    init(_ world: World, keyWorkload: KeyWorkload) {
        self.keyWorkload = keyWorkload
        planner = ContinuationPlanner(
            random: world.randomness.generator(for: .snapshots, of: 1),
            restoresEveryCut: world.options.planted?.isInRestoring == true)
        super.init(world)
    }

    /// The trace line that follows a continuation that passed.
    static let endOfContinuation = "that cluster passed all checks"

    /// Notes the position in the client history at which a node recorded its state.
    func noteRecord(_ id: SnapshotID, on machine: Machine) {
        let isInScript = machine.seen.isInScript || machine.node?.machine.isSuspended == true
        planner.noteRecord(id, at: keyWorkload.history.mark, isInScript: isInScript)
    }

    /// Called when a snapshot ends. May start another cluster from it.
    func continueFrom(_ manifest: SnapshotManifest, readParts: () throws(Violation) -> [SnapshotPartFile]?) throws(Violation) {
        guard options.continuesFromCuts, manifest.outcome != .aborted else { return }
        let continues: Bool = planner.drawWhetherToContinue()
        // Few cuts catch a message or a write between two shards, so every one is restored and checked.
        guard continues || options.isSharded, let parts = try readParts() else { return }
        if !options.isSharded, manifest.missing.isEmpty, hasAllMembers(manifest), planner.drawWhetherToResume(manifest.id) {
            try resume(manifest, parts)
        } else {
            if manifest.shardCount > 1 { try checkMinoritiesAreRefused(manifest, parts) }
            let shardSize: Int? = options.isSharded ? planner.random.choice(of: [1, 3]) : nil
            guard let restorations = try restore(manifest, parts, shardSize: shardSize) else { return }
            if continues { try runOn(from: restorations.map(\.machine), "from snapshot \(manifest.id)", shardSize: shardSize) }
            if options.isSharded { try replacements.check(restorations.map(\.machine), of: manifest.id) }
            if options.isSharded { try checkTransactions(restorations.map(\.machine), of: manifest.id) }
        }
    }

    /// Called with the shards' states at a causal time. May start another cluster from them.
    func continueFrom(_ states: [StateMachine], restoredTo time: WallTime) throws(Violation) {
        guard options.continuesFromCuts, options.takesSnapshots, planner.drawWhetherToContinue() else { return }
        let shardSize: Int = planner.random.choice(of: [1, 3])
        for state in states { state.resetMembersOfOtherShards(nodeCount: shardSize) }
        try runOn(from: states, "to causal time \(time.microseconds)", shardSize: shardSize)
    }

    /// Whether the snapshot has exactly the current members. One that lacks a member of its own log may have no quorum.
    private func hasAllMembers(_ manifest: SnapshotManifest) -> Bool {
        let nodes = manifest.parts.map(\.nodeIncarnation.node).sorted()
        return machines.allSatisfy { machine in
            machine.isGone || machine.node.map { $0.raft.configuration.members == nodes } ?? true
        }
    }

    // MARK: restored clusters

    /// A minority rarely lacks an acknowledged write, so this checks the refusal itself.
    private func checkMinoritiesAreRefused(_ manifest: SnapshotManifest, _ parts: [SnapshotPartFile]) throws(Violation) {
        for file in parts {
            let node: NodeID = file.part.nodeIncarnation.node
            if file.header.configuration.isQuorum({ $0 == node }) { continue }
            if (try? Restoration.Plan(manifest, [file], shard: node.shard, allowsMissing: true)) == nil { continue }
            throw Violation(.restoration, "snapshot \(manifest.id) restores shard \(node.shard) from node \(node) alone")
        }
    }

    /// Restores and checks the state of each shard. Returns nil if the parts are too few for any guarantee.
    private func restore(_ manifest: SnapshotManifest, _ parts: [SnapshotPartFile], shardSize: Int?) throws(Violation)
        -> [Restoration]?
    {
        var restorations: [Restoration] = []
        do throws(RestorationError) {
            var across: CrossShardVerification = CrossShardVerification()
            for shard in options.shards {
                let own: [SnapshotPartFile] = parts.filter { $0.part.nodeIncarnation.node.shard == shard }
                let restoration: Restoration = try Restoration(
                    manifest, own, shard: shard, allowsMissing: true, scriptQuota: options.scriptQuota)
                across.add(restoration.machine)
                if let shardSize { restoration.machine.resetMembersOfOtherShards(nodeCount: shardSize) }
                restorations.append(restoration)
            }
            try across.require()
        } catch {
            if case .noQuorum(_, let count) = error, options.changesMembers || 2 * count <= options.nodeCount { return nil }
            throw Violation(.restoration, "snapshot \(manifest.id) can't be restored: \(error)")
        }
        let how: String = "restored through entry \(restorations.map { "\($0.index)" }.joined(separator: ", "))"
        note("snapshot \(manifest.id) is \(how), \(restorations.map(\.guarantee))")
        if restorations[0].guarantee == .minority { return nil }
        try checkCut(manifest, keyValues(restorations.map(\.machine)), how)
        return restorations
    }

    /// Checks that the shards of a cut have all of each transaction or nothing. The states can't be restored afterwards.
    private func checkTransactions(_ states: [StateMachine], of id: SnapshotID) throws(Violation) {
        var completion: TransactionCompletion = TransactionCompletion()
        for state in states { completion.add(state) }
        states.forEach(completion.complete)
        do throws(Violation) {
            for type in ShardedWorkload.applicationTypes { try type.checkCut(states, world) }
        } catch {
            throw Violation(.restoration, "snapshot \(id): \(error)")
        }
    }

    private func runOn(from states: [StateMachine], _ origin: String, shardSize: Int?) throws(Violation) {
        planner.noteStarted()
        world.statistics.restored += 1
        var startingPointRandom = RandomGenerator(seed: planner.random.next())
        let nodes = shardSize ?? planner.random.choice(of: [1, 2, 3, 5])
        let startingPoint = StartingPoint(states, nodes: nodes, random: &startingPointRandom)
        try run(Simulation(continuation(nodes: nodes), from: startingPoint), "was restored \(origin)")
    }

    /// Checks the restored state against the client history. It must include commands answered before the cut and exclude those
    /// sent after it; the rest are optional. A strict cut is a point in real time. For other cuts, only the first and last record
    /// are known.
    private func checkCut(_ manifest: SnapshotManifest, _ values: [KeyValue?], _ how: String) throws(Violation) {
        guard let marks = planner.marks(of: manifest.id) else { unreachable("at least one node has recorded for a cut") }
        for key in 0..<keyWorkload.keys.count {
            guard let value = values[key] else {
                throw Violation(
                    .restoration,
                    "the restored cluster holds an unexpected type at \(String(decoding: keyWorkload.keys.name(key), as: UTF8.self))"
                )
            }
            let before = keyWorkload.history.operations(
                on: key, sentBefore: marks.last, answeredBefore: manifest.isStrict ? marks.last : marks.first)
            let checker = KeyChecker(
                name: keyWorkload.keys.name(key), use: keyWorkload.keys.uses[key], initial: keyWorkload.initial.values[key])
            do throws(Violation) {
                if try !checker.verify(before, final: value) { world.statistics.undecided += 1 }
            } catch {
                throw Violation(.restoration, "snapshot \(manifest.id), \(how): \(error)")
            }
        }
    }

    private func keyValues(_ states: [StateMachine]) -> [KeyValue?] {
        (0..<keyWorkload.keys.count).map { world.value(of: keyWorkload.keys.name($0), in: states) }
    }

    // MARK: resumed clusters

    private func resume(_ manifest: SnapshotManifest, _ parts: [SnapshotPartFile]) throws(Violation) {
        var startingPointRandom = RandomGenerator(seed: planner.random.next())
        let options = continuation(nodes: Int(parts.map(\.part.nodeIncarnation.node.rawValue).max() ?? 1))
        let startingPoint: StartingPoint
        do throws(StartingPointError) {
            startingPoint = try StartingPoint(manifest, parts, log: options.log, random: &startingPointRandom)
        } catch {
            throw Violation(.restoration, "snapshot \(manifest.id) can't be resumed: \(error)")
        }
        planner.noteStarted()
        world.statistics.resumed += 1
        let simulation = Simulation(options, from: startingPoint)
        var values: [KeyValue?]?
        simulation.workloads.keys.onInitialState = { values = self.keyValues($0) }
        try run(simulation, "was resumed from snapshot \(manifest.id)")
        guard let values else { throw Violation(.restoration, "the cluster resumed from snapshot \(manifest.id) never started") }
        try checkCut(manifest, values, "with its logs decided by seed \(options.seed)")
    }

    /// The options of a short run with a new seed.
    private func continuation(nodes: Int) -> RunOptions {
        let (seed, duration): (UInt64, Nanoseconds) = (planner.random.next() >> 1, .milliseconds(600))
        var next: RunOptions =
            options.isSharded
            ? .continuing(shards: options.shardCount, seed: seed, nodeCount: nodes, duration: duration)
            : RunOptions(seed: seed, nodeCount: nodes, duration: duration)
        next.registerCount = options.registerCount
        next.collections = options.collections
        next.drawnRules = world.rules
        // The inherited log has entries that let scripts continue for quotas of this size.
        next.scriptQuota = options.scriptQuota
        next.rareBranches = options.rareBranches
        if !next.rareBranches.isEmpty { next.latencyBound = nil }
        // The state may hold a message of `LargeMessageApplication`, which a link with tiny limits can't carry.
        if options.availabilityCheck != nil { next.node.limits = options.node.limits }
        next.clientCount = 3
        next.generatorCount = 1
        // No memory limits: workers need their keys, and the other checkers expect no OOM errors.
        next.evictionPolicies = []
        next.memoryLimit = nil
        next.takesSnapshots = false
        next.continuesFromCuts = false
        return next
    }

    private func run(_ simulation: Simulation, _ what: String) throws(Violation) {
        note("another cluster \(what), seed \(simulation.world.options.seed)")
        if let tracer = world.tracer { simulation.tracer = { tracer("    \($0)") } }
        let report = simulation.run()
        world.trace.add(report.hash.value)
        world.statistics.tolerated.add(report.statistics.tolerated)
        world.statistics.events += report.statistics.events
        world.statistics.simulatedMicroseconds += report.statistics.simulatedMicroseconds
        if let violation = report.violation {
            // With a bug planted in restoring, every resulting failure is attributed to it.
            throw Violation(
                options.planted == nil ? violation.kind : .restoration,
                "a cluster that \(what), seed \(simulation.world.options.seed): \(violation.message)")
        }
        note(Self.endOfContinuation)
    }

    /// How many continuations have started.
    var startedCount: Int { planner.count }
}
