import Base
import Testing

@testable import Simulator
@testable import TestSupport

struct LoadPacerTests {
    private let start = Instant(nanoseconds: 1_000_000_000)

    @Test func loadIsLightUntilHalfOfTheExcessIsGone() {
        var pacer = LoadPacer(at: start)
        let steps: [(events: Int, after: UInt64, pause: UInt64)] = [
            (10_000, 0, 5), (12_000, 1_000, 5), (12_001, 1_000, 100), (13_001, 4_000, 100), (13_002, 4_001, 5),
            (18_002, 4_001, 5),
        ]
        for step in steps {
            let pause = pacer.pause(.milliseconds(5), events: step.events, at: start + .milliseconds(step.after))
            expectEqual(pause, .milliseconds(step.pause))
        }
    }

    @Test func lightLoadKeepsClientsActiveAndNeverSpeedsThemUp() {
        var pacer = LoadPacer(at: start)
        let pauses = [60, 500].map { pacer.pause(.milliseconds($0), events: 20_000, at: start) }
        expectEqual(pauses, [.milliseconds(400), .milliseconds(500)])
    }
}
