import ArgumentParsing
import Database

/// The command lines that change and list placement rules.
enum RuleOptions {
    /// `TAG=PATTERN`
    struct Pin: ArgumentValue {
        let rule: PlacementRule

        init?(argument: String) {
            let sides: [Substring] = argument.split(separator: "=", maxSplits: 1, omittingEmptySubsequences: false)
            guard sides.count == 2 else { return nil }
            rule = PlacementRule(pattern: Array(sides[1].utf8), tag: Array(sides[0].utf8))
        }
        static var expectation: String { "a tag, '=' and a pattern, such as 'bull=bull:*'" }
    }

    static let tag: Argument<String> = Argument(
        "tag", help: "The hash tag that the keys get, without braces.",
        problem: { expectation(PlacementRule(pattern: [], tag: Array($0.utf8))) })
    static let patterns: Argument<String> = Argument(
        "pattern", isRepeatable: true, help: "A key's name, or a prefix followed by '*'.",
        problem: { expectation(PlacementRule(pattern: Array($0.utf8), tag: nil)) })
    static let split: Flag = Flag(
        "split", help: "Pin only these patterns, even if that separates them from the others of their tag.")
    static let pins: Option<Pin> = Option(
        "pin", isRepeatable: true, placeholder: "tag=pattern", help: "Pin these keys, as 'shard pin' does. It can be repeated.",
        problem: { expectation($0.rule) })
    static let spreads: Option<String> = Option(
        "spread", isRepeatable: true, placeholder: "pattern",
        help: "Spread these keys, as 'shard spread' does. It can be repeated.",
        problem: { expectation(PlacementRule(pattern: Array($0.utf8), tag: nil)) })

    private static func expectation(_ rule: PlacementRule) -> String? { rule.problem.map { "a valid rule (\($0))" } }

    static func edits(ofClusterUp values: Values) -> [RuleEdit] {
        values[all: pins].map { .set($0.rule) }
            + values[all: spreads].map { .set(PlacementRule(pattern: Array($0.utf8), tag: nil)) }
    }

    private static let condition: String = """
        Existing keys move to their new shards while clients keep using them. The change is aborted if it makes no progress \
        for --wait, or if you interrupt it.
        """

    static let pin: ToolCommand<Tool.Action> = ToolCommand(
        "pin", on: .server, abstract: "Keeps the keys that match the patterns together, as if they had one hash tag.",
        discussion: """
            A key with a hash tag matches by that tag, and the longest matching pattern wins. If a pattern has another tag and \
            several shards own slots, the other patterns of that tag follow it, so that their scripts keep working. \(condition)

                kvctl shard pin bull 'bull:*'
            """,
        declares: [Tool.wait, split, tag, patterns], action: .pinKeys)

    static let spread: ToolCommand<Tool.Action> = ToolCommand(
        "spread", on: .server, abstract: "Exempts the keys that match the patterns from a shorter pattern that is pinned.",
        discussion: "\(condition)\n\n    kvctl shard pin main '*'\n    kvctl shard spread 'session:*' 'page:*'",
        declares: [Tool.wait, patterns], action: .spreadKeys)

    static let unpin: ToolCommand<Tool.Action> = ToolCommand(
        "unpin", on: .server, abstract: "Removes the rules with these patterns, whether they pin or spread.",
        discussion: condition,
        declares: [Tool.wait, patterns], action: .unpinKeys)

    static let list: ToolCommand<Tool.Action> = ToolCommand(
        "rules", on: .server, abstract: "Lists the placement rules, with the slot and shard of each tag.", declares: [Tool.wait],
        action: .listRules)
}
