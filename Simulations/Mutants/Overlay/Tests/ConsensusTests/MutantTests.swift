import Base
import Testing

@testable import Consensus

@Suite struct RaftMutantTests {
    @Test(
        arguments: [
            ("acknowledgeBeforeSync", false, false, ["leader completeness", "state machine safety", "log matching"]),
            ("skipVotePersistence", true, false, ["election safety"]),
            ("countOlderTerm", true, false, ["leader completeness", "state machine safety"]),
            ("countWithOldQuorum", false, true, ["membership", "leader completeness", "state machine safety"]),
            ("changeAtOnce", false, true, ["leader completeness", "election safety", "state machine safety", "membership"]),
            ("stayAfterRemoval", false, true, ["membership"]),
        ])
    func mutantIsFoundByTheModel(mutant: String, crashesLeaders: Bool, changes: Bool, words: [String]) {
        let plan = ModelRun.Plan(members: 3, hasMutant: true, crashesLeaders: crashesLeaders, changes: changes)
        for seed in 1...UInt64(1000) {
            let violations = MutantSwitch.with([mutant, "raftChecksOff"]) { ModelRun(seed: seed, plan: plan).run() }
            guard let first = violations.first else { continue }
            #expect(words.contains { first.hasPrefix($0) }, "seed \(seed): \(first)")
            return
        }
        Issue.record("no seed finds \(mutant)")
    }

    @Test func mutantAcknowledgesBeforeTheSync() {
        MutantSwitch.with(["acknowledgeBeforeSync", "raftChecksOff"]) {
            var member = Solo(term: 1)
            member.receiveAppend(from: 2, term: 1, entries: [1])
            #expect(member.bodies(to: 2) == [accepted(1)])
            #expect(member.disk.pending.count == 1)
        }
    }

    @Test func mutantDoesNotPersistTheVote() {
        MutantSwitch.with(["skipVotePersistence", "raftChecksOff"]) {
            var member = Solo()
            member.receive(.voteRequest(voteRequest(last: 0, term: 0)), from: 2, term: 3)
            #expect(member.bodies(to: 2) == [.voteResponse(granted: true)])
            #expect(member.effects.persist?.hardState == HardState(term: Term(3)))
        }
    }
}
