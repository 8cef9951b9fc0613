import Base
import Forms
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct DatabaseMutantTests {
    /// Reading the state back detects a value that is marked as one form and written as another.
    @Test func mutantEmptyChunkFailsTheReadBack() throws {
        let subject = LogDriver()
        let push = ["RPUSH", "jobs", String(repeating: "x", count: 9000)]
        MutantSwitch.with(["keepEmptyChunk"]) { _ = subject.call(push) }
        #expect(throws: StateMachine.ReadBackError.self) { _ = try subject.machine.readBack() }
        subject.call(["DEL", "jobs"])
        subject.call(push)
        #expect(try subject.machine.readBack().forms.contains(.chunkOfOneLargeElement))
    }
}

/// The simulator rarely finds these mutants. A test of the state machine finds each one at once.
@Suite struct RareShardMutantTests {
    private func expectFailure(with mutant: String, _ test: () throws -> Void) {
        MutantSwitch.with([mutant]) { withKnownIssue { try test() } }
    }

    @Test func mutantsOfLocksAreFound() {
        let tests = TwoPhaseCommitTests()
        expectFailure(with: "waiterIgnoresLock") { tests.blockedClientIsServedAfterTheUnlock(reloads: false) }
        expectFailure(with: "requeueIgnoresLock") { tests.elementIsRequeuedAfterTheUnlock(reloads: false) }
        expectFailure(with: "flushLocksNothing") { tests.flushLocksWholeShards() }
        expectFailure(with: "refusedCommandNotUndone") { tests.valuesAboveTheLimitLeaveEverythingUnchanged() }
    }

    @Test func mutantsOfMovesAreFound() {
        expectFailure(with: "gatheringDropsHiddenKey") { SlotMoveTests().gatheredCommandKeepsTheHiddenCopy() }
        expectFailure(with: "requeueStaysBehind") { SlotMoveTests().poppedElementFollowsItsKey() }
    }
}
