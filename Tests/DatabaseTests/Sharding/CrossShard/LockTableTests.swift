import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import TestSupport

@Suite struct LockTableTests {
    private let table = LockTable()
    private let one = LockSet(tags: [1])
    private let two = LockSet(tags: [2])
    private let whole = LockSet(isWholeShard: true)

    private func woken() -> [UInt64] { Array(AnyIterator(table.takeCandidate)) }

    @Test func unlockWakesWaitersOnlyWhileTheirTagIsFree() {
        table.acquire(one)
        for sequence: UInt64 in 1...4 { table.enqueue(sequence, for: one) }
        table.enqueue(3, for: two)
        #expect(!table.takeUnlock())
        table.release(one)
        expectEqual([table.takeUnlock(), table.takeUnlock()], [true, false])
        expectEqual(woken(), [1, 2, 4])
        table.wake(1)
        table.dequeue(1)
        table.acquire(one)
        expectEqual(woken(), [2])
    }

    @Test func wholeShardWaitsForAllHoldersButNotForIDs() {
        table.acquire(id: 9)
        for locks in [one, two] { table.acquire(locks) }
        table.enqueue(5, for: whole)
        table.enqueue(6, for: LockSet(tags: [9]))
        expectEqual(table.tagCount, 2)
        table.release(one)
        #expect(woken().isEmpty)
        table.release(two)
        expectEqual(woken(), [5])
        expectEqual([table.mustWait(for: whole, sequence: 5), table.mustWait(for: one, sequence: 6)], [false, true])
        table.dequeue(5)
        expectEqual(woken(), [6])
        table.acquire(whole)
        table.release(whole)
        expectEqual(woken(), [6])
    }

    @Test(arguments: [false, true], [64, 65]) func expiryPassesAtMost64LockedKeys(areFields: Bool, count: Int) {
        let shard = ShardDriver(0)
        for number in 0...count {
            let (key, life) = number < count ? ("{b}\(number)", 10) : ("f", 20)
            shard.run("hset \(key) x 1")
            shard.run(areFields ? "hpexpire \(key) \(life) fields 1 x" : "pexpire \(key) \(life)")
        }
        shard.state.transactions.locks.acquire(LockSet(tags: [LockSet.tag(of: ByteView("b"), shard.execution)]))
        let now = shard.now.milliseconds
        let found: [Int64?] = [now + 9, now + 10].map {
            shard.execution.nextUnlockedExpiry(in: shard.execution.keyspaces[0], time: $0).map { $0.time - now }
        }
        let expected: [Int64?] = [10, count == 64 ? 20 : nil]
        expectEqual(found, expected)
    }
}
