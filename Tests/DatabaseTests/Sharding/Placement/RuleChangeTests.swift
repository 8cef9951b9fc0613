import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Pins the keys `{c}…` of shard 1 to the tag `a` of shard 2. Every shard reloads its state after each entry.
@Suite struct RuleChangeTests {
    private let cluster = ThreeShards(reloads: true)

    init() { for shard in cluster.shards { shard.tell(.clusterVersion, 6) } }

    @discardableResult private func ask(_ request: ShardRequest, in shard: Int = 0) -> String {
        cluster[shard].send(.internalCommand, request.words, from: nil, connection: 50)
    }

    private func propose(_ rule: String = "{c}*=a") {
        #expect(ask(.place(PlacementRules(texts: [rule]), removing: [])).hasPrefix(":"))
        cluster.settle()
    }

    private func walk(_ numbers: [Int] = [0, 1, 2]) {
        for shard in numbers.map({ cluster[$0] }) {
            while shard.execution.ruleChange.phase == .checking {
                shard.tell(.ruleStep, shard.execution.ruleChange.id, 1)
                #expect(throws: Never.self) { try shard.reload() }
            }
        }
    }

    /// Stops when shard 1 has been told to hold the keys.
    private func holdInShard1() {
        walk()
        for sender in [1, 2] { while cluster.deliver(from: sender, to: 0) {} }
        while cluster.deliver(from: 0, to: 1) {}
    }

    private func finish() -> String {
        walk()
        cluster.settle()
        for shard in cluster.shards {
            expectEqual(shard.execution.ruleChange.phase, .finished)
            expectEqual(shard.execution.rules, cluster.rules)
        }
        let failure = cluster[0].execution.ruleChange.failure
        expectEqual(cluster.rules.isEmpty, !failure.isEmpty)
        return failure
    }

    private func move(_ slots: SlotSet, from source: Int, to target: Int) {
        #expect(ask(.move(slots, to: ShardID(target), rate: 0, pauseLimit: 1_000), in: source).hasPrefix(":"))
        for _ in 0..<10 {
            for shard in cluster.shards { shard.tell(.moveStep, shard.state.moves.move.id, 1_000, 1 << 20) }
            cluster.settle()
            // The seal waits until shard 0 has the source's votes.
            if source != 0 { cluster[source].tell(.messagesAcknowledged, 0, cluster[source].state.outboxes[.first].last) }
        }
        expectEqual(cluster[source].state.moves.move.failure, "")
        #expect(cluster[target].state.record.slots.slots(of: ShardID(target)).contains(slots.ranges[0].lowerBound))
        cluster.slots = cluster[target].state.record.slots
    }

    @Test func keysFollowTheNewRule() {
        for command in ["set a 1", "set b 1", "set c 1"] { cluster.run(command) }
        propose()
        expectEqual(finish(), "")
        expectEqual(cluster[1].run("set {c}x 1"), "")
        expectEqual(cluster.call("mset b 2 {c}x 3"), ":0|+OK")
        expectEqual(cluster[2].run("mget a {c}x"), "*2|$1|1|$1|3")
    }

    @Test func existingKeyPreventsTheChange() {
        for number in 0..<20 { cluster.run("set {c}\(number == 7 ? "x" : "")\(number) 1") }
        propose("{c}x*=a")
        #expect(finish().hasPrefix("the key '{c}x7' exists in shard 1"))
        expectEqual(cluster.run("get {c}x7"), "$1|1")
    }

    @Test func writeAfterTheWalkPreventsTheChange() {
        propose()
        walk([1])
        expectEqual(cluster[1].run("set {c}x 1"), "+OK")
        #expect(finish().contains("was written meanwhile"))
    }

    @Test func swapDuringTheWalkPreventsTheChange() {
        propose()
        cluster.call("swapdb 0 1")
        expectEqual(finish(), "a database was flushed or swapped meanwhile")
    }

    @Test func shardOfVersion5IsNotAdded() throws {
        propose()
        expectEqual(finish(), "")
        let members = try #require(ShardDriver.members(3, 30_001).bytes.withView(ShardMembers.init))
        #expect(ask(.add(members)).contains("need cluster version 6"))
        expectEqual(ask(.add(members, version: .sixth)), "+OK")
    }

    @Test func heldKeysAreBouncedAndOthersServed() {
        cluster[1].run("blpop {c}q 0", connection: 7)
        cluster[1].run("watch {c}w", connection: 8)
        propose()
        holdInShard1()
        expectEqual(cluster[1].execution.ruleChange.phase, .holding)
        expectEqual(cluster[1].execution.waiters.inOrder.count, 0)
        let watcher = ClientReference(owner: ShardID(1).node(1), incarnation: Incarnation(1), connection: 8)
        #expect(cluster[1].execution.indexes.watches.watcher(watcher)?.isBroken == true)
        expectEqual([cluster[1].run("set {c}x 1", connection: 2), cluster[1].run("set c 1", connection: 3)], ["", "+OK"])
        #expect(cluster[1].driver.resolve(LogDriver.words("get {c}x")) { cluster[1].machine.isLocked($0, $1) } == true)
        cluster.start("mset {c}x 1 b 1")
        expectEqual(cluster.takeReplies(), [":-2"])
        #expect(
            ask(.move(SlotSet([6_000..<6_001]), to: .first, rate: 0, pauseLimit: 9), in: 1).contains("rules are being changed"))
        expectEqual(finish(), "")
    }

    @Test func earlierTransactionIsAwaited() {
        propose()
        walk()
        while cluster.deliver(from: 1, to: 0) {}
        cluster.start("mset a 1 {c}x 1")
        cluster.deliver(from: 2, to: 1)
        holdInShard1()
        expectEqual(cluster[1].execution.ruleChange.phase, .draining)
        #expect(finish().contains("was written meanwhile"))
        expectEqual(cluster.run("get {c}x"), "$1|1")
    }

    @Test func abortReleasesTheKeys() {
        propose()
        holdInShard1()
        expectEqual(ask(.abort(id: 0, reason: "enough")), "+OK")
        expectEqual(finish(), "enough")
        expectEqual(cluster.run("set {c}x 1"), "+OK")
    }

    @Test func shardInAMoveRefuses() {
        ask(.move(SlotSet([6_000..<6_001]), to: ShardID(2), rate: 0, pauseLimit: 9), in: 1)
        propose()
        #expect(finish().hasSuffix("is in a move"))
    }

    @Test func ownerOfAllSlotsChangesTheRulesOfExistingKeys() {
        for shard in [1, 2] { move(cluster.slots.slots(of: ShardID(shard)), from: shard, to: 0) }
        expectEqual(cluster[0].run("kv.once id incr {c}n"), ":1")
        expectEqual(cluster[0].run("eval return(redis.call('incr','x')+redis.call('dbsize')) 1 b"), ":3")
        propose()
        expectEqual(finish(), "")
        // The stored reply names the slot of `c`, and must follow its key through both moves.
        move(SlotSet([15_495..<15_496]), from: 0, to: 1)
        move(SlotSet([15_495..<15_496]), from: 1, to: 2)
        expectEqual([cluster[2].run("kv.once id incr {c}n"), cluster[2].run("get {c}n")], [":1", "$1|1"])
    }

    @Test func version5HasNoRules() {
        let request = ShardRequest.place(PlacementRules(texts: ["*=a"]), removing: [])
        #expect(ShardDriver(0).send(.internalCommand, request.words, from: nil, connection: 1).contains("cluster version 6"))
    }
}
