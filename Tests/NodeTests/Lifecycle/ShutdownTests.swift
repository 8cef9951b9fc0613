import Base
import Consensus
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import StorageTestSupport
@testable import TestSupport

@Suite struct ShutdownTests {
    private let bench: Bench
    private let shutdown: Shutdown

    init() throws {
        bench = try Bench()
        shutdown = bench.components.shutdown
        bench.recordReplies()
        bench.disk.log.append(incarnation: bench.context.incarnation)
        bench.completeLogWrites()
    }

    /// Gives the shutdown the turns that it needs to seal the log; returns whether the node exits.
    private func exits() -> Bool {
        for _ in 0..<2 {
            shutdown.afterProposing()
            bench.completeLogWrites()
        }
        return bench.context.effects.exit == 0
    }

    @Test func anIdleNodeSealsItsLogBeforeItClosesItsClientsAndExits() {
        let connection = bench.connect()
        shutdown.begin()
        shutdown.afterProposing()
        shutdown.afterProposing()
        #expect(bench.clients.isDispatchSuspended && !bench.disk.log.isIdle)
        #expect(bench.context.effects.exit == nil && !connection.isClosing)
        #expect(exits() && bench.context.effects.closeClients.map(\.afterOutput) == [true])
    }

    @Test func aCommandInFlightIsAnsweredFirst() {
        bench.follow()
        bench.submit("SET k v")
        bench.proposer.sendToLeader()
        shutdown.begin()
        #expect(!exits())
        bench.commit(bench.proposer.queue.batches[0].bytes)
        bench.components.applier.applyCommitted()
        #expect(exits() && bench.sink.replies == ["+OK\r\n"])
    }

    @Test func aSlowReaderDelaysTheExitByTwoSecondsAtMost() {
        bench.clients.markSlow(bench.connect())
        shutdown.begin()
        bench.pass(milliseconds: 1_999)
        #expect(!exits())
        bench.pass(milliseconds: 1)
        #expect(exits())
    }

    @Test func aLeaderWaitsForItsSuccessor() {
        bench.link(to: 1)
        bench.lead()
        shutdown.begin()
        #expect(bench.context.effects.log.contains { $0.message.hasPrefix("transferring leadership") })
        #expect(!exits())
        bench.follow()
        #expect(exits())
    }

    @Test func aDamagedLogGetsMoreTimeAndAStateFileWithoutPause() {
        let store: StateFileStore = bench.components.replication.store
        store.noteLogDamage("a checksum is wrong")
        store.pause(for: .milliseconds(60_000))
        shutdown.begin()
        #expect(!store.isPaused)
        bench.pass(milliseconds: 7_999)
        #expect(!exits())
        bench.pass(milliseconds: 1)
        #expect(exits() && bench.context.effects.log.contains { $0.message.hasPrefix("stopping without a state file") })
    }
}
