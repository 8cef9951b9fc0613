import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct DivergedLeaderTests {
    /// Followers resend only for a new term or link, so their clients would wait forever for a dropped batch.
    @Test(arguments: [false, true]) func aLeaderThatResyncsInItsTermProposesEachWaitingBatchOnce(ledBefore: Bool) throws {
        let bench = try Bench()
        bench.lead()
        bench.submit("INCR n")
        if ledBefore { bench.proposer.sendToLeader() }
        bench.replica.beginResync()
        bench.replica.noteDivergence("its digest differs")
        bench.proposer.sendToLeader()
        let batch = try bench.batch("INCR n", incarnation: 1, first: 1)
        (wireIntegers(bench.replica.raft.term.rawValue) + batch).withView { _ = ForwardedBatch($0).map { bench.entries.add($0) } }

        bench.replica.replaceMachine(with: bench.replica.machine)
        bench.proposer.sendToLeader()
        bench.entries.propose(isLeading: bench.proposer.sendsToItself)
        expectEqual(Int(bench.context.statistics.entryBytesProposed), CommandBatch.payloadHeaderBytes + 2 * batch.count)
    }
}
