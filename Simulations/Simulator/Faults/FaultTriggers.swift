import Base
import Consensus
import Node
import Storage

/// The point at which a node will crash.
enum CrashPoint {
    /// After this many more effects have been executed.
    case effects(Int)
    /// At its next disk operation of this kind. Rare kinds are chosen as often as writes.
    case diskOperation(DiskStep)
    /// When this operation has completed, before the node learns of it.
    case diskCompletion(UInt64)
    /// During its next write that has more than a sector of content.
    case longWrite
}

/// The kinds of disk operations.
enum DiskStep: CaseIterable {
    case header, frame, longFrame, create, recycle, read, extend, publish

    init(_ action: DiskOperation.Action) {
        switch action {
        case .write(_, let offset, let block):
            self = offset == 0 ? .header : block.buffer.count > SimulatedDisk.blockBytes ? .longFrame : .frame
        case .create: self = .create
        case .rename, .remove, .discard: self = .recycle
        case .read: self = .read
        case .extend: self = .extend
        case .publish: self = .publish
        }
    }
}

/// Injects the faults that wait for something to happen: a role, an election, a reply, an effect or a disk operation.
final class FaultTriggers: Component {
    private let network: SimulatedNetwork
    private let activeFaults: ActiveFaults
    private let crashes: CrashInjector
    private let clusterOperator: ClusterOperator
    private let connections: ClientConnections

    init(
        _ world: World, network: SimulatedNetwork, activeFaults: ActiveFaults, crashes: CrashInjector,
        clusterOperator: ClusterOperator, connections: ClientConnections
    ) {
        self.network = network
        self.activeFaults = activeFaults
        self.crashes = crashes
        self.clusterOperator = clusterOperator
        self.connections = connections
        super.init(world)
    }

    /// Cuts the power of all or most machines just after a reply has reached a client.
    func noticeReply() throws(Violation) {
        guard activeFaults.crashesAtReply, phase == .safety else { return }
        activeFaults.crashesAtReply = false
        let isAll = world.faultRandom.chance(2, in: 3)
        for machine in machines where machine.isUp && (isAll || world.faultRandom.chance(2, in: 3)) {
            try crashes.crashAndRestart(machine, mode: .lost, losesPower: true)
        }
    }

    /// Called when a node becomes leader.
    func noticeLeader(_ machine: Machine) {
        world.statistics.elections += 1
        clusterOperator.changeMembersAtElection(at: machine)
        clusterOperator.continueTransfers(in: machine.shard)
        guard phase == .safety, let leaderChurn = activeFaults.leaderChurn else { return }
        if leaderChurn.until < time {
            activeFaults.leaderChurn = nil
            return
        }
        let after = Nanoseconds(world.faultRandom.next(below: leaderChurn.grace.rawValue))
        world.queue.schedule(.fail(machine: machine.index, generation: machine.generation), at: time + after)
    }

    /// Crashes or isolates a machine at the time that an earlier fault scheduled.
    func failAsScheduled(_ machine: Machine) throws(Violation) {
        if case .loss = activeFaults.scenario { return }
        guard phase == .safety, activeFaults.livenessPhase == nil else { return }
        guard let leaderChurn = activeFaults.leaderChurn, leaderChurn.isolates, machine === world.leader(of: machine.shard) else {
            return try crashes.crashAndRestart(machine)
        }
        network.isolate([machine.index])
        world.queue.schedule(
            .heal(partition: network.partition.generation), at: time + Nanoseconds(world.drawFaultDuration().rawValue * 2))
    }

    /// A restart loop: the node goes down again soon after its start.
    func noticeStart(_ machine: Machine) {
        guard phase == .safety, machine.startsToFail > 0 else { return }
        machine.startsToFail -= 1
        let after = world.faultRandom.duration(in: .microseconds(10)...Nanoseconds.milliseconds(60))
        world.queue.schedule(.fail(machine: machine.index, generation: machine.generation), at: time + after)
    }

    /// Isolates a node for longer than an election takes, and makes one of its clients send a burst of writes.
    func isolateToDiverge(_ machine: Machine) {
        network.isolate([machine.index])
        if options.changesMembers, world.faultRandom.chance(1, in: 2), let voters = machine.node?.raft.configuration.voters {
            // Leave it connected to the non-voters, which cannot give it a quorum.
            for other in machines where !voters.contains(other.id) {
                network.partition.reconnect(machine.index, other.index)
            }
            network.rescheduleArrivals()
        }
        let end = time + options.raft.electionTimeoutMax + Nanoseconds(world.drawFaultDuration().rawValue * 2)
        world.queue.schedule(.heal(partition: network.partition.generation), at: end)
        if activeFaults.deposedLeader == nil, world.faultRandom.chance(1, in: 4) {
            // Stall its disk, so it is still writing its diverged entries when the partition heals.
            machine.disk.stall = .milliseconds(3_000)
            world.queue.schedule(.diskRecovers(machine: machine.index), at: end + options.raft.electionTimeoutMax)
        }
        guard let client = world.workers(at: machine).first else { return }
        // With fragmented commands or a small proposal window, a long burst would take the whole run.
        let most = options.limits.entryBytesMax <= 64 ? 150 : 10
        let count = activeFaults.deposedLeader == nil ? 1 + world.faultRandom.index(below: most) : most
        connections.sendExtra(Array(repeating: ["DEL", String(repeating: "-", count: 60)], count: count), client)
    }

    /// Schedules a fault within one network round trip.
    func scheduleFaultSoon() {
        world.queue.schedule(
            .triggeredFault, at: time + Nanoseconds(world.faultRandom.next(below: options.delay.upperBound.rawValue * 2)))
    }

    /// Removes the effects that come after the machine's crash point. Returns false if this turn does not reach that point.
    func truncateEffects(_ effects: inout NodeEffects, _ machine: Machine) -> Bool {
        guard activeFaults.mayInjectFault, effects.exit == nil else { return false }
        switch machine.crashPoint {
        case .effects(var left):
            func keep<Effect>(_ list: inout [Effect]) {
                let count = list.count
                list = Array(list.prefix(max(left, 0)))
                left -= count
            }
            keep(&effects.peerOutput)
            keep(&effects.clientOutput)
            keep(&effects.disk)
            machine.crashPoint = .effects(left)
            return left < 0
        case .diskOperation(let step):
            guard let place = effects.disk.firstIndex(where: { DiskStep($0.action) == step }) else { return false }
            if world.faultRandom.chance(1, in: 2) {
                machine.crashPoint = .diskCompletion(effects.disk[place].number)
                return false
            }
            effects.disk.removeSubrange((place + 1)...)
            return true
        case .longWrite:
            return effects.disk.contains { operation in
                guard case .write(_, _, let block) = operation.action else { return false }
                return block.buffer.view.dropFirst(SimulatedDisk.sectorBytes).rawBuffer.contains { $0 != 0 }
            }
        case .diskCompletion, nil: return false
        }
    }

    /// Triggers the faults that wait for a role which the node has just entered. Half of them strike before anything else
    /// happens, the others within a round trip.
    func noticeRoles(_ machine: Machine, _ node: Node, _ raft: Raft) {
        guard activeFaults.mayInjectFault else { return }
        for place in activeFaults.aimed.indices.reversed() {
            let stamp: UInt64 = activeFaults.aimed[place].target.stamp(of: machine, node, raft, in: world)
            if stamp == activeFaults.aimed[place].stamps[machine.index] { continue }
            activeFaults.aimed[place].stamps[machine.index] = stamp
            // Some roles come in bursts, and the first of a burst is not always the interesting one.
            if stamp == 0 || world.faultRandom.chance(1, in: 3) { continue }
            let (kind, target, _) = activeFaults.aimed.remove(at: place)
            note("node \(machine.id) is the \(target) that \(kind) waits for")
            let delay: UInt64 = world.faultRandom.next(below: options.delay.upperBound.rawValue * 2)
            world.queue.schedule(
                .aimedFault(kind, machine: machine.index), at: time + Nanoseconds(world.faultRandom.choice(of: [0, delay])))
        }
    }
}
