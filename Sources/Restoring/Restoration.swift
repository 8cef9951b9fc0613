import Base
import Consensus
import Database
import DistributedSnapshot
import Node
import RESP
import Storage

/// Turns a snapshot's cut into the initial state of a new cluster (docs/design.md, 7.10). For the rules and their reasons, see
/// docs/internals/snapshot-restoring.md.
///
/// It takes the part with the most up-to-date log among a majority, and applies the rest of that log to the part's database. The
/// result contains every committed entry, even one that no node knew to be committed at the time of the cut.
package struct Restoration {
    /// Which writes the restored state is guaranteed to contain.
    package enum Guarantee: Equatable, Sendable {
        /// Every member's part is present: the state has every write acknowledged before the cut.
        case everything
        /// A majority of the parts is present: the state has every write acknowledged before the snapshot began, and every write
        /// that the nodes of those parts acknowledged before the cut.
        case majority
        /// Only a minority of the parts is present: any write that a missing node acknowledged may be lost.
        case minority
    }

    /// The node whose part the state was built from.
    package let source: NodeID
    /// The last entry of the old cluster's log that the state includes.
    package let index: LogIndex
    /// The term of that entry. Both are zero if nothing was ever committed.
    package let term: Term
    /// The number of entries that were applied to the part's database.
    package let entriesApplied: Int
    package let guarantee: Guarantee
    /// Members of the old cluster whose parts are missing.
    package let missing: [NodeID]
    /// The state, without the old cluster's sessions. This is the source part's own state machine, so that part must not be used
    /// afterwards.
    package let machine: StateMachine

    /// Restores the state from a cut.
    ///
    /// - Parameters:
    ///   - parts: the available parts of `shard`, in any order. The database of one of them is modified and becomes the restored state.
    ///   - allowsMissing: whether to restore even if parts are missing.
    ///   - scriptQuota: the `NodeOptions.scriptQuota` of the old cluster.
    /// - Throws: if the parts do not form a consistent cut, or if some are missing and `allowsMissing` is false.
    package init(
        _ manifest: SnapshotManifest, _ parts: [SnapshotPartFile], shard: ShardID = .first, allowsMissing: Bool = false,
        scriptQuota: Int = NodeOptions.defaultScriptQuota
    ) throws(RestorationError) {
        let plan: Plan = try Plan(manifest, parts, shard: shard, allowsMissing: allowsMissing)
        guard let chosen = parts.first(where: { $0.state.nodeIncarnation.node == plan.source }) else {
            unreachable("the source is one of the parts")
        }
        try self.init(plan, chosen.machine, scriptQuota: scriptQuota)
    }

    /// - Parameter machine: the database of the plan's source. It becomes the restored state.
    package init(_ plan: Plan, _ machine: StateMachine, scriptQuota: Int = NodeOptions.defaultScriptQuota)
        throws(RestorationError)
    {
        guard machine.appliedIndex.rawValue + UInt64(plan.entries.count) == plan.end.rawValue else {
            throw .notApplicable(plan.source, "its log has a gap between its applied state and entry \(plan.end)")
        }
        machine.requireScriptDecisions(afterEach: scriptQuota)
        machine.apply(plan.entries)
        machine.resetSessions()
        try plan.require(shard: machine.shard?.record.shard, of: machine.shard?.record.slots.shardCount)
        check(machine.appliedIndex == plan.end, "the restored state is at the chosen index")
        self.machine = machine
        source = plan.source
        entriesApplied = plan.entries.count
        guarantee = plan.guarantee
        missing = plan.missing
        (index, term) = (machine.appliedIndex, machine.appliedTerm)
    }

    /// The choice of a part and its entries. It needs no database, so only the chosen one has to be loaded.
    package struct Plan {
        package let source: NodeID
        fileprivate let entries: [Entry]
        fileprivate let end: LogIndex
        fileprivate let guarantee: Guarantee
        fileprivate let missing: [NodeID]
        private let shard: ShardID
        private let shardCount: Int
        /// Whether a part is that of the latest leader, which has applied all entries of the earlier ones.
        private let hasCurrentLeader: Bool

        package init(_ manifest: SnapshotManifest, _ parts: [any RecordedPart], shard: ShardID, allowsMissing: Bool)
            throws(RestorationError)
        {
            let parts = parts.ordered { $0.part.nodeIncarnation.node < $1.part.nodeIncarnation.node }
            if manifest.shardCount > 1 { try Restoration.requireQuorum(parts, of: shard) }
            if parts.isEmpty { throw .noParts }
            if manifest.outcome == .aborted || manifest.outcome == .unknown {
                throw .unusableSnapshot(manifest.id, manifest.outcome)
            }
            let missing: [NodeID] = Restoration.missing(manifest, parts, shard)
            if !missing.isEmpty && !allowsMissing { throw .partsMissing(missing) }
            try Restoration.verify(manifest, parts, shard)
            guarantee =
                missing.isEmpty ? .everything : manifest.shardCount > 1 || Restoration.isQuorum(parts) ? .majority : .minority
            let (chosen, end) = Restoration.choose(parts, guarantee)
            try Restoration.requireCommitted(parts, in: chosen.state, through: end)
            entries = try Restoration.entries(of: chosen, through: end)
            source = chosen.state.nodeIncarnation.node
            self.end = end
            self.missing = missing
            self.shard = shard
            shardCount = manifest.shardCount
            let term: Term? = parts.map { $0.state.term }.max()
            hasCurrentLeader = parts.contains { $0.state.role == .leader && $0.state.appliedTerm == term }
        }

        /// Whether a leader that has failed may have applied later entries, and sent their effects to other shards.
        func mayHaveApplied(after index: LogIndex) -> Bool { !hasCurrentLeader && index < end }

        /// Checks a state's shard and number of shards, which are nil if it is unsharded.
        func require(shard found: ShardID?, of count: Int?) throws(RestorationError) {
            if found ?? .first != shard { throw .notApplicable(source, "it does not hold shard \(shard) of \(shardCount)") }
            if count ?? 1 != shardCount { throw .shardsChanged(shard, count: count ?? 1, recorded: shardCount) }
        }

        func mayChangeShardCount(after index: LogIndex) -> Bool {
            entries.contains { $0.index > index && $0.kind == .command && $0.payload.withView(CommandBatch.mayChangeShardCount) }
        }
    }

    // MARK: validating the cut

    private static func missing(_ manifest: SnapshotManifest, _ parts: [any RecordedPart], _ shard: ShardID) -> [NodeID] {
        let absent: [NodeID] = manifest.parts(of: shard, notIn: parts.map(\.part.nodeIncarnation.node))
        return (manifest.missing.map(\.node).filter { manifest.shard(of: $0) == shard } + absent).ordered()
    }

    /// With a minority of one shard, the others may hold the effects of writes that this one has lost.
    ///
    /// The manifest can't decide this, because its initiator may not know the shard's latest members. If the parts are a quorum of
    /// the best log's configuration, that log's node could win an election.
    private static func requireQuorum(_ parts: [any RecordedPart], of shard: ShardID) throws(RestorationError) {
        let there: [NodeID] = parts.map(\.part.nodeIncarnation.node)
        if parts.isEmpty || !choose(parts, .majority).part.header.configuration.isQuorum({ there.contains($0) }) {
            throw .noQuorum(shard, parts: there.count)
        }
    }

    /// Rejects parts that do not belong together. Parts that are known to be missing are not reported again.
    private static func verify(_ manifest: SnapshotManifest, _ parts: [any RecordedPart], _ shard: ShardID)
        throws(RestorationError)
    {
        for (position, part) in parts.enumerated() {
            let node = part.part.nodeIncarnation.node
            if position > 0, parts[position - 1].part.nodeIncarnation.node == node {
                throw .inconsistentCut("node \(node) has two parts")
            }
            if part.header.clusterID != parts[0].header.clusterID {
                throw .inconsistentCut(
                    "node \(node): its part belongs to cluster \(part.header.clusterID), but node \(parts[0].part.nodeIncarnation.node)'s belongs to cluster "
                        + "\(parts[0].header.clusterID)")
            }
        }
        var present = manifest
        let absent: [NodeID] = manifest.parts(of: shard, notIn: parts.map(\.part.nodeIncarnation.node))
        present.parts.removeAll { absent.contains($0.nodeIncarnation.node) }
        for check in CutVerification(present, parts, shard: shard).checks {
            if let problem = check.problems.first { throw .inconsistentCut("\(problem) (\(check.name))") }
        }
    }

    // MARK: choosing the state

    private static func isQuorum(_ parts: [any RecordedPart]) -> Bool {
        // During a membership change the parts may name two configurations. Whichever one a missing leader used, its quorum
        // overlaps a quorum of each.
        let there = parts.map(\.part.nodeIncarnation.node)
        return parts.allSatisfy { $0.header.configuration.isQuorum { there.contains($0) } }
    }

    /// Chooses the part to start from, and the last entry of its log to apply.
    ///
    /// An acknowledged write is committed, but possibly no part knows that: the node that acknowledged it may be missing, or may
    /// have restarted and not yet learned the commit index again. Among a majority, the most up-to-date log has the write
    /// somewhere (Leader Completeness; paper, section 5.4.3), so the whole log is applied. Among a minority, no log need have it,
    /// and the best log may hold entries that were overwritten elsewhere, so only the highest commit index is trusted.
    private static func choose(_ parts: [any RecordedPart], _ guarantee: Guarantee) -> (part: any RecordedPart, end: LogIndex) {
        var best = parts[0]
        for part in parts.dropFirst() {
            let (one, other) = (part.state, best.state)
            let isBetter =
                switch guarantee {
                case .minority: (one.commitIndex, one.appliedIndex) > (other.commitIndex, other.appliedIndex)
                case .everything, .majority:
                    (one.lastTerm, one.lastIndex, one.appliedIndex) > (other.lastTerm, other.lastIndex, other.appliedIndex)
                }
            if isBetter { best = part }
        }
        return (best, guarantee == .minority ? best.state.commitIndex : best.state.lastIndex)
    }

    /// Rejects the parts if one of them has committed an entry that the chosen log lacks.
    private static func requireCommitted(
        _ parts: [any RecordedPart], in log: LocalState, through end: LogIndex
    ) throws(RestorationError) {
        for part in parts {
            let index = part.state.commitIndex
            let isThere = index <= end && (index <= log.baseIndex || log.logTerm(at: index) == part.state.logTerm(at: index))
            if isThere { continue }
            throw .inconsistentCut(
                "node \(part.state.nodeIncarnation.node) has committed entry \(index), which the log of node \(log.nodeIncarnation.node) does not hold"
            )
        }
    }

    /// The entries that must still be applied to a part's database.
    private static func entries(
        of part: any RecordedPart, through end: LogIndex
    ) throws(RestorationError) -> [Entry] {
        let node = part.part.nodeIncarnation.node
        let entries = part.state.tail.filter { $0.index <= end }
        var term = part.state.appliedTerm
        guard entries.count == Int(end.rawValue - part.state.appliedIndex.rawValue)
        else { throw .notApplicable(node, "its log has a gap between its applied state and entry \(end)") }
        for entry in entries {
            if entry.term < term || part.state.logTerm(at: entry.index) != entry.term {
                throw .notApplicable(node, "entry \(entry.index) has a different term than its log metadata")
            }
            term = entry.term
            if entry.kind == .command && !entry.payload.withView({ CommandBatch.validatePayload($0) }) {
                throw .notApplicable(node, "entry \(entry.index) can't be read")
            }
        }
        return entries
    }
}

/// Why a snapshot can't be restored.
package enum RestorationError: Error, Equatable, Sendable, CustomStringConvertible {
    case noParts
    /// The snapshot was aborted, or its outcome is unknown.
    case unusableSnapshot(SnapshotID, SnapshotOutcome)
    /// Parts are missing, and the caller did not allow that.
    case partsMissing([NodeID])
    /// A sharded cluster's snapshot has too few parts of one shard.
    case noQuorum(ShardID, parts: Int)
    /// A shard knows of another number of shards than the snapshot has.
    case shardsChanged(ShardID, count: Int, recorded: Int)
    /// The parts contradict each other. The text describes the problem and names the part.
    case inconsistentCut(String)
    case notApplicable(NodeID, String)

    package var description: String {
        switch self {
        case .noParts: "there are no parts"
        case .unusableSnapshot(let id, let outcome): "snapshot \(id) is \(outcome): there is nothing to restore"
        case .partsMissing(let nodes):
            "the parts of some nodes are missing: " + nodes.map { "node \($0)" }.joined(separator: ", ")
        case .noQuorum(let shard, let parts):
            "the snapshot has the parts of only \(parts) of the nodes of shard \(shard), but needs a quorum of every shard. "
                + "Use an earlier snapshot, or run 'kvctl recover --allow-minority' on the nodes' data directories"
        case .shardsChanged(let shard, let count, let recorded):
            "the snapshot has \(recorded) shards, but shard \(shard) knows of \(count): it was taken while a shard was added or "
                + "removed. Use another snapshot"
        case .inconsistentCut(let problem): "the parts do not form a consistent snapshot: \(problem)"
        case .notApplicable(let node, let reason): "the part of node \(node) can't be restored: \(reason)"
        }
    }
}

extension LocalState {
    /// The term of the log's last entry.
    var lastTerm: Term { logTerm(at: lastIndex) ?? appliedTerm }
}
