import Base
import Database
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct CommitDelayTests {
    private let bench: Bench

    init() throws {
        bench = try Bench()
        bench.lead()
    }

    private var now: Instant { bench.context.now.instant }
    private func pass(_ microseconds: UInt64) { bench.context.now.instant = now + .microseconds(microseconds) }

    /// Ends a turn with new commands, each from another client unless one is given. Returns whether an entry was proposed.
    @discardableResult private func turn(commands: Int = 0, of client: UInt64? = nil) -> Bool {
        let before = bench.context.statistics.entriesProposed
        for _ in 0..<commands {
            CommandBatch.appendItem(
                database: 0, connection: client ?? bench.proposer.queue.nextNumber, arguments: bench.command("INCR n").1,
                to: bench.proposer.queue.openBuffer)
            bench.proposer.itemAdded()
        }
        bench.proposer.sendToLeader()
        bench.entries.propose(isLeading: true)
        bench.drainRaft()
        return bench.context.statistics.entriesProposed > before
    }

    /// Replicates an entry while other commands queue. Returns whether those are proposed at once afterwards.
    @discardableResult private func replicate(_ commands: Int, queued: Int, microseconds: UInt64 = 600) -> Bool {
        #expect(turn(commands: commands))
        #expect(!turn(commands: queued))
        pass(microseconds)
        bench.acknowledgeLog()
        return turn()
    }

    @Test func anEntryWaitsForAlmostHalfOfTheOutstandingCommands() {
        #expect(!replicate(37, queued: 3))
        #expect(!turn(commands: 14) && bench.entries.isHeldBack && !bench.entries.canRelease)
        #expect(turn(commands: 1))
        expectEqual(bench.entries.activeDeadline, .never)
    }

    /// With a target relative to the previous entry, each entry could be smaller than the one before.
    @Test func theTargetOutlastsSmallerEntriesAndThenDecays() throws {
        #expect(replicate(55, queued: 45))
        let sizes: [Int] = try (0..<200).map { _ in
            pass(600)
            turn(commands: 1)
            bench.acknowledgeLog()
            return turn() ? 1 : try #require((2...100).first { _ in turn(commands: 1) })
        }
        expectEqual(sizes.prefix(4), [44, 43, 42, 42])
        #expect(sizes == sizes.sorted(by: >) && sizes.last == 1)
    }

    @Test func eachBurstDelaysOnlyOneEntry() {
        for _ in 0..<3 {
            #expect(!replicate(1000, queued: 10))
            pass(500)
            #expect(turn())
            #expect(!turn(commands: 10))
            pass(600)
            bench.acknowledgeLog()
            #expect(turn())
            pass(600)
            bench.acknowledgeLog()
            turn()
        }
    }

    @Test(arguments: [(60, 120), (200, 400), (5000, 500)] as [(UInt64, UInt64)])
    func theDelayIsTwoRoundTripsUpToItsLimit(roundTrip: UInt64, delay: UInt64) {
        #expect(!replicate(8, queued: 1, microseconds: roundTrip))
        expectEqual(bench.entries.activeDeadline, now + .microseconds(delay))
        pass(delay - 1)
        #expect(!turn())
        pass(1)
        #expect(turn())
    }

    @Test func nothingWaitsAfterASmallEntry() { #expect(replicate(7, queued: 1)) }

    @Test func clientsThatTakeTurnsDoNotWait() {
        for commands in [100, 50, 1] { replicate(commands, queued: 0) }
        expectEqual(bench.context.statistics.entriesProposed, 3)
    }

    /// Client 0 stands for an internal command.
    @Test func theRestOfASingleClientsPipelineDoesNotWait() {
        #expect(turn(commands: 80, of: 1))
        #expect(!turn(commands: 1, of: 0))
        #expect(!turn(commands: 20, of: 1))
        pass(600)
        bench.acknowledgeLog()
        #expect(turn())
    }

    @Test func theFirstClientToReturnWaitsForTheOthers() {
        #expect(replicate(1, queued: 20))
        pass(600)
        bench.acknowledgeLog()
        turn()
        #expect(!turn(commands: 1))
    }

    @Test func forwardedCommandsCount() throws {
        #expect(!replicate(9, queued: 5))
        let frame = try wireIntegers(bench.replica.raft.term.rawValue) + bench.batch("INCR n")
        frame.withView { _ = ForwardedBatch($0).map { bench.entries.add($0) } }
        #expect(turn())
    }

    @Test func zeroTurnsTheDelayOff() {
        _ = bench.context.configuration.start("commit-delay-us", "0")
        #expect(replicate(20, queued: 1))
    }

    @Test func aNewTermStartsWithoutADelay() {
        #expect(!replicate(20, queued: 1))
        bench.entries.leaderChanged()
        #expect(turn(commands: 1))
    }
}
