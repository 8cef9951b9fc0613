import Base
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
    /// How often each tolerance applied.
    package var tolerances: [String: Int] = [:]
    /// Whether a known difference ended the sequence before its end.
    package var endedEarly = false
    /// Steps whose replies were compared.
    package var compared = 0

    fileprivate mutating func add(_ comparison: ReplyComparison) {
        for name in comparison.differences { differences[name, default: 0] += 1 }
        for name in comparison.tolerances { tolerances[name, default: 0] += 1 }
        if comparison.endsSequence { endedEarly = true }
    }
}

/// Runs sequences on two subjects and compares their replies.
package final class PairRun {
    private let coracle: any Subject
    private let peer: any Subject
    private let newerPeer: NewerPeer?
    /// Alters Coracle's replies, to prove that the comparison detects it.
    package var injectedBug: (@Sendable (Step, [UInt8]) -> [UInt8])?

    private let clock: () -> WallTime
    /// The sequence that is running, and when it began.
    private var steps: [Step] = []
    private var start: WallTime

    /// - Parameter clock: the clock of the subjects. By default it stands still, like that of a `DirectSubject`.
    package init(
        coracle: any Subject, peer: any Subject, newerPeer: NewerPeer? = nil,
        clock: @escaping () -> WallTime = { WallTime(microseconds: 0) }
    ) {
        self.coracle = coracle
        self.newerPeer = newerPeer
        self.peer = peer
        self.clock = clock
        start = clock()
    }

    /// The result of one step.
    private enum Answer {
        case reply([UInt8])
        case scan(FullScan)
    }

    /// Runs the whole sequence on the peer (Redis) and then on Coracle. After a random pop, Coracle's data is adjusted to match
    /// the peer's.
    package func run(_ sequence: CommandSequence) throws(SubjectError) -> PairOutcome {
        steps = sequence.steps
        start = clock()
        var outcome = PairOutcome()
        try peer.begin(sequence)
        let theirs = try peerAnswers(&outcome)
        try coracle.begin(sequence)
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
        /// For each step: its index in the sequence, its position in `sent`, and the queries that precede it.
        var positions: [(index: Int, position: Int, queries: Observed.Queries)] = []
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
                let queries = Observed.Queries(for: step, rule)
                sent += queries.steps
                positions.append((end, sent.count, queries))
                sent.append(step)
                end += 1
                if rule == .pop || step.pauses { return }
            }
        }
    }

    private func run(_ batch: Batch, _ theirs: [Answer], _ outcome: inout PairOutcome) throws(SubjectError) {
        let replies = try coracle.run(batch.sent)
        for (index, position, queries) in batch.positions where outcome.mismatch == nil && !outcome.endedEarly {
            let step = batch.sent[position]
            let before = queries.observed(replies[(position - queries.steps.count)..<position])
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

    private func peerAnswers(_ outcome: inout PairOutcome) throws(SubjectError) -> [Answer] {
        var answers: [Answer] = []
        var begin = 0
        while begin < steps.count {
            let end = PairRun.batchEnd(steps, begin) {
                $0.isReload || $0.name == "dbsize" || PairRun.isScan($0) || consumerCreation(for: $0) != nil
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
            } else if let consumer = consumerCreation(for: steps[begin]) {
                // Redis 7.2 always creates the consumer, but 7.0 only if there is something to deliver.
                let reply = try peer.run([steps[begin]])[0]
                answers.append(.reply(reply))
                if ReplyNode(reply)?.isError == false, try peer.run(consumer).contains(":1\r\n".word) {
                    outcome.differences["consumer-creation", default: 0] += 1
                }
            } else {
                // Redis's DBSIZE counts expired keys that are not removed yet. KEYS leaves them out.
                let replies = try peer.run([ReplyRule.Elements.keys.query([]), steps[begin]])
                let keys: Int = ReplyNode(replies[0])?.elements.count ?? 0
                let hasExpiredKeys: Bool = ReplyNode(replies[1])?.integer ?? 0 > keys
                if hasExpiredKeys { outcome.differences["dbsize-expired", default: 0] += 1 }
                answers.append(.reply(hasExpiredKeys ? ":\(keys)\r\n".word : replies[1]))
            }
            begin += 1
        }
        return answers
    }

    /// The commands that create a command's consumer in all the streams that it names; nil if the peer needs none.
    private func consumerCreation(for step: Step) -> [Step]? {
        guard newerPeer == nil else { return nil }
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

    /// Runs a scan or a DUMP.
    private func runAlone(_ index: Int, _ step: Step, _ theirs: Answer, _ outcome: inout PairOutcome) throws(SubjectError) {
        if PairRun.isScan(step) {
            return compare(index, step, .scan(try PairRun.scan(step, coracle)), theirs, Observed(), &outcome)
        }
        let reply = withInjectedBug(step, try coracle.run([step])[0])
        compare(index, step, .reply(reply), theirs, Observed(), &outcome)
        if outcome.mismatch == nil, case .reply(let theirs) = theirs, let mine = ReplyNode(reply), let other = ReplyNode(theirs),
            step.words.count > 1
        {
            var comparison: ReplyComparison = comparison(at: index)
            if let problem = try CrossRestore(coracle: coracle, peer: peer, source: step.words[1]).problem(
                mine, other, &comparison)
            {
                outcome.mismatch = mismatch(at: index, reply.literal, theirs.literal, problem)
            }
            outcome.add(comparison)
        }
        if step.pauses { try coracle.pause() }
    }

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

    private func comparison(at index: Int) -> ReplyComparison {
        // A `DirectSubject` lets up to twice the peer's pause pass. A consumer that polls has a `seen-time` up to 1 s behind.
        let elapsed: Int64 = (clock().microseconds - start.microseconds) / 1000
        return ReplyComparison(peer: newerPeer, history: steps[...index], slack: 2 * elapsed + 1000)
    }

    private func mismatch(at index: Int, _ ours: String, _ theirs: String, _ note: String = "") -> Mismatch {
        Mismatch(index: index, line: steps[index].line, name: steps[index].mismatchName, ours: ours, theirs: theirs, note: note)
    }

    private func compare(
        _ index: Int, _ step: Step, _ ours: Answer, _ theirs: Answer, _ before: Observed, _ outcome: inout PairOutcome
    ) {
        outcome.compared += 1
        switch (ours, theirs) {
        case (.scan(let mine), .scan(let other)):
            var comparison: ReplyComparison = comparison(at: index)
            if comparison.agrees(step, mine, other) { return outcome.add(comparison) }
            outcome.mismatch = mismatch(at: index, mine.description, other.description)
        case (.reply(let mine), .reply(let other)):
            if mine == other && !KnownDifference.isLexical(step) { return }
            guard let ours = ReplyNode(mine), let theirs = ReplyNode(other) else {
                outcome.mismatch = mismatch(at: index, mine.literal, other.literal, "expected exactly one RESP reply")
                return
            }
            var comparison: ReplyComparison = comparison(at: index)
            if comparison.agrees(step, ours, theirs, before: before) { return outcome.add(comparison) }
            outcome.mismatch = mismatch(at: index, ours.description, theirs.description, comparison.note)
        default: outcome.mismatch = mismatch(at: index, "", "", "only one side ran the step as a scan")
        }
    }
}
