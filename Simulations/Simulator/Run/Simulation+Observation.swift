import Base
import Consensus
import Database
import Node

/// The checks that run after every turn of a node.
extension Simulation {
    func observe(_ machine: Machine) throws(Violation) {
        guard let node = machine.node else { return }
        #if Mutants
            if options.planted == .scriptClock { MutantSwitch.nodeClock = machine.clock.now(at: time).wall }
        #endif
        if let violation = work?.violation { throw violation }
        let raft = node.raft
        if node.filesWrittenWrong > 0 {
            throw Violation(
                .recovery, "node \(machine.id) has written a file that can't be loaded, and its disk has it as it was written")
        }
        if options.planted == nil, let broken = RaftInvariants.violation(of: raft) {
            throw Violation(.progress, "node \(machine.id): \(broken)")
        }
        if raft.role != machine.seen.role || raft.term != machine.seen.term {
            machine.seen.role = raft.role
            note(
                "node \(machine.id) is \(raft.role) in term \(raft.term): log through \(raft.lastIndex) of term \(raft.lastTerm), committed \(raft.commitIndex)"
            )
        }
        if tracer != nil { traceExchanges(machine, node, raft) }
        try observeProgress(machine, raft)
        // The white-box checks are off with a planted bug, which is meant to test one of the other checkers.
        if options.planted == nil { try observeInside(machine, node, raft) }
        var leads = raft.role == .leader
        if options.planted == .secondLeader, raft.role == .follower, raft.leader != nil, sabotageNow() { leads = true }
        if leads && machine.seen.ledTerm != raft.term {
            machine.seen.ledTerm = raft.term
            try demand { () throws(InvariantViolation) in
                try elections.leads(machine.id, in: raft.term)
                try committed.leads(machine.id, in: raft.term, log: raft)
            }
            try judgeRemoved(machine, raft)
            note("node \(machine.id) leads term \(raft.term) with log through \(raft.lastIndex)")
            try compareLogs(machine, raft)
            noticeLeader(machine)
        } else if raft.lastTerm != machine.seen.lastTerm {
            // Logs can diverge only where a term begins, so compare them only when the last term changes.
            try compareLogs(machine, raft)
        }
        (machine.seen.lastTerm, machine.seen.baseIndex) = (raft.lastTerm, raft.baseIndex)
        machine.seen.isInScript = node.machine.isSuspended
        if raft.commitIndex > machine.seen.commitIndex {
            try demand { () throws(InvariantViolation) in
                try committed.commits(
                    machine.id, in: raft.term, after: machine.seen.commitIndex, through: raft.commitIndex, log: raft)
                // Entries that were applied at startup or came in a state file are not in memory.
                let first = max(machine.seen.commitIndex.next, raft.firstCachedIndex)
                if first > raft.commitIndex { return }
                for entry in raft.entries(from: first, through: raft.commitIndex) ?? [] {
                    try contents.commits(machine.id, entry)
                }
            }
            machine.seen.commitIndex = raft.commitIndex
            if options.promptness != nil { commitTimes.note(committedThrough: committed.lastIndex, at: time) }
            try observeMembers(machine, raft)
        }
        if options.planted == nil { try judgeAlarms(machine, node) }
        if node.machine.appliedIndex > machine.seen.appliedIndex && !node.machine.isSuspended && !node.isResyncing {
            machine.seen.appliedIndex = node.machine.appliedIndex
            try observeState(machine, node)
            if options.planted == nil { try compareDerivedState(machine, node) }
            if options.changesMembers { membership.applied[raft.appliedIndex] = raft.configuration(at: raft.appliedIndex) }
            try observeTime(machine, node)
            if initial.isUndecided { try openIfDecided(node) }
            try observeWaiting(machine, node)
        }
        noteRemembered(machine, node, isReturning: raft.isReturning)
        try noticeStateFile(machine, node)
        if armed.isArmed(.uncommittedChange), maySpring, leads, raft.configuration != raft.configuration(at: raft.commitIndex) {
            strand(machine)
        }
        if armed.isArmed(.candidacy), maySpring, raft.role == .candidate { strand(machine) }
        if plot != nil { try advancePlot(machine) }
    }

    /// Traces the votes, state files and overwritten entries of this turn. They become the arrows of a `Timeline`.
    private func traceExchanges(_ machine: Machine, _ node: Node, _ raft: Raft) {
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
    private func demand(_ body: () throws(InvariantViolation) -> Void) throws(Violation) {
        do throws(InvariantViolation) { try body() } catch { throw Violation(error) }
    }

    private func observeProgress(_ machine: Machine, _ raft: Raft) throws(Violation) {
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
            throw Violation(.progress, "node \(machine.id) has committed \(raft.commitIndex) of \(raft.lastIndex) entries")
        }
        if raft.appliedIndex > raft.commitIndex {
            throw Violation(.progress, "node \(machine.id) has applied \(raft.appliedIndex) and committed \(raft.commitIndex)")
        }
    }

    private func observeState(_ machine: Machine, _ node: Node) throws(Violation) {
        let cache = machine.digestCache.flatMap { $0.machine === node.machine ? $0 : nil } ?? DigestCache(node.machine)
        machine.digestCache = cache
        let digest = cache.digest()
        if node.machine.appliedIndex.rawValue % 64 == 0, digest != node.machine.digest() {
            throw Violation(.stateDigest, "a key of node \(machine.id) has changed, and its version has not")
        }
        // Audit only one node, so that the others keep using the code paths for keys without observers.
        if machine.index == min(1, options.nodeCount - 1),
            let untold = ChangeAudit.untold(node.machine, in: CommandGenerator.databases)
        {
            throw Violation(
                .transaction, "\(untold) at node \(machine.id), and who watches it, waits for it or keeps it is not told")
        }
        var value = digest.high ^ digest.low
        if options.planted == .otherState, machine.index == 0, committed.lastIndex > LogIndex(50) { value ^= 1 }
        trace.add(value)
        if isCorrupted(node) { return }
        try digests.applied(machine.id, through: node.machine.appliedIndex, digest: value)
    }

    /// Compares a node's uncommitted log with those of all other nodes. `committed` checks the committed part.
    private func compareLogs(_ machine: Machine, _ raft: Raft) throws(Violation) {
        for other in machines where other !== machine {
            guard let otherRaft = other.node?.raft else { continue }
            let known = min(machine.seen.commitIndex, other.seen.commitIndex)
            try demand { () throws(InvariantViolation) in
                try LogMatching.compare(raft, of: machine.id, otherRaft, of: other.id, above: known)
            }
        }
    }

    /// Compares all logs.
    func compareAllLogs() throws(Violation) {
        for machine in machines { if let node = machine.node { try compareLogs(machine, node.raft) } }
    }
}
