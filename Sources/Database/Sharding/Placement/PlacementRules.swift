import Base

/// The rules that decide each key's hash tag, and so its slot and its lock (docs/internals/placement.md). The longest match wins.
///
///     varint count | for each rule: varint length, pattern | varint length, tag (empty if the keys are spread)
///
/// Unless the rule `matchesWholeKey`, a `{` precedes its tag. A release before cluster version 7 can't read such a rule.
package struct PlacementRules: Equatable {
    package static let countMax: Int = 256
    private static let brace: UInt8 = UInt8(ascii: "{")

    /// It owns the bytes that lookups return.
    private final class Table {
        struct Entry {
            let name: ByteView
            let isPrefix: Bool
            /// Empty if the keys are spread.
            let tag: ByteView
            let matchesWholeKey: Bool

            func matches(_ subject: ByteView) -> Bool { isPrefix ? subject.begins(with: name) : subject.equals(name) }
        }

        let rules: [PlacementRule]
        /// The most specific rule comes first.
        let entries: [Entry]
        private let bytes: ByteBuffer = ByteBuffer()

        init(_ rules: [PlacementRule]) {
            self.rules = rules
            let ordered: [PlacementRule] = rules.ordered { a, b in
                if a.name.count != b.name.count { return a.name.count > b.name.count }
                return a.isPrefix != b.isPrefix ? b.isPrefix : a.name.lexicographicallyPrecedes(b.name)
            }
            for rule in ordered { bytes.append(rule.name + (rule.tag ?? [])) }
            var reader: ByteReader = ByteReader(bytes.view)
            entries = ordered.map {
                Entry(
                    name: reader.bytes($0.name.count) ?? .empty, isPrefix: $0.isPrefix,
                    tag: reader.bytes($0.tag?.count ?? 0) ?? .empty, matchesWholeKey: $0.matchesWholeKey)
            }
        }

        /// The tag of a pinned key; empty for other keys.
        @inline(never)
        func pinnedTag(of key: ByteView) -> ByteView {
            let own: ByteView = KeySlot.tag(of: key)
            for entry in entries where entry.matches(entry.matchesWholeKey ? key : own) { return entry.tag }
            return .empty
        }
    }

    /// Nil without rules, so that a lookup then costs one test.
    private let table: Table?

    /// A later rule replaces an earlier one with the same pattern.
    package init(_ rules: [PlacementRule] = []) {
        var byPattern: [[UInt8]: PlacementRule] = [:]
        for rule in rules { byPattern[rule.pattern] = rule }
        table = rules.isEmpty ? nil : Table(byPattern.values.ordered { $0.pattern.lexicographicallyPrecedes($1.pattern) })
    }

    /// In the order of their patterns.
    package var all: [PlacementRule] { table?.rules ?? [] }
    @inline(__always) package var isEmpty: Bool { table == nil }

    package static func == (a: PlacementRules, b: PlacementRules) -> Bool { a.all == b.all }

    // MARK: lookups

    /// The bytes that decide the key's slot. They belong to the key or to these rules.
    @inline(__always)
    package func tag(of key: ByteView) -> ByteView { pinnedTag(of: key) ?? KeySlot.tag(of: key) }

    @inline(__always) package func slot(of key: ByteView) -> Int { KeySlot.of(tag: tag(of: key)) }

    /// Nil unless a rule gives the key its tag.
    @inline(__always)
    package func pinnedTag(of key: ByteView) -> ByteView? {
        guard let tag = table?.pinnedTag(of: key), !tag.isEmpty else { return nil }
        return tag
    }

    /// The rule that decides on a key.
    package func rule(for key: ByteView) -> PlacementRule? {
        all.filter { $0.matches(key) }.max { ($0.name.count, $0.isPrefix ? 0 : 1) < ($1.name.count, $1.isPrefix ? 0 : 1) }
    }

    /// The tag of all keys that begin with a prefix; nil if they may have different ones. Keys whose own hash tag begins after the
    /// prefix don't count, or no pinned prefix would have a tag.
    package func tag(ofPrefix prefix: ByteView) -> ByteView? {
        let braces: ByteView = KeySlot.tag(of: prefix)
        var common: ByteView?
        func agrees(_ pinned: ByteView) -> Bool {
            if pinned.isEmpty && braces.count == prefix.count { return false }
            let tag: ByteView = pinned.isEmpty ? braces : pinned
            if common == nil { common = tag }
            return common?.equals(tag) == true
        }
        for entry in table?.entries ?? [] {
            if !entry.matchesWholeKey && braces.count < prefix.count {
                if entry.matches(braces) { return agrees(entry.tag) ? common : nil }
                continue
            }
            let known: ByteView = entry.matchesWholeKey || prefix.firstIndex(of: PlacementRules.brace) == nil ? prefix : .empty
            // It matches all of the keys, so no later rule decides on any.
            if entry.isPrefix && known.begins(with: entry.name) { return agrees(entry.tag) ? common : nil }
            if entry.name.begins(with: known) && !agrees(entry.tag) { return nil }
        }
        return agrees(.empty) ? common : nil
    }

    // MARK: stray keys

    var hasPinnedPrefix: Bool { table?.entries.contains { $0.isPrefix && !$0.tag.isEmpty } ?? false }

    /// Nil unless the longest prefix that the key begins with is pinned, and the key's braces give it another tag.
    func prefixNumber(ofStray key: ByteView) -> Int? {
        guard let table, KeySlot.tag(of: key).count < key.count,
            let number = table.entries.firstIndex(where: { $0.isPrefix && key.begins(with: $0.name) })
        else { return nil }
        let pinned: ByteView = table.entries[number].tag
        return pinned.isEmpty || pinned.equals(tag(of: key)) ? nil : number
    }

    func prefix(numbered number: Int) -> [UInt8]? { table?.entries.dropFirst(number).first?.name.array }

    /// The prefixes of rules that can be the longest one of a key that begins with these bytes.
    func prefixes(deciding start: ByteView) -> [[UInt8]] {
        var found: [[UInt8]] = []
        for entry in table?.entries ?? [] where entry.isPrefix {
            if start.begins(with: entry.name) { return found + [entry.name.array] }
            if entry.name.begins(with: start) { found.append(entry.name.array) }
        }
        return found
    }

    // MARK: changes

    /// Whether other rules would give the key another tag.
    package func differs(from other: PlacementRules, for key: ByteView) -> Bool { !tag(of: key).equals(other.tag(of: key)) }

    /// The slots in which a key can be if its tag differs from that under earlier rules.
    func slots(reachedFrom earlier: PlacementRules) -> SlotSet {
        let (before, after): ([PlacementRule], [PlacementRule]) = (earlier.all, all)
        // Without its rule, a key may fall to any other.
        let keepsPatterns: Bool = before.allSatisfy { old in
            after.contains { $0.pattern == old.pattern && $0.matchesWholeKey == old.matchesWholeKey }
        }
        let changed: [PlacementRule] = after.filter { !before.contains($0) }
        if !keepsPatterns || changed.contains(where: { $0.tag == nil }) { return .all }
        return SlotSet(changed.compactMap { $0.tag?.withView(KeySlot.of(tag:)) }.map { $0..<$0 + 1 })
    }

    /// The slots in which such a key can be under the earlier rules. Either its earlier rule is gone, or its rule is new.
    func slots(leftFrom earlier: PlacementRules) -> SlotSet {
        let (before, after): ([PlacementRule], [PlacementRule]) = (earlier.all, all)
        if (before + after).contains(where: \.matchesWholeKey) { return .all }
        let gone: [PlacementRule] = before.filter { !after.contains($0) }
        let new: [PlacementRule] = after.filter { rule in !before.contains { $0.pattern == rule.pattern } }
        if (gone.filter { $0.tag == nil } + new).contains(where: \.isPrefix) { return .all }
        let slots: [Int] =
            gone.map { ($0.tag ?? $0.name).withView(KeySlot.of(tag:)) } + new.map { $0.name.withView { earlier.slot(of: $0) } }
        return SlotSet(slots.map { $0..<$0 + 1 })
    }

    /// These rules after a change.
    package func setting(_ added: [PlacementRule], removing removed: [[UInt8]], movesKeys: Bool) -> PlacementRules {
        let dropped: [[UInt8]] = removed + added.map(\.pattern)
        return PlacementRules(
            all.filter { !dropped.contains($0.pattern) } + added.map { movesKeys ? $0.onHashTag : $0.onWholeKey })
    }

    /// A command of `kvctl` that would give the keys one tag, for the text of an error. It names at most eight patterns.
    package func command(joining keys: [ByteView], at version: ClusterVersion = .newest) -> String {
        let pinned: [UInt8]? = keys.lazy.compactMap { self.pinnedTag(of: $0)?.array }.first
        if version < .movingRuleChanges { return command(joiningWholeKeys: keys, to: pinned) }
        let apart: [ByteView] = keys.filter { tag(of: $0).array != pinned }
        var stems: KeyStems = KeyStems()
        for key in apart { stems.add(key, origin: 0) }
        var patterns: [[UInt8]] = stems.patterns
        // A rule that is as long would win over them.
        for key in apart {
            guard let rule = rule(for: key), !patterns.contains(rule.pattern) else { continue }
            let proposed: PlacementRules = PlacementRules(all + patterns.map { PlacementRule(pattern: $0, tag: nil) })
            if proposed.rule(for: key) == rule { patterns.append(rule.pattern) }
        }
        return PlacementRule.command(pinning: Array(patterns.prefix(8)), to: pinned ?? PlacementRule.tag(for: patterns))
    }

    // MARK: encoding

    func append(to buffer: ByteBuffer) {
        buffer.append(variable: UInt64(all.count))
        for rule in all {
            let tag: [UInt8] = (rule.matchesWholeKey ? [] : [PlacementRules.brace]) + (rule.tag ?? [])
            for word in [rule.pattern, tag] { buffer.append(word: word) }
        }
    }

    init?(_ reader: inout ByteReader) {
        guard let count = reader.variable(), count <= PlacementRules.countMax else { return nil }
        var rules: [PlacementRule] = []
        for _ in 0..<count {
            guard let pattern = reader.word(), let word = reader.word() else { return nil }
            let isMarked: Bool = !word.isEmpty && word[0] == PlacementRules.brace
            let tag: ByteView = word.dropFirst(isMarked ? 1 : 0)
            rules.append(PlacementRule(pattern: pattern.array, tag: tag.isEmpty ? nil : tag.array, matchesWholeKey: !isMarked))
        }
        if rules.contains(where: { $0.problem != nil }) { return nil }
        self.init(rules)
    }
}

extension ByteView {
    fileprivate func begins(with prefix: ByteView) -> Bool {
        // Most rules differ from a key in their first byte.
        prefix.isEmpty || count >= prefix.count && self[0] == prefix[0] && slice(0, prefix.count).equals(prefix)
    }
}
