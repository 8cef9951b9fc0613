import Base
import Client
import Database
import Testing

@testable import Administration
@testable import TestSupport

@Suite struct PatienceTests {
    /// The second at which a limit of 60 s ends.
    private func end(_ progress: (UInt64) -> [String]) -> UInt64? {
        let start = Instant(nanoseconds: 0)
        var patience = Patience(.milliseconds(60_000), now: start)
        return (UInt64(0)..<5000).first { second in
            patience.isExhausted(now: start + .milliseconds(second * 1000)) { progress(second) }
        }
    }

    @Test func theLimitCountsFromTheLastProgress() {
        expectEqual(end { _ in [] }, 60)
        expectEqual(end { ["\(min($0, 3000))"] }, 3060)
        expectEqual(end { $0 < 600 ? ["\($0)"] : [] }, 660)
    }

}
