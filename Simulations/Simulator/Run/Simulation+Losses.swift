import Base
import Consensus
import Node
import Storage

extension Plot {
    struct Loss {
        var until: Instant
        let victim: Int
    }

    struct ForgottenCopy {
        var until: Instant
        let leader: Int
        /// It hears nothing of the entry.
        let without: Int
        /// It has the entry, and forgets it.
        let victim: Int
    }
}

/// Machines that come back with less than they had.
///
/// Raft stands on disks that forget nothing. So this may strike a minority at a time, as long as it takes until the members struck have
/// their state back. Beyond that an emptied disk is noticed whatever else happens. An older copy or a lost tail is noticed by those who know
/// what the node acknowledged; if they are away just then, nobody can know it, so these two strike while the others are there.
extension Simulation {
    /// Whether another machine may forget something now.
    private func mayForget(_ victim: Machine) -> Bool {
        !victim.isSpoiled && mayLose(victim) && machines.allSatisfy { $0.hasLog || $0.hasForgotten }
    }

    /// Whether those that have lost something are a minority with this one.
    func mayLose(_ victim: Machine) -> Bool {
        let others = machines.count { $0 !== victim && ($0.isSpoiled || $0.hasForgotten || $0.lacksVote) }
        return others < (machines.count - 1) / 2
    }

    private func forget(_ machine: Machine) {
        statistics.losses += 1
        machine.hasForgotten = true
        machine.hasLostTail = false
        machine.hasLostFiles = true
        machine.inside.isReturning = false
        machine.forgotThrough = committed.lastIndex
        machine.copy = nil
    }

    /// Notes who has its state back.
    func noteRemembered(_ machine: Machine, _ node: Node, isReturning: Bool) {
        if !machine.hasLog, node.raft.lastIndex > .zero { machine.hasLog = true }
        if isReturning { machine.lacksVote = true } else if machine.lacksVote, node.isWholeOnDisk { machine.lacksVote = false }
        // Before it has met a leader it can't know what it forgot.
        guard machine.hasForgotten, !isReturning, node.isWholeOnDisk, node.raft.leader != nil,
            node.machine.appliedIndex >= machine.forgotThrough
        else { return }
        note("node \(machine.id) has its state back")
        machine.hasForgotten = false
        machine.hasLostTail = false
    }

    /// Somebody puts an empty disk into a machine.
    func emptyDisk(of machine: Machine) throws(Violation) {
        guard mayForget(machine) else { return }
        try strike(machine, losesPower: true)
        machine.disk.empty(but: NodeIdentity.fileName)
        forget(machine)
    }

    func plotForgottenCopy() {
        guard machines.count == 3, machines.allSatisfy(\.isUp), let leader = leader(), leader.node?.raft.canServe == true else {
            return
        }
        var others = machines.indices.filter { $0 != leader.index }
        faultRandom.permute(&others)
        guard mayForget(machines[others[0]]) else { return }
        if machines[others[0]].copy == nil { machines[others[0]].copyDisk() }
        hunt = nil
        armed.disarm(.reply)
        let until = time + Nanoseconds(options.raft.electionTimeoutMax.rawValue * 6)
        plot = .forgottenCopy(Plot.ForgottenCopy(until: until, leader: leader.index, without: others[1], victim: others[0]))
        separate([others[1]])
    }

    func advance(_ plot: Plot.ForgottenCopy, _ machine: Machine) throws(Violation) {
        guard machine.index == plot.leader, let raft = machine.node?.raft, let other = machines[plot.without].node?.raft else {
            return
        }
        if raft.role != .leader { return endPlot() }
        guard raft.commitIndex > other.lastIndex, mayForget(machines[plot.victim]) else { return }
        note("plot: node \(machines[plot.victim].id) forgets entry \(raft.commitIndex), node \(machine.id) goes down")
        let victim = machines[plot.victim]
        // An older copy is noticed by whoever knows of a run that came after it.
        let isKnown = machines[plot.without].node?.knowsIncarnation(of: victim.id, after: victim.copyRun) == true
        let copy = isKnown ? victim.copy : nil
        try strike(victim, mode: .any, losesPower: true, restartAfter: .milliseconds(faultRandom.next(below: 50)))
        if let copy {
            victim.disk.restore(copy)
            statistics.olderRuns += 1
        } else {
            victim.disk.empty(but: NodeIdentity.fileName)
        }
        forget(victim)
        try sever(machine, restartAfter: .milliseconds(2_000))
        endPlot()
    }

    /// A follower goes down and comes back with an older copy, or without the last frames of its log.
    func plotLoss(_ kind: FaultKind) throws(Violation) {
        guard machines.allSatisfy(\.isUp), let leader = leader(), leader.node?.raft.canServe == true,
            !partition.isActive, !isAnybodyLate
        else { return }
        let victim = faultRandom.choice(of: machines.filter { $0 !== leader })
        // Everybody has heard of the victim's present run, and whoever leads knows what it acknowledged.
        guard mayForget(victim), victim.node?.raft.leader == leader.id,
            machines.allSatisfy({ $0 === victim || $0.node?.knowsIncarnation(of: victim.id) == true })
        else { return }
        hunt = nil
        armed.disarm(.reply)
        if kind == .olderDisk {
            guard let copy = victim.copy else {
                victim.copyDisk()
                return
            }
            try strike(victim, mode: .any, losesPower: true, restartAfter: .milliseconds(faultRandom.next(below: 100)))
            victim.disk.restore(copy)
        } else {
            // What was on its way is not there: damage before it would be found.
            try strike(victim, mode: .lost, losesPower: true, restartAfter: .milliseconds(faultRandom.next(below: 100)))
            victim.disk.loseTail(1 + faultRandom.index(below: 3))
        }
        forget(victim)
        victim.hasLostTail = kind == .lostTail
        plot = .loss(Plot.Loss(until: time + .milliseconds(3_000), victim: victim.index))
    }
}
