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
}
