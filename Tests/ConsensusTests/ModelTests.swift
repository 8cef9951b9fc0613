import Base
import Foundation
import Testing

@testable import Consensus
@testable import TestSupport

/// Checks Raft's safety and liveness properties on random histories.
///
/// To run other seeds: `CORACLE_MODEL_SEEDS=first:last CORACLE_LONG_TESTS=1 swift test --filter ModelTests`.
@Suite struct ModelTests {
    private var seeds: ClosedRange<UInt64> {
        let words = ProcessInfo.processInfo.environment["CORACLE_MODEL_SEEDS"]?.split(separator: ":") ?? []
        guard words.count == 2, let first = UInt64(words[0]), let last = UInt64(words[1]), first <= last else { return 1...120 }
        return first...last
    }

    @Test(.long, arguments: [(3, false), (5, false), (3, true)])
    func randomHistoriesViolateNoInvariant(members: Int, crashesLeaders: Bool) {
        for seed in seeds {
            let violations = ModelRun(seed: seed, plan: .init(members: members, crashesLeaders: crashesLeaders)).run()
            expectEqual(violations, [], "seed \(seed), \(members) members, leader crashes \(crashesLeaders)")
            if !violations.isEmpty { return }
        }
    }

    /// Grows and shrinks the group between one and seven members, at random moments.
    @Test func randomMembershipChangesViolateNoInvariant() {
        var changed = 0
        // Half of the other histories also contain membership changes.
        let some = seeds.count > 120 ? seeds : 1...20
        for seed in some {
            let members = [1, 2, 3, 5][Int(seed % 4)]
            let run = ModelRun(seed: seed, plan: .init(members: members, crashesLeaders: seed % 5 == 0, changes: true))
            let violations = run.run()
            expectEqual(violations, [], "seed \(seed)")
            if !violations.isEmpty { return }
            changed += run.changed
        }
        #expect(changed > some.count * 3, "\(changed) changes")
    }

    @Test func theSameSeedGivesTheSameHistory() {
        for seed in 1...UInt64(5) {
            let one = ModelRun(seed: seed, plan: .init(members: 3))
            let other = ModelRun(seed: seed, plan: .init(members: 3))
            expectEqual(one.run(), other.run())
            expectEqual(one.trace, other.trace)
        }
    }
}
