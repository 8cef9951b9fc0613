import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import TestSupport

@Suite struct LockTableTests {
    private let table = LockTable()
    private let one = LockSet(tags: [1])
    private let two = LockSet(tags: [2])
    private let whole = LockSet(isWholeShard: true)

    private func woken() -> [UInt64] { Array(AnyIterator(table.takeCandidate)) }

    private func mustWait(_ locks: LockSet, _ sequence: UInt64, at milliseconds: Int64 = 0) -> Bool {
        table.mustWait(for: locks, sequence: sequence, at: WallTime(microseconds: milliseconds * 1000))
    }

    @Test func readerPassesOnlyOtherReaders() {
        let read = LockSet(readTags: [1])
        table.acquire(two)
        table.acquire(read)
        table.enqueue(1, for: LockSet(readTags: [1, 2]))
        table.enqueue(3, for: one)
        expectEqual([mustWait(read, 2), mustWait(one, 3), mustWait(read, 4)], [false, true, true])
        table.release(read)
        #expect(mustWait(one, 3))
    }

    @Test(arguments: 0..<UInt64(20)) func noWaiterIsLeftAsleep(seed: UInt64) {
        var random = RandomGenerator(seed: seed)
        var (holders, waiting): ([LockSet], [UInt64: LockSet]) = ([], [:])
        for sequence: UInt64 in 1...200 {
            let now = Int64(sequence)
            func tryToLock(_ number: UInt64) {
                guard var locks = waiting[number], !mustWait(locks, number, at: now) else { return }
                if random.chance(1, in: 2) { locks.sharedUntil = now + Int64(random.index(below: 6)) }
                #expect(holders.allSatisfy { Set($0.tags).isDisjoint(with: locks.tags + locks.readTags) })
                #expect(holders.allSatisfy { Set($0.readTags).isDisjoint(with: locks.tags) })
                table.acquire(locks)
                table.dequeue(number)
                holders.append(locks)
                waiting[number] = nil
            }
            if random.chance(1, in: 2) {
                var locks = LockSet(readTags: [UInt64(random.index(below: 3)), UInt64(random.index(below: 4))])
                if random.chance(1, in: 3) { locks.tags = [UInt64(random.index(below: 4))] }
                locks.normalize()
                waiting[sequence] = locks
                table.enqueue(sequence, for: locks)
                tryToLock(sequence)
            } else if random.chance(1, in: 5), !waiting.isEmpty {
                let number = waiting.keys.sorted()[random.index(below: waiting.count)]
                waiting[number] = nil
                table.dequeue(number)
            } else if !holders.isEmpty {
                table.release(holders.remove(at: random.index(below: holders.count)))
            }
            while let number = table.takeCandidate() { tryToLock(number) }
            #expect(waiting.allSatisfy { mustWait($0.value, $0.key, at: now) })
        }
    }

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
        expectEqual([mustWait(whole, 5), mustWait(one, 6)], [false, true])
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
