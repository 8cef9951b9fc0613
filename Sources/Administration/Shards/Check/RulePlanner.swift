import Base
import Database

/// Finds the rules that give each of some key groups one hash tag. It keeps the existing rules where it can.
struct RulePlanner {
    struct Need {
        let group: KeyGroup
        /// Whether requests fail without it. The planner then pins everything if nothing less helps.
        let isVital: Bool
        /// The name for a new tag.
        var tag: String?
        /// Whether its keys should be in shard 0, which publishes the messages of all shards.
        var wantsFirstShard: Bool = false

        func isMet(by rules: PlacementRules) -> Bool {
            group.isTogether(under: rules)
                && (!wantsFirstShard || group.keys.allSatisfy { $0.withView { rules.pinnedTag(of: $0) != nil } })
        }
    }

    /// The patterns that share a tag.
    private struct Bundle {
        var patterns: [[UInt8]]
        /// Set if the tag is in use already.
        var tag: [UInt8]?
        var name: [UInt8]?
        var wantsFirstShard: Bool = false
    }

    private static let addedMax: Int = 64
    /// `RebalancePlanner` gives away a shard's highest slots first, so shard 0 keeps these.
    private static let firstShardSlots: Int = 32

    private let current: PlacementRules
    private let choices: RulePatterns
    private var bundles: [Bundle] = []
    /// The patterns that a need depends on. Other rules for whole keys keep their meaning.
    private var needed: [[UInt8]] = []
    private var rules: PlacementRules

    /// The rules to add or to replace.
    ///
    /// - Parameter spreadable: the patterns to exempt if everything must be pinned.
    static func proposal(for needs: [Need], current: PlacementRules, spreadable: [[UInt8]], hosts: [String]) -> [PlacementRule] {
        let vital: [Need] = needs.filter(\.isVital)
        var everything: KeyGroup = KeyGroup(.pattern, command: "")
        everything.prefixes = [[]]
        for (attempt, areNarrow) in [
            (needs, true), (needs, false), (vital, false), ([Need(group: everything, isVital: true)], false),
        ] {
            var planner: RulePlanner = RulePlanner(current, RulePatterns(hosts: hosts, areNarrow: areNarrow))
            if !planner.meet(attempt) { continue }
            planner.simplify(keeping: needs, spreadable: spreadable)
            return planner.rules.all.filter { !current.all.contains($0) }
        }
        return []
    }

    private init(_ current: PlacementRules, _ choices: RulePatterns) {
        self.current = current
        self.choices = choices
        rules = current
        for rule in current.all where rule.tag != nil {
            if let index = bundles.firstIndex(where: { $0.tag == rule.tag }) {
                bundles[index].patterns.append(rule.pattern)
            } else {
                bundles.append(Bundle(patterns: [rule.pattern], tag: rule.tag))
            }
        }
    }

    /// False if that takes too many rules.
    private mutating func meet(_ needs: [Need]) -> Bool {
        let countMax: Int = min(PlacementRules.countMax, current.all.count + RulePlanner.addedMax)
        // A new rule can separate keys that were together, so repeat until nothing changes.
        while true {
            let before: PlacementRules = rules
            for need in needs where !need.isMet(by: rules) {
                let patterns: [[UInt8]] = patterns(for: need.group)
                if !need.isVital && patterns.contains(KeyPrefix.any) && !isPinned(KeyPrefix.any) { continue }
                join(patterns, for: need)
                if rules.all.count > countMax { return false }
            }
            if rules == before { return true }
        }
    }

    private func isPinned(_ pattern: [UInt8]) -> Bool { rules.all.contains { $0.pattern == pattern && $0.tag != nil } }

    /// The patterns that must have one tag for the group to have one.
    private func patterns(for group: KeyGroup) -> [[UInt8]] {
        func choice(_ winner: PlacementRule?, usual: [UInt8]) -> [UInt8] {
            guard let rule = winner else { return usual }
            return rule.tag != nil || RulePlanner.specificity(rule.pattern) > RulePlanner.specificity(usual)
                ? rule.pattern : usual
        }
        func rule(covering pattern: [UInt8]) -> PlacementRule? {
            rules.all.filter { $0.pattern == pattern || RulePlanner.covers($0.pattern, pattern) }
                .max { RulePlanner.specificity($0.pattern) < RulePlanner.specificity($1.pattern) }
        }
        var patterns: [[UInt8]] = group.keys.map {
            choice($0.withView(rules.rule(for:)), usual: choices.pattern(for: $0, in: group))
        }
        patterns += choices.stems(of: group).map { choice(rule(covering: $0), usual: $0) }
        for prefix in group.prefixes {
            let isTagged: Bool = RulePatterns.subject(of: prefix) != prefix
            let winner: PlacementRule? = isTagged ? prefix.withView(rules.rule(for:)) : rule(covering: prefix + KeyPrefix.any)
            patterns.append(choice(winner, usual: choices.pattern(forPrefix: prefix, in: group)))
            patterns += rules.all.map(\.pattern).filter { RulePlanner.covers(prefix + KeyPrefix.any, $0) }
        }
        return patterns
    }

    private mutating func join(_ patterns: [[UInt8]], for need: Need) {
        var joined: Bundle = Bundle(patterns: [], name: need.tag.map { Array($0.utf8) }, wantsFirstShard: need.wantsFirstShard)
        let parts: [Bundle] = bundles.filter { $0.patterns.contains(where: patterns.contains) }
        joined.tag = parts.compactMap(\.tag).first
        joined.name = parts.compactMap(\.name).first ?? joined.name ?? PlacementRule.tag(for: patterns)
        if parts.contains(where: \.wantsFirstShard) { joined.wantsFirstShard = true }
        for pattern in parts.flatMap(\.patterns) + patterns where !joined.patterns.contains(pattern) {
            joined.patterns.append(pattern)
        }
        // Its place stays, and so do the numbers of the tags.
        let place: Int = bundles.firstIndex { $0.patterns.contains(where: patterns.contains) } ?? bundles.count
        bundles.removeAll { $0.patterns.contains(where: patterns.contains) }
        bundles.insert(joined, at: place)
        needed += patterns
        var taken: [[UInt8]] = current.all.compactMap(\.tag)
        var all: [PlacementRule] = current.all
        for bundle in bundles {
            let tag: [UInt8] = bundle.tag ?? RulePlanner.newTag(for: bundle, besides: taken)
            taken.append(tag)
            let new: [PlacementRule] = bundle.patterns.map { PlacementRule(pattern: $0, tag: tag) }
            all += new.filter { needed.contains($0.pattern) || !current.all.contains($0.onWholeKey) }
        }
        rules = PlacementRules(all)
    }

    private static func newTag(for bundle: Bundle, besides taken: [[UInt8]]) -> [UInt8] {
        let name: [UInt8] = bundle.patterns.contains(KeyPrefix.any) ? Array("main".utf8) : bundle.name ?? []
        var (tag, number): ([UInt8], Int) = (name, 1)
        while taken.contains(tag) || bundle.wantsFirstShard && tag.withView({ KeySlot.of(tag: $0) }) >= firstShardSlots {
            number += 1
            tag = name + Array("\(number)".utf8)
        }
        return tag
    }

    /// Drops the new rules that a shorter one implies. If everything was pinned, it spreads what no need depends on.
    private mutating func simplify(keeping needs: [Need], spreadable: [[UInt8]]) {
        let met: [Need] = needs.filter { $0.isMet(by: rules) }
        for rule in rules.all where !current.all.contains(where: { $0.pattern == rule.pattern }) {
            let others: PlacementRules = PlacementRules(rules.all.filter { $0 != rule })
            let isImplied: Bool = others.all.contains { $0.tag == rule.tag && RulePlanner.covers($0.pattern, rule.pattern) }
            if isImplied && met.allSatisfy({ $0.isMet(by: others) }) { rules = others }
        }
        guard isPinned(KeyPrefix.any), !current.all.contains(where: { $0.pattern == KeyPrefix.any && $0.tag != nil }) else {
            return
        }
        for pattern in spreadable where !rules.all.contains(where: { $0.pattern == pattern }) {
            let wider: PlacementRules = PlacementRules(rules.all + [PlacementRule(pattern: pattern, tag: nil)])
            if wider.all.count <= PlacementRules.countMax && met.allSatisfy({ $0.isMet(by: wider) }) { rules = wider }
        }
    }

    // MARK: patterns

    private static func isPrefix(_ pattern: [UInt8]) -> Bool { pattern.last == KeyPrefix.any.last }

    static func matches(_ pattern: [UInt8], _ key: [UInt8]) -> Bool {
        isPrefix(pattern) ? key.starts(with: pattern.dropLast()) : key == pattern
    }

    /// Whether a prefix pattern matches all keys of another pattern.
    static func covers(_ pattern: [UInt8], _ other: [UInt8]) -> Bool {
        isPrefix(pattern) && other.starts(with: pattern.dropLast())
    }

    /// Of two patterns that match a key, the one with the larger number wins.
    private static func specificity(_ pattern: [UInt8]) -> Int { isPrefix(pattern) ? pattern.count - 1 : pattern.count + 1 }
}
