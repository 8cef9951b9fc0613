import Base
import Database
import Differential
import Forms
import Testing

@testable import TestSupport

/// Compares two state machines. They make different random choices, so the comparison rules are tested without Redis.
@Suite struct RunTests {
    private func pair() -> PairRun { PairRun(coracle: DirectSubject(), peer: DirectSubject(salt: 0x1234_5678)) }

    @Test(.long) func machinesWithDifferentSeedsAgree() throws {
        let run = pair()
        for number in 0..<150 {
            let outcome = try run.run(CommandSequence(SequenceOptions(), number: number))
            #expect(outcome.mismatch == nil, "sequence \(number)")
            #expect(outcome.compared == 201 || outcome.endedEarly || outcome.mismatch != nil)
        }
    }

    /// The injected bug reports lengths above three as one too small. The shrunk sequence has only the commands that build the
    /// collection, each adding at least one element, and one command that reads the length.
    @Test func injectedBugIsDetectedAndShrunk() throws {
        let run = pair()
        run.injectedBug = InjectedBug.lengths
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
            expectEqual(last.name, mismatch.name)
            try expectEqual(run.run(short).mismatch, last)
            let report = MismatchReport(title: "it", original: sequence, shortest: short, mismatch: last).lines
            #expect(report.contains("  Coracle replies:") && report.contains("    " + short.steps[0].line))
        }
        #expect(found >= 5)
    }

    /// If all scripts failed, the comparison would test nothing.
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

    /// The generated sequences reach the encodings that a long run is required to cover.
    @Test(.long) func sequencesCoverTheValueEncodings() throws {
        let subject = DirectSubject()
        var forms = FormCounts(without: UnreachableForms.of(SequenceOptions()))
        for number in 0..<400 {
            let sequence = CommandSequence(SequenceOptions(), number: number)
            try subject.begin(sequence)
            let replies = try subject.run(sequence.steps)
            expectEqual(replies.last, "+OK\r\n".word, "sequence \(number)")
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
            expectEqual(one.digest, two.digest)
        }
    }
}
