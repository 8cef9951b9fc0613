import Base
import Differential
import Testing

/// A subject that runs its commands with one mutant active, so that its peer in the same process stays correct.
private final class MutatedSubject: Subject {
    private let subject = DirectSubject()
    private let mutant: String

    init(_ mutant: String) { self.mutant = mutant }

    func begin(_ sequence: CommandSequence) throws(SubjectError) { try subject.begin(sequence) }
    func pause() throws(SubjectError) { try subject.pause() }
    func run(_ steps: [Step]) throws(SubjectError) -> [[UInt8]] {
        try MutantSwitch.with([mutant]) { () throws(SubjectError) in try subject.run(steps) }
    }
}

@Suite struct DifferentialMutantTests {
    @Test(arguments: ["keepEmptyChunk", "mergeBackwards"])
    func mutantOfListsIsFound(mutant: String) throws {
        let run = PairRun(coracle: MutatedSubject(mutant), peer: DirectSubject(salt: 0x1234_5678))
        let found = try (0..<100).first { try run.run(CommandSequence(SequenceOptions(), number: $0)).mismatch != nil }
        #expect(found != nil, "\(mutant) is not found by 100 sequences")
    }
}
