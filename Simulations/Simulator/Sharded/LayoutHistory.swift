import Base
import Database
import Node

/// Remembers the moves and changes of the placement rules, to decide whether they may have broken a watch.
struct LayoutHistory {
    /// What was known when a client sent WATCH.
    struct Watch {
        fileprivate let keys: [[UInt8]]
        fileprivate let origin: Machine
        fileprivate let installs: UInt64
        fileprivate let wasSharded: Bool
        fileprivate let switchCount: Int
        /// One of the keys was frozen or on its way, or the client's node did not know its newest owner.
        fileprivate let wasSwitching: Bool
        /// Nil if a change of the rules was in progress, or unknown to the client's node.
        fileprivate let ruleSteps: Int?
    }

    /// The furthest state that a node of a shard has had.
    private struct Layout {
        let index: LogIndex
        let slots: SlotMap
        let move: SlotMove
        let rulesID: UInt64
        let isChangingRules: Bool
    }

    private var layouts: [ShardID: Layout] = [:]
    /// The slots of each move that has stopped copying.
    private var switches: [SlotSet] = []
    private var lastSwitches: [ShardID: UInt64] = [:]
    /// All rules that were in force or proposed.
    private var ruleLists: [[PlacementRule]] = [[]]
    /// Grows when a shard begins or ends a change of the rules.
    private var ruleSteps: Int = 0

    /// Call after a node's turn.
    mutating func observe(_ machine: Machine) {
        guard let state = machine.node?.machine, let shard = state.shard else { return }
        let old: Layout? = layouts[machine.shard]
        // A suspended script leaves its entry half applied.
        if let old, state.appliedIndex < old.index || state.appliedIndex == old.index && !state.isSuspended { return }
        let (move, change): (SlotMove, RuleChange) = (shard.moves.move, state.internals.ruleChange)
        layouts[machine.shard] = Layout(
            index: state.appliedIndex, slots: shard.record.slots, move: move, rulesID: change.id,
            isChangingRules: shard.isChangingRules)
        if move.isSource && move.phase != .copying && move.phase != .catchingUp && lastSwitches[machine.shard] != move.id {
            lastSwitches[machine.shard] = move.id
            switches.append(move.slots)
        }
        if change.id == old?.rulesID && shard.isChangingRules == old?.isChangingRules { return }
        ruleSteps += 1
        for rules in [state.internals.rules.all] + (shard.isChangingRules ? [change.proposed.all] : [])
        where !ruleLists.contains(rules) {
            ruleLists.append(rules)
        }
    }

    /// Call when a client sends WATCH to a node.
    func beginWatch(of names: [String], at origin: Machine) -> Watch {
        let keys: [[UInt8]] = names.map { Array($0.utf8) }
        let state: StateMachine? = origin.node?.machine
        let knowsRules: Bool =
            state?.shard?.isChangingRules != true
            && layouts.values.allSatisfy { !$0.isChangingRules && $0.rulesID <= state?.internals.ruleChange.id ?? 0 }
        return Watch(
            keys: keys, origin: origin, installs: origin.node?.stateFilesInstalled ?? 0, wasSharded: state?.shard != nil,
            switchCount: switches.count,
            wasSwitching: state.map { state in keys.contains { isSwitching($0, for: state) } } ?? false,
            ruleSteps: knowsRules ? ruleSteps : nil)
    }

    private func isSwitching(_ key: [UInt8], for origin: StateMachine) -> Bool {
        let slot: Int = origin.slot(of: key)
        guard let map = origin.shard?.record.slots, switches.contains(where: { $0.contains(slot) }) else { return false }
        guard let owner = layouts[map.owner(ofSlot: slot)] else { return true }
        // The node may yet learn of an owner that the slot has had in between.
        if owner.slots.owner(ofSlot: slot) != map.owner(ofSlot: slot) || epoch(of: slot, owner.slots) != epoch(of: slot, map) {
            return true
        }
        return owner.move.slots.contains(slot) && (owner.move.phase == .frozen || owner.move.phase == .sealed)
    }

    private func epoch(of slot: Int, _ map: SlotMap) -> UInt64 {
        map.assigning(SlotSet([0..<slot, slot + 1..<KeySlot.count].filter { !$0.isEmpty }), to: .first, epoch: 0).epoch
    }

    /// Call at the reply to EXEC. Returns the reason for which it may be nil although no key has changed.
    func excuse(for watch: Watch) -> Tolerance? {
        if !watch.wasSharded, let node = watch.origin.node, node.machine.shard != nil || node.stateFilesInstalled > watch.installs
        {
            return .localWatchLost
        }
        if watch.wasSwitching { return .watchedKeyMoved }
        for key in watch.keys {
            let slots: Set<Int> = Set(ruleLists.map { World.slot(of: key, $0) })
            if switches[watch.switchCount...].contains(where: { slots.contains(where: $0.contains) }) { return .watchedKeyMoved }
            let isRetagged: Bool = Set(ruleLists.map { World.pinnedTag(of: key, $0) }).count > 1
            if isRetagged && watch.ruleSteps != ruleSteps { return .watchedKeyMoved }
        }
        return nil
    }
}
