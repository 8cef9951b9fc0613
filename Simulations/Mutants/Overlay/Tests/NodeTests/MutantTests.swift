import Base
import Storage
import Testing

@testable import NodeTestSupport
@testable import TestSupport

extension FileReadBackTests {
    @Test func mutantWithoutReadBackLosesItsState() throws {
        try MutantSwitch.with(["trustUnread"]) {
            let cluster = try crashAfterCorruptStateFiles()
            #expect(throws: StorageError.self) { try cluster.start(cluster.machines[0]) }
        }
    }
}

/// The simulator needs hundreds of seeds for these mutants, or doesn't find them. A test of the node finds each one at once.
@Suite struct RareMutantTests {
    private func expectFailure(with mutant: String, _ test: () throws -> Void) {
        MutantSwitch.with([mutant]) { withKnownIssue { try test() } }
    }

    @Test func mutantWithoutResendingIsFound() {
        expectFailure(with: "sameLeaderNoResend") { try ProposerTests().theSameLeaderGetsTheUnappliedCommandsAgainInANewTerm() }
    }

    @Test func mutantThatIgnoresARefusedClaimIsFound() {
        expectFailure(with: "refusedClaimCounts") { try BlockedClientsTests().aClientWhoseElementWasRequeuedIsClosedWithoutIt() }
    }

    @Test func mutantsOfShardsAreFound() {
        expectFailure(with: "watchesOutliveTransaction") { try CrossShardTests().watchCoversAllItsShards(origin: 0) }
        expectFailure(with: "parkedSurvivesNewState") { try CrossShardTests().stateFileEndsTheWaitForAParkedCommand() }
        expectFailure(with: "minorityOfShardRestored") {
            try ShardSnapshotTests().unreachableNodesAreNotAwaitedButEveryShardNeedsAQuorum()
        }
    }

    @Test func mutantThatKeepsPartitionedSubscribersIsFound() {
        expectFailure(with: "partitionedSubscribersStay") {
            try ResumableSubscriptionTests().aPartitionedNodeDisconnectsItsSubscribers(0)
        }
    }
}
