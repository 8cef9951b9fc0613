import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct SlotMapTests {
    @Test func everySlotHasOneOwnerForEveryShardCount() {
        for count in 1...ShardID.countMax {
            let map: SlotMap = SlotMap(shardCount: count)
            let ranges: [Range<Int>] = map.shards.flatMap { map.slots(of: $0).ranges }
            expectEqual(ranges.map(\.lowerBound) + [16_384], [0] + ranges.map(\.upperBound), "\(count) shards")
            #expect(ranges.allSatisfy { (16_384 / count...16_384 / count + 1).contains($0.count) }, "\(count) shards")
            // The owner never decreases with the slot, so the ends of a range decide.
            expectEqual(ranges.map { map.owner(ofSlot: $0.lowerBound) }, map.shards, "\(count) shards")
            expectEqual(ranges.map { map.owner(ofSlot: $0.upperBound - 1) }, map.shards, "\(count) shards")
        }
    }

    @Test func mapsMergeByEpoch() throws {
        let even = SlotMap(shardCount: 3)
        let first = even.assigning(SlotSet([0..<10, 6_000..<6_001]), to: ShardID(2), epoch: 1)
        let second = first.assigning(SlotSet([5..<20]), to: ShardID(1), epoch: 2)
        #expect(even.merging(second) == second && second.merging(first) == second && first.merging(even) == first)
        expectEqual(
            second.shards.map { "\(second.slots(of: $0))" }, ["20-5461", "5-19,5462-5999,6001-10922", "0-4,6000,10923-16383"])
        expectEqual(even.merging(second, keeping: ShardID(1)).slots(of: ShardID(1)), even.slots(of: ShardID(1)))
        expectEqual(second.shards.reduce(0) { $0 &+ second.slots(of: $1).coverage }, SlotSet.all.coverage)
        #expect(second.encoded.withView(SlotMap.init) == second && second.resized(to: 2) == nil)
        let routes = second.routes(for: [6_000, 7, 7, 21])
        #expect([6_000, 7, 21].map { routes.owner(ofSlot: $0).rawValue } == [2, 1, 0] && routes.epoch == 0)
    }

    @Test func slotSetsAreParsed() {
        expectEqual(SlotSet(text: "7,1-3,4,16383")?.ranges, [1..<5, 7..<8, 16_383..<16_384])
        #expect(["16384", "3-1", "1,", "-1", "1-2-3", "a", " 1"].allSatisfy { SlotSet(text: $0) == nil })
    }

    /// A new cluster's log has only the number of shards, so a change would send existing keys to the wrong shard.
    @Test func divisionIsFixed() {
        let map: SlotMap = SlotMap(shardCount: 3)
        expectEqual(map.shards.flatMap { map.slots(of: $0).ranges }, [0..<5_462, 5_462..<10_923, 10_923..<16_384])
        let keys: [StaticString] = ["b", "c", "a", "{b}a", "x{c}"]
        expectEqual(keys.map { map.owner(of: ByteView($0), PlacementRules()).rawValue }, [0, 1, 2, 0, 1])
    }

    @Test func nodeIDNamesItsShard() {
        let map: SlotMap = SlotMap(shardCount: 3)
        expectEqual(ShardID(2).node(1), NodeID(20_001))
        expectEqual(NodeID(19_998).shard, ShardID(1))
        for id: UInt32 in [1, 9_998, 10_001, 29_998] { #expect(map.admits(NodeID(id)), "\(id)") }
        for id: UInt32 in [0, 9_999, 10_000, 29_999, 30_001, .max] { #expect(!map.admits(NodeID(id)), "\(id)") }
    }
}
