import Base

/// Restores each side's DUMP payload on the other. Redis's payload must give Coracle's value, and so must Coracle's payload
/// after a round trip through Redis.
struct CrossRestore {
    let coracle: any Subject
    /// It has already finished the sequence.
    let peer: any Subject
    /// The key that was dumped.
    let source: Word

    // The hash tag keeps both keys in one shard.
    private let restored: Word = "{kvdiff}restored".word
    private let original: Word = "{kvdiff}original".word

    /// Describes what is wrong; nil on success.
    func problem(_ ours: ReplyNode, _ theirs: ReplyNode, _ comparison: inout ReplyComparison) throws(SubjectError) -> String? {
        guard !ours.isError, !ours.isNull, !theirs.isNull else { return nil }
        let roundTrip: [[UInt8]] = try peer.run([restore(ours.text), Step(["dump".word, restored])])
        if roundTrip[0] != "+OK\r\n".word { return "Redis rejected Coracle's DUMP payload: \(roundTrip[0].literal)" }
        guard let returned = ReplyNode(roundTrip[1]) else { return "Redis failed to DUMP the restored key" }
        defer { _ = try? coracle.run([Step(["del".word, restored, original])]) }
        // Nothing of Redis's own history is in the payload that it has only passed on.
        var strict: ReplyComparison = ReplyComparison(peer: comparison.peer)
        if let problem = try problem(restoring: returned.text, &strict) {
            return "Coracle's own payload, after a round trip through Redis, \(problem)"
        }
        return try problem(restoring: theirs.text, &comparison).map { "Redis's DUMP payload \($0)" }
    }

    private func restore(_ payload: Word) -> Step { Step(["restore".word, restored, "0".word, payload, "replace".word]) }

    private func problem(restoring payload: Word, _ comparison: inout ReplyComparison) throws(SubjectError) -> String? {
        let replies: [[UInt8]] = try coracle.run([
            restore(payload), Step(["copy".word, source, original, "replace".word]), Step(["persist".word, original]),
            Step(["debug".word, "digest-value".word, restored, original]), Step(["type".word, restored]),
        ])
        if replies[0] != "+OK\r\n".word { return "was rejected: \(replies[0].literal)" }
        guard let digests = ReplyNode(replies[3])?.elements, digests.count == 2 else { return "has no digest" }
        if digests[0] == digests[1] { return nil }
        // The values may differ only as the replies of the two servers may.
        let reads: [(Word) -> Step] = try reads(ofType: ReplyNode(replies[4])?.text.lowercasedText ?? "")
        var isExplained: Bool = false
        for read in reads {
            let both: [ReplyNode] = try coracle.run([read(original), read(restored)]).compactMap { ReplyNode($0) }
            guard both.count == 2 else { return "can't be read" }
            let value: ReplyNode = withActiveTimes(of: both[0], in: both[1], &comparison)
            guard comparison.agrees(read(source), both[0], value) else {
                return "gives\n\(both[1].description)\ninstead of\n\(both[0].description)"
            }
            if both[0] != both[1] { isExplained = true }
        }
        return isExplained ? nil : "gives a value with another digest"
    }

    /// The commands that show all of a value, for the types in which a difference can be legal.
    private func reads(ofType type: String) throws(SubjectError) -> [(Word) -> Step] {
        switch type {
        case "string": return [{ Step(["get".word, $0]) }]
        case "zset": return [ReplyRule.Elements.scores.query]
        case "stream": return [{ Step(["xinfo".word, "stream".word, $0] + Step("full count 0").words) }]
        case "hash":
            let fields: [Word] = ReplyNode(try coracle.run([Step(["hkeys".word, original])])[0])?.elements.map(\.text) ?? []
            return [
                ReplyRule.Elements.pairs.query,
                { Step(["hpexpiretime".word, $0, "fields".word, "\(fields.count)".word] + fields) },
            ]
        default: return []
        }
    }

    /// Puts the original `active-time` into each restored consumer that has its `seen-time` instead.
    private func withActiveTimes(of original: ReplyNode, in restored: ReplyNode, _ comparison: inout ReplyComparison) -> ReplyNode
    {
        guard original.hasSameShape(as: restored) else { return restored }
        var result: ReplyNode = restored
        for index in restored.elements.indices {
            let (old, new): (ReplyNode, ReplyNode) = (original.elements[index], restored.elements[index])
            let isActiveTime: Bool = index % 2 == 1 && restored.elements[index - 1].text == "active-time".word
            let isReplaced: Bool = isActiveTime && old != new && new == restored["seen-time"]
            result.elements[index] =
                comparison.tolerates(.restoredActiveTime, if: isReplaced) ? old : withActiveTimes(of: old, in: new, &comparison)
        }
        return result
    }
}
