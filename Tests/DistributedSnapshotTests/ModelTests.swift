import Base
import Foundation
import Testing

@testable import DistributedSnapshot
@testable import TestSupport

/// Random histories: every cut is consistent, and deliberate violations of the algorithm are detected.
///
/// `CORACLE_MODEL_SEEDS=first:last CORACLE_LONG_TESTS=1 swift test --filter DistributedSnapshotTests` runs other seeds than the
/// default few hundred.
@Suite struct ModelTests {
    private var seeds: ClosedRange<UInt64> {
        let words = ProcessInfo.processInfo.environment["CORACLE_MODEL_SEEDS"]?.split(separator: ":") ?? []
        guard words.count == 2, let first = UInt64(words[0]), let last = UInt64(words[1]), first <= last else { return 1...200 }
        return first...last
    }

    @Test(.long, arguments: [(3, true, false), (5, true, false), (2, true, false), (3, false, false), (4, true, true)])
    func everyCutIsConsistent(nodes: Int, crashes: Bool, losesMarkers: Bool) {
        var outcomes: [SnapshotOutcome: Int] = [:]
        var strict = 0
        var inFlight: UInt64 = 0
        var lost: UInt64 = 0
        for seed in seeds {
            let run = CutRun(seed: seed, plan: .init(nodes: nodes, losesMarkers: losesMarkers, crashes: crashes))
            let violations = run.run()
            expectEqual(violations, [], "seed \(seed), \(nodes) nodes")
            if !violations.isEmpty { return }
            for manifest in run.cluster.manifests {
                outcomes[manifest.outcome, default: 0] += 1
                strict += manifest.isStrict ? 1 : 0
                for channel in manifest.channels {
                    inFlight += channel.inFlight
                    lost += channel.lost ?? 0
                }
            }
        }
        // The histories must cover the interesting cases.
        #expect(outcomes[.complete, default: 0] > 100)
        #expect(strict > 50 && inFlight > 100)
        if crashes { #expect(outcomes[.partial, default: 0] > 20 && lost > 10) }
    }

    @Test func theSameSeedGivesTheSameHistory() {
        for seed in 1...UInt64(5) {
            let one = CutRun(seed: seed, plan: .init())
            let other = CutRun(seed: seed, plan: .init())
            expectEqual(one.run(), other.run())
            expectEqual(one.cluster.manifests, other.cluster.manifests)
        }
    }
}
