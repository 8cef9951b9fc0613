import Base

/// What may differ in a script's result. The reply of a command that it called may appear anywhere in it.
struct ScriptResult {
    /// The commands that return scores.
    let scoring: [Step]
    let hasUnorderedElements: Bool
    let hasUnorderedPairs: Bool
    /// Whether the script gets a map whose pairs are normally ordered. Lua tables have no order.
    let hasMap: Bool
    let isListOfLibraries: Bool

    init(_ step: Step) {
        isListOfLibraries = step.name == "function"
        let commands: [Step] = isListOfLibraries ? [] : ScriptShapes.commands(of: step)
        scoring = commands.filter { ShapeTable.rule(of: $0) == .scores }
        hasUnorderedElements = commands.contains { ShapeTable.rule(of: $0) == .unordered }
        hasUnorderedPairs = commands.contains { ShapeTable.rule(of: $0) == .unorderedPairs }
        hasMap = commands.contains { $0.name == "lcs" && $0.has("idx") }
    }
}

extension ReplyComparison {
    mutating func resultsAgree(_ result: ScriptResult, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        if ours == theirs { return true }
        guard ours.hasSameShape(as: theirs) else { return false }
        guard ours.isAggregate else { return !result.scoring.isEmpty && numbersAgree(result.scoring, ours, theirs) }
        if attempt({ trial in zip(ours.elements, theirs.elements).allSatisfy { trial.resultsAgree(result, $0, $1) } }) {
            return true
        }
        if result.isListOfLibraries { return librariesAgree(result, ours, theirs) }
        // Only an array of strings can be the members or fields that a command has listed.
        let isListing: Bool = ours.elements.allSatisfy { $0.type == UInt8(ascii: "$") }
        return tolerates(.elementOrder, if: isListing && result.hasUnorderedElements && ours.hasSameElements(as: theirs))
            || tolerates(.elementOrder, if: isListing && result.hasUnorderedPairs && ours.hasSamePairs(as: theirs))
            || tolerates(.tableOrder, if: result.hasMap && ours["matches"] != nil && ours.hasSamePairs(as: theirs))
    }

    private mutating func librariesAgree(_ result: ScriptResult, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        var unmatched: [ReplyNode] = theirs.elements
        for element in ours.elements {
            guard element.isAggregate,
                let index = unmatched.firstIndex(where: { other in attempt { $0.resultsAgree(result, element, other) } })
            else { return false }
            unmatched.remove(at: index)
        }
        return tolerates(.libraryOrder)
    }
}
