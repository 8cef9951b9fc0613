import Database

/// A set of slots that goes from one shard to another.
package struct PlannedMove: Equatable, Sendable {
    package let source: ShardID
    package let target: ShardID
    package let slots: SlotSet
}

/// Decides which slots to move. It plans at most one move for each pair of shards, because every move walks all of its source's keys.
package struct RebalancePlanner {
    /// Every slot weighs this much more than its data, so that a cluster with little data is divided by slots.
    package static let slotBytes: Int = 256
    /// A cluster is balanced while no shard is further than this from an equal share.
    package static let tolerancePercent: Int = 5

    /// By slot.
    private let weights: [Int]
    /// By shard.
    private var slots: [SlotSet]
    private var loads: [Int]
    private var moves: [PlannedMove] = []

    /// - Parameters:
    ///   - slots: those of each shard.
    ///   - bytes: the size of each slot's data.
    package init(slots: [SlotSet], bytes: [Int]) {
        let weights: [Int] = bytes.map { $0 + RebalancePlanner.slotBytes }
        self.weights = weights
        self.slots = slots
        loads = slots.map { $0.ranges.joined().reduce(0) { $0 + weights[$1] } }
    }

    /// The moves after which all shards have about the same amount of data; none if they have already.
    package func rebalance() -> [PlannedMove] {
        let goal: Int = share(ofShards: slots.count)
        let tolerance: Int = goal * RebalancePlanner.tolerancePercent / 100
        let isBalanced: Bool = slots.indices.allSatisfy { shard in
            let heaviest: Int = slots[shard].ranges.joined().reduce(0) { max($0, weights[$1]) }
            return loads[shard] >= goal - tolerance && loads[shard] <= max(goal, heaviest) + tolerance
        }
        if isBalanced { return [] }
        var plan: RebalancePlanner = self
        let order: [Int] = lightestFirst(slots.count)
        for source in order.reversed() {
            for target in order {
                let amount: Int = min(plan.loads[source] - goal, goal - plan.loads[target])
                // All skipped moves together leave a shard within the tolerance.
                if amount > tolerance / (2 * slots.count) { plan.move(amount, from: source, to: target, slack: tolerance / 2) }
            }
        }
        return plan.moves
    }

    /// The moves that give the last shard's slots to the shards with the least data. No other slot moves.
    package func emptyLastShard() -> [PlannedMove] {
        let last: Int = slots.count - 1
        var targets: [Int] = lightestFirst(last)
        var level: Int { (loads[last] + targets.reduce(0) { $0 + loads[$1] }) / targets.count }
        while targets.count > 1 && loads[targets[targets.count - 1]] >= level { targets.removeLast() }
        var plan: RebalancePlanner = self
        for target in targets.dropFirst().reversed() {
            plan.move(level - loads[target], from: last, to: target, slack: level * RebalancePlanner.tolerancePercent / 200)
        }
        plan.add(plan.slots[last], from: last, to: targets[0])
        return plan.moves
    }

    private func lightestFirst(_ count: Int) -> [Int] { (0..<count).sorted { (loads[$0], $0) < (loads[$1], $1) } }

    /// An equal share. A slot that is larger than that takes a shard for itself, and doesn't count.
    private func share(ofShards count: Int) -> Int {
        var (total, count): (Int, Int) = (loads.reduce(0, +), count)
        for weight in weights.sorted(by: >) where count > 1 && weight > total / count {
            (total, count) = (total - weight, count - 1)
        }
        return total / count
    }

    /// - Parameter slack: it leaves a gap around a slot that doesn't fit only if more than this is still to be moved.
    private mutating func move(_ amount: Int, from source: Int, to target: Int, slack: Int) {
        var (chosen, left): ([Range<Int>], Int) = ([], amount)
        for slot in candidates(of: source, for: target) {
            // Such a slot brings both shards closer to their share, even if it is more than what is left.
            if weights[slot] < 2 * left {
                chosen.append(slot..<slot + 1)
                left -= weights[slot]
            } else if left <= slack {
                break
            }
        }
        add(SlotSet(chosen), from: source, to: target)
    }

    /// The source's slots, beginning with those that continue a range of the target.
    private func candidates(of source: Int, for target: Int) -> [Int] {
        var (adjacent, others): ([Int], [Int]) = ([], [])
        for range in slots[source].ranges.reversed() {
            if slots[target].contains(range.lowerBound - 1) {
                adjacent += range
            } else if slots[target].contains(range.upperBound) {
                adjacent += range.reversed()
            } else {
                others += range.reversed()
            }
        }
        return adjacent + others
    }

    private mutating func add(_ moved: SlotSet, from source: Int, to target: Int) {
        if moved.isEmpty { return }
        let weight: Int = moved.ranges.joined().reduce(0) { $0 + weights[$1] }
        (slots[source], loads[source]) = (slots[source].subtracting(moved), loads[source] - weight)
        (slots[target], loads[target]) = (slots[target].union(moved), loads[target] + weight)
        moves.append(PlannedMove(source: ShardID(source), target: ShardID(target), slots: moved))
    }
}
