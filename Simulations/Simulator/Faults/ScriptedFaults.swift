import Base
import Consensus
import Node
import Storage

/// A scripted fault scenario: several steps at exact moments, which random faults would hit too rarely. It inspects the nodes'
/// state to time its steps.
enum FaultScenario {
    /// Figure 8 of the Raft paper: an entry reaches a quorum two terms later, and the leader crashes before it has replicated an
    /// entry of its own term.
    case figure8(Figure8)
    /// Two candidates in the same term cannot reach each other, and a voter that reaches both crashes just after voting.
    case doubleVote(DoubleVote)
    /// A follower restarts without data that it acknowledged, while all its peers are up to detect this.
    case loss(Loss)
    /// Two of three nodes commit an entry. One of them loses it, the other goes down, and the third never had it.
    case lostCopy(LostCopy)

    struct Figure8 {
        enum Stage {
            /// The first leader is isolated and appends entries.
            case appending
            /// Waits for the second leader.
            case second
            /// The second leader is isolated too, and writes the first entry of its term.
            case writing
            /// The first leader is reconnected and must be elected again.
            case returning
            /// It replicates its old entries, and crashes once a quorum has them.
            case copying
            /// The second leader may reconnect and be elected.
            case recovering
        }
        var stage = Stage.appending
        var until: Instant
        let first: Int
        /// The last entry that the first leader appended while isolated.
        var appendedIndex = LogIndex.zero
        var appendedTerm = Term.zero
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

extension FaultScenario {
    struct Loss {
        var until: Instant
        let victim: Int
    }

    struct LostCopy {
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
    private let groups: [GroupCheckers]

    init(_ world: World, network: SimulatedNetwork, activeFaults: ActiveFaults, crashes: CrashInjector, groups: [GroupCheckers]) {
        self.network = network
        self.activeFaults = activeFaults
        self.crashes = crashes
        self.groups = groups
        super.init(world)
    }

    /// Whether some node may be so slow that a starting peer stops waiting for its handshake.
    private var isAnyNodeSlow: Bool {
        machines.contains { $0.disk.stall.rawValue > 0 || $0.slowLink.map { time < $0.until } ?? false }
    }

    /// Whether every node would dial a restarted peer before that peer stops waiting. A stopping node dials no more.
    private func willAllDial(_ group: [Machine]) -> Bool {
        group.allSatisfy { $0.isUp && !$0.isStopping && $0.pausedUntil <= time + options.raft.electionTimeoutMax }
    }

    /// Starts a scripted scenario unless one is in progress.
    func beginScenario(_ kind: FaultKind, _ victim: Machine) throws(Violation) {
        guard activeFaults.scenario == nil, world.group(victim.shard).count >= 3 else { return }
        if kind == .olderDisk || kind == .lostTail { return try beginDataLoss(kind, victim) }
        if kind == .lostCopy { return beginLostCopy() }
        activeFaults.leaderChurn = nil
        let until = time + Nanoseconds(options.raft.electionTimeoutMax.rawValue * 6)
        switch kind {
        case .figure8:
            guard let first = world.leader() else { return }
            activeFaults.scenario = .figure8(FaultScenario.Figure8(until: until, first: first.index))
            network.isolate([first.index])
        default:
            let voter = world.faultRandom.index(below: machines.count)
            activeFaults.scenario = .doubleVote(FaultScenario.DoubleVote(until: until, voter: voter))
            partitionAround(voter)
            try crashes.crashAndRestart(
                machines[voter], mode: .any, losesPower: false, restartAfter: .milliseconds(world.faultRandom.next(below: 100)))
        }
    }

    /// Advances the scenario after a turn of `machine`.
    func advanceScenario(_ machine: Machine) throws(Violation) {
        switch activeFaults.scenario {
        case .figure8(let scenario):
            if scenario.until < time || phase != .safety { return endScenario() }
            try advance(scenario, machine)
        case .doubleVote(let scenario):
            if scenario.until < time || phase != .safety { return endScenario() }
            advance(scenario, machine)
        case .loss(let scenario):
            if scenario.until < time || phase != .safety || !machines[scenario.victim].hasLostData { return endScenario() }
        case .lostCopy(let scenario):
            if scenario.until < time || phase != .safety { return endScenario() }
            try advance(scenario, machine)
        case nil: return
        }
    }

    private func endScenario() {
        note("the scenario ends")
        activeFaults.scenario = nil
        network.healPartition()
    }

    // MARK: Figure 8

    private func advance(_ scenario: FaultScenario.Figure8, _ machine: Machine) throws(Violation) {
        var scenario = scenario
        guard let raft = machine.node?.raft else { return }
        switch scenario.stage {
        case .appending:
            guard machine.index == scenario.first else { return }
            // Wait for durable entries of its own term that no other node can have.
            guard raft.lastIndex > raft.commitIndex, raft.durableIndex == raft.lastIndex, raft.lastTerm == raft.term else {
                return
            }
            scenario.appendedIndex = raft.lastIndex
            scenario.appendedTerm = raft.lastTerm
            scenario.stage = .second
        case .second:
            guard machine.index != scenario.first, raft.role == .leader, raft.term > scenario.appendedTerm else { return }
            scenario.second = machine.index
            scenario.stage = .writing
            network.isolate([scenario.first, machine.index])
        case .writing:
            guard machine.index == scenario.second, raft.durableIndex == raft.lastIndex, let second = scenario.second else {
                return
            }
            scenario.stage = .returning
            network.isolate([second])
            // If the others are a quorum without the first leader, crash one of them.
            if machines.count > 3,
                let other = machines.first(where: { $0.isUp && $0.index != scenario.first && $0.index != second })
            {
                try crashes.crashAndRestart(other, mode: .any, losesPower: false, restartAfter: .milliseconds(1_500))
            }
        case .returning:
            guard raft.role == .leader, machine.index != scenario.second, raft.term > scenario.appendedTerm else { return }
            if machine.index != scenario.first || raft.term(at: scenario.appendedIndex) != scenario.appendedTerm {
                return endScenario()
            }
            scenario.stage = .copying
        case .copying:
            let copies = machines.count { other in
                guard let raft = other.node?.raft else { return false }
                return raft.term(at: scenario.appendedIndex) == scenario.appendedTerm
                    && raft.durableIndex >= scenario.appendedIndex
            }
            guard copies > machines.count / 2, let first = machines[scenario.first].node else { return }
            guard first.raft.role == .leader else { return endScenario() }
            // Crash it at about the time when the acknowledgement arrives and the next entry is sent.
            let after = Nanoseconds(options.delay.upperBound.rawValue * (1 + world.faultRandom.next(below: 16)) / 8)
            world.queue.schedule(
                .powerOff(machine: scenario.first, generation: machines[scenario.first].generation), at: time + after)
            scenario.stage = .recovering
        case .recovering:
            if raft.role == .leader && machine.index != scenario.first { return endScenario() }
            return
        }
        note("scenario: \(scenario.stage)")
        activeFaults.scenario = .figure8(scenario)
    }

    // MARK: two votes

    private func advance(_ scenario: FaultScenario.DoubleVote, _ machine: Machine) {
        var scenario = scenario
        guard machine.index == scenario.voter, let raft = machine.node?.raft, raft.term > scenario.term, let vote = raft.vote,
            vote != machine.id
        else { return }
        scenario.term = raft.term
        scenario.crashesLeft -= 1
        note("scenario: node \(machine.id) has voted for node \(vote) in term \(raft.term)")
        let after = Nanoseconds(world.faultRandom.next(below: options.delay.upperBound.rawValue * 3))
        machine.startsSoon = true
        world.queue.schedule(.fail(machine: machine.index, generation: machine.generation), at: time + after)
        activeFaults.scenario = scenario.crashesLeft == 0 ? nil : .doubleVote(scenario)
        if scenario.crashesLeft == 0 {
            world.queue.schedule(.heal(partition: network.partition.generation), at: time + .milliseconds(300))
        }
    }

    /// Partitions the cluster into two halves, and one machine that reaches both.
    private func partitionAround(_ middle: Int) {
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
    private func mayLoseDataNow(_ victim: Machine) -> Bool {
        !victim.isDiskDamaged && crashes.isMinorityLoss(victim)
            && world.group(victim.shard).allSatisfy { $0.hasLog || $0.hasLostData }
    }

    private func noteDataLoss(_ machine: Machine) {
        world.statistics.losses += 1
        machine.hasLostData = true
        machine.hasLostTail = false
        machine.hasLostFiles = true
        machine.whiteBox.isResyncing = false
        machine.lostThrough = groups[machine.shard.rawValue].raft.committed.lastIndex
        machine.copy = nil
    }

    /// Replaces a machine's disk with an empty one.
    func emptyDisk(of machine: Machine) throws(Violation) {
        guard mayLoseDataNow(machine) else { return }
        try crashes.crashAndRestart(machine, losesPower: true)
        machine.disk.empty(but: NodeIdentity.fileName)
        noteDataLoss(machine)
    }

    private func beginLostCopy() {
        guard machines.count == 3, machines.allSatisfy(\.isUp), let leader = world.leader(), leader.node?.raft.canServe == true
        else {
            return
        }
        var others = machines.indices.filter { $0 != leader.index }
        world.faultRandom.permute(&others)
        guard mayLoseDataNow(machines[others[0]]) else { return }
        if machines[others[0]].copy == nil { machines[others[0]].copyDisk() }
        activeFaults.leaderChurn = nil
        activeFaults.crashesAtReply = false
        let until = time + Nanoseconds(options.raft.electionTimeoutMax.rawValue * 6)
        activeFaults.scenario = .lostCopy(
            FaultScenario.LostCopy(until: until, leader: leader.index, without: others[1], victim: others[0]))
        network.isolate([others[1]])
    }

    private func advance(_ scenario: FaultScenario.LostCopy, _ machine: Machine) throws(Violation) {
        guard machine.index == scenario.leader, let raft = machine.node?.raft, let other = machines[scenario.without].node?.raft
        else {
            return
        }
        if raft.role != .leader { return endScenario() }
        guard raft.commitIndex > other.lastIndex, mayLoseDataNow(machines[scenario.victim]) else { return }
        note("scenario: node \(machines[scenario.victim].id) loses entry \(raft.commitIndex), node \(machine.id) goes down")
        let victim = machines[scenario.victim]
        // An older copy can be detected only by a peer that knows of a later incarnation.
        let isKnown = machines[scenario.without].node?.knowsIncarnation(of: victim.id, after: victim.copyIncarnation) == true
        let copy = isKnown ? victim.copy : nil
        try crashes.crashAndRestart(
            victim, mode: .any, losesPower: true, restartAfter: .milliseconds(world.faultRandom.next(below: 50)))
        if let copy {
            victim.disk.restore(copy)
            world.statistics.olderDisks += 1
        } else {
            victim.disk.empty(but: NodeIdentity.fileName)
        }
        noteDataLoss(victim)
        try crashes.powerOffAndDropData(machine, restartAfter: .milliseconds(2_000))
        endScenario()
    }

    /// A follower goes down and comes back with an older copy, or without the last frames of its log.
    private func beginDataLoss(_ kind: FaultKind, _ aimed: Machine) throws(Violation) {
        let group: [Machine] = world.group(aimed.shard)
        guard willAllDial(group), let leader = world.leader(of: aimed.shard), leader.node?.raft.canServe == true,
            !network.partition.isActive, !isAnyNodeSlow
        else { return }
        let victim = aimed !== leader ? aimed : world.faultRandom.choice(of: group.filter { $0 !== leader })
        // All peers must know the victim's current incarnation, and the leader must know what it acknowledged.
        guard mayLoseDataNow(victim), victim.node?.raft.leader == leader.id,
            group.allSatisfy({ $0 === victim || $0.node?.knowsIncarnation(of: victim.id) == true })
        else { return }
        activeFaults.leaderChurn = nil
        activeFaults.crashesAtReply = false
        if kind == .olderDisk {
            guard let copy = victim.copy else {
                victim.copyDisk()
                return
            }
            try crashes.crashAndRestart(
                victim, mode: .any, losesPower: true, restartAfter: .milliseconds(world.faultRandom.next(below: 100)))
            victim.disk.restore(copy)
        } else {
            // Drop the writes in flight. If they survived, recovery would detect the damage before them.
            try crashes.crashAndRestart(
                victim, mode: .lost, losesPower: true, restartAfter: .milliseconds(world.faultRandom.next(below: 100)))
            victim.disk.loseTail(1 + world.faultRandom.index(below: 3))
        }
        noteDataLoss(victim)
        victim.hasLostTail = kind == .lostTail
        activeFaults.scenario = .loss(FaultScenario.Loss(until: time + .milliseconds(3_000), victim: victim.index))
    }
}
