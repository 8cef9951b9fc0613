import Base
import Consensus
import Node

/// A liveness phase: a minority is down and nothing else fails.
struct LivenessPhase {
    var absent: [Int]
    /// When the phase began or the slowest node last made progress, and that node's applied index.
    var since: Instant
    var applied = LogIndex.zero
}

/// Checks that a bare quorum makes progress from any state that the faults have left. The healing at the end of a run cannot
/// check this, because a returning node may hide that the others were stuck.
final class LivenessChecker: Component {
    private let network: SimulatedNetwork
    private let activeFaults: ActiveFaults
    private let nodeDriver: NodeDriver
    private let crashes: CrashInjector
    private let membershipTracker: MembershipTracker

    init(
        _ world: World, network: SimulatedNetwork, activeFaults: ActiveFaults, nodeDriver: NodeDriver, crashes: CrashInjector,
        membershipTracker: MembershipTracker
    ) {
        self.network = network
        self.activeFaults = activeFaults
        self.nodeDriver = nodeDriver
        self.crashes = crashes
        self.membershipTracker = membershipTracker
        super.init(world)
    }

    /// Begins a liveness phase that was waiting for a membership change or state file transfer to be half done, or for the
    /// deposed leader of `FaultKind.deposeLeader` to be needed.
    func beginIfDue(afterTurnOf turned: Machine) throws(Violation) {
        guard activeFaults.mayInjectFault, activeFaults.awaitsHalfDoneChange || activeFaults.deposedLeader != nil,
            let raft = turned.node?.raft
        else { return }
        if let (machine, known) = activeFaults.deposedLeader,
            world.isMajority(of: membershipTracker.membership.configuration, { $0 == machine.id || !known.contains($0) })
        {
            activeFaults.deposedLeader = nil
            world.scheduleRestart(machine, after: Nanoseconds(0))
            return try beginPhase(needing: machine)
        }
        if activeFaults.awaitsHalfDoneChange, isHalfDone(raft) { try beginPhase(among: raft.configuration) }
    }

    /// Decides at random whether to begin now, while a leader sends a state file or a follower has a membership change that
    /// another voter lacks.
    private func isHalfDone(_ raft: Raft) -> Bool {
        if raft.role == .leader {
            return raft.peers.contains { $0.state == .stateFile && $0.recentActive } && world.faultRandom.chance(1, in: 4)
        }
        guard raft.isChanging else { return false }
        let voters = raft.configuration.voters
        let unaware = machines.compactMap(\.node).filter { voters.contains($0.id) && $0.raft.configuration.voters != voters }
        // Always begin if the change adds or removes one of these two nodes.
        if !unaware.isEmpty, !raft.configuration.members.contains(raft.options.id) { return true }
        return unaware.contains { !$0.raft.configuration.voters.contains($0.id) || world.faultRandom.chance(1, in: 8) }
    }

    /// - Parameters:
    /// - configuration: the configuration whose voters are counted; by default the committed one.
    /// - needed: a machine that must stay up. The oldest of the others go down.
    func beginPhase(among configuration: Configuration? = nil, needing needed: Machine? = nil) throws(Violation) {
        activeFaults.awaitsHalfDoneChange = false
        let voters = machines.filter { (configuration ?? membershipTracker.membership.configuration).voters.contains($0.id) }
        guard voters.count >= 3, startingPoint == nil, voters.allSatisfy({ $0.hasLog && !$0.hasLostData && !$0.isDiskDamaged })
        else { return }
        // Usually the leader goes down. If it stays up, all others must reconnect to it.
        var order = voters.map(\.index)
        world.faultRandom.permute(&order)
        if let leader = world.leader(), let place = order.firstIndex(of: leader.index) {
            order.swapAt(world.faultRandom.chance(2, in: 3) ? 0 : order.count - 1, place)
        }
        if let needed { order = order.sorted().filter { $0 != needed.index } }
        let absent = Array(order.prefix((voters.count - 1) / 2))
        for index in absent { try crashes.crash(machines[index], mode: .any, losesPower: true) }
        activeFaults.livenessPhase = LivenessPhase(absent: absent, since: time)
        activeFaults.crashesAtReply = false
        network.slowness = 1
        network.healPartition()
        for machine in machines {
            world.recoverDisk(machine)
            activeFaults.setDiskFaults(machine.disk)
            (machine.disk.capacity, machine.slowLink) = (.max, nil)
            (machine.pausedUntil, machine.busyUntil) = (time, min(machine.busyUntil, time))
            if machine.isUp { world.requestTurn(machine, at: time) }
        }
        try checkProgress()
    }

    func checkProgress() throws(Violation) {
        guard var livenessPhase = activeFaults.livenessPhase else {
            unreachable("progress is checked only during a liveness phase")
        }
        for machine in machines where !livenessPhase.absent.contains(machine.index) && !machine.isUp && !machine.isGone {
            try nodeDriver.start(machine)
        }
        let present = machines.filter { $0.isUp && !membershipTracker.wasRemoved($0) }
        let least = present.map(\.seen.appliedIndex).min() ?? .zero
        if least != livenessPhase.applied { (livenessPhase.applied, livenessPhase.since) = (least, time) }
        activeFaults.livenessPhase = livenessPhase
        let isOverdue = time - livenessPhase.since > options.stallBound
        if allFollowLeader(present) || world.tolerates(.noElectableQuorum, if: !canElect(present, isOverdue: isOverdue)) {
            activeFaults.livenessPhase = nil
            for machine in machines { activeFaults.setDiskFaults(machine.disk) }
            for index in livenessPhase.absent { world.scheduleRestart(machines[index], after: world.drawFaultDuration()) }
        } else if isOverdue {
            throw Violation(
                .liveness,
                "nodes \(present.map(\.id)) are a healthy quorum, but not all have made progress since \(seconds(livenessPhase.since))"
            )
        } else {
            world.queue.schedule(.livenessCheck, at: time + .milliseconds(10))
        }
    }

    /// Whether an election must succeed: the nodes are a quorum in all their configurations, or in that of a node whose log is at
    /// least as up to date as the quorum's.
    private func canElect(_ present: [Machine], isOverdue: Bool) -> Bool {
        // A resyncing node does not count towards a quorum. Nor does a new node that has never met the nodes that are down
        // (docs/internals/standing.md).
        let able = present.compactMap(\.node).filter { !$0.raft.isResyncing && !(isOverdue && $0.raft.awaitsAllMembers) }
        if !able.isEmpty, able.allSatisfy({ world.isMajority(of: $0.raft.configuration, able.map(\.id).contains) }) {
            return true
        }
        return able.contains { candidate in
            let own = candidate.raft
            let votes = able.filter { ($0.raft.lastTerm, $0.raft.lastIndex) <= (own.lastTerm, own.lastIndex) }.map(\.id)
            return own.configuration.voters.contains(candidate.id) && world.isMajority(of: own.configuration, votes.contains)
        }
    }

    /// Whether all follow one leader, and have applied an entry of its term.
    private func allFollowLeader(_ present: [Machine]) -> Bool {
        guard let leader = world.leader(), let first = leader.node?.raft.termStart else { return false }
        return present.allSatisfy { $0.node?.raft.leader == leader.id && $0.seen.appliedIndex >= first }
    }
}
