import Base
import Commands
import Forms
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import NodeTestSupport
@testable import Restoring
@testable import TestSupport

/// The keys `b` and `f` belong to shard 0, `c` to shard 1, and `a` to shard 2.
@Suite struct ShardReplacementTests {
    private let cluster: ThreeShards = .upgraded(reloads: true)
    private let slotOfC: SlotSet = SlotSet([7_365..<7_366])

    init() {
        for shard in cluster.shards {
            for other in 0..<3 where other != shard.id.rawValue {
                shard.report(ShardDriver.members(UInt8(other), identity: 100 + UInt64(other), UInt32(other) * 10_000 + 1))
            }
        }
    }

    @discardableResult private func ask(_ request: ShardRequest, in shard: Int) -> String {
        cluster[shard].send(.internalCommand, request.words, from: nil, connection: 50)
    }

    private func backup(of shard: Int) throws -> StateMachine {
        let copy: StateMachine = try cluster[shard].machine.readBack().machine
        copy.resetSessions()
        return copy
    }

    private func plan(_ lost: Int, from source: StateMachine?, alsoLost: Int? = nil) throws -> ReplacementPlan {
        let descriptions: [ShardDescription] = try (0..<3).filter { $0 != lost && $0 != alsoLost }.map { shard in
            let bytes: [UInt8] = ShardDescription.encode(cluster[shard].machine, about: ShardID(lost))
            return try #require(bytes.withView(ShardDescription.init))
        }
        return try ReplacementPlan(replacing: ShardID(lost), healthy: descriptions, source: source)
    }

    /// Installs the new state, and returns the orders that are still to be given.
    private func install(_ plan: ReplacementPlan, identity: UInt64 = 777) throws -> [(shard: ShardID, order: ReplacementOrder)] {
        let (machine, account) = plan.build(identity: identity, term: Term(1_000), commands: .standard) { _ in [] }
        expectEqual(account.unaccounted, 0)
        cluster[plan.shard.rawValue].driver.replaceMachine(with: try machine.readBack().machine)
        for shard in cluster.shards { shard.incarnations[plan.shard.sender] = machine.shard?.record.generation }
        let member: ShardMembers.Member = ShardMembers.Member(id: plan.shard.node(1), address: "")
        return plan.orders(for: ShardMembers(shard: plan.shard, identity: identity, index: .zero, members: [member]))
    }

    /// Returns the replies that clients get meanwhile.
    @discardableResult private func replace(_ plan: ReplacementPlan, identity: UInt64 = 777) throws -> String {
        let replies: [String] = try install(plan, identity: identity).map { ask(.replace($0.order), in: $0.shard.rawValue) }
        cluster.settle()
        var across: CrossShardVerification = CrossShardVerification()
        for shard in cluster.shards { across.add(shard.machine) }
        expectEqual(across.checks.flatMap(\.problems), [])
        #expect(cluster.isIdle && cluster.shards.allSatisfy { $0.state.knowsAllShards })
        return replies.joined(separator: " ")
    }

    private func step(_ shard: Int) { cluster[shard].tell(.moveStep, cluster[shard].state.moves.move.id, 1_000, 1 << 20) }

    private func moveSlotOfC(from source: Int, to target: Int) { move(slotOfC, from: source, to: target) }

    @Test(arguments: [0, 1, 2]) func onlyTheLostShardGoesBackToItsBackup(lost: Int) throws {
        cluster.call("mset b 1 c 1 a 1")
        let source: StateMachine = try backup(of: lost)
        cluster.call("mset b 2 c 2 a 2")
        try replace(try plan(lost, from: source))
        expectEqual(["b", "c", "a"].map { cluster.run("get \($0)") }, (0..<3).map { $0 == lost ? "$1|1" : "$1|2" })
        expectEqual(cluster.call("mset b 3 c 3 a 3"), ":0|+OK")
    }

    /// The stream is in shard 1. Shard 2 has an entry for it in its backup, and another in flight when a shard is lost.
    @Test(arguments: [0, 1, 2]) func changeStreamsReportAReplacement(lost: Int) throws {
        for stream in ["{c}s", "{c}old"] { cluster[0].changeSetting("kv.changes create \(stream) prefix a values 3") }
        cluster.settle()
        cluster.run("incr a")
        let source: StateMachine = try backup(of: lost)
        cluster[0].changeSetting("kv.changes delete {c}old 3")
        cluster.settle()
        cluster.run("incr a")
        try replace(try plan(lost, from: source))
        cluster.advance(milliseconds: 50)
        cluster.settle()
        cluster.run("set a 9")
        cluster.settle()
        let changes: [Change] = cluster[1].machine.changeEntries("{c}s")
        let values: [String] = changes.compactMap { $0["value"] }
        expectEqual(values, [["1", "2", "9"], ["9"], ["1", "9"]][lost])
        expectEqual(changes.count { $0["event"] == "lost" }, 1)
        expectEqual(cluster.shards.map(\.execution.changeRules.count), [1, 1, 1])
    }

    @Test(arguments: [0, 1]) func replacementTakesTheCurrentSettings(lost: Int) throws {
        let library: String = "#!lua name=old\nredis.register_function('f', function() return 1 end)"
        for change in ["acl setuser gone on", "acl setuser again on", "script load return"] {
            cluster[0].changeSetting(change)
        }
        let load: [[UInt8]] = [[InternalCommand.changeSetting.rawValue]] + ["function", "load", library].map { Array($0.utf8) }
        #expect(cluster[0].send(.internalCommand, load, from: nil, connection: 1).hasSuffix("old"))
        cluster.settle()
        let source: StateMachine = try backup(of: lost)
        for change in ["acl deluser gone again", "acl setuser again off", "script flush", "function flush"] {
            cluster[0].changeSetting(change)
        }
        cluster.settle()
        // If shard 0 is lost, only one shard has heard of this change.
        cluster[0].changeSetting("acl setuser late on")
        cluster.deliver(from: 0, to: 2)
        try replace(try plan(lost, from: source))
        for shard in cluster.shards {
            expectEqual(shard.machine.users.all.map(\.line), cluster[2].machine.users.all.map(\.line))
            expectEqual(shard.machine.users.all.map(\.id), cluster[2].machine.users.all.map(\.id))
            expectEqual(shard.state.record.settingsVersion, 9)
            expectEqual(shard.run("function list"), "*0")
            #expect(!shard.execution.isScriptLoaded(SHA1.hash(ByteView("return"))))
        }
    }

    @Test func locksOfALostHomeAreReleasedAndReported() throws {
        cluster.start("mset c 1 a 1")
        cluster.deliver(from: 1, to: 2)
        let plan: ReplacementPlan = try plan(1, from: nil)
        expectEqual(plan.unfinished.map { "\($0.home) \($0.shard) \($0.keys)" }, ["1 2 [[97]]"])
        try replace(plan)
        expectEqual(cluster.run("exists a"), ":0")
    }

    @Test func undecidedTransactionIsAborted() throws {
        cluster.start("mset b 1 c 1")
        let plan: ReplacementPlan = try plan(1, from: nil)
        #expect(plan.unfinished.isEmpty)
        #expect(try replace(plan).contains("CLUSTERDOWN shard 1 has no known leader"))
        expectEqual(cluster.run("exists b"), ":0")
    }

    @Test func committedTransactionEndsInTheOtherShards() throws {
        cluster.start("mset b 1 c 1 a 1")
        for (from, to) in [(0, 1), (0, 2), (1, 0), (2, 0)] { cluster.deliver(from: from, to: to) }
        let plan: ReplacementPlan = try plan(1, from: try backup(of: 1))
        expectEqual(plan.unfinished.map { "\($0.home) \($0.shard) \($0.keys)" }, ["0 1 [[99]]"])
        try replace(plan)
        expectEqual(["b", "c", "a"].map { cluster.run("exists \($0)") }, [":1", ":0", ":1"])
    }

    @Test func slotsThatMovedSinceTheBackupFollowTheCurrentMap() throws {
        cluster.run("set c 1")
        let sources: [StateMachine] = [try backup(of: 1), try backup(of: 2)]
        moveSlotOfC(from: 1, to: 2)
        try replace(try plan(1, from: sources[0]))
        expectEqual([cluster[1].machine.keyCount(0), cluster[2].machine.keyCount(0)], [0, 1])
        let plan: ReplacementPlan = try plan(2, from: sources[1])
        expectEqual(plan.restoredSlots, SlotMap(shardCount: 3).slots(of: ShardID(2)))
        #expect(plan.slots.owns(slotOfC, ShardID(2)))
    }

    private func pin(_ pattern: String, to tag: String) {
        ask(.place(PlacementRules([PlacementRule(pattern: Array(pattern.utf8), tag: Array(tag.utf8))]), removing: []), in: 0)
        for _ in 0..<3 {
            cluster.settle()
            for shard in cluster.shards { shard.tell(.ruleStep, shard.execution.ruleChange.id, 1_000) }
        }
        #expect(cluster.shards.allSatisfy { $0.execution.rules != PlacementRules() })
    }

    private func move(_ slots: SlotSet, from source: Int, to target: Int) {
        ask(.move(slots, to: ShardID(target), rate: 0, pauseLimit: 1_000), in: source)
        for _ in 0..<4 {
            step(source)
            cluster.settle()
        }
        cluster.slots = cluster[target].state.record.slots
    }

    @Test func keysThatWerePinnedSinceTheBackupFollowTheCurrentRules() throws {
        cluster.call("mset b 1 {c}job 1 c 1")
        let spread: StateMachine = try backup(of: 0)
        for other in [1, 2] { move(SlotMap(shardCount: 3).slots(of: ShardID(other)), from: other, to: 0) }
        let whole: StateMachine = try backup(of: 0)
        pin("{c}*", to: "b")
        for other in [1, 2] { move(SlotMap(shardCount: 3).slots(of: ShardID(other)), from: 0, to: other) }
        #expect(try plan(0, from: spread).mayLackPlacedKeys)
        let plan: ReplacementPlan = try plan(0, from: whole)
        #expect(!plan.mayLackPlacedKeys)
        let (machine, account) = plan.build(identity: 777, term: Term(1_000), commands: .standard) { _ in [] }
        #expect(machine.entry(of: ByteView("{c}job"), 0) != nil)
        var expected = KeyAccount(read: 3, written: 2)
        expected.leaveOut(as: .otherShard)
        expectEqual(account, expected)
    }

    @Test func everyCutOfAChangeOfTheRulesHasEachKeyOnce() throws {
        for number in 0..<9 { cluster.run("set job:\(number) 1") }
        let before: StateMachine = try backup(of: 1)
        var holding: StateMachine?
        cluster.place("job:*", tag: "c")
        try cluster.changeRules {
            let states: [StateMachine] = try (0..<3).map(backup)
            var completion: TransactionCompletion = TransactionCompletion()
            for state in states { completion.add(state) }
            let accounts: [KeyAccount] = states.map(completion.completeAndCount)
            expectEqual(states.reduce(0) { $0 + $1.storedKeyCount }, 9)
            expectEqual(accounts.reduce(0) { $0 + $1.unaccounted }, 9)
            if cluster[1].execution.ruleChange.phase == .holding { holding = try backup(of: 1) }
            return true
        }
        #expect(try plan(1, from: before).mayLackPlacedKeys)
        let plan: ReplacementPlan = try plan(1, from: holding)
        #expect(!plan.mayLackPlacedKeys)
        _ = try install(plan)
        expectEqual(cluster[1].machine.keyCount(0), 9)
        #expect(!cluster[1].state.isChanging)
    }

    @Test func changeOfTheRulesRaisesDoubtOnlyInShardsThatItCanGiveKeys() throws {
        let sources: [StateMachine] = try (0..<3).map(backup)
        for (tag, expected) in [("c", [false, true, false]), ("a", [false, false, true]), (nil, [true, true, true])] {
            cluster.place("job:*", tag: tag)
            cluster.changeRules()
            expectEqual(try (0..<3).map { try plan($0, from: sources[$0]).mayLackPlacedKeys }, expected)
        }
    }

    @Test func ruleForNewKeysRaisesNoDoubt() throws {
        let source: StateMachine = try backup(of: 0)
        pin("new*", to: "b")
        moveSlotOfC(from: 1, to: 2)
        #expect(try !plan(0, from: source).mayLackPlacedKeys)
    }

    @Test(arguments: [1, 2], 0..<6) func keysOfABackupDuringAMoveAreAccountedFor(lost: Int, rounds: Int) throws {
        cluster.call("mset c 1 {c}2 1 {c}3 1 a 1")
        ask(.move(slotOfC, to: ShardID(2), rate: 0, pauseLimit: 1_000), in: 1)
        var copies: [StateMachine] = []
        for round in 0..<12 {
            cluster[1].tell(.moveStep, cluster[1].state.moves.move.id, round < 2 ? 1 : 1_000, 1 << 20)
            while cluster.deliver(from: 1, to: 2) {}
            if round == rounds { copies = try [lost, lost, 3 - lost].map(backup) }
            while cluster.deliver(from: 2, to: 1) {}
        }
        cluster.settle()
        try replace(try plan(lost, from: copies[0]))
        var completion = TransactionCompletion()
        for copy in copies[1...] { completion.add(copy) }
        expectEqual(completion.completeAndCount(copies[1]).unaccounted, copies[1].storedKeyCount)
    }

    /// A target that has everything keeps it, unless the source shows that the move was aborted.
    @Test(arguments: [false, true]) func moveFromALostShardEndsWithOneOwner(aborts: Bool) throws {
        cluster.run("set c 1")
        ask(.move(slotOfC, to: ShardID(2), rate: 0, pauseLimit: 1_000), in: 1)
        step(1)
        while cluster.deliver(from: 1, to: 2) {}
        expectEqual(cluster[2].state.moves.move.phase, .ready)
        if aborts { ask(.abort(id: 0, reason: "stop"), in: 1) }
        try replace(try plan(1, from: aborts ? try backup(of: 1) : nil))
        let owner: Int = aborts ? 1 : 2
        expectEqual(cluster.shards.map { $0.state.record.slots.owner(ofSlot: 7_365).rawValue }, [owner, owner, owner])
        expectEqual(cluster[owner].run("get c"), "$1|1")
    }

    @Test func interruptedReplacementServesNothingAndIsSuperseded() throws {
        let first: ReplacementOrder = try install(try plan(1, from: nil), identity: 555)[0].order
        expectEqual([ask(.replace(first), in: 0), ask(.replace(first), in: 0)], ["+OK", "+OK"])
        while cluster.deliver(from: 0, to: 1) {}
        #expect(!cluster[1].state.knowsAllShards && !cluster[1].state.serves(7_365))
        try replace(try plan(1, from: nil))
        #expect(ask(.replace(first), in: 0).hasPrefix("-ERR another replacement"))
        // An acknowledgement of the earlier shard may still be on its way.
        cluster[0].tell(.messagesAcknowledged, 1, 1, 555)
        expectEqual(cluster[0].state.outboxes[ShardID(1)].acknowledged, 0)
    }

    @Test func twoLostShardsAreReplacedInTurn() throws {
        for (shard, order) in try install(try plan(1, from: nil, alsoLost: 0)) { ask(.replace(order), in: shard.rawValue) }
        while cluster.deliver(from: 2, to: 1) {}
        #expect(cluster[1].state.knowsAllShards)
        try replace(try plan(0, from: nil), identity: 888)
        expectEqual(cluster.call("mset b 1 c 1 a 1"), ":0|+OK")
    }

    @Test func moveThatOnlyTwoLostShardsKnewOfLeavesOneOwner() throws {
        cluster.run("set c 1")
        let beforeMove: StateMachine = try backup(of: 1)
        ask(.move(slotOfC, to: ShardID(2), rate: 0, pauseLimit: 1_000), in: 1)
        for _ in 0..<4 {
            step(1)
            while cluster.deliver(from: 1, to: 2) || cluster.deliver(from: 2, to: 1) {}
        }
        let afterMove: StateMachine = try backup(of: 2)
        #expect(afterMove.shard?.owns(7_365) == true)
        for (shard, order) in try install(try plan(1, from: beforeMove, alsoLost: 2)) { ask(.replace(order), in: shard.rawValue) }
        while cluster.deliver(from: 0, to: 1) {}
        try replace(try plan(2, from: afterMove), identity: 888)
        expectEqual(cluster.shards.map { $0.state.record.slots.owner(ofSlot: 7_365).rawValue }, [1, 1, 1])
        expectEqual([cluster[1].machine.keyCount(0), cluster[2].machine.keyCount(0)], [1, 0])
    }

    @Test func moveThatWaitsForShard0SaysSo() {
        cluster[1].run("publish news hello")
        ask(.move(slotOfC, to: ShardID(2), rate: 0, pauseLimit: 50), in: 1)
        step(1)
        cluster.advance(milliseconds: 50, in: [1])
        #expect(cluster[1].state.moves.move.failure.hasSuffix("start or replace shard 0"))
    }

    @Test func sourceOfAnotherShardIsRefused() throws {
        let source: StateMachine = try backup(of: 2)
        #expect(throws: ReplacementPlan.Refusal(reason: "the source does not hold shard 1 of this cluster")) {
            try plan(1, from: source)
        }
    }

    @Test func onlyALastShardWithoutSlotsIsDropped() throws {
        let even: SlotMap = SlotMap(shardCount: 3)
        expectEqual(ask(.drop(even), in: 0), "-ERR shard 2 still owns 5461 slots")
        let emptied: SlotMap = even.assigning(even.slots(of: ShardID(2)), to: ShardID(1), epoch: 1)
        expectEqual([ask(.drop(emptied), in: 0), ask(.drop(emptied), in: 0)], ["+OK", "+OK"])
        expectEqual(cluster[0].state.record.slots.shardCount, 2)
        try cluster[0].reload()
    }

    @Test func slotsMoveBackAndForthWhileShard0IsDown() {
        for (source, target) in [(1, 2), (2, 1)] {
            ask(.move(slotOfC, to: ShardID(target), rate: 0, pauseLimit: 1_000), in: source)
            for _ in 0..<4 {
                step(source)
                while cluster.deliver(from: 1, to: 2) || cluster.deliver(from: 2, to: 1) {}
            }
            #expect(cluster[target].state.record.slots.owns(slotOfC, ShardID(target)))
        }
        cluster.settle()
        expectEqual(cluster[0].state.record.slots, cluster[1].state.record.slots)
    }
}
