import Base
import Consensus
import Node
import Storage

/// A scripted fault scenario: several steps at exact moments, which random faults would hit too rarely. It inspects the nodes'
/// state to time its steps.
enum Plot {
    /// Figure 8 of the Raft paper: an entry reaches a quorum two terms later, and the leader crashes before it has replicated an
    /// entry of its own term.
    case figure8(Figure8)
    /// Two candidates in the same term cannot reach each other, and a voter that reaches both crashes just after voting.
    case doubleVote(DoubleVote)
    /// A follower restarts without data that it acknowledged, while all its peers are up to detect this.
    case loss(Loss)
    /// Two of three nodes commit an entry. One of them loses it, the other goes down, and the third never had it.
    case forgottenCopy(ForgottenCopy)

    struct Figure8 {
        enum Stage {
            /// The first leader is isolated and appends entries.
            case gathering
            /// Waits for the second leader.
            case second
            /// The second leader is isolated too, and writes the first entry of its term.
            case writing
            /// The first leader is reconnected and must be elected again.
            case returning
            /// It replicates its old entries, and crashes once a quorum has them.
            case copying
            /// The second leader may reconnect and be elected.
            case aftermath
        }
        var stage = Stage.gathering
        var until: Instant
        let first: Int
        /// The last entry that the first leader appended while isolated.
        var gathered = LogIndex.zero
        var gatheredTerm = Term.zero
        var second: Int?
    }

    struct DoubleVote {
        var until: Instant
        /// The voter.
        let voter: Int
        /// The last term in which it crashed after voting.
        var term = Term.zero
        var crashesLeft = 3
    }
}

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

/// Runs the scripted fault scenarios, and restarts machines with data loss.
///
/// Raft assumes that disks lose nothing, so only a minority may be affected until those nodes have resynced. Within that limit,
/// an empty disk is always detected. An older copy or a lost log tail can be detected only by peers that know what the node
/// acknowledged, so these two faults are injected only while the peers are up.
final class ScriptedFaults: Component {
    private let network: SimulatedNetwork
    private let activeFaults: ActiveFaults
    private let crashes: CrashInjector
    private let raftChecker: RaftChecker

    init(_ world: World, network: SimulatedNetwork, activeFaults: ActiveFaults, crashes: CrashInjector, raftChecker: RaftChecker)
    {
        self.network = network
        self.activeFaults = activeFaults
        self.crashes = crashes
        self.raftChecker = raftChecker
        super.init(world)
    }

    /// Whether some node may be so slow that a starting peer stops waiting for its handshake.
    private var isAnybodyLate: Bool {
        machines.contains { $0.disk.stall.rawValue > 0 || $0.slowLink.map { time < $0.until } ?? false }
    }

    /// Starts a scripted scenario unless one is in progress.
    func beginScenario(_ kind: FaultKind) throws(Violation) {
        guard activeFaults.plot == nil, machines.count >= 3 else { return }
        if kind == .olderDisk || kind == .lostTail { return try plotLoss(kind) }
        if kind == .forgottenCopy { return plotForgottenCopy() }
        activeFaults.hunt = nil
        let until = time + Nanoseconds(options.raft.electionTimeoutMax.rawValue * 6)
        switch kind {
        case .figure8:
            guard let first = world.leader() else { return }
            activeFaults.plot = .figure8(Plot.Figure8(until: until, first: first.index))
            network.separate([first.index])
        default:
            let voter = world.faultRandom.index(below: machines.count)
            activeFaults.plot = .doubleVote(Plot.DoubleVote(until: until, voter: voter))
            standBetween(voter)
            try crashes.strike(
                machines[voter], mode: .any, losesPower: false, restartAfter: .milliseconds(world.faultRandom.next(below: 100)))
        }
    }

    /// Advances the scenario after a turn of `machine`.
    func advancePlot(_ machine: Machine) throws(Violation) {
        switch activeFaults.plot {
        case .figure8(let plot):
            if plot.until < time || phase != .safety { return endPlot() }
            try advance(plot, machine)
        case .doubleVote(let plot):
            if plot.until < time || phase != .safety { return endPlot() }
            advance(plot, machine)
        case .loss(let plot):
            if plot.until < time || phase != .safety || !machines[plot.victim].hasForgotten { return endPlot() }
        case .forgottenCopy(let plot):
            if plot.until < time || phase != .safety { return endPlot() }
            try advance(plot, machine)
        case nil: return
        }
    }

    private func endPlot() {
        note("the plot ends")
        activeFaults.plot = nil
        network.healPartition()
    }

    // MARK: Figure 8

    private func advance(_ plot: Plot.Figure8, _ machine: Machine) throws(Violation) {
        var plot = plot
        guard let raft = machine.node?.raft else { return }
        switch plot.stage {
        case .gathering:
            guard machine.index == plot.first else { return }
            // Wait for durable entries of its own term that no other node can have.
            guard raft.lastIndex > raft.commitIndex, raft.durableIndex == raft.lastIndex, raft.lastTerm == raft.term else {
                return
            }
            plot.gathered = raft.lastIndex
            plot.gatheredTerm = raft.lastTerm
            plot.stage = .second
        case .second:
            guard machine.index != plot.first, raft.role == .leader, raft.term > plot.gatheredTerm else { return }
            plot.second = machine.index
            plot.stage = .writing
            network.separate([plot.first, machine.index])
        case .writing:
            guard machine.index == plot.second, raft.durableIndex == raft.lastIndex, let second = plot.second else { return }
            plot.stage = .returning
            network.separate([second])
            // If the others are a quorum without the first leader, crash one of them.
            if machines.count > 3, let other = machines.first(where: { $0.isUp && $0.index != plot.first && $0.index != second })
            {
                try crashes.strike(other, mode: .any, losesPower: false, restartAfter: .milliseconds(1_500))
            }
        case .returning:
            guard raft.role == .leader, machine.index != plot.second, raft.term > plot.gatheredTerm else { return }
            if machine.index != plot.first || raft.term(at: plot.gathered) != plot.gatheredTerm { return endPlot() }
            plot.stage = .copying
        case .copying:
            let copies = machines.count { other in
                guard let raft = other.node?.raft else { return false }
                return raft.term(at: plot.gathered) == plot.gatheredTerm && raft.durableIndex >= plot.gathered
            }
            guard copies > machines.count / 2, let first = machines[plot.first].node else { return }
            guard first.raft.role == .leader else { return endPlot() }
            // Crash it at about the time when the acknowledgement arrives and the next entry is sent.
            let after = Nanoseconds(options.delay.upperBound.rawValue * (1 + world.faultRandom.next(below: 16)) / 8)
            world.queue.schedule(.sever(machine: plot.first, run: machines[plot.first].run), at: time + after)
            plot.stage = .aftermath
        case .aftermath:
            if raft.role == .leader && machine.index != plot.first { return endPlot() }
            return
        }
        note("plot: \(plot.stage)")
        activeFaults.plot = .figure8(plot)
    }

    // MARK: two votes

    private func advance(_ plot: Plot.DoubleVote, _ machine: Machine) {
        var plot = plot
        guard machine.index == plot.voter, let raft = machine.node?.raft, raft.term > plot.term, let vote = raft.vote,
            vote != machine.id
        else { return }
        plot.term = raft.term
        plot.crashesLeft -= 1
        note("plot: node \(machine.id) has voted for node \(vote) in term \(raft.term)")
        let after = Nanoseconds(world.faultRandom.next(below: options.delay.upperBound.rawValue * 3))
        machine.startsSoon = true
        world.queue.schedule(.strike(machine: machine.index, run: machine.run), at: time + after)
        activeFaults.plot = plot.crashesLeft == 0 ? nil : .doubleVote(plot)
        if plot.crashesLeft == 0 {
            world.queue.schedule(.heal(partition: network.partition.generation), at: time + .milliseconds(300))
        }
    }

    /// Partitions the cluster into two halves, and one machine that reaches both.
    private func standBetween(_ middle: Int) {
        var others = Array(machines.indices)
        others.removeAll { $0 == middle }
        world.faultRandom.permute(&others)
        var fresh = [[Bool]](repeating: [Bool](repeating: false, count: machines.count), count: machines.count)
        for (position, one) in others.enumerated() {
            for (otherPosition, other) in others.enumerated() where position % 2 != otherPosition % 2 { fresh[one][other] = true }
        }
        network.partition.replace(with: fresh)
        network.rescheduleArrivals()
    }

    // MARK: data loss

    /// Whether this machine may lose data now.
    private func mayForget(_ victim: Machine) -> Bool {
        !victim.isSpoiled && crashes.mayLose(victim) && machines.allSatisfy { $0.hasLog || $0.hasForgotten }
    }

    private func noteDataLoss(_ machine: Machine) {
        world.statistics.losses += 1
        machine.hasForgotten = true
        machine.hasLostTail = false
        machine.hasLostFiles = true
        machine.inside.isReturning = false
        machine.forgotThrough = raftChecker.committed.lastIndex
        machine.copy = nil
    }

    /// Replaces a machine's disk with an empty one.
    func emptyDisk(of machine: Machine) throws(Violation) {
        guard mayForget(machine) else { return }
        try crashes.strike(machine, losesPower: true)
        machine.disk.empty(but: NodeIdentity.fileName)
        noteDataLoss(machine)
    }

    private func plotForgottenCopy() {
        guard machines.count == 3, machines.allSatisfy(\.isUp), let leader = world.leader(), leader.node?.raft.canServe == true
        else {
            return
        }
        var others = machines.indices.filter { $0 != leader.index }
        world.faultRandom.permute(&others)
        guard mayForget(machines[others[0]]) else { return }
        if machines[others[0]].copy == nil { machines[others[0]].copyDisk() }
        activeFaults.hunt = nil
        activeFaults.armed.disarm(.reply)
        let until = time + Nanoseconds(options.raft.electionTimeoutMax.rawValue * 6)
        activeFaults.plot = .forgottenCopy(
            Plot.ForgottenCopy(until: until, leader: leader.index, without: others[1], victim: others[0]))
        network.separate([others[1]])
    }

    private func advance(_ plot: Plot.ForgottenCopy, _ machine: Machine) throws(Violation) {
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
        try crashes.strike(victim, mode: .any, losesPower: true, restartAfter: .milliseconds(world.faultRandom.next(below: 50)))
        if let copy {
            victim.disk.restore(copy)
            world.statistics.olderRuns += 1
        } else {
            victim.disk.empty(but: NodeIdentity.fileName)
        }
        noteDataLoss(victim)
        try crashes.sever(machine, restartAfter: .milliseconds(2_000))
        endPlot()
    }

    /// A follower goes down and comes back with an older copy, or without the last frames of its log.
    private func plotLoss(_ kind: FaultKind) throws(Violation) {
        guard machines.allSatisfy(\.isUp), let leader = world.leader(), leader.node?.raft.canServe == true,
            !network.partition.isActive, !isAnybodyLate
        else { return }
        let victim = world.faultRandom.choice(of: machines.filter { $0 !== leader })
        // All peers must know the victim's current incarnation, and the leader must know what it acknowledged.
        guard mayForget(victim), victim.node?.raft.leader == leader.id,
            machines.allSatisfy({ $0 === victim || $0.node?.knowsIncarnation(of: victim.id) == true })
        else { return }
        activeFaults.hunt = nil
        activeFaults.armed.disarm(.reply)
        if kind == .olderDisk {
            guard let copy = victim.copy else {
                victim.copyDisk()
                return
            }
            try crashes.strike(
                victim, mode: .any, losesPower: true, restartAfter: .milliseconds(world.faultRandom.next(below: 100)))
            victim.disk.restore(copy)
        } else {
            // Drop the writes in flight. If they survived, recovery would detect the damage before them.
            try crashes.strike(
                victim, mode: .lost, losesPower: true, restartAfter: .milliseconds(world.faultRandom.next(below: 100)))
            victim.disk.loseTail(1 + world.faultRandom.index(below: 3))
        }
        noteDataLoss(victim)
        victim.hasLostTail = kind == .lostTail
        activeFaults.plot = .loss(Plot.Loss(until: time + .milliseconds(3_000), victim: victim.index))
    }
}
