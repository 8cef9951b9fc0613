import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

/// Moves and changes of the shards that coincide with other work. The key `a` belongs to shard 2.
@Suite struct ShardChangeRaceTests {
    private let cluster: ThreeShards = ThreeShards(reloads: true)
    private let slots: SlotSet = SlotMap(shardCount: 3).slots(of: ShardID(2))

    @discardableResult private func ask(_ request: ShardRequest, _ shard: ShardDriver) -> String {
        shard.send(.internalCommand, request.words, from: nil, connection: 50)
    }

    private func step(_ shard: ShardDriver) { shard.tell(.moveStep, shard.state.moves.move.id, 1_000, 1 << 20) }

    /// Completes the move, and acknowledges all messages of shard 2.
    private func finishMove() {
        for _ in 0..<4 {
            cluster.shards.forEach(step)
            cluster.settle()
        }
        for other in 0..<2 {
            cluster[2].tell(.messagesAcknowledged, UInt64(other), cluster[2].state.outboxes[ShardID(other)].last)
        }
    }

    @Test(arguments: [false, true]) func elementForASealedSlotIsRequeuedAtItsFinalOwner(aborts: Bool) {
        cluster.run("rpush a x y")
        cluster.run("blpop a 0", connection: 7)
        ask(.move(slots, to: .first, rate: 0, pauseLimit: 1_000), cluster[2])
        step(cluster[2])
        expectEqual(cluster[2].state.moves.move.phase, .sealed)
        cluster[2].tell(.clientDisconnected, 7)
        if aborts { ask(.abort(id: 0, reason: "stop"), cluster[2]) }
        finishMove()
        expectEqual(cluster[aborts ? 2 : 0].run("lrange a 0 -1"), "*2|$1|x|$1|y")
    }

    @Test func shardLeavesOnlyAfterItsPendingDeliveries() {
        cluster.run("rpush a x")
        cluster.run("blpop a 0", connection: 7)
        ask(.move(slots, to: .first, rate: 0, pauseLimit: 1_000), cluster[2])
        finishMove()
        expectEqual(ask(.remove, cluster[2]), "+OK")
        finishMove()
        expectEqual(cluster[2].state.record.status, .leaving)
        cluster[2].tell(.clientDisconnected, 7)
        finishMove()
        expectEqual(cluster[2].state.record.status, .left)
        expectEqual(cluster[0].run("lrange a 0 -1"), "*1|$1|x")
    }

    @Test func leavingShardStaysIfAnotherIsAddedFirst() throws {
        for shard in 1...2 { cluster[0].report(ShardDriver.members(UInt8(shard), UInt32(shard) * 10_000 + 1)) }
        ask(.move(slots, to: .first, rate: 0, pauseLimit: 1_000), cluster[2])
        finishMove()
        expectEqual(ask(.remove, cluster[2]), "+OK")
        let members: ShardMembers = try #require(ShardDriver.members(3, 30_001).bytes.withView(ShardMembers.init))
        expectEqual(ask(.add(members), cluster[0]), "+OK")
        cluster.settle()
        expectEqual(cluster[2].state.record.status, .member)
        expectEqual(cluster.shards.map(\.state.record.slots.shardCount), [4, 4, 4])
        expectEqual(ask(.remove, cluster[2]), "-ERR only the last shard can be removed, which is shard 3")
    }

    @Test func shardingCannotBeEnabledDuringALiveImport() {
        let plain: ShardDriver = ShardDriver(0, isCreated: false)
        plain.tell(.clusterVersion, 5)
        plain.run("kv.import begin 1 0")
        expectEqual(ask(.enable(identity: 7), plain), "-ERR a live import is running")
        plain.run("kv.import end 1 1")
        expectEqual(ask(.enable(identity: 7), plain), "+OK")
    }
}
