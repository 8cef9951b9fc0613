import Base
import Commands
import RESP
import Testing

@testable import Database

@Suite struct SlotMapTests {
    @Test func everySlotHasOneOwnerForEveryShardCount() {
        for count in 1...ShardID.countMax {
            let map: SlotMap = SlotMap(shardCount: count)
            let ranges: [Range<Int>] = map.shards.map(map.slots(of:))
            #expect(ranges.map(\.lowerBound) + [16_384] == [0] + ranges.map(\.upperBound), "\(count) shards")
            #expect(ranges.allSatisfy { (16_384 / count...16_384 / count + 1).contains($0.count) }, "\(count) shards")
            // The owner never decreases with the slot, so the ends of a range decide.
            #expect(ranges.map { map.owner(ofSlot: $0.lowerBound) } == map.shards, "\(count) shards")
            #expect(ranges.map { map.owner(ofSlot: $0.upperBound - 1) } == map.shards, "\(count) shards")
        }
    }

    /// The division is not stored, so a change would send existing keys to the wrong shard.
    @Test func divisionIsFixed() {
        let map: SlotMap = SlotMap(shardCount: 3)
        #expect(map.shards.map(map.slots(of:)) == [0..<5_462, 5_462..<10_923, 10_923..<16_384])
        let keys: [StaticString] = ["b", "c", "a", "{b}a", "x{c}"]
        #expect(keys.map { map.owner(of: ByteView($0)).rawValue } == [0, 1, 2, 0, 1])
    }

    @Test func nodeIDNamesItsShard() {
        let map: SlotMap = SlotMap(shardCount: 3)
        #expect(ShardID(2).node(1) == NodeID(20_001))
        #expect(NodeID(19_998).shard == ShardID(1))
        for id: UInt32 in [1, 9_998, 10_001, 29_998] { #expect(map.admits(NodeID(id)), "\(id)") }
        for id: UInt32 in [0, 9_999, 10_000, 29_999, 30_001, .max] { #expect(!map.admits(NodeID(id)), "\(id)") }
    }
}
