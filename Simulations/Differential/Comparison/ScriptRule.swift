import Base

/// Compares script results. A command's reply may appear anywhere in a result, so the whole result is compared as loosely as the
/// called commands require.
enum ScriptRule {
    static func agrees(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        let commands = ScriptShapes.commands(of: step)
        let rules = commands.map { ShapeTable.rule(of: $0) }
        // Libraries are listed in any order.
        let hasUnorderedReply = rules.contains { $0 == .unordered || $0 == .unorderedPairs }
        let isUnordered = step.name == "function" || hasUnorderedReply || commands.contains(where: givesMap)
        return text(ours, isUnordered, rules.contains(.scores)) == text(theirs, isUnordered, rules.contains(.scores))
    }

    /// Whether a script gets a map from a command whose pairs are normally ordered. Lua tables have no order.
    private static func givesMap(_ step: Step) -> Bool {
        step.name == "lcs" && step.words.contains { $0.lowercasedText == "idx" }
    }

    /// A normalized form that is equal for replies that agree.
    private static func text(_ node: ReplyNode, _ isUnordered: Bool, _ hasNumbers: Bool) -> [UInt8] {
        if node.isAggregate {
            let parts = node.elements.map { text($0, isUnordered, hasNumbers) }
            let ordered = isUnordered ? parts.sorted { $0.lexicographicallyPrecedes($1) } : parts
            return [node.type] + "\(parts.count) ".word + ordered.flatMap { $0 }
        }
        if node.isNull { return [node.type, 0] }
        if hasNumbers, let number = node.number { return [node.type] + "\(number == 0 ? 0 : number) ".word }
        return [node.type] + "\(node.text.count) ".word + node.text
    }
}
