import Base
import Consensus
import Database
import Node

/// Shows a node to the checkers after each of its turns, and then to the faults that wait for a certain state.
final class TurnObserver: Component {
    private let triggers: FaultTriggers
    private let scriptedFaults: ScriptedFaults
    private let workloads: Workloads
    private let checkers: Checkers

    init(_ world: World, triggers: FaultTriggers, scriptedFaults: ScriptedFaults, workloads: Workloads, checkers: Checkers) {
        self.triggers = triggers
        self.scriptedFaults = scriptedFaults
        self.workloads = workloads
        self.checkers = checkers
        super.init(world)
    }

    func noteLogged(_ message: String, by machine: Machine) {
        note("node \(machine.id) logs: \(message)")
        let prefix: String = "leads term "
        if message.hasPrefix(prefix), let term = UInt64(message.dropFirst(prefix.count)) {
            machine.seen.wonTerms.append(Term(term))
        }
    }

    func observe(_ machine: Machine) throws(Violation) {
        if options.isSharded { try workloads.sharded.observe(machine) }
        guard let node = machine.node, !machine.hasOtherHistory else { return }
        #if Mutants
            if options.planted == .scriptClock { MutantSwitch.nodeClock = machine.clock.now(at: time).wall }
        #endif
        let raft = node.raft
        if node.invalidFilesWritten > 0 {
            throw Violation(
                .recovery, "node \(machine.id) has written a file that can't be loaded, although its disk is intact")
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
        if world.tracer != nil { checkers[machine].raft.traceExchanges(machine, node, raft) }
        try checkers[machine].raft.observeProgress(machine, raft)
        // The white-box checks are off with a planted bug, which is meant to test one of the other checkers.
        if options.planted == nil { try checkers[machine].whiteBox.checkTurn(machine, node, raft) }
        if !options.isScripted { try machine.seen.refusals.check(node, on: machine, at: machine.clock.now(at: time).instant) }
        var leads = raft.role == .leader
        if options.planted == .secondLeader, raft.role == .follower, raft.leader != nil, world.triggersPlantedBug() {
            leads = true
        }
        if leads && machine.seen.ledTerm != raft.term {
            machine.seen.ledTerm = raft.term
            machine.seen.leaderships += 1
            try checkers[machine].raft.checkElection(machine, raft)
            try checkers[machine].members.checkRemoved(machine, raft)
            note("node \(machine.id) leads term \(raft.term) with log through \(raft.lastIndex)")
            try checkers[machine].raft.compareLogs(machine, raft)
            triggers.noticeLeader(machine)
        } else if raft.lastTerm != machine.seen.lastTerm {
            // Logs can diverge only where a term begins, so compare them only when the last term changes.
            try checkers[machine].raft.compareLogs(machine, raft)
        }
        while let term = machine.seen.wonTerms.popLast() {
            if term == machine.seen.ledTerm { continue }
            machine.seen.leaderships += 1
            try checkers[machine].raft.checkEndedLeadership(of: machine, in: term)
        }
        (machine.seen.lastTerm, machine.seen.baseIndex) = (raft.lastTerm, raft.baseIndex)
        machine.seen.isInScript = node.machine.isSuspended
        if raft.commitIndex > machine.seen.commitIndex {
            try checkers[machine].raft.checkCommit(machine, raft)
            machine.seen.commitIndex = raft.commitIndex
            checkers[machine].budgets.noteCommit()
            try checkers[machine].members.observeMembers(machine, raft)
        }
        try checkers.formats.checkLog(of: machine, raft)
        try checkers[machine].shadow.observe(raft, committed: checkers[machine].raft.committed)
        try workloads.composed.observe(node, raft, on: machine, committed: checkers[machine].raft.committed)
        if options.planted == nil { try checkers[machine].divergence.checkAlarms(machine, node) }
        if node.machine.appliedIndex > machine.seen.appliedIndex && !node.machine.isSuspended && !node.isResyncing {
            machine.seen.appliedIndex = node.machine.appliedIndex
            try checkers[machine].state.observeState(machine, node)
            if options.planted == nil { try checkers[machine].divergence.compareDerivedState(machine, node) }
            if options.planted == nil { try checkers[machine].raft.checkLogTime(node) }
            checkers[machine].members.noteApplied(raft)
            try workloads.expiry.observeTime(machine, node)
            if workloads.keys.initial.isUndecided { try workloads.keys.startClientsIfDecided(node) }
            try checkers.formats.checkState(of: machine, node.machine)
            if phase == .safety { machine.allocations?.advance(node.machine) }
            if phase == .safety && raft.role == .leader { workloads.sharded.observeLeader(machine, node.machine) }
        }
        noteResyncProgress(machine, node, isResyncing: raft.isResyncing)
        try checkers[machine].state.noticeStateFile(machine, node)
        triggers.noticeRoles(machine, node, raft)
        try scriptedFaults.advanceScenario(machine)
    }

    /// Records when a node has finished resyncing.
    private func noteResyncProgress(_ machine: Machine, _ node: Node, isResyncing: Bool) {
        if !machine.hasLog, node.lastIndex > .zero { machine.hasLog = true }
        if isResyncing { machine.lacksVote = true } else if machine.lacksVote, node.isHealthyOnDisk { machine.lacksVote = false }
        // A node cannot know what it lost until it has heard from a leader.
        guard machine.hasLostData, !isResyncing, node.isHealthyOnDisk, node.raftLeader != nil,
            node.machine.appliedIndex >= machine.lostThrough
        else { return }
        note("node \(machine.id) has finished resyncing")
        machine.hasLostData = false
        machine.hasLostTail = false
    }
}
