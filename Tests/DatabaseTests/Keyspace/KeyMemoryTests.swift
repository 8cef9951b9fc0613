import Base
import Testing

@testable import Database
@testable import DatabaseTestSupport
@testable import Structures
@testable import TestSupport

/// How keys lie in memory: slabs, narrow integers, inline collections and compaction.
@Suite struct KeyMemoryTests: ComponentSuite {
    private let driver: LogDriver = LogDriver()
    private var keyspace: Keyspace { driver.execution.keyspaces[0] }

    @Test(arguments: [UInt64(1), 2]) func blocksNeverOverlapAndEmptySlabsAreReturned(seed: UInt64) {
        let slabs: KeySlabs = KeySlabs()
        var random: RandomGenerator = RandomGenerator(seed: seed)
        var blocks: [(start: UnsafeMutableRawPointer, bytes: Int, fill: UInt8)] = []
        var (used, damaged): (Int, Int) = (0, 0)
        func free(at index: Int) {
            blocks.swapAt(index, blocks.count - 1)
            let block = blocks.removeLast()
            let content: [UInt8] = ByteView(start: block.start, count: block.bytes).array
            if content[..<7] + content[8...] != ArraySlice(repeating: block.fill, count: block.bytes - 1) { damaged += 1 }
            KeySlabs.free(block.start, bytes: block.bytes)
            used -= block.bytes
        }
        for step in 0..<30_000 {
            // The number of blocks rises and falls in turn.
            if !blocks.isEmpty && random.index(below: 10) < (step / 5000 % 2 == 0 ? 2 : 7) {
                free(at: random.index(below: blocks.count))
            } else {
                let (bytes, fill): (Int, UInt8) = ([16, 24, 64, 72, 256][random.index(below: 5)], UInt8(step % 256))
                let start: UnsafeMutableRawPointer = slabs.allocate(bytes: bytes)
                start.initializeMemory(as: UInt8.self, repeating: fill, count: 7)
                (start + 8).initializeMemory(as: UInt8.self, repeating: fill, count: bytes - 8)
                blocks.append((start, bytes, fill))
                used += bytes
            }
            if slabs.usedBytes != used || slabs.freeBytes < 0 { damaged += 1 }
        }
        while !blocks.isEmpty { free(at: random.index(below: blocks.count)) }
        expectEqual([damaged, slabs.usedBytes], [0, 0])
        #expect(slabs.heldBytes <= 5 * (16 << 10))
    }

    @Test func integersOfEveryWidthLeaveTheirKeyIntact() {
        var numbers: [Int64] = [0, .max, .min]
        for bits in 0..<63 {
            let power: Int64 = 1 << Int64(bits)
            numbers += [power - 1, power, -power, -power - 1]
        }
        for name in (Array(0...9) + [231, 239, 240, 300]).map(filler) {
            for expiry in [ExpiryChange.none, .at(.max)] {
                let stored: [Int64?] = numbers.map { number in
                    viewing(name) { key in
                        if number % 3 == 0 { keyspace.remove(key) }
                        keyspace.setInteger(key, number, expiryTime: expiry, stamp: ChangeStamp(version: .max, usage: 0))
                        return keyspace.find(key).flatMap { $0.version == .max ? $0.integer : nil }
                    }
                }
                expectEqual(stored, numbers)
            }
        }
        keyspace.checkInvariants()
    }

    @Test func theUsualKeysTakeTheDocumentedBytes() {
        let rows: KeyValuePairs<String, Int> = [
            "set K 1234567": 32, "set K \(filler(24))": 56, "set K \(filler(101)) ex 9": 152,
            "hset K name n1234567 plan pro used 1234567": 72, "sadd K a1234567 b c": 48, "rpush K a1234567 b c": 48,
            "zadd K 1 a1234567 2 b 1234567 c": 56,
        ]
        for (command, bytes) in rows {
            driver.run("del user:01234567")
            driver.run(command.replacing("K", with: "user:01234567"))
            expectEqual(keyspace.entryBytes, bytes, "\(command)")
        }
    }

    @Test func sortReadsInlineCollections() {
        for command in ["rpush l b a c", "hset h:a w 2 n one", "hset h:b n two w 3", "hset h:c w 1"] { driver.run(command) }
        expectEqual(driver.run("sort l by h:*->w get # get h:*->n"), "*6|$1|c|$-1|$1|a|$3|one|$1|b|$3|two")
    }

    /// Collections cross the inline limit in both directions while a view is open. The model never stores one inline.
    @Test(arguments: [UInt64(1), 2, 3]) func inlineCollectionsAgreeWithLargeOnes(seed: UInt64) throws {
        let model: LogDriver = LogDriver()
        for name in ["hash-max-listpack", "zset-max-listpack", "set-max-listpack", "set-max-intset"] {
            model.run("kv.set-parameter \(name)-entries 0")
        }
        var random: RandomGenerator = RandomGenerator(seed: seed)
        var (sawInline, sawBarePage): (Bool, Bool) = (false, false)
        for _ in 0..<6 {
            let (view, output): (StateView, ByteBuffer) = (try #require(driver.machine.openView()), ByteBuffer())
            let digest: Digest = driver.machine.digest()
            for step in 0..<300 {
                let command: String = command(&random)
                expectEqual(driver.call(command), model.call(command), "\(command)")
                if step % 60 == 59 { _ = view.encode(into: output, budgetBytes: 200) }
            }
            while !view.encode(into: output, budgetBytes: 5000) {}
            expectEqual(try EncodedState.load(output.view.array).get().digest(), digest)
            expectEqual(keyspace.digest(withVersions: false), model.execution.keyspaces[0].digest(withVersions: false))
            keyspace.forEachEntry {
                sawInline = sawInline || $0.isInline
                sawBarePage = sawBarePage || $0.barePage != nil
            }
            driver.checkInvariants()
            if random.index(below: 2) == 0 { try driver.reload() }
        }
        #expect(sawInline && sawBarePage)
    }

    private func command(_ random: inout RandomGenerator) -> String {
        let kind: Int = random.index(below: 5)
        func name() -> String { "\(kind)" + filler([0, 7, 150, 260][random.index(below: 4)]) }
        let (key, other, rank): (String, String, Int) = (name(), name(), random.index(below: 16))
        let number: Int = rank << [0, 0, 20, 40][rank % 4]
        let word: String = rank % 3 == 0 ? "\(number)" : "é" + filler(rank * 2)
        let generic: [String] = ["copy \(key) \(other) replace", "rename \(key) \(other)", "expire \(key) 99", "persist \(key)"]
        if random.index(below: 8) == 0 { return generic[random.index(below: 4)] }
        let choices: [[String]] = [
            ["hset \(key) \(word) \(number)", "hdel \(key) \(word)", "hget \(key) \(word)", "hlen \(key)"],
            ["lpush \(key) \(word)", "rpop \(key)", "rpoplpush \(key) \(other)", "lrange \(key) 0 -1"],
            ["sadd \(key) \(word)", "smove \(key) \(other) \(word)", "sismember \(key) \(word)", "sintercard 2 \(key) \(other)"],
            ["sadd \(key) \(number)", "srem \(key) \(number)", "sunionstore \(key) \(key) \(other)", "sort \(key)"],
            ["zadd \(key) \(rank).5 \(word)", "zpopmin \(key)", "zunion 2 \(key) \(other)", "zrange \(key) 0 -1 withscores"],
        ]
        return choices[kind][max(0, random.index(below: 5) - 1)]
    }

    @Test func sparseSlabsAreEmptiedWhileAViewIsOpen() throws {
        func each(_ call: String) { driver.run(["eval", "for i = 1, 12000 do \(call) end", "0"]) }
        let padding: String = filler(170)
        each("redis.call('set', i, '\(padding)', 'px', 100000 + i)")
        driver.run("kv.set-parameter set-max-listpack-entries 4")
        for number in 0..<40 { driver.run("sadd \(padding)\(number) a b c") }
        let (view, output): (StateView, ByteBuffer) = (try #require(driver.machine.openView()), ByteBuffer())
        let digest: Digest = driver.machine.digest()
        // These sets become tables without a new version, so the view knows them by their addresses.
        for number in 0..<20 { driver.run("sadd \(padding)\(number) a b c a b c a b c") }
        each("if i % 10 > 0 then redis.call('del', i) end")
        let after: Digest = driver.machine.digest()
        while driver.machine.hasPendingFrees { driver.machine.freePending(budget: 1) }
        #expect(keyspace.slabs.freeBytes < keyspace.slabs.usedBytes / 3 + (64 << 10))
        driver.checkInvariants()
        expectEqual(driver.machine.digest(), after)
        while !view.encode(into: output, budgetBytes: 1 << 20) {}
        expectEqual(try EncodedState.load(output.view.array).get().digest(), digest)
    }
}
