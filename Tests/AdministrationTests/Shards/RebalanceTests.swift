import Base
import Commands
import Database
import RESP
import Testing

import Administration
import Transfer

@testable import TestSupport

@Suite struct RebalanceTests {
    private static let noData: [Int] = Array(repeating: 0, count: KeySlot.count)
    /// The first eighth of the slots has about half of the data.
    private static let skewed: [Int] = (0..<KeySlot.count).map { ($0 < 2048 ? 70_000 : 10_000) + $0 * 7919 % 5000 }

    private func even(_ count: Int) -> [SlotSet] { SlotMap(shardCount: count).shards.map(SlotMap(shardCount: count).slots) }

    private func applying(_ moves: [PlannedMove], to slots: [SlotSet]) -> [SlotSet] {
        var map: SlotMap = SlotMap(shardCount: slots.count)
        for (shard, own) in zip(map.shards, slots) { map = map.assigning(own, to: shard, epoch: 0) }
        for move in moves {
            #expect(map.owns(move.slots, move.source))
            map = map.assigning(move.slots, to: move.target, epoch: 0)
        }
        expectEqual(Set(moves.map { [$0.source, $0.target] }).count, moves.count)
        return map.shards.map(map.slots)
    }

    private func loads(_ slots: [SlotSet], _ bytes: [Int]) -> [Int] {
        slots.map { $0.ranges.joined().reduce(0) { $0 + bytes[$1] } }
    }

    @Test func planIsComparedWithMaxmemory() {
        let bytes = Array(repeating: 1024, count: KeySlot.count)
        let moves = RebalancePlanner(slots: even(2), bytes: bytes).emptyLastShard()
        let excess = { MoveCapacity.excess(of: moves, slotBytes: bytes, shardBytes: [8 << 20, 8 << 20], limit: $0) }
        #expect(excess(0) == nil && excess(16 << 20) == nil)
        expectEqual(excess(12 << 20), "shard 0 would have 16.0 MiB of data, and maxmemory is 12.0 MiB")
    }

    @Test func emptyClusterIsDividedBySlots() {
        let moves: [PlannedMove] = RebalancePlanner(slots: [.all, SlotSet()], bytes: Self.noData).rebalance()
        expectEqual(applying(moves, to: [.all, SlotSet()]).map(\.description), ["0-8191", "8192-16383"])
    }

    @Test(arguments: [1, 2, 3, 15, 40]) func newShardGetsItsShareAndNothingElseMoves(count: Int) {
        let slots: [SlotSet] = even(count) + [SlotSet()]
        let moves: [PlannedMove] = RebalancePlanner(slots: slots, bytes: Self.noData).rebalance()
        #expect(moves.count == count && moves.allSatisfy { $0.target.rawValue == count && $0.slots.ranges.count == 1 })
        #expect(RebalancePlanner(slots: applying(moves, to: slots), bytes: Self.noData).rebalance().isEmpty)
    }

    @Test func balancesByBytesAlsoAfterAnInterruption() {
        let slots: [SlotSet] = even(3) + [SlotSet(), SlotSet()]
        let moves: [PlannedMove] = RebalancePlanner(slots: slots, bytes: Self.skewed).rebalance()
        let share: Int = Self.skewed.reduce(0, +) / slots.count
        for done in 0...moves.count {
            let between: [SlotSet] = applying(Array(moves.prefix(done)), to: slots)
            let rest: [PlannedMove] = RebalancePlanner(slots: between, bytes: Self.skewed).rebalance()
            #expect(rest.count <= moves.count - done)
            #expect(loads(applying(rest, to: between), Self.skewed).allSatisfy { abs($0 - share) < share * 6 / 100 })
        }
    }

    @Test func oversizedSlotStaysAndTheRestIsDivided() {
        var bytes: [Int] = Self.skewed
        bytes[9000] = 10 << 30
        let slots: [SlotSet] = [.all, SlotSet(), SlotSet()]
        let after: [SlotSet] = applying(RebalancePlanner(slots: slots, bytes: bytes).rebalance(), to: slots)
        #expect(after[0].contains(9000) && after[0].count < 10)
        #expect(abs(loads(after, bytes)[1] - loads(after, bytes)[2]) < 10 << 20)
        #expect(RebalancePlanner(slots: after, bytes: bytes).rebalance().isEmpty)
    }

    @Test func removedShardFillsTheLightestShards() {
        let moves: [PlannedMove] = RebalancePlanner(slots: even(4), bytes: Self.skewed).emptyLastShard()
        #expect(moves.allSatisfy { $0.source.rawValue == 3 } && moves.map(\.target.rawValue).sorted() == [1, 2])
        #expect(applying(moves, to: even(4))[3].isEmpty)
        #expect(RebalancePlanner(slots: [.all, SlotSet()], bytes: Self.skewed).emptyLastShard().isEmpty)
    }

    /// Each shard's first node is its leader.
    private func placement(_ hosts: [[String]]) throws -> ShardPlacement {
        func fields(_ pairs: KeyValuePairs<String, Reply>) -> Reply { .array(pairs.flatMap { [.bulk(Array($0.utf8)), $1] }) }
        let shards: [Reply] = zip(Int64(0)..., hosts).map { shard, hosts in
            let nodes: [Reply] = zip((shard * 10_000 + 1)..., hosts).map { id, host in
                fields(["id": .integer(id), "address": .bulk(Array("\(host):7101".utf8)), "linked": .integer(1)])
            }
            return fields([
                "shard": .integer(shard), "leader": .integer(shard * 10_000 + 1), "slots": .bulk([]), "nodes": .array(nodes),
            ])
        }
        return ShardPlacement(try ShardListing.all(in: .array(shards)))
    }

    @Test func onlyReplicasOfOneShardMustNotShareAHost() throws {
        let warnings: [String] = try placement([["a", "b", "c"], ["a", "b", "a"]]).warnings
        #expect(warnings.count == 1 && warnings[0].hasPrefix("nodes 10001, 10003 of shard 1 share the host a "))
    }
}
