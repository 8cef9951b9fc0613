import Base
import Testing

@testable import Database
@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

@Suite struct MovePacerTests {
    /// A source whose keys all move, and that steps as soon as the pacer and its last commit allow.
    private struct Source {
        var pacer = MovePacer(limit: MoveBudget())
        var move = SlotMove(phase: .copying, isSource: true, id: 7, lastMessage: 1)
        var now = Instant(nanoseconds: 0) + .milliseconds(1000)
        var keyBytes = 100
        var largeKey: KeyInTransit?
        var commitTime = Nanoseconds.milliseconds(1)

        /// Returns nil if it must wait for the target.
        mutating func step(applied: UInt64? = nil) -> MoveBudget? {
            let due = pacer.nextStep(of: move, applied: applied ?? move.lastMessage, now: now)
            if due == .never { return nil }
            now = max(now, due)
            let budget = pacer.step(move, sending: largeKey, now: now)
            move.byteCount += UInt64(min(budget.visits, budget.bytes / keyBytes + 1) * keyBytes)
            move.lastMessage += 1
            now = now + commitTime
            return budget
        }
    }

    @Test(arguments: [(100, 500), (1000, 500), (3000, 1500), (20_000, 2048)])
    func stepsGrowWithTheCommitLatency(microseconds: UInt64, visits: Int) {
        var source = Source(commitTime: Nanoseconds(microseconds * 1000))
        for _ in 0..<100 { _ = source.step() }
        expectEqual(source.step()?.visits, visits)
        source.move.phase = .cleaning
        expectEqual(source.step()?.visits, min(2048, max(200, Int(microseconds) / 5)))
        source.move.phase = .frozen
        expectEqual(source.step()?.visits, 2048)
    }

    @Test(arguments: [1000, 100_000, 20_000_000] as [UInt64], [1, 10] as [UInt64])
    func rateIsReachedAndNotExceeded(rate: UInt64, commitMilliseconds: UInt64) {
        var source = Source(commitTime: Nanoseconds(commitMilliseconds * 1_000_000))
        source.move.rate = rate
        let end = source.now + .milliseconds(20_000)
        while source.now < end { _ = source.step() }
        #expect((rate * 19...rate * 21).contains(source.move.byteCount))
    }

    @Test func rateDoesNotDelayStepsThatSendNothing() {
        var source = Source()
        source.move.rate = 100_000
        let start = source.now
        for _ in 0..<1000 {
            _ = source.step()
            source.move.byteCount = 0
        }
        #expect(source.now - start < .milliseconds(1100))
    }

    @Test(arguments: [(1, 8), (100, 6), (1 << 20, 1)]) func dataInFlightIsLimited(keyBytes: Int, steps: UInt64) {
        var source = Source(keyBytes: keyBytes)
        #expect(source.step(applied: 0) == nil)
        for _ in 0..<20 { _ = source.step(applied: 1) }
        expectEqual(source.move.lastMessage - 1, steps)
        #expect(source.step() != nil)
    }

    @Test func stallDoesNotCauseALongStep() {
        var source = Source()
        for _ in 0..<10 { _ = source.step() }
        source.now = source.now + .milliseconds(100)
        #expect(source.step()?.visits == 515 && source.step()?.visits == 500)
    }

    @Test func anotherSourcesMoveMayHaveTheSameID() {
        var source = Source()
        let own = source.move
        source.move = SlotMove(phase: .cleaning, id: own.id, byteCount: 1000)
        _ = source.step()
        source.move = own
        expectEqual(source.step()?.visits, 500)
    }

    @Test func catchingUpWaitsForTheTarget() {
        var source = Source()
        _ = source.step()
        source.move.phase = .catchingUp
        #expect(source.step(applied: 1) == nil && source.step() != nil)
    }

    /// The key has 2 MB, which take 10 s at the rate limit.
    @Test(arguments: [0, 300_000, 5_000_000] as [UInt64], [1, 100] as [UInt64])
    func theCopyOvertakesAGrowingKey(bytesPerSecond: UInt64, commitMilliseconds: UInt64) {
        var source = Source(commitTime: Nanoseconds(commitMilliseconds * 1_000_000))
        source.largeKey = KeyInTransit(name: [0], memoryBytes: 2_000_000, isBusy: bytesPerSecond > 0)
        source.move.rate = 200_000
        let start = source.now
        var milliseconds: UInt64 = 0
        while milliseconds < 60_000 && source.move.byteCount < 2_000_000 + bytesPerSecond / 1000 * milliseconds {
            _ = source.step()
            milliseconds = (source.now - start).rawValue / 1_000_000
        }
        #expect((9_500..<30_000).contains(milliseconds))
        source.largeKey = nil
        let next = source.step()?.bytes ?? .max
        #expect(next <= 40_000, "the next key has the limit again")
    }

    @Test func stepsFollowTheShareOfTheThread() {
        var source = Source()
        source.pacer.share = 0.5
        _ = source.step()
        expectEqual(source.step()?.visits, 1250)
    }
}
