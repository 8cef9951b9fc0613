import Base
import Commands
import Database
import Node

/// Decides which release each node starts with. The previous release is today's code, limited to an earlier cluster version.
final class RollingUpgrade: Component {
    /// What happens to the founders of one shard.
    private enum Plan {
        case alreadyUpgraded, rolling
        /// The first node, or every node, keeps the previous release.
        case holdsOne, holdsAll
    }

    /// The names are fixed, so that a new release number does not change the trace hash of every seed.
    private static let current: Release = Release(name: "0.1.0", semantics: Release(commands: .standard).semantics)
    private let previous: Release = Release(
        name: "0.0.9", semantics: Array(RollingUpgrade.current.semantics.prefix(Int(ClusterVersion.floor.rawValue))))

    private let network: SimulatedNetwork
    private let activeFaults: ActiveFaults
    private var random: RandomGenerator
    private var plans: [Plan] = []
    /// Nil if no node gets `--hold-version`.
    private(set) var hold: HoldPlan?
    /// No node is rolled back from then on, and the operator ends the hold once all have the current release.
    private var finalizesAt: Instant = .never
    /// Whether the operator has begun to end the hold.
    private(set) var isHoldEnding: Bool = false

    init(_ world: World, network: SimulatedNetwork, activeFaults: ActiveFaults) {
        self.network = network
        self.activeFaults = activeFaults
        random = world.randomness.generator(for: .upgrades)
        super.init(world)
        // A snapshot may come from a cluster that already has the newest version.
        guard options.mixesReleases, startingPoint == nil else { return }
        let choices: [Plan] = [.rolling, .rolling, .rolling, .rolling, .holdsOne, .holdsAll]
        plans = options.shards.map { _ in random.choice(of: choices) }
        if options.isSharded && random.chance(1, in: 2) { plans[random.index(below: plans.count)] = .alreadyUpgraded }
        guard random.chance(1, in: 2) || options.staysAtPreviousVersion else { return }
        hold = HoldPlan(options, &random)
        if !options.staysAtPreviousVersion { plans = plans.map { _ in .rolling } }
        // A shard without the option may upgrade itself, and then there is no way back.
        world.isUpgradeHeld = hold?.forgottenShard == nil
    }

    func release(of machine: Machine) -> Release {
        var release: Release = machine.isUpgraded ? Self.current : previous
        if machine.hasHoldOption && machine.isUpgraded { release.heldVersion = .floor }
        return release
    }

    /// Call before a node starts. It may be upgraded, or rolled back during a hold or while another node of its shard has the
    /// previous release.
    func install(on machine: Machine) {
        if let hold { configure(machine, by: hold) }
        if plans.isEmpty || machine.number > options.nodeCount { return }
        let plan: Plan = plans[machine.shard.rawValue]
        if plan == .alreadyUpgraded { return }
        if plan == .holdsAll || plan == .holdsOne && machine.number == 1 {
            machine.isUpgraded = false
        } else if machine.generation == 0 || machine.isUpgraded && mayRollBack(machine) && random.chance(1, in: 4) {
            machine.isUpgraded = false
            // The run then has time left at the new version.
            let longest: UInt64 = hold != nil ? timeLeft / 3 : timeLeft * 2 / 3
            machine.upgradesAt = time + random.duration(in: Nanoseconds(timeLeft / 8)...Nanoseconds(longest))
            world.queue.schedule(.upgrade(machine: machine.index), at: machine.upgradesAt)
        } else if time >= machine.upgradesAt {
            machine.isUpgraded = true
        }
        note("node \(machine.id) has release \(release(of: machine).name)")
    }

    private func configure(_ machine: Machine, by hold: HoldPlan) {
        if finalizesAt == .never && hold.ending != .never {
            finalizesAt = time + random.duration(in: Nanoseconds(timeLeft / 3)...Nanoseconds(timeLeft))
            world.queue.schedule(.finalizeUpgrade, at: finalizesAt)
        }
        machine.hasHoldOption = !removesOption && hold.givesOption(to: machine, &random)
        note("node \(machine.id) has \(machine.hasHoldOption ? "the" : "no") option --hold-version")
    }

    private var removesOption: Bool { isHoldEnding && hold?.ending == .restarts }

    private var timeLeft: UInt64 { (max(time, world.phases.endOfSafety) - time).rawValue }

    /// A peer that has not noticed the end of the last incarnation still considers the node upgraded
    /// (docs/decisions/0052-cluster-versions.md).
    private func mayRollBack(_ machine: Machine) -> Bool {
        if time >= finalizesAt { return false }
        if world.isUpgradeHeld { return true }
        return !options.changesMembers && world.group(machine.shard).contains { !$0.isUpgraded }
            && !network.links.contains { $0?.machines[0] != nil && $0?.machines.contains(machine.index) == true }
    }

    /// Asks the leader of shard 0 until it has the newest version, or restarts the nodes without the option. Some runs end before
    /// that.
    func finalize() {
        let leader: Machine? = world.leader()
        guard phase == .safety, !removesOption, leader?.node?.machine.clusterVersion != .newest else { return }
        world.queue.schedule(.finalizeUpgrade, at: time + .milliseconds(50))
        guard let leader, machines.allSatisfy({ $0.isUpgraded || $0.isGone }) else { return }
        world.isUpgradeHeld = false
        isHoldEnding = true
        if removesOption {
            for machine in machines where machine.hasHoldOption {
                let delay: Nanoseconds = random.duration(in: Nanoseconds(0)...Nanoseconds(timeLeft / 2))
                world.queue.schedule(.upgrade(machine: machine.index), at: time + delay)
            }
            return note("the nodes will be restarted without --hold-version")
        }
        note("node \(leader.id) is asked to finalize the upgrade")
        leader.node?.finalizeUpgrade(into: &leader.effects)
        world.requestTurn(leader, at: time)
    }

    /// Restarts a node whose new release or options are due. In a run that allows only its own faults, the node waits for one of those.
    func restart(_ machine: Machine) {
        guard !machine.isUpgraded || removesOption && machine.hasHoldOption, phase == .safety, options.allowsExtraFaults else {
            return
        }
        if activeFaults.mayInjectFault {
            world.queue.schedule(.aimedFault(.orderlyRestart, machine: machine.index), at: time)
        } else {
            world.queue.schedule(.upgrade(machine: machine.index), at: time + .milliseconds(50))
        }
    }
}
