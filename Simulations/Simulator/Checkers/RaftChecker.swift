import Base
import Consensus
import Database
import Node

/// Checks Raft's safety properties across nodes: one leader per term, matching logs, and committed entries that never change.
final class RaftChecker: GroupComponent {
    private(set) var committed = CommittedLog()
    private var elections = ElectionSafety()
    private var contents = CommittedContents()
    /// In a sharded run, for `CausalCutChecker`: the committed entries up to the first that was not seen, or up to a size limit.
    private(set) var firstEntries: [Entry] = []
    private var firstBytes: Int = 0
    private var logTime: LogTimeChecker = LogTimeChecker()

    override init(_ world: World, shard: ShardID) {
        if let startingPoint = world.startingPoint?.groups[shard.rawValue] {
            committed = CommittedLog(
                first: startingPoint.committedFrom, terms: startingPoint.committedTerms, knownBy: startingPoint.knownBy,
                in: startingPoint.knownIn
            )
            for (node, term) in startingPoint.leaders { _ = try? elections.leads(node, in: term) }
        }
        super.init(world, shard: shard)
    }

    /// Checks a leadership that began and ended within one turn. The node's log may have been overwritten since.
    func checkEndedLeadership(of machine: Machine, in term: Term) throws(Violation) {
        try require { () throws(InvariantViolation) in try elections.leads(machine.id, in: term) }
    }

    /// Checks a node that has just become leader.
    func checkElection(_ machine: Machine, _ raft: Raft) throws(Violation) {
        try require { () throws(InvariantViolation) in
            try elections.leads(machine.id, in: raft.term)
            try committed.leads(machine.id, in: raft.term, log: raft)
        }
    }

    /// Checks the entries that a node has committed since it was last observed.
    func checkCommit(_ machine: Machine, _ raft: Raft) throws(Violation) {
        try require { () throws(InvariantViolation) in
            try committed.commits(
                machine.id, in: raft.term, after: machine.seen.commitIndex, through: raft.commitIndex, log: raft)
        }
        // Entries that were applied at startup or came in a state file are not in memory.
        let first = max(machine.seen.commitIndex.next, raft.firstCachedIndex)
        if first > raft.commitIndex { return }
        for entry in raft.entries(from: first, through: raft.commitIndex) ?? [] {
            try require { () throws(InvariantViolation) in try contents.commits(machine.id, entry) }
            if options.planted == nil { try logTime.checkCommitted(entry) }
            guard options.isSharded, entry.index.rawValue == firstEntries.count + 1, firstBytes < 8 << 20 else { continue }
            // A copy, because a shared payload belongs to its node's pool.
            let payload: [UInt8] = entry.payload.withView { $0.array }
            firstEntries.append(Entry(term: entry.term, index: entry.index, kind: entry.kind, payload: payload))
            firstBytes += payload.count
        }
    }

    /// Call when a node has applied entries.
    func checkLogTime(_ node: Node) throws(Violation) { try logTime.checkApplied(node.machine, on: node.id) }

    /// Checks an entry that a node has given to a client as committed.
    func checkServedEntry(of node: NodeID, _ entry: Entry) throws(Violation) {
        if committed.term(at: entry.index) != entry.term {
            throw Violation(
                .committedEntryChanged, "node \(node) serves entry \(entry.index) of term \(entry.term), which is not committed")
        }
        try require { () throws(InvariantViolation) in try contents.commits(node, entry) }
    }

    /// Traces the votes, state files and overwritten entries of this turn. They become the arrows of a `Timeline`.
    func traceExchanges(_ machine: Machine, _ node: Node, _ raft: Raft) {
        let state = HardState(term: raft.term, vote: raft.vote)
        let last = (term: raft.lastTerm, index: raft.lastIndex)
        defer { machine.seen.traced = (state, last, node.stateFilesInstalled) }
        guard let before = machine.seen.traced else { return }
        let source = raft.leader.map { " of node \($0)" } ?? ""
        if state != before.hardState, let vote = raft.vote, vote != machine.id {
            note("node \(machine.id) votes for node \(vote) in term \(raft.term)")
        }
        if node.stateFilesInstalled > before.installs {
            note("node \(machine.id) installs a state file\(source) through entry \(raft.baseIndex)")
        } else if before.last.index > raft.baseIndex, raft.term(at: before.last.index) != before.last.term {
            note("node \(machine.id) loses entry \(before.last.index) of term \(before.last.term) to the log\(source)")
        }
    }

    /// Runs one of the cross-node checkers that `Consensus` provides and also uses in its own tests.
    private func require(_ body: () throws(InvariantViolation) -> Void) throws(Violation) {
        do throws(InvariantViolation) { try body() } catch { throw Violation(error) }
    }

    func observeProgress(_ machine: Machine, _ raft: Raft) throws(Violation) {
        let seen = machine.seen
        if raft.term < seen.term {
            throw Violation(.progress, "node \(machine.id) goes back from term \(seen.term) to \(raft.term)")
        }
        machine.seen.term = raft.term
        if raft.commitIndex < seen.commitIndex {
            throw Violation(
                .progress, "node \(machine.id) goes back from commit index \(seen.commitIndex) to \(raft.commitIndex)")
        }
        if raft.commitIndex > raft.lastIndex {
            throw Violation(
                .progress, "node \(machine.id) has committed \(raft.commitIndex), but its log ends at \(raft.lastIndex)")
        }
        if raft.appliedIndex > raft.commitIndex {
            throw Violation(
                .progress, "node \(machine.id) has applied \(raft.appliedIndex), but committed only \(raft.commitIndex)")
        }
    }

    /// Compares a node's uncommitted log with those of all other nodes. `committed` checks the committed part.
    func compareLogs(_ machine: Machine, _ raft: Raft) throws(Violation) {
        for other in group where other !== machine {
            guard let otherRaft = other.node?.raft else { continue }
            let known = min(machine.seen.commitIndex, other.seen.commitIndex)
            try require { () throws(InvariantViolation) in
                try LogMatching.compare(raft, of: machine.id, otherRaft, of: other.id, above: known)
            }
        }
    }

    /// Compares all logs.
    func compareAllLogs() throws(Violation) {
        for machine in group { if let node = machine.node { try compareLogs(machine, node.raft) } }
    }
}
