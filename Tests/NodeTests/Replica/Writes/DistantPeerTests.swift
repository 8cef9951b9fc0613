import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct DistantPeerTests {
    private let bench: Bench

    init() throws {
        bench = try Bench()
        bench.link(to: 1)
        bench.link(to: 3)
        bench.lead()
        bench.replica.settleRoundTrips()
        bench.pass(milliseconds: 20)
        bench.components.replication.time.set(bench.context.now)
    }

    /// Delivers the clock fields of three keepalives from each peer, which return this time of the bench.
    private func receiveClocks(returning returned: UInt64) throws {
        let fields: [UInt8] = wireIntegers(UInt64(bench.context.now.wall.microseconds), 5, returned)
        for node: UInt32 in [1, 1, 1, 3, 3, 3] {
            let link: PeerLink = try #require(bench.transport.openLink(to: NodeID(node)))
            let peer: Peer = try #require(bench.transport[NodeID(node)])
            fields.withView { bytes in
                var reader: ByteReader = ByteReader(bytes)
                bench.components.replication.time.receiveClock(&reader, of: peer, on: link)
            }
        }
    }

    /// Ends a turn with new commands of different clients. Returns whether an entry was proposed.
    private func turn(commands: Int) -> Bool {
        let before: UInt64 = bench.context.statistics.entriesProposed
        for _ in 0..<commands {
            CommandBatch.appendItem(
                database: 0, connection: bench.proposer.queue.nextNumber, arguments: bench.command("INCR n").1,
                to: bench.proposer.queue.openBuffer)
            bench.proposer.itemAdded()
        }
        bench.replica.tickIfDue()
        bench.proposer.sendToLeader()
        bench.entries.propose(isLeading: true)
        bench.drainRaft()
        return bench.context.statistics.entriesProposed > before
    }

    @Test func aKeepaliveThatReturnsNoTimeMeasuresNothing() throws {
        try receiveClocks(returning: 0)
        #expect(!bench.replica.needsDistantVoter)
    }

    @Test func entriesOverlapWithoutACommitDelay() throws {
        try receiveClocks(returning: bench.context.now.instant.nanoseconds - 8_000_000)
        #expect(bench.replica.needsDistantVoter)
        #expect(turn(commands: 37))
        #expect(!turn(commands: 3))
        expectEqual(bench.replica.activeDeadline, bench.context.now.instant + .microseconds(250))
        bench.context.now.instant = bench.replica.activeDeadline
        #expect(turn(commands: 0))
    }
}
