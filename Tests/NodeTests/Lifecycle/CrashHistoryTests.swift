import Base
import Testing

@testable import Node
@testable import TestSupport

@Suite struct CrashHistoryTests {
    private func time(_ seconds: Int64) -> WallTime { WallTime(microseconds: (1_800_000_000 + seconds) * 1_000_000) }

    private func withHistory(_ body: (CrashHistory) -> Void) {
        var file: [UInt64] = Array(repeating: 0, count: ApplyMarker.byteCount / 8)
        file.withUnsafeMutableBytes { memory in
            if let start = memory.baseAddress { body(ApplyMarker(memory: start).crashHistory) }
        }
    }

    @Test func gracefulRestartsAreNoCrashes() {
        withHistory { history in
            for second in Int64(0)..<5 {
                history.noteStart(at: time(second))
                history.noteShutdown()
            }
            history.noteStart(at: time(5))
            expectEqual(history.recentCrashes(at: time(5)), 0)
        }
    }

    @Test func aCrashCountsForTenMinutes() {
        withHistory { history in
            for second: Int64 in [0, 10, 20, 30] { history.noteStart(at: time(second)) }
            let seconds: [Int64] = [29, 610, 611, 631, -86_400]
            expectEqual(seconds.map { history.recentCrashes(at: time($0)) }, [3, 3, 2, 0, 0])
        }
    }

    @Test func theNewestCrashesAreKept() {
        withHistory { history in
            for second in Int64(0)...200 { history.noteStart(at: time(second)) }
            expectEqual([time(200), time(800)].map(history.recentCrashes), [CrashHistory.crashesMax, 1])
        }
    }
}
