import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct BlockedOnceTests {
    /// The stored reply names the slot, so replicas would differ if it depended on when they had loaded their state.
    @Test(arguments: [false, true]) func replyHasTheSlotOfTheCurrentRules(reloads: Bool) throws {
        let shard: ShardDriver = ShardDriver(0, isCreated: false)
        shard.tell(.clusterVersion, 6)
        shard.run("kv.once served blpop q:1 0", connection: 7)
        shard.run("kv.once expired blpop q:2 1", connection: 8)
        for request in [ShardRequest.place(PlacementRules(texts: ["q:*=a"]), removing: []), .enable(identity: 1)] {
            #expect(!shard.send(.internalCommand, request.words, from: nil, connection: 50).hasPrefix("-"))
        }
        if reloads { try shard.reload() }
        shard.now.microseconds += 2_000_000
        shard.run("rpush q:1 job")
        var slots: [UInt16] = []
        shard.execution.forEachSystemKey(.userOnceReply) { _, value, _ in
            slots.append(value.integer(at: value.count - 2, as: UInt16.self))
        }
        expectEqual(slots, [15_495, 15_495])
    }
}
