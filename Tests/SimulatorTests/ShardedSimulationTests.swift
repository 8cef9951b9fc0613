import Base
import Database
import Testing

@testable import Simulator
@testable import TestSupport

@Suite struct ShardedSimulationTests {
    private func options(_ seed: UInt64) -> RunOptions { .sharded(seed: seed, duration: .milliseconds(800)) }

    @Test(.long, arguments: [1, 2, 3] as [UInt64]) func shardedSeedPassesAllChecks(seed: UInt64) {
        let report = options(seed).run()
        #expect(report.violation == nil, "\(report.summary)")
        #expect(report.statistics.acknowledged > 0 && report.statistics.applicationReplies > 0)
    }

    @Test(.long) func sameShardedSeedGivesTheSameTrace() {
        let (first, second) = (options(4).run(), options(4).run())
        expectEqual(first.hash, second.hash)
        expectEqual(first.statistics, second.statistics)
    }

    @Test(.long) func rulesAreSetAndChangedInShardedSeeds() {
        let drawn: [RunOptions] = (1...100).map { RunOptions.sharded(seed: $0, duration: .milliseconds(2_500)) }.filter {
            !$0.rules.isEmpty && !$0.corruptsReplicas && !$0.omittedFeatures.contains(RuleChangeApplication.name)
        }
        let reports: [RunReport] = drawn.prefix(4).map { $0.run() }
        expectEqual(reports.filter { $0.violation != nil }.map(\.summary), [])
        #expect(reports.contains { $0.statistics.ruleChanges > 0 })
    }

    @Test(.long) func shardsServeAgainWhileALeadersLinkStaysBroken() throws {
        let drawn: RunOptions? = (1...1_000).lazy.map { RunOptions.sharded(seed: $0, shardCount: 2) }.first { $0.cutsLeaderLink }
        let report: RunReport = try #require(drawn).run()
        #expect(report.violation == nil, "\(report.summary)")
    }

    @Test func onlyShardedSeedsDrawRules() {
        let seeds: ClosedRange<UInt64> = 1...60
        #expect(seeds.allSatisfy { RunOptions(seed: $0).rules.isEmpty })
        #expect((20...55).contains(seeds.count { !options($0).rules.isEmpty }))
    }

    @Test(arguments: [
        ("other", "all"), ("a", "exact"), ("ab", "prefix"), ("a{x}", "all"), ("x{abc}", "abc"), ("abc", "abc"), ("", "empty"),
    ])
    func checkersFollowTheLongestRule(key: String, tag: String) {
        let rules: [PlacementRule] = [
            PlacementRule("a*", tag: "prefix"), PlacementRule("abc*", tag: nil), PlacementRule("a", tag: "exact"),
            PlacementRule("*", tag: "all"), PlacementRule("", tag: "empty"),
        ]
        expectEqual(World.slot(of: Array(key.utf8), rules), World.slot(of: Array(tag.utf8)))
        expectEqual(Array(key.utf8).withView(PlacementRules(rules).slot), World.slot(of: Array(tag.utf8)))
    }

    /// A KV.ONCE is answered at once. After `hours`, a read sees a second copy of its token, and a day later the run ends.
    @Test(arguments: [(2, 25, true), (2, 23, false), (1, 25, false)] as [(Int, UInt64, Bool)])
    func onceRepeatsOnlyAfterItsIDIsForgotten(attempts: Int, hours: UInt64, isAllowed: Bool) {
        var now = Instant(nanoseconds: 0)
        var history = ListHistory { now }
        let once = history.invoke([.append(list: 0, token: "a")], connection: nil)
        for _ in 0..<attempts { history.noteAttempt(once) }
        history.complete(once, [.append(list: 0, token: "a", length: 1)])
        now = now + .milliseconds(hours * 3_600_000)
        history.complete(history.invoke([], connection: 1), [.length(list: 0, 2)])
        now = now + .milliseconds(24 * 3_600_000)
        var kind: Violation.Kind?
        do { try history.check(final: [["a", "a"]], slack: .milliseconds(1)) } catch { kind = error.kind }
        expectEqual(kind, isAllowed ? nil : .exactlyOnce)
    }
}
