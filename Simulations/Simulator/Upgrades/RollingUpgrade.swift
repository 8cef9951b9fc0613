import Base
import Commands
import Database
import Node

/// Decides which release each node starts with. The previous release is today's code without the newest cluster version.
final class RollingUpgrade: Component {
    /// What happens to the founders of one shard.
    private enum Plan {
        case alreadyUpgraded, rolling
        /// The first node, or every node, keeps the previous release.
        case holdsOne, holdsAll
    }

    /// The names are fixed, so that a new release number does not change the trace hash of every seed.
    private static let current: Release = Release(name: "0.1.0", semantics: Release(commands: .standard).semantics)
    private static let previous: Release = Release(name: "0.0.9", semantics: Array(current.semantics.dropLast()))

    static func release(of machine: Machine) -> Release { machine.isUpgraded ? current : previous }

    private let network: SimulatedNetwork
    private let activeFaults: ActiveFaults
    private var random: RandomGenerator
    private var plans: [Plan] = []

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
    }

    /// Call before a node starts. It may be upgraded, or rolled back while another node of its shard has the previous release.
    func install(on machine: Machine) {
        if plans.isEmpty || machine.number > options.nodeCount { return }
        let plan: Plan = plans[machine.shard.rawValue]
        if plan == .alreadyUpgraded { return }
        if plan == .holdsAll || plan == .holdsOne && machine.number == 1 {
            machine.isUpgraded = false
        } else if machine.generation == 0 || machine.isUpgraded && mayRollBack(machine) && random.chance(1, in: 4) {
            machine.isUpgraded = false
            // The run then has time left at the new version.
            let left: UInt64 = (max(time, world.phases.endOfSafety) - time).rawValue
            machine.upgradesAt = time + random.duration(in: Nanoseconds(left / 8)...Nanoseconds(left * 2 / 3))
            world.queue.schedule(.upgrade(machine: machine.index), at: machine.upgradesAt)
        } else if time >= machine.upgradesAt {
            machine.isUpgraded = true
        }
        note("node \(machine.id) has release \(Self.release(of: machine).name)")
    }

    /// A peer that has not noticed the end of the last incarnation still considers the node upgraded
    /// (docs/decisions/0052-cluster-versions.md).
    private func mayRollBack(_ machine: Machine) -> Bool {
        !options.changesMembers && world.group(machine.shard).contains { !$0.isUpgraded }
            && !network.links.contains { $0?.machines[0] != nil && $0?.machines.contains(machine.index) == true }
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
