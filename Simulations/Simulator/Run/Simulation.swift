import Base
import Consensus
import DistributedSnapshot
import Node
import Storage

/// One run of one seed: a cluster of real `Node`s in a simulated world, with clients, faults and checkers.
///
/// `run` processes one event after another. The extensions in this folder cover machines and turns, checks, the network, clients,
/// faults and phases.
package final class Simulation {
    package let options: RunOptions
    /// If set, receives a trace line for each event.
    package var tracer: ((String) -> Void)?

    var randomness: Randomness
    var queue = EventQueue<Event>()
    /// The current simulated time.
    var time = Instant(nanoseconds: 1_000_000_000)
    var trace: TraceHash
    var statistics = RunStatistics()
    /// The number of events in this run, excluding the clusters started from its snapshots.
    var steps: UInt64 = 0
    /// The step at which each coverage mark was first reached, in the order of `Situation.takeMet`; nil if no fault could strike
    /// then.
    package internal(set) var moments: [UInt64?] = []

    // The world.
    var machines: [Machine] = []
    var machineRandom = RandomGenerator(seed: 0)
    var membership: Membership
    var operatorPlan = OperatorPlan()
    var links: [Link?] = []
    var networkRandom: RandomGenerator
    var partition: Partition
    /// Multiplies delays between nodes.
    var networkSlowness: UInt64 = 1

    // Clients and what they saw.
    var clients: [Client] = []
    var history = History()
    var expiries = ExpiryRecord()
    /// The scan checker, in runs with a scanning client.
    var scan: ScanRecord?
    /// The delivery checker, in runs with blocking consumers.
    var work: WorkRecord?
    var waitingOrder: WaitingOrder
    /// The pub/sub checker, in runs with subscribers.
    var channels: ListeningRecord?
    /// The ACL users that were created (`Simulation+Users`).
    var passes: [Pass] = []
    var oncePops = OncePops()
    var keys: KeySpace
    var connectionCount = 0

    // The state that the run starts from; nil for empty disks.
    let beginning: Beginning?
    var initial: InitialState
    /// Called with the initial state once it is known (`openIfDecided`).
    var atOpening: ((StateReader) -> Void)?

    // Plans the clusters that start from this run's snapshots (`Simulation+Continuations`).
    var continuations: ContinuationPlanner

    // Faults.
    var faultRandom: RandomGenerator
    var hunt: Hunt?
    var plot: Plot?
    var armed = ArmedFaults()
    /// The deposed leader of `FaultKind.exileLeader` and the members that it knows. It stays down until it forms a quorum with
    /// newer members, or for three seconds.
    var exile: (machine: Machine, known: [NodeID])?
    var calm: Calm?
    /// The furthest ahead that any wall clock ever was, in microseconds.
    var latestWallOffset: Int64 = 0
    var sabotageState = SabotageState()

    // Checkers.
    var elections = ElectionSafety()
    var committed = CommittedLog()
    var contents = CommittedContents()
    var commitTimes = CommitTimes()
    /// The number of commands that have requested a state file.
    var savesAsked = 0
    var digests = StateDigests()
    var divergence: DivergenceRecord = DivergenceRecord()
    var cuts: CutOracle
    var fileSampler: FileSampler
    var finalSnapshot = FinalSnapshot()

    // Phases.
    var phases: PhaseTracker
    var phase: Phase { phases.current }
    /// Why the run had not settled at the last check, if the logs do not show the reason.
    var unsettled = ""

    /// Sets up the run that `options` describe.
    ///
    /// - Parameter beginning: the initial contents of the disks; by default they are empty.
    package init(_ options: RunOptions, from beginning: Beginning? = nil) {
        check(beginning.map { $0.nodeCount == options.nodeCount } ?? true, "a run has the nodes that it begins with")
        self.options = options
        self.beginning = beginning
        randomness = Randomness(seed: options.seed, variant: options.fork == 0 ? options.variant : 0)
        trace = TraceHash(seed: options.seed)
        networkRandom = randomness.generator(for: .network)
        faultRandom = randomness.generator(for: .faults)
        partition = Partition(machines: options.nodeCount)
        membership = Membership(configuration: Configuration(voters: (1...options.nodeCount).map { NodeID(UInt32($0)) }))
        waitingOrder = WaitingOrder(machines: options.machinesMax)
        keys = KeySpace(registers: options.registerCount, collections: options.collections)
        initial = InitialState(keys: keys.count, isInherited: beginning != nil)
        continuations = ContinuationPlanner(
            random: randomness.generator(for: .snapshots, of: 1), restoresEveryCut: options.planted?.isOfRestoring == true)
        phases = PhaseTracker(endOfSafety: time + options.duration)
        cuts = CutOracle(machines: options.machinesMax)
        fileSampler = FileSampler(machines: options.machinesMax, stateFilesOneIn: options.changesMembers ? 2 : 8)
        if let beginning { take(beginning) }
        buildMachines()
        if !options.isScripted { buildClients() }
    }

    /// Runs the simulation to its end or to the first failed check.
    package func run() -> RunReport {
        var violation: Violation?
        let began = time
        do throws(Violation) {
            try begin()
            while phase != .over { try step() }
            try checkHistory()
            try judgeWork()
            try judgeBank()
            for machine in machines { try readStateFile(of: machine) }
        } catch {
            violation = error
            note("violation: \(error)")
            for machine in machines { note(describe(machine)) }
        }
        for machine in machines { trace.add(machine.disk.trace.value) }
        statistics.simulatedMicroseconds += (time - began).rawValue / 1000
        let isVaried = steps >= options.fork
        return RunReport(
            seed: options.seed, variant: isVaried ? options.variant : 0, fork: isVaried ? options.fork : 0,
            nodeCount: options.nodeCount, hash: trace,
            violation: violation, endedAt: time, statistics: finalStatistics())
    }

    /// Starts the nodes and schedules the first events.
    func begin() throws(Violation) {
        if tracer != nil {
            for option in Mirror(reflecting: options).children { note("option \(option.label ?? ""): \(option.value)") }
        }
        for machine in machines where !machine.isGone { try start(machine) }
        for client in clients { schedule(client, after: client.random.duration(in: Nanoseconds(0)...options.thinkTime)) }
        if options.isScripted { return }
        if !options.faultWeights.isEmpty { queue.schedule(.fault, at: time + options.faultInterval) }
        if options.hasSlowDisk, machines.count >= 3 { queue.schedule(.diskSlows(machine: 0), at: time + .milliseconds(2_500)) }
        queue.schedule(.phase, at: phases.endOfSafety)
    }

    /// Processes the next event.
    func step() throws(Violation) {
        guard let next = queue.next() else { unreachable("something is always about to happen") }
        check(next.time >= time, "time does not go back")
        time = next.time
        statistics.events += 1
        trace.add(time.nanoseconds)
        let continued = continuations.count
        try happen(next.event)
        steps += 1
        if Simulation.countsCoverage { noteMoments(mayFork: maySpring && continuations.count == continued) }
        if steps == options.fork, options.variant != 0 { fork() }
    }

    /// Only a build with the trait `Simulation` counts coverage marks.
    package static var countsCoverage: Bool {
        #if Simulation
            true
        #else
            false
        #endif
    }

    private func happen(_ event: Event) throws(Violation) {
        switch event {
        case .turn(let machine): try turn(machines[machine])
        case .wake(let machine, let run): wake(machines[machine], run: run)
        case .disk(let machine, let run, let number): try diskDone(machines[machine], run: run, number: number)
        case .arrive(let link, let side): try arrive(link, side: side)
        case .dialled(let from, let run, let to): dialled(from: machines[from], run: run, to: machines[to])
        case .broken(let link, let side): try noticeEnd(link, side: side)
        case .reset(let link): if let link = links[link] { reset(link) }
        case .client(let client, let epoch): try clientTimer(clients[client], epoch: epoch)
        case .clientDialled(let client, let epoch, let machine):
            clientDialled(clients[client], epoch: epoch, machine: machines[machine])
        case .restart(let machine, let run):
            if calm?.absent.contains(machine) == true { return }
            if machines[machine].run == run && !machines[machine].isUp && !machines[machine].isGone {
                try start(machines[machine])
            }
        case .fault: try strikeNext()
        case .banish: try banish()
        case .calm: try continueCalm()
        case .ambush: if maySpring { try strikeDrawn() }
        case .heal(let partition): if partition == self.partition.generation { healPartition() }
        case .diskRecovers(let machine): recoverDisk(machines[machine])
        case .diskSlows(let machine): slowDown(machines[machine])
        case .diskHasRoom(let machine): machines[machine].disk.capacity = .max
        case .networkRecovers: networkSlowness = 1
        case .readerRecovers(let link): release(link)
        case .strike(let machine, let run):
            if case .loss = plot { return }
            if phase == .safety && calm == nil && machines[machine].run == run { try strikeAtMoment(machines[machine]) }
        case .sever(let machine, let run): if machines[machine].run == run { try endReign(machines[machine]) }
        case .phase: try advancePhase()
        }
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

    /// Adds a line to the trace.
    func note(_ line: @autoclosure () -> String) {
        if let tracer { tracer("\(seconds(time)) \(line())") }
    }
}
