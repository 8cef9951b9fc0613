import Base
import Testing

@testable import Node
@testable import NodeTestSupport
@testable import TestSupport

/// How much of a thread background work gets, in a model of the event loop.
@Suite struct BackgroundPaceTests {
    /// Runs for a second. Clients send `commands` every `period`, or as soon as possible, and a turn with them takes `turn`.
    /// Times are in microseconds, and a byte of background work takes 8 ns.
    private func run(
        commands: UInt64, turn: UInt64, period: UInt64 = 0, rate: Int = 1 << 30, debt: Double = 0, logWrites: [UInt64] = []
    )
        -> (percent: Int, longest: Int)
    {
        var options = StateFileOptions()
        options.busyBytesPerSecond = rate
        var pace = BackgroundPace(options, isTimed: true)
        var now = Instant(nanoseconds: 0)
        for time in logWrites { pace.noteLogWrite(.microseconds(time), now: now) }
        var arrival: Instant = now
        var (total, longest): (UInt64, UInt64) = (0, 0)
        while now.nanoseconds < 1_000_000_000 {
            let hasCommands: Bool = now >= arrival
            if hasCommands { (arrival, now) = (now + .microseconds(period), now + .microseconds(turn)) }
            pace.noteTurn(work: hasCommands ? commands : 0, now: now)
            let slice: BackgroundPace.Slice = pace.slice(debt: debt)
            let time: UInt64 = min(UInt64(slice.bytes) * 8, max(slice.time?.rawValue ?? .max, UInt64(options.busyTurnBytes) * 8))
            pace.charge(Nanoseconds(time))
            (total, longest) = (total + time, max(longest, time))
            now = max(now + Nanoseconds(time + 1), min(arrival, pace.nextSlice))
        }
        return (Int(total / 10_000_000), Int(longest / 1000))
    }

    @Test func aLightClientLeavesNearlyAllOfTheTimeAtAnyRate() {
        let (percent, longest) = run(commands: 1, turn: 20, period: 5_000, rate: 65_536)
        #expect(percent >= 95 && longest <= 1_100)
    }

    @Test(arguments: [200, 20_000]) func aBusyThreadGivesAShareThatGrowsWithTheDebt(turn: Int) {
        for (debt, share): (Double, Int) in [(0, 20), (0.5, 35), (1, 50), (9, 50)] {
            let (percent, longest) = run(commands: 50, turn: UInt64(turn), debt: debt)
            #expect(abs(percent - share) <= 3 && longest <= turn + 60, "debt \(debt)")
        }
    }

    @Test func theRateAppliesInShortPausesButNotToDebt() {
        expectEqual(run(commands: 50, turn: 100, period: 1_000, rate: 8 << 20).percent, 6)
        #expect(run(commands: 50, turn: 100, period: 1_000, rate: 8 << 20, debt: 1).percent >= 40)
    }

    @Test func aSteadyLoadIsPacedInItsPausesToo() {
        // The rate allows 6 %, and recognizing the load takes 0.15 s.
        #expect(run(commands: 12, turn: 50, period: 1_000, rate: 8 << 20).percent <= 21)
        #expect(run(commands: 12, turn: 50, period: 5_000, rate: 8 << 20).percent >= 90)
    }

    @Test func aStalledLogWriteSlowsTheWorkDownWhileThereAreClients() {
        func percent(period: UInt64, _ logWrites: [UInt64]) -> Int {
            run(commands: 1, turn: 20, period: period, rate: 8 << 20, logWrites: logWrites).percent
        }
        #expect(percent(period: 5_000, [300, 300, 90_000]) <= 7)
        #expect(percent(period: 5_000, [300, 300, 9_000]) >= 95)
        #expect(percent(period: 2_000_000, [300, 300, 90_000]) >= 89)
    }

    @Test func theThrottleHoldsInProportionToTheLogsGrowthUpToALimit() {
        var throttle = WriteThrottle()
        let holds: [UInt64?] = [(7_000, 0), (11_000, 0), (11_000, 1), (1 << 30, 1)].map { (bytes: Int, milliseconds: UInt64) in
            throttle.limit(logBytes: bytes, fileBytes: 0, now: Instant(nanoseconds: milliseconds * 1_000_000))
            return throttle.holdsUntil.map { $0.nanoseconds / 1_000_000 }
        }
        expectEqual(holds, [nil, 1, nil, 251])
    }

    /// The file stays behind for 10 s, and a client writes whenever the throttle lets it.
    @Test func theThrottleIsStricterWhileASlowFileAdvances() {
        func megabytes(entryBytes: Int, advancesUntil: Int) -> Int {
            var throttle = WriteThrottle()
            var logBytes: Int = 0
            for time in 0..<10_000 {
                let now = Instant(nanoseconds: UInt64(time) * 1_000_000)
                throttle.limit(logBytes: logBytes, fileBytes: min(time, advancesUntil), now: now)
                if throttle.holdsUntil == nil { logBytes += entryBytes }
            }
            return logBytes / 1_000_000
        }
        expectEqual(megabytes(entryBytes: 100_000, advancesUntil: .max), 2)
        expectEqual(megabytes(entryBytes: 4_000_000, advancesUntil: .max), 40)
        #expect(megabytes(entryBytes: 100_000, advancesUntil: 100) >= 30)
    }

    @Test func digestRoundsTakeAtMostTwoPercent() {
        for (dataBytes, measuredSeconds, costSeconds): (Int, UInt64, UInt64) in [(50_000_000_000, 0, 400), (0, 30, 30)] {
            let start = Instant(nanoseconds: 0)
            let check = DigestCheck(id: NodeID(1), interval: .milliseconds(600_000), now: start)
            check.noteComputing(.milliseconds(measuredSeconds * 1000))
            let isDue: [Bool] = [50, 100].map { (factor: UInt64) in
                check.takeDueRound(now: start + .milliseconds(factor * costSeconds * 1000), changes: 1, dataBytes: dataBytes)
            }
            expectEqual(isDue, [false, true])
        }
    }

    @Test func aReplayMayTakeAsLongAsSavingTheState() {
        var replay = ReplayCost(StateFileOptions())
        replay.add(.milliseconds(45_000))
        replay.saved(through: .milliseconds(15_000), cost: PassCost(time: .milliseconds(40_000), dataBytes: 4 << 30))
        expectEqual([4 << 30, 2 << 30].map { (bytes: Int) in replay.isDue(dataBytes: bytes) }, [false, true])
        expectEqual([1 << 30, 1 << 20].map { replay.isWorthSavingAtExit(dataBytes: $0) }, [false, true])
    }
}
