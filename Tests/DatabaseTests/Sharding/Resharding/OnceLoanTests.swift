import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// The memory for KV.ONCE ids from another shard. The slot of the key `a` moves from shard 2 to shard 0, which has `b`.
@Suite struct OnceLoanTests {
    private let cluster: ThreeShards = ThreeShards.upgraded()
    private var source: ShardDriver { cluster[2] }
    private var target: ShardDriver { cluster[0] }
    private var storedBytes: Int { target.execution.storedBytes(of: .onceReplies) }

    private func setShare(_ bytes: Int) { OnceRetention(target.execution).setFallbackShare(bytes: bytes) }

    private func replies(_ ids: ClosedRange<Int>, _ key: String, in shard: ShardDriver) -> Set<String> {
        Set(ids.map { shard.run("kv.once \(key)\($0) incr {\(key)}\($0)") })
    }

    private func move() {
        let request: ShardRequest = .move(SlotSet([15495..<15496]), to: .first, rate: 0, pauseLimit: 1000)
        #expect(source.send(.internalCommand, request.words, from: nil, connection: 50).hasPrefix(":"))
        cluster.changeRules()
    }

    @Test func oldIDsOfBothShardsGoFirstAlsoWhenTheLoanEnds() {
        setShare(4_000)
        source.run("kv.set-parameter once-max-replies 30")
        _ = [replies(100...300, "a", in: source), replies(100...200, "b", in: target)]
        cluster.advance(milliseconds: 601_000)
        _ = [replies(10...39, "a", in: source), replies(10...12, "b", in: target)]
        move()
        expectEqual([replies(10...39, "a", in: target), replies(10...12, "b", in: target)], [[":1"], [":1"]])
        cluster.advance(milliseconds: 300_000)
        expectEqual([replies(10...29, "b", in: target), replies(10...39, "a", in: target)], [[":1"], [":1"]])
        cluster.advance(milliseconds: 376_000)
        // Without a node size, only a new id makes room.
        expectEqual(replies(30...30, "b", in: target), [":1"])
        OnceRetention(target.execution).makeRoom(steps: OnceRetention.stepsPerEntry)
        expectEqual(replies(13...30, "b", in: target), [":1"])
        #expect(storedBytes <= 4_000)
    }

    @Test func compactIDsInsideTheWindowStayAfterARestart() throws {
        setShare(4_000)
        source.run("kv.set-parameter once-max-replies 1")
        _ = [replies(100...400, "a", in: source), replies(10...29, "b", in: target)]
        move()
        let load: OnceLoad = OnceLoad(target.machine, at: target.now)
        try target.reload()
        setShare(4_000)
        expectEqual(OnceLoad(target.machine, at: target.now), load)
        expectEqual(replies(10...29, "b", in: target), [":1"])
        expectEqual(replies(100...400, "a", in: target), [":1", "-" + ErrorText.replyDropped])
    }

    @Test func aMoveThatOutgrowsTheLoanFailsWithoutALoss() {
        setShare(1_000)
        _ = [replies(10...49, "a", in: source), replies(10...14, "b", in: target)]
        move()
        expectLines([source.state.moves.move.failure], "shard 0 would need up to …")
        expectEqual([replies(10...49, "a", in: source), replies(10...14, "b", in: target)], [[":1"], [":1"]])
    }

    @Test func everyKeyWhoseTagChangesIsInASlotThatItsRulesName() {
        let patterns: [String] = ["a", "ab", "a*", "ab*", "*"]
        let rules: [PlacementRule] = patterns.flatMap { pattern in
            ["s", "t", nil].map { (tag: String?) in PlacementRule(pattern: Array(pattern.utf8), tag: tag.map { Array($0.utf8) }) }
        }
        var random: RandomGenerator = RandomGenerator(seed: 1)
        for _ in 0..<2_000 {
            let before: PlacementRules = PlacementRules(rules.filter { _ in random.next() % 6 == 0 })
            let after: PlacementRules = before.setting(
                rules.filter { _ in random.next() % 15 == 0 },
                removing: before.all.map(\.pattern).filter { _ in random.next() % 4 == 0 }, movesKeys: true)
            let left: SlotSet = after.slots(leftFrom: before)
            let missed: [String] = ["a", "ab", "abc", "ac", "x", "x{a}", "a{ab}", "a{x}"].filter { key in
                Array(key.utf8).withView { after.differs(from: before, for: $0) && !left.contains($0, before) }
            }
            expectEqual(missed, [])
        }
    }
}
