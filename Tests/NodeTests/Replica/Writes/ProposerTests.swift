import Base
import Consensus
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct ProposerTests {
    private let bench: Bench

    init() throws {
        bench = try Bench()
        bench.recordReplies()
    }

    /// Takes the batches that were forwarded on a link: the term of each, and the number of its first command.
    private func receiveForwarded(on link: PeerLink) throws -> [[UInt64]] {
        var found: [[UInt64]] = []
        var consumed: Int = 0
        while let frame = try PeerFrame.decode(link.output.view, payloadLimit: PeerFrame.payloadBytesMax, consumed: &consumed) {
            var reader = ByteReader(frame.payload)
            let (term, header) = (reader.integer(UInt64.self), CommandBatch.batchHeader(&reader))
            expectEqual(frame.type, .proposals)
            found.append([try #require(term), try #require(header).first])
            link.output.consume(consumed)
        }
        return found
    }

    private func send(_ line: String) {
        bench.submit(line)
        bench.proposer.sendToLeader()
    }

    @Test func commandsWaitForALeaderAndAreSentOnce() throws {
        let link = bench.link(to: 1)
        send("SET a 1")
        #expect(link.output.isEmpty)
        bench.follow()
        send("SET b 2")
        try expectEqual(receiveForwarded(on: link), [[1, 1], [1, 2]])
        bench.proposer.sendToLeader()
        #expect(link.output.isEmpty)
    }

    @Test func aNewLinkGetsTheUnappliedCommandsAgain() throws {
        let link = bench.link(to: 1)
        bench.follow()
        send("SET a 1")
        link.output.removeAll()
        bench.proposer.linkChanged(to: NodeID(3))
        bench.proposer.sendToLeader()
        #expect(link.output.isEmpty)
        bench.proposer.linkChanged(to: NodeID(1))
        bench.proposer.sendToLeader()
        try expectEqual(receiveForwarded(on: link), [[1, 1]])
    }

    @Test func theSameLeaderGetsTheUnappliedCommandsAgainInANewTerm() throws {
        let link = bench.link(to: 1)
        bench.follow()
        send("SET a 1")
        link.output.removeAll()
        bench.follow()
        bench.proposer.sendToLeader()
        try expectEqual(receiveForwarded(on: link), [[2, 1]])
    }

    @Test func aNewLeaderGetsOnlyWhatIsNotApplied() throws {
        bench.link(to: 1)
        let link = bench.link(to: 3)
        bench.follow()
        send("SET a 1")
        send("SET b 2")
        bench.commit(bench.proposer.queue.batches[0].bytes)
        bench.components.applier.applyCommitted()
        bench.follow(3)
        bench.proposer.sendToLeader()
        try expectEqual(receiveForwarded(on: link), [[2, 2]])
    }

    @Test func aFullWindowHoldsBatchesBackUnlessTheyAreUrgent() throws {
        let bench = try Bench { $0.limits.proposalWindowBytes = 1 }
        let link = bench.link(to: 1)
        bench.follow()
        for line in ["SET a 1", "SET b 2"] {
            bench.submit(line)
            bench.proposer.sendToLeader()
        }
        try expectEqual(receiveForwarded(on: link), [[1, 1]])
        bench.proposer.bypassWindow()
        bench.proposer.sendToLeader()
        try expectEqual(receiveForwarded(on: link), [[1, 2]])
    }
}
