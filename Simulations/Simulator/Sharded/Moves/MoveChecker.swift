import Base
import Database
import Structures

/// Checks each slot move and each change of the rules in the shards' newest states, whichever clients use the keys.
///
/// The keys that leave a shard don't change after its seal, and a target that has promised to take them has the same ones. Phases
/// and epochs only advance, a slot has one owner, and no abort hides a wrong copy.
final class MoveChecker: Component {
    /// What a shard's newest state has shown.
    private struct Progress {
        let index: LogIndex
        let slots: SlotMap
        let move: SlotMove
        let change: RuleChange
        let generation: UInt64
        /// The log's time, in ms.
        let time: Int64
        /// Whether a popped element waits to go back into its key.
        let hasRequeues: Bool
    }

    /// The keys that leave a shard, from its seal on.
    private struct Handover {
        /// The id of the move, or of the change of the rules.
        let id: UInt64
        let isForRules: Bool
        /// The shard that gets a key; nil if the key is not among them.
        let target: (ByteView) -> ShardID?
        let rules: PlacementRules
        let values: MovingValues
        /// By target: its copies at the last comparison.
        var copies: [ShardID: MovingValues] = [:]
    }

    private static let rulePhases: [RuleChange.Phase] = [
        .preparing, .checking, .checked, .draining, .sealed, .holding, .cleaning, .finished,
    ]

    private var newest: [ShardID: Progress] = [:]
    /// By source.
    private var handovers: [ShardID: Handover] = [:]
    /// By source: the large keys of its move that have been counted as edited.
    private var edited: [ShardID: Set<MovingValues.Name>] = [:]

    /// Call after a node's turn.
    func observe(_ machine: Machine) throws(Violation) {
        guard let node = machine.node, case let state = node.machine, let shard = state.shard,
            state.appliedIndex > newest[machine.shard]?.index ?? .zero, !state.isSuspended, !node.isResyncing,
            !options.corruptsReplicas, options.planted == nil, !machines.contains(where: \.hasOtherHistory)
        else { return }
        let now: Progress = Progress(
            index: state.appliedIndex, slots: shard.record.slots, move: shard.moves.transfer,
            change: state.internals.ruleChange, generation: state.internals.rulesGeneration, time: state.time.milliseconds,
            hasRequeues: state.hasPendingDeliveries(machine.shard.sender))
        guard let before = newest.updateValue(now, forKey: machine.shard) else { return }
        do throws(Violation) {
            try checkOrder(from: before, to: now, in: machine.shard)
            if now.move.failure != before.move.failure { try checkFailure(now.move.failure, before, in: machine.shard) }
            if now.change.failure != before.change.failure { try checkFailure(now.change.failure, before, in: machine.shard) }
            try checkSource(state, now, in: machine.shard)
            for source in options.shards { try checkCopies(from: source, in: state, before, now) }
        } catch {
            throw Violation(.placement, "at entry \(now.index) of shard \(machine.shard), \(error.message)")
        }
        count(state, before, now, in: machine.shard)
    }

    // MARK: phases

    private func checkOrder(from before: Progress, to now: Progress, in shard: ShardID) throws(Violation) {
        func rank(_ phase: SlotMove.Phase) -> UInt8 { phase == .finished ? .max : phase.rawValue }
        func rank(_ phase: RuleChange.Phase) -> Int { Self.rulePhases.firstIndex(of: phase) ?? 0 }
        let (old, new): (SlotMove, SlotMove) = (before.move, now.move)
        if (old.id, old.peer, old.isSource) == (new.id, new.peer, new.isSource) && !new.isForRules
            && rank(new.phase) < rank(old.phase)
        {
            throw Violation(.placement, "move \(new.id) has gone back from \(old.phase) to \(new.phase)")
        }
        if (now.change.id, rank(now.change.phase)) < (before.change.id, rank(before.change.phase))
            || now.generation < before.generation
        {
            throw Violation(.placement, "change \(before.change.id) of the rules has gone back to \(now.change.phase)")
        }
        if now.slots == before.slots { return }
        if now.slots.epoch < before.slots.epoch { throw Violation(.placement, "the slots' epoch has gone back") }
        let own: SlotSet = now.slots.slots(of: shard)
        // A shard that the operator has given up can't hand its slots over.
        for other in options.shards where other != shard && !world.group(other).allSatisfy(\.isGone) {
            guard let theirs = newest[other]?.slots.slots(of: other),
                SlotSet(own.ranges + theirs.ranges).count < own.count + theirs.count
            else { continue }
            throw Violation(.placement, "it owns the slots \(own), and shard \(other) owns \(theirs)")
        }
    }

    /// A move that finds a fault of its own is aborted, which no client notices.
    private func checkFailure(_ reason: String, _ before: Progress, in shard: ShardID) throws(Violation) {
        var isExplained: Bool = !reason.hasSuffix(SlotMove.wrongCopyEnding) && !reason.hasPrefix("the names of the changed keys")
        if reason.hasSuffix("the limit for a move") || reason.contains("bytes of messages would wait") { isExplained = false }
        if reason.hasPrefix("shard \(shard) can't read the keys") {
            isExplained = false
        } else if reason.hasPrefix("shard \(shard) is out of memory") {
            let hasLimit: Bool = !options.evictionPolicies.isEmpty || options.memoryLimit != nil || world.startingPoint != nil
            isExplained = world.tolerates(.fullTargetFailsMove, if: hasLimit || options.enables(rareBranch: "moveTargetIsFull"))
        }
        if !isExplained { throw Violation(.placement, "keys have failed to move without a cause: \(reason)") }
    }

    // MARK: keys

    private func checkSource(_ state: StateMachine, _ now: Progress, in shard: ShardID) throws(Violation) {
        let isForRules: Bool = now.move.isForRules
        if !now.move.failure.isEmpty && now.move.isSource { handovers[shard] = nil }
        if !now.change.failure.isEmpty { handovers = handovers.filter { !$0.value.isForRules || $0.value.id != now.change.id } }
        guard now.move.phase == .sealed || isForRules && now.move.phase == .ready else { return }
        let id: UInt64 = isForRules ? now.change.id : now.move.id
        if let known = handovers[shard], known.id == id, known.isForRules == isForRules {
            let values: MovingValues = MovingValues(of: state, reusing: known.values) { known.target($0) != nil }
            guard let difference = values.difference(from: known.values, among: { _ in true }, world) else { return }
            throw Violation(.placement, "the keys that leave have changed since the seal: \(difference)")
        }
        let (move, slots, rules, proposed): (SlotMove, SlotMap, PlacementRules, PlacementRules) = (
            now.move, now.slots, state.internals.rules, now.change.proposed
        )
        func target(of key: ByteView) -> ShardID? {
            if !isForRules { return move.slots.contains(key, rules) ? move.peer : nil }
            let next: ShardID = slots.owner(of: key, proposed)
            return next != shard && slots.owner(of: key, rules) == shard ? next : nil
        }
        let values: MovingValues = MovingValues(of: state, reusing: nil) { target(of: $0) != nil }
        handovers[shard] = Handover(id: id, isForRules: isForRules, target: target, rules: rules, values: values)
    }

    private func checkCopies(from source: ShardID, in state: StateMachine, _ before: Progress, _ now: Progress) throws(Violation)
    {
        guard let handover = handovers[source], let shard = state.shard?.record.shard, shard != source,
            hasPromised(handover, of: source, before, now)
        else { return }
        if !handover.isForRules && handover.rules != state.internals.rules {
            throw Violation(.placement, "the source and the target of a move have different placement rules")
        }
        // A shard that has switched appends its waiting entries to the change streams that have arrived.
        let rules: [ChangeRule] = state.internals.changeRules
        let hasSwitched: Bool = handover.isForRules && now.generation == handover.id
        func isCompared(_ key: ByteView) -> Bool {
            handover.target(key) == shard && !(hasSwitched && rules.contains { $0.stream.withKey(key.equals) })
        }
        let copies: MovingValues = MovingValues(of: state, reusing: handover.copies[shard], where: isCompared)
        handovers[source]?.copies[shard] = copies
        // With change streams, the target removes the copies whose expiry the source has reported.
        let latest: Int64? = hasSwitched ? newest.values.map(\.time).max() : handover.isForRules ? nil : newest[source]?.time
        let time: Int64 = rules.isEmpty ? .min : latest ?? .min
        guard
            let difference = copies.difference(
                from: handover.values, among: { $0.key.withView(isCompared) }, handedOver: time, world)
        else { return }
        throw Violation(.placement, "the copies differ from the keys that shard \(source) has sealed: \(difference)")
    }

    /// Whether a shard's copies are complete, and no client has used them.
    private func hasPromised(_ handover: Handover, of source: ShardID, _ before: Progress, _ now: Progress) -> Bool {
        if !handover.isForRules { return now.move.isPromised && now.move.peer == source && now.move.id == handover.id }
        if now.change.id != handover.id { return false }
        // If shard 0 votes last, it commits at the end of the same entry.
        return now.change.phase == .holding
            || now.generation == handover.id && now.index == before.index.next && !before.hasRequeues
                && (before.change.phase == .draining || before.change.phase == .sealed)
    }

    // MARK: coverage

    private func count(_ state: StateMachine, _ before: Progress, _ now: Progress, in shard: ShardID) {
        if now.move.id != before.move.id { edited[shard] = nil }
        for large in now.move.isOutgoing ? state.largeKeysInMove : [] where large.isBusy {
            guard edited[shard, default: []].insert(MovingValues.Name(database: large.database, key: large.key)).inserted,
                let type = large.key.withView({ state.entry(of: $0, large.database)?.type })
            else { continue }
            world.statistics.movedKeys.add(now.move.isForRules ? "editedInRuleChange" : "editedInMove")
            world.statistics.movedKeys.add("edited.\(type)")
        }
        guard now.generation != before.generation, let handover = handovers[shard], handover.isForRules,
            handover.id == now.generation
        else { return }
        world.statistics.movedKeys.add("byRule", times: handover.values.values.count)
        world.statistics.movedKeys.add("byRule.ttl", times: handover.values.values.values.count { $0.expiryTime != nil })
        world.statistics.movedKeys.add("byRule.otherDatabase", times: handover.values.values.keys.count { $0.database != 0 })
    }
}
