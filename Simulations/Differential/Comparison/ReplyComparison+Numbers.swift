import Base

// Scores, coordinates and the results of geo searches.
extension ReplyComparison {
    /// Whether two replies differ only in how they print the numbers of `commands`.
    mutating func numbersAgree(_ commands: [Step], _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        if ours == theirs { return true }
        guard ours.hasSameShape(as: theirs) else { return false }
        if ours.isAggregate { return zip(ours.elements, theirs.elements).allSatisfy { numbersAgree(commands, $0, $1) } }
        guard let mine = ours.printedNumber, let other = theirs.printedNumber else { return false }
        if allows("negative-zero", in: commands, if: ours.text == "0".word && theirs.text == "-0".word) { return true }
        let gap: Double = (mine - other).magnitude
        if allows("coordinate-text", in: commands, if: gap <= 1e-17 + other.ulp) { return true }
        if mine != other {
            // Only a stored distance shows all its digits.
            let isDistance: Bool = history.contains { $0.has("storedist") } && max(ours.text.count, theirs.text.count) > 15
            return allows("geo-last-digits", in: commands, if: isDistance && gap <= 4 * max(mine.ulp, other.ulp))
        }
        let isInteger: Bool = Int64(exactly: mine).map { $0.magnitude <= 1 << 62 && "\($0)".word == ours.text } ?? false
        guard mine != 0, isInteger || significantDigits(ours.text) <= significantDigits("\(mine)".word) else { return false }
        return allows("zscan-score-text", in: commands) || allows("double-text", in: commands)
            || tolerates(.newerDoubles, if: peer != nil)
    }

    private func significantDigits(_ text: Word) -> Int {
        let digits: Word = text.prefix { $0 != UInt8(ascii: "e") }.filter { (0x30...0x39).contains($0) }
        return digits.drop { $0 == 0x30 }.reversed().drop { $0 == 0x30 }.count
    }

    /// - Parameter distances: Coracle's reply to the same search with WITHDIST and without a limit.
    mutating func placesAgree(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode, distances: ReplyNode?) -> Bool {
        guard ours.isAggregate, ours.hasSameShape(as: theirs) else { return false }
        func name(_ place: ReplyNode) -> Word { place.elements.first?.text ?? place.text }
        let (mine, other): ([Word], [Word]) = (ours.elements.map(name), theirs.elements.map(name))
        guard Set(mine).count == mine.count else { return false }
        for (member, place) in zip(mine, ours.elements) {
            if let index = other.firstIndex(of: member), !numbersAgree([step], place, theirs.elements[index]) { return false }
        }
        if mine == other { return true }
        let hasSameMembers: Bool = Set(mine) == Set(other)
        guard ["asc", "desc", "count"].contains(where: step.has) else { return tolerates(.placeOrder, if: hasSameMembers) }
        func distance(_ member: Word) -> Word? {
            distances?.elements.first { name($0) == member }?.elements.dropFirst().first?.text
        }
        guard zip(mine, other).allSatisfy({ $0 == $1 || distance($0) != nil && distance($0) == distance($1) }) else {
            return false
        }
        return hasSameMembers ? tolerates(.equalDistances) : allows("geo-ties", in: [step], if: step.has("count"))
    }
}

extension ReplyNode {
    /// The value of a text that a server may have printed. A member such as `01` or `+1` has none.
    fileprivate var printedNumber: Double? {
        let digits: ArraySlice<UInt8> = text.drop { $0 == UInt8(ascii: "-") }
        guard let first = digits.first, (0x30...0x39).contains(first) else { return nil }
        return first != 0x30 || digits.count == 1 || digits.starts(with: "0.".utf8) ? number : nil
    }
}
