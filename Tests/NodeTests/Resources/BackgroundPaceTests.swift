import Base
import Testing

@testable import Node
@testable import TestSupport

@Suite struct BackgroundPaceTests {
    private func pace(_ rate: Int) -> BackgroundPace {
        var options = StateFileOptions()
        options.busyBytesPerSecond = rate
        return BackgroundPace(options)
    }

    /// The bytes granted in one second, with a turn every `microseconds`.
    private func bytes(_ pace: inout BackgroundPace, every microseconds: UInt64) -> Int {
        var now = Instant(nanoseconds: 1_000_000_000)
        let end = now + .milliseconds(1000)
        var total = 0
        _ = pace.slice(now: now)
        while now < end {
            now = now + .microseconds(microseconds)
            pace.noteWork(now)
            total += pace.slice(now: now)
        }
        return total
    }

    @Test(arguments: [7, 50, 130, 400])
    func aBusyNodeKeepsToTheConfiguredRate(every microseconds: UInt64) {
        for rate in [1 << 20, 10_000_000, 32 << 20] {
            var pace = pace(rate)
            let total = bytes(&pace, every: microseconds)
            #expect(total > rate * 97 / 100 && total < rate * 107 / 100, "\(rate): \(total)")
        }
    }

    @Test func aLargeStateRaisesTheRateToBoundTheDuration() {
        var pace = pace(1 << 20)
        expectEqual(pace.duration(stateBytes: 5 << 20), .milliseconds(5_000))
        expectEqual(pace.duration(stateBytes: 1 << 40), .milliseconds(60_000))
        pace.begin(stateBytes: 600 << 20)
        let total = bytes(&pace, every: 100)
        #expect(total > 9 << 20 && total < 11 << 20)
        pace.begin(stateBytes: 1000)
        #expect(bytes(&pace, every: 100) < 2 << 20)
    }

    @Test func anIdleNodeTakesLargeSlicesAndABusyOneWaits() {
        let options = StateFileOptions()
        var pace = BackgroundPace(options)
        var now = Instant(nanoseconds: 1_000_000_000)
        #expect(pace.slice(now: now) == options.idleTurnBytes && pace.nextSlice == now)
        pace.noteWork(now)
        now = now + .microseconds(10)
        #expect(pace.slice(now: now) == 0 && pace.nextSlice > now && pace.isBusy)
        // A long turn doesn't increase the slice size.
        now = now + .milliseconds(4)
        expectEqual(pace.slice(now: now), options.busyTurnBytes)
        // The slice grows with the idle time, which may be caused by a pause of another node.
        now = now + .milliseconds(10)
        #expect(pace.slice(now: now) == 2 * options.busyTurnBytes && pace.isBusy)
        now = now + .milliseconds(35)
        #expect(pace.slice(now: now) == options.idleTurnBytes && pace.isBusy)
        now = now + .milliseconds(1)
        #expect(pace.slice(now: now) == options.idleTurnBytes && !pace.isBusy)
    }
}
