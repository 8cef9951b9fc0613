import Base
import Testing

import Administration
import Client

@testable import TestSupport

@Suite struct BenchTests {
    @Test func fixedRateRequestsAreDueInGroups() {
        for rate in [1.0, 3, 999, 1000, 1001, 12_345, 1e6] {
            let start = Instant(nanoseconds: 5)
            let pace = Pace(requestsPerSecond: rate, start: start)
            expectEqual(pace.due(at: start), 0)
            #expect(abs(Double(pace.due(at: start + .milliseconds(10_000))) - rate * 10) <= 1)
            var last = start
            for request in 0..<UInt64(50) {
                let time = pace.time(of: request)
                #expect(time >= last && pace.due(at: time) > request, "\(rate): request \(request)")
                // The request is not due any earlier.
                #expect(time < start + Pace.interval || pace.due(at: Instant(nanoseconds: time.nanoseconds - 1)) <= request)
                last = time
            }
        }
    }

    @Test func mediansAndRatios() {
        #expect(median([]) == 0 && median([3]) == 3 && median([1, 9, 2]) == 2 && median([4, 1, 2, 3]) == 2.5)
        func round(_ throughput: Double) -> RoundStatistics {
            RoundStatistics(requestsPerSecond: throughput, p50: throughput, p99: 1, p999: 1, max: 1)
        }
        let ratio = ThroughputRatio([round(90), round(80), round(100)], over: [round(100), round(100), round(80)])
        #expect(ratio?.median == 0.9 && ratio?.min == 0.8 && ratio?.max == 1.25)
        #expect(ThroughputRatio([], over: []) == nil)
        expectEqual(RoundStatistics.median([round(1), round(2), round(9)]), round(2))
    }

    @Test func numbersAreGrouped() {
        #expect(grouped(0) == "0" && grouped(999) == "999" && grouped(1000) == "1,000")
        #expect(grouped(1_234_567.8) == "1,234,568" && grouped(-123_456) == "-123,456")
        expectEqual(BenchText.row("a", ["1", "22"]), "a" + String(repeating: " ", count: 33) + "          1         22\n")
    }
}
