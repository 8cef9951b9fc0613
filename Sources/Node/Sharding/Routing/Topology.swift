import Base
import Database

/// Whether this node's cluster is sharded, and where the node believes the slots to be. It follows the state machine, and takes newer
/// owners from other shards' leaders. A wrong owner costs a bounce, and never correctness.
final class Topology {
    /// In an unsharded cluster it has one shard.
    private(set) var slots: SlotMap
    private(set) var rules: PlacementRules = PlacementRules()
    /// Whether commands are routed by their keys.
    private(set) var isSharded: Bool
    /// Whether the node takes links from other shards. Once true, it stays so.
    private(set) var hasLinks: Bool
    /// Counts the changes of `slots`, `rules` and `isSharded`.
    private(set) var changes: UInt64 = 0
    /// When the node last took newer owners from another shard. Its own state may still have an old copy of a returned slot.
    private(set) var learnedAt: Instant?
    /// Called after such a change, and when the state machine has stored other members. It gets the earlier `isSharded`.
    var didChange: (Bool) -> Void = { _ in }
    private var followed: (generation: UInt64, changes: UInt64?)?

    init(_ options: NodeOptions) {
        (slots, isSharded, hasLinks) = (options.slots ?? SlotMap(shardCount: 1), options.slots != nil, options.slots != nil)
    }

    @inline(__always) func owner(of key: ByteView) -> ShardID { slots.owner(of: key, rules) }

    var ownerOfAllKeys: ShardID? { slots.ownerOfAllKeys(rules) }

    /// - Parameter generation: `Replica.generation`.
    @inline(__always)
    func follow(_ machine: StateMachine, generation: UInt64) {
        if !hasLinks && !machine.isSharded { return }
        update(machine, generation: generation)
    }

    private func update(_ machine: StateMachine, generation: UInt64) {
        if machine.isBlank || followed.map({ $0 == (generation, machine.shard?.directoryChanges) }) == true { return }
        followed = (generation, machine.shard?.directoryChanges)
        // A node of shard 0 may replay the part of the log in which its cluster was not sharded yet.
        let (wasSharded, map): (Bool, SlotMap) = (isSharded, machine.shard?.record.slots.merging(slots) ?? SlotMap(shardCount: 1))
        isSharded = machine.shard != nil
        hasLinks = hasLinks || isSharded
        if map != slots || wasSharded != isSharded || rules != machine.sharding.rules { changes += 1 }
        rules = machine.sharding.rules
        slots = map
        didChange(wasSharded)
    }

    /// Takes what a node of another shard knows.
    func learn(_ map: SlotMap, at now: Instant) {
        let merged: SlotMap = slots.merging(map)
        if merged == slots { return }
        (slots, learnedAt) = (merged, now)
        changes += 1
    }
}
