import Base
import Consensus
import Node

/// One run of one seed: a cluster of real `Node`s in a simulated world, with clients, faults and checkers.
///
/// It creates the components, and `run` routes one event after another to the component that handles it.
package final class Simulation {
    let world: World
    let network: SimulatedNetwork
    let connections: ClientConnections
    let crashes: CrashInjector
    let workloads: Workloads
    let checkers: Checkers
    let nodeDriver: NodeDriver
    private let clientDriver: ClientDriver
    private let activeFaults: ActiveFaults
    private let triggers: FaultTriggers
    private let injector: FaultInjector
    private let liveness: LivenessChecker
    private let phaseController: PhaseController
    /// The number of events in this run, excluding the clusters started from its snapshots.
    private var steps: UInt64 = 0
    /// The step at which each coverage mark was first reached, in the order of `Situation.takeMet`; nil if no fault could strike
    /// then.
    package private(set) var moments: [UInt64?] = []

    /// If set, receives a trace line for each event.
    package var tracer: ((String) -> Void)? {
        get { world.tracer }
        set { world.tracer = newValue }
    }

    /// Sets up the run that `options` describe.
    ///
    /// - Parameter beginning: the initial contents of the disks; by default they are empty.
    package init(_ options: RunOptions, from beginning: Beginning? = nil) {
        check(beginning.map { $0.nodeCount == options.nodeCount } ?? true, "a run has the nodes that it begins with")
        world = World(options, beginning: beginning)
        network = SimulatedNetwork(world)
        activeFaults = ActiveFaults(world)
        let factory = MachineFactory(world, network: network, activeFaults: activeFaults)
        let keyWorkload = KeyWorkload(world)
        let expiry = ExpiryWorkload(world)
        let generated = GeneratedWorkload(world)
        let scanning = ScanWorkload(world)
        let blocking = BlockingWorkload(world)
        let bank = BankWorkload(world)
        let pubSub = PubSubWorkload(world)
        let caching = CachingWorkload(world)
        let streaming = StreamingWorkload(world)
        let acl = ACLWorkload(world)
        connections = ClientConnections(world, network: network, keyWorkload: keyWorkload, pubSub: pubSub)
        let mixed = MixedWorkload(world, connections: connections)
        workloads = Workloads(
            keys: keyWorkload, expiry: expiry, generated: generated, scanning: scanning, blocking: blocking, bank: bank,
            pubSub: pubSub, caching: caching, streaming: streaming, acl: acl, mixed: mixed)
        let raftChecker = RaftChecker(world)
        let divergence = DivergenceChecker(world)
        crashes = CrashInjector(world, network: network, blocking: blocking)
        let membershipTracker = MembershipTracker(world, network: network, factory: factory, crashes: crashes)
        let stateChecker = StateChecker(
            world, raftChecker: raftChecker, divergence: divergence, membershipTracker: membershipTracker)
        let budgets = BudgetChecker(world, generated: generated, raftChecker: raftChecker)
        let whiteBox = WhiteBoxChecker(world, raftChecker: raftChecker, budgets: budgets, membershipTracker: membershipTracker)
        let continuations = ContinuationRunner(world, keyWorkload: keyWorkload)
        let snapshots = SnapshotChecker(world, connections: connections, continuations: continuations)
        checkers = Checkers(
            raft: raftChecker, state: stateChecker, divergence: divergence, budgets: budgets, whiteBox: whiteBox,
            members: membershipTracker, snapshots: snapshots, continuations: continuations)
        let clusterOperator = ClusterOperator(
            world, activeFaults: activeFaults, connections: connections, membershipTracker: membershipTracker)
        triggers = FaultTriggers(
            world, network: network, activeFaults: activeFaults, crashes: crashes, clusterOperator: clusterOperator,
            connections: connections)
        let scriptedFaults = ScriptedFaults(
            world, network: network, activeFaults: activeFaults, crashes: crashes, raftChecker: raftChecker)
        let observer = TurnObserver(
            world, triggers: triggers, scriptedFaults: scriptedFaults, workloads: workloads, checkers: checkers)
        nodeDriver = NodeDriver(
            world, network: network, activeFaults: activeFaults, factory: factory, crashes: crashes, triggers: triggers,
            observer: observer, workloads: workloads, checkers: checkers)
        liveness = LivenessChecker(
            world, network: network, activeFaults: activeFaults, nodeDriver: nodeDriver, crashes: crashes,
            membershipTracker: membershipTracker)
        injector = FaultInjector(
            world, network: network, activeFaults: activeFaults, nodeDriver: nodeDriver, crashes: crashes, triggers: triggers,
            scriptedFaults: scriptedFaults, clusterOperator: clusterOperator, connections: connections, divergence: divergence,
            membershipTracker: membershipTracker, liveness: liveness)
        clientDriver = ClientDriver(
            world, network: network, triggers: triggers, clusterOperator: clusterOperator, connections: connections,
            workloads: workloads, checkers: checkers)
        phaseController = PhaseController(
            world, activeFaults: activeFaults, injector: injector, connections: connections, workloads: workloads,
            checkers: checkers)
        factory.buildMachines()
        if !options.isScripted { clientDriver.buildClients() }
    }

    /// Runs the simulation to its end or to the first failed check.
    package func run() -> RunReport {
        var violation: Violation?
        let (options, began) = (world.options, world.time)
        do throws(Violation) {
            try begin()
            while world.phases.current != .over { try step() }
            try workloads.keys.checkHistory()
            try workloads.blocking.judgeWork()
            try workloads.bank.judgeBank()
            for machine in world.machines { try checkers.state.readStateFile(of: machine) }
        } catch {
            violation = error
            world.note("violation: \(error)")
            for machine in world.machines { world.note(describe(machine)) }
        }
        for machine in world.machines { world.trace.add(machine.disk.trace.value) }
        world.statistics.simulatedMicroseconds += (world.time - began).rawValue / 1000
        let isVaried = steps >= options.fork
        return RunReport(
            seed: options.seed, variant: isVaried ? options.variant : 0, fork: isVaried ? options.fork : 0,
            nodeCount: options.nodeCount, hash: world.trace, violation: violation, endedAt: world.time,
            statistics: phaseController.finalStatistics())
    }

    /// Starts the nodes and schedules the first events.
    func begin() throws(Violation) {
        let (options, time) = (world.options, world.time)
        if tracer != nil {
            for option in Mirror(reflecting: options).children { world.note("option \(option.label ?? ""): \(option.value)") }
        }
        for machine in world.machines where !machine.isGone { try nodeDriver.start(machine) }
        for client in world.clients {
            connections.schedule(client, after: client.random.duration(in: Nanoseconds(0)...options.thinkTime))
        }
        if options.isScripted { return }
        if !options.faultWeights.isEmpty { world.queue.schedule(.fault, at: time + options.faultInterval) }
        if options.hasSlowDisk, world.machines.count >= 3 {
            world.queue.schedule(.diskSlows(machine: 0), at: time + .milliseconds(2_500))
        }
        world.queue.schedule(.phase, at: world.phases.endOfSafety)
    }

    /// Processes the next event.
    func step() throws(Violation) {
        guard let next = world.queue.next() else { unreachable("something is always about to happen") }
        check(next.time >= world.time, "time does not go back")
        world.time = next.time
        world.statistics.events += 1
        world.trace.add(next.time.nanoseconds)
        let continued = checkers.continuations.startedCount
        try route(next.event)
        steps += 1
        if Simulation.countsCoverage {
            let mayFork = activeFaults.maySpring && checkers.continuations.startedCount == continued
            while moments.count < Situation.count { moments.append(mayFork ? steps : nil) }
        }
        if steps == world.options.fork, world.options.variant != 0 { fork() }
    }

    /// Only a build with the trait `Simulation` counts coverage marks.
    package static var countsCoverage: Bool {
        #if Simulation
            true
        #else
            false
        #endif
    }

    private func route(_ event: Event) throws(Violation) {
        switch event {
        case .turn(let index):
            if try nodeDriver.turn(machine(index)) { try liveness.calmIfDue(afterTurnOf: machine(index)) }
        case .wake(let index, let run): nodeDriver.wake(machine(index), run: run)
        case .disk(let index, let run, let number): try nodeDriver.diskDone(machine(index), run: run, number: number)
        case .restart(let index, let run):
            if activeFaults.calm?.absent.contains(index) == true { return }
            if machine(index).run == run && !machine(index).isUp && !machine(index).isGone {
                try nodeDriver.start(machine(index))
            }
        case .arrive(let link, let side): try network.arrive(link, side: side, clientDriver)
        case .dialled(let from, let run, let to): network.dialled(from: machine(from), run: run, to: machine(to))
        case .broken(let link, let side): try network.noticeEnd(link, side: side, clientDriver)
        case .reset(let link): if let link = network.links[link] { network.reset(link) }
        case .heal(let generation): if generation == network.partition.generation { network.healPartition() }
        case .networkRecovers: network.slowness = 1
        case .readerRecovers(let link): network.release(link)
        case .client(let client, let epoch): try clientDriver.clientTimer(world.clients[client], epoch: epoch)
        case .clientDialled(let client, let epoch, let index):
            clientDriver.clientDialled(world.clients[client], epoch: epoch, machine: machine(index))
        case .fault: try injector.strikeNext()
        case .ambush: if activeFaults.maySpring { try injector.strikeDrawn() }
        case .banish: try injector.banish()
        case .sever(let index, let run): if machine(index).run == run { try injector.endReign(machine(index)) }
        case .strike(let index, let run): if machine(index).run == run { try triggers.strikeAtMoment(machine(index)) }
        case .diskSlows(let index): injector.slowDown(machine(index))
        case .diskRecovers(let index): world.recoverDisk(machine(index))
        case .diskHasRoom(let index): machine(index).disk.capacity = .max
        case .calm: try liveness.continueCalm()
        case .phase: try phaseController.advancePhase()
        }
    }

    private func machine(_ index: Int) -> Machine { world.machines[index] }

    /// Switches to the variant's random numbers, and injects a fault. A run that has reached a rare coverage mark is worth more
    /// than a new seed, so `kvsim` replays it up to that step and forks it there.
    private func fork() {
        world.note("the run leaves the usual course of its seed")
        world.switchToVariant()
        network.reseed()
        if !world.options.faultWeights.isEmpty { triggers.ambush() }
    }

    /// A one-line description of a node's state.
    private func describe(_ machine: Machine) -> String {
        guard let raft = machine.node?.raft else { return "node \(machine.id) is down" }
        var text =
            "node \(machine.id), run \(machine.run): \(raft.role), term \(raft.term), leader \(raft.leader?.rawValue ?? 0), "
        text += "log through \(raft.lastIndex), durable \(raft.durableIndex), committed \(raft.commitIndex), "
        text += "applied \(raft.appliedIndex), cached from \(raft.firstCachedIndex)"
        for peer in raft.peers { text += "; \(peer)" }
        return text
    }
}
