import Base

/// Removes times and implementation-specific numbers from the replies of XPENDING and XINFO.
enum StreamTimes {
    private static let ignored: Set<Word> = [
        "idle".word, "inactive".word, "seen-time".word, "active-time".word, "radix-tree-keys".word, "radix-tree-nodes".word,
    ]

    /// The fields for a group's progress, which Redis computes differently from 7.2.7 on.
    private static let progress: Set<Word> = ["entries-read".word, "lag".word]

    /// Whether two replies are equal apart from their times and the progress of their groups.
    static func differOnlyInProgress(_ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        without(without(ours), progress) == without(without(theirs), progress)
    }

    /// The reply without the fields in `ignored`.
    static func without(_ node: ReplyNode, _ ignored: Set<Word> = ignored) -> ReplyNode {
        guard node.isAggregate else { return node }
        var result = node
        result.elements = []
        var index = 0
        while index < node.elements.count {
            // Field names are at even positions. A consumer in a summary may have the same name, but is not at an even position.
            if index % 2 == 0, index + 1 < node.elements.count, ignored.contains(node.elements[index].text) {
                index += 2
                continue
            }
            result.elements.append(without(node.elements[index], ignored))
            index += 1
        }
        // A pending entry is id, consumer, time and count, or the same without the consumer.
        let types = result.elements.map(\.type)
        let (text, number) = (UInt8(ascii: "$"), UInt8(ascii: ":"))
        if types == [text, text, number, number] { result.elements[2].text = [] }
        if types == [text, number, number] { result.elements[1].text = [] }
        // XREADGROUP CLAIM gives id, fields, idle time and count.
        if types == [text, UInt8(ascii: "*"), number, number] && result.elements[2].text != "0".word {
            result.elements[2].text = []
        }
        return result
    }
}

/// Compares the results of GEOSEARCH and related commands.
enum GeoRule {
    static func agrees(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        guard ours.isAggregate, ours.elements.count == theirs.elements.count else { return false }
        if ReplyRule.sameNumbers(ours, theirs) { return true }
        let (mine, other) = (byName(ours), byName(theirs))
        return zip(mine, other).allSatisfy { $0.name == $1.name && ReplyRule.sameNumbers($0.place, $1.place) }
    }

    /// Whether both replies to a query with COUNT have the same length. They may have chosen differently among equidistant
    /// members.
    static func areTied(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        ours.isAggregate && ours.type == theirs.type && ours.elements.count == theirs.elements.count
            && step.words.contains { $0.lowercasedText == "count" }
    }

    /// Whether two replies differ only in the last digits of long floating-point numbers.
    static func differInLastDigits(_ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        guard ours.type == theirs.type, ours.isNull == theirs.isNull, ours.elements.count == theirs.elements.count else {
            return false
        }
        if ours.isAggregate { return zip(ours.elements, theirs.elements).allSatisfy { differInLastDigits($0, $1) } }
        if ours == theirs { return true }
        guard let mine = ours.number, let other = theirs.number, mine.isFinite, other.isFinite,
            max(ours.text.count, theirs.text.count) > 15
        else { return false }
        return (mine - other).magnitude <= 4 * max(mine.ulp, other.ulp)
    }

    /// Whether two results have the same members, and numbers that are equal when rounded to 17 decimal places.
    static func agreeInSeventeenDecimals(_ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        func agree(_ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
            guard ours.type == theirs.type, ours.elements.count == theirs.elements.count else { return false }
            if ours.isAggregate, theirs.isAggregate { return zip(ours.elements, theirs.elements).allSatisfy { agree($0, $1) } }
            guard let mine = ours.number, let other = theirs.number else { return ours == theirs }
            return (mine - other).magnitude <= 1e-17 + other.ulp
        }
        return agree(ours, theirs)
    }

    private static func byName(_ reply: ReplyNode) -> [(name: [UInt8], place: ReplyNode)] {
        reply.elements.map { (name: $0.isAggregate ? $0.elements.first?.text ?? [] : $0.text, place: $0) }
            .sorted { $0.name.lexicographicallyPrecedes($1.name) }
    }
}

/// Compares what SORT returns.
enum SortRule {
    /// The order is unspecified for unsorted sets, and among equal weights with ALPHA.
    static func agrees(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        let words = step.words.map(\.lowercasedText)
        guard ours.elements.count == theirs.elements.count else { return false }
        guard let by = words.lastIndex(of: "by"), by + 1 < words.count else { return false }
        let isUnsorted = !words[by + 1].contains("*")
        guard isUnsorted || words.contains("alpha") else { return false }
        // Which elements fall within LIMIT depends on that order.
        return words.contains("limit") || ReplyRule.sorted(ours.elements) == ReplyRule.sorted(theirs.elements)
    }
}
