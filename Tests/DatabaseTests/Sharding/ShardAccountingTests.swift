import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct ShardAccountingTests {
    private let shard = ShardDriver(0)
    private let guest = NodeID(10_001)

    /// A reply of 100,000 bytes has 11 bytes of RESP and a header of 21.
    @Test(arguments: [(100_000, 200_043, 2), (100_000, 200_042, 1), (65_526, 1, 2), (65_527, 1, 0)])
    func repliesOfOneEntryShareTheWorkingMemory(size: Int, workBytes: Int, fitting: Int) {
        shard.run("setrange b \(size - 1) x")
        shard.execution.budget.workBytes = workBytes
        let get = Wire().byte(0, 1, 2, 3, 1).raw("getb").bytes
        for first: UInt64 in [1, 3] { shard.apply([get, get], of: guest, first: first) }
        let found: Int = shard.feeds.byteCount / size
        expectEqual(found, 2 * fitting)
    }

    @Test(arguments: [(1_600, 2), (1_599, 1), (100, 1)]) func absentGuestKeepsAThirtySecondAndItsLastEntry(limit: Int, kept: Int)
    {
        shard.feeds.bytesMax = limit
        shard.execution.setAbsent(guest, true)
        let client = ClientReference(owner: guest, incarnation: Incarnation(1), connection: 1)
        for index: UInt64 in 5...7 {
            shard.feeds.append(.reply, 1, 0, to: client) { $0.append(text: ":1\r\n") }
            expectEqual(shard.feeds.openBytes, 25)
            shard.feeds.endEntry(LogIndex(index), shard.machine)
        }
        expectEqual(shard.feeds.byteCount, 25 * kept)
        expectEqual(shard.feeds[guest]?.appliedNumber, 0)
        shard.feeds.append(.parked, 1, 0, to: client) { _ in }
        shard.feeds.remove(guest)
        shard.feeds.endEntry(LogIndex(8), shard.machine)
        shard.feeds.takeChanged { _ in Issue.record("a removed feed is listed") }
        expectEqual(shard.feeds.byteCount, 0)
    }

    @Test func messageCosts64BytesBesidesItsOwn() {
        for _ in 0..<3 { shard.changeSetting("script flush") }
        let cost: Int = shard.execution.message(1, to: ShardID(1)).count + 64
        expectEqual(shard.state.outboxes[ShardID(1)].byteCount, 3 * cost)
        expectEqual(
            shard.state.outboxes.excess(ofBytes: 128 << 20, to: ShardID(1))?.hasPrefix("\(128 << 20 + 3 * cost) bytes"), true)
        shard.execution.send(ShardMessage(kind: .slots), to: ShardID(3))
        expectEqual(shard.state.outboxes.messageCount, 6)
        expectEqual(shard.state.outboxes[ShardID(3)].last, 0)
    }

    @Test func onlyNewsChangeTheDirectory() throws {
        let (changes, map) = (shard.state.directoryChanges, shard.state.record.slots)
        shard.changeSetting("script flush")
        let before = shard.execution.changes
        for (owner, epoch): (Int, UInt64) in [(2, 0), (3, 1), (0, 1)] {
            shard.execution.learn(try #require(map.resized(to: 4)).assigning(.all, to: ShardID(owner), epoch: epoch))
        }
        expectEqual([shard.state.directoryChanges, shard.execution.changes], [changes, before])
        #expect(!shard.state.mayBounce)
        shard.report(ShardDriver.members(1, index: 9, 10_005))
        #expect(shard.state.directoryChanges > changes)
        shard.machine.resetMembersOfOtherShards(nodeCount: 2)
        let reset = ShardDriver.members(1, index: 0).u32(10_001).text("").u32(10_002).text("").bytes.withView(ShardMembers.init)
        for _ in 0..<2 {
            expectEqual(shard.state.members(of: ShardID(1)), reset)
            try shard.reload()
        }
    }

    @Test func transactionParametersHaveTheirDocumentedRanges() {
        expectEqual(shard.execution.crossShard.bytesMax, 8_388_608)
        for (name, low, high) in [("timeout-ms", 10, 60_000), ("max-bytes", 128, 33_554_432)] {
            let accepted: [Int] = [low - 1, low, high, high + 1].filter {
                shard.run("kv.set-parameter cross-shard-\(name) \($0)") == "+OK"
            }
            expectEqual(accepted, [low, high])
        }
    }
}
