import Base
import RESP

/// Checks replies that are chosen at random: the elements existed, their number is right, and they are distinct where Redis
/// guarantees that.
struct RandomChoice {
    var elements: ReplyRule.Elements
    /// The option that also returns values or scores, such as WITHSCORES.
    var option: String?
    var step: Step
    /// The whole collection in Coracle before the command.
    var before: ReplyNode

    /// Describes what is wrong with the replies; nil if they are valid.
    func problem(_ ours: ReplyNode, _ theirs: ReplyNode) -> String? {
        if ours == theirs { return nil }
        guard ours.type == theirs.type, ours.isNull == theirs.isNull, !ours.isError, !ours.isNull else {
            return "the reply types differ"
        }
        guard before.isAggregate else { return "the key held no collection" }
        if let reason = problem(ours) { return "Coracle's choice: \(reason)" }
        if let reason = problem(theirs) { return "Redis's choice: \(reason)" }
        if ours.elements.count != theirs.elements.count { return "the element counts differ" }
        if ours.elements.first?.type != theirs.elements.first?.type { return "the element types differ" }
        return nil
    }

    private func problem(_ reply: ReplyNode) -> String? {
        guard reply.isAggregate else { return contains([reply.text]) ? nil : "an element is not in the collection" }
        let wantsBoth = option.map { option in step.words.dropFirst(3).contains { $0.lowercasedText == option } } ?? false
        let chosen = wantsBoth ? ReplyRule.pairs(reply.elements) : reply.elements.map { [$0.text] }
        for one in chosen where !contains(one) { return "an element is not in the collection" }
        guard step.words.count > 2, let count = step.words[2].withView({ parseInteger($0) }) else {
            return "an array was returned without a count argument"
        }
        if count < 0 { return UInt64(chosen.count) == count.magnitude || size == 0 ? nil : "wrong number of elements" }
        if chosen.count != min(Int(clamping: count), size) { return "wrong number of elements" }
        return Set(chosen.map { $0[0] }).count == chosen.count ? nil : "duplicate element"
    }

    private var all: [[[UInt8]]] { elements.isPaired ? ReplyRule.pairs(before.elements) : before.elements.map { [$0.text] } }
    private var size: Int { all.count }

    /// Whether an element existed, with its value or score if one is given.
    private func contains(_ element: [[UInt8]]) -> Bool {
        for one in all where one[0] == element[0] {
            if element.count < 2 || element[1] == one[1] { return true }
            let numbers = (element[1].withView { parseDouble($0) }, one[1].withView { parseDouble($0) })
            if elements == .scores && ReplyRule.sameNumber(numbers.0, numbers.1) { return true }
        }
        return false
    }
}

/// The combined results of a full scan.
struct FullScan: Equatable {
    /// The reply that ended it early.
    var failure: ReplyNode?
    /// Every distinct element, with its value or score if it has one.
    var found: [[UInt8]: [UInt8]] = [:]

    /// The failure, or the elements as one array.
    var reply: ReplyNode {
        failure ?? ReplyNode(elements: found.keys.sorted { $0.lexicographicallyPrecedes($1) }.map(ReplyNode.init(text:)))
    }

    static func startsAtCursorZero(_ step: Step) -> Bool {
        step.words.dropFirst(step.name == "scan" ? 1 : 2).first == "0".word
    }

    /// A description for error messages.
    var description: String {
        if let failure { return failure.description }
        let lines = found.sorted { $0.key.lexicographicallyPrecedes($1.key) }
            .map { "  " + $0.key.literal + ($0.value.isEmpty ? "" : " " + $0.value.literal) }
        return (["all \(found.count) elements of the full scan"] + lines.prefix(40)).joined(separator: "\n")
    }
}
