import Base
import Database

/// Which nodes the operator gives `--hold-version`, and how the hold ends (docs/guides/upgrading.md).
struct HoldPlan {
    enum Ending {
        /// `kvctl upgrade finalize`. The nodes keep the option.
        case finalize
        /// All nodes are restarted without the option.
        case restarts
        case never
    }

    let ending: Ending
    /// No node of this shard ever gets the option.
    private(set) var forgottenShard: ShardID?
    /// By shard: the number of the only node that has the option from the start. Empty if all nodes have it.
    private var firstHolders: [Int] = []
    /// Whether the other nodes get the option at later starts.
    private var isRolledOut: Bool = false

    init(_ options: RunOptions, _ random: inout RandomGenerator) {
        ending = options.staysAtPreviousVersion ? .never : random.choice(of: [.finalize, .finalize, .restarts])
        // The only node with the option could be removed.
        if !options.changesMembers && random.chance(2, in: 3) {
            firstHolders = options.shards.map { _ in 1 + random.index(below: options.nodeCount) }
            isRolledOut = random.chance(1, in: 2)
        }
        // KV.SHARD ADD would refuse a new shard that has passed the hold, so only founders are forgotten.
        if options.isSharded && ending != .never && random.chance(1, in: 3) {
            forgottenShard = ShardID(random.index(below: options.shardCount - (options.addsShard ? 1 : 0)))
        }
    }

    /// Whether a node that starts now has the option.
    func givesOption(to machine: Machine, _ random: inout RandomGenerator) -> Bool {
        if machine.shard == forgottenShard { return false }
        if firstHolders.isEmpty || firstHolders[machine.shard.rawValue] == machine.number { return true }
        return machine.hasHoldOption || isRolledOut && random.chance(1, in: 3)
    }
}
