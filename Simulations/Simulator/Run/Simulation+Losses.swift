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
        /// The follower that never gets the entry.
        let without: Int
        /// The follower that gets the entry and loses it.
        let victim: Int
    }
}

/// Machines that restart with data loss.
///
/// Raft assumes that disks lose nothing, so only a minority may be affected until those nodes have resynced. Within that limit,
/// an empty disk is always detected. An older copy or a lost log tail can be detected only by peers that know what the node
/// acknowledged, so these two faults are injected only while the peers are up.
extension Simulation {
    /// Whether this machine may lose data now.
    private func mayForget(_ victim: Machine) -> Bool {
        !victim.isSpoiled && mayLose(victim) && machines.allSatisfy { $0.hasLog || $0.hasForgotten }
    }

    /// Whether the machines with data loss would still be a minority with this one.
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

    /// Records when a node has finished resyncing.
    func noteRemembered(_ machine: Machine, _ node: Node, isReturning: Bool) {
        if !machine.hasLog, node.raft.lastIndex > .zero { machine.hasLog = true }
        if isReturning { machine.lacksVote = true } else if machine.lacksVote, node.isWholeOnDisk { machine.lacksVote = false }
        // A node cannot know what it lost until it has heard from a leader.
        guard machine.hasForgotten, !isReturning, node.isWholeOnDisk, node.raft.leader != nil,
            node.machine.appliedIndex >= machine.forgotThrough
        else { return }
        note("node \(machine.id) has its state back")
        machine.hasForgotten = false
        machine.hasLostTail = false
    }

    /// Replaces a machine's disk with an empty one.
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
        // An older copy can be detected only by a peer that knows of a later incarnation.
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
        // All peers must know the victim's current incarnation, and the leader must know what it acknowledged.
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
            // Drop the writes in flight. If they survived, recovery would detect the damage before them.
            try strike(victim, mode: .lost, losesPower: true, restartAfter: .milliseconds(faultRandom.next(below: 100)))
            victim.disk.loseTail(1 + faultRandom.index(below: 3))
        }
        forget(victim)
        victim.hasLostTail = kind == .lostTail
        plot = .loss(Plot.Loss(until: time + .milliseconds(3_000), victim: victim.index))
    }
}
