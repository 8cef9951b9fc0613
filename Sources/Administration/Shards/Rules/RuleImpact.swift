import Base
import Database

/// What a change of the rules does to the keys that the current rules keep together.
package struct RuleImpact {
    private static let shownFailuresMax: Int = 5

    private let current: PlacementRules
    private let sightings: [WorkloadReport.Sighting]

    /// - Parameter sightings: what the nodes remember. It may be incomplete, so a rule counts as needed without it.
    package init(on current: PlacementRules, sightings: [WorkloadReport.Sighting]) {
        self.current = current
        self.sightings = sightings
    }

    /// The further rules that keep a tag's patterns together when `pins` give some of its keys the tag `tag`.
    ///
    /// A longer pattern is the usual way to take keys out of a shorter one, so that tag follows only if a known request needs it.
    package func followers(of pins: [PlacementRule], to tag: [UInt8]) -> [PlacementRule] {
        let patterns: [[UInt8]] = pins.map(\.pattern)
        let pinned: PlacementRules = PlacementRules(current.all + pins)
        var tags: [[UInt8]] = current.all.filter { patterns.contains($0.pattern) }.compactMap(\.tag)
        for group in sightings.map(\.group)
        where group.kind.rank >= KeyGroup.Kind.once.rank && group.isTogether(under: current) && !group.isTogether(under: pinned) {
            tags += group.keys.compactMap { $0.withView { current.pinnedTag(of: $0)?.array } }
        }
        return current.all.filter { $0.tag != tag && $0.tag.map(tags.contains) == true && !patterns.contains($0.pattern) }
            .map { PlacementRule(pattern: $0.pattern, tag: tag) }
    }

    /// What `changed` separates. The last warning says how to undo it.
    package func warnings(for changed: PlacementRules) -> [String] {
        let known: [String] = failures(under: current)
        let warnings: [String] =
            changed.all.filter { !current.all.contains($0) }.compactMap { separation(by: $0, in: changed) }
            + failures(under: changed).filter { !known.contains($0) }.prefix(RuleImpact.shownFailuresMax)
            .map { "with the new rules, this fails on several shards: \($0)" }
        return warnings.isEmpty ? [] : warnings + ["to undo the change, run: " + undo(changed).joined(separator: "; ")]
    }

    private func failures(under rules: PlacementRules) -> [String] {
        PlacementAdvice(sightings, sizes: [], rules: rules, copiedBytesMax: .max).findings.filter(\.fails).map(\.text)
    }

    /// Nil unless the rule pins keys of another tag, which keeps further keys.
    private func separation(by rule: PlacementRule, in changed: PlacementRules) -> String? {
        let earlier: PlacementRule? =
            current.all.first { $0.pattern == rule.pattern }
            ?? current.all.filter { RulePlanner.covers($0.pattern, rule.pattern) }.max { $0.pattern.count < $1.pattern.count }
        guard rule.tag != nil, let tag = earlier?.tag, tag != rule.tag else { return nil }
        let left: [String] = changed.all.filter { $0.tag == tag }.map { PlacementRule.shellWord($0.pattern) }
        if left.isEmpty { return nil }
        return "\(PlacementRule.shellWord(rule.pattern)) leaves the tag \(PlacementRule.shellWord(tag)), which keeps "
            + "\(left.joined(separator: " ")); a script that needs them together fails on several shards"
    }

    private func undo(_ changed: PlacementRules) -> [String] {
        let added: [String] = changed.all.map(\.pattern).filter { pattern in !current.all.contains { $0.pattern == pattern } }
            .map(PlacementRule.shellWord)
        let restored: [PlacementRule] = current.all.filter { !changed.all.contains($0) }
        // The other patterns of its new tag must not follow a pattern back.
        let splits: Bool = restored.contains { old in changed.all.contains { $0.pattern == old.pattern && $0.tag != nil } }
        let pin: String = "kvctl shard pin "
        return RuleCommands.commands(for: restored).map { splits && $0.hasPrefix(pin) ? $0 + " --split" : $0 }
            + (added.isEmpty ? [] : ["kvctl shard unpin " + added.joined(separator: " ")])
    }
}
