import Base
import Database
import Differential
import LongTests
import Testing

/// Two state machines against each other. They make other random choices, so the rules are exercised without a Redis.
@Suite struct RunTests {
    private func pair() -> PairRun { PairRun(coracle: DirectSubject(), peer: DirectSubject(salt: 0x1234_5678)) }

    @Test(.long) func twoMachinesWithOtherSeedsAgree() throws {
        let run = pair()
        for number in 0..<150 {
            let outcome = try run.run(CommandSequence(SequenceOptions(), number: number))
            #expect(outcome.mismatch == nil, "sequence \(number)")
            #expect(outcome.compared == 201 || outcome.endedEarly || outcome.mismatch != nil)
        }
    }

    /// The planted bug: a length above three that is one too small. It is found, and what is left shows it with the commands that make the
    /// collection, each with an element at least, and one that asks.
    @Test func aPlantedBugIsFoundAndShrunk() throws {
        let run = pair()
        run.plant = Plant.lengths
        var found = 0
        for number in 0..<20 {
            var options = SequenceOptions()
            options.family = ["hash", "list", "set", "sortedset"][number % 4]
            let sequence = CommandSequence(options, number: number)
            guard let mismatch = try run.run(sequence).mismatch else { continue }
            found += 1
            var shrinker = Shrinker { (try? run.run($0))?.mismatch }
            let (short, last) = shrinker.shrink(sequence, mismatch)
            #expect(short.steps.count <= 4 + 1, "sequence \(number): \(short.steps.map(\.line))")
            #expect(last.name == mismatch.name)
            #expect(try run.run(short).mismatch == last)
            let report = MismatchReport(title: "it", original: sequence, shortest: short, mismatch: last).lines
            #expect(report.contains("  Coracle replies:") && report.contains("    " + short.steps[0].line))
        }
        #expect(found >= 5)
    }

    /// Scripts that only failed would compare nothing.
    @Test func scriptsGetRepliesOfEveryKind() throws {
        var options = SequenceOptions()
        options.family = "script"
        let subject = DirectSubject()
        var (kinds, failed, all): (Set<UInt8>, Int, Int) = ([], 0, 0)
        for number in 0..<60 {
            let sequence = CommandSequence(options, number: number)
            try subject.begin(sequence)
            for (step, reply) in zip(sequence.steps, try subject.run(sequence.steps))
            where step.name.hasPrefix("eval") || step.name.hasPrefix("fcall") {
                kinds.formUnion((ReplyNode(reply)?.elements.map(\.type) ?? []) + reply.prefix(1))
                all += 1
                if reply.first == UInt8(ascii: "-") { failed += 1 }
            }
        }
        #expect(kinds.isSuperset(of: "+-:$*%~,#_(=".utf8), "\(kinds.map { UnicodeScalar($0) })")
        #expect(failed * 3 < all * 2, "\(failed) of \(all) failed")
    }

    /// The forms that a long run must have met are those that sequences do meet.
    @Test(.long) func sequencesMeetTheFormsOfValues() throws {
        let subject = DirectSubject()
        var forms = FormCounts(without: UnreachableForms.of(SequenceOptions()))
        for number in 0..<400 {
            let sequence = CommandSequence(SequenceOptions(), number: number)
            try subject.begin(sequence)
            let replies = try subject.run(sequence.steps)
            #expect(replies.last == "+OK\r\n".word, "sequence \(number)")
            forms.add(subject.forms)
        }
        #expect(forms.missing.count < 3, "\(forms.summary)")
    }

    @Test func theSameLogGivesTheSameState() throws {
        let one = DirectSubject()
        let two = DirectSubject()
        for number in 0..<20 {
            let sequence = CommandSequence(SequenceOptions(), number: number)
            for subject in [one, two] {
                try subject.begin(sequence)
                _ = try subject.run(sequence.steps)
                subject.checkInvariants()
            }
            #expect(one.digest == two.digest)
        }
    }
}
