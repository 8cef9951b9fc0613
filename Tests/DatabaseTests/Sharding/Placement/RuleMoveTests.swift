import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Changes of the rules that move keys. The tag `b` belongs to shard 0, `c` to shard 1, and `a` to shard 2. A shard reloads its state
/// after each message and command.
@Suite struct RuleMoveTests {
    private let cluster = ThreeShards.upgraded(reloads: true)
    private let keys = (0..<12).map { "job:\($0)" } + ["x{job:1}"]

    private var failure: String { cluster[0].execution.ruleChange.failure }
    private var counts: [Int] { cluster.shards.map { $0.machine.keyCount(0) } }
    private var phases: [RuleChange.Phase] { cluster.shards.map(\.execution.ruleChange.phase) }
    private var mayWrite: Bool { phases.allSatisfy { [.finished, .preparing, .checking, .checked].contains($0) } }

    private func owner(of key: String) -> ShardDriver {
        cluster[Array(key.utf8).withView { cluster.slots.owner(of: $0, cluster.rules) }.rawValue]
    }

    private func expectNoCopies() { expectEqual(cluster.shards.map(\.machine.storedKeyCount), counts) }

    @Test func keysMoveTogetherAndApartUnderLoad() {
        var values = Dictionary(uniqueKeysWithValues: keys.map { ($0, 1) })
        for key in keys { cluster.run("incr \(key)") }
        let spread = counts
        #expect(!spread.contains(0))
        var turn = 0
        for (tag, expected) in [("a", [0, 0, 13]), ("c", [0, 13, 0]), (nil, spread)] {
            let before = (counts: counts, generation: cluster[0].execution.rulesGeneration)
            cluster.place("job:*", tag: tag)
            cluster.changeRules {
                for (number, shard) in cluster.shards.enumerated() {
                    expectEqual(
                        counts[number], (shard.execution.rulesGeneration == before.generation ? before.counts : expected)[number])
                }
                guard mayWrite, cluster[0].execution.rulesGeneration == before.generation else { return true }
                turn += 1
                values[keys[turn % 13]]? += 1
                expectEqual(cluster.run("incr \(keys[turn % 13])"), ":\(values[keys[turn % 13]] ?? 0)")
                return true
            }
            expectEqual([failure, "\(counts)"], ["", "\(expected)"])
            expectNoCopies()
            for key in keys { expectEqual(cluster.run("incrby \(key) 0"), ":\(values[key] ?? 0)") }
        }
    }

    /// Each of the other shards sends a long element in slices, and one of them to two targets.
    @Test func largeKeysOfSeveralSourcesArriveWithTheirChanges() {
        let long = String(repeating: "v", count: 1500)
        for key in keys.prefix(4) {
            cluster.run("rpush \(key) \(long)\(key) \(long)")
            cluster.run("expire \(key) 1000")
        }
        var pushes = 0
        for tag in ["c", nil] {
            let generation = cluster[0].execution.rulesGeneration
            var turn = 0
            cluster.place("job:*", tag: tag)
            cluster.changeRules {
                turn += 1
                guard turn % 16 == 0, turn < 64, mayWrite, cluster[0].execution.rulesGeneration == generation else { return true }
                pushes += 1
                for key in keys.prefix(4) { cluster.run("rpush \(key) \(pushes)") }
                return true
            }
            expectEqual(failure, "")
            expectNoCopies()
            for key in keys.prefix(4) {
                expectEqual(["llen \(key)", "ttl \(key)"].map { cluster.run($0) }, [":\(2 + pushes)", ":1000"])
                #expect(cluster.run("lindex \(key) 0").hasSuffix(long + key))
            }
        }
        #expect(pushes > 2)
    }

    @Test func onceIDsFollowKeysThatNoLongerExist() {
        cluster.set("once-max-replies", 2)
        let retries = keys.map { key in { self.owner(of: key).run("kv.once \(key) incr \(key)") } }
        for (key, retry) in zip(keys, retries) { expectEqual([retry(), cluster.run("del \(key)")], [":1", ":1"]) }
        for tag in ["a", "b", nil] {
            cluster.place("job:*", tag: tag)
            cluster.changeRules()
            expectEqual(failure, "")
            #expect(Set(retries.map { $0() }).isSubset(of: [":1", "-" + ErrorText.replyDropped]))
            expectEqual(counts, [0, 0, 0])
        }
    }

    @Test(arguments: [false, true]) func targetInheritsTheShorterWindowOfKVOnce(bySlot: Bool) {
        cluster[1].run("kv.set-parameter once-max-replies 1")
        for id in 1...2 { cluster[1].run("kv.once \(id) incr c") }
        cluster.advance(milliseconds: 5_000)
        if bySlot {
            let move = ShardRequest.move(SlotSet([7_365..<7_366]), to: .first, rate: 0, pauseLimit: 1_000)
            cluster[1].send(.internalCommand, move.words, from: nil, connection: 50)
        } else {
            cluster.place("c", tag: "b")
        }
        cluster.changeRules()
        expectEqual(cluster[0].run("get c"), "$1|2")
        expectEqual(OnceRetention(cluster[0].execution).replySeconds(at: cluster[0].now), 5)
    }

    @Test(arguments: [RuleChange.Phase.preparing, .checking, .checked, .holding])
    func abortLeavesTheKeysInPlace(phase: RuleChange.Phase) {
        for key in keys { cluster.run("set \(key) 1") }
        let before = counts
        cluster.place("job:*", tag: "c")
        cluster.changeRules { phases[0] != phase && phases[0] != .holding }
        cluster[0].send(.internalCommand, ShardRequest.abort(id: 0, reason: "enough").words, from: nil, connection: 50)
        cluster.changeRules()
        expectEqual([failure, "\(counts)"], ["enough", "\(before)"])
        expectNoCopies()
        for key in keys { expectEqual(cluster.run("incr \(key)"), ":2") }
    }

    @Test func writeOfAnEarlierTransactionTravels() {
        cluster.place("c", tag: "b")
        cluster.changeRules { phases[1] != .checked }
        cluster.start("mset a 1 c 2")
        cluster.deliver(from: 2, to: 1)
        while phases[1] != .draining {
            for shard in cluster.shards { shard.tell(.moveStep, shard.state.moves.transfer.id, 100, 1000) }
            for (from, to) in [(0, 2), (2, 0), (1, 0), (0, 1)] { cluster.deliver(from: from, to: to) }
            if !cluster.isChangingRules || phases[1] == .sealed || phases[1] == .holding { break }
        }
        expectEqual(phases[1], .draining)
        cluster.changeRules()
        expectEqual([failure, cluster[0].run("get c")], ["", "$1|2"])
    }

    private func step(_ shard: Int) { cluster[shard].tell(.moveStep, cluster[shard].state.moves.transfer.id, 1_000, 1 << 20) }

    /// Pins `q:*`, and begins to give `q:2` another tag.
    private func beginSeparating(from tag: String, to other: String, home: Int) {
        cluster.options = TransactionOptions(workBytes: MemoryBudget.unlimited, home: ShardID(home), allowsFragments: true)
        cluster.place("q:*", tag: tag)
        cluster.changeRules()
        cluster.run("set q:2 1")
        cluster.place("q:2", tag: other)
    }

    @Test func scriptWithALargeResultIsUndoneAtAHeldKey() {
        cluster.set("cross-shard-max-bytes", 200)
        beginSeparating(from: "b", to: "a", home: 0)
        cluster.settle()
        step(0)
        // Shard 0 keeps draining until its next step.
        cluster.run("incr q:2")
        step(1)
        cluster.settle()
        cluster.start("eval redis.call('setrange','c',900,1)redis.call('incr','q:2') 2 q:1 c")
        cluster.deliver(from: 0, to: 1)
        cluster.deliver(from: 1, to: 0)
        expectEqual(cluster[0].machine.stagedBytes, 0)
        cluster.changeRules()
        expectEqual([failure, cluster[2].run("get q:2"), cluster[1].run("strlen c")], ["", "$1|2", ":0"])
    }

    @Test func scriptGetsNoKeyThatHasLeftItsLockedTag() {
        beginSeparating(from: "a", to: "d", home: 1)
        let generation = cluster[0].execution.rulesGeneration
        cluster.changeRules { cluster[0].execution.rulesGeneration == generation }
        while cluster.deliver(from: 0, to: 2) {}
        cluster.start("eval return(redis.call('incr','q:2')) 2 c q:1")
        while cluster.deliver(from: 1, to: 2) || cluster.deliver(from: 2, to: 1) {}
        expectEqual(phases[1], .holding)
        #expect(cluster.isIdle)
        expectEqual(cluster[2].run("get q:2"), "$1|1")
    }

    @Test func onceRepliesOfOtherKeysDoNotDelayTheSwitch() {
        cluster.run("set c 1")
        cluster.place("c", tag: "a")
        cluster.settle()
        step(1)
        expectEqual(cluster[1].run("kv.once id incr g"), ":1")
        step(0)
        cluster.settle()
        expectEqual([failure, cluster[2].run("get c")], ["", "$1|1"])
    }

    @Test func pauseEndsIfAShardDoesNotAnswer() {
        cluster.run("set c 1")
        cluster.place("c", tag: "a")
        cluster.changeRules { phases[1] != .holding }
        expectEqual(cluster[1].run("incr c", connection: 2), "")
        cluster.advance(milliseconds: 60_000, in: [0])
        while cluster.deliver(from: 0, to: 1) {}
        #expect(failure.hasPrefix("the keys were paused"))
        expectEqual(cluster[1].run("incr c", connection: 3), ":2")
        cluster.changeRules()
        expectNoCopies()
    }

    @Test func targetWaitsForTheTimeOfItsSource() {
        cluster.run("set c 1")
        cluster.advance(milliseconds: 300, in: [1])
        cluster.place("c", tag: "a")
        cluster.changeRules { phases != [.holding, .holding, .sealed] }
        cluster.settle()
        expectEqual(phases[2], .sealed)
        expectEqual(cluster[2].state.moves.nextTimeout, cluster[1].now.milliseconds)
        cluster.advance(milliseconds: 300, in: [2])
        cluster.changeRules()
        expectEqual([failure, cluster[2].run("get c")], ["", "$1|1"])
    }

    @Test func flushAbortsTheChangeOrWaitsForIt() {
        for key in keys { cluster.run("set \(key) 1") }
        cluster.place("job:*", tag: "a")
        cluster.changeRules { phases[2] != .holding }
        expectEqual(cluster[2].run("flushall", connection: 2), "")
        cluster.changeRules()
        expectEqual(counts, [0, 0, 13])
        cluster.place("job:*", tag: nil)
        cluster.changeRules { cluster[1].machine.hiddenKeyCount == 0 }
        cluster.call("flushall")
        cluster.changeRules()
        expectEqual(
            [failure, "\(cluster.shards.map(\.machine.storedKeyCount))"], ["a database was flushed or swapped", "[0, 0, 0]"])
    }

    @Test func ruleOfVersion6KeepsItsMeaningUntilItIsReplaced() {
        cluster[0].send(
            .internalCommand, ShardRequest.place(PlacementRules(texts: ["x*=b"]), removing: []).words, from: nil, connection: 50)
        cluster.settle()
        for shard in cluster.shards { shard.tell(.ruleStep, shard.execution.ruleChange.id, 1_000) }
        cluster.settle()
        cluster.run("set x{c} 1")
        for (pattern, expected) in [("other*", [1, 0, 0]), ("x*", [0, 1, 0]), ("y{c}*", [1, 0, 0])] {
            cluster.place(pattern, tag: "b")
            cluster.changeRules()
            expectEqual(counts, expected)
        }
    }

    @Test func shardOfVersion6IsNotAddedAfterwards() {
        cluster.place("x*", tag: "b")
        cluster.changeRules()
        expectEqual(cluster[0].machine.newShardRequirement?.version, .seventh)
    }
}
