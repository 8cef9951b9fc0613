import Base
import Consensus
import Database
import DistributedSnapshot
import Node

/// Moves a run through its phases, from fault injection to the final checks.
final class PhaseController: Component {
    private let activeFaults: ActiveFaults
    private let injector: FaultInjector
    private let connections: ClientConnections
    private let workloads: Workloads
    private let checkers: Checkers
    private let crashes: CrashInjector

    init(
        _ world: World, activeFaults: ActiveFaults, injector: FaultInjector, connections: ClientConnections, workloads: Workloads,
        checkers: Checkers, crashes: CrashInjector
    ) {
        self.activeFaults = activeFaults
        self.injector = injector
        self.connections = connections
        self.workloads = workloads
        self.checkers = checkers
        self.crashes = crashes
        super.init(world)
    }

    /// The checkers of the shards that are in the cluster.
    private var groups: ArraySlice<GroupCheckers> { checkers.groups.prefix(world.shards.count) }

    private static let pollInterval = Nanoseconds.milliseconds(20)

    func advancePhase() throws(Violation) {
        switch phase {
        case .safety:
            if activeFaults.livenessPhase != nil { return world.queue.schedule(.phase, at: time + Self.pollInterval) }
            try injector.heal()
            enter(.answering)
        case .answering:
            if clients.allSatisfy(\.isRetired) {
                enter(.silent)
                if let jump = options.faultWeights.first(where: { FaultKind.timeJumps.contains($0.kind) }) {
                    injector.skipTime(jump.kind)
                }
            }
            // A client without a timeout may be waiting at a removed node that cannot learn of its removal.
            if world.phases.hasStalled(for: Nanoseconds(options.stallBound.rawValue / 2), at: time) {
                for group in checkers.groups { try group.members.stopOrphanedNodes() }
            }
            if world.phases.hasLasted(Self.slowLinksMax, at: time) {
                for client in clients { client.link?.delay = options.delay.lowerBound }
            }
            workloads.composed.releaseBlockedClients()
            workloads.sharded.releaseBlockedClients()
        case .silent:
            for group in checkers.groups { try group.members.stopOrphanedNodes() }
            // A node that was asked to stop just before the healing may still be stopping or restarting.
            if workloads.expiry.haveAllExpired, groups.allSatisfy(\.members.allMembersAreRunning),
                world.phases.hasLasted(Self.silenceMin, at: time), try workloads.sharded.finishLayout(crashes)
            {
                for machine in machines where machine.isUp {
                    connections.connect(world.addClient(.auditor(machine: machine.index), waitsForever: true))
                }
                checkers.snapshots.askForLastSnapshot()
                enter(.auditing)
            }
        case .auditing: if clients.allSatisfy(\.isRetired) { enter(.settling) }
        case .settling:
            workloads.sharded.helpToSettle()
            guard workloads.memory.isDone, try isSettled() else { break }
            if let client = workloads.memory.start() {
                connections.connect(client)
            } else if workloads.archive.isDone {
                world.phases.enter(.over, at: time)
            } else if clients.allSatisfy(\.isRetired) {
                connections.connect(world.addClient(.archiver, waitsForever: true))
            }
        case .over: break
        }
        if phase == .over { return }
        if isStuck { throw overdue() }
        world.queue.schedule(.phase, at: time + Self.pollInterval)
    }

    private func enter(_ next: Phase) {
        note("phase: \(next)")
        world.phases.enter(next, at: time)
    }

    /// The time that the nodes get to act on a jump of time without any request.
    private static let silenceMin: Nanoseconds = .milliseconds(300)

    /// Then slow connections become fast. A subscriber's backlog could take longer than `phaseBound`.
    private static let slowLinksMax: Nanoseconds = .milliseconds(20_000)

    /// A cluster that keeps committing without serving a client would otherwise take minutes of CPU time to reach `phaseBound`.
    private static let livelockEvents: Int = 1_000_000

    /// Whether the run is deadlocked or livelocked. A lagging node may take long to catch up with tiny batches and slow disks, so
    /// the main bound is on the time without any progress.
    private var isStuck: Bool {
        // On a slow connection, a reply can wait behind many messages.
        let received: Int = workloads.keys.history.answered + world.statistics.messages + world.statistics.applicationReplies
        let applied = machines.reduce(UInt64(received)) { $0 + $1.seen.appliedIndex.rawValue }
        // A long reply, such as that of ACL LOG, can itself take longer than the bound.
        let arriving: Int = clients.reduce(0) { $0 + $1.reader.unread }
        // So can a step of the memory workload that only reads. That workload limits how long it repeats a step.
        world.phases.note(
            progress: applied + UInt64(arriving + workloads.memory.replyCount + workloads.archive.finalRequests), at: time)
        if world.phases.eventsSince(received: received, events: Int(world.statistics.events)) > Self.livelockEvents {
            return true
        }
        return world.phases.hasStalled(for: options.stallBound, at: time) || world.phases.hasLasted(options.phaseBound, at: time)
    }

    /// Whether all nodes have applied the same log and have nothing left to do.
    private func isSettled() throws(Violation) -> Bool {
        let nodes = machines.compactMap(\.node)
        if nodes.isEmpty { return true }
        world.unsettledReason = ""
        for node in nodes {
            let first: Node? = nodes.first { $0.id.shard == node.id.shard }
            if node.raft.appliedIndex != node.lastIndex || node.lastIndex != first?.lastIndex { return false }
            // A command with an unknown outcome may have set a TTL late, but the key must still expire.
            if !workloads.keys.initial.hasExpiringKeys, workloads.expiry.hasKeys(in: node.machine) {
                world.unsettledReason = "node \(node.id) holds \(node.machine.expiringKeyCount(0)) keys with a TTL"
                return false
            }
        }
        if !groups.allSatisfy(\.divergence.replicasAreRepaired) || !workloads.parameters.idleClientsAreClosed {
            return false
        }
        if try !checkers.snapshots.snapshotsAreOver() {
            world.unsettledReason = "a snapshot is still open"
            return false
        }
        if try !workloads.composed.isSettled() { return false }
        if !groups.allSatisfy(\.budgets.hasNoLeaks) || !workloads.sharded.isSettled() { return false }
        if !workloads.sharded.allNodesKnow(checkers.groups.map(\.members.membership.configuration)) { return false }
        if !checkers.holds.versionsHaveRisen { return false }
        if try !checkers.health.hasRecovered() { return false }
        if !checkers.inspector.hasMadeFinalVisits() { return false }
        try checkers.snapshots.checkParts()
        for group in groups {
            try group.state.compareFinalStates()
            try group.raft.compareAllLogs()
        }
        try workloads.sharded.checkFinalState()
        return true
    }

    private func overdue() -> Violation {
        let states = machines.compactMap(\.node).map {
            "node \($0.id) has applied \($0.raft.appliedIndex) of \($0.raft.lastIndex) in term \($0.raft.term)"
                + ($0.leak.map { " and holds " + $0 } ?? "")
        }
        if phase == .settling {
            let reasons = world.unsettledReason.isEmpty ? states : [world.unsettledReason] + states
            return Violation(.convergence, reasons.joined(separator: "; "))
        }
        let waiting = clients.filter { !$0.waiting.isEmpty }.map { client in
            let node = client.link?.machines[1].map { "node \(machines[$0].id)" } ?? "no node"
            return "client \(client.index) at \(node) waits for \(client.waiting.count) replies since \(seconds(client.sentAt))"
        }
        let reasons = (workloads.keys.initial.isUndecided ? ["no entry of a new term is applied"] : waiting) + states
        return Violation(.liveness, "the \(phase) phase is stuck: " + reasons.joined(separator: "; "))
    }

    func finalStatistics() -> RunStatistics {
        var result = world.statistics
        result.committed = checkers.groups.reduce(0) { $0 + $1.raft.committed.lastIndex.rawValue }
        for node in machines.compactMap(\.node) {
            result.stateFiles += node.stateFilesWritten
            result.installs += node.stateFilesInstalled
        }
        for shard in world.shards where options.mixesReleases {
            result.versions.append(world.group(shard).compactMap { $0.node?.machine.clusterVersion }.max() ?? .first)
        }
        result.digestComparisons = checkers.groups.reduce(0) { $0 + $1.state.digests.comparisons }
        result.operations = workloads.keys.history.operations.count
        result.completeSnapshots = checkers.snapshots.cuts.outcomes.values.count { $0 == .complete }
        result.strictSnapshots = checkers.snapshots.cuts.strictCount
        result.framesInFlight = checkers.snapshots.cuts.framesInFlight
        for operation in workloads.keys.history.operations {
            switch operation.outcome {
            case .reply: result.acknowledged += 1
            case .unknown: result.unknown += 1
            case .refused: result.refused += 1
            case .pending: break
            }
        }
        return result
    }
}
