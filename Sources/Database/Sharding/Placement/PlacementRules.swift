import Base

/// The rules that decide each key's hash tag, and so its slot and its lock (docs/internals/placement.md). The longest match wins,
/// also over braces in the key.
///
///     varint count | for each rule: varint length, pattern | varint length, tag (empty if the keys are spread)
package struct PlacementRules: Equatable {
    package static let countMax: Int = 256

    /// It owns the bytes that lookups return.
    private final class Table {
        struct Entry {
            let name: ByteView
            let isPrefix: Bool
            /// Empty if the keys are spread.
            let tag: ByteView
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
                    tag: reader.bytes($0.tag?.count ?? 0) ?? .empty)
            }
        }

        /// The tag of a pinned key; empty for other keys.
        @inline(never)
        func pinnedTag(of key: ByteView) -> ByteView {
            for entry in entries where entry.isPrefix ? key.begins(with: entry.name) : key.equals(entry.name) { return entry.tag }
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

    /// The tag of all keys that begin with a prefix; nil if they may have different ones.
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
            // It matches all of the keys, so no later rule decides on any.
            if entry.isPrefix && prefix.begins(with: entry.name) { return agrees(entry.tag) ? common : nil }
            if entry.name.begins(with: prefix) && !agrees(entry.tag) { return nil }
        }
        return agrees(.empty) ? common : nil
    }

    /// Whether other rules would give the key another tag.
    package func differs(from other: PlacementRules, for key: ByteView) -> Bool { !tag(of: key).equals(other.tag(of: key)) }

    /// A command of `kvctl` that would give the keys one tag, for the text of an error. It names at most eight patterns.
    package func command(joining keys: [ByteView]) -> String {
        let pinned: [UInt8]? = keys.lazy.compactMap { self.pinnedTag(of: $0)?.array }.first
        var patterns: [[UInt8]] = []
        for key in keys where patterns.count < 8 && tag(of: key).array != pinned {
            var pattern: [UInt8] = PlacementRule.widened(PlacementRule.pattern(for: key))
            // A longer rule would win over the usual prefix.
            let rule: PlacementRule? = all.last { $0.isPrefix ? key.array.starts(with: $0.name) : key.array == $0.name }
            if let rule, rule.name.count >= pattern.count { pattern = rule.pattern }
            if !patterns.contains(pattern) { patterns.append(pattern) }
        }
        return PlacementRule.command(pinning: patterns, to: pinned ?? PlacementRule.tag(for: patterns))
    }

    // MARK: encoding

    func append(to buffer: ByteBuffer) {
        buffer.append(variable: UInt64(all.count))
        for word in all.flatMap({ [$0.pattern, $0.tag ?? []] }) { word.withView { StoredArguments.append($0, to: buffer) } }
    }

    init?(_ reader: inout ByteReader) {
        guard let count = reader.variable(), count <= PlacementRules.countMax else { return nil }
        var rules: [PlacementRule] = []
        for _ in 0..<count {
            guard let pattern = reader.word(), let tag = reader.word() else { return nil }
            rules.append(PlacementRule(pattern: pattern.array, tag: tag.isEmpty ? nil : tag.array))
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
