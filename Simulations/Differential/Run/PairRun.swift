import Base
import Commands
import Database
import RESP

/// The first reply of a sequence that differs without a known reason.
package struct Mismatch: Sendable, Equatable {
    /// The step's index.
    package var index: Int
    /// The step as a redis-cli line.
    package var line: String
    /// The command's name. A shrunk sequence shows the same difference only if the same command differs.
    package var name: String
    package var ours: String
    package var theirs: String
    /// What is wrong, if the replies do not make it obvious.
    package var note = ""
}

/// The result of running one sequence.
package struct PairOutcome: Sendable {
    package var mismatch: Mismatch?
    /// How often each known difference occurred.
    package var differences: [String: Int] = [:]
    /// Whether a known difference ended the sequence before its end.
    package var endedEarly = false
    /// Steps whose replies were compared.
    package var compared = 0
}

/// Runs sequences on two subjects and compares their replies.
package final class PairRun {
    private let coracle: any Subject
    private let peer: any Subject
    private let newerPeer: NewerPeer?
    /// Alters Coracle's replies, to prove that the comparison detects it.
    package var injectedBug: (@Sendable (Step, [UInt8]) -> [UInt8])?

    package init(coracle: any Subject, peer: any Subject, newerPeer: NewerPeer? = nil) {
        self.coracle = coracle
        self.newerPeer = newerPeer
        self.peer = peer
    }

    /// The result of one step.
    private enum Answer {
        case reply([UInt8])
        case scan(FullScan)
    }

    /// Runs the whole sequence on the peer (Redis) and then on Coracle. After a random pop, Coracle's data is adjusted to match
    /// the peer's.
    package func run(_ sequence: CommandSequence) throws(SubjectError) -> PairOutcome {
        try peer.begin(sequence)
        let theirs = try peerAnswers(sequence.steps)
        try coracle.begin(sequence)
        var outcome = PairOutcome()
        var begin = 0
        while begin < sequence.steps.count, outcome.mismatch == nil, !outcome.endedEarly {
            let batch = Batch(sequence.steps[begin...])
            if batch.isEmpty {
                try runAlone(begin, sequence.steps[begin], theirs[begin], &outcome)
                begin += 1
            } else {
                try run(batch, theirs, &outcome)
                begin = batch.end
            }
        }
        return outcome
    }

    /// Steps that are pipelined together, with the queries that some of them need beforehand.
    private struct Batch {
        /// The commands to send.
        var sent: [Step] = []
        /// For each step: its index in the sequence, its position in `sent`, and whether a query precedes it.
        var positions: [(index: Int, position: Int, hasQuery: Bool)] = []
        /// The index of the first step after the batch.
        var end: Int
        var isEmpty: Bool { positions.isEmpty }

        /// Takes steps until one must run alone. A random pop or a pause also ends the batch, as its last step.
        init(_ steps: ArraySlice<Step>) {
            end = steps.startIndex
            while end < steps.endIndex {
                let step = steps[end]
                let rule = ShapeTable.rule(of: step)
                if rule.mustRunAlone { return }
                let query = PairRun.query(step, rule)
                if let query { sent.append(query) }
                positions.append((end, sent.count, query != nil))
                sent.append(step)
                end += 1
                if rule == .pop || step.pauses { return }
            }
        }
    }

    private func run(_ batch: Batch, _ theirs: [Answer], _ outcome: inout PairOutcome) throws(SubjectError) {
        let replies = try coracle.run(batch.sent)
        for (index, position, hasQuery) in batch.positions where outcome.mismatch == nil && !outcome.endedEarly {
            let step = batch.sent[position]
            let before = hasQuery ? ReplyNode(replies[position - 1]) : nil
            let reply = withInjectedBug(step, replies[position])
            compare(index, step, .reply(reply), theirs[index], before, &outcome)
            if ShapeTable.rule(of: step) == .pop, outcome.mismatch == nil, case .reply(let theirs) = theirs[index] {
                try reconcilePop(step, reply, theirs)
            }
        }
        if batch.sent[batch.sent.count - 1].pauses { try coracle.pause() }
    }

    private func withInjectedBug(_ step: Step, _ reply: [UInt8]) -> [UInt8] { injectedBug.map { $0(step, reply) } ?? reply }

    /// The end of the steps that can be pipelined: before one that must run alone, or after a pause.
    private static func batchEnd(_ steps: [Step], _ begin: Int, _ mustRunAlone: (Step) -> Bool) -> Int {
        var end = begin
        while end < steps.count, !mustRunAlone(steps[end]) {
            end += 1
            if steps[end - 1].pauses { break }
        }
        return end
    }

    // MARK: the peer

    private func peerAnswers(_ steps: [Step]) throws(SubjectError) -> [Answer] {
        var answers: [Answer] = []
        var begin = 0
        while begin < steps.count {
            let end = PairRun.batchEnd(steps, begin) {
                $0.isReload || $0.name == "dbsize" || PairRun.isScan($0) || PairRun.consumerCreation(for: $0) != nil
            }
            if end > begin {
                for reply in try peer.run(Array(steps[begin..<end])) { answers.append(.reply(reply)) }
                if steps[end - 1].pauses { try peer.pause() }
                begin = end
                continue
            }
            if steps[begin].isReload {
                answers.append(.reply("+OK\r\n".word))
            } else if PairRun.isScan(steps[begin]) {
                answers.append(.scan(try PairRun.scan(steps[begin], peer)))
            } else if let consumer = PairRun.consumerCreation(for: steps[begin]) {
                // Redis 7.2 always creates the consumer, but 7.0 only if there is something to deliver.
                let reply = try peer.run([steps[begin]])[0]
                answers.append(.reply(reply))
                if ReplyNode(reply)?.isError == false { _ = try peer.run(consumer) }
            } else {
                // Redis's DBSIZE counts expired keys that are not removed yet. KEYS leaves them out.
                let replies = try peer.run([ReplyRule.Elements.keys.query([]), steps[begin]])
                let isCount = ReplyNode(replies[1])?.integer != nil
                answers.append(.reply(isCount ? ":\(ReplyNode(replies[0])?.elements.count ?? 0)\r\n".word : replies[1]))
            }
            begin += 1
        }
        return answers
    }

    /// The commands that create a command's consumer in all the streams that it names; nil for commands without a consumer.
    private static func consumerCreation(for step: Step) -> [Step]? {
        let words = step.words
        func create(_ key: Word, _ group: Word, _ consumer: Word) -> Step {
            Step(["xgroup".word, "createconsumer".word, key, group, consumer])
        }
        switch step.name {
        case "xclaim", "xautoclaim": return words.count > 3 ? [create(words[1], words[2], words[3])] : nil
        case "xreadgroup":
            let names = words.map(\.lowercasedText)
            guard let group = names.firstIndex(of: "group"), group + 2 < words.count,
                let streams = names.firstIndex(of: "streams")
            else { return nil }
            let keys = words[(streams + 1)...].prefix((words.count - streams - 1) / 2)
            return keys.map { create($0, words[group + 1], words[group + 2]) }
        default: return nil
        }
    }

    // MARK: steps that need extra queries

    /// The query to send to Coracle before a step, if checking its reply needs the earlier state.
    private static func query(_ step: Step, _ rule: ReplyRule) -> Step? {
        switch rule {
        case .randomKey: return ReplyRule.Elements.keys.query([])
        case .choice(let elements, _): return step.words.count > 1 ? elements.query(step.words[1]) : nil
        case .pop: return step.words.count > 1 ? ReplyRule.Elements.members.query(step.words[1]) : nil
        default: break
        }
        if KnownDifference.isLexical(step) {
            let position = step.name == "zrangestore" ? 2 : 1
            return step.words.count > position ? ReplyRule.Elements.scores.query(step.words[position]) : nil
        }
        if step.name == "object", step.words.count == 3 { return Step(["type".word, step.words[2]]) }
        if step.name == "bitcount" || step.name == "bitpos", step.words.count > 2 { return Step(["type".word, step.words[1]]) }
        return nil
    }

    /// Runs a scan or a DUMP.
    private func runAlone(_ index: Int, _ step: Step, _ theirs: Answer, _ outcome: inout PairOutcome) throws(SubjectError) {
        if PairRun.isScan(step) { return compare(index, step, .scan(try PairRun.scan(step, coracle)), theirs, nil, &outcome) }
        let reply = withInjectedBug(step, try coracle.run([step])[0])
        compare(index, step, .reply(reply), theirs, nil, &outcome)
        if outcome.mismatch == nil, case .reply(let theirs) = theirs, let problem = try crossRestore(step, reply, theirs) {
            outcome.mismatch = Mismatch(
                index: index, line: step.line, name: step.mismatchName, ours: reply.literal, theirs: theirs.literal, note: problem
            )
        }
        if step.pauses { try coracle.pause() }
    }

    /// Restores each side's DUMP payload on the other. Redis's payload must give Coracle's value, and so must Coracle's payload
    /// after a round trip through Redis. Returns nil on success. The peer has already finished the sequence.
    private func crossRestore(_ step: Step, _ ours: [UInt8], _ theirs: [UInt8]) throws(SubjectError) -> String? {
        guard let ours = ReplyNode(ours), let theirs = ReplyNode(theirs), !ours.isError, !ours.isNull, !theirs.isNull else {
            return nil
        }
        // The hash tag keeps both copies in one shard.
        let key = "{kvdiff}moved".word
        func restore(_ payload: Word) -> Step { Step(["restore".word, key, "0".word, payload, "replace".word]) }
        let roundTrip = try peer.run([restore(ours.text), Step(["dump".word, key])])
        if roundTrip[0] != "+OK\r\n".word { return "Redis rejected Coracle's DUMP payload: \(roundTrip[0].literal)" }
        guard let returned = ReplyNode(roundTrip[1]) else { return "Redis failed to DUMP the restored key" }
        defer { _ = try? coracle.run([Step(["del".word, key]), Step(["del".word, key + key])]) }
        for (payload, origin) in [
            (theirs.text, "Redis's DUMP payload"), (returned.text, "its own payload after a round trip through Redis"),
        ] {
            let copy = Step(["copy".word, step.words[1], key + key, "replace".word])
            let same = Step(["debug".word, "digest-value".word, key, key + key])
            let replies = try coracle.run([
                restore(payload), copy, Step(["persist".word, key + key]), same, Step(["type".word, key]),
            ])
            if replies[0] != "+OK\r\n".word { return "Coracle rejected \(origin): \(replies[0].literal)" }
            // Streams contain times, and a HyperLogLog's header caches its last count.
            if replies[4] == "+stream\r\n".word || ours.text.dropFirst(2).starts(with: "HYLL".word) || ours.text.count > 2000 {
                continue
            }
            // Each side computed the expiry times of hash fields from its own clock.
            if payload == theirs.text, PairRun.hasFieldExpiryTimes(payload) { continue }
            guard let digests = ReplyNode(replies[3])?.elements, digests.count == 2 else {
                return "DEBUG DIGEST-VALUE did not return two digests"
            }
            if digests[0] != digests[1] { return "Coracle restored a different value from \(origin)" }
        }
        return nil
    }

    /// Whether a DUMP payload has one of the two RDB types for a hash with field TTLs.
    private static func hasFieldExpiryTimes(_ payload: Word) -> Bool { payload.first == 24 || payload.first == 25 }

    /// Makes Coracle's set match the peer's after SPOP: puts back Coracle's choice and removes the peer's.
    private func reconcilePop(_ step: Step, _ ours: [UInt8], _ theirs: [UInt8]) throws(SubjectError) {
        guard ours != theirs, let ours = ReplyNode(ours), let theirs = ReplyNode(theirs) else { return }
        let mine = ours.isAggregate ? ours.elements.map(\.text) : [ours.text]
        let taken = theirs.isAggregate ? theirs.elements.map(\.text) : [theirs.text]
        if Set(mine) == Set(taken) { return }
        _ = try coracle.run([Step(["sadd".word, step.words[1]] + mine), Step(["srem".word, step.words[1]] + taken)])
    }

    private static func isScan(_ step: Step) -> Bool {
        if case .scan = ShapeTable.rule(of: step) { true } else { false }
    }

    /// Whether a scan starts at cursor 0.
    private static func startsAtCursorZero(_ step: Step) -> Bool {
        let position = step.name == "scan" ? 1 : 2
        return position < step.words.count && step.words[position] == "0".word
    }

    /// Follows a scan from its cursor to the end.
    private static func scan(_ step: Step, _ subject: any Subject) throws(SubjectError) -> FullScan {
        var scan = FullScan()
        var step = step
        let position = step.name == "scan" ? 1 : 2
        guard case .scan(let elements) = ShapeTable.rule(of: step) else { return scan }
        for _ in 0..<100_000 {
            guard let reply = ReplyNode(try subject.run([step])[0]) else {
                throw SubjectError("a scan returned an invalid RESP reply")
            }
            guard reply.isAggregate, reply.elements.count == 2 else {
                scan.failure = reply
                return scan
            }
            let found = reply.elements[1].elements
            if elements.isPaired && !step.words.contains(where: { ["novalues", "noscores"].contains($0.lowercasedText) }) {
                for pair in ReplyRule.pairs(found) { scan.found[pair[0]] = pair[1] }
            } else {
                for element in found { scan.found[element.text] = [] }
            }
            if reply.elements[0].text == "0".word || position >= step.words.count { return scan }
            step.words[position] = reply.elements[0].text
        }
        throw SubjectError("a scan did not finish: \(step.line)")
    }

    // MARK: comparison

    private func compare(
        _ index: Int, _ step: Step, _ ours: Answer, _ theirs: Answer, _ before: ReplyNode?, _ outcome: inout PairOutcome
    ) {
        outcome.compared += 1
        var note = ""
        switch (ours, theirs) {
        case (.scan(let mine), .scan(let other)):
            if case .scan(let elements) = ShapeTable.rule(of: step), mine.agrees(other, elements) { return }
            // From any cursor but 0, a scan's result depends on the layout of the hash tables.
            if mine.failure == nil, other.failure == nil, !PairRun.startsAtCursorZero(step) { return }
            if let failure = other.failure, let emptyReply = ReplyNode("*0\r\n".word),
                let known = KnownDifference.explain(
                    KnownDifference.Case(step: step, ours: emptyReply, theirs: failure, before: nil), peer: newerPeer)
            {
                outcome.differences[known.name, default: 0] += 1
                return
            }
            outcome.mismatch = Mismatch(
                index: index, line: step.line, name: step.mismatchName, ours: mine.description, theirs: other.description)
            return
        case (.reply(let mine), .reply(let other)):
            if mine == other && !KnownDifference.isLexical(step) { return }
            guard let ours = ReplyNode(mine), var theirs = ReplyNode(other) else {
                outcome.mismatch = Mismatch(
                    index: index, line: step.line, name: step.mismatchName, ours: mine.literal, theirs: other.literal,
                    note: "expected exactly one RESP reply")
                return
            }
            if step.isTransaction, let newerPeer {
                for known in TransactionRule.align(&theirs, with: ours, step, peer: newerPeer) {
                    outcome.differences[known.name, default: 0] += 1
                    if known.endsSequence { outcome.endedEarly = true }
                }
                if outcome.endedEarly { return }
            }
            let found = KnownDifference.Case(step: step, ours: ours, theirs: theirs, before: before)
            if mine != other || before?.isAggregate == true, let known = KnownDifference.explain(found, peer: newerPeer) {
                outcome.differences[known.name, default: 0] += 1
                outcome.endedEarly = known.endsSequence && !PairRun.onlyReads(step)
                return
            }
            if mine == other || agrees(step, ours, theirs, before, &note) { return }
            outcome.mismatch = Mismatch(
                index: index, line: step.line, name: step.mismatchName, ours: ours.description, theirs: theirs.description,
                note: note)
        default:
            outcome.mismatch = Mismatch(
                index: index, line: step.line, name: step.mismatchName, ours: "", theirs: "",
                note: "only one side ran the step as a scan"
            )
        }
    }

    private func agrees(_ step: Step, _ ours: ReplyNode, _ theirs: ReplyNode, _ before: ReplyNode?, _ note: inout String) -> Bool
    {
        let rule = ShapeTable.rule(of: step)
        guard let before, !ours.isError, !theirs.isError else { return rule.agrees(step, ours, theirs) }
        let choice: RandomChoice
        switch rule {
        case .randomKey: choice = RandomChoice(elements: .keys, option: nil, step: step, before: before)
        case .choice(let elements, let option):
            choice = RandomChoice(elements: elements, option: option, step: step, before: before)
        case .pop: choice = RandomChoice(elements: .members, option: nil, step: step, before: before)
        default: return rule.agrees(step, ours, theirs)
        }
        guard let problem = choice.problem(ours, theirs) else { return true }
        note = problem
        return false
    }

    /// Whether a command is certain to change no data.
    private static func onlyReads(_ step: Step) -> Bool {
        guard let name = step.words.first, let command = name.withView({ CommandTable.standard.find($0) }) else { return true }
        let writing = command.definition.readsWithout.map { "\($0)" }
        if !writing.isEmpty { return !step.words.contains { writing.contains($0.lowercasedText) } }
        return command.scope == .read
    }
}
