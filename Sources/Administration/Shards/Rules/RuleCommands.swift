import ArgumentParsing
import Base
import Client
import Database

/// `kvctl shard pin`, `spread`, `unpin` and `rules` (docs/guides/scaling.md).
enum RuleCommands {
    static func pin(_ values: Values) throws(Failure) -> Int32 {
        let tag: [UInt8] = Array(values[RuleOptions.tag].utf8)
        if tag.contains(UInt8(ascii: "*")) {
            throw Failure("\(PlacementRule.shellWord(tag)) looks like a pattern, but the tag comes first: shard pin TAG PATTERN…")
        }
        let edits: [RuleEdit] = patterns(values).map { .set(PlacementRule(pattern: $0, tag: tag)) }
        return try change(edits, joining: values[RuleOptions.split] ? nil : tag, try ShardService(values), values)
    }

    static func spread(_ values: Values) throws(Failure) -> Int32 {
        try change(patterns(values).map { .set(PlacementRule(pattern: $0, tag: nil)) }, try ShardService(values), values)
    }

    static func unpin(_ values: Values) throws(Failure) -> Int32 {
        let service: ShardService = try ShardService(values)
        let known: [[UInt8]] = try service.rules().rules.all.map(\.pattern)
        // It is no failure, so that the command can be repeated.
        for pattern in patterns(values) where !known.contains(pattern) {
            Console.error(
                "warning: no rule has the pattern \(PlacementRule.shellWord(pattern)); 'kvctl shard rules' lists them\n")
        }
        return try change(patterns(values).filter(known.contains).map(RuleEdit.remove), service, values)
    }

    static func list(_ values: Values) throws(Failure) -> Int32 {
        try list(try ShardService(values), values)
        return 0
    }

    /// The command lines that set the rules.
    static func commands(for rules: [PlacementRule]) -> [String] {
        var tags: [[UInt8]] = []
        for case let tag? in rules.map(\.tag) where !tags.contains(tag) { tags.append(tag) }
        let spread: [String] = rules.filter { $0.tag == nil }.map { PlacementRule.shellWord($0.pattern) }
        return tags.map { tag in PlacementRule.command(pinning: rules.filter { $0.tag == tag }.map(\.pattern), to: tag) }
            + (spread.isEmpty ? [] : [(["kvctl shard spread"] + spread).joined(separator: " ")])
    }

    private static func patterns(_ values: Values) -> [[UInt8]] { values[all: RuleOptions.patterns].map { Array($0.utf8) } }

    /// - Parameter tag: the tag of a pin that takes the other patterns of a tag along.
    private static func change(_ edits: [RuleEdit], joining tag: [UInt8]? = nil, _ service: ShardService, _ values: Values)
        throws(Failure) -> Int32
    {
        for case .set(let rule) in edits { warnOfLikelyMistake(in: rule.pattern) }
        let current: PlacementRules = try service.rules().rules
        let impact: RuleImpact = RuleImpact(on: current, sightings: current.isEmpty ? [] : sightings(service, current))
        var followers: [PlacementRule] = []
        if let tag {
            followers = impact.followers(of: patterns(values).map { PlacementRule(pattern: $0, tag: tag).onHashTag }, to: tag)
            // No script fails while one shard owns all slots.
            if !followers.isEmpty, try !service.hasDividedSlots() { followers = [] }
            if !followers.isEmpty {
                let words: String = followers.map { PlacementRule.shellWord($0.pattern) }.joined(separator: " ")
                Console.error(
                    "note: also pinning \(words) to \(PlacementRule.shellWord(tag)), because scripts may need the keys of a tag "
                        + "together; --split pins only the given patterns\n")
            }
        }
        let update: RuleUpdate = RuleUpdate(service: service, stop: StopSignals(), isShown: !values[Tool.json])
        ShardCommands.warn(impact.warnings(for: try update.apply(edits + followers.map(RuleEdit.set))))
        try list(service, values)
        return 0
    }

    /// A node that doesn't answer must not prevent a change.
    private static func sightings(_ service: ShardService, _ rules: PlacementRules) -> [WorkloadReport.Sighting] {
        var report: WorkloadReport = WorkloadReport()
        for (_, reply) in service.askAllNodes(["KV.SHARD", "WORKLOAD"]) { try? report.add(try reply.get(), rules: rules) }
        return report.sightings
    }

    private static func warnOfLikelyMistake(in pattern: [UInt8]) {
        let word: String = PlacementRule.shellWord(pattern)
        if let last = pattern.last, ":./|".utf8.contains(last) {
            Console.error("warning: \(word) matches only the key with exactly this name; a prefix ends with '*'\n")
        } else if pattern.contains(where: "?[".utf8.contains) {
            Console.error("warning: '?' and '[' in \(word) match only themselves\n")
        } else if case let tag = PlacementRule(pattern: pattern, tag: nil).onHashTag.pattern, tag != pattern {
            Console.error("warning: \(word) stands for all keys with the hash tag \(PlacementRule.shellWord(tag))\n")
        }
    }

    private static func list(_ service: ShardService, _ values: Values) throws(Failure) {
        let (state, shards): (RuleState, [ShardListing]) = (try service.rules(), try service.listings())
        let rows: [Fields] = state.rules.all.map { rule in
            let slot: Int? = rule.tag?.withView { KeySlot.of(tag: $0) }
            let owner: ShardListing? = slot.flatMap { slot in shards.first { $0.slots.contains(slot) } }
            return rule.fields + ["slot": Column("SLOT", slot), "shard": Column("SHARD", owner?.shard)]
        }
        var text: String =
            rows.isEmpty
            ? "there are no placement rules, so all keys are spread by their names and hash tags\n" : TextTable(rows).text
        if case let old = state.rules.all.filter(\.matchesWholeKey).map({ PlacementRule.shellWord($0.pattern) }), !old.isEmpty {
            text += "from cluster version 6, and matching whole keys until they are set again: \(old.joined(separator: " "))\n"
        }
        var change: Fields?
        if state.changeID != 0 {
            if state.phase == "cleaning" { text += "the shards are removing the keys that the last change has left behind\n" }
            if !state.isDecided { text += "a change is under way (\(state.phase)); 'kvctl shard abort' stops it\n" }
            if !state.failure.isEmpty { text += "the last change failed: \(state.failure)\n" }
            change = ["id": state.changeID, "phase": state.phase, "failure": state.failure.nilIfEmpty]
        }
        Report(["rules": rows, "change": change], text: text).print(values)
    }
}

extension PlacementRule {
    var fields: Fields {
        func column(_ heading: String, _ bytes: [UInt8]?) -> Column {
            Column(
                heading, bytes.map { String(decoding: $0, as: UTF8.self) }, text: bytes.map(Self.shellWord), absent: "(spread)")
        }
        return ["pattern": column("PATTERN", pattern), "tag": column("TAG", tag)]
    }
}
