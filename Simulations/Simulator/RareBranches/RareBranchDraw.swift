import Base

/// A rare branch that a run has enabled.
struct EnabledBranch: Sendable, CustomStringConvertible {
    let branch: RareBranch
    let oneIn: UInt64

    var description: String { "\(branch.name) 1/\(oneIn)" }
}

extension RunOptions {
    func enables(rareBranch name: String) -> Bool { rareBranches.contains { $0.branch.name == name } }

    /// Enables a few branches. Each has a sequence of its own, so that a new one does not change the others.
    mutating func drawRareBranches() {
        // A detour would exceed the latency bound of a timed run.
        guard planted == nil, latencyBound == nil else {
            rareBranches = []
            return
        }
        var random: RandomGenerator = Randomness(seed: seed).generator(for: .rareBranches)
        let enabledOneIn: UInt64 = random.choice(of: [3, 5, 5, 12])
        rareBranches = RareBranch.all.compactMap { (branch: RareBranch) in
            var own: RandomGenerator = sequence(of: branch)
            let enabled: EnabledBranch = EnabledBranch(branch: branch, oneIn: own.choice(of: branch.rates))
            return own.chance(1, in: enabledOneIn) && (isSharded || !branch.needsShards) ? enabled : nil
        }
        // The reference model has no expiry quota, and so predicts the entry in which a key is removed.
        if composedClientCount > 0 { rareBranches.removeAll { $0.branch.name == "expiryBehind" } }
    }

    /// Enables exactly these branches.
    package mutating func enableRareBranches(_ names: [String]) {
        rareBranches = RareBranch.all.filter { names.contains($0.name) }.map { (branch: RareBranch) in
            var own: RandomGenerator = sequence(of: branch)
            return EnabledBranch(branch: branch, oneIn: own.choice(of: branch.rates))
        }
    }

    fileprivate func sequence(of branch: RareBranch) -> RandomGenerator {
        let owner: UInt64 = Array(branch.name.utf8).withView { hash($0, seed: 0) }
        return Randomness(seed: seed).generator(for: .rareBranches, of: Int(owner >> 1))
    }
}

/// Answers the product's questions during one run, including the clusters that continue from its snapshots.
final class RareBranchDraw: RareBranchChooser {
    private struct Point {
        let name: [UInt8]
        let enabled: EnabledBranch
        let key: UInt64
        var random: RandomGenerator
        var taken: Int = 0
    }

    private var points: [Point]

    init(_ options: RunOptions) {
        points = options.rareBranches.map { (enabled: EnabledBranch) in
            var random: RandomGenerator = options.sequence(of: enabled.branch)
            return Point(
                name: Array(enabled.branch.name.utf8), enabled: enabled, key: random.next(),
                random: RandomGenerator(seed: random.next() ^ options.variant &* (options.fork == 0 ? 1 : 0)))
        }
    }

    /// How often each branch was taken.
    var counts: EventCounts {
        var counts: EventCounts = EventCounts()
        for point in points { counts.add(point.enabled.branch.name, times: point.taken) }
        return counts
    }

    func takes(_ name: StaticString, seed: UInt64?) -> Bool {
        let bytes: UnsafeBufferPointer<UInt8> = UnsafeBufferPointer(start: name.utf8Start, count: name.utf8CodeUnitCount)
        guard let index = points.firstIndex(where: { $0.name.count == bytes.count && $0.name.elementsEqual(bytes) }) else {
            return false
        }
        let enabled: EnabledBranch = points[index].enabled
        check(seed != nil || !enabled.branch.isReplicated, "replicated code decides by a seed")
        var random: RandomGenerator = RandomGenerator(seed: seed.map { $0 ^ points[index].key } ?? points[index].random.next())
        guard random.chance(1, in: enabled.oneIn) else { return false }
        points[index].taken += 1
        return true
    }
}
