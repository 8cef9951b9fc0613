import Base
import Client
import Database

/// What the applications' use of keys means for a cluster with several shards, and the rules that help (docs/internals/workload.md).
package struct PlacementAdvice {
    package struct Finding: Equatable {
        package let kind: String
        package let text: String
        /// Whether something would fail or end, and not only get slower.
        package let fails: Bool
    }

    /// Data of this size matters when slots are divided among shards.
    static let muchBytes: Int = 32 << 20
    /// Copying a value of this size with every request matters.
    private static let largeValueBytes: Int = 64 << 10
    /// Fewer requests are probably an operator's.
    private static let callsMin: Int = 3
    /// A script may call them if all keys have its tag.
    private static let commandsOnAllKeys: [String] = ["dbsize", "flushall", "flushdb", "randomkey", "swapdb"]

    package private(set) var findings: [Finding] = []
    /// What is worth knowing, but needs no action.
    package private(set) var notes: [String] = []
    package private(set) var proposal: [PlacementRule] = []

    private let sightings: [WorkloadReport.Sighting]
    private let sizes: [PrefixSize]
    private let rules: PlacementRules
    private let copiedBytesMax: Int
    private let hosts: [String]
    private var needs: [RulePlanner.Need] = []

    /// - Parameters:
    ///   - sizes: the largest comes first.
    ///   - copiedBytesMax: `cross-shard-max-bytes`.
    ///   - hosts: the names that no pattern should contain.
    package init(
        _ sightings: [WorkloadReport.Sighting], sizes: [PrefixSize], rules: PlacementRules, copiedBytesMax: Int,
        hosts: [String] = []
    ) {
        self.sightings = sightings
        self.sizes = sizes
        self.rules = rules
        self.copiedBytesMax = copiedBytesMax
        self.hosts = hosts
        // Their wide patterns come first, so that the other needs find them.
        for library in KnownLibrary.all { assess(library) }
        for sighting in sightings.sorted(by: { $0.group.kind.rank > $1.group.kind.rank }) { assess(sighting) }
        for pair in sizes.flatMap(\.companions).map(PrefixSize.pair) {
            needs.append(RulePlanner.Need(group: pair, isVital: false))
            if !pair.isTogether(under: rules) { add(separation: pair, fails: false) }
        }
        let spreadable: [[UInt8]] = sizes.prefix(16).filter { $0.bytes >= totalBytes / 100 && $0.keys > 1 }.map(\.pattern)
        if !findings.isEmpty { proposal = RulePlanner.proposal(for: needs, current: rules, spreadable: spreadable, hosts: hosts) }
    }

    /// Whether several shards refuse a script. The nodes then haven't seen the keys that it would use next.
    package var hasRefusedScript: Bool {
        sightings.map(\.group).contains {
            !$0.scripts.isEmpty && [.undeclared, .keyless, .pattern].contains($0.kind) && !$0.isTogether(under: rules)
        }
    }

    /// The requests whose keys have several hash tags.
    package func spanningCalls(under rules: PlacementRules) -> (commands: Int, transactions: Int) {
        let spanning: [KeyGroup] = sightings.map(\.group).filter { !$0.isTogether(under: rules) }
        let transactions: Int = spanning.filter(\.isTransaction).reduce(0) { $0 + $1.calls }
        return (spanning.reduce(0) { $0 + $1.calls } - transactions, transactions)
    }

    // MARK: sizes

    private var totalBytes: Int { sizes.reduce(0) { $0 + $1.bytes } }

    private func sizes(of group: KeyGroup) -> [PrefixSize] {
        let patterns: [[UInt8]] = group.patterns
        return sizes.filter { patterns.contains($0.pattern) }
    }

    /// Whether its many small keys are most of the data. Pinning them would leave nothing to shard.
    private func isBulk(_ group: KeyGroup) -> Bool {
        let own: [PrefixSize] = sizes(of: group)
        return own.reduce(0) { $0 + $1.bytes } >= max(PlacementAdvice.muchBytes, totalBytes / 2)
            && (group.kind.rank < KeyGroup.Kind.values.rank
                || own.allSatisfy { $0.largestBytes < PlacementAdvice.largeValueBytes })
    }

    // MARK: libraries

    private mutating func assess(_ library: KnownLibrary) {
        let group: KeyGroup = library.group
        let isStored: Bool =
            library.need != .batches && sizes.contains { $0.untaggedKeys > 0 && library.isMarked(by: $0.pattern) }
        let isSeen: Bool = sightings.map(\.group).contains { seen in
            seen.kind.rank >= (library.need == .batches ? KeyGroup.Kind.writes : .transaction).rank
                && seen.keys.contains(where: library.isMarked) && !seen.isTogether(under: rules)
        }
        guard isStored || isSeen, !group.isTogether(under: rules), library.need != .batches || !isBulk(group) else { return }
        needs.append(
            RulePlanner.Need(group: group, isVital: library.need == .scripts, tag: library.tag, wantsFirstShard: group.publishes))
        let effect: String =
            switch library.need {
            case .scripts: "whose scripts fail unless all its keys have one tag"
            case .transactions: "whose tasks would each take transactions across shards"
            case .batches: "whose writes of many keys would be transactions across shards"
            }
        add(
            "library", "the keys \(PlacementAdvice.list(group)) look like those of \(library.name), \(effect)",
            fails: library.need == .scripts)
    }

    // MARK: what the nodes have seen

    private mutating func assess(_ sighting: WorkloadReport.Sighting) {
        let group: KeyGroup = sighting.group
        let (seen, command): (String, String) = (PlacementAdvice.details(of: sighting), group.command.uppercased())
        if group.kind == .keyspace {
            let usesOnlyKeys: Bool = PlacementAdvice.commandsOnAllKeys.contains(group.command)
            if usesOnlyKeys && rules.tag(ofPrefix: .empty) != nil { return }
            let remedy: String = usesOnlyKeys ? "it works only if all keys are pinned to one tag" : "no rule helps"
            return add("script", "a script calls \(command), which involves all shards; \(remedy) \(seen)", fails: true)
        }
        if group.kind == .wrappedKeyless { return assess(wrapped: group, seen: seen) }
        let isVital: Bool = group.kind.rank >= KeyGroup.Kind.once.rank
        let sharesHashTag: Bool = group.keys.count > 1 && group.isTogether(under: PlacementRules())
        if !group.isTogether(under: rules) {
            if !sharesHashTag { return isVital ? assess(failing: group, seen: seen) : assess(spanning: group, seen: seen) }
            add(separation: group, fails: isVital)
        } else if group.kind == .keyless {
            let note: String = "a script declares no keys, so it is sent on to the shard of the first that it uses \(seen)"
            if !notes.contains(note) { notes.append(note) }
        } else if group.publishes, let key = group.keys.first, key.withView({ rules.tag(of: $0).count }) == key.count,
            key.withView({ rules.pinnedTag(of: $0) }) == nil
        {
            return assess(spanning: group, seen: seen)
        }
        // New rules must not separate it either.
        if sharesHashTag || group.kind.rank >= KeyGroup.Kind.transaction.rank {
            needs.append(RulePlanner.Need(group: group, isVital: isVital))
        }
    }

    private mutating func assess(failing group: KeyGroup, seen: String) {
        let (command, keys): (String, [String]) = (group.command.uppercased(), group.keys.map(ReplyText.quoted))
        let text: String =
            switch group.kind {
            case .undeclared: "a script calls \(command) on the undeclared key \(keys.last ?? "")"
            case .keyless: "a script declares no keys, and uses \(keys.prefix(3).joined(separator: " and "))"
            case .once: "KV.ONCE can't wrap a \(command) that waits for \(PlacementAdvice.list(group)) in several shards"
            default:
                "\(group.scripts.isEmpty ? "a client" : "a script") calls \(command) with a pattern that begins with "
                    + "\(ReplyText.quoted(group.prefixes.first ?? [])), whose keys would be in several shards"
            }
        needs.append(RulePlanner.Need(group: group, isVital: true))
        add(group.scripts.isEmpty ? "command" : "script", "\(text) \(seen)", fails: true)
    }

    /// Such a script runs in the shard of the other keys, and is not sent on.
    private mutating func assess(wrapped group: KeyGroup, seen: String) {
        var whole: KeyGroup = group
        for inner in sightings.map(\.group) where inner.kind == .keyless && inner.scripts.contains(where: group.scripts.contains)
        {
            whole.keys += inner.keys
        }
        if whole.keys.count == group.keys.count { return assess(spanning: group, seen: seen) }
        if !group.keys.isEmpty { needs.append(RulePlanner.Need(group: whole, isVital: true)) }
        if !group.keys.isEmpty && whole.isTogether(under: rules) { return }
        add("script", "a script inside MULTI or KV.ONCE uses keys but declares none; pass them in KEYS \(seen)", fails: true)
    }

    /// The group works in several shards, at a cost.
    private mutating func assess(spanning group: KeyGroup, seen: String) {
        let patterns: [[UInt8]] = group.patterns
        let spans: Bool = !group.isTogether(under: rules)
        // Independent keys are what shards are for. A key with a fixed name is not one of many.
        let isIndependent: Bool =
            group.kind == .reads
            || group.kind == .writes && (!group.isTransaction || patterns.allSatisfy { $0.last == KeyPrefix.any.last })
        if spans ? isIndependent : !group.publishes { return }
        let copies: Bool = spans && (group.kind == .values || group.kind == .script)
        let largest: Int = copies ? sizes(of: group).map(\.largestBytes).max() ?? 0 : 0
        let isLarge: Bool = largest > copiedBytesMax
        let isRare: Bool = group.calls < PlacementAdvice.callsMin && group.kind != .script && group.kind != .elements
        if isRare && largest < PlacementAdvice.largeValueBytes { return }
        let subject: String =
            group.isTransaction ? "a transaction" : group.kind == .script ? "a script" : group.command.uppercased()
        var text: String = "\(subject) on \(PlacementAdvice.list(group)) would "
        text += spans ? "span shards" : "pass its PUBLISH on to shard 0, which takes more log entries"
        if copies { text += " and copy values" + (largest == 0 ? "" : "; the largest such key has \(byteSize(Int64(largest)))") }
        if isLarge { text += ", and other commands on these keys wait while it is copied" }
        let hasNoPrefix: Bool = group.keys.contains { RulePatterns(hosts: hosts).pattern(for: $0, in: group) == KeyPrefix.any }
        if !isLarge && hasNoPrefix { return notes.append("\(text). Its keys have no prefix to pin \(seen)") }
        if !isLarge && isBulk(group) {
            return notes.append("\(text). Its keys are most of the data, so they stay spread \(seen)")
        }
        needs.append(RulePlanner.Need(group: group, isVital: isLarge, wantsFirstShard: group.publishes))
        add(group.isTransaction ? "transaction" : group.kind == .script ? "script" : "command", "\(text) \(seen)", fails: false)
    }

    private mutating func add(separation group: KeyGroup, fails: Bool) {
        func tag(_ key: [UInt8]) -> [UInt8] { key.withView { rules.tag(of: $0).array } }
        let (first, other): ([UInt8], [UInt8]) = (group.keys[0], group.keys.first { tag($0) != tag(group.keys[0]) } ?? [])
        add(
            "rule",
            "the rules separate \(ReplyText.quoted(first)) from \(ReplyText.quoted(other)), which a hash tag keeps together",
            fails: fails)
    }

    private mutating func add(_ kind: String, _ text: String, fails: Bool) {
        let finding: Finding = Finding(kind: kind, text: text, fails: fails)
        if !findings.contains(finding) { findings.append(finding) }
    }

    // MARK: text

    private static func list(_ group: KeyGroup) -> String {
        let words: [String] = group.patterns.map(PlacementRule.shellWord)
        return words.prefix(6).joined(separator: ", ") + (words.count > 6 ? " and \(words.count - 6) more" : "")
    }

    private static func details(of sighting: WorkloadReport.Sighting) -> String {
        let scripts: [String] = sighting.group.scripts.map { name in
            let command: ArraySlice<UInt8> = name.prefix { $0 != 0x20 }
            return
                "\(printable(String(decoding: command, as: UTF8.self))) \(ReplyText.quoted(Array(name.dropFirst(command.count + 1))))"
        }
        let calls: [String] = sighting.group.calls > 0 ? ["about \(counted(sighting.group.calls, "call"))"] : []
        return "(" + (scripts + calls + ["last seen \(duration(seconds: sighting.idleSeconds)) ago"]).joined(separator: ", ")
            + ")"
    }

    static func duration(seconds: Int) -> String {
        seconds < 120 ? "\(seconds) s" : seconds < 7200 ? "\(seconds / 60) min" : "\(seconds / 3600) h"
    }
}
