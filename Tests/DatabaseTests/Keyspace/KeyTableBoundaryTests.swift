import Base
import Commands
import RESP
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// The hash table, the expiry heap and the lazy-free queue at their exact limits.
@Suite struct KeyTableBoundaryTests: ComponentSuite {
    private let driver: LogDriver = LogDriver()
    private let stamp: ChangeStamp = ChangeStamp(version: 1, usage: 0)
    private var keyspace: Keyspace { driver.execution.keyspaces[0] }

    private func entry(_ name: String) -> StoredKey {
        viewing(name) { StoredKey.allocate(key: $0, type: .string, flags: .hasExpiry, capacity: 0, usage: 0, in: keyspace.slabs) }
    }
    private func set(_ number: Int, _ expiry: ExpiryChange = .none) {
        viewing("\(number)") { keyspace.setInteger($0, 1, expiryTime: expiry, stamp: stamp) }
    }
    private func position(_ number: Int) -> UInt64 { Keyspace.position(viewing("\(number)", keyspace.hashOf)) }

    @Test func aNewEntryIsBlank() {
        let new: StoredKey = entry("k")
        expectEqual(
            [Int(new.version), new.lengthField, Int(new.expiryField), new.heapIndex, new.byteCount], [0, 0, 0, -1, 40])
        expectEqual([0, 24, 25, 40, 41].map(StoredKey.allocatedBytes), [32, 32, 48, 48, 64])
        LazyFreeQueue.free(new)
    }

    @Test(arguments: [0, 1]) func theLastHomeSlotHas64OverflowSlots(step: Int) {
        let (table, entries) = (Subtable.allocate(depth: 0), (0..<66).map { entry("\($0)") })
        func tag(_ index: Int) -> UInt64 { UInt64(0xFF80 + index * step) }
        func slots() -> [Int] { entries.indices.map { table.find(entries[$0].key, tag: tag($0)) } }
        expectEqual(entries.indices.filter { !table.insert(entries[$0], tag: tag($0)) }, [65])
        expectEqual(slots(), Array(511...575) + [-1])
        var visited: Int = 0
        table.forEachEntry { _ in visited += 1 }
        expectEqual([visited, Subtable.byteCount, keyspace.tableBytes], [65, 4624, 4648])
        table.remove(at: 511)
        expectEqual(slots(), (0..<66).map { $0 % 65 == 0 ? -1 : 510 + $0 })
        expectEqual(table.entry(at: 575) == nil, true)
        entries.forEach(LazyFreeQueue.free)
        table.pointer.deallocate()
    }

    /// The search has three parts: without branches, linear and binary. The distances cover all of them.
    @Test(arguments: [0, 100, 511]) func aKeyIsFoundAtEveryDistanceFromItsHomeSlot(home: Int) {
        let (table, entries) = (Subtable.allocate(depth: 0), (0..<40).map { entry("\($0)") })
        // Pairs of keys share a tag, and every other tag is unused.
        func tag(_ index: Int) -> UInt64 { UInt64(home << 7 + index / 2 * 2) }
        for count in 1...entries.count {
            expectEqual(table.insert(entries[count - 1], tag: tag(count - 1)), true)
            for index in entries.indices {
                let first: UnsafeRawPointer? = index / 2 * 2 < count ? UnsafeRawPointer(entries[index / 2 * 2].pointer) : nil
                expectEqual(table.find(entries[index].key, tag: tag(index)), index < count ? home + index : -1)
                expectEqual(table.find(entries[index].key, tag: tag(index) + 1), -1)
                expectEqual([0, 1].map { table.firstEntryAddress(with: tag(index) + $0) }, [first, nil])
            }
        }
        entries.forEach(LazyFreeQueue.free)
        table.pointer.deallocate()
    }

    @Test(arguments: [[80, 80, 0], [81, 80, 1], [79, 81, 1], [160, 0, 0], [161, 0, 1]])
    func aSubtableOfAtMost80KeysMergesIntoOneOfAtMost160(row: [Int]) {
        for number in 0..<411 { set(number) }
        for half in 0..<2 {
            let keys: [Int] = (0..<411).filter { Int(position($0) >> 47) == half }
            for number in keys.dropFirst(row[half]) { viewing("\(number)", keyspace.remove) }
        }
        expectEqual(keyspace.directoryDepth, row[2])
    }

    @Test func aScanEndsRightAfterItsLastKeyOrSubtable() {
        for number in 0..<411 { set(number) }
        let sorted: [UInt64] = (0..<411).map(position).sorted()
        expectEqual(sorted.map { keyspace.scan(from: $0, count: 1) { _ in } - 1 }, sorted)
        expectEqual([0, 1, 2].map { keyspace.scan(from: 7, subtablesMax: $0) { _ in true } }, [7, 1 << 47, 0])
        expectEqual(keyspace.scan(from: 1 << 48, count: .max) { _ in Issue.record("the cursor is past the end") }, 0)
        let cursors: [UInt64] = [0, 1, position(5), position(5) + 1]
        expectEqual(cursors.map { driver.execution.isScanned(ByteView("5"), before: $0) }, [true, false, false, true])
        let first: UInt64 = 90_000_000_000_000
        let end: UInt64 = first + 0x1000_0000
        expectEqual([first, end - 1, end].map(driver.execution.scanPosition), [0, 0xFFFF_FFF0_0000, end])
    }

    @Test func aRandomKeyIsTried100TimesBeforeAScan() {
        for number in 0..<200 { set(number) }
        let sorted: [Int] = (0..<200).sorted { position($0) < position($1) }
        for rank in [0, 70, 200] {
            var (random, calls) = (RandomGenerator(seed: 1), 0)
            let found: StoredKey? = keyspace.randomEntry(&random) { _ in
                calls += 1
                return calls > 100 + rank
            }
            expectEqual(found?.key.text, rank < 200 ? "\(sorted[rank])" : nil)
        }
    }

    @Test func keysExpireByTimeThenHashThenName() {
        let (heap, entries) = (ExpiryHeap(), (0..<40).map { entry("\($0 % 4):\($0)") })
        expectEqual(heap.first(skippingAtMost: 1) { _ in false } == nil, true)
        for step in 0..<40 {
            let index: Int = step * 23 % 40
            entries[index].expiryField = Int64(index / 8)
            heap.insert(entries[index], hash: UInt64(index % 8 / 4))
        }
        let names: [String] = entries.map(\.key.text)
        for count in 1...40 {
            func first(_ limit: Int) -> String? {
                heap.first(skippingAtMost: limit) { names[..<count].contains($0.entry.key.text) }?.entry.key.text
            }
            expectEqual([first(count - 1), first(count)], [nil, names.dropFirst(count).first])
        }
        expectEqual(heap.countDue(by: 0) { $0.key[0] == 0x30 }, 2)
        for entry in entries {
            expectEqual(heap.first?.entry.pointer, entry.pointer)
            heap.remove(entry)
            expectEqual(entry.heapIndex, -1)
            LazyFreeQueue.free(entry)
        }
        expectEqual([heap.memoryBytes, Int(heap.expiryTimeSum)], [3072, 0])
    }

    @Test func theHeapStaysOrderedWhenInnerKeysChange() {
        var random = RandomGenerator(seed: 1)
        let (heap, entries) = (ExpiryHeap(), (0..<100).map { entry("\($0)") })
        for entry in entries {
            entry.expiryField = Int64(random.next(below: 1000))
            heap.insert(entry, hash: 0)
        }
        for _ in 0..<500 {
            let changed = entries[Int(random.next(below: 100))]
            changed.expiryField = Int64(random.next(below: 1000))
            heap.expiryChanged(changed)
            heap.checkInvariants()
            expectEqual(heap.first?.expiryTime, entries.map(\.expiryField).min())
        }
        for entry in entries { LazyFreeQueue.free(entry) }
    }

    @Test func theLeaderLooksPastAtMost1024ExpiredKeys() {
        driver.run("debug set-active-expire 0")
        for number in 0..<1024 { set(number, .at(1)) }
        expectEqual(driver.machine.nextExpiryTime, nil)
        set(1024, .at(1))
        expectEqual(driver.machine.nextExpiryTime?.milliseconds, driver.now.milliseconds + 100)
    }

    @Test func freeingChargesEachSubtableAndKeyToTheBudget() {
        let queue: LazyFreeQueue = keyspace.lazyFreeQueue
        _ = driver.machine.readMark(identity: Digest())
        let version: UInt64 = driver.execution.changes + 1
        for count in [0, 2, 3] {
            for number in 0..<count { set(number) }
            keyspace.removeAll()
        }
        expectEqual(keyspace.removals.ofAllKeys, version)
        // A table takes 4,648 bytes, and each of these keys 24.
        for (given, left, bytes) in [(0, 0, 9416), (4, 0, 4696), (10, 7, 0)] {
            var budget: Int = given
            queue.free(budget: &budget)
            expectEqual([budget, queue.pendingBytes], [left, bytes])
        }
        driver.run("swapdb 1 2")
        expectEqual(driver.execution.keyspaces[1...3].map { $0.removals.ofAllKeys }, [version, version, 0])
    }

    private final class Counted: ValueObject, CollectionValue {
        static let type: ValueType = .list
        let count: Int
        let (staysEmpty, isBarePage, memoryBytes, encodingName) = (false, false, 0, "" as StaticString)
        var elementsToFree: Int { count }

        init(_ count: Int) {
            self.count = count
            super.init(.list, page: .none)
        }

        func digest(seed: UInt64) -> Digest { Digest() }
        func copy() -> CollectionValue { Counted(count) }
        func sharesContent(with other: ValueObject) -> Bool { false }
        func movePages(by mover: any BlockMover, ranks: Range<Int>) {}
        func discard(budget: inout Int) -> Bool {
            budget -= min(budget, 1 + count)
            return true
        }
    }

    @Test(arguments: [2046, 2047]) func anEntryFreesFor2048UnitsOfWork(elements: Int) {
        for size in [256, elements] { keyspace.lazyFreeQueue.enqueueForFreeing(Counted(size)) }
        driver.advance(milliseconds: 1)
        expectEqual(driver.machine.hasPendingFrees, elements == 2047)
    }

    @Test func aStringFillsItsAllocation() throws {
        func capacity() -> Int? { keyspace.find(ByteView("k"))?.capacityField }
        let rows: KeyValuePairs<String, Int> = [
            "set k \(filler(31))": 31, "set k \(filler(15))": 31, "set k \(filler(14))": 15, "expire k 9": 15, "append k xx": 39,
            "persist k": 23, "bitop not k k": 23, "setrange k 8388607 x": 10_485_775, "set k x": 7,
        ]
        for (command, bytes) in rows {
            driver.run(command)
            expectEqual(capacity(), bytes, "\(command)")
        }
        try driver.reload()
        expectEqual(capacity(), 7)
    }

    @Test func overwritingAnExpiredKeyCountsAsAnExpiry() {
        for command in ["set k 2 px 99", "set k text", "del k"] {
            for elapsed in [Int64(4), 5] {
                let driver: LogDriver = LogDriver("debug set-active-expire 0", "set k 1 px 5")
                driver.advance(milliseconds: elapsed)
                driver.run(command)
                expectEqual(driver.execution.local.statistics.expiredKeys, elapsed == 5 ? 1 : 0, "\(command)")
            }
        }
    }

    @Test(arguments: [1000, 1001]) func aPatternMayHave1000Stars(stars: Int) {
        let pattern: String = String(repeating: "*x", count: stars)
        expectEqual(viewing(pattern) { pattern in viewing(filler(stars)) { globMatch(pattern, $0) } }, stars == 1000)
    }

    @Test func cardinalitiesAreCachedFor256Versions() {
        var cache: HyperLogLogCounts = HyperLogLogCounts()
        expectEqual([cache[0], cache[1]], [nil, nil])
        for version in UInt64(1)...256 { cache[version] = version + 7 }
        cache[0] = 1
        cache[258] = 2
        expectEqual([0, 1, 2, 3, 256, 258].map { cache[$0] }, [nil, 8, nil, 10, 263, 2])
    }
}
