import Base
import Testing

@testable import Database

@Suite struct DatabaseMutantTests {
    /// Reading the state back detects a value that is marked as one form and written as another.
    @Test func mutantEmptyChunkFailsTheReadBack() throws {
        let subject = TestMachine()
        let push = ["RPUSH", "jobs", String(repeating: "x", count: 9000)]
        MutantSwitch.with(["keepEmptyChunk"]) { _ = subject.run(push) }
        #expect(throws: StateMachine.ReadBackError.self) { _ = try subject.machine.readBack() }
        subject.run(["DEL", "jobs"])
        subject.run(push)
        #expect(try subject.machine.readBack().forms.contains(.chunkOfOneLargeElement))
    }
}
