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
    private lazy var previous: Release = Release(
        name: "0.0.9", semantics: Array(Self.current.semantics.prefix(Int(options.earlierRelease.version.rawValue))))

    private let network: SimulatedNetwork
    private let activeFaults: ActiveFaults
    private var random: RandomGenerator
    private var plans: [Plan] = []
    /// Whether the current release starts with `--hold-version`. The option stays after the upgrade is finalized.
    private var hasHold: Bool = false
    /// No node is rolled back from then on, and the upgrade is finalized once all have the current release.
    private var finalizesAt: Instant = .never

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
        hasHold = random.chance(1, in: 3)
        if hasHold { plans = plans.map { _ in .rolling } }
        world.isUpgradeHeld = hasHold
    }

    func release(of machine: Machine) -> Release {
        var release: Release = machine.isUpgraded ? Self.current : previous
        if hasHold && machine.isUpgraded { release.heldVersion = options.earlierRelease.version }
        return release
    }

    /// Call before a node starts. It may be upgraded, or rolled back during a hold or while another node of its shard has the
    /// previous release.
    func install(on machine: Machine) {
        if plans.isEmpty || machine.number > options.nodeCount { return }
        if hasHold && finalizesAt == .never {
            finalizesAt = time + random.duration(in: Nanoseconds(timeLeft / 3)...Nanoseconds(timeLeft))
            world.queue.schedule(.finalizeUpgrade, at: finalizesAt)
        }
        let plan: Plan = plans[machine.shard.rawValue]
        if plan == .alreadyUpgraded { return }
        if plan == .holdsAll || plan == .holdsOne && machine.number == 1 {
            machine.isUpgraded = false
        } else if machine.generation == 0 || machine.isUpgraded && mayRollBack(machine) && random.chance(1, in: 4) {
            machine.isUpgraded = false
            // The run then has time left at the new version.
            let longest: UInt64 = hasHold ? timeLeft / 3 : timeLeft * 2 / 3
            machine.upgradesAt = time + random.duration(in: Nanoseconds(timeLeft / 8)...Nanoseconds(longest))
            world.queue.schedule(.upgrade(machine: machine.index), at: machine.upgradesAt)
        } else if time >= machine.upgradesAt {
            machine.isUpgraded = true
        }
        note("node \(machine.id) has release \(release(of: machine).name)")
    }

    private var timeLeft: UInt64 { (max(time, world.phases.endOfSafety) - time).rawValue }

    /// A peer that has not noticed the end of the last incarnation still considers the node upgraded
    /// (docs/decisions/0052-cluster-versions.md).
    private func mayRollBack(_ machine: Machine) -> Bool {
        if hasHold { return time < finalizesAt }
        return !options.changesMembers && world.group(machine.shard).contains { !$0.isUpgraded }
            && !network.links.contains { $0?.machines[0] != nil && $0?.machines.contains(machine.index) == true }
    }

    /// Asks the leader of shard 0 until it has the newest version. Some runs end before that.
    func finalize() {
        let leader: Machine? = world.leader()
        guard phase == .safety, leader?.node?.machine.clusterVersion != .newest else { return }
        world.queue.schedule(.finalizeUpgrade, at: time + .milliseconds(50))
        guard let leader, machines.allSatisfy({ $0.isUpgraded || $0.isGone }) else { return }
        note("node \(leader.id) is asked to finalize the upgrade")
        world.isUpgradeHeld = false
        leader.node?.finalizeUpgrade(into: &leader.effects)
        world.requestTurn(leader, at: time)
    }

    /// Restarts a node whose upgrade is due. In a run that allows only its own faults, the node waits for one of those.
    func restart(_ machine: Machine) {
        guard !machine.isUpgraded, phase == .safety, options.allowsExtraFaults else { return }
        if activeFaults.mayInjectFault {
            world.queue.schedule(.aimedFault(.orderlyRestart, machine: machine.index), at: time)
        } else {
            world.queue.schedule(.upgrade(machine: machine.index), at: time + .milliseconds(50))
        }
    }
}
