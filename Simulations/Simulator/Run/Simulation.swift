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
    private let upgrade: RollingUpgrade
    private let triggers: FaultTriggers
    let injector: FaultInjector
    private let liveness: LivenessChecker
    private let phaseController: PhaseController
    /// The number of events in this run, excluding the clusters started from its snapshots.
    private var steps: UInt64 = 0
    /// The step at which each coverage mark was first reached, in the order of `Coverage.takeReached`; nil if no fault could
    /// strike then.
    package private(set) var markSteps: [UInt64?] = []

    /// If set, receives a trace line for each event.
    package var tracer: ((String) -> Void)? {
        get { world.tracer }
        set { world.tracer = newValue }
    }

    /// Sets up the run that `options` describe.
    ///
    /// - Parameter startingPoint: the initial contents of the disks; by default they are empty.
    package init(_ options: RunOptions, from startingPoint: StartingPoint? = nil) {
        check(
            startingPoint.map { $0.nodeCount == options.nodeCount } ?? true,
            "the options and the starting point have the same number of nodes")
        world = World(options, startingPoint: startingPoint)
        network = SimulatedNetwork(world)
        activeFaults = ActiveFaults(world)
        let factory = MachineFactory(world, network: network, activeFaults: activeFaults)
        upgrade = factory.upgrade
        let keyWorkload = KeyWorkload(world)
        let expiry = ExpiryWorkload(world)
        let generated = GeneratedWorkload(world)
        let scanning = ScanWorkload(world)
        let streaming = StreamingWorkload(world)
        let refusals = RefusalCauses(world)
        connections = ClientConnections(world, network: network, keyWorkload: keyWorkload, refusals: refusals)
        workloads = Workloads(
            keys: keyWorkload, expiry: expiry,
            parameters: ParameterWorkload(world, connections: connections), memory: MemoryWorkload(world),
            ballast: BallastWorkload(world), archive: ArchiveWorkload(world),
            generated: generated, scanning: scanning, streaming: streaming, readModes: ReadModeWorkload(world),
            composed: ComposedWorkload(world, connections: connections),
            sharded: ShardedWorkload(world, connections: connections, activeFaults: activeFaults))
        crashes = CrashInjector(world, network: network)
        let groups: [GroupCheckers] = options.shards.map { [world, network, crashes, workloads] in
            GroupCheckers(world, shard: $0, network: network, factory: factory, crashes: crashes, workloads: workloads)
        }
        workloads.archive.checkEntry = groups[0].raft.checkServedEntry
        let continuations = ContinuationRunner(world, keyWorkload: keyWorkload)
        let snapshots = SnapshotChecker(world, connections: connections, continuations: continuations)
        checkers = Checkers(
            groups: groups, snapshots: snapshots, continuations: continuations, inspector: Inspector(world),
            formats: FormatChecker(world), holds: HoldChecker(world, upgrade: upgrade), health: HealthChecker(world),
            refusals: refusals)
        let clusterOperator = ClusterOperator(
            world, activeFaults: activeFaults, connections: connections, groups: groups)
        triggers = FaultTriggers(
            world, network: network, activeFaults: activeFaults, crashes: crashes, clusterOperator: clusterOperator,
            connections: connections)
        let scriptedFaults = ScriptedFaults(
            world, network: network, activeFaults: activeFaults, crashes: crashes, groups: groups)
        let observer = TurnObserver(
            world, triggers: triggers, scriptedFaults: scriptedFaults, workloads: workloads, checkers: checkers)
        nodeDriver = NodeDriver(
            world, network: network, activeFaults: activeFaults, factory: factory, crashes: crashes, triggers: triggers,
            observer: observer, workloads: workloads, checkers: checkers)
        liveness = LivenessChecker(
            world, network: network, activeFaults: activeFaults, nodeDriver: nodeDriver, crashes: crashes,
            membershipTracker: groups[0].members)
        injector = FaultInjector(
            world, network: network, activeFaults: activeFaults, nodeDriver: nodeDriver, crashes: crashes, triggers: triggers,
            scriptedFaults: scriptedFaults, clusterOperator: clusterOperator, connections: connections, groups: groups,
            liveness: liveness)
        clientDriver = ClientDriver(
            world, network: network, triggers: triggers, clusterOperator: clusterOperator, connections: connections,
            workloads: workloads, checkers: checkers)
        phaseController = PhaseController(
            world, activeFaults: activeFaults, injector: injector, connections: connections, workloads: workloads,
            checkers: checkers, crashes: crashes)
        factory.buildMachines()
        if !options.isScripted { clientDriver.buildClients() }
    }

    /// A client's open requests refer to a checker, and through it to the world. A long search would keep every run in memory.
    deinit { for client in world.clients { client.openRequests = nil } }

    /// Runs the simulation to its end or to the first failed check.
    package func run() -> RunReport {
        var violation: Violation?
        let (options, began) = (world.options, world.time)
        do throws(Violation) {
            // A continuation inherits the chooser of its run, because it applies entries of that run's log.
            if world.startingPoint != nil {
                try runPhases()
            } else if options.onlyProcedure == nil {
                let draw: RareBranchDraw = RareBranchDraw(options)
                defer { world.statistics.rareBranches = draw.counts }
                try draw.choose(during: runPhases)
            }
            if options.onlyProcedure != nil || options.endsWithProcedure && world.startingPoint == nil {
                try Procedure.run(after: world)
            }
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
            nodeCount: options.nodeCount, shardCount: options.shardCount, hash: world.trace, violation: violation,
            endedAt: world.time,
            statistics: phaseController.finalStatistics())
    }

    private func runPhases() throws(Violation) {
        try begin()
        while world.phases.current != .over { try step() }
        try workloads.keys.checkHistory()
        for machine in world.machines { try checkers[machine].state.readStateFile(of: machine) }
        try workloads.archive.checkRecoveries()
        try CausalCutChecker(world, workload: workloads.sharded, continuations: checkers.continuations)
            .check(checkers.groups.map(\.raft.firstEntries))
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
        guard let next = world.queue.next() else { unreachable("the event queue is never empty") }
        check(next.time >= world.time, "time does not go back")
        world.time = next.time
        world.statistics.events += 1
        world.trace.add(next.time.nanoseconds)
        let continued = checkers.continuations.startedCount
        try route(next.event)
        try checkers.health.checkIfDue()
        steps += 1
        if Simulation.countsCoverage {
            let mayFork = activeFaults.mayInjectFault && checkers.continuations.startedCount == continued
            while markSteps.count < Coverage.count { markSteps.append(mayFork ? steps : nil) }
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
            if try nodeDriver.turn(machine(index)) { try liveness.beginIfDue(afterTurnOf: machine(index)) }
        case .wake(let index, let generation): nodeDriver.wake(machine(index), generation: generation)
        case .disk(let index, let generation, let number):
            try nodeDriver.diskDone(machine(index), generation: generation, number: number)
        case .restart(let index, let generation):
            if activeFaults.livenessPhase?.absent.contains(index) == true { return }
            if machine(index).generation == generation && !machine(index).isUp && !machine(index).isGone {
                try nodeDriver.start(machine(index))
            }
        case .arrive(let link, let side): try network.arrive(link, side: side, clientDriver)
        case .dialled(let from, let generation, let to):
            network.dialled(from: machine(from), generation: generation, to: machine(to))
        case .broken(let link, let side): try network.noticeEnd(link, side: side, clientDriver)
        case .reset(let link): if let link = network.links[link] { network.reset(link) }
        case .heal(let generation): if generation == network.partition.generation { network.healPartition() }
        case .networkRecovers: network.slowness = 1
        case .readerRecovers(let link): network.release(link)
        case .client(let client, let epoch): try clientDriver.clientTimer(world.clients[client], epoch: epoch)
        case .clientDialled(let client, let epoch, let index):
            clientDriver.clientDialled(world.clients[client], epoch: epoch, machine: machine(index))
        case .upgrade(let index): upgrade.restart(machine(index))
        case .finalizeUpgrade: upgrade.finalize()
        case .fault: try injector.injectNext()
        case .triggeredFault: if activeFaults.mayInjectFault { try injector.injectRandom() }
        case .aimedFault(let kind, let index): if activeFaults.mayInjectFault { try injector.inject(kind, at: machine(index)) }
        case .crashDeposedLeader: try injector.crashDeposedLeader()
        case .powerOff(let index, let generation):
            if machine(index).generation == generation { try injector.crashLeaderAndHeal(machine(index)) }
        case .fail(let index, let generation):
            if machine(index).generation == generation { try triggers.failAsScheduled(machine(index)) }
        case .diskSlows(let index): injector.slowDown(machine(index))
        case .diskRecovers(let index): world.recoverDisk(machine(index))
        case .diskSpaceFreed(let index): machine(index).disk.capacity = .max
        case .livenessCheck: try liveness.checkProgress()
        case .phase: try phaseController.advancePhase()
        }
    }

    private func machine(_ index: Int) -> Machine { world.machines[index] }

    /// Switches to the variant's random numbers, and injects a fault. A run that has reached a rare coverage mark is worth more
    /// than a new seed, so `kvsim` replays it up to that step and forks it there.
    private func fork() {
        world.note("the run forks from its seed")
        world.switchToVariant()
        network.reseed()
        if !world.options.faultWeights.isEmpty { triggers.scheduleFaultSoon() }
    }

    /// A one-line description of a node's state.
    private func describe(_ machine: Machine) -> String {
        guard let raft = machine.node?.raft else { return "node \(machine.id) is down" }
        var text =
            "node \(machine.id), generation \(machine.generation): \(raft.role), term \(raft.term), leader \(raft.leader?.rawValue ?? 0), "
        text += "log through \(raft.lastIndex), durable \(raft.durableIndex), committed \(raft.commitIndex), "
        text += "applied \(raft.appliedIndex), cached from \(raft.firstCachedIndex)"
        for peer in raft.peers { text += "; \(peer)" }
        return text
    }
}
