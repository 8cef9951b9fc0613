import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Compact KV.ONCE ids in shards. The slot of the key `a` moves from shard 2 to shard 0, and that of `d` stays.
@Suite struct MovingIDTests {
    private let cluster = ThreeShards()
    private let dropped = "-" + ErrorText.replyDropped
    private var source: ShardDriver { cluster[2] }
    private var target: ShardDriver { cluster[0] }

    private func start(versions: [UInt64] = [7, 7, 7]) {
        for (shard, version) in zip(cluster.shards, versions) { shard.tell(.clusterVersion, version) }
        cluster.set("once-max-replies", 1)
    }

    private func ask(_ request: ShardRequest, _ shard: ShardDriver) -> String {
        shard.send(.internalCommand, request.words, from: nil, connection: 50)
    }

    private func move(back: Bool = false, eachStep: () -> Void = {}) {
        move(from: back ? target : source, to: back ? source : target, eachStep: eachStep)
    }

    private func move(from: ShardDriver, to: ShardDriver, eachStep: () -> Void = {}) {
        #expect(ask(.move(SlotSet([15495..<15496]), to: to.id, rate: 0, pauseLimit: 1000), from).hasPrefix(":"))
        for _ in 0..<200 where !from.state.moves.isIdle || !to.state.moves.isIdle {
            for shard in [from, to] { shard.tell(.moveStep, shard.state.moves.move.id, 8, 1 << 20) }
            cluster.settle()
            eachStep()
        }
        #expect(from.state.moves.isIdle)
    }

    @Test func everyIDOfTheSlotArrivesInSmallStepsUnderLoad() {
        start()
        var (count, arrived) = (0, 0)
        func write() {
            count += 1
            for key in ["a", "d"] { expectEqual(source.run("kv.once \(key)\(count) incr \(key)"), ":\(count)") }
        }
        for _ in 0..<250 { write() }
        move {
            let total = OnceRetention(target.execution).compactIDCount
            #expect(total - exchange(&arrived, with: total) <= 72)
            if [.copying, .catchingUp].contains(source.state.moves.move.phase) { for _ in 0..<3 { write() } }
            #expect(throws: Never.self) { try source.reload() }
        }
        expectEqual(arrived, count)
        expectEqual(Set((1...count).map { target.run("kv.once a\($0) incr a") }), [dropped])
    }

    @Test func aTargetOfVersion6FailsTheMoveInsteadOfLosingIDs() {
        start(versions: [6, 7, 7])
        for id in 1...2 { source.run("kv.once \(id) incr a") }
        move()
        expectEqual([source.state.moves.move.failure, source.run("kv.once 1 incr a")], ["shard 0 can't read the keys", dropped])
    }

    @Test func repliesMoveToVersion6AndBack() throws {
        start(versions: [6, 7, 7])
        source.run("kv.once 1 incr a")
        move()
        try target.reload()
        cluster.advance(milliseconds: 1)
        expectEqual((1...3).map { target.run("kv.once \($0) incr a") }, [":1", ":2", ":3"])
        cluster.advance(milliseconds: 1)
        source.run("kv.once newest incr d")
        move(back: true)
        expectEqual((1...3).map { source.run("kv.once \($0) incr a") }, [dropped, dropped, dropped])
        expectEqual(source.run("kv.once newest incr d"), ":1")
    }

    @Test func anExecutionInAnotherShardOutranksTheAbortThatStayedBehind() {
        func exec(_ shard: ShardDriver) -> String {
            shard.send(.transaction, LogDriver.transaction(["incr a"], watches: true, once: "t"), from: nil, connection: 1)
        }
        start()
        expectEqual(exec(source), "*-1")
        move()
        target.run("watch a")
        expectEqual([exec(target), target.run("kv.once other incr b")], ["*1|:1", ":1"])
        move(back: true)
        source.run("watch a")
        expectEqual(exec(source), dropped)
    }

    @Test func idsFromBeforeAChangeOfTheRulesTravelWithAnySlot() {
        start()
        for id in 1...3 { source.run("kv.once \(id) incr d") }
        source.execution.indexes.placement.commit(source.execution)
        move()
        expectEqual(OnceRetention(target.execution).compactIDCount, 2)
    }

    /// The source stores the ids at a later log time than that at which the first target takes the rules.
    @Test(arguments: [[7, 7, 7], [6, 7, 7], [7, 7, 6]] as [[UInt64]])
    func idsFromJustBeforeAChangeOfTheRulesSurviveASecondMove(versions: [UInt64]) throws {
        let isUpgraded = !versions.contains(6)
        start(versions: versions)
        cluster.advance(milliseconds: 50, in: [2])
        // Version 6 can't hold a compact id.
        if isUpgraded { source.run("kv.once compact del d") }
        source.run("set d 1")
        expectEqual(source.run("kv.once whole del d"), ":1")
        #expect(ask(.place(PlacementRules(texts: ["d=a"]), removing: []), target).hasPrefix(":"))
        cluster.settle()
        for shard in cluster.shards { shard.tell(.ruleStep, shard.execution.ruleChange.id, 1000) }
        cluster.settle()
        expectEqual(source.execution.rules, PlacementRules(texts: ["d=a"]))
        cluster.advance(milliseconds: 100, in: [0])
        cluster.advance(milliseconds: 200, in: [1])
        move()
        try target.reload()
        move(from: target, to: cluster[1])
        expectEqual(cluster[1].run("kv.once whole del d"), isUpgraded ? ":1" : ":0")
        if isUpgraded { expectEqual(cluster[1].run("kv.once compact del d"), dropped) }
    }

    @Test func aReplacementKeepsTheLaterTimeOfItsOwnChangeOfTheRules() throws {
        start()
        cluster.advance(milliseconds: 50, in: [2])
        for shard in [source, target] {
            shard.run("kv.once any del a")
            shard.execution.indexes.placement.commit(shard.execution)
            shard.execution.indexes.placement.save(shard.execution)
        }
        let placement = source.execution.indexes.placement
        let own = placement.staleRepliesExpiry
        #expect(own > target.execution.indexes.placement.staleRepliesExpiry)
        placement.adopt(try #require(target.execution.systemValue(.placement, .empty)), source.execution)
        expectEqual(placement.staleRepliesExpiry, own)
    }

    @Test func aTransactionAcrossShardsIsNotRepeated() {
        start()
        for (id, reply) in [("x", "*2|:1|:1"), ("y", "*2|:2|:2"), ("x", dropped)] {
            cluster.startMulti("incr a", "incr b", once: id)
            expectEqual(cluster.settle(), [":0|" + reply])
        }
    }

    @Test func aShardThatWouldIgnoreAParameterIsNotAdded() throws {
        start()
        let members = try #require(ShardDriver.members(3, 30_001).bytes.withView(ShardMembers.init))
        expectLines(
            [ClusterVersion.sixth, .seventh].map { ask(.add(members, version: $0), target) },
            "-ERR the cluster has once-max-replies 1, which needs cluster version 7…", "+OK")
    }

    /// Replicas of an earlier release must send and take the same.
    @Test(arguments: [[7, 7, 7], [7, 6, 6], [6, 7, 7]] as [[UInt64]]) func parametersAreCopiedOnlyAtTheirVersion(
        versions: [UInt64]
    ) {
        start(versions: versions)
        cluster[0].run("kv.set-parameter once-max-replies 5")
        SettingsCopy(cluster[0].machine).send(to: cluster[1].id, isResent: true)
        cluster.settle()
        expectEqual(cluster[1].machine.parameter("once-max-replies"), versions[1] == 6 ? "0" : versions[0] == 6 ? "1" : "5")
    }
}
