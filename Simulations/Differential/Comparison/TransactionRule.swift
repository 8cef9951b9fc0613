/// Compares the replies to a transaction: exactly up to EXEC, and each result by the rule of its command.
enum TransactionRule {
    static func agrees(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode) -> Bool {
        guard ours.elements.dropLast() == theirs.elements.dropLast(), let mine = ours.elements.last,
            let other = theirs.elements.last, mine.isAggregate, other.isAggregate, mine.elements.count == other.elements.count
        else { return false }
        return zip(step.commands.dropFirst(), zip(mine.elements, other.elements)).allSatisfy { command, replies in
            let found: KnownDifference.Case = .init(step: command, ours: replies.0, theirs: replies.1, before: nil)
            return replies.0 == replies.1 || ShapeTable.rule(of: command).agrees(command, replies.0, replies.1)
                || KnownDifference.explain(found, peer: nil)?.endsSequence == false
        }
    }

    /// Removes the differences of a newer server from its reply, by putting Coracle's results in their place.
    ///
    /// - Returns: those differences. The results after one that ends the sequence can't be compared.
    static func align(_ theirs: inout ReplyNode, with ours: ReplyNode, _ step: Step, peer: NewerPeer) -> [KnownDifference] {
        guard let mine = ours.elements.last?.elements, let other = theirs.elements.last?.elements, mine.count == other.count
        else { return [] }
        var differences: [KnownDifference] = []
        for (index, command) in zip(mine.indices, step.commands.dropFirst()) where mine[index] != other[index] {
            let found: KnownDifference.Case = .init(step: command, ours: mine[index], theirs: other[index], before: nil)
            guard let known = KnownDifference.explain(found, peer: peer), known.peers.contains(peer) else { continue }
            theirs.elements[theirs.elements.count - 1].elements[index] = mine[index]
            differences.append(known)
        }
        return differences
    }
}
